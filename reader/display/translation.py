"""Loading of a venue's translation for pages, receipts and reports (docs/TRANSLATING.md).

A translation is a gettext `.po` file, or a TOML file in the format of :mod:`reader.display.legacy_toml`. Both become a
mapping from message id to template. Babel is imported only when a file is read, which keeps an English start-up fast.
"""

from __future__ import annotations

import io
import re
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING, Final

from mesh.core.text import decode_text
from mesh.errors import LocalError
from mesh.messages import render
from mesh.shell.system.files import read_file
from reader.display import legacy_toml

if TYPE_CHECKING:
    from babel.messages.catalog import Catalog

TEMPLATE_FILE: Final = "messages.pot"
TEXTS_BYTES_MAX: Final = 1024 * 1024
_BUTTON_PLACEHOLDERS: Final = frozenset({"{choose}", "{confirm}", "{correct}", "{corrects}", "{sign_in}"})
"""Placeholders for "touch BUTTON". They carry no data, so a translation may name the button itself instead."""


class BadTranslation(LocalError):
    """The venue's translation file is invalid."""


@dataclass(frozen=True, slots=True)
class Translator:
    catalogue: Mapping[str, str]
    """Translated templates by message id. Other messages stay English."""

    def translate(self, text: str) -> str:
        """Render a :class:`mesh.messages.Message`. Plain strings, such as product names, are returned unchanged."""
        return render(text, self.catalogue)


ENGLISH: Final = Translator({})


def load_translator(name: str, directory: Path) -> Translator:
    """Load the file `name`, relative to the working directory or else to the device's `directory`."""
    path = Path(name) if Path(name).exists() else directory / name
    try:
        text = decode_text(read_file(path, bytes_max=TEXTS_BYTES_MAX, meaning="the translation file"))
    except UnicodeDecodeError as error:
        raise BadTranslation(f"{name} is not encoded in UTF-8. Nothing was started") from error
    return parse_translation(text, name)


def parse_translation(text: str, name: str) -> Translator:
    """Parse PO if `name` ends in .po or .pot, otherwise TOML. Raise :class:`BadTranslation`, naming the line."""
    try:
        if name.lower().endswith((".po", ".pot")):
            return Translator(_parse_po(text))
        return Translator(legacy_toml.parse(text, message_ids()))
    except ValueError as error:
        raise BadTranslation(f"{name}, {error}. Nothing was started") from error


def message_ids() -> list[str]:
    return [str(message.id) for message in _read_template() if message.id]


def toml_template() -> str:
    return legacy_toml.template(message_ids())


def export_po(translator: Translator = ENGLISH) -> str:
    """Return a PO file with every current message, filled in as far as `translator` has translations."""
    from babel.messages.pofile import write_po  # noqa: PLC0415

    catalog, output = _read_template(), io.BytesIO()
    catalog.fuzzy = False
    for message in catalog:
        message.string = translator.catalogue.get(str(message.id), "")
    write_po(output, catalog, width=0)
    return output.getvalue().decode()


def _read_template() -> Catalog:
    return _read_po(files("reader.display").joinpath(TEMPLATE_FILE).read_text("utf-8"))


def _read_po(text: str) -> Catalog:
    from babel.messages.pofile import PoFileError, read_po  # noqa: PLC0415

    lines = text.split("\n")
    for number, line in enumerate(lines, 1):
        # Babel does not check quoting: it would silently drop the first and last character.
        if not re.fullmatch(r'(#.*|(msg\S+\s+)?"([^"\\]|\\.)*")?', line.strip()):
            raise ValueError(f'line {number}: invalid PO syntax, expected msgid "..." or msgstr "..."')
    try:
        return read_po(lines, abort_invalid=True)
    except PoFileError as error:
        raise ValueError(f"line {error.lineno + 1}: invalid PO syntax") from error
    except ValueError as error:
        raise ValueError(f"invalid PO header or plural entry: {error}") from error


def _parse_po(text: str) -> dict[str, str]:
    catalogue = {}
    for message in _read_po(text):
        english, translated = message.id, message.string
        if english and translated and isinstance(english, str) and isinstance(translated, str) and not message.fuzzy:
            try:
                expected, found = _placeholders(english), _placeholders(translated)
                legacy_toml.check_placeholders(expected - (_BUTTON_PLACEHOLDERS - found), found)
            except ValueError as error:
                raise ValueError(f"line {message.lineno}: {error}") from error
            catalogue[english] = translated
    return catalogue


def _placeholders(template: str) -> set[str]:
    """Return the placeholders as written, so that `{amount!r}` or `{amount.x}` does not pass for `{amount}`."""
    tokens = set(re.findall(r"\{\{|\}\}|\{[^{}]*\}|[{}]", template))
    if tokens & {"{", "}"}:
        raise ValueError("a brace is unmatched; write {{ or }} for a literal brace")
    return tokens - {"{{", "}}"}
