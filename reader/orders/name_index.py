"""Lookup of product names by what staff type, ignoring case, width, spacing and, if necessary, accents."""

import operator
import re
import unicodedata
from collections.abc import Callable, Iterable
from functools import cached_property, lru_cache
from typing import Final

from mesh.core.device_name import folded_name

_COMMAS: Final = re.compile(r" ?,[ ,]*")
_ACCENTS: Final = re.compile(r"[\u0300-\u036f]")
_DECIMAL_POINT: Final = re.compile(r"(?<=[0-9])\.(?=[0-9])")
_GAP_AFTER_NUMBER: Final = re.compile(r"(?<=[0-9])[ -](?=[^\W0-9])")
_CACHED_NAMES: Final = 4096


def fold(text: str) -> str:
    """Remove differences of case, character width, Unicode composition and spacing.

    >>> fold(" Wei\u00dfbier  \uff10,5")
    'weissbier 0,5'
    """
    return " ".join(folded_name(text).split())


@lru_cache(maxsize=_CACHED_NAMES)
def _exact_key(text: str) -> str:
    return _COMMAS.sub(",", fold(text)).strip(",")


@lru_cache(maxsize=_CACHED_NAMES)
def _loose_key(text: str) -> str:
    """Also ignore accents and the spelling around numbers, so that "7 up 0.5 l" matches "7-Up 0,5l"."""
    unaccented = _ACCENTS.sub("", unicodedata.normalize("NFD", _exact_key(text)))
    return _GAP_AFTER_NUMBER.sub("", _DECIMAL_POINT.sub(",", unaccented))


class NameIndex:
    """A sequence of names. Searches return positions in it."""

    def __init__(self, names: Iterable[str] = ()) -> None:
        self._names = tuple(names)

    def __getitem__(self, position: int) -> str:
        return self._names[position]

    @cached_property
    def commas_max(self) -> int:
        """The most commas that a typed name can contain."""
        return max((key.count(",") for key in self._loose_keys), default=0)

    def has(self, text: str) -> bool:
        """Return True if the text is a whole name."""
        return _exact_key(text) in self._exact_keys

    def has_loosely(self, text: str) -> bool:
        """Return True if the text is a whole name, apart from accents and the spelling around numbers."""
        return _loose_key(text) in self._loose_keys

    def find(self, text: str) -> list[int]:
        """Return the best matches: whole names, or else names that begin with the text, or else that contain it.

        A number matches only a whole name, because it is more likely a misplaced quantity than a part of a name.
        """
        for matches in (operator.eq,) if text.isdecimal() else (operator.eq, str.startswith, operator.contains):
            if found := self._search(matches, text, _exact_key) or self._search(matches, text, _loose_key):
                return found
        return []

    def starting_with(self, text: str) -> list[int]:
        return self._search(str.startswith, text, _loose_key)

    def with_words(self, text: str) -> list[int]:
        """Return the names in which the text begins at a word other than the first."""
        return self._search(lambda name, words: f" {words}" in name, text, _loose_key)

    @cached_property
    def _exact_keys(self) -> frozenset[str]:
        return frozenset(map(_exact_key, self._names))

    @cached_property
    def _loose_keys(self) -> frozenset[str]:
        return frozenset(map(_loose_key, self._names))

    def _search(self, matches: Callable[[str, str], bool], text: str, key: Callable[[str], str]) -> list[int]:
        wanted = key(text)
        return [position for position, name in enumerate(self._names) if wanted and matches(key(name), wanted)]
