"""A troubled night with six real readers, from the dashboard's first screen to the complete archive."""

import json

import pytest
import trio

from tests.support.browser.chromium import Chromium
from tests.support.browser.dashboard import DESKTOP, HIDDEN_PROBLEMS, PHONE, open_page, wait_for_headline
from tests.support.couriers.site import Phone, Place
from tests.support.night.commands import count_and_close, night, sell, states
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    ledger_report,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import Program, eventually, run, run_ok
from tests.support.processes.readers import clone
from tests.support.wording import NightVerdict

SERVE_PHONES = f"--phones={HOST}:0"
SHOWN_PROBLEMS = """[...document.querySelectorAll('#problems > ol > li')].map(
    (item) => [item.querySelector('.cause').textContent, item.querySelector('.remedy').textContent])"""


class Festival:
    """Bars A to D and the gateway share a network. Bars E and F reach only each other."""

    def __init__(self, directory, stack):
        self.stack, self.phone = stack, Phone()
        office = create_office(directory / "event", "--zone", "field")
        self.ledger, self.gate = enrol(office, "Ledger", "settlement"), enrol(office, "Gate", "gateway")
        self.bars = [Reader(enrol(office, f"Bar {letter}", "reader", "till"), stack) for letter in "ABCDEF"]
        load_bootstrap_bundle(office, self.gate, *(bar.directory for bar in self.bars))
        self.service = stack.enter_context(start_settlement(self.ledger))
        self.gateway = stack.enter_context(
            start_gateway(self.gate, port_of(self.service), "--zone=north", SERVE_PHONES)
        )
        *online, e, f = self.bars
        for bar in online:
            self.start_online(bar)
        f.start("--zone=field", peer_option(e.start("--zone=field", SERVE_PHONES)), nfc=False)

    def start_online(self, bar):
        return bar.start("--zone=north", peer_option(self.gateway))

    def carry_until(self, condition):
        """Walk a phone from Bar E to the gate, until the gateway's report satisfies a condition."""
        places = [Place(program.first("phones")["port"]) for program in (self.bars[4].program, self.gateway)]

        def walk():
            trio.run(self.phone.visit, *places)
            return condition(self.report())

        eventually(walk)

    def restore_uplink(self):
        self.stack.enter_context(start_settlement(self.ledger, f"--listen={HOST}:{port_of(self.service)}"))

    def report(self):
        return night(self.gate)

    def problems(self):
        return {(problem["code"], problem["subject"]) for problem in self.report()["problems"]}


def reached_by(report):
    return {bar["name"]: (bar["presence"]["reached_by"] or {}).get("name") for bar in report["devices"]}


def trade_and_fail(festival):
    a, b, c, d, e, f = festival.bars
    assert a.tap("topup 20.00")["event"] == "green"
    copy = clone(a.directory.parent / "band", a.directory.parent / "copy")
    assert [b.tap("sale 15.00")["event"], e.tap("sale 12.00", copy)["event"]] == ["green", "green"]
    for bar in (c, d, f):
        sell(bar, "5")
    d.request("count 65", "report")
    festival.carry_until(lambda report: reached_by(report)["Bar E"] == "phone 0000" and report["cases"])
    for bar, order in ((a, "topup 10.00"), (e, "sale 4.00"), (b, "sale 3.00")):
        assert bar.tap(order, "second band")["event"] == "green"
    c.program.kill()
    festival.service.kill()


def check_first_screen(festival, page):
    expected = {("silent", f"Bar {letter}") for letter in "CEF"}
    expected |= {("uplink_down", "Gate"), ("drawer_difference", "Bar D")}
    eventually(lambda: expected <= festival.problems())
    report = festival.report()
    assert {name for name, state in states(report).items() if state == "active"} == {"Bar A", "Bar B", "Bar D"}
    assert (reached_by(report)["Bar C"], reached_by(report)["Bar E"]) == ("Gate", "phone 0000")
    assert [courier["name"] for courier in report["couriers"]] == ["phone 0000"]
    (case,) = report["cases"]
    phrases = (*(f"Bar {bar} has been silent" for bar in "CEF"), "Gate has been unable to upload", "EUR 40.00")
    phrases += ("at least EUR 4.00 missing", case["wristband"])
    page.until(f"{json.dumps(phrases)}.every((phrase) => {SHOWN_PROBLEMS}.some(([cause]) => cause.includes(phrase)))")
    for size in (PHONE, DESKTOP):
        page.resize(*size)
        assert all(remedy for _, remedy in page.run(SHOWN_PROBLEMS))
        assert page.run(HIDDEN_PROBLEMS) == []


@pytest.mark.full
@pytest.mark.proves("B7", "C8")
def test_dashboard_shows_each_problem_and_the_night_completes_when_the_dead_reader_returns(
    tmp_path, stack, require_program
):
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    festival = Festival(tmp_path, stack)
    a, b, c, d, e, f = festival.bars
    dashboard = stack.enter_context(Program(TAPMESH, "dashboard", festival.gate, f"--listen={HOST}:0", "--json"))
    page = open_page(browser, dashboard.until("ready")["address"], PHONE)
    trade_and_fail(festival)
    check_first_screen(festival, page)

    festival.restore_uplink()
    count_and_close(f, "105")
    for bar in (a, b, d, e):
        bar.request("close", "closed")
    festival.carry_until(lambda report: report["verdict"] == NightVerdict.ACCOUNTED_FOR.format(count=5, total=6))
    close = ("night", "close", "--dir", festival.gate, "--out")
    refused = run(TAPMESH, *close, tmp_path / "early")
    assert refused.returncode and "Bar C" in refused.stdout + refused.stderr and not (tmp_path / "early").exists()
    assert "Bar C" in run_ok(TAPMESH, *close, tmp_path / "early", "--incomplete")

    festival.start_online(c).first("closed")
    wait_for_headline(page, NightVerdict.COMPLETE.format(night=1))
    assert night(festival.gate)["is_complete"]
    run_ok(TAPMESH, *close, tmp_path / "final")
    run_ok(TAPMESH, "night", "verify", tmp_path / "final", "--root", festival.gate / "root.pem")
    assert ledger_report(festival.ledger)["sales_minor"] == 3400
