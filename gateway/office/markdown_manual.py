"""The manual's Markdown pages as plain HTML, for an installation without its site, as after `pip install`."""

import re
from collections.abc import Callable
from itertools import pairwise

from markdown_it import MarkdownIt
from markupsafe import Markup

from mesh.web.templates import render_template


def render_page(source: str, is_dead_link: Callable[[str], bool]) -> str:
    """Render one of the manual's own pages. Its headings get the anchors that GitHub and the site give them.

    A link to a file that was not installed, such as the source code, becomes plain text.
    """
    parser = MarkdownIt().enable("table")
    tokens, headings = parser.parse(source), []
    for token, content in pairwise(tokens):
        if token.type == "heading_open":
            heading = "".join(part.content for part in content.children or ())
            token.attrSet("id", re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-"))
            headings.append(heading)
        for part in content.children or ():
            if part.type == "link_open" and is_dead_link(str(part.attrs["href"])):
                del part.attrs["href"]
    body = Markup(parser.renderer.render(tokens, parser.options, {}))
    return render_template(__package__, "manual_page.html", title=next(iter(headings), "Manual"), body=body)
