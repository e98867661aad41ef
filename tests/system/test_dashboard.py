"""The dashboard in Chromium, and `tapmesh dashboard` beside a real device."""

import os
import signal
from copy import replace
from urllib.parse import urlsplit

import pytest

from mesh.dashboard import feed
from mesh.dashboard.cli import NICENESS
from mesh.dashboard.page import PROBLEM_ROWS_MAX
from mesh.dashboard.server import TOKEN_FILE
from mesh.errors import StorageError
from mesh.shell.net.network import Endpoint
from tests.support.browser.chromium import Chromium
from tests.support.browser.dashboard import DESKTOP, HEADLINE, HIDDEN_PROBLEMS, PHONE, open_page, wait_for_headline
from tests.support.deadline import DEADLINE_S
from tests.support.night.reports import complete_night, festival_night, serving, troubled_night
from tests.support.processes.programs import Program, run

COMMAND = "mesh.dashboard.cli:dashboard"


@pytest.fixture
def browser(tmp_path, require_program, monkeypatch):
    monkeypatch.setattr(feed, "pause_after", lambda cpu_s: 0)
    with Chromium(require_program("chromium"), tmp_path / "profile") as started:
        yield started


@pytest.mark.full
def test_problems_and_remedies_fit_the_first_screen_at_six_readers_and_at_200(browser, tmp_path):
    reports = [complete_night()]
    with serving(tmp_path, lambda: reports[-1]) as endpoint:
        page = open_page(browser, f"{endpoint.url}#{endpoint.token}")
        longest = replace(troubled_night(), problems=(troubled_night().problems * 2)[:PROBLEM_ROWS_MAX])
        for report in (longest, festival_night("The cocktail bar between the lake and the stage {}", "W" * 30 + "{}")):
            reports.append(report)
            wait_for_headline(page, report.verdict)
            for size in (PHONE, DESKTOP):
                page.resize(*size)
                text = page.run("document.querySelector('#problems').innerText")
                assert all(problem.remedy in text for problem in report.problems)
                assert page.run(HIDDEN_PROBLEMS) == []
        page.run("document.querySelectorAll('details').forEach((details) => { details.open = true; })")
        for width in (360, 900):
            page.resize(width, 800)
            assert page.run("document.documentElement.scrollWidth") <= width


@pytest.mark.full
def test_an_update_keeps_the_scroll_position_and_open_details(browser, tmp_path):
    reports = [festival_night()]
    with serving(tmp_path, lambda: reports[-1]) as endpoint:
        page = open_page(browser, f"{endpoint.url}#{endpoint.token}", PHONE)
        wait_for_headline(page, reports[0].verdict)
        page.run("window.zone = document.getElementById('zone-Field 3'); zone.open = true; zone.scrollIntoView()")
        top = page.run("zone.getBoundingClientRect().top")
        reports.append(replace(reports[0], verdict="Later", problems=reports[0].problems[40:], cases=()))
        wait_for_headline(page, "Later")
        assert page.run("zone.getBoundingClientRect().top") == pytest.approx(top, abs=2)
        assert page.run("[...document.querySelectorAll('details[open]')].map((one) => one.id)") == ["zone-Field 3"]
        assert page.run("document.querySelectorAll('.case').length") == 0


@pytest.mark.full
def test_a_green_verdict_never_outlasts_a_failure(browser, tmp_path):
    report, errors = complete_night(), []

    def read():
        if errors:
            raise errors[0]
        return report

    with serving(tmp_path, read) as endpoint:
        page = open_page(browser, f"{endpoint.url}#{endpoint.token}")
        wait_for_headline(page, report.verdict)
        assert page.run("location.href") == endpoint.url
        page.until("/^Report \\d+ s old · Last update \\d+ s ago$/.test(document.querySelector('#age').textContent)")
        errors.append(StorageError("<b>own.db</b> is corrupt"))
        wait_for_headline(page, "Cannot read the device")
        assert "<b>own.db</b> is corrupt" in page.run("document.querySelector('#alert').innerText")
        errors.clear()
        wait_for_headline(page, report.verdict)
        after_sleep = "Date.now = () => now() + 3600e3; document.dispatchEvent(new Event('visibilitychange'))"
        assert page.run(f"{{ const now = Date.now; {after_sleep}; Date.now = now; {HEADLINE} }}") == "Out of date"
    wait_for_headline(page, "No connection")
    same_address = Endpoint("127.0.0.1", urlsplit(endpoint.url).port)
    with serving(tmp_path, read, same_address):
        wait_for_headline(page, report.verdict)
    (tmp_path / TOKEN_FILE).unlink()
    with serving(tmp_path, read, same_address) as endpoint:
        wait_for_headline(page, "Wrong access token")
        assert "Riverside" not in page.run("document.body.textContent")
        page.run(f"document.querySelector('#token').value = '{endpoint.token}'; document.querySelector('.lit').click()")
        wait_for_headline(page, report.verdict)
        page.call("Page.reload")
        wait_for_headline(page, report.verdict)


def tapmesh(*arguments):
    result = run("mesh.cli:main", *arguments)
    assert result.returncode == 0, result.stderr


@pytest.fixture
def device(tmp_path):
    venue, directory = tmp_path / "event", tmp_path / "bar"
    tapmesh("venue", "init", venue, "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50")
    tapmesh("venue", "enrol", "Bar <i>", "--role", "reader", "--venue", venue, "--device", directory)
    return directory


@pytest.mark.journey
def test_the_command_follows_a_device_that_starts_and_closes(browser, device):
    with Program(COMMAND, device, "--listen", "127.0.0.1:0", "--json") as dashboard:
        page = open_page(browser, dashboard.until("ready")["address"])
        page.until("document.querySelector('#verdict').innerText.includes('Bar <i>, which is not running')")
        options = ("--dir", device, "--device", "none", "--interface", "127.0.0.1", "--json")
        with Program("reader.cli:reader", "run", *options) as reader:
            reader.until("ready")
            page.until("document.querySelector('#devices').innerText.includes('Active')")
            reader.request("close", "closed")
            reader.quit()
        page.until("document.querySelector('#devices').innerText.includes('Closed at')")
        assert os.getpriority(os.PRIO_PROCESS, dashboard.process.pid) >= NICENESS
        dashboard.process.send_signal(signal.SIGTERM)
        assert (dashboard.wait(), dashboard.stderr.read()) == (0, "")


@pytest.mark.full
def test_a_log_does_not_get_the_token_and_bad_arguments_are_explained(device, tmp_path):
    with Program(COMMAND, "--dir", device, "--listen", "127.0.0.1:0") as dashboard:
        line = dashboard._lines.get(timeout=DEADLINE_S)
        assert TOKEN_FILE in line and (device / TOKEN_FILE).read_text() not in line
        taken = run(COMMAND, device, "--listen", urlsplit(line.split()[1]).netloc)
        assert taken.returncode == 2 and "in use by another program" in taken.stderr
    assert run(COMMAND, tmp_path).returncode == 2 and not (tmp_path / TOKEN_FILE).exists()
