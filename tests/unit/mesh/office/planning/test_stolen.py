"""The stolen-device exposure bound: worked examples, and simulation with the readers' own rules."""

from copy import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.office.commands.exposure import exposure
from gateway.office.commands.venue import venue
from mesh.core.kinds import Operation, Role
from mesh.office.planning.exposure import CloneThreat, ExposureFactor, compute_exposure
from mesh.office.planning.exposure_report import explain_theft
from mesh.office.planning.plan_file import EXAMPLE
from mesh.office.planning.stolen import CashSource, ChipKind, StolenDeviceExposure
from mesh.payments.entries.wristband_record import (
    PACKED_VERSION,
    RECORD_VERSION,
    WristbandRecord,
    key_id,
    parent_field,
    reader_field,
)
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import ConfiguredLimits, OfflineLimits
from reader.card import BLANK_SLOT, seal
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus
from tests.support.planning import figures
from tests.support.register.checkout import MAC_KEY, World, greens
from tests.support.rules import make_wristbands_view
from tests.support.tiers import examples

LIMITS = OfflineLimits(
    ceiling_minor=6000, taps_max=20, velocity_taps_max=12, velocity_window_s=600, periods=1, period=0
)
STOLEN = StolenDeviceExposure(LIMITS, 2000, readers=4, sales_per_reader_minute=1.5, revoked_s=600.0)


# -- Worked examples -----------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.9")
def test_sales_exposure_is_taps_times_the_cap():
    assert (STOLEN.tap_minor, STOLEN.taps, STOLEN.exposure_minor) == (2000, 4 * 16, 128_000)
    assert (STOLEN.dominant.factor, STOLEN.dominant.exposure_minor) == (ExposureFactor.CAP, 64_000)


@pytest.mark.proves("S1.9")
def test_cash_exposure_is_bounded_by_the_payout_caps():
    stolen = replace(STOLEN, tills=2, limits=replace(LIMITS, ceiling_minor=3000))
    assert [stolen.payout_minor(source) for source in CashSource] == [20_000, 3000]
    assert [stolen.cash_minor(source) for source in CashSource] == [2 * 16 * 20_000, 2 * 16 * 3000]
    capped = replace(stolen, stated=ConfiguredLimits(payout_cap_minor=2500, till_payouts_cap_minor=30_000))
    assert [capped.payout_minor(source) for source in CashSource] == [2500, 2500]
    assert [capped.cash_minor(source) for source in CashSource] == [2 * 30_000, 2 * 30_000]
    assert capped.total_minor == 128_000 + 60_000 + capped.returns_minor


def test_a_readers_deposit_returns_count_up_to_its_cap():
    capped = replace(STOLEN, stated=ConfiguredLimits(bar_returns_cap_minor=7000))
    assert capped.total_minor - replace(capped, returns_deposits=False).total_minor == 7000
    report = figures(*VENUE)["stolen"]
    assert (report["returns_minor"], report["all_returns_minor"]) == (60 * 2000, 4 * 60 * 2000)


def test_ceiling_below_the_cap_bounds_each_tap():
    low = replace(STOLEN, limits=replace(LIMITS, ceiling_minor=500))
    assert (low.tap_minor, low.dominant.factor) == (500, ExposureFactor.CEILING)


# -- Played with the readers' own rules ----------------------------------------------------------------------------


def isolated_bars(world, number):
    """Return readers that are isolated from each other."""
    return [world.counter(f"bar {at}", Role.READER, view=make_wristbands_view()) for at in range(number)]


def spend(bar, chip, amount_minor):
    bar.sale(amount_minor)
    taken = sum(green.intent.amount_minor for green in greens(bar.hold(chip)))
    bar.cancel()
    return taken


def limited(cap, ceiling, taps):
    world = World()
    stated = ConfiguredLimits(offline_ceiling_minor=ceiling, offline_taps_max=taps)
    world.terms = replace(world.terms, per_tap_cap_minor=cap, stated=stated)
    return world


class Thief:
    """Forges wristband records with a stolen reader's key."""

    def __init__(self, world):
        self.device = world.device("stolen", Role.READER)
        self.event = world.event

    def write(self, chip, seq, used_up, allowance_seq, balance=10_000_000):
        """Write a large balance with the given offline usage."""
        is_small = len(chip.slots[0]) != len(BLANK_SLOT)
        version = PACKED_VERSION if is_small else RECORD_VERSION
        record = WristbandRecord(
            card=chip.card,
            event=self.event,
            seq=seq,
            balance=balance,
            offline_spent=used_up,
            allowance_seq=allowance_seq,
            period=0,
            reader=reader_field(version, key_id(self.device.public_key)),
            parent=parent_field(version, seq.to_bytes(32, "big")),
            version=version,
        )
        chip.slots = [seal(record, self.device, MAC_KEY), bytes(len(chip.slots[0]))]


@pytest.mark.proves("S1.9")
@pytest.mark.parametrize("chip", ChipKind)
@settings(max_examples=examples(25), deadline=None)
@given(data=st.data())
def test_bound_holds_and_a_greedy_thief_reaches_it(chip, data):
    cap, ceiling = data.draw(st.integers(1, 60)), data.draw(st.integers(0, 60))
    world = limited(cap, ceiling, taps=data.draw(st.integers(1, 3)))
    bars, thief = isolated_bars(world, 2), Thief(world)
    bound = StolenDeviceExposure(world.terms.limits, cap, readers=2, sales_per_reader_minute=1.0, revoked_s=120.0)
    wristbands = [world.chip(0, is_small=chip is ChipKind.NTAG) for _ in range(2)]
    played = greedy = 0
    for at in range(bound.taps):
        bar, band = bars[at % 2], data.draw(st.sampled_from(wristbands))
        if data.draw(st.booleans()):
            seq = data.draw(st.integers(2, 200))
            thief.write(band, seq, data.draw(st.integers(0, 60)), data.draw(st.integers(1, seq)))
        played += spend(bar, band, data.draw(st.integers(1, 70)))
    for at in range(bound.taps):  # A fresh wristband for each tap evades the tap count and velocity limits.
        fresh = world.chip(0, is_small=chip is ChipKind.NTAG)
        thief.write(fresh, 100, used_up=0, allowance_seq=100)
        greedy += spend(bars[at % 2], fresh, bound.tap_minor + 1) or spend(bars[at % 2], fresh, bound.tap_minor)
    assert played <= bound.exposure_minor == greedy


@pytest.mark.proves("S1.9")
@settings(max_examples=examples(25), deadline=None)
@given(cap=st.integers(1, 40), ceiling=st.integers(1, 99), taps=st.integers(1, 4), parts=st.integers(2, 4))
def test_copies_of_a_rich_wristband_take_the_default_worst_case_and_no_more(cap, ceiling, taps, parts):
    """A clone spends greedily at each isolated bar until it is declined."""
    world = limited(cap, ceiling, taps)
    threat = CloneThreat(world.terms.limits, cap, balance_minor=None, wristbands=1, noticed_s=3600.0, pace_s=60.0)
    threat = replace(threat, tills=0)
    rich = world.chip(1_000_000)
    stolen = []
    for bar in isolated_bars(world, parts):
        copy, took = rich.clone(), 0
        for amount in [cap + 1, *[cap] * taps, *range(cap, 0, -1)]:
            took += spend(bar, copy, amount)
        stolen.append(took)
    assert sum(stolen) == threat.overdrafts_minor(parts)


@pytest.mark.proves("C2", "S1.9")
@pytest.mark.parametrize("chip", ChipKind)
def test_only_offline_tills_pay_out_forged_balances_up_to_the_ceiling(
    chip,
):
    world = limited(cap=2000, ceiling=6000, taps=20)
    till, thief = world.counter("till", Role.TILL), Thief(world)
    paid = {}
    for name, backing in {
        "cut off": SettlementStatus(is_reachable=False, account_minor=0),
        "asks": SettlementStatus(check_state=OnlineCheckState.UNKNOWN_THERE, account_minor=0),
    }.items():
        till.backing = backing
        for balance in (6001, 6000):
            band = world.chip(0, is_small=chip is ChipKind.NTAG)
            thief.write(band, 100, used_up=0, allowance_seq=100, balance=balance)
            till.ring(Operation.PAYOUT, 0)
            paid[name, balance] = sum(green.intent.amount_minor for green in greens(till.hold(band)))
            till.cancel()
    assert paid == {("cut off", 6001): 0, ("cut off", 6000): 6000, ("asks", 6001): 0, ("asks", 6000): 0}


# -- Command output ------------------------------------------------------------------------------------------------


VENUE = ("--zone", "main=4", "--per-tap-cap", "20")


def test_report_names_the_larger_threat_and_its_limit():
    report = figures(*VENUE)
    assert (report["worst"], report["stolen"]["dominant"]) == ("stolen", "cap")
    assert report["stolen"]["exposure_minor"] == 4 * 91 * 2000
    assert report["worst_minor"] == report["stolen"]["total_minor"] == 4 * 91 * 2000 + 500 * 2000 + 60 * 2000
    soon = figures(*VENUE, "--revoked", "10s")
    assert (soon["worst"], soon["worst_minor"]) == ("copies", soon["exposure_minor"])


def test_example_report_matches_the_documentation_and_lists_each_chip(tmp_path):
    plan = tmp_path / "venue-plan.toml"
    plan.write_text(EXAMPLE, encoding="utf-8")
    output = CliRunner().invoke(exposure, [str(plan)]).stdout
    chapter = (Path(__file__).parents[5] / "docs/spec/planning.md").read_text(encoding="utf-8")
    expected = Path(__file__).with_name("exposure_example.txt").read_text("utf-8")
    assert [line.rstrip() for line in output.splitlines()] == expected.splitlines()
    assert expected.partition("\nEffect of halving")[0] in chapter
    words = " ".join(output.split())
    assert "iso-dep wristbands: a reader or a till 3458 20.00 69160.00" in words
    assert "ntag wristbands: any device of the event 3458 20.00 69160.00" in words
    assert "up to EUR 80360.00" in words and "69160.00 in sales, EUR 10000.00 in cash and EUR 1200.00 in" in words
    assert "The most effective limit here is the per-tap cap: halving it reduces them to EUR 34580.00." in words


def test_report_uses_the_venues_limits_and_chips(tmp_path):
    event = str(tmp_path / "event")
    result = CliRunner().invoke(venue, ["init", event, "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50"])
    assert result.exit_code == 0, result.output
    report = figures("--venue", event, "--zone", "north=6")
    assert (report["exposure_minor"], report["dominant"]) == (10 * (6 * 3 + 10 + 3) * 5000, "ceiling")
    assert set(report["stolen"]["chips"]) == {"iso-dep", "ntag"}
    threat = CloneThreat(LIMITS, 2000, balance_minor=None, wristbands=1, noticed_s=600.0, pace_s=60.0)
    without = replace(STOLEN, chips=(ChipKind.ISO_DEP,))
    assert "ntag" not in " ".join(explain_theft(compute_exposure(threat, 1, 4), without, Currency("EUR", 2)))
