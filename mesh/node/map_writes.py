"""The entries that replicated maps consist of. No I/O. docs/spec/map.md has the format and the merge rule."""

import json
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from mesh.core.kinds import MAP_KIND
from mesh.node.events import Entry

CLOCK_MAX: Final = 2**53 - 1
"""Every JSON parser reads this exactly. A clock stays there, so a member that jumps to it cannot lock a key."""
_NAME_BYTES_MAX: Final = 256
_VALUE_BYTES_MAX: Final = 24 * 1024
_DEPTH_MAX: Final = 64
_REPLACED_MAX: Final = 128
_ID_BYTES: Final = 16
_ID: Final = re.compile(r"[0-9a-f]{32}")
_to_json: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


class Version(NamedTuple):
    """What one write gave a key: a JSON text, or None if it deleted the key. The greatest version wins."""

    clock: int
    time_ms: int
    id: bytes
    author: str
    value: str | None


class Write(NamedTuple):
    map: str
    key: str
    version: Version
    replaces: Sequence[bytes]


def check_name(name: object, meaning: str) -> None:
    """Raise TypeError or ValueError unless `name` is text that can be stored."""
    if not isinstance(name, str):
        raise TypeError(f"{meaning} must be a str, not {type(name).__name__}")
    if (size := len(name.encode())) > _NAME_BYTES_MAX:
        raise ValueError(f"{meaning} has {size:,} bytes, and the limit is {_NAME_BYTES_MAX}")


def encode_value(value: object) -> str:
    """Return the JSON text of a value, or raise TypeError or ValueError."""
    _check_structure(value, _DEPTH_MAX)
    text = _to_json(value)
    if (size := len(text.encode())) > _VALUE_BYTES_MAX:
        raise ValueError(f"the value has {size:,} bytes as JSON, and the limit is {_VALUE_BYTES_MAX:,}")
    return text


def _check_structure(value: object, levels_left: int) -> None:
    if not isinstance(value, dict | list | tuple):
        return
    if not levels_left:
        raise ValueError(f"the value contains itself, or is nested more than {_DEPTH_MAX} levels deep")
    if isinstance(value, dict) and not all(isinstance(key, str) for key in value):
        raise TypeError("the keys within a value must be str, because JSON would change any others")
    for item in value.values() if isinstance(value, dict) else value:
        _check_structure(item, levels_left - 1)


def encode_write(name: str, key: str, value: str | None, current: Sequence[Version]) -> bytes:
    """Return the body that replaces a key's `current` versions, which are sorted with the greatest first."""
    clock = min(current[0].clock + 1, CLOCK_MAX) if current else 1
    replaces = [version.id.hex() for version in current[:_REPLACED_MAX]]
    fields = {"map": name, "key": key, "clock": clock, "replaces": replaces}
    return _to_json(fields if value is None else {**fields, "value": json.loads(value)}).encode()


def decode_write(entry: Entry) -> Write | None:
    """Return None for another kind, or for a malformed body, which every node ignores."""
    if entry.kind != MAP_KIND:
        return None
    try:
        match json.loads(entry.body.decode()):
            case {"map": name, "key": key, "clock": int(clock), "replaces": list(replaces), **rest} if (
                1 <= clock <= CLOCK_MAX and len(replaces) <= _REPLACED_MAX and all(map(_ID.fullmatch, replaces))
            ):
                check_name(name, "a map's name")
                check_name(key, "a key")
                value = encode_value(rest["value"]) if "value" in rest else None
                version = Version(clock, entry.time_ms, entry.id[:_ID_BYTES], entry.author, value)
                return Write(name, key, version, [bytes.fromhex(identifier) for identifier in replaces])
            case _:
                return None
    except TypeError, ValueError, RecursionError:
        return None
