"""A spare laptop takes over the office's register and ledger, and the original comes back."""

import json
import os
import signal
from contextlib import contextmanager
from unittest.mock import patch

import pytest
import trio

from gateway.office.hosting import Hosting
from gateway.office.pages import this_computer
from gateway.office.restore import RESTORE_ROUTE
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.office.hosted import HostedState
from mesh.office.venue import enrol_locally, read_config
from mesh.shell.net.network import Endpoint
from mesh.shell.system.lock import is_locked, read_lock_owner
from tests.support.backups import confirm_sheet
from tests.support.office import running_office
from tests.support.processes.commands import GATEWAY, STATUS, TAPMESH
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, Reader, port_of
from tests.support.processes.programs import eventually, run, run_ok, unwrap

pytestmark = pytest.mark.full
TAKEN_OVER = "Another computer has taken over the ledger"


@pytest.fixture
def laptops(tmp_path, monkeypatch):
    monkeypatch.setenv("TAPMESH_DEVICE", "none")
    for name in "abc":
        (tmp_path / name).mkdir()
    return [tmp_path / name / "event" for name in "abc"]


def prepare_restore(original):
    """Back the event up, and return the function that restores it on another office's first page."""
    backup, key = original.get("/backup/download").body, confirm_sheet(original)
    return lambda spare: spare.submit(spare.first_page, RESTORE_ROUTE, backup=backup, key=key)


def create_event(browser, stack):
    """Return a running bar that knows of no peer."""
    browser.submit(browser.first_page, "/create", name="Riverside", zones="south,north")
    bar = Reader(browser.office.venue.parent.with_name("bar"), stack)
    trio.run(enrol_locally, browser.office.venue, bar.directory, "Bar", frozenset({Role.READER}), "south")
    bar.start(nfc=False)
    bar.request("float 100", "drawer")
    return bar


def connect(bar, browser):
    bar.program.quit()
    bar.start(*(f"--peer={peer}" for peer in browser.office.hosting.peers()), nfc=False)


def address_of(bar):
    return [Endpoint(HOST, port_of(bar.program))]


def resume(browser):
    page = browser.submit(browser.wait_for("/", "Resume on this computer"), "/computer/resume", original_is_off="on")
    assert "This computer now runs Office ledger." in page.text


def sell(register):
    assert register.request("sale 4.00")["event"] == "amber"
    assert register.request("cash")["event"] == "paid"


def sell_and_settle(bar):
    def is_settled():
        logs = json.loads(run_ok(STATUS, "--dir", bar.directory, "--json"))["own"]["logs"]
        return {log["head_seq"] - log["receipt_seq"] for log in logs if log["lane"] == "MONEY"} == {0}

    sell(bar)
    eventually(is_settled)


def posted_minor(venue):
    takings = json.loads(run_ok(TAPMESH, "settlement", "takings", "--dir", venue / "ledger", "--json"))
    return sum(sum(bar["by_method"].values()) for bar in takings["bars"])


@contextmanager
def isolated_register(venue, stack):
    register = Reader(venue / "register", stack)
    register.start(nfc=False)
    yield register
    register.program.quit()


@contextmanager
def asleep(directory):
    pid = int(read_lock_owner(directory))
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


async def never_start(hosting):
    await trio.sleep_forever()


def sold_by_marie(venue):
    (marie,) = json.loads(run_ok(TAPMESH, "traders", "list", "--venue", venue, "--json"))["traders"]
    return marie["sales_minor"]


def test_each_new_register_sells_for_the_old_ones_trader_from_its_first_sale(laptops, stack, monkeypatch):
    original, *spares = laptops
    monkeypatch.setattr(Hosting, "_register_command", never_start)  # So that it sells before its first sync.
    with running_office(original) as browser:
        bar = create_event(browser, stack)
        restore = prepare_restore(browser)
    with running_office(original, address_of(bar)) as browser:
        truck = {"name": "Truck", "register": "Office register", "takes": ["card"]}
        browser.submit(browser.get("/devices/bars"), "/devices/bars", **truck)
        browser.submit(browser.get("/traders"), "/traders/assign", trader="Marie", bar="Truck")
        prices = b"product,price,bars\nBeer,4.00,\nWaffle,6.00,Truck\n"
        browser.confirm(browser.submit(browser.get("/lists"), "/lists/prices", list=prices))
        browser.office.sync.sync_now()

    for count, spare in enumerate(spares, 1):
        with running_office(spare, address_of(bar)) as browser:
            restore(browser)
            resume(browser)
            preview = browser.submit(browser.get("/"), "/computer/register")
            assert "Office register is in Truck, and sells for Marie" in preview.text
            assert "tops up as Office register." in browser.confirm(preview).text
            with isolated_register(spare, stack) as register:
                register.request("order waffle", "amber")
                register.request("card", "amber")
                assert register.request("charged", "paid")["amount_minor"] == 600
            browser.office.sync.sync_now()
            register.start(f"--peer={address_of(bar)[0]}", nfc=False)
            eventually(lambda: sold_by_marie(spare) == 600 * count)  # noqa: B023
            register.program.quit()


def test_retired_register_is_switched_on_again_in_its_bar_and_zone(laptops, stack):
    venue = laptops[0]
    with running_office(venue) as browser:
        browser.submit(browser.first_page, "/create", name="Riverside", zones="south,north")
        browser.submit(browser.get("/devices/bars"), "/devices/bars", name="Truck", register="Office register")
        browser.wait_for("/", "The register is running")
        browser.confirm(browser.submit(browser.get("/devices/show?device=Office register"), "/devices/retire"))
        page = browser.wait_for("/", "The register was retired")
        with patch.object(this_computer, "record_location", side_effect=LocalError("interrupted")):
            assert "nterrupted" in browser.submit(page, "/computer/register").text
        assert "Office register is in Truck" in browser.submit(browser.get("/"), "/computer/register").text
        browser.wait_for("/", "The register is running")
    assert read_config(venue).zone_of("Office register") == "south"
    assert len(list(venue.glob("former-register-*/own.db"))) == 1


def test_retired_register_whose_store_is_damaged_is_not_taken_for_rescued(laptops):
    venue = laptops[0]
    with running_office(venue) as browser:
        browser.submit(browser.first_page, "/create", name="Riverside")
        browser.wait_for("/", "The register is running")
        browser.confirm(browser.submit(browser.get("/devices/show?device=Office register"), "/devices/retire"))
        assert "may not have been passed on" not in browser.wait_for("/", "The register was retired").text
    (venue / "register/own.db").write_bytes(b"damaged" * 1000)
    with running_office(venue) as browser:
        page = browser.wait_for("/", "Its last sales may not have been passed on")
        assert "sales are only in" in browser.submit(page, "/computer/register").text


def test_original_that_is_started_again_yields_loses_no_sale_and_can_carry_on_later(laptops, stack, monkeypatch):
    original, spare, third = laptops
    with running_office(original) as browser:
        bar = create_event(browser, stack)
        browser.wait_for("/", "The ledger is running")
        restore = prepare_restore(browser)
        connect(bar, browser)
        sell_and_settle(bar)
    with isolated_register(original, stack) as register:
        register.request("float 100", "drawer")
        sell(register)

    with running_office(spare, address_of(bar)) as copy:
        restore(copy)
        resume(copy)
        copy.confirm(copy.submit(copy.get("/"), "/computer/register"))
        sell_and_settle(bar)
        with running_office(original, address_of(bar)) as browser:
            browser.wait_for("/", TAKEN_OVER)
            browser.wait_for("/", "The register was retired")
            eventually(lambda: not is_locked(original / "ledger"))
            sell_and_settle(bar)
            eventually(lambda: posted_minor(spare) == 1600)
            with monkeypatch.context() as patched:
                patched.setattr("gateway.office.sync.HANDOVER_S", 1.0)
                browser.wait_for("/", "Sync is paused, because another computer has taken over")
                assert not is_locked(original / "manager")
            restore_superseded = prepare_restore(browser)
        assert copy.office.hosting.ledger.state is HostedState.ENABLED
    with running_office(third) as alone:
        assert TAKEN_OVER not in (page := restore_superseded(alone)).text
        assert "Continue from the backup?" in alone.submit(page, "/computer/resume", original_is_off="on").text
    by_hand = run(GATEWAY, "run", "--dir", original / "ledger", *LOCAL_OPTIONS, "--json")
    assert by_hand.returncode and '"ready"' not in by_hand.stdout
    assert "another computer has taken over" in unwrap(by_hand.stderr)

    with running_office(original, address_of(bar)) as browser:
        resume(browser)
        sell_and_settle(bar)
        eventually(lambda: posted_minor(original) == 2000)
        assert TAKEN_OVER not in browser.get("/").text
        with running_office(spare, address_of(bar)) as copy:
            copy.wait_for("/", TAKEN_OVER)
            sell_and_settle(bar)


def test_running_original_yields_once_it_wakes_up(laptops, stack):
    original, spare, _ = laptops
    with running_office(original) as browser:
        bar = create_event(browser, stack)
        browser.wait_for("/", "The ledger is running")
        restore = prepare_restore(browser)
        connect(bar, browser)
        sell_and_settle(bar)
        with running_office(spare, address_of(bar)) as copy:
            with asleep(original / "ledger"):
                restore(copy)
                resume(copy)
                sell_and_settle(bar)
            sell(bar)
            browser.wait_for("/", TAKEN_OVER)
            sell_and_settle(bar)
            assert posted_minor(spare) == 1600
            assert "The register is running" in browser.get("/").text
