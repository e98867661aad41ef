"""Compares a register's own reports with the tally: its X and Z reports, and `tapmesh report`."""

import json
from collections import Counter

from tests.property.evening.outcome import csv_amounts, product_label, tapmesh
from tests.property.evening.tally import Tally, add_up, flatten, line_totals, local_hour

CSV_KINDS = {"goods": "sale", "refunds": "sale", "tips": "tip"}


def check_x_and_z_reports(outcome):
    for station in outcome.stations:
        for report in station.reports:
            _check_shift(*report)


def check_report_json(outcome):
    """Run `tapmesh report` on the register itself, and on the office's replica of its logs."""
    for station in outcome.stations:
        host = station.host
        own, replicated = (
            [day for day in map(json.loads, output.splitlines()) if day["fingerprint"] == host.certificate.fingerprint]
            for output in (
                tapmesh("report", host.directory, "--json"),
                tapmesh("report", outcome.office, "--of", host.bar, "--json"),
            )
        )
        assert own == replicated
        namesakes = [other.tally for other in outcome.stations if other.host.bar == host.bar and other is not station]
        is_idle = not station.is_open and not station.shift.tally.records
        shifts = station.shifts[: len(own)] if is_idle else station.shifts
        assert [day["z"] for day in own if day["z"]] == [shift.z for shift in station.shifts[:-1]]
        for day, shift in zip(own, shifts, strict=True):
            assert (day["ties_out"], day["missing_entries"], day["not_counted"]) == (True, 0, 0)
            _check_shift(day, shift, station.tally)
            assert day["carried"] in [None, *map(_running_totals, namesakes)]


def check_report_csv(outcome):
    bars = {station.host.bar for station in outcome.stations}
    rows = [row for bar in bars for row in outcome.export("report", outcome.office, "--of", bar, "--csv")]
    open_shifts = {(station.host.serial, station.shift.z) for station in outcome.stations}

    def group(bar, register, z, hour, line):
        kind, rate = CSV_KINDS.get(line.account, "deposit"), "" if line.rate is None else f"{line.rate / 100:g}"
        return bar, "" if (register, z) in open_shifts else str(z), hour, kind, product_label(line), rate

    def audited_group(device, line):
        return group(device.name, device.serial, line.tags.shift, local_hour(line.tags.time_ms), line), line.method

    def group_of(row):
        return row["register"], row["Z"], f"{row['day']} {row['hour']}", row["kind"], row["product"], row["VAT rate"]

    printed = outcome.tally.lines_by(lambda tags, line: group(tags.bar, tags.register, tags.shift, tags.hour, line))
    assert line_totals((group_of(row), *csv_amounts(row)) for row in rows) == printed
    by_method = line_totals(((group_of(row), row["paid by"]), *csv_amounts(row)) for row in rows)
    assert by_method == outcome.audited_lines(audited_group)


def _check_shift(report, shift, register_tally):
    """Check the JSON form of an X or Z report. `register_tally` has the records up to the moment of the report."""
    tally = register_tally.where(shift=shift.z)
    so_far = Tally(record for record in register_tally.records if record.tags.shift <= shift.z)
    carried = report["carried"] or {}
    expected = _sales(tally) | {key: own + carried.get(key, 0) for key, own in _running_totals(so_far).items()}
    assert {key: report[key] for key in expected} == expected
    rates = {row["rate"]: {"gross": row["gross_minor"], "net": row["net_minor"] or 0} for row in report["rates"]}
    assert flatten(rates) == add_up(_turnover(tally))
    assert flatten(report["tenders"]) == add_up(
        ((method, "in_minor" if amount > 0 else "back_minor"), abs(amount))
        for receipt in tally.receipts
        for method, amount in receipt.payments.items()
    )
    assert sum(total["minor"] for total in report["not_paid"].values()) == tally.accounts["gifts"]
    cashiers = {name: cashier(part) | _cups(part) for name, part in tally.by("cashier").items()}
    assert flatten(report["cashiers"]) == flatten(cashiers)
    assert Counter(report["credits_by_reason"], void=report["voided_top_ups_minor"]) == tally.adjustments
    _check_cash_movements(report["drawer"], tally)
    stated = [report["drawer"][f"{name}_minor"] for name in ("expected", "counted", "difference")]
    if report["z"] is None:
        assert stated == [None] * 3, "an X report hides the expected cash"
        return
    assert [report["z"], *stated] == [shift.z, shift.expected, shift.counted, shift.difference]
    assert report["drawer"]["before_float_minor"] == shift.before_float
    if shift.before_float:
        assert report["drawer"]["opening_difference_minor"] == shift.opening_difference
    if shift.float is not None:
        assert report["drawer"]["float_minor"] == shift.float


def _running_totals(tally):
    return {"total_minor": tally.total, "absolute_minor": sum(abs(receipt.total) for receipt in tally.receipts)}


def _sales(tally):
    accounts, numbers = tally.accounts, [receipt.number for receipt in tally.receipts] or [0]
    quantities = add_up((line.account, line.quantity) for line in tally.lines)
    return {
        "receipts": len(tally.receipts),
        "first_receipt": numbers[0],
        "last_receipt": numbers[-1],
        "sold_minor": tally.total,
        "deposits_minor": -accounts["deposits_charged"] - accounts["deposits_returned"],
        "out": quantities["deposits_charged"],
        "back": -quantities["deposits_returned"],
        "tips_minor": -accounts["tips"],
        "refunds_minor": tally.refunded,
        "unitemised_minor": 0,
        "credits_minor": accounts["credits"],
        "card_top_ups_minor": tally.received("top_ups", "card"),
    }


def _turnover(tally):
    """Yield the amounts by VAT rate. Deposits and tips without a rate are not turnover."""
    for line in tally.lines:
        if line.rate is not None:
            yield (line.rate, "net"), line.gross - line.vat
        if line.rate is not None or line.account in {"goods", "refunds"}:
            yield (line.rate, "gross"), line.gross


def cashier(tally):
    accounts = tally.accounts
    return {
        "receipts": len(tally.receipts),
        "top_ups_minor": -accounts["top_ups"],
        "paid_out_minor": accounts["payouts"],
        "credits_minor": accounts["credits"],
        "refunds_minor": tally.refunded,
        "minor": tally.total,
    }


def _cups(tally):
    quantities = add_up((line.account, line.quantity) for line in tally.lines)
    return {"cups_sold": quantities["deposits_charged"], "cups_returned": -quantities["deposits_returned"]}


def _check_cash_movements(drawer, tally):
    accounts = tally.accounts
    assert drawer["top_ups_minor"] == tally.received("top_ups", "cash")
    assert (drawer["paid_out_minor"], drawer["rounding_minor"]) == (accounts["payouts"], -accounts["rounding"])
    moves = [record.moved["cash"] for record in tally.records if record.account == "cash_movements"]
    assert drawer["put_in_minor"] == sum(amount for amount in moves if amount > 0)
    assert [taken["amount_minor"] for taken in drawer["taken_out"]] == [-amount for amount in moves if amount < 0]
