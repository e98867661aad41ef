"""Selection of the translation for pages, receipts and reports (docs/administration/language.md).

A translation is a shipped language, a gettext `.po` file, or a TOML file in the format of
:mod:`reader.display.legacy_toml`. All become a mapping from message id to template.
"""

import io
from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING, Final

from mesh.messages import render
from mesh.payments.views.config.own_settings import OWN_TRANSLATION
from mesh.translations import (
    LANGUAGES,
    BadTranslation,
    decimal_separator,
    parse_po,
    read_po,
    read_translation_file,
    shipped_catalogue,
)
from reader.display import legacy_toml
from reader.display.reworded import carry_over

if TYPE_CHECKING:
    from babel.messages.catalog import Catalog

TEMPLATE_FILE: Final = "messages.pot"


@dataclass(frozen=True, slots=True)
class Translator:
    catalogue: Mapping[str, str]
    """Translated templates by message id. Other messages stay English."""
    language: str = field(default=OWN_TRANSLATION, compare=False)
    """The code of a shipped language, or empty if none was chosen."""

    @property
    def own_catalogue(self) -> Mapping[str, str]:
        """The catalogue if it is from the venue's own file, and otherwise an empty one."""
        return self.catalogue if self.language == OWN_TRANSLATION else {}

    @property
    def decimal_separator(self) -> str:
        return decimal_separator(self.catalogue)

    def translate(self, text: str) -> str:
        """Render a :class:`mesh.messages.Message`. Plain strings, such as product names, are returned unchanged."""
        return render(text, self.catalogue, self.decimal_separator)

    def in_french(self) -> Translator:
        """Return the translator for receipts under French fiscal rules. A venue's own file takes precedence."""
        return Translator({**shipped_catalogue("fr"), **self.own_catalogue})


ENGLISH: Final = Translator({}, "")


def shipped_translator(language: str) -> Translator:
    return Translator(shipped_catalogue(language), language)


def load_translator(name: str, directory: Path) -> Translator:
    """Load a shipped language, or the file `name` in the working directory or else in the device's `directory`."""
    path = Path(name) if Path(name).is_file() else directory / name
    if name.lower() in LANGUAGES and not path.is_file():
        return shipped_translator(name.lower())
    return parse_translation(read_translation_file(path), name)


def parse_translation(text: str, name: str) -> Translator:
    """Parse PO if `name` ends in .po or .pot, otherwise TOML. Raise :class:`BadTranslation`, naming the line."""
    try:
        if name.lower().endswith((".po", ".pot")):
            return Translator(carry_over(parse_po(text), message_ids()))
        return Translator(legacy_toml.parse(text, message_ids()))
    except ValueError as error:
        raise BadTranslation(f"{name}, {error}. Nothing was started") from error


def message_ids() -> list[str]:
    return [str(message.id) for message in _read_template() if message.id]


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
    return read_po(files("reader.display").joinpath(TEMPLATE_FILE).read_text("utf-8"))
