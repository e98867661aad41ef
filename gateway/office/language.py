"""Which pages are translated, and what their templates translate with (docs/administration/language.md)."""

from functools import partial
from typing import Final

from markupsafe import Markup, escape

from mesh.messages import render
from mesh.translations import LANGUAGE_NAMES, decimal_separator, shipped_catalogue
from mesh.web.templates import render_template

TRANSLATED_PAGES: Final = {"/wristbands", "/cases", "/cases/show", "/job", "/sync"}
STAFF_SHEETS: Final = {code: "bar-staff.html" if code == "en" else f"bar-staff.{code}.html" for code in LANGUAGE_NAMES}


def translate(language: str, message: object) -> str:
    catalogue = shipped_catalogue(language)
    return render(message, catalogue, decimal_separator(catalogue))


def language_context(language: str) -> dict[str, object]:
    """Return the names for a template: `_` translates its own texts, and `translate` the messages that it is given."""

    def gettext(message_id: str, /, **values: object) -> Markup:
        return escape(shipped_catalogue(language).get(message_id, message_id)).format(**values)

    return {"language": language, "languages": LANGUAGE_NAMES, "_": gettext, "translate": partial(translate, language)}


def render_staff_sheet(language: str, *, has_screenshots: bool = False) -> str:
    """Render the sheet for bar staff. Its screenshots are in English, and only the manual has them."""
    context = language_context(language)
    return render_template(
        __package__, "bar_staff.html", files=STAFF_SHEETS, has_screenshots=has_screenshots, **context
    )
