"""The Sales pages and the commands agree with figures that were worked out by hand."""

import json
import re
from copy import replace
from hashlib import sha256
from itertools import chain

import pytest

from gateway.office.charts import chart_by_minute
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.entries.giveaway import Giveaway, GiveawayReason
from mesh.payments.entries.sale import LineKind, Order, SaleBody, Tender
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.till import TillAction, TillBody
from mesh.payments.views.register.day import business_days
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.devices.replicas import store_logs
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.register.money_log import by_tap, cash, line
from tests.support.settlement.trader_event import CARD, TraderEvent
from tests.support.wording import Figure

PRICES = Catalogue((Product(1, "Beer", "", 595, 1900), Product(2, "Fries", "", 428, 700)))
BEER, FRIES, CUP = line(595, 1900, product=1), line(428, 700, product=2), line(200, kind=LineKind.CUP_OUT)
ANNA, BEN = Cashier(1, "Anna", bytes(16)), Cashier(2, "<b>Ben", bytes(16))


def sell(bar, cashier, lines, *tenders, refunds=b""):
    bar.receipts += 1
    order = Order(sha256(PRICES.encode()).digest(), cashier.number, 0, 0, lines)
    bar.log.append(
        Kind.SALE, (sale := SaleBody(bar.receipts, bar.receipts.to_bytes(16), order, tenders, refunds)).encode()
    )
    return sale.nonce


def count(bar, amount_minor, **wrong):
    *_, (day, _) = business_days(map(decode_entry, chain.from_iterable(log.entries for log in bar.logs)))
    bar.log.append(
        Kind.TILL, TillBody(TillAction.CLOSE, 1, amount_minor, closing=replace(day.closing, **wrong)).encode()
    )


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    """Bar B is revoked. Its sale after the cutoff counts in the takings, but in no Z report."""
    event = TraderEvent(tmp_path_factory.mktemp("sales"))
    (a, b), guest = event.bars, event.guest
    event.office.append(Kind.CATALOGUE, PRICES.encode())
    event.office.append(Kind.STAFF, StaffList(bytes(16), (ANNA, BEN)).encode())
    sell(a, ANNA, (BEER, CUP), by_tap(guest.sell(a.log, 500)), cash(295))
    refunded = sell(a, BEN, (FRIES, FRIES), cash(856))
    for _ in range(2):  # A restored register may sign it again.
        a.log.append(Kind.GIVEAWAY, Giveaway({GiveawayReason.REFUND: 428}, BEN.number, ANNA.number, bytes(16)).encode())
    sell(a, BEN, (line(-428, 700, product=2),), cash(-428), refunds=refunded)
    count(a, 700)
    count(event.till, 20_000, total_minor=1)
    a.next_night()
    b.next_night()
    sell(a, ANNA, (BEER,), Tender(CARD, 595, b""))
    guest.sell(a.log, 100)
    sell(b, ANNA, (FRIES,), cash(428))
    revocation = event.venue.revocation(b.device, *((log, log.head_seq) for log in b.logs))
    sell(b, BEN, (BEER,), cash(595))
    b.log.append(Kind.GIVEAWAY, Giveaway({GiveawayReason.GIFT: 99}, BEN.number).encode())
    count(b, 0)
    event.office.append(Kind.REVOCATION, revocation)
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *event.logs)
    return event


@pytest.fixture(scope="module")
def browser(event):
    with running_office(event.home) as browser:
        yield browser


def euros(minor):
    return f"{minor / 100:.2f}"


@pytest.mark.parametrize(
    ("night", "methods", "rates", "cashiers"),
    [
        (
            "1",
            {"Wristband": 500, "Cash": 723},
            [(200, None), (428, 400), (595, 500)],
            [("Bar A", 1, 795), ("Bar A", 2, 428)],
        ),
        (
            "2",
            {"Wristband": 100, "Cash": 1023, "Card": 595},
            [(100, None), (428, 400), (1190, 1000)],
            [("Bar A", 1, 595), ("Bar B", 1, 428), ("Bar B", 1, 595)],
        ),
        (
            "",
            {"Wristband": 600, "Cash": 1746, "Card": 595},
            [(300, None), (856, 800), (1785, 1500)],
            [("Bar A", 2, 428), ("Bar A", 2, 1390), ("Bar B", 1, 428), ("Bar B", 1, 595)],
        ),
    ],
)
def test_sales_by_payment_method_vat_rate_and_cashier(event, browser, night, methods, rates, cashiers):
    options = ["--night", night] if night else []
    takings = json.loads(tapmesh("settlement", "takings", event.home / "manager", "--json", *options))
    paid = takings["total"]["by_method"] | {"wristband": takings["total"]["owed_minor"]}
    assert {name.capitalize(): minor for name, minor in paid.items() if minor} == methods
    assert [(one["gross_minor"], one["net_minor"]) for one in takings["rates"]] == rates
    assert (
        sorted((one["device"], one["receipts"], one["minor"]) for one in takings["cashiers"] if one["name"]) == cashiers
    )
    text = browser.get(f"/sales?night={night}").text
    assert all(f"{name} {euros(minor)}" in text for name, minor in methods.items())
    assert text.count(f"Total {euros(sum(methods.values()))}") == 2
    untaxed = re.findall(r"no VAT stated (\S+) \1 0\.00", text)
    assert sum(int(amount.replace(".", "")) for amount in untaxed) == rates[0][0]
    for label, (gross, net) in zip(("7 %", "19 %"), rates[1:], strict=True):
        assert f"{label} {euros(gross)} {euros(net)} {euros(gross - net)}" in text
    text = browser.get(f"/sales/cashiers?night={night}").text
    assert all(f"{bar} {receipts} {euros(minor)}" in text for bar, receipts, minor in cashiers)


def test_cashiers_add_up_to_the_sales(browser):
    page = browser.get("/sales/cashiers")
    assert "All cashiers 6 28.41 4.28 0.00 200.00 0.00 1 0" in page.text and "Anna 2 registers 3 18.18" in page.text
    assert "With EUR 1.00 from" in page.text and "deposits and tips is EUR 29.41" in page.text
    assert "<b>Ben 2 registers 3 10.23 4.28" in page.text and "<b>Ben" not in page.html


def test_cups_are_counted_by_bar(browser):
    assert "Cups Bar or till Sold Returned Bar A 1 0 Total 1 + unknown Unknown" in browser.get("/sales").text
    assert "Returned" not in browser.get("/sales?night=2").text


def test_giveaways_are_listed_by_cashier_and_reason(browser):
    for night in ("", "1"):
        page = browser.get(f"/sales/giveaways?night={night}")
        assert "<b>Ben 1 4.28 4.28 Refund of a sale 1 4.28 4.28 Anna Bar A" in page.text and "<b>Ben" not in page.html
        assert "names no supervisor" in page.text and "nor lists giveaways, sold at Bar A" in page.text
    assert "No credits" in browser.get("/sales/giveaways?night=2").text


def report_of(bar, z):
    return f"/sales/z-report?register={bar.serial}&z={z}"


def test_z_reports_are_listed_by_night_and_register(event, browser):
    def listed(query):
        return [link for link in browser.get(f"/sales/z-reports?{query}").links if "register=" in link]

    a, b = event.bars
    assert listed("night=1") == [report_of(a, 1), report_of(event.till, 1)]
    assert listed("night=2") == [report_of(a, 0), report_of(b, 0)]
    assert listed("search=bar+a") == listed("search=bär+a") == [report_of(a, 1), report_of(a, 0)]
    page = browser.get("/sales/z-reports").text
    assert "3 12.23 -0.23 Bar A Open 2 1 + unknown 5.95 + unknown Bar B Open 2 1 4.28" in page


def test_z_report_is_that_of_the_command(event, browser):
    printed = " ".join(tapmesh("report", event.home / "manager", "--of", "Bar A", "--z", "1").split())
    report = printed[printed.index("Z 1 Bar A") : printed.index(" Z 1, by product")]
    assert "RECEIPTS 12.23 3" in report and "Expected 7.23 Counted 7.00 DIFFERENCE -0.23" in report
    page = browser.get(report_of(event.bars[0], 1))
    assert report in page.text and "do not match" not in page.text and "<b>Ben" not in page.html


def test_z_report_says_what_is_wrong_or_left_out(event, browser):
    revoked = event.bars[1]
    assert "do not match the totals" in browser.get(report_of(event.till, 1)).text
    text = browser.get(report_of(revoked, 0)).text
    assert "X report" in text and "RECEIPTS 4.28 1" in text and "untrusted or invalid: 3" in text
    assert all("has no such shift" in browser.get(report_of(revoked, z)).text for z in (1, "x"))
    assert "register is unknown" in browser.get("/sales/z-report").text


def test_z_report_leaves_out_invalid_entries_also_after_the_index_has_grown(tmp_path):
    bar = (event := TraderEvent(tmp_path)).bars[0]
    sell(bar, ANNA, (BEER,), cash(1))  # Its lines and tenders differ.
    bar.log.append(Kind.TAP, b"")
    for receipts in (1, 2):
        sell(bar, ANNA, (FRIES,), cash(428))
        for path in (event.home / "manager").glob(f"{REPLICA_FILE}*"):
            path.unlink()
        store_logs(event.home / "manager", *event.logs)
        with running_office(event.home) as browser:
            text = browser.get(report_of(bar, 0)).text
        assert f"RECEIPTS {euros(428 * receipts)} {receipts}" in text and "untrusted or invalid: 2" in text


def test_history_has_the_products(event, browser):
    number = event.guest.card.hex()
    _, sale, _ = json.loads(tapmesh("cases", "history", number, event.home / "manager", "--json"))["taps"]
    assert "Beer" in sale["products"]
    assert f"Bar A Sale -5.00 195.00 {sale['products']}" in browser.get(f"/wristbands?number={number}").text


def test_history_has_the_products_of_a_refund(tmp_path):
    event = TraderEvent(tmp_path)
    bar, guest = event.bars[0], event.guest
    event.office.append(Kind.CATALOGUE, PRICES.encode())
    sale = sell(bar, ANNA, (BEER, FRIES), by_tap(tap := guest.sell(bar.log, 1023)))
    refund = replace(by_tap(guest.void(bar.log, tap, 428)), amount_minor=-428)
    sell(bar, ANNA, (line(-428, 700, product=2),), refund, refunds=sale)
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *event.logs)
    taps = json.loads(tapmesh("cases", "history", guest.card.hex(), event.home / "manager", "--json"))["taps"]
    assert [tap["products"] for tap in taps] == ["", "Beer, Fries", "Fries"]


def test_phones_leave_out_times_that_would_overlap():
    chart = chart_by_minute([(minute * 60_000, 500) for minute in range(5)])
    assert [column.x for column in chart.labelled_on_phones("time_label")] == [0, 20, 40]


def test_credits_stand_beside_sales(tmp_path):
    event = TraderEvent(tmp_path)
    event.guest.sell(event.bars[0].log, 44_00)
    event.till.log.append(Kind.SUPPLEMENT, Supplement(ANNA.number).encode())
    event.guest.tap(event.till.log, Operation.REFUND, 30_00)
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *event.logs)
    with running_office(event.home) as browser:
        text = browser.wait_for("/sales", f"{Figure.SALES} EUR 44.00").text
        assert "Credits and allowances EUR 30.00" in text and "14.00" not in text
        nights = browser.get("/closing").text
        assert "44.00 + unknown 200.00 + unknown 30.00 + unknown" in nights and "-30.00" not in nights
