"""Sphinx's configuration. The site must work from a USB stick, so it loads nothing from a server."""

from pathlib import Path

from tools.version import SERIES

project = "tapmesh"
release = SERIES
root_doc = "docs/README"
extensions = ["myst_parser", "tools.manual.plain_markdown", "tools.manual.search_sections"]

myst_enable_extensions = ["html_image"]
myst_heading_anchors = 4
highlight_language = "none"
suppress_warnings = ["misc.highlighting_failure"]  # The specifications extend CDDL.
smartquotes = False  # They would turn the dashes of an option into one.

html_theme = "furo"
html_title = f"tapmesh {release}"
templates_path = ["."]  # For base.html.
html_static_path = ["theme.js"]
html_copy_source = False
html_use_index = False
html_search_scorer = str(Path(__file__).with_name("search_scorer.js"))
html_show_copyright = False
html_show_search_summary = False  # A page that is opened as a file cannot fetch another.
