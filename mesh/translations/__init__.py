"""The gettext catalogues that ship with tapmesh, and the parser for PO files (docs/administration/language.md).

A catalogue maps message ids to translated templates. Babel is imported only when a file is read, which keeps an English
start-up fast.
"""

import re
from collections.abc import Mapping
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING, Final

from mesh.core.encoding import decode_text
from mesh.errors import LocalError
from mesh.messages import _
from mesh.shell.system.files import read_file

if TYPE_CHECKING:
    from babel.messages.catalog import Catalog

LANGUAGE_NAMES: Final = {"en": "English", "de": "Deutsch", "fr": "Français"}
LANGUAGES: Final = tuple(LANGUAGE_NAMES)
"""English is the language of the message ids. Each of the others has a PO file in this package."""
TEXTS_BYTES_MAX: Final = 1024 * 1024
_BUTTON_PLACEHOLDERS: Final = frozenset({"{choose}", "{confirm}", "{correct}", "{corrects}", "{sign_in}"})
"""Placeholders for "touch BUTTON". They carry no data, so a translation may name the button itself instead."""


class BadTranslation(LocalError):
    """The venue's translation file is invalid."""


@cache
def shipped_catalogue(language: str) -> Mapping[str, str]:
    """Return the catalogue of one of the `LANGUAGES`. The first call parses a file, so keep it off the event loop."""
    return {} if language == "en" else parse_po(files(__package__).joinpath(f"{language}.po").read_text("utf-8"))


def choose_language(chosen: str, accept_language: str) -> str:
    """Return the language that the visitor chose, or else the browser's most preferred one that is available.

    >>> choose_language("", "nl, en;q=0.5, de-CH;q=0.8")
    'de'
    """
    if chosen in LANGUAGES:
        return chosen
    best, best_weight = LANGUAGES[0], 0.0
    for item in accept_language.lower().replace(" ", "").split(","):
        tag, _separator, quality = item.partition(";q=")
        try:
            language, weight = tag.partition("-")[0], float(quality or 1)
        except ValueError:
            continue
        if language in LANGUAGES and weight > best_weight:
            best, best_weight = language, weight
    return best


def decimal_separator(catalogue: Mapping[str, str]) -> str:
    # Translators: write 0,00 if your language has a decimal comma.
    return "," if "," in catalogue.get(_("0.00"), "") else "."


def load_catalogue(name: str) -> Mapping[str, str]:
    """Return a shipped language, or the contents of the PO file `name`. Raise a `LocalError` if it is invalid."""
    try:
        return shipped_catalogue(name) if name in LANGUAGES else parse_po(read_translation_file(Path(name)))
    except ValueError as error:
        raise BadTranslation(f"{name}, {error}") from error


def read_translation_file(path: Path) -> str:
    """Return the text of a venue's own file, or raise a `LocalError`."""
    if not path.suffix and not path.exists():
        raise BadTranslation(f"unknown language {path.name!r}: use {', '.join(LANGUAGES)} or a translation file")
    try:
        return decode_text(read_file(path, bytes_max=TEXTS_BYTES_MAX, meaning="the translation file"))
    except UnicodeDecodeError as error:
        raise BadTranslation(f"{path.name} is not encoded in UTF-8: save it again as UTF-8") from error


def parse_po(text: str) -> dict[str, str]:
    """Return the entries that are neither empty nor fuzzy. Raise `ValueError`, naming the line."""
    catalogue = {}
    for message in read_po(text):
        english, translated = message.id, message.string
        if english and translated and isinstance(english, str) and isinstance(translated, str) and not message.fuzzy:
            try:
                check_translation(english, translated)
            except ValueError as error:
                raise ValueError(f"line {message.lineno}: {error}") from error
            catalogue[english] = translated
    return catalogue


def read_po(text: str) -> Catalog:
    from babel.messages import pofile  # noqa: PLC0415

    lines = text.split("\n")
    for number, line in enumerate(lines, 1):
        # Babel does not check quoting: it would silently drop the first and last character.
        if not re.fullmatch(r'(#.*|(msg\S+\s+)?"([^"\\]|\\.)*")?', line.strip()):
            raise ValueError(f'line {number}: invalid PO syntax, expected msgid "..." or msgstr "..."')
    try:
        return pofile.read_po(lines, abort_invalid=True)
    except pofile.PoFileError as error:
        raise ValueError(f"line {error.lineno + 1}: invalid PO syntax") from error
    except ValueError as error:
        raise ValueError(f"invalid PO header or plural entry: {error}") from error


def check_translation(english: str, translated: str) -> None:
    """Raise `ValueError` unless the translation has the placeholders of the English template."""
    expected, found = _placeholders(english), _placeholders(translated)
    check_placeholders(expected - (_BUTTON_PLACEHOLDERS - found), found)


def check_placeholders(expected: set[str], found: set[str]) -> None:
    if missing := expected - found:
        raise ValueError(f"{', '.join(sorted(missing))} is missing")
    if unknown := found - expected:
        raise ValueError(f"{', '.join(sorted(unknown))} is not in the English sentence")


def _placeholders(template: str) -> set[str]:
    """Return the placeholders as written, so that `{amount!r}` or `{amount.x}` does not pass for `{amount}`."""
    tokens = set(re.findall(r"\{\{|\}\}|\{[^{}]*\}|[{}]", template))
    if tokens & {"{", "}"}:
        raise ValueError("a brace is unmatched; write {{ or }} for a literal brace")
    return tokens - {"{{", "}}"}
