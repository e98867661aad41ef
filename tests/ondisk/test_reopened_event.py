"""Accepted voids, bars' adjustments and a reopening of 0.4 open whole, and continue.

Each guest paid in 20.00. The register Mobile moved from the organiser's bar Main to Truck, whose trader Tess pays 10 %
commission. Three guests left while their sale was being voided, and the office accepted those voids.

Guest  Received                              Then
ann    5.00 at Main, 7.00 and 3.00 at Truck  was overcharged by 1.00 at Main and 2.00 at Truck, which was corrected
bob    nothing                               the void of 4.00 at Main did not reach his wristband
cem    nothing                               the void of 5.00 at Truck reached his wristband
deb    2.50 at Kiosk                         the void of 8.00 at Truck did not reach her wristband

Ann's last purchase reopened the archived night. Bar A confirmed its close, and Kiosk was written off for that night.
On the second night, the till syncs bob's balance, and he and cem each spend 6.00 at Truck. Deb never returns.
"""

import json

import pytest

from mesh.core.kinds import Kind
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, Reason, decode_manager_adjustment
from mesh.payments.entries.night import decode_close
from mesh.payments.entries.night_mark import decode_sign_off
from mesh.payments.entries.tap_body import decode_tap
from mesh.shell.storage.store import OWN_FILE
from tests.ondisk.festival import ACCOUNTS, TeamFestival, open_second_night
from tests.ondisk.recorded_reports import assert_same_reports, totals
from tests.support.devices.stored_logs import inspect_directory
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.event import unpack_event
from tests.support.processes.payouts import execute
from tests.support.processes.programs import eventually

FIRST_NIGHT = {"Kiosk": 250, "Main": 500, "Truck": 700 + 300}
BOTH_NIGHTS = FIRST_NIGHT | {"Truck": 700 + 300 + 2 * 600}
PAID_OUT = {"ann": 2000 - 500 - 700 - 300, "bob": 2000 - 600, "cem": 2000 - 600, "deb": 2000 - 250}
TOTALS = ("paid_in", "bank_payouts", "lost", "owed")


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    with TeamFestival(unpack_event("24ce76de-reopened", tmp_path).directory) as unpacked:
        yield unpacked


def own_entries(directory, kind):
    """Yield the log id and the body of each entry of this kind that a device has written."""
    stores = inspect_directory(directory)
    for log in stores.logs():
        if log.file == OWN_FILE:
            yield from ((log.log_id, seen.entry.body) for seen in stores.entries(log) if seen.entry.kind == kind)


def test_recorded_voids_and_corrections_name_their_bars(event):
    entries = own_entries(event.directory / "office/manager", Kind.MANAGER_ADJUSTMENT)
    adjustments = [decode_manager_adjustment(body) for _, body in entries]
    assert sorted((body.reason, body.gap, body.bar, body.sales_minor) for body in adjustments) == [
        (Reason.MISSING_TAPS, UNFINISHED_TOP_UP, "Main", -400),
        (Reason.MISSING_TAPS, UNFINISHED_TOP_UP, "Truck", -800),
        (Reason.MISSING_TAPS, UNFINISHED_TOP_UP, "Truck", -500),
        (Reason.CORRECTION, None, "Main", -100),
        (Reason.CORRECTION, None, "Truck", -200),
    ]


def test_recorded_close_and_write_off_confirm_the_reopening(event):
    taps = own_entries(event.directory / "mobile", Kind.TAP)
    (reopening,) = (log_id for log_id, body in taps if decode_tap(body).amount_minor == 300)
    closes = [decode_close(body) for _, body in own_entries(event.directory / "bar", Kind.CLOSE)]
    assert [reopening in close.seen for close in closes] == [False, True]
    ((_, write_off),) = own_entries(event.directory / "office/manager", Kind.SIGN_OFF)
    assert decode_sign_off(write_off).heads[reopening] == 0


@pytest.mark.full
def test_read_only_commands_print_what_the_release_printed(event):
    assert_same_reports(event)


def owed_to_bars(event):
    (takings,) = event.report("settlement takings", "settlement")
    return {row["bar"]: row["owed_minor"] for row in takings["bars"]}


def read_wristband(register, guest):
    """Tap a wristband without an order, and return the register's verdict and the balance that it shows."""
    with register.present(guest):
        verdict = register.bar.until("green", "red", "balance")
    until_gone(register.bar)
    return verdict["event"], verdict["balance_minor"]


def sell_second_night(event):
    mobile, kiosk = (event.start_register(device, *event.network) for device in ("mobile", "kiosk"))
    assert mobile.bar.first("amber")["notice"] == "unfinished_at_start"
    mobile.type("cancel")  # It asks for deb's wristband.
    for register in (event, mobile, kiosk):
        open_second_night(register)
    event.type("float 100", "drawer")
    assert read_wristband(mobile, "cem") == ("green", 2000)
    for register in (mobile, event):
        assert read_wristband(register, "bob") == ("balance", 2000 - 400)
    assert event.tap("correct", "bob") == 2000
    for guest in ("bob", "cem"):
        assert mobile.tap("sale 6", guest) == PAID_OUT[guest]
    for register in (mobile, kiosk):
        register.type("close", "closed")
    event.close_night(2, 100)


@pytest.mark.full
def test_each_void_counts_once_at_its_bar_and_every_guest_is_paid_once(event, tmp_path):
    assert owed_to_bars(event) == FIRST_NIGHT
    assert totals(event, *TOTALS) == [8000, 0, 0, 8000 - sum(FIRST_NIGHT.values())]
    event.switch_rules("bar", "mobile", "kiosk")
    event.open()
    sell_second_night(event)
    event.wait_until_complete(1)
    event.publish("night", "end-event")

    event.import_claims(json.loads((tmp_path / "office.json").read_bytes())["numbers"], *PAID_OUT)
    event.publish("payouts", "run", "--sign")
    event.export("bank", "--earlier-runs=none")
    transfers = execute(tmp_path / "bank").values()
    assert sorted(transfers) == sorted((ACCOUNTS[guest], minor) for guest, minor in PAID_OUT.items())
    eventually(lambda: totals(event, *TOTALS) == [8000, sum(PAID_OUT.values()), 0, 0])
    assert owed_to_bars(event) == BOTH_NIGHTS
    (tess,) = json.loads(event.run("traders", "list", tmp_path / "office", "--json"))["traders"]
    assert (tess["sales_minor"], tess["due_minor"]) == (2200, 2200 - 220)
