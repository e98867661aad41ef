"""A venue with one bar, for the scenarios of the tap."""

import pytest

from tests.support.register.checkout import Counter, World


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def bar(world: World) -> Counter:
    return world.counter("bar A")
