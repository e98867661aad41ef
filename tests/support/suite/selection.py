"""A pytest plugin that selects a tier or a shard, and does not import the modules that it leaves out."""

import zlib

import pytest

from tests.support.suite.durations import SLOW_TESTS

TIERS = {"quick": "not full and not soak", "full": "(full or hypothesis) and not soak"}
_SLOW = pytest.StashKey[frozenset]()


def parse_shard(text):
    """Parse `2/3`, the second of three shards."""
    number, count = map(int, text.split("/"))
    if not 1 <= number <= count:
        raise ValueError(text)
    return number, count


def pytest_addoption(parser):
    parser.addoption("--tier", choices=TIERS, help="run the tests of `make test` (quick) or `make test-full`")
    parser.addoption("--shard", type=parse_shard, default=(1, 1), metavar="K/N", help="run one of N shares of modules")


def pytest_configure(config):
    config.option.markexpr = config.option.markexpr or TIERS.get(config.option.tier, "")
    config.stash[_SLOW] = frozenset((config.rootpath / SLOW_TESTS).read_text("utf-8").splitlines())


def pytest_ignore_collect(collection_path, config):
    if not collection_path.match("test_*.py"):
        return None
    module = collection_path.relative_to(config.rootpath).as_posix()
    number, count = config.option.shard
    is_too_slow = config.option.markexpr == TIERS["quick"] and module in config.stash[_SLOW]
    return is_too_slow or zlib.crc32(module.encode()) % count != number - 1 or None


def pytest_itemcollected(item):
    """Mark the recorded tests `full`. That includes any new test in a recorded module, so that none is in no tier."""
    recorded, module = item.config.stash[_SLOW], item.nodeid.partition("::")[0]
    if item.get_closest_marker("quick"):
        if module in recorded:
            raise pytest.UsageError(f"{item.nodeid} is marked `quick`: remove the line '{module}' from {SLOW_TESTS}")
    elif not recorded.isdisjoint((item.nodeid, module)):
        item.add_marker(pytest.mark.full(recorded=True))


def pytest_sessionfinish(session, exitstatus):
    """A folder or a shard may have all of its tests in other tiers. That is no failure, unlike a mistyped selection."""
    config = session.config
    if exitstatus != pytest.ExitCode.NO_TESTS_COLLECTED or not config.option.tier:
        return
    other = "make test-full" if config.option.tier == "quick" else "make test"
    config.get_terminal_writer().line(f"\nNo {config.option.tier} test is selected. Try `{other}`, or `make soak`.")
    if not config.option.keyword and all((config.invocation_params.dir / path).exists() for path in config.args):
        session.exitstatus = pytest.ExitCode.OK
