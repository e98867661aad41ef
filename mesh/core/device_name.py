"""Validation and normalisation of device names, which must be printable and fit a certificate's common name."""

import re
import unicodedata
from functools import lru_cache
from typing import Final

from mesh.limits import NAME_BYTES_MAX, NAME_CHARS_MAX

_STROKES: Final = str.maketrans("øłđ", "old")


def check_device_name(name: str) -> str | None:
    """Return what is wrong with `name`, or None. Allowed: printable, NFC, no outer spaces, 1 to 64 bytes of UTF-8.

    >>> check_device_name("Bar A")
    >>> check_device_name("")
    "a device's name must have 1 to 64 characters"
    """
    if not 1 <= len(name) <= NAME_CHARS_MAX:
        return f"a device's name must have 1 to {NAME_CHARS_MAX} characters"
    if not name.isprintable() or name != name.strip() or unicodedata.normalize("NFC", name) != name:
        return "a device's name must be printable NFC text without surrounding spaces"
    if len(name.encode("utf-8")) > NAME_BYTES_MAX:
        return f"a device's name must fit in {NAME_BYTES_MAX} bytes of UTF-8; non-ASCII letters take two or more"
    return None


def plain_name(text: str) -> str:
    """Normalise a typed or pasted name to NFC, with ordinary spaces and no invisible characters.

    macOS decomposes accents, spreadsheets insert non-breaking spaces, and emoji contain zero-width joiners.

    >>> plain_name("Ka\u0308sebar\u00a03 ") == "K\u00e4sebar 3"
    True
    """
    categories = [(char, unicodedata.category(char)) for char in text]
    visible = "".join(" " if category == "Zs" else char for char, category in categories if category != "Cf")
    return unicodedata.normalize("NFC", visible).strip()


def same_device_name(left: str, right: str) -> bool:
    """Return True if two names differ at most in case and Unicode compatibility forms.

    >>> same_device_name("Bar A", "bar a")
    True
    """
    return folded_name(left) == folded_name(right)


@lru_cache(maxsize=4096)
def folded_name(name: str) -> str:
    """Return the comparison key of :func:`same_device_name`."""
    return unicodedata.normalize("NFKC", unicodedata.normalize("NFKC", name).casefold())


def matches_search(search: str, *texts: str) -> bool:
    """Return True if the texts contain `search`, ignoring case, accents and invisible characters."""
    return not search or _search_key(plain_name(search)) in _search_key(" ".join(texts))


def _search_key(text: str) -> str:
    return re.sub("[\u0300-\u036f]", "", unicodedata.normalize("NFD", folded_name(text))).translate(_STROKES)
