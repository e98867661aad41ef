"""Every event has a manager's PIN, which its office can show again, but only to those who may use it."""

import re
import shutil
from functools import partial

import pytest
import trio

from mesh.core.kinds import Kind, Operation
from mesh.office.manager import as_manager
from mesh.office.manager_pin import read_pin
from mesh.office.settings import SettingsChange, change_settings
from mesh.office.sign_off import end_event
from mesh.office.venue import build_bootstrap, create_venue, edit_document, read_config
from mesh.payments.entries.override import Override, Waived
from mesh.payments.entries.reissue_override import ReissueOverride
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.override_pin import is_override_pin
from reader.program.stall import change_cash_rounding, make_stall
from tests.support.devices.replicas import store_logs
from tests.support.guest_page import GuestEvent, create_office
from tests.support.manager_pin import STORED_PIN, manager_pin
from tests.support.office import running_office
from tests.support.rules import make_config


def create(directory, **options):
    trio.run(partial(create_venue, directory, "manager", make_config(), **options))
    return directory


def test_new_event_has_a_pin_that_a_copy_shows_and_that_no_file_contains(tmp_path):
    venue = create(tmp_path / "event")
    first = manager_pin(venue)
    trio.run(change_settings, venue, SettingsChange(new_pin=True))
    pin, stored = manager_pin(shutil.copytree(venue, tmp_path / "restored")), read_config(venue).override_pin
    assert is_override_pin(stored, pin) and not is_override_pin(stored, first)
    assert not any(pin.encode() in path.read_bytes() for path in venue.rglob("*") if path.is_file())


@pytest.mark.parametrize("has_ended", [False, True])
def test_upgraded_event_gets_a_pin_unless_it_has_ended(tmp_path, has_ended):
    venue = create(tmp_path / "event", has_pin=False)
    if has_ended:
        as_manager(venue, end_event)
    trio.run(build_bootstrap, venue)
    assert (read_pin(venue, read_config(venue)) is None) == has_ended


def test_pin_of_an_earlier_release_stays_valid(tmp_path):
    venue = create(tmp_path / "event", has_pin=False)
    trio.run(edit_document, venue, ConfigEdit(override_pin=STORED_PIN))
    trio.run(build_bootstrap, venue)
    config = read_config(venue)
    assert config.override_pin == STORED_PIN and read_pin(venue, config) is None


def test_stall_gets_no_pin(tmp_path):
    trio.run(make_stall, tmp_path / "stall", "Stall", Currency("EUR", 2), ())
    trio.run(change_cash_rounding, tmp_path / "stall", 5)
    assert not read_config(tmp_path / "stall" / "office").override_pin


@pytest.mark.full
def test_only_the_organiser_and_managers_see_the_pin(tmp_path):
    venue = create(tmp_path / "event")
    pin = manager_pin(venue)
    with running_office(venue, [], shared=True) as laptop:
        assert pin in laptop.get("/wristbands/pin").text
        for role, may_see in (("manager", True), ("help_desk", False), ("viewer", False)):
            with laptop.paired(role, role) as browser:
                page = browser.get("/wristbands/pin").text
                assert (pin in page) == may_see and "Create a new PIN" not in page


@pytest.mark.full
def test_uses_have_totals_and_lead_to_their_wristband(tmp_path):
    with GuestEvent(tmp_path, create_office(tmp_path / "event")) as event:
        event.till.append(Kind.REISSUE_OVERRIDE, ReissueOverride(event.band.card, 3000, 0).encode())
        for number, amount_minor in enumerate((1000, 250)):
            override = Override(bytes([number]) * 16, Operation.PAYOUT, event.band.card, amount_minor, 0, Waived.LEDGER)
            event.till.append(Kind.OVERRIDE, override.encode())
        store_logs(event.office / "manager", *event.logs)
        with running_office(event.office) as browser:
            page = browser.get("/wristbands/pin")
            totals = re.findall(r'<dt>([^<]+)</dt><dd>\s*<data value="(\d+)"', page.html)
            assert totals == [("Total", "4250"), ("Interrupted payouts", "1250"), ("Replacements", "3000")]
            (address,) = set(re.findall(r'<a class="wristband" href="([^"]+)"', page.html))
            assert "Forest bar" in browser.get(address).text
