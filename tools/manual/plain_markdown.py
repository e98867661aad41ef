"""A Sphinx extension that lets the pages stay plain Markdown, without directives.

The navigation comes from the index pages, which are called README.md: each page that begins a list item or a table row
there becomes its child. The main index's last section is for contributors, and the search leaves its pages out.
"""

import posixpath
import re
import shutil
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from pygments.lexers.special import TextLexer
from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment

_LISTED_PAGE: Final = re.compile(r"^[-|] \[([^]]+)\]\(([\w./-]+)\.md\)", re.MULTILINE)
_HTML_LINK: Final = re.compile(r"\[([^]]+)\]\(([\w./-]+\.html)\)")
_REDIRECT: Final = """\
<!doctype html><meta charset="utf-8"><meta http-equiv="refresh" content="0; url={0}"><a href="{0}">The manual</a>
"""
MOVED_PAGES: Final[dict[str, str]] = tomllib.loads(Path(__file__).with_name("moved_pages.toml").read_text("utf-8"))


def _navigation(index: str, *, has_captions: bool) -> Iterator[str]:
    for section in index.split("\n## "):
        if entries := [f"{title.replace('`', '')} <{page}>" for title, page in _LISTED_PAGE.findall(section)]:
            caption = [f":caption: {section.splitlines()[0]}"] if has_captions else []
            yield "\n".join(("", "```{toctree}", ":hidden:", *caption, "", *entries, "```", ""))


def _prepare_page(app: Sphinx, name: str, source: list[str]) -> None:
    text, is_main_index = source[0], name == app.config.root_doc
    if name.endswith("/README") and _LISTED_PAGE.search(text):
        text += "".join(_navigation(text, has_captions=is_main_index))
    for _, target in _HTML_LINK.findall(text):
        if not (app.srcdir / name).parent.joinpath(target).is_file():
            raise FileNotFoundError(f"{name}.md links to {target}")
    source[0] = _HTML_LINK.sub(r'<a href="\2">\1</a>', text)  # MyST would offer it for download, without its pictures.


def _limit_search(app: Sphinx, environment: BuildEnvironment) -> None:
    root = app.config.root_doc
    for_contributors = (app.srcdir / f"{root}.md").read_text("utf-8").rpartition("\n## ")[2]
    names = environment.toctree_includes[root][-len(_LISTED_PAGE.findall(for_contributors)) :]
    while names:
        environment.metadata[name := names.pop()]["no-search"] = ""
        names += environment.toctree_includes.get(name, ())


def _write_redirect(site: Path, name: str, target: str) -> None:
    """Both are pages' names without a suffix. The target may have a fragment."""
    page, hash_sign, fragment = target.partition("#")
    address = posixpath.relpath(f"/{page}.html", posixpath.dirname(f"/{name}")) + hash_sign + fragment
    file = site / f"{name}.html"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(_REDIRECT.format(address), encoding="utf-8")


def _add_files(app: Sphinx, error: Exception | None) -> None:
    """Copy the pages that are written in HTML, with their pictures. Add a page to open first, and the redirects."""
    if error is None:
        for page in app.srcdir.rglob("*.html"):
            for name in (page.name, *re.findall(r'src="([^"]+)"', page.read_text("utf-8"))):
                copy = Path(app.outdir, page.parent.relative_to(app.srcdir), name)
                copy.parent.mkdir(exist_ok=True)
                shutil.copyfile(page.parent / name, copy)
        for name, target in {"index": app.config.root_doc, **MOVED_PAGES}.items():
            _write_redirect(app.outdir, name, target)


def setup(app: Sphinx) -> None:
    for label in ("typed", "stop"):  # Tests run the code blocks with these labels.
        app.add_lexer(label, TextLexer)
    app.connect("source-read", _prepare_page)
    app.connect("env-updated", _limit_search)
    app.connect("build-finished", _add_files)
