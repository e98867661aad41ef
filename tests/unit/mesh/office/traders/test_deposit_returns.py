"""A trader's bar that is no till takes back cups which another bar has sold."""

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.service.night import open_holdings, read_night
from tests.support.devices.replicas import store_logs
from tests.support.rules import RULES_DEPOSIT_RETURNS
from tests.support.settlement.trader_event import BEER, CASH, CUP, CUP_BACK, Stall, TraderEvent, tapmesh


def event_with_cashless_bar(directory):
    event = TraderEvent(directory, "A")
    bar = Stall(event, "Exit", event.venue.device("Exit", Role.READER))
    event.run("assign", "Anna", "Exit")
    return event, bar


def test_returned_deposits_cost_the_trader_nothing(tmp_path):
    event, bar = event_with_cashless_bar(tmp_path)
    event.bars[0].order(event.guest, BEER, *[CUP] * 5)
    bar.order(event.guest, CUP_BACK)
    bar.order(event.guest, BEER, *[CUP_BACK] * 4)
    assert event.due() == {"Anna": 650} and event.guest.balance == 20_000 - 2 * 650
    event.verify(event.issue()["Anna"]["evidence"])


def test_a_return_without_a_receipt_is_the_traders_cost_unless_a_thief_signed_it(tmp_path):
    event, bar = event_with_cashless_bar(tmp_path)
    bar.order(event.guest, BEER)
    event.guest.tap(bar.log, Operation.DEPOSIT_RETURN, 200)
    cutoff = bar.log, bar.log.head_seq
    event.guest.tap(bar.log, Operation.DEPOSIT_RETURN, 9000)
    event.office.append(Kind.REVOCATION, event.venue.revocation(bar.device, cutoff))
    assert event.due() == {"Anna": 650 - 200}


def close_with_returns(event, sold):
    """Anna's bar pays out cash for three cups. Bert's sells `sold` cups, and takes one back."""
    event.run("assign", "Anna", "Bar A")
    event.run("assign", "Bert", "Bar B")
    event.bars[0].order(CASH, *[CUP_BACK] * 3)
    event.bars[1].order(event.guest, BEER, *[CUP] * sold, CUP_BACK)
    for stall in (event.till, *event.bars):
        stall.close()


def provisional(event):
    return [name for name, statement in event.issue("--night", 1).items() if statement["provisional"]]


def test_cups_that_nobody_sold_keep_a_statement_provisional_until_they_are_accepted(tmp_path):
    event = TraderEvent(tmp_path)
    close_with_returns(event, sold=3)
    assert provisional(event) == ["Anna"]
    event.verify(event.issue("--night", 1)["Anna"]["evidence"])
    tapmesh("venue", "edit", "--venue", event.home, "--extra-returns", "2")
    assert provisional(event) == []


def test_cash_returns_above_the_cap_keep_a_statement_provisional(tmp_path):
    event = TraderEvent(tmp_path)
    close_with_returns(event, sold=4)
    tapmesh("venue", "limits", "--venue", event.home, "--bar-returns", "1")
    assert provisional(event) == ["Anna"]


def test_a_final_statement_stands_when_the_rules_begin_to_count_its_returns(tmp_path):
    event = TraderEvent(tmp_path, rules=RULES_DEPOSIT_RETURNS)
    close_with_returns(event, sold=1)
    assert provisional(event) == []
    tapmesh("venue", "edit", "--venue", event.home, "--newest-rules")
    assert provisional(event) == []


def sync_office(event):
    store_logs(event.home / "manager", *(log for log in event.logs if log is not event.office))


def cup_warnings(event):
    event.upload()
    return [problem.text for problem in read_night(event.ledger).problems if problem.code == "unsold_returns"]


def test_new_rules_doubt_only_later_returns(tmp_path):
    event = TraderEvent(tmp_path, rules=RULES_DEPOSIT_RETURNS)
    close_with_returns(event, sold=1)
    tapmesh("venue", "limits", "--venue", event.home, "--bar-returns", "1")
    sync_office(event)
    tapmesh("venue", "edit", "--venue", event.home, "--newest-rules")
    assert not cup_warnings(event)
    for stall in (event.till, *event.bars):
        stall.open()
    event.bars[0].order(CASH, CUP_BACK)
    for stall in (event.till, *event.bars):
        stall.close()
    assert provisional(event) == []
    assert event.issue("--night", 2)["Anna"]["provisional"]
    assert "EUR 2.00 in deposits" in cup_warnings(event)[0]


@pytest.mark.parametrize(("trusted", "expected"), [(1, []), (2, ["Anna"])])
def test_revoking_a_register_ends_the_doubt_only_about_returns_after_its_cutoff(tmp_path, trusted, expected):
    event = TraderEvent(tmp_path)
    bar = event.bars[0]
    for _ in range(trusted):
        bar.order(CASH, CUP_BACK)
    cutoff = bar.log, bar.log.head_seq
    close_with_returns(event, sold=6)
    tapmesh("venue", "limits", "--venue", event.home, "--bar-returns", "3")
    event.office.append(Kind.REVOCATION, event.venue.revocation(bar.device, cutoff))
    assert provisional(event) == expected


def test_charging_invented_cups_restores_deposits_and_vat(tmp_path):
    event = TraderEvent(tmp_path)
    event.till.order(CASH, *[CUP_BACK] * 4)
    close_with_returns(event, sold=5)
    assert "Bar A (EUR 6.00), Till (EUR 8.00)" in cup_warnings(event)[0]
    sync_office(event)
    parties = "--from", "trader:Anna", "--to", "deposits"
    tapmesh(
        "adjust",
        "correct",
        "6",
        *parties,
        "--note",
        "no cups",
        "--venue",
        event.home,
        "--yes",
        "--no-mdns",
        "--interface",
        "127.0.0.1",
    )
    assert not cup_warnings(event) and provisional(event) == []
    with open_holdings(event.home / "manager") as holdings:
        assert not read_journal(holdings).open_accounts() & {"Deposits kept", "Own VAT", "Gains from corrections"}
