"""Which tests each target runs: in this tree, and in a small suite that has a test of each kind."""

import os
import subprocess
import sys

import pytest

from tests.support.paths import TREE
from tools.mutants import read_mutants

CONFTEST = """
from tests.support.suite import selection
pytest_plugins = [selection.__name__]
selection.mutant_tests = lambda: {"tests/sim/test_people.py::test_story[paid twice]"}
"""
SAMPLE_MODULES = {
    "tests/unit/mesh/test_core.py": """
def test_core(): pass
@hypothesis.given(hypothesis.strategies.none())
def test_property(example): pass
@pytest.mark.parametrize("seed", [pytest.param(1, marks=pytest.mark.full), pytest.param(2, marks=pytest.mark.soak)])
def test_sweep(seed): pass
""",
    "tests/sim/test_people.py": """
@pytest.mark.full
@pytest.mark.parametrize("name", ["paid twice", "other"])
def test_story(name): pass
""",
    "tests/system/test_programs.py": """
pytestmark = pytest.mark.full
@pytest.mark.quick
def test_clone(): pass
@pytest.mark.journey
def test_journey(): pass
def test_evening(): pass
""",
    "tests/unit/test_pages.py": """
open("imported", "w").close()
def test_page(): pass
""",
}
QUICK = {"core", "property", "story[paid twice]", "clone"}
PRESUBMIT = {"journey", "page"}
FULL = {"sweep[1]", "story[other]", "evening"}
SOAK = {"sweep[2]"}
SWEEP = "tests/unit/mesh/test_core.py::test_sweep"


def collect(directory, *options):
    """Return pytest's exit code, and the node ids that it selects."""
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *options]
    environment = os.environ | {"PYTHONPATH": str(TREE)}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    return done.returncode, [line for line in done.stdout.splitlines() if line.startswith("tests/") and "::" in line]


def selected_names(suite, *options):
    code, tests = collect(suite, *options)
    assert code == 0
    return {test.partition("::test_")[2] for test in tests}


@pytest.fixture
def suite(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers =\n quick\n journey\n full\n soak")
    (tmp_path / "conftest.py").write_text(CONFTEST)
    for module, source in SAMPLE_MODULES.items():
        (tmp_path / module).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / module).write_text(f"import hypothesis, pytest{source}")
    return tmp_path


def test_make_test_selects_every_test_that_a_mutant_names():
    code, selected = collect(TREE, "--tier=quick", "--hypothesis-profile=quick")
    assert code == 0
    functions = {test.partition("[")[0] for test in selected}
    names = {*selected, *functions}
    missing = [f"{mutant.name}: {test}" for mutant in read_mutants() for test in mutant.tests if test not in names]
    assert not missing, "\n".join(["Name one case by its exact id. It must exist, and must not be a soak.", *missing])


@pytest.mark.parametrize(
    ("tier", "names"),
    [
        ("quick", QUICK),
        ("presubmit", QUICK | PRESUBMIT),
        ("full", PRESUBMIT | FULL | {"property"}),
        ("soak", QUICK | PRESUBMIT | FULL | SOAK),
    ],
)
def test_tier_follows_folders_markers_and_mutants(suite, tier, names):
    assert selected_names(suite, f"--tier={tier}") == names
    assert (suite / "imported").exists() == (tier != "quick")


@pytest.mark.parametrize(
    ("options", "names"),
    [
        ([], QUICK | PRESUBMIT | FULL),
        ([SWEEP], {"sweep[1]"}),
        (["-m", "full", "tests/unit/mesh/test_core.py"], {"sweep[1]"}),
        (["-m", "not soak", SWEEP], {"sweep[1]"}),
        (["-m", "soak"], SOAK),
        ([f"{SWEEP}[2]"], SOAK),
        ([f"./{SWEEP}[2]"], SOAK),
    ],
)
def test_plain_pytest_starts_a_soak_only_on_request(suite, options, names):
    assert selected_names(suite, *options) == names


def test_shards_share_the_tests(suite):
    first, second = (selected_names(suite, f"--shard={number}/2") for number in (1, 2))
    assert first.isdisjoint(second)
    assert first | second == QUICK | PRESUBMIT | FULL


@pytest.mark.parametrize(
    ("options", "code"),
    [(["tests/unit/test_pages.py"], pytest.ExitCode.OK), (["-k", "mistyped"], pytest.ExitCode.NO_TESTS_COLLECTED)],
)
def test_empty_tier_passes_unlike_a_mistyped_selection(suite, options, code):
    assert collect(suite, "--tier=quick", *options) == (code, [])
