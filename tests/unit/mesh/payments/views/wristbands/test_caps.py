"""Caps on a till's credits and payouts, and the reporting of violations."""

from copy import replace

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.tap_body import TapBody, decode_taps
from mesh.payments.entries.tap_validation import author_of, validate_taps
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import Caps, ConfiguredLimits
from mesh.payments.views.wristbands.caps import (
    ZERO_TOTALS,
    TillCap,
    TillTotals,
    TillTotalsView,
    describe_cap_violation,
    first_exceeded_cap,
)
from tests.support.factory import LogWriter, Venue, Wristband, seal

VENUE = Venue()
TILL = VENUE.device("Till 3", Role.TILL, Role.READER)
CAPS = Caps(top_up_minor=100, payout_minor=50, till_top_ups_minor=200, till_payouts_minor=120, copy_minor=0)


def view_of(*logs: LogWriter, twice: bool = False) -> TillTotalsView:
    view = TillTotalsView()
    entries = [(log, entry, identifier) for log in logs for entry, identifier in zip(log.entries, log.ids, strict=True)]
    for log, data, identifier in entries * (1 + twice):
        entry = decode_entry(data)
        if entry.kind == Kind.TAP:
            decoded = decode_taps([entry.body])
            view.open_log(log.log_id, log.device.certificate)
            view.fold(log.log_id, [identifier], decoded, validate_taps(decoded, author_of(log.device.certificate)))
    return view


def top_up(log: LogWriter, number: int, amount_minor: int, period: int = 0) -> None:
    """Top up a blank wristband in the given venue period."""
    body = Wristband(VENUE, number).propose(log.device, Operation.TOP_UP, amount_minor)
    record = replace(decode_record(body.written[:42]), period=period)
    tap = TapBody(body.tap_id, body.operation, amount_minor, b"", seal(log.device, record), body.document)
    log.append(Kind.TAP, tap.encode())


def violations(view: TillTotalsView, period: int = 0) -> list[tuple[str, TillCap, int, int]]:
    return [
        (excess.device.name, excess.cap, excess.period, excess.signed_minor) for excess in view.beyond(CAPS, period)
    ]


def test_default_caps_let_a_till_work_a_whole_night() -> None:
    caps = ConfiguredLimits().caps(5000)
    assert (caps.top_up_minor, caps.payout_minor) == (50_000, 50_000)
    assert (caps.till_top_ups_minor, caps.till_payouts_minor) == (10_000_000, 2_500_000)
    assert ConfiguredLimits(payout_cap_minor=7).caps(5000) == replace(caps, payout_minor=7)


def test_no_violation_within_the_caps() -> None:
    log, band = LogWriter(TILL), Wristband(VENUE, 1)
    band.top_up(log, 100)
    sale = band.sell(log, 60)
    band.void(log, sale)
    band.top_up(log, 100)
    band.tap(log, Operation.PAYOUT, 50)
    assert view_of(log).signed([log.log_id], 0) == {0: TillTotals(100, 50, 200, 50)}
    assert violations(view_of(log)) == []


def test_per_tap_and_per_period_violations() -> None:
    log, band = LogWriter(TILL), Wristband(VENUE, 1)
    band.issue(log, 101)
    band.tap(log, Operation.REFUND, 100)
    for _ in range(3):
        band.tap(log, Operation.PAYOUT, 41)
    assert violations(view_of(log, twice=True)) == [
        ("Till 3", TillCap.TOP_UP, 0, 101),
        ("Till 3", TillCap.TILL_TOP_UPS, 0, 201),
        ("Till 3", TillCap.TILL_PAYOUTS, 0, 123),
    ]


def test_reissue_counts_as_a_top_up() -> None:
    log, lost, band = LogWriter(TILL), Wristband(VENUE, 1), Wristband(VENUE, 2)
    lost.issue(log, 1)
    band.reissue(log, lost, 5000)
    assert violations(view_of(log))[0] == ("Till 3", TillCap.TOP_UP, 0, 5000)


def test_totals_span_all_logs_of_a_device() -> None:
    first, second = LogWriter(TILL), LogWriter(TILL, number=1)
    for log in (first, second):
        for number in range(3):
            top_up(log, number, 50)
    assert violations(view_of(first)) == []
    assert violations(view_of(second, first)) == [("Till 3", TillCap.TILL_TOP_UPS, 0, 300)]


def test_future_periods_count_towards_the_current_one() -> None:
    log = LogWriter(TILL)
    for number, period in enumerate((0, 0, 1, 1)):
        top_up(log, number, 100, period)
    assert violations(view_of(log), period=1) == []
    top_up(log, 9, 1, period=63)
    assert violations(view_of(log), period=1) == [("Till 3", TillCap.TILL_TOP_UPS, 1, 201)]


def test_device_without_the_role_of_a_till_moves_no_cash() -> None:
    log = LogWriter(VENUE.device("Bar A", Role.READER))
    top_up(log, 1, 5000)
    assert violations(view_of(log)) == []


def test_first_exceeded_cap() -> None:
    before = TillTotals(top_up_minor=500, till_top_ups_minor=150, till_payouts_minor=500)
    assert first_exceeded_cap(Operation.TOP_UP, 50, before, CAPS) is None, "earlier violations do not matter"
    assert first_exceeded_cap(Operation.TOP_UP, 51, before, CAPS) is TillCap.TILL_TOP_UPS
    assert first_exceeded_cap(Operation.TOP_UP, 101, ZERO_TOTALS, CAPS) is TillCap.TOP_UP
    assert first_exceeded_cap(Operation.PAYOUT, 1, before, CAPS) is TillCap.TILL_PAYOUTS
    assert first_exceeded_cap(Operation.SALE, 5000, before, CAPS) is None


def test_violation_message_recommends_an_action() -> None:
    log = LogWriter(TILL)
    top_up(log, 1, 1_000_000)
    (excess, _) = view_of(log).beyond(CAPS, 0)
    assert describe_cap_violation(excess, Currency("EUR", 2)) == (
        "Till 3 topped up EUR 10000.00 in one tap, above the cap of EUR 1.00. Count its cash drawer. "
        "If the till is missing or stolen: tapmesh venue revoke 'Till 3'"
    )
