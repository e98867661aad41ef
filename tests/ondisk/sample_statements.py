"""Statements that together have every sentence, row and column. No real event has them all."""

from copy import replace

from mesh.office.traders.documents import render_html
from mesh.office.traders.figures import AppliedAdjustment, Figures, Item, Line, LostCredits
from mesh.office.traders.spreadsheet import render_csv
from mesh.office.traders.statement import (
    WHOLE_EVENT,
    AppliedPayment,
    BarNight,
    CloseReference,
    Contents,
    EarlierStatement,
    Statement,
)
from mesh.office.traders.statement_json import encode_statement
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.payments.entries.trader import Amounts, Commission
from mesh.payments.formats.currency import Currency


def render_files(statement):
    """Return each rendering by its file's suffix."""
    return {
        ".json": encode_statement(statement),
        ".html": render_html(statement, {}, "en"),
        ".csv": render_csv(statement, decimal_comma=False),
        ".comma.csv": render_csv(statement, decimal_comma=True),
    }


def sample_statements():
    lines = [Line(Item.SALES, 550, method, 10_55, 55) for method in PAYMENT_LABELS]
    lines += (Line(item, None, PaymentMethod.CASH, 3_00 + index, 0) for index, item in enumerate(Item))
    bar = BarNight(
        bar="007",
        serial="1",
        night=1,
        day="2027-07-02",
        logs=(),
        close=CloseReference("0a", 2, "0b", missing=0),
        is_complete=True,
        figures=Figures(tuple(lines), owed_minor=21_10),
        untrusted_minor=0,
        cut_off_entries=0,
        excluded_owed_minor=0,
        is_given_up=False,
        inherited_refunds_minor=0,
    )
    final = Contents(
        event="Rock & Roll",
        seller_name="Riverside e.V.",
        seller_address="1 Main St",
        vat_number="DE123456789",
        currency=Currency("EUR", 2),
        trader="Tess",
        commission=Commission(1000, 1900, is_on_net=True),
        night=1,
        corrections_night=None,
        is_event_open=False,
        bars=(bar,),
        payments=(AppliedPayment("2027-07-03", -500_00, -400_00),),
    )
    adjustment = AppliedAdjustment("0c", 1, "0d", 2, 4_00, 15_00, 2_00, note="=missing cup")
    troubled_bars = (
        replace(bar, is_complete=False, close=None, untrusted_minor=1_00, cut_off_entries=2, unposted_minor=3_00),
        replace(bar, close=replace(bar.close, missing=4), inherited_refunds_minor=5_00, obsolete_corrections=("0e",)),
        replace(bar, is_given_up=True, adjustments=(adjustment,), lost_credits=LostCredits(15_00, None)),
        replace(bar, is_given_up=True, lost_credits=LostCredits(0, None, rejected_minor=6_00)),
        replace(bar, night=2, lost_credits=LostCredits(7_00, 6_50)),
    )
    provisional = replace(
        final,
        commission=Commission(1250, 0, is_on_net=False),
        night=WHOLE_EVENT,
        corrections_night=2,
        is_event_open=True,
        bars=troubled_bars,
        payments=(),
        corrections=(adjustment,),
        lost_devices=("007",),
        has_doubtful_returns=True,
    )
    previous = EarlierStatement(2, "2027-07-03", Amounts(sales=9_00, owed=9_00))
    return {
        "final": Statement(1, "2027-07-03", "Office", None, final),
        "provisional": Statement(3, "2027-07-04", "Office", previous, provisional),
    }
