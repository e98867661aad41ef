"""Standing updates, a kept top-up, a laptop's register and a confirmed backup open whole. See `make_laptop_event.py`.

The laptop had a metered uplink, so it has the ledger's standing updates, but none of Bar A's taps.

Guest  Paid in              Then
ann    20.00                her wristband was copied, and the original spent 6.00
bob    20.00, 10.00, 10.00  Bar A kept the first 10.00, which was not written; the laptop took the second
cem    20.00                his wristband was replaced
"""

import json
import os
import subprocess

import pytest

from gateway.office.backup_status import confirm_sheet, is_backed_up, overdue_reason
from mesh.core.kinds import Kind
from reader.chips.slow_ports import read_slow_ports
from tests.ondisk.festival import TeamFestival
from tests.ondisk.make_crew_event import open_office
from tests.ondisk.make_laptop_event import ARCHIVED_NIGHTS, SLOW_PORT, find_laptop, has_confirmed_standing, open_laptop
from tests.ondisk.make_relayed_event import read_bodies
from tests.ondisk.recorded_reports import assert_same_reports, totals
from tests.support.backups import key_end
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.event import unpack_event
from tests.support.processes.programs import eventually

pytestmark = pytest.mark.full


@pytest.fixture(params=["457151c3", "535a43f4", "6b6ee71b", "522575ca"])
def event(request, tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with TeamFestival(unpack_event(f"{request.param}-laptop", tmp_path).directory) as unpacked:
        yield unpacked


@pytest.fixture
def recorded(event):
    return json.loads((event.directory / "laptop.json").read_bytes())


def test_archive_verifies_and_the_drawer_expects_the_kept_cash(event):
    assert_same_reports(event)
    (ledger,) = event.report("settlement show", "settlement")
    drawers = {drawer["device"]: (drawer["expected_minor"], drawer["difference_minor"]) for drawer in ledger["drawers"]}
    assert drawers == {"Bar A": (17000, 0), "Laptop": (6000, 0)}


def test_closing_accepts_the_kept_top_up_although_the_next_has_the_same_amount(event):
    assert totals(event, "paid_in", "owed", "interrupted") == [7000, 6400, 1000]
    event.open()
    event.publish("night", "end-event")
    (outcome,) = json.loads(event.publish("night", "finish", "--json"))["outcomes"]
    assert (outcome["chosen"], outcome["guest_minor"], outcome["risk_minor"]) == ("accept", 1000, 0)
    eventually(lambda: totals(event, "paid_in", "owed", "interrupted") == [8000, 7400, 0])


def test_laptop_starts_without_the_office_and_declines_outdated_wristbands(event, recorded):
    assert len(read_bodies(find_laptop(event), Kind.TAP)) == 1, "it has only its own top-up"
    assert has_confirmed_standing(find_laptop(event))
    event.switch_rules(find_laptop(event))
    laptop = open_laptop(event, recorded["code"])
    laptop.type("open", "opened")
    for wristband in ("ann-copy", "cem-lost"):
        laptop.type("sale 2")
        with laptop.present(wristband):
            assert laptop.bar.until("green", "red").get("reason") == "check_unanswered"
        until_gone(laptop.bar)
    assert laptop.tap("sale 2", "ann") == 1200
    assert laptop.tap("sale 2", "cem") == 1800


def test_laptop_remembers_its_nfc_reader_and_a_slow_port(event, recorded):
    open_laptop(event, recorded["code"], has_reader=False).bar.first("nfc_lost")
    status = json.loads(event.run("status", find_laptop(event), "--json"))
    assert "nfc_reader_lost" in [fault["code"] for fault in status["faults"]]
    assert SLOW_PORT in read_slow_ports()


def test_backup_stays_confirmed_until_the_next_archive(event, recorded, tmp_path):
    os.utime(tmp_path / ARCHIVED_NIGHTS, ns=(recorded["archived_ns"],) * 2)
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file=backup.tar.gz"], cwd=tmp_path, check=True)
    for venue in (tmp_path / "office", tmp_path / "event"):
        assert "recovery key" in overdue_reason(venue)
        confirm_sheet(venue, key_end(venue))
    assert is_backed_up(tmp_path / "office")
    assert is_backed_up(tmp_path / "event"), "an event that is restored from the backup needs no other"

    event.run("night", "close", "--night=1", "--dir", tmp_path / "office/manager", "--out", tmp_path / "again.zip")
    assert "a night was archived" in overdue_reason(tmp_path / "office")


def test_rehearsal_is_still_marked_as_practice(event):
    with open_office(event, venue="rehearsal") as browser:
        assert 'id="sample"' in browser.get("/devices").html
