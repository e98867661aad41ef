"""Composable JSON validators. Each error names the offending field and the rule that it breaks."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Final, TypeAlias

from gateway.fiscal_trial.wire import TrialApiError

Validator: TypeAlias = Callable[[Any, str], None]
"""Takes a value and its path in the body, and raises `TrialApiError` if the value is invalid."""

_SHOWN_CHARS_MAX: Final = 60
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d[+-]\d\d:\d\d", re.ASCII)


def invalid_field(path: str, rule: str, value: Any) -> TrialApiError:
    shown = repr(value)
    return TrialApiError(400, f"{path} must be {rule}, and is {shown[:_SHOWN_CHARS_MAX]}")


def matching(pattern: str, rule: str) -> Validator:
    """Require a string that fully matches `pattern`. `rule` describes the pattern in error messages."""
    compiled = re.compile(pattern, re.ASCII | re.DOTALL)

    def check(value: Any, path: str) -> None:
        if not isinstance(value, str) or compiled.fullmatch(value) is None:
            raise invalid_field(path, rule, value)

    return check


def text(maximum: int = 1_000) -> Validator:
    return matching(rf".{{1,{maximum}}}", f"a string of 1 to {maximum} characters")


def one_of(*choices: str) -> Validator:
    def check(value: Any, path: str) -> None:
        if value not in choices:
            raise invalid_field(path, f"one of {', '.join(choices)}", value)

    return check


def boolean(value: Any, path: str) -> None:
    if not isinstance(value, bool):
        raise invalid_field(path, "true or false", value)


def time(value: Any, path: str) -> None:
    """Require a valid 25-character timestamp, with a UTC offset and no fractional seconds."""
    try:
        if isinstance(value, str) and _TIME.fullmatch(value):
            datetime.fromisoformat(value)
            return
    except ValueError:
        pass
    raise invalid_field(path, "a time of 25 characters like 2026-07-04T21:10:05+02:00, without Z or a fraction", value)


def an_object(value: Any, path: str) -> None:
    """Require an object with any fields."""
    if not isinstance(value, dict):
        raise invalid_field(path, "an object", value)


def fields(
    required: Mapping[str, Validator], optional: Mapping[str, Validator] | None = None, *, allow_extra: bool = False
) -> Validator:
    """Require an object with the given fields, and no others unless `allow_extra` is set."""
    known = {**required, **(optional or {})}

    def check(value: Any, path: str) -> None:
        an_object(value, path)
        for name in value:
            if name not in known and not allow_extra:
                raise TrialApiError(400, f"{path}.{name} is not defined in this version: unknown fields are refused")
        for name in required:
            if name not in value:
                raise TrialApiError(400, f"{path}.{name} is missing")
        for name, validate in known.items():
            if name in value:
                validate(value[name], f"{path}.{name}")

    return check


def by_type(variants: Mapping[str, Validator]) -> Validator:
    """Require a tagged union: the `type` field selects the validator for the remaining fields."""

    def check(value: Any, path: str) -> None:
        an_object(value, path)
        if "type" not in value:
            raise TrialApiError(400, f"{path}.type is missing")
        one_of(*variants)(value["type"], f"{path}.type")
        variants[value["type"]]({name: field for name, field in value.items() if name != "type"}, path)

    return check


def array(item: Validator, minimum: int, maximum: int) -> Validator:
    def check(value: Any, path: str) -> None:
        if not isinstance(value, list) or not minimum <= len(value) <= maximum:
            count = len(value) if isinstance(value, list) else value
            raise invalid_field(path, f"an array of {minimum} to {maximum}", count)
        for index, element in enumerate(value):
            item(element, f"{path}[{index}]")

    return check


def string_map(names_max: int, name_chars: int, value_chars: int) -> Validator:
    """Require an object with arbitrary keys and string values."""

    def check(value: Any, path: str) -> None:
        an_object(value, path)
        if len(value) > names_max:
            raise invalid_field(path, f"an object of at most {names_max} fields", len(value))
        for name, element in value.items():
            if not 1 <= len(name) <= name_chars:
                raise invalid_field(f"a name in {path}", f"1 to {name_chars} characters long", name)
            if not isinstance(element, str) or len(element) > value_chars:
                raise invalid_field(f"{path}.{name}", f"a string of at most {value_chars} characters", element)

    return check
