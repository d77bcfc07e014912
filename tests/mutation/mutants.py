"""Finds the mutants of a module, and rewrites the module so that a probe stands at each.

Only the bodies of functions are mutated.  Assertions, log lines and the texts of errors are not.
"""

import ast
import collections
import re
from dataclasses import dataclass

PROBES = "zkpy_probes"
"""The name under which the mutated sources import `probes.py`."""
ORDERS = {ast.Lt: "<", ast.LtE: "<=", ast.Gt: ">", ast.GtE: ">="}
SHIFTED = {"<": "<=", "<=": "<", ">": ">=", ">=": ">"}
LOGS = re.compile(
    r"(\w+\.)*_?(log|logger|LOG)(\.(log|error|critical))?\("
    r"|[\w.]*\.(debug|info|warn|warning|exception)\("
)
NO_WIRING = re.compile(r"isinstance|len|min|max|int|str|bool|cast|super")
"""The arguments of these functions are not mutated."""


@dataclass
class Mutant:
    number: int
    path: str
    line: int
    function: str
    change: str
    needs_values: bool
    """The mutant exists only if a test shows values that it fits."""

    @property
    def name(self):
        """The name stays the same while other lines of the file change."""
        return f"{self.path.removeprefix('zkpy/')} {self.function}: {self.change}"


def instrument(source, path, first):
    """Return the rewritten source, and its mutants with the numbers from `first` on."""
    rewriter = Rewriter(path, first)
    tree = rewriter.visit(ast.parse(source))
    opening = [each for each in tree.body[:2] if is_opening(each)]
    tree.body.insert(len(opening), ast.Import([ast.alias(PROBES)]))
    return ast.unparse(ast.fix_missing_locations(tree)), rewriter.mutants


def is_opening(node):
    return isinstance(node, ast.Expr) or getattr(node, "module", "") == "__future__"


def is_log(node):
    return isinstance(node, ast.Expr) and LOGS.match(ast.unparse(node)) is not None


def is_negation(node):
    return isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not)


def is_condition(node):
    """`a or b` may also choose between two values, which is no condition."""
    if isinstance(node, ast.BoolOp):
        return is_condition(node.values[-1]) or isinstance(node.op, ast.And)
    return isinstance(node, ast.Compare) or is_negation(node)


def is_flag(node):
    return isinstance(node, ast.Constant) and isinstance(node.value, bool)


def probe(name, *arguments):
    nodes = [each if isinstance(each, ast.AST) else ast.Constant(each) for each in arguments]
    return ast.Call(ast.Attribute(ast.Name(PROBES, ast.Load()), name, ast.Load()), nodes, [])


class Rewriter(ast.NodeTransformer):
    def __init__(self, path, first):
        self.path, self.first = path, first
        self.mutants, self.functions = [], []
        self.seen = collections.Counter()

    def add(self, node, change, needs_values=False):
        function = self.functions[-1].name
        self.seen[function, change] += 1
        if (count := self.seen[function, change]) > 1:
            change += f" ({count})"
        number = self.first + len(self.mutants)
        self.mutants.append(Mutant(number, self.path, node.lineno, function, change, needs_values))
        return number

    def visit(self, node):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            self.functions.append(node)
            node.body = [self.visit(each) for each in node.body]
            return self.functions.pop()
        if not self.functions:
            return self.generic_visit(node)
        if isinstance(node, ast.Assert | ast.Raise | ast.JoinedStr | ast.pattern) or is_log(node):
            return node
        if is_condition(node):
            return self.decide(node)
        return super().visit(node)

    # --- conditions

    def decide(self, node, outcomes=(True, False)):
        """A condition is always true, or always false; each of its clauses is left out."""
        if is_flag(node):
            return node
        text = ast.unparse(node)
        if isinstance(node, ast.BoolOp):
            neutral = isinstance(node.op, ast.And)
            outcomes = [each for each in outcomes if each is not neutral]
        numbers = [self.add(node, f"`{text}` is {outcome}") for outcome in outcomes]
        node = self.split(node)
        for number, outcome in zip(numbers, outcomes, strict=True):
            node = probe("condition", number, node, outcome)
        return node

    def split(self, node):
        if isinstance(node, ast.BoolOp):
            node.values = [
                self.decide(each, [isinstance(node.op, ast.And)]) for each in node.values
            ]
            return node
        if is_negation(node):
            node.operand = self.split(node.operand)
            return node
        if isinstance(node, ast.Compare):
            order = ORDERS.get(type(node.ops[0]))
            if order is None or len(node.ops) > 1:
                return self.generic_visit(node)
            number = self.add(node, f"`{ast.unparse(node)}` has {SHIFTED[order]}")
            left, right = self.visit(node.left), self.visit(node.comparators[0])
            return probe("boundary", number, left, order, right)
        return super().visit(node)

    def visit_branch(self, node):
        if isinstance(node, ast.If) and all(map(is_log, node.body + node.orelse)):
            return node
        test, node.test = self.decide(node.test), ast.Constant(None)
        self.generic_visit(node).test = test
        return node

    visit_If = visit_While = visit_IfExp = visit_branch

    def visit_comprehension(self, node):
        node.iter, node.ifs = self.visit(node.iter), [self.decide(each) for each in node.ifs]
        return node

    def visit_Return(self, node):
        if is_flag(node.value):
            node.value = self.flip(node.value, "the result")
        elif node.value and getattr(self.functions[-1].returns, "id", "") == "bool":
            node.value = self.decide(node.value)
        else:
            self.generic_visit(node)
        return node

    def flip(self, node, subject):
        number = self.add(node, f"{subject} is {not node.value}")
        return probe("condition", number, node, not node.value)

    # --- margins

    def visit_BinOp(self, node):
        if not isinstance(node.op, ast.Add | ast.Sub):
            return self.generic_visit(node)
        number = self.add(node, f"`{ast.unparse(node)}` lacks its last term")
        self.generic_visit(node)
        node.right = probe("term", number, node.right)
        return node

    # --- arguments

    def visit_Call(self, node):
        name = ast.unparse(node.func)
        is_plain = not node.keywords and ast.Starred not in map(type, node.args)
        if name in ("min", "max") and len(node.args) > 1 and is_plain:
            changes = [f"`{ast.unparse(node)}` lacks `{ast.unparse(each)}`" for each in node.args]
            first, *_ = [self.add(node, change) for change in changes]
            return probe("extreme", first, node.func, *map(self.visit, node.args))
        if NO_WIRING.fullmatch(name):
            return self.generic_visit(node)
        node.func, name = self.visit(node.func), name.rpartition(".")[2]
        node.args = [self.wire(each, f"`{name}({ast.unparse(each)})`") for each in node.args]
        for each in node.keywords:
            if each.arg not in (None, "strict", "exc_info"):
                each.value = self.wire(each.value, f"`{name}({each.arg}=)`")
        return node

    def wire(self, node, subject):
        if is_flag(node):
            return self.flip(node, subject)
        if not isinstance(node, ast.Name | ast.Attribute | ast.Call):
            return self.visit(node)
        first, *_ = [self.add(node, f"{subject} gets {each}", True) for each in (False, True, None)]
        return probe("argument", first, self.visit(node))

    # --- statements that check, tell or forget something

    def leave_out(self, node):
        number = self.add(node, f"`{ast.unparse(node)}` is left out")
        return ast.If(probe("runs", number), [self.generic_visit(node)], [])

    visit_Delete = leave_out

    def visit_Expr(self, node):
        value = node.value.value if isinstance(node.value, ast.Await) else node.value
        return self.leave_out(node) if isinstance(value, ast.Call) else self.generic_visit(node)

    def visit_Assign(self, node):
        resets = isinstance(node.targets[0], ast.Attribute) and isinstance(node.value, ast.Constant)
        if resets and self.functions[-1].name != "__init__":
            return self.leave_out(node)
        return self.generic_visit(node)
