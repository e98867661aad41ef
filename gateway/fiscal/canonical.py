"""JSON as the fiscal API hashes it (RFC 8785), base64 in both alphabets, and what a text may contain. Pure.

Writers of JSON differ in how they write some characters: `&`, `<` and `>`, control characters, line separators. Texts
without these have the same bytes whoever writes them, and so the same hash here and at the server.
"""

from __future__ import annotations

import base64
import unicodedata
from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Final, TypeAlias

import rfc8785

Json: TypeAlias = "str | bool | Sequence[Json] | Mapping[str, Json]"
"""What is sent. Numbers are decimal texts: no two programs can write them differently."""
JsonObject: TypeAlias = Mapping[str, Json]

_REPLACED: Final = str.maketrans({"&": "+", "<": "‹", ">": "›"})


class Base64Alphabet(Enum):
    """The alphabet of a hash."""

    STANDARD = "standard"
    """With `+` and `/` (RFC 4648, 4)."""
    URL = "url"
    """With `-` and `_` (RFC 4648, 5)."""


def canonical_json(value: Json) -> bytes:
    """The one encoding of this value.

    >>> canonical({"b": "é", "a": [True]})
    b'{"a":[true],"b":"\\xc3\\xa9"}'
    """
    return rfc8785.dumps(value)


def encode_base64(data: bytes, alphabet: Base64Alphabet) -> str:
    """With padding, in both alphabets."""
    encode = base64.standard_b64encode if alphabet is Base64Alphabet.STANDARD else base64.urlsafe_b64encode
    return encode(data).decode("ascii")


def sanitise_text(text: str, chars_max: int) -> str:
    """A text that everybody encodes alike, and no longer than this. It may come out empty.

    >>> clean("Fish & chips\\u2028 <small>", 16)
    'Fish + chips ‹sm'
    """
    # Joiners and other marks that cannot be seen go without a trace; everything else that cannot is a space.
    seen = (char for char in text if unicodedata.category(char) != "Cf")
    spaced = "".join(char if char.isprintable() else " " for char in seen)
    plain = unicodedata.normalize("NFC", " ".join(spaced.split())).translate(_REPLACED)
    return plain[:chars_max].rstrip()
