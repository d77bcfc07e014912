"""What the mutated sources call.  Each function returns the original value unless its mutant is on.

All processes of a test share one file of marks, with a byte for each mutant.  So the marks of a
server arrive even if the test kills it.
"""

import mmap
import operator
import os

MARKS, ACTIVE = "ZKPY_MUTATION_MARKS", "ZKPY_MUTATION_ACTIVE"
APPLIES, CHANGES, VOID = 1, 2, 4
"""The mutant fits the values at its place; it would have changed one; it met a value that it does
not fit, such as a string where it drops a number."""
ORDERS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}

marks, active = bytearray(2**17), -1


def read_environment():
    global marks, active
    active = int(os.environ.get(ACTIVE, -1))
    if path := os.environ.get(MARKS):
        with open(path, "r+b") as file:
            marks = mmap.mmap(file.fileno(), 0)


def condition(number, value, forced):
    if bool(value) is forced:
        marks[number] |= APPLIES
        return value
    marks[number] |= APPLIES | CHANGES
    return forced if number == active else value


def boundary(number, left, order, right):
    """`<` becomes `<=`, and so on.  Real times are never equal, so floats have no such mutant."""
    result = ORDERS[order](left, right)
    if isinstance(left, float) or isinstance(right, float):
        marks[number] |= VOID
        return result
    return condition(number, result, result is not (left == right))


def term(number, value):
    """A number or set that is added or subtracted is left out."""
    if not isinstance(value, int | float | set | frozenset):
        marks[number] |= VOID
        return value
    marks[number] |= APPLIES | CHANGES if value else APPLIES
    return type(value)() if number == active else value


def extreme(number, function, *values):
    """`min` or `max` loses one argument.  Each argument has a number of its own."""
    result = original = function(values)
    for index in range(len(values)):
        other = function(values[:index] + values[index + 1 :])
        marks[number + index] |= APPLIES if other == original else APPLIES | CHANGES
        if number + index == active:
            result = other
    return result


def argument(number, value):
    """A flag is always true, or always false; a value that may be None is always None."""
    if value is True or value is False:
        marks[number + (not value)] |= APPLIES | CHANGES
        marks[number + value] |= APPLIES
        return not value if number + (not value) == active else value
    marks[number + 2] |= APPLIES if value is None else CHANGES
    return None if number + 2 == active else value


def runs(number):
    marks[number] |= APPLIES | CHANGES
    return number != active


read_environment()
