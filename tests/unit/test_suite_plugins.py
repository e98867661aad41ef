"""The plugins in tests/support/suite/, run by a real pytest on small suites."""

import json
import os
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from tests.support.paths import TREE
from tests.support.suite.balancing import deal
from tests.support.suite.durations import LONG_S, long_tests

USE_RECORD = "import pathlib, tests.support.suite.balancing as plugin; plugin.RECORD = pathlib.Path('record')"
LOGGED = """
import os, pytest
@pytest.mark.parametrize("name", ["skipped1", "skipped2", *"abcdefg"])
def test(name):
    with open(os.environ["PYTEST_XDIST_WORKER"], "a") as log:
        log.write(name)
"""
SCHEDULED = """
import hypothesis, pathlib, pytest, trio
async def race():
    order = []
    async def arrive(number):
        order.append(number)
    async with trio.open_nursery() as nursery:
        for number in range(30):
            nursery.start_soon(arrive, number)
    return order
@pytest.fixture(scope="module")
def shared():
    return trio.run(race)
def test_first(shared):
    trio.run(race)
@pytest.mark.trio
async def test_second(shared):
    pathlib.Path("orders").write_text(f"{shared};{await race()}")
@pytest.mark.trio
@hypothesis.given(hypothesis.strategies.none())
@hypothesis.settings(deadline=None)
async def test_property(example):
    with open("orders", "a") as orders:
        orders.write(f";{await race()}")
"""
PROFILES = """
from hypothesis import settings
for name in ("quick", "search"):
    settings.register_profile(name, derandomize=True, max_examples=300, deadline=None)
"""
PROPERTY = """
import hypothesis, os
if os.environ["IMPORTS"]:
    import unrelated
@hypothesis.given(hypothesis.strategies.integers())
def test(number):
    with open("examples", "a") as examples:
        examples.write(f"{number} ")
"""


def run_suite(directory, source, plugin, *options, **variables):
    (directory / "test_it.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "-p", f"tests.support.suite.{plugin}", *options]
    environment = os.environ | {"PYTHONPATH": str(TREE), **variables}
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False).stdout


@pytest.mark.parametrize("workers", [1, 3, 8])
@pytest.mark.parametrize("directories", [["unit"], ["system"], ["unit", "system", "system"]], ids="-".join)
def test_every_test_is_dealt_once(workers, directories):
    names = [f"tests/{directories[number % len(directories)]}/{number}" for number in range(30)]
    durations = dict.fromkeys(names[1:5], 20) | {names[0]: 500, "deleted": 30}
    for count in range(len(names)):
        dealt = deal([SimpleNamespace(nodeid=name) for name in names[:count]], durations, workers, cores=2)
        assert sorted(item.nodeid for item in dealt) == sorted(names[:count])


def test_system_tests_go_to_the_workers_that_exceed_the_cores():
    items = [SimpleNamespace(nodeid=f"tests/{'system' if name.isupper() else 'sim'}/{name}") for name in "abcdeWXYZ"]
    dealt = deal(items, {"tests/sim/e": 20, "tests/system/Y": 30, "tests/system/Z": 90}, workers=3, cores=1)
    assert "".join(item.nodeid[-1] for item in dealt) == "eab" + "ZWc" + "YXd"


@pytest.mark.full
def test_each_worker_begins_with_its_share_of_the_long_tests(tmp_path):
    durations = {f"test_it.py::test[{name}]": seconds for name, seconds in {"e": 20, "f": 30, "g": 90}.items()}
    (tmp_path / "record").write_text(json.dumps(durations))
    options = ("-n2", "--dist=worksteal", "-k", "not skipped")
    assert "7 passed" in run_suite(tmp_path, f"{USE_RECORD}; plugin.CORES = 2{LOGGED}", "balancing", *options)
    assert {(tmp_path / worker).read_text()[:2] for worker in ("gw0", "gw1")} == {"ga", "fe"}


@pytest.mark.full
def test_hung_test_fails_after_the_scaled_timeout(tmp_path):
    source = "import signal\ndef test(): signal.pause()"
    output = run_suite(tmp_path, source, "timeouts", TAPMESH_TEST_DEADLINE_SCALE="0.01")
    assert "Timeout (>8.0s)" in output and "1 failed" in output


@pytest.mark.full
def test_logged_cpu_time_includes_forked_programs(tmp_path):
    (tmp_path / "busy.py").write_text("import time\ndef main():\n    while time.process_time() < 0.6: pass")
    source = "from tests.support.processes.programs import *\ndef test(): run_ok('busy:main', tree=Path.cwd())"
    assert "1 passed" in run_suite(tmp_path, source, "durations", "--durations-log=log")
    row = json.loads((tmp_path / "log").read_text())
    assert row["cpu_s"] > 0.5
    rows = [row | {"wall_s": LONG_S}, {"test": "short", "wall_s": LONG_S - 1}]
    assert long_tests(rows) == {"test_it.py::test": LONG_S}


@pytest.mark.full
def test_skipped_tests_are_grouped_by_the_missing_program(tmp_path):
    source = "import pytest\n"
    source += "".join(f"def test_{at}(): pytest.skip('no {name}')\n" for at, name in enumerate(["ip", "nft", "nft"]))
    assert "   2  no nft\n   1  no ip\n" in run_suite(tmp_path, source, "skips")


def run_races(directory, *options):
    """Return pytest's output, and the order of the tasks in a shared fixture, a test and a property."""
    output = run_suite(directory, SCHEDULED, "scheduling", *options)
    orders = (directory / "orders").read_text().split(";")
    (directory / "orders").unlink()
    assert len(orders) == 3, output
    return output, orders


@pytest.mark.full
def test_order_of_tasks_depends_on_the_seed_and_not_on_other_tests(tmp_path):
    _, together = run_races(tmp_path)
    _, alone = run_races(tmp_path, "-k", "not first")
    _, reseeded = run_races(tmp_path, "--scheduler-seed=1")
    assert alone == together
    assert set(reseeded).isdisjoint(together)


@pytest.mark.full
def test_printed_seed_repeats_the_order_of_a_worker(tmp_path):
    output, drawn = run_races(tmp_path, "-q", "-n1", "--scheduler-seed=random")
    _, repeated = run_races(tmp_path, re.search(r"--scheduler-seed=\d+", output)[0])
    assert repeated == drawn


@pytest.mark.full
@pytest.mark.parametrize(("profile", "is_repeatable"), [("quick", True), ("search", False)])
def test_quick_examples_do_not_depend_on_the_imported_modules(tmp_path, profile, is_repeatable):
    (tmp_path / "unrelated.py").write_text("AMOUNTS = [123_456, 654_321]")
    (tmp_path / "conftest.py").write_text(PROFILES)
    drawn = []
    for imports in ("", "yes"):
        assert "1 passed" in run_suite(
            tmp_path, PROPERTY, "examples", f"--hypothesis-profile={profile}", IMPORTS=imports
        )
        drawn.append((tmp_path / "examples").read_text())
        (tmp_path / "examples").unlink()
    assert (drawn[0] == drawn[1]) == is_repeatable
