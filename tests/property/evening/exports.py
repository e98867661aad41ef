"""Compares the independent program, the fiscal closings and the events for backends with the tally."""

from collections import defaultdict
from datetime import UTC, datetime

from gateway.fiscal.closings import CLOSING_COLUMNS, Signed, closing_rows
from mesh.core.chain import parse_genesis
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind
from mesh.payments.entries.sale import decode_sale
from tests.property.evening.outcome import hour_of
from tests.property.evening.tally import Tally, add_up, cents, flatten, line_totals, local_hour
from tests.property.evening.venue import CASHIERS, OPENING_MS
from tests.support.backends.sale_events import backend_events

BACKEND_ACCOUNTS = {
    "goods": "goods",
    "refund": "refunds",
    "deposit_charged": "deposits_charged",
    "deposit_returned": "deposits_returned",
    "tip": "tips",
}


def check_independent_program(outcome):
    registers = {device.serial: register for device, register in outcome.audit.registers.items()}
    for station in outcome.stations:
        tally, register = station.tally, registers.get(station.host.serial)
        if register is None:
            assert not tally.records and not station.is_open and station.shift.z == 1
            continue
        report = register.report()
        assert (report["owed"], report["accounts"]) == (tally.owed, tally.accounts)
        groupings = {
            "shift": report["shifts"],
            "cashier": {("nobody", *CASHIERS)[number]: accounts for number, accounts in report["cashiers"].items()},
            "hour": register.accounts_by(lambda posting: local_hour(posting.tags.time_ms)),
        }
        for tag, found in groupings.items():
            assert flatten(found) == flatten({group: part.accounts for group, part in tally.by(tag).items()})
        assert flatten(report["products"]) == tally.lines_by(lambda _, line: line.product)
        assert flatten(report["vat_rates"]) == tally.lines_by(lambda _, line: line.rate or "none")
        assert add_up((method, sums["gross"]) for method, sums in report["payment_methods"].items()) == tally.payments
        assert [tuple(drawer.values()) for drawer in report["drawers"]] == [
            (shift.z, shift.expected, shift.counted, shift.difference, shift.opening_difference)
            for shift in station.shifts
        ]


def check_fiscal_closings(outcome):
    sales = [
        Signed(parse_genesis(entries[0], outcome.root).certificate, entry, decode_sale(entry.body))
        for entries in outcome.logs.values()
        for entry in map(decode_entry, entries)
        if entry.kind == Kind.SALE
    ]
    sales.sort(key=lambda signed: signed.sale.number)
    zone = datetime.fromtimestamp(OPENING_MS / 1000, UTC).astimezone().tzinfo
    rows = [dict(zip(CLOSING_COLUMNS, row, strict=True)) for row in closing_rows(sales, zone)]
    assert sum(row["receipts"] for row in rows) == 3 * len(outcome.tally.receipts), "a day, a month and a year each"
    perpetual = defaultdict(list)
    for row in rows:
        register = outcome.tally.where(register=int(row["certificate"], 16))
        tally = Tally(record for record in register.records if record.tags.hour.startswith(row["period"]))
        numbers = [receipt.number for receipt in tally.receipts]
        assert (row["receipts"], row["first"], row["last"]) == (len(numbers), numbers[0], numbers[-1])
        assert (cents(row["with VAT"]), cents(row["VAT"])) == (tally.total, tally.vat)
        so_far = perpetual[row["register"], len(row["period"])]
        so_far += [receipt.total for receipt in tally.receipts]
        assert cents(row["perpetual total"]) == sum(so_far)
        assert cents(row["perpetual total of absolute amounts"]) == sum(map(abs, so_far))
        parts = (part.split(": ") for part in row["net by VAT %"].split("; "))
        nets = add_up((None if rate == "none" else round(100 * float(rate)), cents(net)) for rate, net in parts)
        assert nets == add_up((line.rate, line.gross - line.vat) for line in tally.lines)


def check_backend(outcome):
    taps, sales = backend_events(outcome.root, outcome.batches())
    tally, by_receipt = outcome.tally, {(int(sale["register"]), sale["receipt"]): sale for sale in sales}
    assert len(sales) == len(by_receipt) == len(tally.receipts)
    for record in tally.records:
        if receipt := record.receipt:
            register = record.tags.register
            _check_sale_event(by_receipt[register, receipt.number], record, by_receipt.get((register, receipt.refunds)))
    lines = [(int(sale["register"]), line) for sale in sales for line in sale["lines"]]
    by_method = line_totals(_event_line(line, register, line["method"]) for register, line in lines)
    assert by_method == outcome.audited_lines(
        lambda device, line: (line.account, line.product, line.rate, device.serial, line.method)
    )
    charged = add_up((tap["bar"], tap["amount"]) for tap in taps if tap["account"] == "sales")
    assert charged == add_up((bar, part.accounts["wristbands"]) for bar, part in tally.by("bar").items())


def _check_sale_event(sale, record, refunded):
    tags, receipt = record.tags, record.receipt
    assert (sale["bar"], sale["cashier_name"] or "nobody", hour_of(sale["time"])) == (tags.bar, tags.cashier, tags.hour)
    assert (sale["total"], sale["rounding"]) == (receipt.total, receipt.rounding)
    assert sale["about"] == (refunded and refunded["sale"])
    assert add_up((payment["method"], payment["amount"]) for payment in sale["payments"]) == receipt.payments
    assert sum(discount["amount"] for discount in sale["discounts"]) == record.accounts()["gifts"]
    printed = Tally([record]).lines_by(lambda _, line: (line.account, line.product, line.rate))
    assert line_totals(map(_event_line, sale["lines"])) == printed


def _event_line(line, *more_tags):
    group = BACKEND_ACCOUNTS[line["kind"]], line["name"] or "", line["vat_rate"], *more_tags
    return group, line["quantity"], line["gross"], line["gross"] - line["net"]
