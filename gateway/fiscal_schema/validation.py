"""Validation against `requests.json`, with error messages that name the field and the rule."""

import json
from collections.abc import Callable, Mapping
from functools import cache
from importlib.resources import files
from typing import Any, Final

import fastjsonschema

_SHOWN_CHARS_MAX: Final = 60
_TYPE_NAMES: Final = {"object": "an object", "array": "an array", "string": "a string", "boolean": "true or false"}


def first_violation(definition: str, value: object, name: str = "") -> str | None:
    """Describe the first constraint of `definition` that `value` violates, or return None if it is valid.

    The message begins with the path of the field, whose root is `name` or, by default, `definition`.
    """
    try:
        _validator(definition)(value)
    except fastjsonschema.JsonSchemaValueException as error:
        path = (name or definition) + (error.name or "").removeprefix("data")
        return _describe_violation(path, error)
    return None


@cache
def _validator(definition: str) -> Callable[[Any], object]:
    """Compile a definition on first use. Raise `KeyError` if it does not exist."""
    schema = json.loads(files(__package__).joinpath("requests.json").read_bytes())
    if definition not in schema["definitions"]:
        raise KeyError(definition)
    # The generated code repeats a schema for each of its rules, so the root, with all definitions, must have no rules.
    return fastjsonschema.compile(schema | {"$ref": f"#/definitions/{definition}"}, use_default=False)


def _describe_violation(path: str, error: fastjsonschema.JsonSchemaValueException) -> str:
    schema, value = error.definition, error.value
    match error.rule:
        case "required":
            return f"{path}.{next(field for field in schema['required'] if field not in value)} is missing"
        case "additionalProperties":
            unknown = next(field for field in value if field not in schema["properties"])
            return f"{path}.{str(unknown)[:_SHOWN_CHARS_MAX]} is not an allowed field"
        case "propertyNames":
            return f"{path} must be {schema['propertyNames']['description']}"
        case "maxProperties":
            return f"{path} must have at most {schema['maxProperties']} fields, but has {len(value)}"
        case "minItems" | "maxItems":
            return f"{path} must have {schema['minItems']} to {schema['maxItems']} items, but has {len(value)}"
        case "uniqueItems":
            return f"{path} must not repeat an item"
        case "minLength" | "maxLength":
            allowed = f"{schema.get('minLength', 0)} to {schema['maxLength']}"
            return f"{path} must have {allowed} characters, but has {len(value)}"
        case _:
            return f"{path} must be {_describe_schema(schema)}, but is {_describe_value(value)}"


def _describe_schema(schema: Mapping[str, Any]) -> str:
    if "description" in schema:
        return str(schema["description"])
    if "enum" in schema:
        return f"one of {', '.join(schema['enum'])}"
    return str(schema["const"]) if "const" in schema else _TYPE_NAMES[schema["type"]]


def _describe_value(value: object) -> str:
    """Show a scalar, but only the type of a container, which may hold a secret."""
    if isinstance(value, dict | list):
        return _TYPE_NAMES["object" if isinstance(value, dict) else "array"]
    return repr(value)[:_SHOWN_CHARS_MAX]
