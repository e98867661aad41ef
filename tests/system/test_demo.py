"""`tapmesh demo` end to end. Independent scripts verify its double-spend proof.

A run starts many programs, so each mode runs once, and its test also checks the options that all modes share.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.demo.acts import CloneDemo
from mesh.demo.play import play_demo
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import CASE_LINK
from tests.support.deadline import DEADLINE_S
from tests.support.demo import check_case, check_case_in_javascript, interrupted_demo
from tests.support.processes.programs import parse_event


@pytest.fixture
def play(forked_modules, tmp_path, monkeypatch):
    """Return a function that runs the demo in `tmp_path` with forked programs, and returns its output."""
    monkeypatch.chdir(tmp_path)

    def run(*options):
        result = CliRunner().invoke(main, ["demo", *options], catch_exceptions=False)
        assert result.exit_code == 0, result.stderr
        return json.loads(result.stdout) if "--json" in options else result.stdout

    return run


@pytest.mark.proves("M4", "M5", "M6", "S1.1", "S1.14", "S1.15", "S1.16", "S1.18", "B1")
@pytest.mark.journey
def test_clone_is_caught_offline_at_both_bars_and_every_green_is_settled_once(tmp_path: Path) -> None:
    """Without the fork server, as users run it."""
    command = [sys.executable, "-m", "mesh", "demo"]
    story = subprocess.check_output(command, cwd=tmp_path, encoding="utf-8", timeout=5 * DEADLINE_S)
    *lines, totals = story.splitlines()
    assert len(lines) < 35 and max(map(len, lines)) <= 80, "the story must fit one screen"
    assert "[Bar A]" not in story
    assert "the north has not confirmed it" in story
    assert story.count("DOUBLE SPEND") == 2 and "DECLINED at Bar D" in story
    assert re.match(r"Approved sales (EUR [1-9][\d.]+) = ledger \1\. [1-9]\d* entries resent, 0 posted twice", totals)

    held = check_case(tmp_path / "case.cbor", tmp_path / "venue.pem")
    assert held.returncode == 0, held.stdout + held.stderr
    assert "Bar A" in held.stdout
    assert "Bar C" in held.stdout
    flipped = check_case("--flip", tmp_path / "case.cbor", tmp_path / "venue.pem")
    assert flipped.returncode == 0, flipped.stdout + flipped.stderr
    # The demo needs no Node.js, so this must not skip. tests/vectors/test_verifiers.py requires it in CI.
    if node := shutil.which("node"):
        verified = check_case_in_javascript(node, tmp_path / "case.cbor", tmp_path / "venue.pem")
        assert verified.returncode == 0, verified.stdout + verified.stderr
        assert "Bar A: sale" in verified.stdout
        assert "Bar C: sale" in verified.stdout


@pytest.mark.full
def test_without_a_courier_the_third_tap_goes_green(play, tmp_path):
    figures = play("--json", "--seed", "6", "--no-courier")
    assert figures["ok"]
    assert not figures["declined_after_proof"]
    assert figures["settled"]["amount_minor"] == figures["greens_minor"] > 0
    assert not (tmp_path / "case.cbor").exists()


@pytest.mark.full
@pytest.mark.parametrize("stop", ["kill", "terminate"])
def test_exit_of_a_program_that_is_not_awaited_ends_the_demo(forked_modules, monkeypatch, stop):
    async def crash(demo):
        getattr(demo.launcher.children["Bar D"].process, stop)()
        await trio.sleep_forever()

    monkeypatch.setattr(CloneDemo, "clone_spends", crash)
    result = CliRunner().invoke(main, ["demo"], catch_exceptions=False)
    assert result.exit_code == 1
    assert "Bar D stopped unexpectedly" in result.stderr


@pytest.mark.full
def test_keyed_clone_is_declined_at_its_first_tap(play, monkeypatch):
    figures = {}

    async def play_and_keep_figures(*arguments, **options):
        """`--json` would print them, but not the logs that `--verbose` adds."""
        result = await play_demo(*arguments, **options)
        figures.update(result.figures)
        return result

    monkeypatch.setattr("mesh.demo.cli.play_demo", play_and_keep_figures)
    assert "[Bar A]" in play("--keyed", "--verbose")
    assert (figures["declined_at_first_tap"], figures["clone_cost_minor"], figures["double_spends"]) == (True, 0, [])
    assert figures["settled"]["amount_minor"] == figures["greens_minor"] > 0


@pytest.mark.parametrize(
    ("rounds", "state"),
    [pytest.param(1, "open", marks=pytest.mark.full), pytest.param(2, "credited", marks=pytest.mark.soak)],
)
def test_watch_shows_the_story_and_ctrl_c_leaves_nothing_behind(tmp_path, require_program, rounds, state):
    without_pauses = "from mesh.demo import watch; watch.STEP_S = 0; from mesh.cli import main; main()"
    with (
        Chromium(require_program("chromium"), tmp_path) as browser,
        interrupted_demo("-c", without_pauses, "demo", "--watch", "--json") as demo,
    ):
        events = map(parse_event, demo.stdout)
        dashboard, office, festival = next(events), next(events), next(events)
        page = browser.open(dashboard["address"])
        page.call("Page.bringToFront")
        assert any(event == {"event": "caught", "round": rounds} for event in events)
        page.until("/Main Bar[^]*Beach Bar|Beach Bar[^]*Main Bar/.test(document.querySelector('.case').innerText)")
        page.until(f"document.querySelector('#cases').innerText.includes('{state}')")
        page.until("/south.*No connection/.test(document.querySelector('.map').textContent)")
        page.until("/Courier/.test(document.querySelector('.map').textContent)")
        page.navigate(office["address"])
        page.until(f"document.querySelector({CASE_LINK!r})")
        page.navigate(festival["address"])
        page.until("document.querySelector('#case.found') && document.querySelector('.tap').disabled")
    assert not Path(dashboard["directory"]).exists()


@pytest.mark.full
@pytest.mark.proves("C6")
def test_phone_carries_in_the_place_of_a_courier(play, require_program, tmp_path):
    require_program("chromium")
    (out := tmp_path / "proof").mkdir()
    figures = play("--json", "--seed", "7", "--phone", "--out", str(out))
    assert figures["ok"]
    (spend,) = figures["double_spends"]
    assert sorted(spend["readers"]) == ["Bar A", "Bar C"]
    assert set(spend["surfaced_ms"]) == {"Bar A", "Bar C"}
    assert figures["declined_after_proof"]
    assert figures["settled"]["amount_minor"] == figures["greens_minor"] > 0
    assert figures["resent"] > 0
    assert figures["replayed_new"] == figures["lost"] == 0
    assert check_case(out / "case.cbor", out / "venue.pem").returncode == 0


@pytest.mark.full
@pytest.mark.proves("S4.2", "S4.8", "S4.10")
def test_journal_has_every_sale_once_after_a_day_of_trouble(play):
    figures = play("--json", "--seed", "8", "--fiscal")
    assert figures["ok"], figures["checks"]
    assert figures["sold"] == figures["declared"]
    assert (figures["sold"]["sales"], figures["refunds"], figures["copies"]) == (15, 2, 1)
    assert figures["saved_from_burnt_board"] > 0 and figures["to_come_when_agent_was_killed"] > 0
