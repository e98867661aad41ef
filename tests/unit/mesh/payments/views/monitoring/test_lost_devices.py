"""Reconstruction of a lost device's transactions from wristband records and other logs."""

from functools import partial

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.wristband_record import RECORD_BYTES
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.formats.acknowledgement_batch import batch_of_one, sign_acknowledgement_batch
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.monitoring.lost_devices import (
    EntryLocation,
    OperationTotal,
    RecoveryView,
    UnverifiedRecord,
)
from mesh.payments.views.wristbands.gaps import (
    BLANK_WRISTBAND,
    Gap,
    KnownRecord,
    balance_last_seen,
    gap_ending_at,
    known_record,
)
from tests.support.factory import LogWriter, Venue, Wristband, seal
from tests.support.rules import make_wristbands_view

pytestmark = pytest.mark.proves("B6")
VENUE = Venue("Lost disks")
LOST = VENUE.device("bar", Role.READER)
OTHER = VENUE.device("other bar", Role.READER)
TILL = VENUE.device("till", Role.READER, Role.TILL)
GATEWAY = VENUE.device("gateway", Role.GATEWAY)
SETTLEMENT = VENUE.device("settlement", Role.SETTLEMENT)


class Scenario:
    """A wristband with 50.00, and the logs of a lost bar, another bar and a till."""

    def __init__(self):
        self.lost, self.other, self.till = LogWriter(LOST), LogWriter(OTHER), LogWriter(TILL)
        self.band = Wristband(VENUE, 1)
        self.band.issue(self.till, 5000)

    def recover(self, *more, stored=(0,), of=LOST, statements=()):
        """Build the report from the `stored` seqs of the lost bar's log and all entries of the other logs."""
        parts = [(self.lost, stored), *((log, range(len(log.entries))) for log in (self.other, self.till, *more))]
        wristbands, devices = make_wristbands_view(), DevicesView(VENUE.root)
        view = RecoveryView(wristbands, devices, VENUE.root)
        for log, seqs in parts:
            genesis = parse_genesis(log.entries[0], VENUE.root)
            wristbands.open_log(log.log_id, genesis)
            view.open_log(log.log_id, genesis)
            for seq in seqs:
                batch = validate_batch(log.log_id, [log.entries[seq]])
                if genesis.lane is Lane.MONEY:
                    wristbands.fold(batch)
                view.fold(batch)
        for statement in statements:
            wristbands.revoke(parse_revocation(statement, VENUE.root))
        return view.recover({of.certificate.serial})


@pytest.fixture
def scenario():
    return Scenario()


def child_of(parent, seq, balance, spent):
    return KnownRecord(b"x" * 16, seq, balance, spent, parent.hash[:8])


def amounts(report):
    return [(write.gap.spent_minor, write.gap.credited_minor) for write in report.shown]


# -- Witnessed records -------------------------------------------------------------------------------------------------


def test_lost_sale_is_recovered_from_a_witnessed_record(scenario):
    scenario.band.sell(scenario.lost, 650)
    scenario.band.sell(scenario.other, 300)
    report = scenario.recover()
    (write,) = report.shown
    assert (write.card, write.gap, write.writer) == (scenario.band.card, Gap(2, 2, 650, 0), LOST.certificate.serial)
    assert write.shown_in == EntryLocation(scenario.other.log_id, 1)
    assert (report.held, report.together, report.perhaps, report.hearsay, report.given_up) == ((), (), (), (), ())
    assert scenario.recover(stored=(0, 1)).shown == ()


def test_lost_top_up_is_recovered_as_a_credit(scenario):
    scenario.band.sell(scenario.other, 300)
    report = scenario.recover(of=TILL)
    assert report.shown == (), "its log is stored"
    second = LogWriter(TILL, number=1)
    scenario.band.top_up(second, 2000)
    scenario.band.sell(scenario.other, 100)
    assert amounts(scenario.recover(of=TILL)) == [(0, 2000)]


def test_several_lost_taps_in_a_row_are_reported_together(scenario):
    for amount in (650, 200):
        scenario.band.sell(scenario.lost, amount)
    scenario.band.sell(scenario.other, 300)
    report = scenario.recover()
    assert report.shown == ()
    assert [write.gap for write in report.together] == [Gap(2, 3, 850, 0)]


def test_gap_before_another_readers_record_is_uncertain(scenario):
    scenario.band.sell(scenario.lost, 650)
    scenario.band.sell(LogWriter(OTHER, number=1), 200)
    scenario.band.sell(scenario.other, 300)
    report = scenario.recover()
    assert (report.shown, report.together) == ((), ())
    assert [write.gap for write in report.perhaps] == [Gap(2, 3, 850, 0)]


@pytest.mark.parametrize("forger", ["a bit", "another key", "a short seal"])
def test_record_without_the_lost_devices_signature_is_unverified(scenario, forger):
    scenario.band.sell(scenario.lost, 650)
    record = scenario.band.record
    sealed = scenario.band.sealed
    scenario.band.sealed = {
        "a bit": sealed[:-1] + bytes([sealed[-1] ^ 1]),
        "another key": seal(OTHER, record),
        "a short seal": sealed[: RECORD_BYTES + 8],
    }[forger]
    scenario.band.sell(scenario.other, 300)
    report = scenario.recover()
    assert (report.shown, report.together, report.perhaps) == ((), (), ())
    assert report.hearsay == (UnverifiedRecord(scenario.band.card, EntryLocation(scenario.other.log_id, 1)),)


def test_mac_record_is_unverified_but_has_an_amount(scenario):
    scenario.band = Wristband(VENUE, 2, mac_key=b"k" * 16)
    scenario.band.issue(scenario.till, 5000)
    scenario.band.sell(scenario.lost, 650)
    scenario.band.sell(scenario.other, 300)
    report = scenario.recover()
    assert (report.shown, report.together, report.perhaps, report.given_up) == ((), (), (), ())
    assert report.hearsay == (
        UnverifiedRecord(scenario.band.card, EntryLocation(scenario.other.log_id, 1), Gap(2, 2, 650, 0)),
    )
    assert scenario.recover(stored=(0, 1)).hearsay == ()


def test_one_valid_signature_verifies_a_record(scenario):
    scenario.band.sell(scenario.lost, 650)
    clone = scenario.band.clone()
    clone.sealed = clone.sealed[:-1] + bytes([clone.sealed[-1] ^ 1])
    clone.sell(scenario.other, 100)
    scenario.band.sell(scenario.other, 300)
    report = scenario.recover()
    assert amounts(report) == [(650, 0)]
    assert report.shown[0].shown_in.seq == 2
    assert report.hearsay == ()


def test_aborted_write_is_not_missing(scenario):
    tap = scenario.band.sell(scenario.lost, 650)
    scenario.band.sell(scenario.other, 300)
    later = LogWriter(LOST, number=1)
    later.abort(tap.tap_id, tap.written)
    stranger = LogWriter(OTHER, number=1)
    stranger.abort(tap.tap_id, tap.written)
    assert amounts(scenario.recover(stranger)) == [(650, 0)], "nobody else can abort it"
    report = scenario.recover(later)
    assert report.shown == ()
    assert [write.gap for write in report.given_up] == [Gap(2, 2, 650, 0)]


def test_cloned_wristband_has_amounts_only_for_single_write_gaps(scenario):
    clone = scenario.band.clone()
    clone.sell(scenario.other, 100)
    scenario.band.sell(scenario.lost, 650)
    scenario.band.sell(scenario.other, 300)
    assert amounts(scenario.recover()) == [(650, 0)]
    clone.sell(scenario.lost, 10)
    clone.sell(scenario.lost, 20)
    clone.sell(scenario.other, 30)
    (unclear,) = [write for write in scenario.recover().shown if write.gap.spent_minor is None]
    assert unclear.gap == Gap(4, 4, None, None)


def test_inconsistent_record_has_no_amount():
    before = KnownRecord(b"b" * 16, 3, 1000, 500, b"p" * 8)
    child = partial(child_of, before)
    assert gap_ending_at(child(4, 700, 800), [before]) == Gap(4, 4, 300, 0)
    assert gap_ending_at(child(4, 1300, 500), [before]) == Gap(4, 4, 0, 300)
    for wrong in (child(4, 900, 400), child(4, 500, 700), child(4, 1000, 700)):
        assert gap_ending_at(wrong, [before]) == Gap(4, 4, None, None)
    assert gap_ending_at(child(6, 1000, 700), [before]) == Gap(4, 6, 200, 200)
    assert gap_ending_at(child_of(BLANK_WRISTBAND, 4, 700, 800), [before]) == Gap(4, 4, None, None)
    assert gap_ending_at(child(2, 50, 70), []) == Gap(1, 2, 70, 120)
    assert gap_ending_at(child(0, 50, 70), []) == Gap(0, 0, None, None)
    twins = [before, before._replace(hash=b"c" * 16)]
    assert gap_ending_at(child(4, 700, 800), twins) == Gap(4, 4, 300, 0)
    assert gap_ending_at(child(6, 700, 800), twins) == Gap(6, 6, None, None)


def test_limit_renewal_hides_the_amount_of_a_long_gap_only():
    before = KnownRecord(b"b" * 16, 3, 1000, 500, b"p" * 8)
    write = child_of(before, 4, 700, 300)._replace(allowance_seq=3)
    assert gap_ending_at(write, [before]) == Gap(4, 4, 300, 0)
    several = child_of(before, 6, 700, 600)._replace(allowance_seq=4)
    assert gap_ending_at(several, [before]) == Gap(6, 6, None, None)


def test_last_seen_balance_comes_from_the_newest_record():
    old, new = KnownRecord(b"a" * 16, 1, 900, 0, bytes(8)), KnownRecord(b"b" * 16, 2, 300, 600, b"a" * 8)
    assert [balance_last_seen(known) for known in ([], [old], [new, old])] == [0, 900, 300]


def test_known_record_is_named_by_sixteen_bytes_of_its_hash(scenario):
    first = known_record(scenario.band.record)
    scenario.band.sell(scenario.other, 300)
    assert known_record(scenario.band.record).parent == first.hash[:8]
    assert (len(first.hash), first.seq, first.balance, first.spent) == (16, 1, 5000, 0)


# -- Stored taps -------------------------------------------------------------------------------------------------------


def test_stored_and_invalid_taps_are_summed(scenario):
    taps = [scenario.band.sell(scenario.lost, amount) for amount in (650, 200)]
    scenario.lost.abort(taps[1].tap_id, taps[1].written)
    report = scenario.recover(stored=range(4))
    assert report.held == (OperationTotal(Operation.SALE, 2, 850),)
    assert report.not_counted == (OperationTotal(Operation.SALE, 1, 200),)
    assert [(log.entries, log.known_entries, log.missing) for log in report.logs] == [(4, 4, 0)]
    (log,) = report.logs
    assert log.last_time_ms - log.first_time_ms == 3000


def test_revocation_cutoff_reveals_missing_entries(scenario):
    for amount in (650, 200):
        scenario.band.sell(scenario.lost, amount)
    scenario.band.sell(scenario.other, 300)
    statement = VENUE.revocation(LOST, (scenario.lost, 2))
    report = scenario.recover(stored=(0, 1), statements=[statement])
    assert report.revoked == {LOST.certificate.serial}
    assert [(log.entries, log.missing) for log in report.logs] == [(2, 1)]
    assert amounts(report) == [(200, 0)]
    assert scenario.recover(stored=(0, 1)).revoked == frozenset()


# -- Missing entries ---------------------------------------------------------------------------------------------------


def test_only_the_same_devices_later_log_reveals_a_logs_length(scenario):
    for amount in (650, 200, 100):
        scenario.band.sell(scenario.lost, amount)
    later = LogWriter(LOST, number=1, known=[scenario.lost])
    liar = LogWriter(OTHER, number=1, known=[scenario.lost])
    assert [log.missing for log in scenario.recover(liar, stored=(0, 2)).logs] == [1], (
        "the gap before seq 2, and no more"
    )
    missing = {log.log_id: log.missing for log in scenario.recover(later, stored=(0, 2)).logs}
    assert missing == {scenario.lost.log_id: 2, later.log_id: 0}


def test_entirely_missing_log_is_reported(scenario):
    gone = LogWriter(LOST, number=7)
    gone.abort(bytes(16), bytes(42))
    later = LogWriter(LOST, number=8, known=[gone])
    (log,) = [log for log in scenario.recover(later).logs if log.log_id == gone.log_id]
    assert (log.lane, log.entries, log.known_entries, log.missing_sales_minor) == (None, 0, 2, None)


@pytest.fixture(params=[Kind.RECEIPT, Kind.ACK_BATCH])
def acknowledge(request):
    return partial(acknowledgement_log, request.param)


def acknowledgement_log(kind, log, sum_minor, *, by=SETTLEMENT, count=None):
    """Return a gateway's control log with an acknowledgement of all of `log`."""
    ack = Acknowledgement(
        log_id=log.log_id,
        head_seq=log.head_seq,
        head_id=log.head_id,
        count=log.head_seq + 1 if count is None else count,
        sum_minor=sum_minor,
        verified_up_to=log.head_seq + 1,
        set_aside_count=0,
        set_aside=(),
        store_epoch=bytes(16),
        certificate=by.certificate.der,
    )
    control = LogWriter(GATEWAY, Lane.CONTROL, number=1)
    if kind == Kind.RECEIPT:
        control.append(kind, sign_acknowledgement(by.sign, ack))
    else:
        control.append(kind, sign_acknowledgement_batch(by.sign, batch_of_one(ack)))
    return control


def test_acknowledgement_gives_the_sum_of_missing_sales(scenario, acknowledge):
    for amount in (650, 200, 100):
        scenario.band.sell(scenario.lost, amount)
    (log,) = scenario.recover(acknowledge(scenario.lost, 950), stored=(0, 1)).logs
    assert (log.missing, log.missing_sales_minor) == (2, 300)
    (whole,) = scenario.recover(acknowledge(scenario.lost, 950), stored=range(4)).logs
    assert (whole.missing, whole.missing_sales_minor) == (0, None)
    (forked,) = scenario.recover(acknowledge(scenario.lost, 950, count=9), stored=(0, 1)).logs
    assert (forked.missing, forked.missing_sales_minor) == (2, None)


def test_untrusted_acknowledgement_is_ignored(scenario, acknowledge):
    for amount in (650, 200):
        scenario.band.sell(scenario.lost, amount)
    (log,) = scenario.recover(acknowledge(scenario.lost, 850, by=OTHER), stored=(0, 1)).logs
    assert log.missing == 0
    (log,) = scenario.recover(
        acknowledge(scenario.lost, 850), stored=(0, 1), statements=[VENUE.revocation(SETTLEMENT)]
    ).logs
    assert log.missing == 0


# -- Untraceable sales -------------------------------------------------------------------------------------------------


def test_unseen_sales_are_bounded_by_balances_except_for_tills(scenario):
    scenario.band.sell(scenario.other, 300)
    scenario.band.sell(scenario.lost, 4000)
    assert scenario.recover().unseen_sales_minor_max == 4700
    assert scenario.recover(of=TILL).unseen_sales_minor_max is None


def test_unknown_device_has_an_empty_report():
    report = Scenario().recover(of=VENUE.device("never on", Role.READER))
    assert (report.devices, report.logs, report.held, report.shown, report.unseen_sales_minor_max) == (
        (),
        (),
        (),
        (),
        None,
    )
