"""Fixtures for the tests of the mock fiscal API."""

import pytest

from tests.unit.gateway.fiscal_trial.client import Client


@pytest.fixture
def client():
    return Client()
