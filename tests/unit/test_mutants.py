"""The committed mutants apply to this tree and name existing tests. `make mutants` runs them."""

import re
import shutil
from copy import replace
from pathlib import Path

import pytest

from tools.mutant_verdict import judge
from tools.mutants import MUTANTS, TREE, BadMutant, Hunk, Mutant, apply, read_mutant, run_mutant
from tools.simulated_mutants import record_seed

PATHS = sorted(MUTANTS.glob("*.patch"))
MUTANTS_MIN = 20


def test_there_are_enough_of_them_and_each_has_its_own_number() -> None:
    assert len(PATHS) >= MUTANTS_MIN
    assert len({path.name.partition("-")[0] for path in PATHS}) == len(PATHS)


@pytest.mark.parametrize("path", PATHS, ids=lambda path: path.stem)
def test_mutant_applies_to_this_tree_and_names_tests_that_there_are(path: Path, tmp_path: Path) -> None:
    mutant = read_mutant(path)
    for changed in {hunk.path for hunk in mutant.hunks}:
        (tmp_path / changed).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / changed).write_text((TREE / changed).read_text(encoding="utf-8"), encoding="utf-8")
    apply(mutant, tmp_path)
    for hunk in mutant.hunks:
        compile((tmp_path / hunk.path).read_text(encoding="utf-8"), hunk.path, "exec")
    for test in mutant.tests:
        file, _, name = test.partition("[")[0].partition("::")
        assert re.search(rf"^(async )?def {name or 'test_'}", (TREE / file).read_text(encoding="utf-8"), re.MULTILINE)


def test_patch_that_no_longer_applies_is_refused(tmp_path: Path) -> None:
    (tmp_path / "one.py").write_text("once\nonce\n", encoding="utf-8")
    for before in ("gone\n", "once\n"):
        with pytest.raises(BadMutant, match=r"refresh the patch"):
            apply(Mutant("x", "y", ("z",), (Hunk("one.py", before, "other\n"),), "shell"), tmp_path)


def test_file_without_a_reason_is_no_mutant(tmp_path: Path) -> None:
    path = tmp_path / "001-x.patch"
    path.write_text("Test: a::b\n\n--- a/x\n+++ b/x\n@@\n-a\n+b\n", encoding="utf-8")
    with pytest.raises(BadMutant):
        read_mutant(path)


def test_recording_a_seed_changes_only_that_header(tmp_path: Path) -> None:
    path = Path(shutil.copy(PATHS[0], tmp_path))
    for seed in (7, 23, 1):
        record_seed(path, seed)
        assert read_mutant(path) == replace(read_mutant(PATHS[0]), seed=seed)


@pytest.mark.parametrize("error", [NameError("renamed"), AttributeError("moved"), TimeoutError("busy")], ids=repr)
def test_stale_patch_or_timeout_is_inconclusive_even_beside_a_failed_assertion(error: Exception) -> None:
    assert judge(ExceptionGroup("", [AssertionError()])).is_conclusive
    assert not judge(ExceptionGroup("", [AssertionError(), ExceptionGroup("", [error])])).is_conclusive


SAMPLE_CONFTEST = """
import hypothesis
hypothesis.settings.register_profile("mutants")

def pytest_addoption(parser):
    parser.addoption("--tier")
"""
SAMPLE_TESTS = """
import pytest, product

@pytest.fixture
def checked():
    assert product.price() == 1

def test_price():
    assert product.price() == 1

def test_elsewhere(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    assert product.price() == 1

def test_fixture(checked):
    pass
"""


@pytest.mark.full
@pytest.mark.parametrize(
    ("patched", "test", "message"),
    [
        ("lambda: 2", "test_price", "AssertionError"),
        ("lambda: 2", "test_elsewhere", "AssertionError"),
        ("lambda: +1", "test_price", "survived"),
        ("lambda: 2", "test_fixture", "inconclusive: error in setup"),
        ("lambda: 2", "test_missing", "inconclusive: exit code 4"),
        ("1 / 0", "test_price", "inconclusive: error in collect"),
    ],
)
def test_only_a_failing_test_kills_a_mutant(tmp_path: Path, patched: str, test: str, message: str) -> None:
    shutil.copytree(TREE / "tools", tmp_path / "tools")
    (tmp_path / "product.py").write_text("price = lambda: 1\n", encoding="utf-8")
    (tmp_path / "conftest.py").write_text(SAMPLE_CONFTEST, encoding="utf-8")
    (tmp_path / "test_sample.py").write_text(SAMPLE_TESTS, encoding="utf-8")
    mutant = Mutant("x", "y", (f"test_sample.py::{test}",), (Hunk("product.py", "lambda: 1", patched),), "shell")
    result = run_mutant(tmp_path, mutant)
    assert result.message.startswith(message)
    assert result.is_detected == (message == "AssertionError")
    assert (tmp_path / "product.py").read_text(encoding="utf-8") == "price = lambda: 1\n"
