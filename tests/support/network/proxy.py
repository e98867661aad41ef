"""A fixture that sets proxy environment variables."""

import pytest


@pytest.fixture
def environment(monkeypatch):
    return lambda **variables: [monkeypatch.setenv(name, value) for name, value in variables.items()]
