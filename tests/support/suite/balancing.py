"""A pytest plugin that deals the long tests to the workers, so that none is left with one at the end."""

import json
from itertools import islice

import pytest

from tests.support.suite.durations import RECORD


def deal(items, durations, workers):
    """Order `items` for xdist's `worksteal` scheduler, given the seconds of the long tests by node id.

    That scheduler gives each worker a consecutive share of the list, and idle workers steal from its end.
    So each share begins with its long tests, longest first. The other tests keep their order.
    """
    sizes = [(len(items) + worker) // workers for worker in range(workers)]
    shares = [[] for _ in sizes]
    for item in sorted((item for item in items if item.nodeid in durations), key=lambda item: -durations[item.nodeid]):
        with_room = (share for share, size in zip(shares, sizes, strict=True) if len(share) < size)
        min(with_room, key=lambda share: sum(durations[dealt.nodeid] for dealt in share)).append(item)
    short = (item for item in items if item.nodeid not in durations)
    for share, size in zip(shares, sizes, strict=True):
        share.extend(islice(short, size - len(share)))
    return [item for share in shares for item in share]


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    yield  # The shares depend on what `-m` and `-k` leave.
    if hasattr(config, "workerinput"):
        items[:] = deal(items, json.loads(RECORD.read_bytes()), config.workerinput["workercount"])
