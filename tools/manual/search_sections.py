"""A Sphinx extension that adds the text of each section to the search index, for search_scorer.js."""

import json
import textwrap
from collections.abc import Iterator
from typing import Final

from docutils import nodes
from sphinx.application import Sphinx

_EXCERPT_CHARS: Final = 160
_NOT_PROSE: Final = (nodes.section, nodes.title, nodes.raw, nodes.comment)


def _list_sections(app: Sphinx, page: str) -> Iterator[dict[str, str]]:
    page_title = app.env.titles[page].astext()
    for section in app.env.get_doctree(page).findall(nodes.section):
        heading = section[0].astext()
        for image in list(section.findall(nodes.image)):
            image["alt"] = ""  # An excerpt must not begin with the description of a picture.
        text = " ".join(child.astext() for child in section if not isinstance(child, _NOT_PROSE))
        yield {
            "page": page,
            "anchor": f"#{section['ids'][0]}",
            "heading": heading,
            "title": heading if heading == page_title else f"{page_title} > {heading}",
            "text": " ".join(text.split()),
            "excerpt": textwrap.shorten(text, _EXCERPT_CHARS, placeholder=" …"),
        }


def _add_sections(app: Sphinx, error: Exception | None) -> None:
    if error is None:
        pages = [page for page in sorted(app.env.found_docs) if "no-search" not in app.env.metadata[page]]
        sections = [section for page in pages for section in _list_sections(app, page)]
        index = app.outdir / "searchindex.js"
        index.write_text(f"globalThis.SECTIONS = {json.dumps(sections)};\n{index.read_text('utf-8')}", "utf-8")


def setup(app: Sphinx) -> None:
    app.connect("build-finished", _add_sections)
