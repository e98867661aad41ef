"""A trader's bar is replaced twice in one night from the office's pages, with real devices."""

import re
from contextlib import ExitStack

import httpx2
import pytest

from mesh.shell.net.network import Endpoint
from reader.screen.page_protocol import KEY_HEADER
from tests.support.night.commands import count_and_close, night
from tests.support.office import running_office
from tests.support.processes.commands import DEVICE, JOIN
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    port_of,
    start_gateway,
    start_settlement,
    stop,
)
from tests.support.processes.programs import eventually, run_ok
from tests.support.wording import NightVerdict

PRICES = b"product,price,bars\nFries,4.00,Truck\nBeer,6.00,Main Bar\n"


def replace(office, condition):
    """Return the join code, and the address of the old device's page."""
    page = office.get("/devices/show?device=Truck")
    slip = office.confirm(office.submit(page, "/devices/replace", condition=condition))
    return re.search("<code>(.*)</code>", slip.html)[1], slip.links[-1]


def join(office, code, directory):
    run_ok(
        JOIN,
        code,
        "--dir",
        directory,
        f"--at={HOST}:{office.office.joining.wait_until_listening()}",
        f"--interface={HOST}",
    )
    return directory


def write_off(office, address):
    assert "Written off" in office.confirm(office.submit(office.get(address), "/closing/sign-off")).text


def sell_fries(bar):
    bar.request("order fries")
    bar.request("cash", "paid")


def expect_stock(bar, left):
    address, _, key = bar.program.first("screen")["address"].partition("#")
    with httpx2.Client(base_url=address, headers={KEY_HEADER: key}, trust_env=False) as screen:
        eventually(lambda: list(screen.get("/about").json()["left"].values()) == [left])
        menu = screen.get("/prices").text
    assert "Fries" in menu and "Beer" not in menu


@pytest.mark.full
def test_replacements_keep_the_menu_the_stock_and_the_trader(tmp_path):
    venue = create_office(tmp_path / "event")
    with ExitStack() as stack:

        def open_bar(directory, left):
            bar = Reader(directory, stack)
            bar.start(f"--peer={gate}", "--screen=0", nfc=False)
            expect_stock(bar, left)
            bar.request("float 100")
            sell_fries(bar)
            return bar

        ledger = stack.enter_context(start_settlement(enrol(venue, "Ledger", "settlement")))
        gate = Endpoint(
            HOST, port_of(stack.enter_context(start_gateway(enrol(venue, "Gate", "gateway"), port_of(ledger))))
        )
        truck = enrol(venue, "Truck", "reader")
        with running_office(venue, [gate]) as office:
            office.confirm(office.submit(office.get("/lists"), "/lists/prices", list=PRICES))
            office.confirm(
                office.submit(office.get("/lists"), "/lists/stock", list=b"bar,product,number\nTruck,Fries,9\n")
            )
            office.submit(office.get("/traders"), "/traders/assign", trader="Anna", bar="Truck")
            first = open_bar(truck, 9)
            code, working = replace(office, "working")
            count_and_close(first, 104)
            office.wait_for(working, "Closed")
            office.wait_for("/sales", "EUR 4.00")
            stop(first.program)
            write_off(office, working)
        with running_office(venue, [gate]) as office:
            second = open_bar(join(office, code, tmp_path / "second"), 8)
            office.wait_for("/sales", "EUR 8.00")
            stop(second.program)
            second.start(nfc=False)
            sell_fries(second)
            second.program.kill()
            code, broken = replace(office, "broken")
            third = open_bar(join(office, code, tmp_path / "third"), 7)
            count_and_close(third, 104)
            office.wait_for("/sales", "EUR 12.00")
            assert not night(venue / "manager")["is_complete"]
            run_ok(DEVICE, "load", second.directory, "--dir", venue / "manager")
            expect_stock(third, 5)
            write_off(office, broken)
            office.wait_for("/closing", NightVerdict.COMPLETE_IN_CLOSING.format(night=1))
            issued = office.submit(office.get("/traders"), "/traders/statements")
            statement = office.get(next(link for link in issued.links if link.endswith(".csv"))).body.decode()
            sales = dict(re.findall(r",([^,]*),sales,,\w*,([\d.]+),", statement))
            assert sales == {"Truck": "4.00", "Truck (series 2)": "8.00", "Truck (series 3)": "4.00", "": "16.00"}
            third.request("open", "opened")
            third.request("float 100")
            office.confirm(office.submit(office.get("/lists/count"), "/lists/count", **{"number:Fries": "3"}))
            expect_stock(third, 3)
            sell_fries(third)
            expect_stock(third, 2)
            count_and_close(third, 104)
            office.wait_for("/closing", NightVerdict.COMPLETE_IN_CLOSING.format(night=2))
