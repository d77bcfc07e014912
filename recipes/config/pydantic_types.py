"""Reads and writes the types of pydantic 2, by pydantic's own rules (pure).

There are two exceptions.  Secrets are written as they are, where pydantic would write stars.  And
unknown keys are ignored, even by a model that forbids them, as the classes for settings do.

This module is imported only when a schema has such a type.
"""

import json
from collections import Counter
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final

from pydantic import TypeAdapter, ValidationError

from zkpy.recipes.config.errors import InvalidConfigError, Steps, describe_problem, join_steps

_STARS: Final = "**********"
_adapter_of: Final = lru_cache(maxsize=256)(TypeAdapter[Any])


def write(value: Any) -> Any:
    """Return the plain form.  Raises ValueError."""
    options: dict[str, Any] = {"by_alias": True, "round_trip": True, "warnings": False}
    adapter = _adapter_of(value.__class__)
    if hasattr(value, "model_dump_json"):  # A model may override this method.
        text = value.model_dump_json(**options)
    else:
        text = adapter.dump_json(value, **options).decode()
    if _STARS not in text:
        return json.loads(text)
    return _reveal(json.loads(text), adapter.dump_python(value, **options))


def _reveal(plain: Any, dumped: Any) -> Any:
    """Replace the stars in `plain` by the secrets at the same places in `dumped`."""
    if plain == _STARS and hasattr(dumped, "get_secret_value"):
        return write(dumped.get_secret_value())
    if isinstance(plain, dict) and isinstance(dumped, dict) and len(plain) == len(dumped):
        return dict(zip(plain, map(_reveal, plain.values(), dumped.values()), strict=True))
    if isinstance(plain, list) and isinstance(dumped, list | tuple | set | frozenset):
        return list(map(_reveal, plain, dumped))
    return plain


def read(kind: Any, plain: Any, place: str) -> Any:
    """Raises InvalidConfigError."""
    validate = getattr(kind, "model_validate_json", None) or _adapter_of(kind).validate_json
    while True:
        try:
            text = json.dumps(plain, allow_nan=False)
            return validate(text)
        except ValidationError as why:
            errors = why.errors()
        except Exception as why:  # pydantic collects only some errors of the user's validators.
            raise InvalidConfigError([describe_problem(place, str(why))]) from None
        plain = json.loads(text)
        if not _drop_unknown_keys(plain, errors):
            raise InvalidConfigError(
                describe_problem(join_steps(place, error["loc"]), error["msg"]) for error in errors
            )


def _drop_unknown_keys(plain: Any, errors: Sequence[Any]) -> bool:
    """Delete keys that a model has forbidden, and return whether there were any.

    Each member of a union also forbids the keys of the other members.  So the keys that are
    forbidden most often go first, and a key stays if a member has looked at its value."""
    forbidden, looked_at = Counter[Steps](), set[Steps]()
    for error in errors:
        steps = _find_steps(plain, error["loc"])
        looked_at.update(steps[:length] for length in range(len(steps)))
        if error["type"] == "extra_forbidden" and steps[-1:] == error["loc"][-1:]:
            forbidden[steps] += 1
        else:
            looked_at.add(steps)
    unknown = {steps: count for steps, count in forbidden.items() if steps not in looked_at}
    most = max(unknown.values(), default=0)
    for steps, count in unknown.items():
        if count == most:
            parent = plain
            for step in steps[:-1]:
                parent = parent[step]
            del parent[steps[-1]]
    return bool(unknown)


def _find_steps(plain: Any, location: Steps) -> Steps:
    """Return an error's location without the names that pydantic adds for members of unions."""
    steps = []
    for step in location:
        is_key = isinstance(plain, dict) and step in plain
        is_index = isinstance(plain, list) and step in range(len(plain))
        if is_key or is_index:
            steps.append(step)
            plain = plain[step]
    return tuple(steps)
