"""Nights at a real register without a cash drawer, operated through its page at 800x480.

Set TAPMESH_SCREENSHOTS to a directory to save the screens.
"""

import json
import os
from pathlib import Path

import pytest
import trio

from mesh.office.venue import edit_document
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.bars import Bar, Bars, Placement
from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.processes.commands import CATALOGUE, STAFF, TAPMESH
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    publish_list,
)
from tests.support.processes.panel_clock import hold_panels
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.wording import Button, Headline, ShiftNotice

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full
BY_CARD = ("--card-terminal", "by hand")


def sell(bar, amount):
    bar.request(f"sale {amount}")
    bar.request("card")
    bar.request("charged", "paid")


def z_reports(bar):
    reports = map(json.loads, run_ok(TAPMESH, "report", bar.directory, "--json").splitlines())
    return [(report["z"], report["sold_minor"]) for report in reports if report["z"]]


def night_report(bar):
    return json.loads(run(TAPMESH, "night", bar.directory, "--json").stdout)


def sign_in(staff):
    staff.reads("PIN")
    staff.type("4711")
    staff.touch(Button.SIGN_IN)
    staff.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))


def test_two_nights_on_the_page(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, "product;price;vat\nBeer;5;19\n")
    publish_list(office, STAFF, "name;pin;supervisor\nAnna;4711;no\n")
    bars = Bars((Bar("Main", frozenset({PaymentMethod.CARD})),), (Placement(1, "Main 1", "Main"),))
    trio.run(edit_document, office, ConfigEdit(bars=bars))
    bar = Reader(enrol(office, "Main 1", "reader"), stack)
    load_bootstrap_bundle(office, bar.directory)
    bar.start("--screen=0", *BY_CARD)
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    screenshots = os.environ.get("TAPMESH_SCREENSHOTS")
    gallery = Gallery(screenshots and Path(screenshots) / "cashless")
    staff = InspectedScreen(browser.open(bar.program.first("screen")["address"], 800, 480), gallery)

    for z, night, answer in ((1, 1, None), (2, 1, "Still night 1"), (3, 2, "Open night 2")):
        sign_in(staff)
        if answer:
            staff.reads("Which night is it?")
            staff.touch(answer)
        staff.touch("Beer", Button.PAY)
        staff.choose(Button.CARD)
        staff.choose("Yes")
        staff.sees("green", Headline.PAID)
        staff.touch(Button.MORE)
        assert Button.CASH_DRAWER not in staff.text(".keys")
        staff.touch("Close the night")
        staff.reads("Keep the night open")
        staff.touch("Close the night")
        closed = bar.program.until("report", "closed")
        assert (closed["event"], closed["night"]) == ("closed", night), "released programs expect no other answer"
        report = closed["report"]
        assert (report["z"], report["sold_minor"], report["cashiers"].keys()) == (z, 500, {"Anna"})
        staff.reads(ShiftNotice.NIGHT_CLOSED.format(night=night))
        staff.reads("GRAND TOTAL")
        assert "CASH DRAWER" not in staff.text(".sheet")
        staff.touch(Button.BACK)
    assert not any(gallery.problems.values()), gallery.problems
    assert night_report(bar)["drawers"] == []


def test_staff_who_forget_to_open(tmp_path, stack):
    office = create_office(tmp_path / "event")
    publish_list(office, STAFF, "name;pin;supervisor\nAnna;4711;no\n")
    a, b = (Reader(enrol(office, name, "reader"), stack) for name in ("Bar A", "Bar B"))
    load_bootstrap_bundle(office, a.directory, b.directory)
    peer = peer_option(a.start(*BY_CARD, nfc=False))
    b.start(peer, *BY_CARD, nfc=False)
    for bar in (a, b):
        bar.request("sign in 4711")
        sell(bar, 1)
        bar.request("close", "closed")
    eventually(lambda: night_report(a)["is_complete"])
    publish = (TAPMESH, "venue", "publish", "--venue", office, "--no-mdns", "--interface", HOST, peer)
    run_ok(*publish)
    run_ok(TAPMESH, "night", "close", office, "--out", tmp_path / "night-1.zip")
    run_ok(*publish)

    b.program.kill()
    b.start(*BY_CARD, nfc=False)
    for bar, amount in ((a, 5), (b, 40)):
        bar.request("sign in 4711")
        sell(bar, amount)
        bar.request("close", "closed")
    report = night_report(a)
    assert not report["is_complete"]
    assert "unconfirmed" in {problem["code"] for problem in report["problems"] if problem["subject"] == "Bar B"}
    b.program.kill()
    b.start(peer, *BY_CARD, nfc=False)
    eventually(lambda: night_report(a)["is_complete"])
    assert night_report(a)["nights"][0]["sales_minor"] == 4700

    b.request("sign in 4711")
    sell(b, 2)
    a.request("sign in 4711")
    a.request("open", "opened")
    assert b.program.until("closed")["current_night"] == 2
    sell(b, 20)  # Anna is still signed in.
    b.request("close", "closed")
    assert z_reports(b) == [(1, 100), (2, 4000), (3, 200), (4, 2000)]


def test_till_needs_a_count_and_gets_a_new_cap_each_night(tmp_path, stack):
    office = create_office(tmp_path / "event")
    run_ok(TAPMESH, "venue", "limits", "--venue", office, "--till-top-ups", "20")
    till, bar = Reader(enrol(office, "Till", "till"), stack), Reader(enrol(office, "Bar", "reader"), stack)
    load_bootstrap_bundle(office, till.directory, bar.directory)
    bar.start(peer_option(till.start()), nfc=False)
    assert till.tap("topup 20")["event"] == "green"
    till.request("close", "closed")
    assert z_reports(till) == []
    assert "drawer_not_counted" in {problem["code"] for problem in night_report(till)["problems"]}
    assert till.request("count 20", "report")["drawer"]["difference_minor"] == 0
    assert "report" not in till.request("close", "closed"), "the count has ended the shift"

    assert till.request("float 20", "drawer")["night"] == 2
    assert "top-up limit" in till.request("topup 20", "refused", "red")["reason"]
    bar.request("close", "closed")
    eventually(lambda: any(one["state"] == "closed" for one in night_report(till)["devices"]))
    assert till.tap("topup 20")["event"] == "green"
