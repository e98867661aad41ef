"""The clone exposure bound: worked examples, simulated thieves and command output."""

import re
from copy import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from gateway.office.commands.limits import limits_command
from mesh.core.chain import parse_genesis, split_batch, validate_batch
from mesh.office.planning.exposure import CloneThreat, ExposureFactor, compute_exposure
from mesh.office.planning.plan import BadPlan
from mesh.office.planning.plan_file import EXAMPLE
from mesh.office.planning.profile import SpendingProfile, suggest
from mesh.payments.formats.offline_limits import OfflineLimits
from mesh.testing.run import play
from mesh.testing.scenario import parse_scenario
from tests.support.planning import figures, run
from tests.support.rules import make_wristbands_view

LIMITS = OfflineLimits(ceiling_minor=6000, taps_max=20, velocity_taps_max=4, velocity_window_s=600, periods=1, period=0)
THREAT = CloneThreat(LIMITS, 2000, balance_minor=10_000, wristbands=3, noticed_s=3600.0, pace_s=60.0)


# -- Worked examples -----------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.9")
def test_each_clone_costs_the_ceiling_in_every_partition_an_override_and_a_reimbursement():
    report, rest_minor = compute_exposure(THREAT, zones=2, readers=5), 3 * (10_000 + 6000)
    assert [situation.exposure_minor - rest_minor for situation in report.situations] == [3 * 2 * 6000, 3 * 5 * 6000]
    assert report.dominant.factor is ExposureFactor.CEILING
    assert report.dominant.exposure_minor == 3 * 5 * 3000 + rest_minor


@pytest.mark.parametrize(
    ("threat", "taps", "spent_minor"),
    [
        (replace(THREAT, balance_minor=1500), 20, 1500),
        (replace(THREAT, per_tap_cap_minor=100), 20, 2000),
        (replace(THREAT, per_tap_cap_minor=100, noticed_s=59.0), 20, 2000),
        (replace(THREAT, per_tap_cap_minor=100, noticed_s=59.0).paced(), 1, 100),
        (replace(THREAT, per_tap_cap_minor=100, noticed_s=61.0).paced(), 2, 200),
    ],
)
def test_spending_bound_per_partition(threat, taps, spent_minor):
    assert (threat.taps, threat.spent_minor) == (taps, spent_minor)


@pytest.mark.parametrize(("tills", "each_minor"), [(0, 4 * 2000), (1, 6000 + 3 * 2000), (9, 4 * 6000)])
def test_till_pays_out_the_ceiling_in_one_tap(tills, each_minor):
    threat = replace(THREAT, limits=replace(LIMITS, taps_max=1), tills=tills)
    assert threat.overdrafts_minor(4) == 3 * each_minor


def test_only_limits_apply_without_an_assumed_balance():
    threat = replace(THREAT, balance_minor=None)
    assert threat.spent_minor == 6000
    assert replace(threat, limits=replace(LIMITS, ceiling_minor=90_000)).spent_minor == 20 * 2000
    assert ExposureFactor.BALANCE not in {
        halving.factor for halving in compute_exposure(threat, zones=2, readers=5).halvings
    }


def test_override_needs_a_till_and_a_second_partition():
    assert THREAT.overrides_minor(1) == replace(THREAT, tills=0).overrides_minor(5) == 0


@given(
    st.sampled_from(ExposureFactor),
    st.integers(1, 20_000),
    st.integers(1, 9000),
    st.integers(1, 40),
    st.integers(2, 300),
)
def test_halving_a_factor_never_increases_exposure(factor, balance, ceiling, taps, readers):
    limits = replace(LIMITS, ceiling_minor=ceiling, taps_max=taps)
    threat = replace(THREAT, balance_minor=balance, limits=limits)
    assert threat.halved(factor).exposure_minor(readers) <= threat.exposure_minor(readers)


# -- Against the simulator -----------------------------------------------------------------------------------------

PARTITIONED = """
name = "fallen-apart"
duration_s = 240
settle_s = 1
[people]
count = 8
taps_per_s = 0.6
moves = 0.5
clone_pace_s = [1, 3]
[limits]
per_tap_cap_cents = 1500
offline_ceiling_cents = 2000
[faults]
card_cloned = 5
""" + "".join(f'[[zones]]\nname = "z{at}"\nreaders = 1\ntills = 1\nconnected = false\n' for at in range(4))


def at_risk_minor(world):
    """Compute the clones' spending by merging the logs of isolated devices."""
    merged = make_wristbands_view()
    for device in world.devices.values():
        own = device.storage.own
        for log_id in own.log_ids():
            runs = [split_batch(run.last_seq - run.first_seq + 1, run.blob) for run in own.stored_batches(log_id)]
            entries = [entry for run in runs for entry in run]
            merged.open_log(log_id, parse_genesis(entries[0], world.authority.root))
            merged.fold(validate_batch(log_id, entries))
    return sum(conflict.at_risk_minor for conflict in merged.all_conflicts())


@pytest.mark.proves("S1.9")
@pytest.mark.full
def test_simulated_thieves_in_a_venue_without_a_network_stay_below_the_bound():
    stolen = []

    def check_bound(world):
        threat = CloneThreat(
            replace(LIMITS, ceiling_minor=2000, taps_max=30, velocity_taps_max=12),
            per_tap_cap_minor=1500,
            balance_minor=None,
            wristbands=len(world.truth.cloned_wristbands),
            noticed_s=world.scenario.duration_s,
            pace_s=1.0,
        )
        stolen.append(at_risk_minor(world))
        assert stolen[-1] <= threat.overdrafts_minor(3), "without torn top-ups, the balance covers one partition"

    for seed in range(1, 5):
        play(parse_scenario(PARTITIONED), seed, after=check_bound)
    assert any(stolen), "the test is vacuous unless a clone spent money"


# -- Command output ------------------------------------------------------------------------------------------------


@pytest.fixture
def example(tmp_path):
    path = tmp_path / "venue-plan.toml"
    path.write_text(run("--example").stdout, encoding="utf-8")
    return str(path)


def test_example_plan_works_unchanged(example):
    assert Path(example).read_text(encoding="utf-8") == EXAMPLE
    result = run(example)
    assert result.exit_code == 0, result.output
    words = " ".join(result.stdout.split())
    assert "limit is the offline ceiling: halving it reduces the loss to EUR 14000.00." in words
    assert re.search("[⠁-⣿]{3}", result.stdout), "a line of the plot"
    assert max(len(line.rstrip()) for line in result.stdout.splitlines()) <= 80


@pytest.mark.parametrize("options", [("--ceiling", "40"), ("--taps", "1"), ("--wristbands", "2"), ("--zone", "main=2")])
def test_option_overrides_the_file(example, options):
    assert figures(example, *options)["exposure_minor"] < figures(example)["exposure_minor"]


def test_one_wristband_is_singular_and_is_not_halved(example):
    words = " ".join(run(example, "--wristbands", "1").stdout.split())
    assert "1 cloned wristband can cost" in words and "number of cloned wristbands" not in words
    report = figures(example, "--wristbands", "1")
    assert report["halved"]["wristbands"] == report["exposure_minor"]
    assert "1 cloned wristband could" in " ".join(run("--zone", "main=5", "--wristbands", "1").stderr.split())


def test_pace_is_only_a_what_if_option(example):
    usual, slow = figures(example), figures(example, "--noticed", "1s")
    assert slow["paced_exposure_minor"] < slow["exposure_minor"] == usual["exposure_minor"]
    assert "No reader enforces that." in " ".join(run(example, "--noticed", "1s").stdout.split())


def test_total_includes_overrides_and_reimbursements():
    options = ("--zone", "main=2", "--per-tap-cap", "50", "--wristbands", "2")
    report = figures(*options, "--ceiling", "100")
    parts_minor = [report[f"{name}_minor"] for name in ("overdrafts", "overrides", "reimbursements")]
    assert parts_minor == [2 * 2 * 10_000, 2 * 50_000, 2 * 15_000]
    assert report["exposure_minor"] == sum(parts_minor)
    assert "EUR 300.00 for reimbursing their owners: EUR 150.00 per wristband" in " ".join(run(*options).stdout.split())


def test_balance_is_only_a_what_if_option(example):
    """Nothing at a venue enforces a balance: the file's is for 'tapmesh plan'."""
    report = figures(example, "--ceiling", "100")
    assert (report["assumed"]["balance_minor"], report["spent_minor"]) == (None, 10_000)
    assert figures(example, "--ceiling", "100", "--balance", "60")["spent_minor"] == 6000


def test_ceiling_is_recommended_if_only_the_balance_bounds_the_loss(example):
    words = " ".join(run(example, "--balance", "25").stdout.split())
    assert "Set an offline ceiling below EUR 25.00: EUR 12.50 limits the loss to EUR 7350.00, whatever" in words
    assert figures(example, "--ceiling", "12.50")["exposure_minor"] == 735_000


def test_report_recommends_a_limit_if_none_is_set():
    result = run("--zone", "main=5")
    assert result.exit_code == 2
    assert "Set the per-tap cap: with --per-tap-cap 50, 10 cloned wristbands could cost up to EUR 14000.00" in " ".join(
        result.stderr.split()
    )
    assert figures("--zone", "main=5", "--per-tap-cap", "50")["exposure_minor"] == 1_400_000


def test_plot_file_is_self_contained(example, tmp_path):
    plot = tmp_path / "exposure.svg"
    assert run(example, "--plot", str(plot)).exit_code == 0
    svg = plot.read_text(encoding="utf-8")
    assert "every reader alone" in svg and not re.search(r"<script|<!--|href|@import|url\(", svg)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "No zones were given"),
        (("--zone", "a=3", "--velocity", "9"), "write 12/10m"),
        (("--zone", "a=3", "--velocity", "9/2h"), "--velocity (seconds) must be from 1 to 3600"),
        (("--zone", "a=3", "--ceiling", "much"), "'much' is not an amount of EUR"),
        (("--zone", "a=3", "--pace", "0s"), "a tap takes at least a second"),
    ],
)
def test_invalid_options_are_explained(arguments, message):
    result = run(*arguments)
    assert result.exit_code == 2
    assert message in " ".join(result.stderr.split())


# -- Limits from a spend profile -----------------------------------------------------------------------------------

HOUR_S = 3600.0
FESTIVAL = SpendingProfile(spend_minor=3000, sale_minor=800, open_s=12 * HOUR_S, offline_s=HOUR_S)


@pytest.mark.proves("S1.8")
def test_limits_grow_with_what_guests_spend_and_with_the_time_offline():
    usual = suggest(FESTIVAL).limits
    thirsty = suggest(replace(FESTIVAL, spend_minor=9000)).limits
    cut_off = suggest(replace(FESTIVAL, offline_s=6 * HOUR_S)).limits
    for more in (thirsty, cut_off):
        assert more.offline_taps_max > usual.offline_taps_max
        assert more.offline_ceiling_minor > usual.offline_ceiling_minor


def test_suggestion_is_two_commands_that_can_be_typed():
    result = CliRunner().invoke(limits_command, ["--suggest", "--spend", "45", "--offline", "45m"])
    assert result.exit_code == 0, result.output
    assert "tapmesh venue edit --venue ./event --per-tap-cap 50.00" in result.stdout
    assert re.search(
        r"tapmesh venue limits --venue ./event --ceiling \d+\.00 --taps \d+ --velocity 12/10m", result.stdout
    )


@pytest.mark.parametrize("wrong", [{"spend_minor": 0}, {"sale_minor": 0}, {"open_s": 0.0}, {"offline_s": 1e9}])
def test_implausible_profile_is_rejected(wrong):
    with pytest.raises(BadPlan):
        suggest(replace(FESTIVAL, **wrong))
