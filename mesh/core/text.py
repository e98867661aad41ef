"""Escaping and formatting of text for people."""

import difflib
from collections.abc import Collection, Sequence
from typing import Final

LINE_CHARS: Final = 100


def printable(text: str) -> str:
    """Replace control characters and other unprintable characters with spaces.

    >>> printable("gone\\x1b[2J")
    'gone [2J'
    """
    return "".join(char if char.isprintable() else " " for char in text)


def format_count(number: int, singular: str, plural: str = "") -> str:
    """Return a number with its noun.

    >>> format_count(1, "device"), format_count(1200, "entry", "entries")
    ('1 device', '1,200 entries')
    """
    return f"{number:,} {singular if number == 1 else plural or singular + 's'}"


def format_list(items: Sequence[str], shown_max: int, *, separator: str = ", ") -> str:
    """Join the first `shown_max` items, and count the others, as in "Bar A, Bar B and 3 more"."""
    more = len(items) - shown_max
    return separator.join(items[:shown_max]) + (f" and {more} more" if more > 0 else "")


def suggest_name(name: str, known: Collection[str], heading: str) -> str:
    """Suggest the closest known name, or list them all under `heading` if none is close."""
    close = difflib.get_close_matches(name, known, n=1)
    return f"did you mean {close[0]!r}?" if close else f"{heading}: {', '.join(known)}"
