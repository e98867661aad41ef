"""JSON in the one form that can be hashed (RFC 8785), for what records hold: texts, true and false, but no numbers."""

from __future__ import annotations

import json
from typing import Any, Final

DEPTH_MAX: Final = 64
"""Levels of nesting. Explicit, because the depth at which recursion fails depends on the Python version."""


class NotCanonical(ValueError):
    """The value holds something whose canonical form is not certain, such as a number."""


def canonical_json(value: Any) -> bytes:
    """Keys sorted by their UTF-16 code units, no spaces, UTF-8."""
    try:
        return json.dumps(_sorted(value), ensure_ascii=False, separators=(",", ":")).encode("utf-8")
    except UnicodeEncodeError as error:
        raise NotCanonical("a text holds half of a surrogate pair, which has no UTF-8 form") from error


def _sorted(value: Any, depth: int = 0) -> Any:
    if depth > DEPTH_MAX:
        raise NotCanonical(f"it is nested more than {DEPTH_MAX} levels deep")
    match value:
        case dict():
            # The two orders differ only beyond ASCII, and almost no key goes there.
            order = None if all(map(str.isascii, value)) else _utf16
            return {key: _sorted(value[key], depth + 1) for key in sorted(value, key=order)}
        case list():
            return [_sorted(item, depth + 1) for item in value]
        case str() | bool() | None:
            return value
        case _:
            raise NotCanonical(f"{value!r} is a number: records hold amounts and offsets as texts")


def _utf16(key: str) -> bytes:
    return key.encode("utf-16-be", "surrogatepass")
