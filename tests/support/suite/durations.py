"""A pytest plugin that logs how long each test takes.

`python -m tests.support.suite.durations LOG...` makes two records from the logs of both tiers: the durations that
order the tests, and the slow tests, which `make test` leaves to `make test-full`.
"""

import json
import os
import sys
from collections import Counter, defaultdict
from pathlib import Path
from statistics import mean

import pytest

from tests.support.paths import TREE
from tests.support.processes.programs import forked_cpu_s

RECORD = TREE / "tests" / "durations.json"
"""The seconds of each long test by node id, and the mean of a module's other slow tests by its path."""
SLOW_TESTS = "tests/slow_tests.txt"
"""A node id per line, or a module's path if it has no quick test."""
LONG_S = 15
"""Shorter tests stay beside the others of their module, with which they share fixtures."""
SLOW_CPU_S = 0.1
ONLY_TEST_CPU_S = 0.6
"""A module's cheapest test stays quick up to this cost, so that `make test` reaches most modules."""

_fixture_cpu_s = Counter()
"""What the running test has spent on setting up fixtures that other tests share, by name."""


def pytest_addoption(parser):
    parser.addoption("--durations-log", type=Path, help="write each test's wall and CPU time to this JSON Lines file")


def pytest_configure(config):
    if (log := config.option.durations_log) and not hasattr(config, "workerinput"):
        log.parent.mkdir(parents=True, exist_ok=True)
        log.write_bytes(b"")


def _clocks():
    """Return the wall time, and the CPU time of this process and of its programs that have exited."""
    *cpu_s, wall_s = os.times()
    return wall_s, sum(cpu_s) + forked_cpu_s()


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef):
    if fixturedef.scope == "function":
        return (yield)
    _, before = _clocks()
    result = yield
    _fixture_cpu_s[fixturedef.argname] += round(_clocks()[1] - before, 2)
    return result


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    if not (log := item.config.option.durations_log):
        return (yield)
    with log.open("a", encoding="utf-8") as file:
        _fixture_cpu_s.clear()
        before = _clocks()
        result = yield
        wall_s, cpu_s = (round(end - start, 2) for start, end in zip(before, _clocks(), strict=True))
        fixtures = {name: _fixture_cpu_s[name] for name in getattr(item, "fixturenames", ())}
        marks = [mark.name for mark in item.iter_markers() if mark.name in ("quick", "full") and not mark.kwargs]
        row = {"wall_s": wall_s, "cpu_s": cpu_s, "test": item.nodeid, "fixtures": fixtures, "marks": marks}
        file.write(json.dumps(row) + "\n")
    return result


def read_logs(logs):
    return [json.loads(line) for log in logs for line in Path(log).read_bytes().splitlines()]


def long_tests(rows):
    """Return the seconds of each long test, by node id."""
    return {row["test"]: round(row["wall_s"]) for row in rows if row["wall_s"] >= LONG_S}


def module_means(rows):
    """Return the mean seconds of each module's tests that are neither quick nor long, unless it rounds to zero."""
    modules = defaultdict(list)
    for row in rows:
        if SLOW_CPU_S <= row["wall_s"] < LONG_S:
            modules[row["test"].partition("::")[0]].append(row["wall_s"])
    means = {module: round(mean(seconds)) for module, seconds in modules.items()}
    return {module: seconds for module, seconds in means.items() if seconds}


def slow_tests(rows):
    """Return the lines of `SLOW_TESTS`. A marker in the source overrides the measurement."""
    modules = defaultdict(dict)
    for row in sorted(rows, key=lambda row: -row["cpu_s"]):  # A property is in both logs; its cheaper run counts.
        modules[row["test"].partition("::")[0]][row["test"]] = row
    lines = []
    for module, tests in modules.items():
        candidates = [row for row in tests.values() if "full" not in row["marks"]]
        quick = _quick_tests(candidates, tests.values()) if candidates else ()
        lines += [row["test"] for row in candidates if row["test"] not in quick] if quick else [module]
    return sorted(lines)


def _quick_tests(candidates, rows):
    """Choose among one module's tests. Each bears an equal share of the fixtures that it uses."""
    setup_s = Counter()
    for row in rows:
        setup_s |= Counter(row["fixtures"])
    users = Counter(name for row in candidates for name in row["fixtures"])

    def cost_s(row, users):
        return row["cpu_s"] + sum(setup_s[name] / (users[name] or 1) - paid for name, paid in row["fixtures"].items())

    quick = {row["test"] for row in candidates if "quick" in row["marks"] or cost_s(row, users) < SLOW_CPU_S}
    alone_s, cheapest = min((cost_s(row, Counter()), row["test"]) for row in candidates)
    return quick or ({cheapest} if alone_s <= ONLY_TEST_CPU_S else set())


if __name__ == "__main__":
    logged = read_logs(sys.argv[1:])
    durations = long_tests(logged) | module_means(logged)
    RECORD.write_text(json.dumps(durations, indent=1, sort_keys=True) + "\n", encoding="utf-8")
    (TREE / SLOW_TESTS).write_text("".join(f"{line}\n" for line in slow_tests(logged)), encoding="utf-8")
