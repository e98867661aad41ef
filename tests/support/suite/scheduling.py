"""A pytest plugin that seeds the order in which trio runs tasks, so that a failure repeats.

The order depends only on the run's seed and the test's id, not on the worker or on the tests before it.
"""

import secrets
import zlib

import pytest

from tests.support.determinism import deterministic_scheduling

DEFAULT_SEED = 0


def parse_seed(text):
    return secrets.randbits(32) if text == "random" else int(text)


def pytest_addoption(parser):
    parser.addoption(
        "--scheduler-seed",
        type=parse_seed,
        default=DEFAULT_SEED,
        metavar="N|random",
        help="run trio's tasks in another order; `make soak` draws a seed",
    )


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node):
    """Pass the seed to an xdist worker, which would otherwise draw its own."""
    node.workerinput["scheduler_seed"] = node.config.option.scheduler_seed


def pytest_configure(config):
    if hasattr(config, "workerinput"):
        config.option.scheduler_seed = config.workerinput["scheduler_seed"]


def pytest_report_header(config):
    return f"repeat this order of trio's tasks with --scheduler-seed={config.option.scheduler_seed}"


def pytest_terminal_summary(terminalreporter, config):
    """Print the seed beside the failures too, because a soak's header is hours away."""
    if config.option.scheduler_seed != DEFAULT_SEED:
        terminalreporter.line(pytest_report_header(config))


def _seeded(config, name):
    return deterministic_scheduling(zlib.crc32(f"{config.option.scheduler_seed} {name}".encode()))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    with _seeded(item.config, item.nodeid):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef, request):
    """Seed a shared fixture separately, so that it does not matter which test needs it first."""
    if fixturedef.scope == "function":
        return (yield)
    with _seeded(request.config, fixturedef.argname):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem):
    """Seed each example of a property, because Hypothesis resets trio's generator to a constant before it."""
    with pytest.MonkeyPatch.context() as patch:
        if handle := getattr(pyfuncitem.obj, "hypothesis", None):
            with_seed = _seeded(pyfuncitem.config, pyfuncitem.nodeid)
            patch.setattr(handle, "inner_test", with_seed(handle.inner_test))
        return (yield)
