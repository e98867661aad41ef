"""Offline limits follow the account: no copy of a wristband gets them anew."""

from contextlib import closing

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.wristband_record import RECORD_BYTES
from tests.support.register.checkout import CAP_MINOR, greens
from tests.support.register.partitions import Site

CEILING_MINOR = 3 * CAP_MINOR


@pytest.fixture
def site(tmp_path, request):
    site = Site(tmp_path, velocity_taps_max=1000, **getattr(request, "param", {}))
    site.reader("A"), site.reader("B")
    with closing(site):
        yield site


def copies_with_renewed_counters(site, chip, count):
    """Copy the wristband, with enough settled taps in between that each copy could descend from the previous one."""
    copies, online = [], site.readers[0]
    for _ in range(count):
        copies.append(chip.clone())
        for _ in range(6):
            assert online.pay(chip, 10)
            site.sync()
    return copies


@pytest.mark.proves("S1.5", "S1.9")
def test_copies_taken_at_different_times_share_one_ceiling(site):
    a, b = site.readers
    chip, b.is_online = site.top_up(a, 50_000), False
    copies = copies_with_renewed_counters(site, chip, 3)
    assert sum(b.pay(copy, CAP_MINOR) for copy in copies for _ in range(3)) == CEILING_MINOR


@pytest.mark.parametrize("site", [{"offline_taps_max": 2}], indirect=True)
def test_copies_share_one_tap_limit(site):
    a, b = site.readers
    chip, b.is_online = site.top_up(a, 50_000), False
    assert sum(b.pay(copy, 1) for copy in copies_with_renewed_counters(site, chip, 3) for _ in range(2)) == 2


def test_torn_taps_on_copies_count_before_they_are_finished(site):
    a, b = site.readers
    chip, b.is_online = site.top_up(a, 50_000), False
    copies = copies_with_renewed_counters(site, chip, 5)
    for copy in copies:
        b.sale(CAP_MINOR)
        b.hold(copy, away_after_write=True)
    for copy in copies:
        b.sale(1)
        b.hold(copy)
    assert sum(green.intent.amount_minor for green in greens(b.screens)) == CEILING_MINOR


def test_replacement_inherits_the_unsettled_debits(site):
    a, b = site.readers
    chip, b.is_online = site.top_up(a, 25_000), False
    assert b.pay(chip, CAP_MINOR) and b.pay(chip, CAP_MINOR)
    second, third = site.world.chip(0), site.world.chip(0)
    assert b.reissue(chip, second) == b.reissue(second, third) == 15_000
    assert [b.pay(third, CAP_MINOR) for _ in range(2)] == [CAP_MINOR, 0]
    site.sync(b)
    assert b.pay(third, CAP_MINOR), "settled debits no longer count"


def test_copy_from_a_cut_off_reader_cannot_overdraw_the_account(site):
    """Two taps at B hide the fork from A, to which the copy would otherwise look like a top-up that is on its way."""
    a, b = site.readers
    chip, b.is_online = site.top_up(a, 10_000), False
    copy = chip.clone()
    assert b.pay(copy, 10) and b.pay(copy, 10)
    assert a.pay_out(chip) == 10_000
    site.sync()
    assert not a.pay(copy, CAP_MINOR)


def test_sale_still_counts_after_it_was_voided_aborted_or_corrected(site):
    a, b = site.readers
    chip, b.is_online = site.top_up(a, 50_000), False
    copy = chip.clone()
    assert b.pay(chip, CAP_MINOR)
    b.void_last()
    assert greens(b.hold(chip))
    b.sale(CAP_MINOR)
    (green,) = greens(b.hold(chip))
    b.replica.append(b.log, Kind.ABORT, green.intent.abort_body())
    newest = green.intent.written[:RECORD_BYTES]
    b.ring(Operation.REISSUE, 50_000, newest, chip.card)
    assert greens(b.hold(chip))
    assert b.presented(copy).settlement.unsettled_minor == 3 * CAP_MINOR


def test_top_up_at_a_cut_off_till_is_spent_before_its_entry_arrives(site):
    a, b = site.readers
    chip, b.is_online = site.top_up(a, 1000), False
    assert a.pay(chip, 1000)
    assert b.perform(chip, Operation.TOP_UP, 10_000) and b.pay(chip, 500)
    a.is_online = False
    assert a.pay(chip, CAP_MINOR) and a.pay(chip, 4500)


def test_till_takes_no_top_up_that_the_accounts_unsettled_debits_would_block(site):
    a, b = site.readers
    chip, b.is_online = site.top_up(a, 16_000), False
    assert all(b.pay(chip, CAP_MINOR) for _ in range(3))
    new = site.world.chip(0)
    assert b.reissue(chip, new)
    assert not b.perform(new, Operation.TOP_UP, 1000)


def test_copy_cannot_spend_a_top_up_that_its_till_aborted(site):
    a, b = site.readers
    chip = site.top_up(a, 100)
    untouched = chip.clone()
    a.ring(Operation.TOP_UP, 5000)
    a.hold(chip, away_after_write=True)
    a.cancel()
    a.hold(untouched)
    b.is_online = False
    assert b.pay(chip, 1), "this write is missing at the till, so it might be a top-up"
    assert not a.pay(chip, 4000)
    assert not a.pay(chip, 100) and a.pay(chip, 99), "the logged records show that it was a sale of 1"


def test_untrusted_top_up_is_not_taken_for_one_in_transit(site):
    a, stolen = site.readers
    chip = site.top_up(a, 2000)
    assert stolen.perform(chip, Operation.TOP_UP, 10_000) and a.pay(chip, 1000)
    site.sync()
    a.replica.views.cards.contest(stolen.log.log_id, 1)
    a.is_online = False
    assert not a.pay(chip, 1001) and a.pay(chip, 1000)
