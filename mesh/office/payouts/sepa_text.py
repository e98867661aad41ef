"""Conversion of names to the Latin character set that every SEPA bank accepts.

Banks compare the payee's name with the account holder's, so Latin letters with diacritics are spelt as in passports
(ICAO Doc 9303). For any other script, only the account holder knows the bank's spelling.
"""

import re
import unicodedata
from collections.abc import Mapping
from typing import Final

_LATIN: Final = "ä:ae ö:oe ü:ue ß:ss æ:ae ø:oe å:aa œ:oe þ:th ð:d đ:d ł:l ħ:h ŧ:t ŋ:n \u0131:i ə:e"
SPELLINGS: Final = {
    **{pair[0]: pair[2:] for pair in _LATIN.split()},
    **dict.fromkeys('"`\u00b4\u2018\u2019\u02bb\u02bc\u201c\u201d\u201e', "'"),
    **dict.fromkeys("_\u2010\u2011\u2012\u2013\u2014", "-"),
    "&": "+",
}
_ALLOWED: Final = re.compile(r"[A-Za-z0-9/?:().,'+ -]*")


def to_sepa_text(text: str, chars_max: int, spellings: Mapping[str, str] = SPELLINGS) -> str:
    """Transliterate and truncate text. Other symbols, and letters of other scripts, become spaces.

    >>> to_sepa_text("Müßig & Søn", 70), to_sepa_text("ZOË MÜLLER", 70)
    ('Muessig + Soen', 'ZOE MUELLER')
    """
    if not _ALLOWED.fullmatch(text):
        text = " ".join(_convert_word(word, spellings) for word in unicodedata.normalize("NFC", text).split())
    return " ".join(text.split())[:chars_max].rstrip()


def has_sepa_spelling(name: str) -> bool:
    """Return False if :func:`to_sepa_text` would lose a letter of this name."""
    return all(_convert(char, SPELLINGS).strip() for char in name if not char.isascii() and char.isalpha())


def _convert_word(word: str, spellings: Mapping[str, str]) -> str:
    converted = "".join(_convert(char, spellings) for char in word)
    return converted.upper() if word.isupper() else converted


def _convert(char: str, spellings: Mapping[str, str]) -> str:
    if _ALLOWED.fullmatch(char):
        return char
    if (spelling := spellings.get(char.lower())) is not None:
        return spelling.capitalize() if char.isupper() else spelling
    if (parts := unicodedata.normalize("NFKD", char)) != char:
        return "".join(_convert(part, spellings) for part in parts)
    return "" if unicodedata.combining(char) else " "
