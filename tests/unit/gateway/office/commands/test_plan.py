"""`tapmesh plan`: the example file, option overrides, error messages and agreement with docs/spec/planning.md."""

import io
import json
import re
from pathlib import Path

import click
import pytest
from click.testing import CliRunner
from rich.console import Console

from gateway.office.commands.plan import plan
from mesh.cli import main
from mesh.office.planning.analysis import analyse_plan, warnings
from mesh.office.planning.draft import PlanDraft, parse_courier, parse_outage
from mesh.office.planning.plan import CONTACT_SETUP_S, GOSSIP_S, CourierRoute, OutagePattern
from mesh.office.planning.plan_file import EXAMPLE, read_plan
from mesh.office.planning.plot import terminal_plot
from mesh.office.planning.report import explain, show
from tests.support.manual_figures import read_section

TREE = Path(__file__).resolve().parents[5]
PAGE = TREE / "docs" / "spec" / "planning.md"
FEW = ("--samples", "40")


def run(*arguments):
    return CliRunner().invoke(main, ["plan", *arguments], env={"COLUMNS": "80"})


def figures(*arguments):
    result = run(*arguments, *FEW, "--json")
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)


def error(*arguments):
    result = run(*arguments, *FEW)
    assert result.exit_code == 2
    return " ".join(result.stderr.split())


@pytest.fixture
def example(tmp_path):
    path = tmp_path / "venue-plan.toml"
    path.write_text(run("--example").stdout, encoding="utf-8")
    return path


def example_plan():
    return read_plan("example", EXAMPLE.encode()).draft.plan()


def test_example_prints_table_plot_and_explanation(example):
    result = run(str(example), *FEW)
    assert (result.exit_code, result.stderr) == (0, "")
    for phrase in (
        "by every reader",
        "to a second device",
        "clone declined at both bars",
        "The main cause of delay is",
        "currently",
    ):
        assert phrase in " ".join(result.stdout.split())
    assert re.search("[⠁-⣿]{3}", result.stdout), "a line of the plot"
    assert max(len(line.rstrip()) for line in result.stdout.splitlines()) <= 80


def test_same_venue_by_options_gives_the_same_figures(example):
    by_options = """
        --balance 60 --per-tap-cap 20 --sale 8.50 --sales-per-reader-minute 1.5 --pace 1m --travel 5m --gateway gate
        --zone main=18 --zone food=10 --zone forest=6 --zone gate=4 --outage main=6m/40m --blackout food=2m/4h
        --network main,food,gate --courier main,forest,gate:20m/1m --currency EUR --seed 1
    """
    assert figures(*by_options.split()) == figures(str(example))


@pytest.mark.parametrize(
    "options",
    [
        ("--outage", "main=none"),
        ("--zone", "forest=60"),
        ("--courier", "none"),
        ("--courier", "forest,gate:5m/30s"),
        ("--network", "none"),
        ("--gateway", "forest"),
        ("--balance", "10"),
        ("--travel", "0s"),
        ("--seed", "2"),
        ("--blackout", "gate=5m/30m"),
    ],
)
def test_option_overrides_the_file(example, options):
    assert figures(str(example), *options) != figures(str(example))


def test_infinite_delay_is_null_in_json_and_explained_in_text():
    apart = ("--zone", "north=1", "--zone", "south=1")
    found = figures(*apart)
    assert found["clones"]["overall"]["every_reader"]["p50"] == {"seconds": None, "never": True}
    assert found["clones"]["same_zone"] is None
    assert found["money"]["to_gateway"]["p50"] == {"seconds": None, "never": True}
    shown = " ".join(run(*apart, *FEW).stdout.split())
    assert "100 % of the clones are never declined by every reader, unless a courier is added." in shown
    assert "100 % of the sales are never synced to a gateway, unless a courier is added." in shown


def test_json_is_the_only_output(example):
    found = figures(str(example))
    assert (found["format"], found["seed"], found["samples"], found["currency"]) == ("tapmesh-plan/1", 1, 40, "EUR")
    assert found["clones"]["overall"]["every_reader"]["p99"]["never"] is False
    assert found["best_change"] in {change["what"] for change in found["changes"]}


def test_plot_file_is_reproducible_and_self_contained(example, tmp_path):
    plot = tmp_path / "plan.svg"
    result = run(str(example), *FEW, "--plot", str(plot))
    assert result.exit_code == 0, result.output
    svg = plot.read_text(encoding="utf-8")
    assert run(str(example), *FEW, "--plot", str(plot)).exit_code == 0
    assert plot.read_text(encoding="utf-8") == svg
    for name in ("clone declined at both bars", "clone declined at every reader", "sale synced to a gateway"):
        assert name in svg
    assert not re.search(r"<script|<!--|href|@import|url\(|20\d\d-", svg)


@pytest.mark.parametrize(("force", "coloured"), [("1", True), ("0", False)])
def test_curves_have_letters_and_optional_colours(monkeypatch, force, coloured):
    monkeypatch.setenv("FORCE_COLOR", force)
    monkeypatch.delenv("NO_COLOR", raising=False)
    drawn = terminal_plot(analyse_plan(example_plan(), 1, 20), 80, colours=coloured)
    assert ("\x1b[36m" in drawn) is coloured
    assert all(f"{letter} " in drawn for letter in "beg")


def test_plot_is_omitted_if_the_encoding_lacks_braille():
    written = io.TextIOWrapper(io.BytesIO(), encoding="ascii")
    show(analyse_plan(example_plan(), 1, 20), Console(file=written, width=80))
    written.seek(0)
    assert "--plot FILE.svg to save it" in " ".join(written.read().split())


# -- Mistakes ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("written", "replacement", "message"),
    [
        ("readers = 18", 'readers = "18"', "line 18: readers must be a whole number"),
        ("readers = 18", "readers = -1", "line 18: zone 'main' has -1 readers"),
        ('"6m/40m"', '"6m of 40m"', "line 19: outage: '6m of 40m' is not a valid outage"),
        ('"6m/40m"', '"40m/6m"', "line 19: zone 'main' cannot be down 40m/6m"),
        ('"6m/40m"', '"6 mi/40m"', "line 19: outage"),
        ('every = "20m"', 'evry = "20m"', "line 40: 'evry' is not a key of a courier (did you mean 'every'?)"),
        ('every = "20m"', "", "line 38: this courier lacks the key 'every': add it"),
        ('every = "20m"', 'every = "2m"', "line 40: 3 stops of 1m each take longer"),
        (
            '"forest", "gate"]',
            '"forst", "gate"]',
            "line 39: there is no zone 'forst' for this courier: the zones are main",
        ),
        ('name = "food"', 'name = "main"', "line 22: duplicate zone 'main'"),
        ("balance = 60.00", "balance = 60.001", "line 7: balance: '60.001' is ambiguous"),
        ("balance = 60.00", "balance = 0", "line 7: balance must be positive"),
        ('pace = "1m"', "pace = 60", "line 13: pace must be a quoted string"),
        (
            'travel = "5m"',
            'travel = "5 fortnights"',
            "line 14: travel: '5 fortnights' is not a duration: write it like",
        ),
        ('currency = "EUR"', 'currency = "euro"', "line 4: 'euro' is not a currency"),
        ("gateway = true", 'gateway = "yes"', "line 33: gateway must be true or false"),
        ('zones = ["main", "food", "gate"]', 'zones = "main"', "line 36: zones must be a list of zones"),
        ('name = "main"', "name = main", "is not TOML: Invalid value (at line 17, column 8)"),
        ("[money] ", "[mony]  ", "'mony' is not a key (did you mean 'money'?)"),
    ],
)
def test_file_error_has_line_number_and_advice(tmp_path, written, replacement, message):
    assert written in EXAMPLE
    path = tmp_path / "plan.toml"
    path.write_text(EXAMPLE.replace(written, replacement, 1), encoding="utf-8")
    assert message in error(str(path))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "No zones were given"),
        (("--zone", "main"), "--zone: 'main' is incomplete: write --zone main=12"),
        (("--zone", "main=many"), "--zone: 'many' is not a number of readers: write --zone main=12"),
        (("--zone", "main=1"), "needs at least two readers"),
        (("--zone", "a=2", "--outage", "b=1m/9m"), "--outage: there is no zone 'b'; the zones are a"),
        (("--zone", "a=2", "--outage", "a=1m"), "--outage: '1m' is not a valid outage: write 6m/40m"),
        (("--zone", "a=2", "--courier", "a,b"), "--courier: 'a,b' is not a valid round"),
        (("--zone", "a=2", "--courier", "a,b:20"), "--courier: '20' is not a duration"),
        (("--zone", "a=2", "--network", "a"), "a network needs at least two zones"),
        (("--zone", "a=2", "--gateway", "b"), "--gateway: there is no zone 'b'"),
        (("--zone", "a=2", "--balance", "5 beer"), "balance: '5 beer' is not an amount of EUR: write it like 12.50"),
        (("--zone", "a=2", "--pace", "0s"), "write a pace of 1s or more"),
        (("--zone", "a=2", "--plot", "plan.pdf"), "plan.pdf should end in .svg"),
        (("--zone", "a=2", "--plot", "nowhere/plan.svg"), "there is no directory"),
        (("nowhere.toml",), "cannot be read from nowhere.toml"),
    ],
)
def test_option_error_has_advice(arguments, message):
    assert message in error(*arguments)


def test_option_that_breaks_the_plan_is_not_blamed_on_the_file(example):
    result = run(str(example), "--courier", "main,nowhere:20m")
    assert result.exit_code == 2
    assert "there is no zone 'nowhere' for this courier" in " ".join(result.stderr.split())
    assert "line" not in result.stderr


def test_option_error_is_reported_even_if_the_file_is_also_invalid(tmp_path):
    path = tmp_path / "plan.toml"
    path.write_text(EXAMPLE.replace('"forest", "gate"]', '"forst", "gate"]'), encoding="utf-8")
    assert "'forst'" in run(str(path), *FEW).stderr
    assert run(str(path), *FEW, "--courier", "main,gate:20m").exit_code == 0
    result = run(str(path), *FEW, "--courier", "main,nowhere:20m")
    assert "'nowhere'" in result.stderr
    assert "forst" not in result.stderr


def test_suspicious_plans_get_a_warning():
    alone = PlanDraft(zones=example_plan().zones, networks=(("food", "main"),)).plan()
    assert warnings(alone) == ["No network or courier reaches forest, gate."]
    assert warnings(example_plan()) == []


def test_routes_and_outages_are_parsed():
    assert parse_courier("main,gate:20m") == CourierRoute(("main", "gate"), 1200.0, 60.0)
    assert parse_courier("main, gate:20m/90s") == CourierRoute(("main", "gate"), 1200.0, 90.0)
    assert parse_courier("any:5m/1m") == CourierRoute((), 300.0, 60.0)
    assert parse_outage("6m / 40m") == OutagePattern(360.0, 2400.0)


def test_random_courier_route_parses_the_same_from_file_and_option(tmp_path):
    path = tmp_path / "plan.toml"
    path.write_text(EXAMPLE.replace('["main", "forest", "gate"]', '"any"').replace('"20m"', '"5m"'), encoding="utf-8")
    found = figures(str(path))
    assert found == figures(str(path), "--courier", "any:5m/1m")
    assert any("any:3m45s instead of 5m" in change["what"] for change in found["changes"])
    message = run(str(path), "--courier", "any:1m/2m").stderr
    assert "who changes zone every 1m cannot stay 2m in each" in " ".join(message.split())


# -- The page ----------------------------------------------------------------------------------------------------------


def test_page_states_the_constants_of_the_model():
    text = " ".join(PAGE.read_text(encoding="utf-8").split())
    assert f"{GOSSIP_S:g} s for each step" in text
    assert f"{CONTACT_SETUP_S:g} s from being in reach" in text


@pytest.mark.full
def test_manual_has_the_example_output_and_every_option(example):
    text = PAGE.read_text(encoding="utf-8")
    shown = re.search(r"```text\n(.*?)```", text, re.DOTALL)
    assert shown is not None
    printed = run(str(example)).stdout
    expected = Path(__file__).with_name("plan_example.txt").read_text("utf-8")
    assert _lines(printed) == _lines(expected)
    assert expected.startswith(shown[1])
    reference = read_section("reference/commands/venue-office.md", "tapmesh plan")
    options = [option for option in plan.params if isinstance(option, click.Option)]
    assert [option.opts[0] for option in options if option.opts[0] not in reference] == []


def _lines(text):
    return [line.rstrip() for line in text.strip().splitlines()]


def test_explanation_consists_of_complete_sentences():
    words = explain(analyse_plan(example_plan(), 3, 50))
    assert len(words) >= 4
    assert all(paragraph.endswith((".", ".)")) for paragraph in words)
