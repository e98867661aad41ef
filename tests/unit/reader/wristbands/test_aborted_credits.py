"""A cancelled credit stops restricting a guest, as far as the bound of `tapmesh exposure` allows (spec/check.md)."""

import random
from contextlib import closing
from itertools import permutations

import pytest

from mesh.core.kinds import Operation, Role
from mesh.office.planning.exposure import CloneThreat
from mesh.payments.entries.rules import RULES_LATEST
from reader.wristbands import account_usage
from tests.support.register.checkout import CAP_MINOR
from tests.support.register.partitions import Site
from tests.support.tiers import seed_sweep

CEILING_MINOR = 20_00
ON_BOTH_CHIPS = pytest.mark.parametrize("is_small", [False, True])


@pytest.fixture
def site(tmp_path, request):
    rules = getattr(request, "param", RULES_LATEST)
    with closing(Site(tmp_path, rules=rules, offline_ceiling_minor=CEILING_MINOR, velocity_taps_max=1000)) as site:
        yield site


def cancel_credit(till, chip, operation=Operation.TOP_UP):
    """Have a torn credit aborted, and its money returned. Return a copy that shows it."""
    copy = chip.clone()
    till.ring(operation, 40_00)
    till.hold(copy, away_after_write=True)
    till.cancel()
    till.not_served()
    if till.stored:  # Only a wristband without it ends any other credit than a top-up.
        till.hold(chip.clone())
    till.tick()
    return copy


def cut_off(*readers):
    for reader in readers:
        reader.is_online = False


def exposure_minor(site):
    """Return the bound for two partitions, unless both have a torn top-up open at once (`test_exposure_search`)."""
    threat = CloneThreat(site.world.terms.limits, CAP_MINOR, None, wristbands=1, noticed_s=3600, pace_s=1)
    return threat.overdrafts_minor(1)


# -- Honest guests -----------------------------------------------------------------------------------------------------


@ON_BOTH_CHIPS
@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.REFUND])
@pytest.mark.parametrize("has_bought", [True, False])
def test_later_top_up_is_spent_at_a_cut_off_bar(site, is_small, operation, has_bought):
    till, bar = site.reader("till"), site.reader("bar", Role.READER)
    chip = site.top_up(till, 2_00, is_small=is_small)
    cancel_credit(till, chip, operation)
    assert not has_bought or till.pay(chip, 1_00)
    site.sync()
    assert bar.view.has_aborted_credit(chip.card)
    cut_off(bar)
    assert till.perform(chip, Operation.TOP_UP, 50_00)
    assert [bar.pay(chip, 6_00) for _ in range(3)] == [6_00] * 3


def test_first_top_up_is_repeated_and_spent_at_a_cut_off_bar(site):
    till, bar, chip = site.reader("till"), site.reader("bar", Role.READER), site.world.chip(0)
    cancel_credit(till, chip)
    site.sync()
    assert bar.view.has_aborted_credit(chip.card)
    cut_off(bar)
    assert till.perform(chip, Operation.TOP_UP, 50_00)
    assert bar.pay(chip, 6_00) and bar.pay(chip, 6_00)


def test_missing_sales_do_not_bring_the_restriction_back(site):
    till, bar, beach = site.reader("till"), site.reader("bar", Role.READER), site.reader("beach", Role.READER)
    chip = site.top_up(till, 4_00)
    cancel_credit(till, chip)
    cut_off(beach)
    assert beach.pay(chip, 1_00) and beach.pay(chip, 1_00) and till.pay(chip, 1_00)
    site.sync()
    cut_off(bar)
    assert till.perform(chip, Operation.TOP_UP, 50_00)
    assert bar.pay(chip, 9_00)


# -- Copies ------------------------------------------------------------------------------------------------------------


@ON_BOTH_CHIPS
@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.REFUND])
def test_cancelled_credit_is_not_spent_even_after_a_real_top_up(site, is_small, operation):
    till, bar = site.reader("till"), site.reader("bar", Role.READER)
    copy = cancel_credit(till, site.top_up(till, 1_00, is_small=is_small), operation)
    site.sync()
    cut_off(bar)
    assert not bar.pay(copy.clone(), 1_01)
    assert till.perform(copy, Operation.TOP_UP, 2_00)
    assert not bar.pay(copy, 3_01)


@ON_BOTH_CHIPS
def test_cancelled_credit_is_not_spent_from_the_middle_of_a_gap(site, is_small):
    """After three top-ups, neither record on the copy has the cancelled one as its parent."""
    till, bar = site.reader("till"), site.reader("bar", Role.READER)
    copy = cancel_credit(till, site.top_up(till, 1_00, is_small=is_small))
    site.sync()
    cut_off(bar)
    assert all(till.perform(copy, Operation.TOP_UP, 1_00) for _ in range(3))
    assert not bar.pay(copy, 4_01)


@pytest.mark.parametrize(("is_relaxed", "loss_minor"), [(False, 20_00), (True, 39_98)])
def test_accepting_any_gap_would_exceed_the_exposure(site, monkeypatch, is_relaxed, loss_minor):
    """A valid tap has consumed the same record, and the copy's counters fit that history."""
    if is_relaxed:
        monkeypatch.setattr(account_usage, "_may_show_aborted_credit", lambda *arguments: False)
    till, bar = site.reader("till"), site.reader("bar", Role.READER)
    chip = site.top_up(till, 1)
    cut_off(till, bar)
    copy = cancel_credit(till, chip)
    taken_minor = till.pay(chip, 1) + bar.pay(copy, 1) + bar.pay(copy, 1)
    taken_minor += bar.pay(copy.clone(), 19_98) + till.pay(copy, 19_98)
    assert taken_minor - 1 == loss_minor
    assert (loss_minor > exposure_minor(site)) == is_relaxed


@pytest.mark.parametrize(("is_relaxed", "loss_minor"), [(False, 19_00), (True, 38_00)])
def test_accepting_another_tills_top_up_would_exceed_the_exposure(site, monkeypatch, is_relaxed, loss_minor):
    """The second till sees what an honest guest would show: a cancelled top-up, three sales and another top-up."""
    if is_relaxed:
        monkeypatch.setattr(account_usage, "_is_written_by", lambda *arguments: True)
    first, second = site.reader("first"), site.reader("second")
    chip = site.top_up(first, 3)
    cut_off(first, second)
    taken_minor = first.pay(cancel_credit(second, chip), 19_00)
    taken_minor += sum(second.pay(chip, 1) for _ in range(3))
    taken_minor += second.pay(cancel_credit(first, chip), 19_00)
    assert taken_minor - 3 == loss_minor
    assert (loss_minor > exposure_minor(site)) == is_relaxed


@pytest.mark.parametrize("seed", seed_sweep(range(400), quick=2, in_ci=10))
def test_copies_with_cancelled_credits_take_at_most_the_exposure(site, seed):
    """Two zones, each with a till and a bar in sync, are cut off at some time. The thief keeps every record."""
    rng = random.Random(seed)
    zones = [(site.reader(f"till {name}"), site.reader(f"bar {name}", Role.READER)) for name in "AB"]
    paid_minor, taken_minor = rng.choice([1, 5, 5, 3_00]), 0
    copies = [site.top_up(zones[0][0], paid_minor, is_small=rng.random() < 0.5)]

    def sync():
        if zones[0][0].is_online:
            site.sync()
        for zone in zones:
            for reader, other in permutations(zone):
                reader.tick()
                other.replica.pull(reader.replica)

    connected_steps = rng.choice([0, 0, 2, 4])
    for step in range(connected_steps + rng.randint(2, 8)):
        if step == connected_steps:
            cut_off(*site.readers)
        (till, bar), chip = rng.choice(zones), rng.choice([*copies, copies[-1], copies[-1]]).clone()
        match rng.choice(["cancel", "cancel", "top up", "buy", "buy", "spree"]):
            case "cancel":
                chip = cancel_credit(till, chip, rng.choice([Operation.TOP_UP, Operation.REFUND]))
            case "top up":
                paid_minor += till.perform(chip, Operation.TOP_UP, rng.choice([1, 1_00]))
            case "buy":
                taken_minor += sum(bar.pay(chip, 1) for _ in range(rng.randint(1, 3)))
            case _:
                taken_minor += bar.pay(chip, 15_00)
        copies.append(chip)
        sync()
    for _, bar in rng.sample(zones, len(zones)):
        for amount_minor in (15_00, 4_00):
            taken_minor += sum(bar.pay(chip.clone(), amount_minor) for chip in reversed(copies))
    assert taken_minor - paid_minor <= exposure_minor(site)
