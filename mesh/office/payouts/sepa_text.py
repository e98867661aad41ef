"""Conversion of names to the Latin character set that every SEPA bank accepts.

Banks compare the payee's name with the account holder's, so letters are transliterated as in passports (ICAO Doc 9303,
ELOT 743 for Greek and the official Bulgarian system for Cyrillic) rather than stripped or dropped.
"""

from __future__ import annotations

import re
import unicodedata
from typing import Final

_LATIN: Final = "ä:ae ö:oe ü:ue ß:ss æ:ae ø:oe å:aa œ:oe þ:th ð:d đ:d ł:l ħ:h ŧ:t ŋ:n \u0131:i ə:e"
_GREEK: Final = zip(
    "αβγδεζηθικλμνξοπρσςτυφχψω", "a v g d e z i th i k l m n x o p r s s t y f ch ps o".split(), strict=True
)
_CYRILLIC: Final = zip(
    "абвгдежзийклмнопрстуфхцчшщъьюяыэёєіїґђјљњћџѓќѕ",
    """a b v g d e zh z i y k l m n o p r s t u f h ts ch sh sht a y yu ya
    y e e ie i i g dj j lj nj c dz gj kj dz""".split(),
    strict=True,
)
_SPELLINGS: Final = {
    **{pair[0]: pair[2:] for pair in _LATIN.split()},
    **dict(_GREEK),
    **dict(_CYRILLIC),
    **dict.fromkeys('"`\u00b4\u2018\u2019\u02bb\u02bc\u201c\u201d\u201e', "'"),
    **dict.fromkeys("_\u2010\u2011\u2012\u2013\u2014", "-"),
    "&": "+",
}
_GREEK_OU: Final = re.compile("(?<=[\u03bf\u039f])[\u03c5\u03cd\u03a5\u038e]")
_ALLOWED: Final = re.compile(r"[A-Za-z0-9/?:().,'+ -]*")


def to_sepa_text(text: str, chars_max: int) -> str:
    """Transliterate and truncate text. Other symbols, and letters of other scripts, become spaces.

    >>> to_sepa_text("Müßig & Søn", 70), to_sepa_text("ZOË MÜLLER", 70), to_sepa_text("Жана Παππού", 70)
    ('Muessig + Soen', 'ZOE MUELLER', 'Zhana Pappou')
    """
    if not _ALLOWED.fullmatch(text):
        text = _GREEK_OU.sub(lambda match: "U" if match[0].isupper() else "u", unicodedata.normalize("NFC", text))
        text = " ".join(map(_convert_word, text.split()))
    return " ".join(text.split())[:chars_max].rstrip()


def has_sepa_spelling(name: str) -> bool:
    """Return False if :func:`to_sepa_text` would lose a letter of this name."""
    return name.isascii() or all(_convert(char).strip() for char in name if char.isalpha())


def _convert_word(word: str) -> str:
    converted = "".join(map(_convert, word))
    return converted.upper() if word.isupper() else converted


def _convert(char: str) -> str:
    if _ALLOWED.fullmatch(char):
        return char
    if (spelling := _SPELLINGS.get(char.lower())) is not None:
        return spelling.capitalize() if char.isupper() else spelling
    if (parts := unicodedata.normalize("NFKD", char)) != char:
        return "".join(map(_convert, parts))
    return "" if unicodedata.combining(char) else " "
