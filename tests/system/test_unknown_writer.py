"""A real register keeps the record of a till that it does not know yet, across a restart."""

import pytest

from mesh.core.kinds import Kind
from tests.support.devices.stored_logs import inspect_directory
from tests.support.processes.deployment import Reader, create_office, enrol, load_bootstrap_bundle, stop
from tests.support.processes.programs import eventually

pytestmark = pytest.mark.full


def list_sightings(directory):
    stored = inspect_directory(directory)
    entries = (seen.entry for log in stored.logs() for seen in stored.entries(log))
    return [entry.body for entry in entries if entry.kind == Kind.SIGHTING]


def test_record_is_logged_after_a_restart_once_its_writer_is_known(tmp_path, stack):
    office = create_office(tmp_path / "event")
    bar = Reader(enrol(office, "Bar", "reader"), stack)
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start()
    card = bytes.fromhex(till.tap("topup 20")["card"])
    stop(till.program)  # It never syncs.

    bar.start()
    assert bar.tap("sale 5")["reason"] == "unknown_writer"
    stop(bar.program)
    load_bootstrap_bundle(office, bar.directory)
    assert not list_sightings(bar.directory)

    bar.start()
    eventually(lambda: list_sightings(bar.directory))
    (sighting,) = list_sightings(bar.directory)
    assert card in sighting
