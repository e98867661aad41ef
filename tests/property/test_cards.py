"""The wristband view against its reference model: random histories, and small ones in every arrival order."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.entries.rules import RULES_INITIAL
from mesh.payments.views.wristbands.standing import WristbandStatus
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.wristbands import (
    BARS,
    DEVICES,
    TILL,
    VENUE,
    assert_as_expected,
    balance,
    draw_deliveries,
    evenings,
    every_order,
    expect,
    places,
    reports,
    view_of,
)
from tests.support.replication.network import runs_of


@pytest.mark.proves("M3")
@pytest.mark.proves("S1.15")
@pytest.mark.proves("S1.20")
@given(st.data())
def test_any_evening_in_any_order_comes_to_what_the_rules_say(data: st.DataObject) -> None:
    evening = data.draw(evenings())
    expected = expect(evening.logs, evening.contested)
    arrived = draw_deliveries(evening, data)
    view, reported = view_of(arrived, evening.logs, RULES_INITIAL)
    assert_as_expected(view, expected)
    assert set(expected.conflicts) <= set(reported)
    assert reports(view, arrived) == [], "what is known is no news"


@given(st.data())
def test_two_nodes_that_got_the_evening_in_different_ways_agree_about_everything(data: st.DataObject) -> None:
    evening = data.draw(evenings())
    one, _ = view_of(draw_deliveries(evening, data), evening.logs)
    other, _ = view_of(draw_deliveries(evening, data), evening.logs)
    assert one.refused() == other.refused()
    assert set(one.cards()) == set(other.cards())
    for card in one.cards():
        assert one.account(card).balance_minor == other.account(card).balance_minor
        assert one.conflicts(card) == other.conflicts(card)


# -- Small sets, every order ---------------------------------------------------------------------------------------


def writers(*numbers: int) -> list[LogWriter]:
    return [LogWriter(DEVICES[number]) for number in numbers]


@pytest.mark.proves("S1.18")
@pytest.mark.proves("M4")
def test_wristband_cloned_at_two_bars_is_held_whatever_comes_first() -> None:
    till, one, other = writers(0, 1, 2)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    clone = band.clone()
    band.sell(one, 650)
    clone.sell(other, 400)
    clone.sell(other, 100)
    for view, reported in every_order(till, one, other):
        (conflict,) = view.conflicts(band.card)
        assert places(conflict) == {(one.log_id, 1), (other.log_id, 1)}
        assert (conflict.at_risk_minor, balance(view, band)) == (650, 850)
        # The clone's second sale can reveal the double spend before its first one proves it.
        assert reported in ([band.card], [band.card, band.card])


@pytest.mark.proves("S1.16")
def test_same_tap_id_written_twice_debits_once_and_holds_nobody() -> None:
    till, bar = writers(0, 1)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    restored = band.clone()
    tap = band.sell(bar, 650)
    restored.tap(bar, Operation.SALE, 650, tap_id=tap.tap_id)
    bar.append(Kind.TAP, tap.encode())
    for view, reported in every_order(till, bar):
        assert (balance(view, band), view.conflicts(band.card), reported) == (1350, (), [])
        assert len(view.account(band.card).uncounted) == 2


@pytest.mark.proves("S1.16")
def test_one_tap_id_for_two_different_writes_of_one_device_debits_once() -> None:
    """An intent resumed after a restart is the same purchase, even if the wristband changed in between."""
    till, bar = writers(0, 1)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    tap = band.sell(bar, 650)
    band.top_up(till, 10)
    band.tap(bar, Operation.SALE, 650, tap_id=tap.tap_id)
    for view, reported in every_order(till, bar):
        assert (balance(view, band), view.conflicts(band.card), reported) == (1360, (), [])
        assert len(view.account(band.card).uncounted) == 1


@pytest.mark.proves("S1.16")
def test_same_write_under_two_tap_ids_debits_once() -> None:
    till, bar = writers(0, 1)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    again = band.clone()
    band.tap(bar, Operation.SALE, 650, tap_id=b"1" * 16)
    again.tap(bar, Operation.SALE, 650, tap_id=b"2" * 16)
    for view, _ in every_order(till, bar):
        assert (balance(view, band), view.conflicts(band.card)) == (1350, ())


def test_abort_after_the_tap_undoes_it_and_before_it_does_not() -> None:
    for abort_first, expected in ((False, 2000), (True, 1350)):
        till, bar = writers(0, 1)
        band = Wristband(VENUE, 1)
        band.issue(till, 2000)
        tap = band.propose(bar.device, Operation.SALE, 650)
        if abort_first:
            bar.abort(tap.tap_id, tap.written)
        bar.append(Kind.TAP, tap.encode())
        if not abort_first:
            bar.abort(tap.tap_id, tap.written)
        for view, _ in every_order(till, bar):
            assert balance(view, band) == expected


def test_abort_after_a_restart_counts_only_where_the_new_log_knew_of_the_tap() -> None:
    for knows, expected in ((True, 2000), (False, 1350)):
        till, bar = writers(0, 1)
        band = Wristband(VENUE, 1)
        band.issue(till, 2000)
        tap = band.sell(bar, 650)
        later = LogWriter(bar.device, number=1, known=[bar] if knows else [])
        later.abort(tap.tap_id, tap.written)
        for view, _ in every_order(till, bar, later):
            assert balance(view, band) == expected


def test_nobody_aborts_the_tap_of_another_device() -> None:
    till, bar, other = writers(0, 1, 2)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    tap = band.sell(bar, 650)
    other.abort(tap.tap_id, tap.written)
    knowing = LogWriter(other.device, number=1, known=[bar])
    knowing.abort(tap.tap_id, tap.written)
    for view, _ in every_order(till, bar, other, knowing):
        assert balance(view, band) == 1350


def test_abort_that_undoes_one_of_two_branches_ends_the_conflict() -> None:
    till, bar, other = writers(0, 1, 2)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    clone = band.clone()
    tap = band.sell(bar, 650)
    clone.sell(other, 400)
    bar.abort(tap.tap_id, tap.written)
    for view, _ in every_order(till, bar, other):
        assert (view.conflicts(band.card), balance(view, band)) == ((), 1600)


@pytest.mark.parametrize("amount", range(100, 106))
def test_conflict_that_an_abort_brings_to_light_is_reported_when_the_abort_comes_last(amount: int) -> None:
    """Two taps share an id. Aborting the first makes the second valid, and a clone consumed the same record."""
    till, bar, other = writers(0, 1, 2)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    tap = band.sell(bar, amount)
    clone = band.clone()
    bar.abort(tap.tap_id, tap.written)
    band.tap(bar, Operation.SALE, amount, tap_id=tap.tap_id)
    clone.sell(other, 300)
    for view, reported in every_order(till, bar, other):
        assert len(view.conflicts(band.card)) == 1
        assert reported == [band.card]


@pytest.mark.proves("B2")
def test_forked_log_debits_nobody_from_the_fork_on() -> None:
    till, bar = writers(0, 1)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    band.sell(bar, 100)
    branch = bar.fork()
    band.sell(bar, 200)
    band.clone().sell(branch, 300)
    for view, _ in every_order(till, bar, branch, contested={bar.log_id: 2}):
        assert (balance(view, band), view.conflicts(band.card)) == (1900, ())
        assert len(view.account(band.card).uncounted) == 2


def test_untrusted_abort_has_no_effect() -> None:
    till, bar = writers(0, 1)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    tap = band.sell(bar, 650)
    bar.abort(tap.tap_id, tap.written)
    for view, _ in every_order(till, bar, contested={bar.log_id: 2}):
        assert balance(view, band) == 1350


def test_reader_that_raises_a_balance_and_courier_that_sells_count_for_nothing() -> None:
    till, bar, courier = writers(0, 1, 4)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    band.clone().top_up(bar, 5000)
    band.clone().sell(courier, 10)
    band.clone().sell(till, 10)
    for view, _ in every_order(till, bar, courier):
        assert (balance(view, band), view.conflicts(band.card), len(view.refused())) == (2000, (), 3)


def test_card_wiped_and_issued_again_is_a_conflict_and_both_issues_are_named() -> None:
    (till, bar) = writers(0, 1)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    band.sell(bar, 500)
    band.sealed = b""
    band.issue(till, 300)
    for view, _ in every_order(till, bar):
        (conflict,) = view.conflicts(band.card)
        assert places(conflict) == {(till.log_id, 1), (till.log_id, 2)}
        assert (conflict.at_risk_minor, balance(view, band)) == (500, 1800)


def test_three_copies_put_all_but_the_cheapest_branch_at_risk() -> None:
    till, *bars = writers(0, 1, 2, 3)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    for bar, amount in zip(bars, (300, 200, 700), strict=True):
        band.clone().sell(bar, amount)
    for view, _ in every_order(till, *bars):
        (conflict,) = view.conflicts(band.card)
        assert (conflict.at_risk_minor, balance(view, band)) == (1000, 800)


@pytest.mark.proves("M4")
def test_old_record_and_unknown_sibling_speak_against_a_card_and_ones_own_intent_does_not() -> None:
    till, bar = writers(0, 1)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    issued, clone = band.sealed, band.clone()
    tap = band.sell(bar, 650)
    view, _ = view_of([*runs_of(till, 1), *runs_of(bar, 1)], (till, bar))
    old = hashlib.sha256(issued[:42]).digest()
    standing = view.standing(band.card, old, bytes(8), bytes(16))
    assert standing.consumed_by is not None
    assert (standing.consumed_by.tap_id, standing.status) == (tap.tap_id, WristbandStatus.OPEN)
    assert view.standing(band.card, old, bytes(8), tap.tap_id).consumed_by is None
    clone.sell(LogWriter(BARS[1]), 10)
    copy = view.standing(band.card, hashlib.sha256(clone.sealed[:42]).digest(), old[:8], bytes(16))
    assert copy.sibling is not None
    assert copy.sibling.tap_id == tap.tap_id
    current = view.standing(band.card, hashlib.sha256(band.sealed[:42]).digest(), old[:8], bytes(16))
    assert (current.consumed_by, current.sibling) == (None, None)


def test_control_entries_are_no_money() -> None:
    control = LogWriter(BARS[0], Lane.CONTROL)
    control.append(Kind.RECEIPT, b"")
    view, _ = view_of(runs_of(control, 1), [control])
    assert list(view.cards()) == []


# -- Voids and reissues --------------------------------------------------------------------------------------------


def test_conflict_with_a_void_is_reported_when_the_sale_that_it_names_comes_last() -> None:
    """The void is in a later log that may arrive first. It has no effect until its sale arrives."""
    till, bar, other = writers(0, 1, 2)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    sale = band.sell(bar, 650)
    clone, later = band.clone(), LogWriter(bar.device, number=1, known=[bar])
    band.void(later, sale)
    clone.sell(other, 100)
    for view, reported in every_order(till, bar, later, other):
        (conflict,) = view.conflicts(band.card)
        assert places(conflict) == {(later.log_id, 1), (other.log_id, 1)} and reported == [band.card]
        assert balance(view, band) == 1900


@pytest.mark.proves("S1.20")
def test_lost_wristband_used_after_its_reissue_is_a_conflict_and_the_new_one_is_good() -> None:
    till, bar = writers(0, 1)
    lost, new = Wristband(VENUE, 1), Wristband(VENUE, 2)
    lost.issue(till, 2000)
    new.reissue(till, lost, 2000)
    lost.sell(bar, 650)
    new.sell(bar, 100)
    for view, reported in every_order(till, bar):
        assert reported == [lost.card] and not view.conflicts(new.card)
        assert (balance(view, lost), balance(view, new)) == (-650, 1900)
        assert view.standing(lost.card, bytes(32), bytes(8), bytes(16)).replaced_by is not None
        assert view.standing(new.card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.OPEN


def test_one_account_moved_twice_holds_both_new_wristbands() -> None:
    till, desk = LogWriter(TILL), LogWriter(TILL, number=1)
    lost, *new = (Wristband(VENUE, number) for number in range(3))
    lost.issue(till, 2000)
    new[0].reissue(till, lost, 2000)
    new[1].reissue(desk, lost, 2000)
    for view, _ in every_order(till, desk):
        for band in (lost, *new):
            assert view.standing(band.card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.HELD
            assert {conflict.card for conflict in view.conflicts(band.card)} == {lost.card}


@pytest.mark.proves("S1.20")
def test_another_reissue_does_not_wash_off_that_one_account_was_moved_twice() -> None:
    """Both new wristbands show the full balance, and so would their replacements."""
    till, desk = LogWriter(TILL), LogWriter(TILL, number=1)
    lost, one, other, after_one, after_other = (Wristband(VENUE, number) for number in range(5))
    lost.issue(till, 2000)
    one.reissue(till, lost, 2000)
    other.reissue(desk, lost, 2000)
    after_one.reissue(till, one, 2000)
    after_other.reissue(desk, other, 2000)
    for view, _ in every_order(till, desk):
        for band in (one, other, after_one, after_other):
            assert view.standing(band.card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.HELD
            assert {conflict.card for conflict in view.conflicts(band.card)} == {lost.card}
