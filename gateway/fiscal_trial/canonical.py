"""Canonical JSON (RFC 8785) for fiscal records, which contain no numbers."""

from __future__ import annotations

import json
from typing import Any, Final

DEPTH_MAX: Final = 64
"""Levels of nesting. Explicit, because the depth at which recursion fails depends on the Python version."""


class NotCanonical(ValueError):
    """The value contains a number or an unpaired surrogate, or is nested too deeply."""


def canonical_json(value: Any) -> bytes:
    """Serialise as UTF-8 without whitespace, with keys sorted by UTF-16 code unit."""
    try:
        return json.dumps(_sorted(value), ensure_ascii=False, separators=(",", ":")).encode("utf-8")
    except UnicodeEncodeError as error:
        raise NotCanonical("a string contains half of a surrogate pair, which has no UTF-8 form") from error


def _sorted(value: Any, depth: int = 0) -> Any:
    if depth > DEPTH_MAX:
        raise NotCanonical(f"it is nested more than {DEPTH_MAX} levels deep")
    match value:
        case dict():
            # Fast path: ASCII keys sort identically by code point and by UTF-16 code unit.
            order = None if all(map(str.isascii, value)) else _utf16
            return {key: _sorted(value[key], depth + 1) for key in sorted(value, key=order)}
        case list():
            return [_sorted(item, depth + 1) for item in value]
        case str() | bool() | None:
            return value
        case _:
            raise NotCanonical(f"{value!r} is a number: amounts and offsets must be strings")


def _utf16(key: str) -> bytes:
    return key.encode("utf-16-be", "surrogatepass")
