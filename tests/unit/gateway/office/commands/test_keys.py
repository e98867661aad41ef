"""What the office is told about keyed wristbands when no device is within reach."""

import json

import pytest

from tests.support.devices.replicas import OFFLINE
from tests.support.night.closing import tapmesh
from tests.support.processes.programs import unwrap


@pytest.fixture
def office(tmp_path, monkeypatch):
    """Return a function that runs a command on a new event."""
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    tapmesh("venue", "init", "event", "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50")
    return lambda line, *options, code=0: unwrap(tapmesh(*line.split(), *options, "--venue", "event", code=code))


def test_keys_are_off_by_default_and_wait_for_a_device_that_never_ran(office):
    office("venue enrol Bar --role reader --device bar")
    assert office("venue keys show").startswith("Keyed wristbands off Device")
    assert "no key to rotate" in office("venue keys rotate", *OFFLINE, code=2)
    assert "waiting for 1 of 1 device" in office("venue keys on", *OFFLINE)
    shown = office("venue keys show")
    assert shown.startswith("Keyed wristbands off") and "Bar unknown keys not confirmed" in shown


def test_revoke_leads_to_a_rotation_that_names_who_is_missing(office):
    assert "each gets its keys when it joins" in office("venue keys on", *OFFLINE)
    for name in ("Stolen", "Forest"):
        office(f"venue enrol {name} --role reader --device {name}")
    assert "then run: tapmesh venue keys rotate --venue event" in office("venue revoke Stolen")
    for _ in range(2):
        output = office("venue keys rotate", *OFFLINE)
        assert "NOT ACTIVE yet: waiting for 1 of 1 device. Device Zone Status Forest" in output
        assert "1 of 4 is active; 2 was sent Rotations left 2 of 3" in output
        assert "nothing was published" in output


def test_exposure_follows_the_settings_and_keeps_its_bounds(office):
    def exposure(*options):
        return office("exposure --zone north=6", *options)

    before = json.loads(exposure("--json"))
    assert "Keyed wristbands are off" in exposure()
    office("venue keys on", *OFFLINE)
    assert "Unkeyed chips are still accepted" in exposure()
    office("venue keys on --keyed-only", *OFFLINE)
    after = json.loads(exposure("--json"))
    assert after["keys"] == {"on": True, "keyed_only": True, "personalised_by": "tills", "generation": 1}
    assert (after["worst_minor"], list(after["stolen"]["chips"])) == (before["worst_minor"], ["iso-dep"])
    assert "already keyed keep paying" in office("venue keys off", *OFFLINE)
