"""The report about a lost device lists every kind of loss with its amount."""

import pytest

from mesh.commands.history import history_lines
from mesh.core.kinds import Lane, Operation, Role
from mesh.payments.formats.currency import Currency
from mesh.payments.running.lost_disk import LostDeviceHistory
from mesh.payments.views.monitoring.lost_devices import (
    EntryLocation,
    OperationTotal,
    RecoveredLog,
    RecoveryReport,
    UnverifiedRecord,
    WitnessedGap,
)
from mesh.payments.views.wristbands.gaps import Gap
from tests.support.factory import Venue

pytestmark = pytest.mark.proves("B6")
VENUE = Venue("History")
LOST = VENUE.device("Bar B", Role.READER).certificate
MONEY, GONE, OTHERS = (bytes([digit]) * 16 for digit in (1, 2, 3))
CARD = b"wristban"
EURO = Currency("EUR", 2)
NOON_MS = 1_780_000_000_000


def gap(first, last, spent, credited, *, given_up=False):
    return WitnessedGap(CARD, Gap(first, last, spent, credited), LOST.serial, EntryLocation(OTHERS, 7), given_up)


def history_text(*, revoked=False, bound=4200, currency=EURO):
    recovered = RecoveryReport(
        devices=(LOST,),
        revoked=frozenset({LOST.serial}) if revoked else frozenset(),
        logs=(
            RecoveredLog(MONEY, LOST.serial, Lane.MONEY, 5, 8, NOON_MS, NOON_MS + 60_000, 1250),
            RecoveredLog(GONE, LOST.serial, None, 0, 2, None, None, None),
        ),
        held=(OperationTotal(Operation.TOP_UP, 1, 2000), OperationTotal(Operation.SALE, 3, 1950)),
        not_counted=(OperationTotal(Operation.SALE, 1, 650),),
        shown=(gap(4, 4, 800, 0), gap(9, 9, None, None)),
        together=(gap(5, 7, 900, 500),),
        perhaps=(gap(11, 12, 300, 0),),
        given_up=(gap(13, 13, 100, 0, given_up=True),),
        hearsay=(UnverifiedRecord(CARD, EntryLocation(OTHERS, 9)),),
        unseen_sales_minor_max=bound,
    )
    return "\n".join(history_lines(LostDeviceHistory("Bar B", recovered, currency, {OTHERS: "Bar A"}, [])))


def test_every_kind_of_loss_is_named_with_its_amount():
    text = history_text()
    for line in (
        f"'Bar B', fingerprint {LOST.fingerprint}\n",
        "money: 5 of 8 known entries, 2026-05-28 20:26 UTC to 2026-05-28 20:27 UTC (device clock)",
        "(device clock); 3 MISSING, sales of EUR 12.50",
        "(lane unknown): 0 of 2 known entries; 2 MISSING, amount unknown",
        "Recovered: 1 x top-up (EUR 20.00), 3 x sale (EUR 19.50)",
        "not charged to wristbands: 1 x sale (EUR 6.50)",
        "Reconstructed from wristbands: 2 taps, spent EUR 8.00, credited EUR 0.00, and 1 of unknown amount",
        "wristband 7772-6973, tap 4: spent EUR 8.00, read by 'Bar A' 03030303:7",
        "tap 9: UNKNOWN AMOUNT, the wristband's records are inconsistent",
        "taps at other devices: 3 taps, spent EUR 9.00, credited EUR 5.00",
        "tap 5 to 7: spent EUR 9.00, credited EUR 5.00",
        "possibly this one: 2 taps, spent EUR 3.00",
        "to be credited to the guest: 1 tap, spent EUR 1.00",
        "without a valid signature: 1, excluded from the totals",
        "Entries known to be missing: 5.",
        "include only signed entries",
        "Such sales total at most EUR 42.00",
    ):
        assert line in text
    assert "REVOKED" not in text
    assert "anyone with its disk" not in text


def test_records_of_a_revoked_device_come_with_a_warning():
    text = history_text(revoked=True)
    assert f"{LOST.fingerprint}, REVOKED" in text
    assert "anyone with its disk could forge these records" in text


def test_unknown_bound_and_currency_are_reported():
    text = history_text(bound=None, currency=None)
    assert "There is no upper limit, because the device could top up wristbands" in text
    assert "spent 800 minor units" in text
