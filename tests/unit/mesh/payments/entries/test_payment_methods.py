"""Every payment method appears in every report that is computed from a register's own log."""

from collections import Counter

import pytest

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Role
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PAYMENT_METHODS, PaymentMethod, takings_columns
from mesh.payments.entries.sale import Order, SaleBody, Tender, open_amount_line
from mesh.payments.formats.currency import Currency
from mesh.payments.views.monitoring.money_at_risk import sum_money_at_risk
from mesh.payments.views.register.day import business_days
from mesh.payments.views.register.sales import COLUMNS, group_postings, sales_rows
from mesh.payments.views.register.z_report import ReportHeading, z_report_fields, z_report_lines
from mesh.payments.views.sales.postings import sale_postings
from tests.support.factory import LogWriter, Venue
from tests.support.histories.tickets import FIRST, TicketScene

EUR = Currency("EUR", 2)
HEADING = ReportHeading("bar", str, str)


@pytest.mark.parametrize("method", PAYMENT_METHODS)
def test_sale_appears_in_every_report(method: PaymentMethod) -> None:
    log = LogWriter(Venue().device("bar", Role.READER))
    order = Order(b"", 0, 0, 0, (open_amount_line(650),))
    sale = SaleBody(1, bytes(16), order, (Tender(method, 650, b""),))
    log.append(Kind.SALE, sale.encode())
    ((day, _),) = business_days(map(decode_entry, log.entries))
    label = PAYMENT_LABELS[method]

    text = " ".join(" ".join(z_report_lines(day, HEADING, EUR)).split())
    assert f"PAYMENTS {label} 6.50 Total 6.50" in text
    assert z_report_fields(day, HEADING)["tenders"][method.name.lower()] == {"in_minor": 650, "back_minor": 0}
    totals = group_postings({"": Counter(sale_postings(sale))}, lambda digest, number: "")
    row = dict(zip(COLUMNS, *sales_rows("bar", None, totals, EUR), strict=True))
    assert (row["paid by"], row["amount"]) == (label.lower(), "6.50")

    is_summed_from_taps = method is PaymentMethod.WRISTBAND
    assert sum_money_at_risk(log.entries).amount_minor == (0 if is_summed_from_taps else 650)
    assert (method in takings_columns([method])) is not is_summed_from_taps


def test_methods_can_be_told_apart_in_every_report() -> None:
    rows = PAYMENT_METHODS.values()
    assert len({row.label for row in rows}) == len({row.status_key for row in rows}) == len(rows)
    assert all(row.fiscal_name for row in rows if row.fiscal_type == "OTHER")


def test_ticket_credit_has_its_own_line_in_the_z_report_and_stays_out_of_the_drawer():
    (scene := TicketScene()).publish({FIRST: 5000})
    ((day, _),) = business_days(map(decode_entry, scene.load(FIRST, scene.gates[0]).gate.entries))
    assert "Ticket credit 50.00" in " ".join(" ".join(z_report_lines(day, HEADING, EUR)).split())
    assert (day.drawer.top_ups_minor, day.card_top_ups_minor, day.receipts) == (0, 0, 0)
