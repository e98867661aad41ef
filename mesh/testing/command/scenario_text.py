"""Serialisation of scenarios to TOML, omitting default values."""

from collections.abc import Iterator, Mapping
from dataclasses import MISSING, fields, is_dataclass
from typing import Any

from mesh.testing.scenario import Scenario


def as_toml(scenario: Scenario) -> str:
    """Return TOML that :func:`mesh.testing.scenario.parse_scenario` parses into an equal scenario.

    >>> from mesh.testing.scenario import ZoneConfig
    >>> print(as_toml(Scenario("small", (ZoneConfig("north", readers=1),), seed=17, rules=7)))
    name = "small"
    seed = 17
    rules = 7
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
    """Yield (name, value) for each field that differs from its default or has none, and for `rules`."""
    for field in fields(table):
        value = getattr(table, field.name)
        default = field.default if field.default_factory is MISSING else field.default_factory()
        # The default rules change with releases, and a saved scenario must keep its meaning.
        if field.name == "rules" or default is MISSING or value != default:
            yield field.name, value


def _format_value(value: object) -> str:
    match value:
        case bool():
            return "true" if value else "false"
        case str():
            return '"' + "".join(_escape(char) for char in value) + '"'
        case tuple():
            return f"[{', '.join(map(_format_value, value))}]"
        case float() if value == int(value):
            return str(int(value))
        case _:
            return repr(value)


def _escape(char: str) -> str:
    if char in {'"', "\\"}:
        return f"\\{char}"
    return char if char.isprintable() else f"\\U{ord(char):08x}"
