"""Shapes of JSON: small checks that are put together. Each one names the field and its rule where it refuses."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Final, TypeAlias

from gateway.fiscal_trial.wire import TrialApiError

Validator: TypeAlias = Callable[[Any, str], None]
"""Given a value and its place in the body, returns or raises `TrialApiError`."""

_SHOWN_CHARS_MAX: Final = 60
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d[+-]\d\d:\d\d", re.ASCII)


def invalid_field(at: str, rule: str, value: Any) -> TrialApiError:
    shown = repr(value)
    return TrialApiError(400, f"{at} must be {rule}, and is {shown[:_SHOWN_CHARS_MAX]}")


def matching(pattern: str, rule: str) -> Validator:
    """A text that matches the pattern from end to end; `rule` says the same in words."""
    compiled = re.compile(pattern, re.ASCII | re.DOTALL)

    def check(value: Any, at: str) -> None:
        if not isinstance(value, str) or compiled.fullmatch(value) is None:
            raise invalid_field(at, rule, value)

    return check


def text(most: int = 1_000) -> Validator:
    return matching(rf".{{1,{most}}}", f"a text of 1 to {most} characters")


def one_of(*choices: str) -> Validator:
    def check(value: Any, at: str) -> None:
        if value not in choices:
            raise invalid_field(at, f"one of {', '.join(choices)}", value)

    return check


def boolean(value: Any, at: str) -> None:
    if not isinstance(value, bool):
        raise invalid_field(at, "true or false", value)


def time(value: Any, at: str) -> None:
    """Exactly 25 characters: with an offset, without a fraction, and on the calendar."""
    try:
        if isinstance(value, str) and _TIME.fullmatch(value):
            datetime.fromisoformat(value)
            return
    except ValueError:
        pass
    raise invalid_field(at, "a time of 25 characters like 2026-07-04T21:10:05+02:00, without Z or a fraction", value)


def an_object(value: Any, at: str) -> None:
    """An object whose fields the published rules do not say."""
    if not isinstance(value, dict):
        raise invalid_field(at, "an object", value)


def fields(
    required: Mapping[str, Validator], optional: Mapping[str, Validator] | None = None, *, open_: bool = False
) -> Validator:
    """An object with these fields. Others are refused, unless it is `open_`."""
    known = {**required, **(optional or {})}

    def check(value: Any, at: str) -> None:
        an_object(value, at)
        for name in value:
            if name not in known and not open_:
                raise TrialApiError(400, f"{at}.{name} is no field that this version knows: unknown fields are refused")
        for name in required:
            if name not in value:
                raise TrialApiError(400, f"{at}.{name} is missing")
        for name, one in known.items():
            if name in value:
                one(value[name], f"{at}.{name}")

    return check


def by_type(variants: Mapping[str, Validator]) -> Validator:
    """An object whose field `type` says which of these shapes the rest of it has."""

    def check(value: Any, at: str) -> None:
        an_object(value, at)
        if "type" not in value:
            raise TrialApiError(400, f"{at}.type is missing")
        one_of(*variants)(value["type"], f"{at}.type")
        variants[value["type"]]({name: field for name, field in value.items() if name != "type"}, at)

    return check


def array(item: Validator, least: int, most: int) -> Validator:
    def check(value: Any, at: str) -> None:
        if not isinstance(value, list) or not least <= len(value) <= most:
            count = len(value) if isinstance(value, list) else value
            raise invalid_field(at, f"an array of {least} to {most}", count)
        for index, one in enumerate(value):
            item(one, f"{at}[{index}]")

    return check


def string_map(names_most: int, name_chars: int, value_chars: int) -> Validator:
    """An object of texts with names that the caller is free to choose."""

    def check(value: Any, at: str) -> None:
        an_object(value, at)
        if len(value) > names_most:
            raise invalid_field(at, f"an object of at most {names_most} fields", len(value))
        for name, one in value.items():
            if not 1 <= len(name) <= name_chars:
                raise invalid_field(f"a name in {at}", f"1 to {name_chars} characters long", name)
            if not isinstance(one, str) or len(one) > value_chars:
                raise invalid_field(f"{at}.{name}", f"a text of at most {value_chars} characters", one)

    return check
