"""HTML and SVG built from functions. Every string is escaped, so user text cannot become markup."""

from collections.abc import Iterable
from dataclasses import dataclass
from html import escape


@dataclass(frozen=True, slots=True)
class Markup:
    source: str

    def __html__(self) -> str:
        """Tell Jinja2 that this is already escaped."""
        return self.source


type Content = Markup | str | None | Iterable[Content]


def tag(selector: str, /, *content: Content, **attributes: str | float | None) -> Markup:
    """Build an element from a name with optional classes. Underscores in attribute names become hyphens.

    >>> tag("li.bar.out", "<Bar>", tag("b", "1"), data_zone='"', title=None).source
    '<li class="bar out" data-zone="&quot;">&lt;Bar&gt;<b>1</b></li>'
    """
    name, *classes = selector.split(".")
    values = {"class": " ".join(filter(None, classes)) or None, **attributes}
    pairs = "".join(
        f' {key.replace("_", "-")}="{escape(value) if isinstance(value, str) else round(value, 1)}"'
        for key, value in values.items()
        if value is not None
    )
    return Markup(f"<{name}{pairs}>{render(content)}</{name}>")


def render(content: Content) -> str:
    match content:
        case None:
            return ""
        case Markup(source):
            return source
        case str():
            return escape(content, quote=False)
        case _:
            return "".join(map(render, content))
