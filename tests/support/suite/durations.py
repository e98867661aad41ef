"""A pytest plugin that logs how long each test takes.

`python -m tests.support.suite.durations LOG...` records the long tests of those logs, so that they start first.
"""

import json
import os
import sys
from pathlib import Path

import pytest

from tests.support.paths import TREE
from tests.support.processes.programs import forked_cpu_s

RECORD = TREE / "tests" / "durations.json"
"""The seconds of each long test, by node id. They order the tests, and never choose them."""
LONG_S = 15
"""Shorter tests stay beside the others of their module, with which they share fixtures."""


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
def pytest_runtest_protocol(item):
    if not (log := item.config.option.durations_log):
        return (yield)
    with log.open("a", encoding="utf-8") as file:
        before = _clocks()
        result = yield
        wall_s, cpu_s = (round(end - start, 2) for start, end in zip(before, _clocks(), strict=True))
        file.write(json.dumps({"wall_s": wall_s, "cpu_s": cpu_s, "test": item.nodeid}) + "\n")
    return result


def read_logs(logs):
    return [json.loads(line) for log in logs for line in Path(log).read_bytes().splitlines()]


def long_tests(rows):
    """Return the seconds of each long test, by node id."""
    return {row["test"]: round(row["wall_s"]) for row in rows if row["wall_s"] >= LONG_S}


if __name__ == "__main__":
    durations = long_tests(read_logs(sys.argv[1:]))
    RECORD.write_text(json.dumps(durations, indent=1, sort_keys=True) + "\n", encoding="utf-8")
