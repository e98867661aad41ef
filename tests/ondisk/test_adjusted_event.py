"""Ticket credit, adjustments and split payouts of e6bce949 open whole, and continue. See `make_adjusted_event.py`.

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
import re

import pytest

from tests.ondisk.make_adjusted_event import ACCOUNTS, TicketedFestival
from tests.support.processes.deployment import peer_option
from tests.support.processes.event import unpack_event
from tests.support.processes.payouts import execute
from tests.support.processes.programs import eventually
from tests.support.releases import assert_includes
from tests.support.ticket_shop import code_of

pytestmark = pytest.mark.full
PAID_OUT = {"ann": 2350, "bob": 1850, "cem": 2300, "deb": 1800, "eve": 800, "fay": 1350}
CLOCK_KEYS = {"unix_ms", "newest_ms", "presence"}
CLOCK_TEXT = re.compile(r"Last update|Last contact|gateway +(Running|Silent)|A silent gateway")


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    with TicketedFestival(unpack_event("e6bce949-adjusted", tmp_path).directory) as unpacked:
        yield unpacked


def totals(event, *names):
    (summary,) = event.report("settlement summary", "settlement")
    assert summary["difference_minor"] == 0
    return [summary[f"{name}_minor"] for name in names]


def without_clock_keys(document):
    """Drop the members of a JSON object that depend on when the command runs."""
    ignored = CLOCK_KEYS | ({"text"} if CLOCK_TEXT.search(document.get("text", "")) else set())
    return {key: value for key, value in document.items() if key not in ignored}


def without_clock_text(output):
    """Return the words of each line that does not depend on the clock. Times of earlier days are printed with dates."""
    lines = re.sub(r"\d{4}-\d\d-\d\d ", "", output).splitlines()
    return [line.split() for line in lines if not CLOCK_TEXT.search(line)]


def test_read_only_commands_print_what_the_release_printed(event, tmp_path):
    recorded = json.loads((tmp_path / "office.json").read_bytes())
    for command, output in recorded["printed"].items():
        printed = event.print_report(command, recorded["numbers"])
        if command.endswith("--json"):
            assert_includes(json.loads(printed), json.loads(output, object_hook=without_clock_keys), command)
        elif command.startswith(("night --dir", "settlement show")):
            assert without_clock_text(printed) == without_clock_text(output), command
        else:
            assert printed == output, command
    for command, device, lines in json.loads((tmp_path / "reports.json").read_bytes()):
        assert_includes(event.report(command, device), lines, command)
    event.run("settlement", "verify", "--dir", tmp_path / "settlement")


def test_remaining_credit_loads_once_and_every_guest_is_paid_once(event, tmp_path):
    names = ("paid_in", "sold", "bank_payouts", "paid_by_hand", "expired", "lost", "owed")
    signed = sum(PAID_OUT[guest] for guest in ("ann", "cem", "deb", "fay"))
    assert totals(event, *names) == [16000, 2400 - 300, signed, 1500, 500, 400 - 200, 2000 + 800 + 1100]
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
    event.visit_page("ann").sees("Transfer sent")
