"""Sale events: their content, and their revisions as related entries arrive in any order."""

import json
import random
from contextlib import closing
from copy import replace

import pytest

from gateway.backends.local_ledger import open_local_ledger
from gateway.backends.webhook import encode_events
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import SALE_LINES_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import DiscountReason, LineKind, OrderLine, Tender
from mesh.payments.entries.supplement import Supplement
from tests.support.backends.sale_events import (
    BEER,
    SALES,
    TAPS,
    VOUCHER,
    Evening,
    backend_events,
    drain,
    post,
    runs,
    sell,
    sign_in,
)
from tests.support.factory import LogWriter, Wristband

REFUNDED_BEER = replace(BEER, quantity=-1, gross_minor=-600, net_minor=-500)


@pytest.fixture
def evening():
    return Evening()


@pytest.fixture
def ledger(evening, tmp_path):
    with closing(open_local_ledger(tmp_path / "backends.db", evening.root)) as ledger:
        post(ledger, runs(evening.config))
        yield ledger


def test_event_has_the_lines_by_payment_method_and_links_to_its_tap(evening):
    bar, band = evening.register(), Wristband(evening.venue, 1)
    band.issue(bar, 5000)
    tap = band.sell(bar, 500)
    lines = (
        OrderLine(LineKind.GOODS, 1, 2, 600, 120, DiscountReason.STAFF, 2000, 1080, 900),
        OrderLine(LineKind.CUP_OUT, 2, 2, 200, 0, 0, None, 400, None),
        OrderLine(LineKind.TIP, 0, 1, 23, 0, 0, None, 23, None),
    )
    tenders = (
        Tender(PaymentMethod.WRISTBAND, 500, tap.tap_id),
        Tender(PaymentMethod.VOUCHER, 600, VOUCHER),
        Tender(PaymentMethod.CASH, 403, b""),
    )
    bar.append(Kind.SUPPLEMENT, Supplement(1, rounding_minor=2).encode())
    sell(bar, 7, lines, tenders)
    taps, (sale,) = backend_events(evening.root, runs(*evening.logs, bar))
    beer = {"product": 1, "name": "Beer", "vat_rate": 2000}
    cup = {"kind": "deposit_charged", "product": 2, "name": "Cup", "vat_rate": None}
    tip = {"kind": "tip", "product": 0, "name": None, "vat_rate": None}
    assert sale == {
        "id": f"{sale['sale']}.{sale['revision']}",
        "sale": sale["sale"],
        "revision": sale["revision"],
        "venue_id": evening.root.venue_id.hex(),
        "bar": "Bar A",
        "register": str(bar.device.certificate.serial),
        "receipt": 7,
        "receipt_id": "7",
        "time": "2026-05-28T20:26:44.000Z",
        "cashier": 1,
        "cashier_name": "Ana",
        "about": None,
        "total": 1503,
        "rounding": 2,
        "lines": [
            {"kind": "goods", **beer, "quantity": 2, "method": "wristband", "gross": 77, "net": 64},
            {"kind": "goods", **beer, "quantity": 0, "method": "voucher", "gross": 600, "net": 500},
            {"kind": "goods", **beer, "quantity": 0, "method": "cash", "gross": 403, "net": 336},
            {**cup, "quantity": 2, "method": "wristband", "gross": 400, "net": 400},
            {**tip, "quantity": 1, "method": "wristband", "gross": 23, "net": 23},
        ],
        "discounts": [{**beer, "quantity": 2, "amount": 120, "reason": "staff"}],
        "payments": [
            {"method": "wristband", "amount": 500, "tap": next(tap["tap"] for tap in taps if tap["type"] == "sale")},
            {"method": "voucher", "amount": 600, "tap": None},
            {"method": "cash", "amount": 403, "tap": None},
        ],
    }


def test_refund_names_its_sale_and_the_cashier_who_made_it(evening):
    bar = evening.register()
    sold = sell(bar, 1)
    sell(bar, 2, [REFUNDED_BEER], about=sold)  # Without a TILL entry, the order decides.
    sign_in(bar, 2)
    restarted = evening.register(bar)
    sell(restarted, 3, [REFUNDED_BEER], about=sold)
    restarted.append(Kind.SUPPLEMENT, Supplement(3).encode())
    sell(restarted, 4, [REFUNDED_BEER], about=sold)
    sign_in(restarted, 0)
    _, (sale, *refunds) = backend_events(evening.root, runs(*evening.logs, bar, restarted))
    assert [(refund["cashier"], refund["cashier_name"]) for refund in refunds] == [(1, "Ana"), (2, "Ben"), (3, None)]
    assert {(refund["about"], refund["total"], refund["lines"][0]["kind"]) for refund in refunds} == {
        (sale["sale"], -600, "refund")
    }


def test_invalid_entries_have_no_effect(evening):
    bar, gateway = evening.register(), LogWriter(evening.venue.device("gateway", Role.GATEWAY))
    for kind in (Kind.SALE, Kind.TAP, Kind.TILL, Kind.STAFF, Kind.CATALOGUE, Kind.SUPPLEMENT):
        bar.append(kind, b"malformed")
    sell(bar, 1)
    sell(bar, 2, tenders=[Tender(PaymentMethod.CASH, 1, b"")])
    sell(gateway, 3)
    bar.append(Kind.SUPPLEMENT, Supplement(1, rounding_minor=2).encode())
    sign_in(bar, 1)
    sell(bar, 4)
    _, sales = backend_events(evening.root, runs(*evening.logs, bar, gateway))
    assert [(sale["receipt"], sale["rounding"]) for sale in sales] == [(1, 0), (4, 0)]


def test_only_a_changed_name_resends_a_sale(evening, ledger):
    bar = evening.register()
    sell(bar, 1, cashier=1)
    sell(bar, 2, cashier=2)
    post(ledger, runs(*evening.logs, bar))
    assert len(drain(ledger, SALES)) == 2
    evening.publish_staff(evening.staff, {1: "Ana", 3: "Cem"})
    post(ledger, runs(evening.staff))
    assert drain(ledger, SALES) == []
    thief = LogWriter(evening.venue.device("stolen", Role.MANAGER), Lane.CONTROL)
    evening.publish_staff(thief, {1: "Nobody"})
    post(ledger, runs(thief))
    assert [sale["cashier_name"] for sale in drain(ledger, SALES)] == ["Nobody"]
    evening.config.append(Kind.REVOCATION, evening.venue.revocation(thief.device))
    ledger.accept([OfferedBatch(*batch) for batch in runs(evening.config)])
    assert ledger.sales.count_undelivered(SALES) > 0
    post(ledger, [])
    assert [sale["cashier_name"] for sale in drain(ledger, SALES)] == ["Ana"]


def eventful_logs(evening):
    """Return logs with an order across a restart, a sale signed three times, an old refund and a revocation."""
    bar, band = evening.register(), Wristband(evening.venue, 1)
    band.issue(bar, 5000)
    sold = sell(bar, 1)
    sign_in(bar, 2)
    half = Tender(PaymentMethod.WRISTBAND, 200, band.sell(bar, 200).tap_id)
    restarted, renamed = evening.register(bar), LogWriter(evening.staff.device, Lane.CONTROL, number=1)
    fork = restarted.fork()
    sell(restarted, 2, tenders=[half, Tender(PaymentMethod.CASH, 400, b"")])
    sell(fork, 2, tenders=[half, Tender(PaymentMethod.CARD, 400, b"approved")])
    restored = evening.register(bar, restarted)
    sell(restored, 2, tenders=[half, Tender(PaymentMethod.VOUCHER, 400, VOUCHER)])
    sell(restored, 3, [REFUNDED_BEER], about=sold)
    evening.publish_staff(renamed, {1: "Anna"})
    renamed.append(Kind.REVOCATION, evening.venue.revocation(bar.device))
    return [evening.prices, evening.staff, renamed, bar, restarted, fork, restored]


@pytest.mark.parametrize("seed", range(5))
def test_an_id_has_one_content_and_the_best_informed_device_wins(evening, tmp_path, seed):
    rng, logs, received = random.Random(seed), eventful_logs(evening), []
    _, expected = backend_events(evening.root, runs(evening.config, *logs))
    assert [(sale["receipt"], sale["cashier_name"]) for sale in sorted(expected, key=lambda sale: sale["receipt"])] == [
        (1, "Anna"),
        (2, "Anna"),
        (3, "Ben"),
    ]
    for device in range(3):
        pending, path, latest = [log.runs(entries_max=2) for log in logs], tmp_path / f"{device}.db", {}
        while pending := [batches for batches in pending if batches]:
            with closing(open_local_ledger(path, evening.root)) as ledger:  # It restarts, perhaps with work left.
                for batches in rng.sample(pending, min(3, len(pending))):
                    ledger.accept([OfferedBatch(*batch) for batch in (*runs(evening.config), batches.pop(0))])
                    for _ in range(rng.randrange(6)):
                        ledger.sales.update(rng.randint(1, 3))
                if not any(pending):
                    post(ledger, [])
                sent = drain(ledger, SALES)
            received += sent
            latest |= {sale["sale"]: sale for sale in sent}
        assert latest == {sale["sale"]: sale for sale in expected}
    contents = {(sale["id"], json.dumps(sale)) for sale in received}
    assert len(contents) == len(dict(contents)) > len(expected)
    assert all(sale["revision"] <= latest[sale["sale"]]["revision"] < 2**53 for sale in received)


def test_first_signed_copy_of_a_sale_counts(evening):
    bar = evening.register()
    sell(bar, 1, tenders=[Tender(PaymentMethod.CARD, 600, b"approved")])
    restored = evening.register(bar)
    sell(restored, 1)
    _, (sale,) = backend_events(evening.root, runs(*evening.logs, restored, bar))
    assert sale["payments"] == [{"method": "card", "amount": 600, "tap": None}]


def test_sales_cost_nothing_until_asked_for_and_then_only_new_entries_are_read(evening, tmp_path):
    bar, path = evening.register(), tmp_path / "backends.db"
    Wristband(evening.venue, 1).issue(bar, 100)
    for number in range(1, 101):
        sell(bar, number)
    with closing(open_local_ledger(path, evening.root)) as ledger:
        ledger.accept([OfferedBatch(*batch) for batch in runs(*evening.logs, bar)])
        assert len(drain(ledger, TAPS)) == 1
        assert ledger._db.execute("SELECT name FROM sqlite_schema WHERE name LIKE 'sale%'").fetchall() == []
    with closing(open_local_ledger(path, evening.root)) as ledger:
        while ledger.sales.update(8):
            assert ledger.sales.count_undelivered(SALES) >= 100
        assert (len(drain(ledger, SALES)), drain(ledger, TAPS), ledger.sales.count_undelivered(SALES)) == (100, [], 0)
    sell(bar, 101)
    with closing(open_local_ledger(path, evening.root)) as ledger:
        post(ledger, [])
        ledger.accept([OfferedBatch(*batch) for batch in runs(bar)])
        assert ledger.sales.count_undelivered(SALES) == 1
        assert [ledger.sales.update(1), ledger.sales.update(1)] == [True, False]
        assert [sale["receipt"] for sale in drain(ledger, SALES)] == [101]


def test_no_statement_scans_the_sales(evening, ledger):
    statements, db = {}, ledger._db
    post(ledger, [])

    def record(cursor, sql, bindings):
        statements[sql.strip()] = bindings
        return True

    db.exec_trace = record
    for log in reversed(eventful_logs(evening)):
        post(ledger, runs(log))
    drain(ledger, SALES)
    ledger.sales.count_undelivered(SALES)
    db.exec_trace = None
    plans = {row[-1] for sql, values in statements.items() for row in db.execute(f"EXPLAIN QUERY PLAN {sql}", values)}
    assert any("sale_of_cashier" in plan for plan in plans)
    assert not [
        plan for plan in plans if plan.split()[:2] in (["SCAN", "sale"], ["SCAN", "entry"], ["SCAN", "sale_waiting"])
    ]


def test_largest_sales_are_sent_in_small_batches(evening, ledger):
    bar = evening.register()
    for number in range(1, 41):
        sell(bar, number, [replace(BEER, discount_minor=1, reason=DiscountReason.SPILLED)] * SALE_LINES_MAX)
    post(ledger, runs(*evening.logs, bar))
    page = ledger.next_page(SALES, 1000)
    assert 10 < len(page.events) < 40 and len(encode_events(page.document, page.events)) < 1_000_000
    assert [sale["total"] for sale in drain(ledger, SALES)] == [600 * SALE_LINES_MAX] * 40
