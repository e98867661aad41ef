"""The users' manual: its index, its commands and its generated reference."""

import re
import shlex

import click
import pytest

from mesh.cli import main as tapmesh
from tests.support.paths import TREE
from tools.manual import reference
from tools.version import SERIES

DOCS = TREE / "docs"
INDEX = (DOCS / "README.md").read_text("utf-8")


def listed(index):
    return [(DOCS / link).resolve() for link in re.findall(r"^- \[.+?\]\((.+?)\)", index, re.MULTILINE)]


USER_PAGES = listed(INDEX.partition("\n## Reference\n")[0])
CHAPTERS = [page for page in sorted(DOCS.glob("guide/*.md")) if page.stem not in {"plan", "how-it-works", "glossary"}]


def test_index_lists_every_page_once():
    folders = (".", "tutorials", "guide", "administration", "library", "reference", "design")
    pages = [page for folder in folders for page in (DOCS / folder).glob("*.md")]
    assert sorted(page for page in listed(INDEX) if page.name != "README.md" and DOCS in page.parents) == sorted(
        page for page in pages if page.name != "README.md"
    )


def test_only_the_upgrade_page_has_history():
    history = re.compile(r"(?i)(earlier|older|previous)\s+(release|version)|\b(13490da|68aeeda|73e99c44|f832ccff)")
    pages = {page.name for page in USER_PAGES if history.search(page.read_text("utf-8"))}
    assert pages == {"upgrade.md"}


def test_changelog_and_upgrade_page_name_the_same_releases():
    releases = re.findall(r"^## (?!Unreleased$)(.+)", (TREE / "CHANGELOG.md").read_text("utf-8"), re.MULTILINE)
    assert releases == re.findall(
        r"^\| (\S+) \| `0\.", (DOCS / "administration/upgrade.md").read_text("utf-8"), re.MULTILINE
    )
    assert releases[0] == SERIES


@pytest.mark.parametrize("chapter", CHAPTERS, ids=lambda chapter: chapter.stem)
def test_chapter_has_the_ordinary_path_then_faults_then_limits(chapter):
    headings = re.findall(r"^## (.+)", chapter.read_text("utf-8"), re.MULTILINE)
    assert headings[-3:] == ["What can go wrong", "By command", "Limits"]


def test_reference_is_up_to_date():
    written = {page: page.read_text("utf-8") for page in reference.DIRECTORY.rglob("*.md")}
    assert written == reference.render(), "run 'make reference'"
    described = re.findall(r"^## tapmesh (.+)", "".join(written.values()), re.MULTILINE)
    assert set(described) >= set(tapmesh.list_commands(None))


def test_common_option_is_described_once_and_named_by_its_commands():
    pages = {page.name: page.read_text("utf-8") for page in (reference.DIRECTORY / "commands").iterdir()}
    assert [name for name, text in pages.items() if "| `--mdns / --no-mdns` | Discover" in text] == ["README.md"]
    publish = pages["venue-office.md"].split("### tapmesh venue publish\n")[1].split("\n#")[0]
    assert "`--mdns / --no-mdns`" in publish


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
        for page in (*TREE.glob("*.md"), *USER_PAGES, DOCS / "design/performance.md")
        for block, text in enumerate(page.read_text("utf-8").split("```"))
        for inline, line in command.findall(text)
        if inline or block % 2 or f"    {line}" in text
    }
    assert len(lines) > 200
    assert sorted((*found, word) for found in lines if (word := unknown_word(found[1]))) == []
