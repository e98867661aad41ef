"""The pages' scripts have no import cycles."""

import re
from graphlib import TopologicalSorter

import pytest

from tests.support.paths import TREE

IMPORT = re.compile(r"""\b(?:from|import)[\s(]*["']\./([\w.]+)["']""")
FOLDERS = sorted({path.parent for package in ("mesh", "reader", "gateway") for path in (TREE / package).rglob("*.js")})


def imports_in(folder):
    return {path.name: IMPORT.findall(path.read_text("utf-8")) for path in folder.glob("*.js")}


def test_imports_are_found():
    assert {"card.js", "wire.js"} <= set(imports_in(TREE / "reader/screen")["page.js"])


@pytest.mark.parametrize("folder", FOLDERS, ids=lambda folder: str(folder.relative_to(TREE)))
def test_scripts_have_no_import_cycle(folder):
    TopologicalSorter(imports_in(folder)).prepare()  # Raises CycleError, which names the scripts.
