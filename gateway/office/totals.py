"""Record the cash and card totals that the treasurer received. The page and the command share this."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from gateway.office.sales_reader import cached_journal
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.lost_devices import has_lost_till
from mesh.core.kinds import Kind
from mesh.limits import TOTAL_MINOR_MAX
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.payouts.planning import event_config, signing_obstacle
from mesh.payments.entries.rules import RULES_INITIAL
from mesh.payments.entries.takings import CashAndCard
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.remedies import EndEvent, Refusal
from mesh.payments.views.night.assemble import NightReporter
from mesh.shell.system.clock import unix_ms

CASH_HINT: Final = (
    "All cash that reached you from your own drawers, including what went to the safe or bank or was spent. "
    "Subtract the floats and change that you provided."
)
CARD_HINT: Final = "From your own card terminals' reports, less refunds and before fees. 0 if you had none."


@dataclass(frozen=True, slots=True)
class TotalsPreview:
    journal: EventJournal
    received: CashAndCard

    def rows(self) -> Iterator[tuple[str, int, int, int]]:
        """Yield a label, the amounts expected and received, and their difference."""
        check = self.journal.totals
        expected = check.expected_with_kept
        rows = [
            ("Cash", expected.cash_minor, self.received.cash_minor),
            ("Card payments", expected.card_minor, self.received.card_minor),
        ]
        if check.unknown_method_minor:
            rows.append(("Top-ups that no till recorded", check.unknown_method_minor, 0))
        rows.append(("Total", sum(expected) + check.unknown_method_minor, sum(self.received)))
        for label, expected_minor, received_minor in rows:
            yield label, expected_minor, received_minor, received_minor - expected_minor

    def notes(self) -> Iterator[str]:
        surplus_minor = self.journal.totals.surplus_minor(self.received)
        amount = self.journal.summary.currency.format(abs(surplus_minor))
        if surplus_minor > 0:
            yield f"This posts a surplus of {amount}. Did you subtract the floats, and leave out traders' money?"
        elif surplus_minor < 0:
            yield f"This posts a loss of {amount}. Did you include the safe, and every drawer and card terminal?"
        elif has_lost_till(self.journal.lost_devices):
            yield "No recorded money is missing. A lost till may have taken more, so did you include its drawer?"
        else:
            yield "No money is missing."
        if surplus_minor > 0 and has_lost_till(self.journal.lost_devices):
            yield "A lost till may have taken it for top-ups, so it stays owed to unknown guests until it expires."
        elif surplus_minor and self.journal.lost_devices:
            yield "A lost device can explain it, by payments that never synced or by a replaced wristband."
        if self.journal.has_unsigned_outcomes or self.journal.summary.finality.is_provisional:
            yield "The difference may change, because items are open or entries have not synced."
        if self.journal.totals.stated is not None:
            yield "These totals replace the earlier ones, and are not added to them."


def record_totals(venue: Path, cash: str, card: str, review: Callable[[TotalsPreview], None]) -> bool:
    """Sign the typed totals, unless `review` raises. Return False if they were recorded already. Blocks."""
    with manager_holdings(venue) as holdings:
        currency = event_config(holdings.views).currency
        received = CashAndCard(_parse_total(cash, currency), _parse_total(card, currency))
        if obstacle := signing_obstacle(holdings, RULES_INITIAL):
            raise Refusal("nothing was signed, because ", obstacle)
        if holdings.views.closes.last_night() is None:
            raise Refusal("nothing was signed, because the totals cover the whole event. First ", EndEvent())
        journal = cached_journal(venue, holdings, NightReporter(holdings, unix_ms(), None, None))
        takings = holdings.views.takings.draft(None, received, journal.totals.recorded, unix_ms())
    del holdings  # Signing loads the views again.
    review(TotalsPreview(journal, received))
    if takings is not None:
        as_manager(venue, partial(append_entries, entries=[(Kind.TAKINGS, takings.encode())]))
    return takings is not None


def recorded_text(*, is_new: bool) -> str:
    return "Recorded the totals. To correct them, enter them again." if is_new else "These totals are already recorded."


def _parse_total(text: str, currency: Currency) -> int:
    """The cash is negative if guests topped up by card, and were paid out from the floats."""
    text = text.strip()
    amount_minor = parse_typed_amount(currency, text.removeprefix("-"), maximum_minor=TOTAL_MINOR_MAX)
    return -amount_minor if text.startswith("-") else amount_minor
