"""Reflection on both kinds of value class."""

from dataclasses import fields, is_dataclass

from msgspec import Struct, structs


def is_record(value):
    return isinstance(value, Struct) or is_dataclass(value)


def field_values(record):
    """Return the fields of a dataclass or `Struct` by name. Nested records are not converted."""
    if isinstance(record, Struct):
        return structs.asdict(record)
    return {field.name: getattr(record, field.name) for field in fields(record)}
