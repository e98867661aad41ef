"""Zones reach devices and reports from the device list, however a device is enrolled."""

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.commands.device import REQUEST_FILE
from mesh.core.kinds import Role
from mesh.limits import NAME_BYTES_MAX, ZONE_CHARS_MAX
from mesh.office.join_codes import open_office
from mesh.office.venue import build_bootstrap, edit_document
from mesh.payments.formats.join import DeviceAssignment
from mesh.payments.service.night import open_holdings, read_night
from mesh.payments.service.program import UnknownZone, choose_zone
from mesh.payments.views.config.automerge_document import ConfigEdit
from tests.support.wording import Effect


def run(*words, exit_code=0):
    result = CliRunner().invoke(main, words)
    assert result.exit_code == exit_code, result.output
    return " ".join(result.output.split())


def enrol(name, *options, **expected):
    return run("venue", "enrol", name, "--role=reader", "--venue=event", *options, **expected)


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run("venue", "init", "event", "--name=Riverside", "--zone=north", "--zone=Süd", "--per-tap-cap=50")
    return tmp_path / "event"


def list_devices(event, rows, **expected):
    event.with_name("list.csv").write_text(f"name,roles,zone\n{rows}\n", encoding="utf-8")
    return run("venue", "enrol", "--from=list.csv", "--venue=event", **expected)


def starting_zone(directory, setting=None):
    with open_holdings(directory) as holdings:
        return choose_zone(setting, holdings.views.venue.document(), holdings.certificate)


def test_devices_and_reports_know_the_zone_before_any_connection(event, tmp_path):
    list_devices(event, "Käsebar,reader,Süd")
    run("device", "request", "--name=Käsebar", "--dir=by-file")
    enrol("Käsebar", f"--request=by-file/{REQUEST_FILE}", "--out=response")
    run("device", "accept", "response", "--dir=by-file")
    enrol("Local", "--device=local", "--zone=north")
    enrol("Late", "--device=late")
    assert [starting_zone(tmp_path / name) for name in ("by-file", "local")] == ["Süd", "north"]
    assert starting_zone(tmp_path / "by-file", setting="north") == "north"
    with pytest.raises(UnknownZone):
        starting_zone(tmp_path / "late")

    list_devices(event, "Käsebar,reader,north\nLate,reader,Süd")  # An enrolled device is not moved.
    trio.run(build_bootstrap, event)
    zones = {bar.name: bar.presence.zone for bar in read_night(event / "manager").devices}
    assert zones == {"Käsebar": "Süd", "Local": "north", "Late": "Süd"}
    config = trio.run(edit_document, event, ConfigEdit(zones_removed=("Süd",), ledger="not an address"))
    assert (config.device_zones, config.ledger) == ((("Local", "north"),), None)


def test_longest_names_fit_and_are_recorded_once(event):
    zone = "z" * ZONE_CHARS_MAX
    trio.run(edit_document, event, ConfigEdit(zones_added=(zone,)))
    rows = [
        DeviceAssignment(str(number).zfill(NAME_BYTES_MAX), frozenset({Role.READER}), zone) for number in range(201)
    ]
    open_office(event).invite(rows, until_s=None, now_s=0, anew=False)
    assert trio.run(build_bootstrap, event) == trio.run(build_bootstrap, event)
    assert len(trio.run(edit_document, event, ConfigEdit()).device_zones) == len(rows)


def test_unknown_zone_is_refused(event):
    assert "there is no zone 'west'" in enrol("Bar", "--device=bar", "--zone=west", exit_code=2)
    assert "Enrolled" in enrol("Bar", "--device=bar")


def test_selling_ledger_is_enrolled_as_in_earlier_releases_but_with_a_warning(event):
    enrolled = enrol("Bar", "--device=bar", "--role=settlement", "--zone=north")
    listed = list_devices(event, "All,reader till gateway settlement,north")
    assert "Enrolled" in enrolled and "Created 1 code" in listed
    diagnosed = CliRunner().invoke(main, ["doctor", "--dir=bar", "--no-network"]).output
    assert all("cannot keep the ledger" in " ".join(text.split()) for text in (enrolled, listed, diagnosed))


def test_list_names_the_devices_that_need_a_zone(event):
    output = list_devices(event, "Gate,gateway settlement,\nLedger,settlement,\nBar,reader,north\nTill,till,")
    assert "The list gives no zone to 'Gate', 'Till'." in output


@pytest.mark.parametrize("spelling", ["Bar", "BAR"])
def test_zone_that_is_added_to_the_list_reaches_an_enrolled_device(event, tmp_path, spelling):
    list_devices(event, f"{spelling},reader,")
    enrol("Bar", "--device=bar")
    output = list_devices(event, f"{spelling},reader,Süd")
    assert "will start in zone Süd" in output and Effect.NOT_PUBLISHED in output and "differs" not in output
    assert trio.run(edit_document, event, ConfigEdit()).zone_of("Bar") == "Süd"
    assert "Not published" not in list_devices(event, f"{spelling},reader,Süd")


def test_name_in_another_case_gets_the_listed_zone(event, tmp_path):
    list_devices(event, "KÄSEBAR,reader,Süd")
    enrol("Käsebar", "--device=bar")
    assert starting_zone(tmp_path / "bar") == "Süd"
    assert 'zone "Süd" venue configuration' in run("device", "settings", "--dir=bar")


def test_devices_stay_in_the_first_zone_when_a_second_is_added(event, tmp_path):
    run("venue", "edit", "--remove-zone=north", "--venue=event")
    enrol("Bar", "--device=bar")
    enrol("Terrace", "--device=terrace")
    list_devices(event, "Late,reader,")
    assert "stay in Süd" in run("venue", "edit", "--add-zone=east", "--venue=event")
    enrol("Late", "--device=late")
    list_devices(event, "Bar,reader,\nTerrace,reader,east")
    run("venue", "starter", "--out=update", "--venue=event")
    for name in ("bar", "terrace"):
        run("device", "load", "update", f"--dir={name}")
    assert [starting_zone(tmp_path / name) for name in ("bar", "terrace", "late")] == ["Süd", "east", "Süd"]
    assert "in a removed one, such as Terrace." in run("venue", "edit", "--remove-zone=east", "--venue=event")


def test_zone_that_differs_only_in_case_is_added_with_a_warning(event):
    assert "North and north differ only in case" in run("venue", "edit", "--add-zone=North", "--venue=event")
    assert "differ only in case" not in run("venue", "edit", "--add-zone=east", "--venue=event")
