"""While taps are missing or untrusted, the summary and the night report agree with each other and with the tills."""

import json

import pytest

from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.wristbands import TapReader
from mesh.payments.views.wristbands.statement import wristband_statement
from tests.support.night.closing import tapmesh
from tests.support.settlement.trader_event import Stall, TraderEvent
from tests.support.wording import Figure


def dead_device(event, role):
    event.late.add(dead := Stall(event, "Dead", event.venue.device("Dead", role)))
    event.write_off(dead, without=dead.logs)
    return dead


def reports(event):
    """Return the summary, the night report, and the balance that the guest sees."""
    event.upload()
    summary = json.loads(tapmesh("settlement", "summary", "--dir", event.ledger, "--json"))
    with open_holdings(event.ledger) as holdings:
        report = night_report(holdings, event.clock_ms)
        statement = wristband_statement(TapReader(holdings).source, event.guest.card)
    assert sum(report.money_places().values()) == sum(report.money_sources().values())
    assert (summary["difference_minor"], summary["owed_to_guests_minor"]) == (0, report.owed_to_guests_minor)
    shown = " ".join(tapmesh("settlement", "show", "--dir", event.ledger).split())
    assert f"= {Figure.OWED_TO_GUESTS} {report.owed_to_guests_minor / 100:.2f}" in shown
    return summary, report, statement.owed_minor


@pytest.mark.parametrize(("rules", "sold", "warned"), [(4, 1000, []), (5, 300, [300])])
def test_voided_sale_in_a_gap_is_still_owed_to_the_guest(tmp_path, rules, sold, warned):
    event = TraderEvent(tmp_path, "", rules)
    dead, guest = dead_device(event, Role.READER), event.guest
    guest.void(dead.log, guest.sell(dead.log, 700))
    guest.sell(dead.log, 300)
    guest.sell(event.till.log, 100)
    summary, report, balance = reports(event)
    assert (balance, report.owed_to_guests_minor) == (19_600, 19_900 - sold)
    assert summary["missing_sales_minor"] == report.totals.missing_sales_minor == sold
    assert [one.amount_minor for one in report.problems if one.code == "unposted_taps"] == warned


@pytest.mark.parametrize(("operation", "owed"), [(Operation.TOP_UP, 40_100), (Operation.PAYOUT, 100)])
def test_dead_tills_taps_change_what_is_owed(tmp_path, operation, owed):
    event = TraderEvent(tmp_path, "")
    event.guest.tap(dead_device(event, Role.TILL).log, operation, 20_000)
    event.guest.top_up(event.till.log, 100)
    _, report, balance = reports(event)
    assert report.owed_to_guests_minor == balance == owed


def test_untrusted_top_ups_are_set_apart_from_suspense(tmp_path):
    event = TraderEvent(tmp_path, "A")
    (bar,), guest = event.bars, event.guest
    guest.sell(bar.log, 5300)
    guest.sell(event.till.log, 100)
    guest.top_up(bar.log, 12_000)
    event.office.append(Kind.REVOCATION, event.venue.revocation(bar.device))
    summary, report, balance = reports(event)
    assert summary["suspense_minor"] == report.money_sources()["in suspense"] == 5300
    assert any("EUR 53.00 is in suspense, besides EUR 120.00" in one.text for one in report.problems)
    assert report.owed_to_guests_minor == balance == 14_600
