"""Ticket credit, adjustments and split payouts of 0.3 open whole, and continue.

Bar A belongs to a trader who pays 10 % commission, and who was granted 4.00 for a power cut. Gate B was lost.

Guest  Paid in                   Bought  Then
ann    30.00 with the ticket     6.50    claimed on the guest page, with the printed code
bob    20.00 with the ticket             bought 5.00 more, not yet loaded; the balance expired, and was restored
cem    20.00                             was given 3.00, which a supervisor approved; claimed
deb    20.00                             was charged 2.00 by a correction; claimed
eve    10.00 at Gate B, offline  2.00    the missing top-up was posted; claimed
fay    20.00                     6.50    claimed
gus    20.00                             was paid 15.00 by hand, and the rest expired
hal    nothing                           loaded ann's ticket again at Gate B, and was charged for it
ian    20.00                     9.00    spent one state twice, and the case is open

A ticket with 12.00 was never loaded, and one with 15.00 was cancelled. Of the five claims, two were exported to the
bank, two are in a signed run, and eve's is in none.
"""

import json

import pytest

from tests.ondisk.festival import ACCOUNTS, TicketedFestival
from tests.ondisk.recorded_reports import assert_same_reports, totals
from tests.support.processes.deployment import peer_option
from tests.support.processes.event import unpack_event
from tests.support.processes.payouts import execute
from tests.support.processes.programs import eventually
from tests.support.ticket_shop import code_of
from tests.support.wording import ClaimStatus

pytestmark = pytest.mark.full
PAID_OUT = {"ann": 2350, "bob": 1850, "cem": 2300, "deb": 1800, "eve": 800, "fay": 1350}
CORRECTIONS = {
    "Sales settled  EUR 3.50": "Sales settled  EUR 6.50",
    "Total  EUR 3.50": "Total  EUR 6.50\nCredits  EUR 3.00",
    "Night 1  EUR 3.50  EUR 150.00": "Night 1  EUR 6.50  EUR 150.00  EUR 3.00",
    "Night 2  EUR 17.50  EUR 10.00": "Night 2  EUR 17.50  EUR 10.00  EUR 0.00",
    "Night 2  EUR 17.50  EUR 40.00": "Night 2  EUR 17.50  EUR 40.00  EUR 0.00",
    "Whole event  EUR 21.00  EUR 160.00": "Whole event  EUR 24.00  EUR 160.00  EUR 3.00",
    "Whole event  EUR 21.00  EUR 190.00": "Whole event  EUR 24.00  EUR 190.00  EUR 3.00",
    "Sales settled  EUR 21.00": "Sales settled  EUR 24.00",
    "Total  EUR 190.00": "Total  EUR 193.00",
    "- Wristband sales less refunds  21.00": "- Wristband sales less refunds  24.00",
    "Wristband sales less refunds  21.00": "Wristband sales less refunds  24.00\n- Credits  3.00",
    "Bar A  19.00  3.00  16.00": "Bar A  19.00  0.00  3.00  16.00",
    "Gate B  5.00  0.00  5.00": "Gate B  5.00  0.00  0.00  5.00",
    "Total  24.00  3.00  21.00": "Total  24.00  0.00  3.00  21.00",
    "Bar A  4  19.00  3.00  16.00  150.00  0.00": "Bar A  4  19.00  0.00  19.00  3.00  150.00  0.00",
    "Gate B  1  5.00  0.00  5.00  40.00  0.00": "Gate B  1  5.00  0.00  5.00  0.00  40.00  0.00",
    "No bar or till  0  0.00  0.00  0.00  -30.00  0.00": "No bar or till  0  0.00  0.00  0.00  0.00  -30.00  0.00",
    "Total  5  24.00  3.00  21.00  160.00  0.00": "Total  5  24.00  0.00  24.00  3.00  160.00  0.00",
    "HOUR  5  24.00  3.00  21.00  180.00  0.00": "Hour  5  24.00  0.00  24.00  3.00  180.00  0.00",
    "Adjustments  0  0.00  0.00  0.00  -20.00  0.00": "Adjustments  0  0.00  0.00  0.00  0.00  -20.00  0.00",
    "Credits without receipt  -3.00  -3.00": "",
    "No VAT stated  8.00  8.00": "No VAT stated  11.00  11.00",
    "Total  21.00  18.84  2.16": "Total  24.00  21.84  2.16\nCredits  3.00",
}
"""That release printed sales of 21.00, because it deducted cem's credit of 3.00."""
DRAWER_CORRECTIONS = {
    "Bar A  100.00  0.00  0.00  100.00": "Bar A  100.00  0.00  0.00  0.00  100.00",
    "Gate B  0.00  0.00  0.00  0.00": "Gate B  0.00  0.00  0.00  10.00  10.00",
    "Total  100.00  0.00  0.00  100.00": "Total  100.00  0.00  0.00  10.00  110.00",
    "Gate B  Open  100.00  100.00  not yet": "Gate B  Open  100.00  110.00  not yet",
}
"""Its `settlement show` left out the posted top-up of 10.00, which its night report expected in the drawer."""


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    with TicketedFestival(unpack_event("e6bce949-adjusted", tmp_path).directory) as unpacked:
        yield unpacked


def test_read_only_commands_print_what_the_release_printed(event):
    payer = {"Riverside e.V.", "DE02 1203 0000 0000 2020 51"}
    values = {"Anna", "Ben (supervisor)", "Bar A", "Gate B", "Beer", *payer}
    assert_same_reports(event, values=values, corrections=CORRECTIONS | DRAWER_CORRECTIONS)


def test_remaining_credit_loads_once_and_every_guest_is_paid_once(event, tmp_path):
    names = ("paid_in", "sold", "bank_payouts", "paid_by_hand", "expired", "lost", "owed")
    signed = sum(PAID_OUT[guest] for guest in ("ann", "cem", "deb", "fay"))
    assert totals(event, *names) == [16000, 2400 - 300, signed, 1500, 500, 400 - 200, 2000 + 800 + 1100]
    event.switch_rules()
    event.open()
    event.open_page()
    event.publish("night", "end-event", "--undo", peer_option(event.bar))  # An ended event loads no ticket credit.
    event.open_night()
    assert event.scan("BOB", "bob") == 2000 + 500
    refusals = {"BOB": "was loaded at", "ANN": "was loaded at", "GONE": "cancelled in the ticket shop"}
    for ticket, reason in refusals.items():
        assert reason in event.type(f"ticket {code_of(ticket)}", "refused")["reason"]
    assert event.tap("order beer", "bob") == 1850
    event.close_night(3, 100)
    event.publish("night", "end-event")

    bob = event.visit_page("bob")
    bob.sees("18.50")
    bob.claim(ACCOUNTS["bob"])
    exported, _ = (run["run"] for run in json.loads(event.office("payouts", "list", "--json"))["runs"])
    event.publish("payouts", "run", "--sign", "--max-transfers=2", "--all")
    event.export("later", "--all", "--earlier-runs", exported)
    transfers = [*execute(tmp_path / "bank").values(), *execute(tmp_path / "later").values()]
    assert sorted(transfers) == sorted((ACCOUNTS[guest], minor) for guest, minor in PAID_OUT.items())
    eventually(lambda: totals(event, *names) == [16500, 2750, sum(PAID_OUT.values()), 1500, 500, 200, 1100])
    event.visit_page("ann").sees(ClaimStatus.SENT)
