"""The documentation matches the tree: generated tables are current, and links and paths exist."""

import re
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from gateway.office.manual import DEFAULT_TOPIC, TOPICS
from tools.texts import extract, staff_sheets

TREE: Final = Path(__file__).resolve().parents[2]
COMMAND: Final = re.compile(r"<!-- (experiments/\S+\.py .*) -->\n")
PRINTED: Final = [
    (path.name, found[1], path.read_text(encoding="utf-8")[found.end() :])
    for path in sorted(TREE.glob("docs/design/*.md"))
    for found in COMMAND.finditer(path.read_text(encoding="utf-8"))
]


@pytest.mark.proves("S2.9")
def test_latency_budget_is_printed_by_a_command() -> None:
    assert "performance.md" in {document for document, _, _ in PRINTED}


@pytest.mark.parametrize(("document", "command", "below"), PRINTED, ids=[document for document, _, _ in PRINTED])
def test_table_is_what_its_command_prints(document: str, command: str, below: str) -> None:
    done = subprocess.run([sys.executable, *command.split()], cwd=TREE, capture_output=True, text=True, check=True)
    assert below.startswith(done.stdout), f"run {command} and put what it prints into docs/design/{document}"


PAGES: Final = sorted(
    page
    for pattern in ("*.md", "docs/**/*.md", "experiments/**/*.md", "tests/*.md", "tools/audit/*.md")
    for page in TREE.glob(pattern)
)
SOURCES: Final = [path for package in ("mesh", "reader", "gateway") for path in (TREE / package).rglob("*.py")]


def headings_of(page):
    return re.findall(r"^#+ (.+)", page.read_text("utf-8"), re.MULTILINE)


def anchors(page):
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings_of(page)}


def test_links_lead_to_existing_files_and_headings():
    broken = []
    for page in PAGES:
        for file, anchor in re.findall(r"\]\(([\w./-]*)(?:#([\w-]+))?\)", page.read_text("utf-8")):
            target = page.parent / file if file else page
            if not target.exists() or (anchor and anchor not in anchors(target)):
                broken.append(f"{page.name}: {file}#{anchor}")
    assert broken == []


def test_office_links_to_existing_sections_of_the_guide():
    topics = [topic.split("#") for topic in (DEFAULT_TOPIC, *TOPICS.values())]
    assert [topic for topic in topics if topic[1] not in anchors(TREE / f"docs/guide/{topic[0]}.md")] == []


def test_messages_units_and_examples_name_existing_pages():
    files = [file for folder in ("deploy", "packaging") for file in (TREE / folder).rglob("*") if file.is_file()]
    pattern = re.compile(r"(?:docs|doc/tapmesh)/([\w/-]+)\.(?:md|html)\b")
    named = {
        (file.name, page) for file in (*files, *SOURCES) for page in pattern.findall(file.read_text("utf-8", "replace"))
    }
    assert ("tapmesh-kiosk@.service", "guide/set-up") in named
    assert sorted(pair for pair in named if not any(TREE.glob(f"docs/{pair[1]}.*"))) == []


def test_paths_in_pages_and_source_exist():
    pattern = re.compile(r"[`( ]((?:mesh|reader|gateway|tests|tools|docs)/[\w/-]+\.(?:py|md|js))\b")
    named = {(file.name, path) for file in PAGES + SOURCES for path in pattern.findall(file.read_text("utf-8"))}
    assert named
    assert sorted(pair for pair in named if not (TREE / pair[1]).exists()) == []


def test_sections_that_the_source_cites_exist():
    citation = re.compile(r'(spec/[\w-]+\.md), ((?:"[^"]+"(?:, | and )?)+)')
    cited = set()
    for source in SOURCES:
        unwrapped = re.sub(r"\n *(?:# )?", " ", source.read_text("utf-8"))
        for page, headings in citation.findall(unwrapped):
            cited.update((page, heading) for heading in re.findall(r'"([^"]+)"', headings))
    assert ("spec/money.md", "Carry-over") in cited
    missing = [(page, heading) for page, heading in cited if heading not in headings_of(TREE / "docs" / page)]
    assert sorted(missing) == []


def test_every_public_module_exists():
    rows = re.findall(
        r"^\| `((?:mesh|reader|gateway)[\w.]*)` \|(.+)",
        (TREE / "docs/library/python-api.md").read_text("utf-8"),
        re.MULTILINE,
    )
    modules = [f"{package.replace('.', '/')}/{name}" for package, names in rows for name in re.findall(r"\w+", names)]
    assert modules
    assert [
        module for module in modules if not any((TREE / f"{module}{end}").exists() for end in (".py", "/__init__.py"))
    ] == []


@pytest.mark.parametrize(
    ("folder", "pattern"), [("docs/spec", "*.md"), ("docs/adr", "*.md"), ("experiments", "*/README.md")]
)
def test_index_lists_every_page_once(folder, pattern):
    index = TREE / folder / "README.md"
    pages = [page.relative_to(index.parent).parts[0] for page in index.parent.glob(pattern) if page != index]
    listed = re.findall(r"^[-|] \[[^]]+\]\((\w[\w.-]*)", index.read_text("utf-8"), re.MULTILINE)
    assert sorted(listed) == sorted(pages)


STAFF_PAGE: Final = TREE / "docs" / "bar-staff.html"


def test_staff_page_quotes_the_registers_texts():
    quoted = re.findall(r"<(?:kbd|samp)>([^<]+)<", STAFF_PAGE.read_text("utf-8"))
    shown = [text.id for text in extract() if any(not path.startswith("gateway/") for path, _ in text.locations)]
    texts = {re.sub(r"\{\w+\}", "#", text) for text in shown}
    assert quoted
    assert [label for label in quoted if re.sub(r"\d[\d.]*", "#", label) not in texts] == []


def test_staff_pages_are_current():
    for path, sheet in staff_sheets().items():
        assert path.read_text("utf-8") == sheet, "run: python -m tools.texts"


def test_staff_page_loads_exactly_its_own_pictures():
    loaded = re.findall(r'(?:src|href)="(?!bar-staff)([^"]+)"', STAFF_PAGE.read_text("utf-8"))
    assert loaded
    assert {STAFF_PAGE.parent / path for path in loaded} == set(TREE.glob("docs/pictures/staff-*"))
