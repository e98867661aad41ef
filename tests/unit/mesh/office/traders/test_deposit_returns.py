"""A trader's bar that is no till takes back cups which another bar has sold."""

from mesh.core.kinds import Kind, Operation, Role
from tests.support.settlement.trader_event import BEER, CUP, CUP_BACK, Stall, TraderEvent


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
