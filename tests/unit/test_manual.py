"""The users' manual: its index, its commands and its generated reference."""

import re
import shlex

import click
import pytest

from gateway.office.manual import TOPICS
from mesh.cli import main as tapmesh
from tests.support.paths import TREE
from tools.manual import reference
from tools.version import SERIES

DOCS = TREE / "docs"
INDEX = (DOCS / "README.md").read_text("utf-8")


def listed(index):
    return [(DOCS / link).resolve() for link in re.findall(r"^- \[.+?\]\((.+?)\)", index, re.MULTILINE)]


USER_PAGES = listed(INDEX.partition("\n## Reference\n")[0])


def test_index_lists_every_page_once():
    folders = (".", "guide", "operating", "library", "reference")
    pages = [page for folder in folders for page in (DOCS / folder).glob("*.md")]
    assert sorted(page for page in listed(INDEX) if page.name != "README.md" and DOCS in page.parents) == sorted(
        page for page in pages if page.name != "README.md"
    )


def test_only_the_upgrade_page_has_history():
    history = re.compile(r"(?i)(earlier|older|previous)\s+(release|version)|\b(13490da|68aeeda|73e99c44|f832ccff)")
    pages = {page.name for page in USER_PAGES if history.search(page.read_text("utf-8"))}
    assert pages == {"upgrading.md", "API.md"}


def test_changelog_and_upgrade_page_name_the_same_releases():
    releases = re.findall(r"^## (?!Unreleased$)(.+)", (TREE / "CHANGELOG.md").read_text("utf-8"), re.MULTILINE)
    assert releases == re.findall(
        r"^\| (\S+) \| `0\.", (DOCS / "operating/upgrading.md").read_text("utf-8"), re.MULTILINE
    )
    assert releases[0] == SERIES


def test_office_links_to_pages_of_the_manual():
    assert {DOCS / f"operating/{topic}.md" for topic in TOPICS.values()} <= set(USER_PAGES)


def test_reference_is_up_to_date():
    written = {page: page.read_text("utf-8") for page in reference.DIRECTORY.rglob("*.md")}
    assert written == reference.render(), "run 'make reference'"
    assert {page.stem for page in written} >= set(tapmesh.list_commands(None))


def unknown_word(line):
    """Return the first subcommand or option of a command line that does not exist."""
    command = tapmesh
    for word in shlex.split(line, comments=True)[1:]:
        if word in {"--", ">", "|", "&"}:
            break
        if re.match(r"--?[a-z]", word):
            default = getattr(command, "commands", {}).get("show", command)  # `night` and `report` have one.
            options = {flag for one in (*command.params, *default.params) for flag in (*one.opts, *one.secondary_opts)}
            if word.partition("=")[0] not in {*options, "--help"}:
                return word
        elif isinstance(command, click.Group) and re.fullmatch("[a-z][a-z-]+", word):
            command = command.get_command(None, word)
            if command is None:
                return word
    return None


@pytest.mark.parametrize(
    ("line", "word"),
    [
        ("tapmesh venue edit --zones x", "--zones"),
        ("tapmesh venue edits", "edits"),
        ("tapmesh venue edit --help", None),
    ],
)
def test_unknown_words_are_noticed(line, word):
    assert unknown_word(line) == word


def test_quoted_commands_and_their_options_exist():
    command = re.compile(r"`(tapmesh [^`]+)`|^(?:    )?(?:sudo (?:-u tapmesh )?)?(tapmesh \w.+)", re.MULTILINE)
    lines = {
        (page.name, " ".join((inline or line).split()))
        for page in (*TREE.glob("*.md"), *USER_PAGES, DOCS / "PERFORMANCE.md")
        for block, text in enumerate(page.read_text("utf-8").split("```"))
        for inline, line in command.findall(text)
        if inline or block % 2 or f"    {line}" in text
    }
    assert len(lines) > 200
    assert sorted((*found, word) for found in lines if (word := unknown_word(found[1]))) == []
