"""Lets a test decide when a reader's panels expire, so that a busy machine cannot miss a green light.

Import `hold_panels` into a test module. The readers that its tests fork then show each result or message until the next
one, or until `expire_panels` is called. Without the fork server, panels expire in real time.
"""

import os
from pathlib import Path

import pytest

from tests.support.processes.held_panels import CLOCK_VARIABLE


@pytest.fixture(autouse=True)
def hold_panels(monkeypatch, tmp_path_factory):
    clock = tmp_path_factory.mktemp("panels") / "clock"
    clock.touch()
    monkeypatch.setenv(CLOCK_VARIABLE, str(clock))


def expire_panels():
    """End the panel that each reader is showing. Wait for that panel before, and for the next one afterwards."""
    with Path(os.environ[CLOCK_VARIABLE]).open("ab") as clock:
        clock.write(b".")
