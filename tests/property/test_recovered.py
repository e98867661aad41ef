"""Recovery after disk loss, compared with an oracle that knows every tap.

An honest history loses log suffixes, inner ranges or whole logs. Recovery must be exact for each wristband that was
seen again, and must infer nothing else.
"""

from dataclasses import dataclass
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.chain import EntryBatch, parse_genesis, validate_batch
from mesh.core.kinds import Operation, Role
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.monitoring.lost_devices import RecoveryView
from mesh.payments.views.wristbands.view import WristbandsView
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import make_wristbands_view

VENUE: Final = Venue("Recovered")
LOST: Final = VENUE.device("bar", Role.READER)
OTHERS: Final = (VENUE.device("other bar", Role.READER), VENUE.device("till", Role.READER, Role.TILL))
DEVICES: Final = (LOST, *OTHERS)
TILL: Final = 2


@dataclass(frozen=True)
class ActualTap:
    """The ground truth of one tap."""

    card: bytes
    write: int
    device: int
    seq: int
    spent: int
    credited: int


@dataclass
class Evening:
    logs: list[LogWriter]
    taps: list[ActualTap]


@st.composite
def evenings(draw: st.DrawFn) -> Evening:
    logs = [LogWriter(device) for device in DEVICES]
    bands = [Wristband(VENUE, number) for number in range(draw(st.integers(1, 3)))]
    taps: list[ActualTap] = []

    def happened(band: Wristband, device: int, spent: int, credited: int) -> None:
        assert band.record is not None
        taps.append(ActualTap(band.card, band.record.seq, device, logs[device].head_seq, spent, credited))

    for band in bands:
        band.issue(logs[TILL], 5000)
        happened(band, TILL, 0, 5000)
    steps = st.tuples(st.sampled_from(bands), st.integers(0, 2), st.booleans(), st.integers(0, 90))
    for band, device, raises, amount in draw(st.lists(steps, max_size=25)):
        if raises and device == TILL:
            band.top_up(logs[TILL], amount)
            happened(band, device, 0, amount)
        else:
            band.sell(logs[device], amount)
            happened(band, device, amount, 0)
    return Evening(logs, taps)


def surviving_batches(evening: Evening, lost: set[tuple[int, int]]) -> list[EntryBatch]:
    """Return the surviving entries, one per batch."""
    return [
        validate_batch(log.log_id, [entry])
        for device, log in enumerate(evening.logs)
        for seq, entry in enumerate(log.entries)
        if (device, seq) not in lost
    ]


def all_shown(view):
    """Return every gap that ends in a record signed by any device, ordered by wristband and seq."""
    return view._find_gaps(frozenset())[0]


def view_of(evening: Evening, runs: list[EntryBatch], cards: WristbandsView | None = None) -> RecoveryView:
    """Build a recovery view. Pass `cards` to inspect the underlying wristband view too."""
    cards, devices = cards or make_wristbands_view(), DevicesView(VENUE.root)
    view = RecoveryView(cards, devices, VENUE.root)
    for log in evening.logs:
        genesis = parse_genesis(log.entries[0], VENUE.root)
        cards.open_log(log.log_id, genesis)
        view.open_log(log.log_id, genesis)
    for run in runs:
        cards.fold(run)
        view.fold(run)
    return view


def losses(data: st.DataObject, evening: Evening) -> set[tuple[int, int]]:
    """Choose entries to lose: any taps of the lost device, and sometimes a few of other devices."""
    places = [(tap.device, tap.seq) for tap in evening.taps]
    own = [place for place in places if place[0] == 0]
    gone = set(data.draw(st.lists(st.sampled_from(own), unique=True))) if own else set()
    if data.draw(st.booleans()):
        gone |= set(data.draw(st.lists(st.sampled_from(places), unique=True, max_size=5)))
    return gone


@pytest.mark.proves("B6")
@given(data=st.data())
def test_recovery_is_exact_for_wristbands_that_are_seen_again(data: st.DataObject) -> None:
    evening = data.draw(evenings())
    lost = losses(data, evening)
    view = view_of(evening, surviving_batches(evening, lost))
    shown = all_shown(view)
    told = {(one.card, write) for one in shown for write in range(one.gap.first_seq, one.gap.last_seq + 1)}
    assert len(told) == sum(one.gap.writes for one in shown), "no write is told of twice"
    for card in {tap.card for tap in evening.taps}:
        taps = [tap for tap in evening.taps if tap.card == card]
        held = [tap for tap in taps if (tap.device, tap.seq) not in lost]
        gone_below = [tap for tap in taps if tap not in held and any(tap.write < seen.write for seen in held)]
        assert {(card, tap.write) for tap in gone_below} == {place for place in told if place[0] == card}
        gaps = [one.gap for one in shown if one.card == card]
        assert sum(tap.spent for tap in gone_below) == sum(gap.spent_minor or 0 for gap in gaps)
        assert sum(tap.credited for tap in gone_below) == sum(gap.credited_minor or 0 for gap in gaps)
        assert all(gap.spent_minor is not None for gap in gaps)


@pytest.mark.proves("B6")
@given(data=st.data())
def test_each_write_that_a_wristband_shows_alone_has_its_writer_and_its_amount(data: st.DataObject) -> None:
    evening = data.draw(evenings())
    lost = losses(data, evening)
    left = view_of(evening, surviving_batches(evening, lost)).recover({LOST.certificate.serial})
    truth = {(tap.card, tap.write): tap for tap in evening.taps}
    for one in left.shown:
        tap = truth[one.card, one.gap.last_seq]
        assert (tap.device, tap.spent, tap.credited) == (0, one.gap.spent_minor, one.gap.credited_minor)
        assert (tap.device, tap.seq) in lost
    assert all(truth[one.card, one.gap.last_seq].device == 0 for one in left.together)
    assert all(truth[one.card, one.gap.last_seq].device != 0 for one in left.perhaps)
    own = [tap for tap in evening.taps if tap.device == 0 and (0, tap.seq) not in lost]
    assert [tuple(held) for held in left.held] == (
        [(Operation.SALE, len(own), sum(tap.spent for tap in own))] if own else []
    )


@pytest.mark.proves("B6")
@given(data=st.data())
def test_sales_that_nobody_can_tell_of_are_within_the_bound(data: st.DataObject) -> None:
    """If only the lost device's entries are missing, the last seen balances bound its unknown sales."""
    evening = data.draw(evenings())
    lost = {place for place in losses(data, evening) if place[0] == 0}
    view = view_of(evening, surviving_batches(evening, lost))
    left = view.recover({LOST.certificate.serial})
    told = {(one.card, w) for one in all_shown(view) for w in range(one.gap.first_seq, one.gap.last_seq + 1)}
    unseen = [tap for tap in evening.taps if (tap.device, tap.seq) in lost and (tap.card, tap.write) not in told]
    assert left.unseen_sales_minor_max is not None
    assert sum(tap.spent for tap in unseen) <= left.unseen_sales_minor_max


@pytest.mark.proves("B6")
@given(data=st.data())
def test_order_in_which_entries_came_back_makes_no_difference(data: st.DataObject) -> None:
    evening = data.draw(evenings())
    runs = surviving_batches(evening, losses(data, evening))
    serials = {LOST.certificate.serial}
    again = data.draw(st.permutations([*runs, *data.draw(st.lists(st.sampled_from(runs), max_size=5))]))
    one, other = view_of(evening, runs), view_of(evening, again)
    assert one.recover(serials) == other.recover(serials)
    assert all_shown(one) == all_shown(other)


@pytest.mark.proves("B6", "S1.20")
@given(data=st.data())
def test_gaps_explain_the_account_difference_and_block_nobody(data: st.DataObject) -> None:
    """The account covers only signed entries. Adding the gaps gives the wristband's last seen balance."""
    evening = data.draw(evenings())
    lost = losses(data, evening)
    cards = make_wristbands_view()
    shown = all_shown(view_of(evening, surviving_batches(evening, lost), cards))
    assert cards.all_conflicts() == []
    for card in cards.cards():
        taps = [tap for tap in evening.taps if tap.card == card]
        last = max(tap.write for tap in taps if (tap.device, tap.seq) not in lost)
        truth = sum(tap.credited - tap.spent for tap in taps if tap.write <= last)
        gaps = [one.gap for one in shown if one.card == card]
        holes = sum((gap.credited_minor or 0) - (gap.spent_minor or 0) for gap in gaps)
        assert cards.account(card).balance_minor + holes == truth
