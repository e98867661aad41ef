"""A pytest plugin that deals the tests to the workers, so that no core is idle and no long test is left to the end."""

import json
import os
from itertools import islice

import pytest

from tests.support.suite.durations import RECORD

CORES = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()


def deal(items, durations, workers, cores):
    """Order `items` for xdist's `worksteal` scheduler, given the seconds of the long tests by node id.

    That scheduler gives each worker a consecutive share of the list, and idle workers steal from its end.
    So each share begins with its long tests, longest first. The other tests keep their order.

    System tests often wait for programs, so cores are idle if all workers run them at once. They go to the workers that
    exceed the number of cores, while the other workers run CPU-bound tests.
    """
    sizes = [(len(items) + worker) // workers for worker in range(workers)]
    shares = [[] for _ in sizes]
    cpu_workers, system_workers = range(min(cores, workers)), range(cores, workers) or range(workers)
    long = sorted((item for item in items if item.nodeid in durations), key=lambda item: -durations[item.nodeid])
    for item in long:
        preferred = system_workers if _is_system_test(item) else cpu_workers
        with_room = [worker for worker in range(workers) if len(shares[worker]) < sizes[worker]]
        candidates = [worker for worker in with_room if worker in preferred] or with_room
        least_loaded = min(candidates, key=lambda worker: sum(durations[dealt.nodeid] for dealt in shares[worker]))
        shares[least_loaded].append(item)
    short = sorted((item for item in items if item.nodeid not in durations), key=_is_system_test, reverse=True)
    remaining, system_tests_each = iter(short), sum(map(_is_system_test, short)) // len(system_workers)
    for worker in system_workers:
        shares[worker].extend(islice(remaining, min(system_tests_each, sizes[worker] - len(shares[worker]))))
    for share, size in zip(shares, sizes, strict=True):
        share.extend(islice(remaining, size - len(share)))
    return [item for share in shares for item in share]


def _is_system_test(item):
    return item.nodeid.startswith("tests/system/")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    yield  # The shares depend on what the tier, `-m` and `-k` leave.
    if hasattr(config, "workerinput"):
        items[:] = deal(items, json.loads(RECORD.read_bytes()), config.workerinput["workercount"], CORES)
