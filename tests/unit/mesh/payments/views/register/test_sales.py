"""Sales by product, hour, VAT rate and payment method agree with the Z reports."""

import random
from collections import Counter
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.chain import parse_genesis
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import DiscountReason, LineKind, Order, OrderLine, SaleBody, Tender, decode_sale
from mesh.payments.entries.till import ClosingTotals, TillAction, TillBody
from mesh.payments.formats.currency import Currency
from mesh.payments.storage.stored_state import open_stored_state
from mesh.payments.views.config.automerge_document import (
    make_initial_change,
)
from mesh.payments.views.register.day import business_days
from mesh.payments.views.register.sales import COLUMNS, group_postings, sales_rows
from mesh.payments.views.register.vat import net_amounts
from mesh.payments.views.reports.journals import JournalSource, UnknownRegister, build_journals
from mesh.payments.views.sales.allocation import allocate_tenders, split_lines
from mesh.payments.views.sales.log_order import money_logs
from mesh.payments.views.sales.postings import sale_postings
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from tests.support.devices.replicas import put
from tests.support.factory import LogWriter, Venue
from tests.support.register.business_day import worked_example
from tests.support.rules import make_config

EUR = Currency("EUR", 2)
HOUR = "2031-07-04 14:00"


def name_of(catalogue: bytes, number: int) -> str:
    return {1: "=cmd|' /C calc'!A0", 2: "Cup"}.get(number, "")


def group_sales(sales):
    return group_postings({HOUR: Counter(posting for sale in sales for posting in sale_postings(sale))}, name_of)


def test_the_worked_z_report_comes_out_by_product_vat_and_tender() -> None:
    register, day = worked_example()
    totals = group_sales(decode_sale(entry.body) for entry in register.entries if entry.kind == Kind.SALE)
    cells = [dict(zip(COLUMNS, map(str, row), strict=True)) for row in sales_rows("+Bar", None, totals, EUR)]
    assert {row["product"] for row in cells} == {"'=cmd|' /C calc'!A0"} and {row["register"] for row in cells} == {
        "'+Bar"
    }
    assert {(row["day"], row["hour"], row["Z"]) for row in cells} == {("2031-07-04", "14:00", "")}

    def total(column: str, **where: str) -> int:
        found = [row for row in cells if all(row[key.replace("_", " ")] == value for key, value in where.items())]
        return sum(round(float(row[column] or 0) * 100) for row in found)

    assert (total("amount", VAT_rate="20"), total("net", VAT_rate="20"), total("VAT", VAT_rate="20")) == (
        3050,
        2542,
        508,
    )
    assert (total("amount", VAT_rate="10"), total("VAT", VAT_rate="10")) == (960, 87)
    assert total("amount", kind="deposit") == 600
    paid = {kind: total("amount", paid_by=kind) for kind in ("wristband", "cash", "card", "given")}
    assert paid == {"wristband": 2850, "cash": 1300, "card": 460, "given": 0}
    assert total("amount") == day.sold_minor == 4610


def test_split_by_method_preserves_line_and_tender_totals() -> None:
    rng = random.Random(11)
    for _ in range(500):
        gross = [rng.randint(-900, 2000) for _ in range(rng.randint(1, 5))]
        rates = [rng.choice((None, 550, 1000, 2000)) for _ in gross]
        net = net_amounts(list(zip(gross, rates, strict=True)))
        lines = tuple(
            OrderLine(LineKind.GOODS, 0, rng.choice((-2, 1, 3)), 0, 0, DiscountReason.NONE, rate, amount, net_minor)
            for amount, rate, net_minor in zip(gross, rates, net, strict=True)
        )
        kinds = rng.sample([PaymentMethod.CASH, PaymentMethod.CARD, PaymentMethod.WRISTBAND], rng.randint(1, 3))
        amounts = [rng.randint(-300, 900) for _ in kinds[1:]]
        amounts = [sum(gross) - sum(amounts), *amounts]
        found = list(split_lines(lines, list(zip(kinds, amounts, strict=True))))
        by_line, by_tender = Counter[int](), Counter[PaymentMethod]()
        for line, kind, (quantity, amount, net_minor) in found:
            at = next(number for number, item in enumerate(lines) if item is line)
            by_line.update({3 * at: quantity, 3 * at + 1: amount, 3 * at + 2: net_minor or 0})
            by_tender[kind] += amount
        expected = [(line.quantity, line.gross_minor, line.net_minor or 0) for line in lines]
        assert [tuple(by_line[3 * at + place] for place in range(3)) for at in range(len(lines))] == expected
        assert [by_tender[kind] for kind in kinds] == amounts


def test_order_that_was_given_away_is_counted() -> None:
    given = OrderLine(LineKind.GOODS, 1, 2, 650, 1300, DiscountReason.GIFT, 2000, 0, 0)
    found = group_sales([SaleBody(1, bytes(16), Order(b"", 0, 0, 0, (given,)), ())])
    ((place, item),) = found.items()
    assert (place.tender, item.quantity, item.gross_minor) == (PaymentMethod.GIVEN, 2, 0)
    assert allocate_tenders([5, 5], [10]) == [[5], [5]]


def test_close_that_signed_something_else_does_not_tie_out() -> None:
    register, _ = worked_example()
    register.record_action(TillAction.CLOSE, 8250, closing=ClosingTotals(1, 406, 412, 8300, 4611, 6674))
    day, signed = next(business_days(register.entries))
    assert signed is not None and not day.ties_out(signed)


def test_log_order_survives_more_restarts_than_known_heads() -> None:
    venue, known, logs = Venue(), list[LogWriter](), list[SimpleNamespace]()
    device = venue.device("stall", Role.READER)
    named = 12  # at most; really KNOWN_HEADS_MAX
    for number in range(5 * named):
        log = LogWriter(device, Lane.MONEY, number=number, known=known[-named:])
        known.append(log)
        logs.append(SimpleNamespace(log_id=log.log_id, genesis=parse_genesis(log.entries[0], venue.root)))
    shuffled = random.Random(3).sample(logs, len(logs))
    assert [log.log_id for log in money_logs(shuffled)] == [log.log_id for log in logs]


@pytest.mark.parametrize("missing", [0, 2])
def test_merged_log_is_compared_with_what_its_register_signed(tmp_path: Path, missing: int) -> None:
    venue = Venue()
    office, bar, other = (
        venue.device("office", Role.MANAGER),
        venue.device("Bar A", Role.READER),
        venue.device("Bar B", Role.READER),
    )
    document, log = LogWriter(office, Lane.CONTROL), LogWriter(bar)
    fields = make_config("Field", zones=("field",))
    document.append(Kind.VENUE_CHANGE, make_initial_change(document.log_id, fields))
    log.append(Kind.TILL, TillBody(TillAction.FLOAT, 0, 1000).encode())
    for number in range(1, 5):
        line = OrderLine(LineKind.GOODS, 0, 1, 100, 0, 0, None, 100, None)
        sale = SaleBody(
            number, number.to_bytes(16), Order(b"", 0, 0, 0, (line,)), (Tender(PaymentMethod.CASH, 100, b""),)
        )
        log.append(Kind.SALE, sale.encode())
    ((day, _),) = business_days(map(decode_entry, log.entries[1:]))
    log.append(Kind.TILL, TillBody(TillAction.CLOSE, 0, 1400, closing=day.closing).encode())
    directory = other.write_directory(tmp_path / "bar-b")
    store = BatchStore(directory / REPLICA_FILE, Durability.PROCESS)
    with store.transaction():
        put(store, document, 0, document.head_seq)
        put(store, log, 0, 2)
        put(store, log, 3 + missing, log.head_seq, branch=1)
    store.close()
    with open_stored_state(directory) as state:
        source = JournalSource.of_holdings("bar-b", state)
        (journal,) = build_journals(source, "bar a").journals
    assert journal.missing == missing
    assert [item.ties_out for item in journal.days] == [not missing]
    assert journal.days[0].day.sold_minor == 400 - 100 * missing
    result = CliRunner().invoke(main, ["report", str(directory), "--of", "Bar A"])
    assert result.exit_code == (3 if missing else 0)
    assert ("DOES NOT MATCH THE SIGNED Z REPORT" in result.output) == bool(missing)
    with pytest.raises(UnknownRegister, match="'Bar A'"):
        build_journals(source, "Bar C")
