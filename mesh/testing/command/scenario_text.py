"""Serialisation of scenarios to TOML, omitting default values."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import MISSING, fields, is_dataclass
from typing import Any

from mesh.testing.scenario import Scenario


def as_toml(scenario: Scenario) -> str:
    """Text from which :func:`mesh.testing.scenario.parse_scenario` makes an equal scenario.

    >>> from mesh.testing.scenario import Zone
    >>> print(as_toml(Scenario("small", (Zone("north", readers=1),), seed=17)))
    name = "small"
    seed = 17
    <BLANKLINE>
    [[zones]]
    name = "north"
    readers = 1
    """
    plain: list[str] = []
    tables: list[str] = []
    for name, value in _non_default_fields(scenario):
        if isinstance(value, tuple) and value and is_dataclass(value[0]):
            for item in value:
                tables += ["", f"[[{name}]]", *_format_table(item)]
        elif is_dataclass(value):
            tables += ["", f"[{name}]", *_format_table(value)]
        elif isinstance(value, Mapping):
            tables += ["", f"[{name}]", *(f"{key} = {count}" for key, count in value.items())]
        else:
            plain.append(f"{name} = {_format_value(value)}")
    return "\n".join([*plain, *tables])


def _format_table(table: object) -> list[str]:
    return [f"{name} = {_format_value(value)}" for name, value in _non_default_fields(table)]


def _non_default_fields(table: Any) -> Iterator[tuple[str, object]]:
    """Yield (name, value) for each field that differs from its default or has none."""
    for one in fields(table):
        value = getattr(table, one.name)
        usual = one.default if one.default_factory is MISSING else one.default_factory()
        if usual is MISSING or value != usual:
            yield one.name, value


def _format_value(value: object) -> str:
    match value:
        case bool():
            return "true" if value else "false"
        case str():
            return '"' + "".join(_escape(letter) for letter in value) + '"'
        case tuple():
            return f"[{', '.join(map(_format_value, value))}]"
        case float() if value == int(value):
            return str(int(value))
        case _:
            return repr(value)


def _escape(letter: str) -> str:
    if letter in {'"', "\\"}:
        return f"\\{letter}"
    return letter if letter.isprintable() else f"\\U{ord(letter):08x}"
