"""Reimbursements and reissues give the same result in every arrival order."""

import hashlib
from itertools import permutations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.core.kinds import Kind, Role
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.rules import RULES_DECISIONS, RULES_LATEST
from mesh.payments.entries.tap_body import AbortBody, TapBody
from mesh.payments.entries.wristband_record import RECORD_BYTES
from mesh.payments.views.wristbands.reissues import record_after_reissue
from mesh.payments.views.wristbands.standing import WristbandStatus
from mesh.payments.views.wristbands.view import WristbandsView
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.wristbands import (
    BARS,
    TILL,
    VENUE,
    balance,
    draw_deliveries,
    evenings,
    every_order,
    taps_in,
    view_of,
)
from tests.support.replication.network import runs_of
from tests.support.tiers import examples

DESK = VENUE.device("desk", Role.TILL)


class ClonedWristband:
    """A wristband with EUR 20.00. Its owner spent 1.00 at one bar and a clone spent 2.00 at another."""

    def __init__(self) -> None:
        self.till, self.one, self.other = LogWriter(TILL), LogWriter(BARS[0]), LogWriter(BARS[1])
        self.band, self.new = Wristband(VENUE, 1), Wristband(VENUE, 2)
        self.band.issue(self.till, 2000)
        self.copy = self.band.clone()
        self.own, self.stolen = self.band.sell(self.one, 100), self.copy.sell(self.other, 200)

    def reimburse(self, log: LogWriter, tap: TapBody, amount_minor: int) -> bytes:
        consumed = hashlib.sha256(tap.witness[:RECORD_BYTES]).digest()[:16]
        return log.append(Kind.BORNE, ReimbursementBody(self.band.card, consumed, tap.tap_id, amount_minor).encode())


def is_blocked(view: WristbandsView, band: Wristband) -> bool:
    return view.standing(band.card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.HELD


@pytest.mark.proves("C3")
def test_the_owner_of_a_copied_wristband_gets_all_that_he_did_not_spend() -> None:
    scene = ClonedWristband()
    scene.reimburse(scene.till, scene.stolen, 200)
    scene.new.reissue(scene.till, scene.band, 1900)
    for view, _ in every_order(scene.till, scene.one, scene.other):
        assert (balance(view, scene.band), balance(view, scene.new)) == (0, 1900)
        assert (is_blocked(view, scene.band), is_blocked(view, scene.new)) == (True, False)
        assert [borne.amount_minor for borne in view.account(scene.band.card).borne] == [200]
        assert [conflict.at_risk_minor for conflict in view.conflicts(scene.band.card)] == [200]


def test_reimbursement_is_capped_at_the_clones_spending() -> None:
    scene = ClonedWristband()
    scene.reimburse(scene.till, scene.stolen, 5000)
    scene.copy.sell(scene.other, 50)
    for view, _ in every_order(scene.till, scene.one, scene.other):
        assert balance(view, scene.band) == 2000 - 100


def test_one_of_two_concurrent_reimbursements_applies_in_any_order() -> None:
    scene, desk = ClonedWristband(), LogWriter(DESK)
    entries = {scene.reimburse(scene.till, scene.stolen, 200): 200, scene.reimburse(desk, scene.own, 100): 100}
    worth = entries[min(entries, key=lambda entry: hashlib.sha256(entry).digest())]
    for view, _ in every_order(scene.till, desk, scene.one, scene.other):
        assert balance(view, scene.band) == 1700 + worth


def test_a_guest_who_remembers_after_the_reissue_gets_the_rest_as_well() -> None:
    scene = ClonedWristband()
    scene.new.reissue(scene.till, scene.band, 1700)
    scene.reimburse(scene.till, scene.stolen, 200)
    scene.band.sealed = record_after_reissue(scene.band.sealed)
    scene.new.reissue(scene.till, scene.band, 200)
    for order in permutations([scene.till, scene.one, scene.other]):
        view, _ = view_of([run for log in order for run in runs_of(log, 1)], order)
        assert (balance(view, scene.band), balance(view, scene.new), is_blocked(view, scene.new)) == (0, 1900, False)


def test_aborted_unauthorised_or_unfounded_reimbursement_is_ignored() -> None:
    given_up, by_a_reader, no_double_spend = ClonedWristband(), ClonedWristband(), ClonedWristband()
    identifier = hashlib.sha256(given_up.reimburse(given_up.till, given_up.stolen, 200)).digest()
    given_up.till.append(Kind.ABORT, AbortBody(identifier[:16], identifier).encode())
    by_a_reader.reimburse(by_a_reader.one, by_a_reader.stolen, 200)
    no_double_spend.other = no_double_spend.other.fork(1)
    no_double_spend.reimburse(no_double_spend.till, no_double_spend.own, 100)
    for scene, left in ((given_up, 1700), (by_a_reader, 1700), (no_double_spend, 1900)):
        for view, _ in every_order(scene.till, scene.one, scene.other):
            assert balance(view, scene.band) == left


@pytest.mark.parametrize(("rules", "left"), [(RULES_LATEST, 1700), (RULES_DECISIONS, 1690)])
def test_reimbursement_of_a_clones_later_tap_counts_from_rules_4(rules: int, left: int) -> None:
    scene = ClonedWristband()
    scene.reimburse(scene.till, scene.copy.sell(scene.other, 10), 10)
    for view, _ in every_order(scene.till, scene.one, scene.other, rules=rules):
        assert balance(view, scene.band) == left


def test_clone_of_a_clone_is_reimbursed_once() -> None:
    """The second double spend is on the branch that the first reimbursement already covers."""
    scene, third = ClonedWristband(), LogWriter(BARS[2])
    again = scene.copy.clone()
    stolen = scene.copy.sell(scene.other, 30), again.sell(third, 40)
    scene.reimburse(scene.till, scene.stolen, 5000)
    scene.reimburse(scene.till, stolen[1], 5000)
    logs = [scene.till, scene.one, scene.other, third]
    for order in permutations(logs):
        view, _ = view_of([run for log in order for run in runs_of(log, 1)], logs)
        assert balance(view, scene.band) == 2000 - 100


@pytest.mark.proves("S1.20")
def test_account_reissued_from_two_records_is_blocked() -> None:
    """One till missed the last sale and neither knew of the other, so no record was consumed twice."""
    till, desk, bar = LogWriter(TILL), LogWriter(DESK), LogWriter(BARS[0])
    lost, one, other, after = (Wristband(VENUE, number) for number in range(4))
    lost.issue(till, 2000)
    one.reissue(till, lost, 2000)
    lost.sell(bar, 500)
    other.reissue(desk, lost, 1500)
    after.reissue(desk, other, 1500)
    for view, _ in every_order(till, desk, bar):
        assert [is_blocked(view, band) for band in (one, other, after)] == [True, True, True]


def test_what_turns_up_after_a_reissue_follows_and_holds_nobody() -> None:
    till, cut_off = LogWriter(TILL), LogWriter(DESK)
    lost, new = Wristband(VENUE, 1), Wristband(VENUE, 2)
    lost.issue(till, 1000)
    lost.top_up(cut_off, 5000)
    known = lost.sealed
    new.reissue(till, lost, 1000)
    lost.sealed = record_after_reissue(known)
    new.reissue(till, lost, 5000)
    for view, _ in every_order(till, cut_off):
        assert (balance(view, lost), balance(view, new), is_blocked(view, new)) == (0, 6000, False)


@pytest.mark.full
@settings(max_examples=examples(40))
@given(st.data())
def test_nodes_agree_on_arbitrary_reimbursements(data: st.DataObject) -> None:
    """Any device may claim any tap, including forked, aborted, undisputed and already claimed ones."""
    evening = data.draw(evenings())
    taps = [tap for log in evening.logs for entry in log.entries[1:] for tap in taps_in(entry, log)]
    for tap in data.draw(st.lists(st.sampled_from(taps), max_size=4)) if taps else []:
        by = data.draw(st.sampled_from(evening.logs))
        body = ReimbursementBody(tap.card, tap.consumed, tap.tap_id, data.draw(st.integers(1, 2000)))
        by.append(Kind.BORNE, body.encode())
    one, _ = view_of(draw_deliveries(evening, data), evening.logs)
    other, _ = view_of(draw_deliveries(evening, data), evening.logs)
    for card in one.cards():
        account = one.account(card)
        spent_twice = {branches.consumed for branches in account.conflicts}
        assert account.balance_minor == other.account(card).balance_minor
        assert {borne.entry_id for borne in account.borne} == {borne.entry_id for borne in other.account(card).borne}
        assert len(account.borne) <= len(spent_twice)
        taken = sum(tap.amount_minor for tap in account.counted if tap.delta_minor < 0)
        assert 0 <= sum(borne.amount_minor for borne in account.borne) <= taken
