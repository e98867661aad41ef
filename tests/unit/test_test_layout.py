"""Test modules never import each other. What they share is in tests/support/."""

import ast
import re

import pytest

from tests.support.paths import TREE

IMPORT = re.compile(r"^ *(from (?:tests\b|\.)\S* import (?:\([^)]*\)|.*)|import tests\b.*)", re.MULTILINE)
SOURCES = sorted(path for package in ("tests", "tools", "experiments") for path in (TREE / package).rglob("*.py"))


def imported_test_code(source):
    """Return the dotted names that `source` imports from the tests."""
    names = []
    for node in ast.parse("\n".join(IMPORT.findall(source))).body:
        prefix = f"{node.module or ''}." if isinstance(node, ast.ImportFrom) else ""
        names += [prefix + alias.name for alias in node.names]
    return names


def is_test_module(name):
    return any(part.startswith("test_") or part == "conftest" for part in name.split("."))


@pytest.fixture(scope="module")
def imports():
    return [(path, name) for path in SOURCES for name in imported_test_code(path.read_text("utf-8"))]


def test_no_module_imports_a_test_module(imports):
    assert imports
    wrong = [f"{path.relative_to(TREE)} imports {name}" for path, name in imports if is_test_module(name)]
    assert not wrong, "move the shared code to tests/support/"


def test_support_imports_no_other_test_code(imports):
    support = [(path, name) for path, name in imports if path.is_relative_to(TREE / "tests/support")]
    assert support
    assert not [f"{path.name} imports {name}" for path, name in support if not name.startswith("tests.support.")]


@pytest.mark.parametrize(
    "source",
    [
        "from tests.unit.test_tap import bar",
        "from tests.unit import (\n    other,\n    test_tap,\n)",
        "import tests.unit.test_tap as tap",
        "def late():\n    from tests.conftest import bar",
        "from .test_tap import bar",
    ],
)
def test_every_form_of_import_is_detected(source):
    assert any(map(is_test_module, imported_test_code(source)))
