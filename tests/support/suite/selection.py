"""A pytest plugin that selects a tier or a shard, and does not import the modules that it leaves out.

`find_tier` has the rules, and docs/adr/0003-tests.md their reasons.
"""

import zlib
from enum import StrEnum
from functools import cache

import pytest

from tools.mutants import read_mutants


class Tier(StrEnum):
    """The first target that runs a test."""

    QUICK = "quick"
    PRESUBMIT = "presubmit"
    FULL = "full"
    SOAK = "soak"


SELECTED_TIERS = {
    Tier.QUICK: {Tier.QUICK},
    Tier.PRESUBMIT: {Tier.QUICK, Tier.PRESUBMIT},
    Tier.FULL: {Tier.PRESUBMIT, Tier.FULL},  # CI runs it after the quick tier.
    Tier.SOAK: set(Tier),
    None: set(Tier) - {Tier.SOAK},
}
"""What each value of `--tier` runs."""
CORE_FOLDERS = (
    "tests/unit/mesh/",
    "tests/unit/reader/",
    "tests/unit/gateway/forwarding/",
    "tests/unit/gateway/phone_uplink/",
    "tests/unit/gateway/settlement/",
    "tests/vectors/",
)
"""The path of a payment: from the tap, through replication and the ledger, to the payout."""


@cache
def mutant_tests():
    """Return the node ids that the mutants name."""
    return frozenset(test for mutant in read_mutants() for test in mutant.tests)


@cache
def mutant_modules():
    return frozenset(test.partition("::")[0] for test in mutant_tests())


def find_tier(item):
    markers = {marker.name for marker in item.iter_markers()}
    if "soak" in markers:
        return Tier.SOAK
    # Only an exact id counts, so that a mutant brings in one case and not its whole sweep.
    if "quick" in markers or item.nodeid in mutant_tests():
        return Tier.QUICK
    if "journey" in markers:
        return Tier.PRESUBMIT
    if "full" in markers:
        return Tier.FULL
    return Tier.QUICK if item.nodeid.startswith(CORE_FOLDERS) else Tier.PRESUBMIT


def may_have_quick_test(module, path):
    """Decide without importing the module, which costs more than most of its tests."""
    return module.startswith(CORE_FOLDERS) or module in mutant_modules() or b"mark.quick" in path.read_bytes()


def is_selected(item):
    option = item.config.option
    tier = find_tier(item)
    if tier in SELECTED_TIERS[option.tier]:
        return True
    if option.tier is Tier.FULL:  # It repeats the quick properties with more examples.
        return tier is Tier.QUICK and item.get_closest_marker("hypothesis") is not None
    # A soak can take hours, so it must be asked for: with `-m soak`, or by its exact id.
    is_named = any(argument.endswith(item.nodeid) for argument in item.config.args)
    return option.tier is None and ("soak" in option.markexpr or is_named)


def parse_shard(text):
    """Parse `2/3`, the second of three shards."""
    number, count = map(int, text.split("/"))
    if not 1 <= number <= count:
        raise ValueError(text)
    return number, count


def pytest_addoption(parser):
    parser.addoption(
        "--tier",
        type=Tier,
        choices=list(Tier),
        help="run the tests of `make test` (quick), `make presubmit`, `make test-full` or `make soak`; "
        "by default, all but the soaks",
    )
    parser.addoption("--shard", type=parse_shard, default=(1, 1), metavar="K/N", help="run one of N shares of modules")


def pytest_ignore_collect(collection_path, config):
    if not collection_path.match("test_*.py"):
        return None
    module = collection_path.relative_to(config.rootpath).as_posix()
    number, count = config.option.shard
    if zlib.crc32(module.encode()) % count != number - 1:
        return True
    if config.option.tier is Tier.QUICK and not may_have_quick_test(module, collection_path):
        return True
    return None


@pytest.hookimpl(trylast=True)  # After Hypothesis has marked the properties.
def pytest_collection_modifyitems(config, items):
    selected, deselected = [], []
    for item in items:
        if is_selected(item):
            selected.append(item)
        else:
            deselected.append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = selected


def pytest_sessionfinish(session, exitstatus):
    """A folder or a shard may have all of its tests in other tiers. That is no failure, unlike a mistyped selection."""
    config = session.config
    if exitstatus != pytest.ExitCode.NO_TESTS_COLLECTED:
        return
    advice = "Without --tier, pytest runs all tests but the soaks; with --tier=soak, it runs those too."
    config.get_terminal_writer().line(f"\nNo test is selected. {advice}")
    paths_exist = all((config.invocation_params.dir / path).exists() for path in config.args)
    if config.option.tier and not config.option.keyword and paths_exist:
        session.exitstatus = pytest.ExitCode.OK
