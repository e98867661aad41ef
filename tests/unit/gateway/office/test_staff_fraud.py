"""Two frauds break no rule, so the pages and commands must show them side by side with honest figures."""

import json

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.entries.supplement import Supplement
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.devices.replicas import store_logs
from tests.support.factory import Wristband
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.settlement.trader_event import CASH, CUP, CUP_BACK, TraderEvent

ANNA, BEN = Cashier(1, "Anna", bytes(16)), Cashier(2, "<b>Ben", bytes(16))


def words(text):
    return " ".join(text.split())


def deliver(event):
    for path in [*event.home.glob(f"manager/{REPLICA_FILE}*"), *event.home.glob("manager/checkpoint*")]:
        path.unlink()
    store_logs(event.home / "manager", *event.logs)
    event.upload()


def test_cup_returns_stand_beside_each_traders_deposits(tmp_path):
    event = TraderEvent(tmp_path, "ABC")
    honest, cheat, _ = event.bars
    for trader, bar in ("Beers", "Bar A"), ("Tacos", "Bar B"), ("Waffles", "Bar C"):
        event.run("assign", trader, bar)
    honest.order(CASH, *[CUP] * 5)
    honest.order(CASH, CUP_BACK)
    cheat.order(CASH, *[CUP_BACK] * 3)
    deliver(event)
    table = "Cup deposits Trader Charged Returned Excess returns Tacos 0.00 6.00 6.00 Beers 10.00 2.00 0.00"
    assert f"{table} Note" in words(tapmesh("traders", "list", event.ledger))
    assert f"{table} Note" in words(event.run("statement", "--out", event.out))
    with running_office(event.home) as browser:
        page = browser.get("/traders")
        assert "Cup deposits: EUR 0.00 charged, EUR 6.00 returned" in page.text and page.text.count("Cup deposits") == 2
        assert table in browser.submit(page, "/traders/due").text


@pytest.fixture(scope="module")
def replaced(tmp_path_factory):
    """Ben pays out two replacements, one in each night. Anna pays out an ordinary wristband, and part of a third."""
    event = TraderEvent(tmp_path_factory.mktemp("replaced"))
    event.office.append(Kind.STAFF, StaffList(bytes(16), (ANNA, BEN)).encode())
    bands = (Wristband(event.venue, number) for number in range(2, 99))

    def replace(amount_minor, times=1):
        (band := next(bands)).issue(event.till.log, amount_minor)
        for _ in range(times):
            old, band = band, next(bands)
            band.reissue(event.till.log, old, amount_minor)
        return band

    def pay_out(cashier, band, amount_minor):
        event.till.log.append(Kind.SUPPLEMENT, Supplement(cashier.number).encode())
        band.tap(event.till.log, Operation.PAYOUT, amount_minor)

    pay_out(BEN, replace(120_00), 120_00)
    pay_out(ANNA, event.guest, 200_00)
    pay_out(ANNA, replace(15_00), 5_00)
    replace(40_00)
    event.till.next_night()
    pay_out(BEN, replace(30_00, times=2), 30_00)
    replace(7_00).tap(event.till.log, Operation.PAYOUT, 7_00)
    deliver(event)
    return event


@pytest.mark.parametrize(
    ("night", "rows"),
    [
        ("", [("<b>Ben", 2, 150), ("Not signed in", 1, 7), ("Anna", 1, 5)]),
        ("1", [("<b>Ben", 1, 120), ("Anna", 1, 5)]),
        ("2", [("<b>Ben", 1, 30), ("Not signed in", 1, 7)]),
    ],
)
def test_payouts_from_replacements_are_listed_by_cashier(replaced, night, rows):
    with running_office(replaced.home) as browser:
        page = browser.get(f"/sales/cashiers?night={night}")
    table = " ".join(f"{cashier} Till {number} {euros}.00" for cashier, number, euros in rows)
    assert f"Payouts from replacement wristbands Cashier Till Number Amount {table} These" in page.text
    assert "<b>Ben" not in page.html
    for source in replaced.home / "manager", replaced.ledger:
        command = "settlement", "takings", source, *(["--night", night] if night else [])
        assert table.replace(" Till", ", Till") in words(tapmesh(*command))
        listed = json.loads(tapmesh(*command, "--json"))["replacement_payouts"]
        assert [(row["cashier"], row["payouts"], row["amount_minor"] / 100) for row in listed] == rows
