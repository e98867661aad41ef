"""Keeps timeouts from standing in for the guards that these tests prove."""

import pytest

from tests.support.suite.timeouts import TEST_TIMEOUT_S


@pytest.fixture(autouse=True)
def _no_link_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Attackers send no keepalives, so a timeout would soon close their connections even without the guard."""
    monkeypatch.setattr("mesh.replication.node.LINK_SILENCE_S_MAX", TEST_TIMEOUT_S)
    monkeypatch.setattr("mesh.shell.net.network.HANDSHAKE_S_MAX", TEST_TIMEOUT_S)
