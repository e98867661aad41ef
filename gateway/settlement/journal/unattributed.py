"""Money that unknown guests may have paid at lost tills (spec/journal.md, "Unattributed money"). No I/O.

Suppose that a guest tops up 50.00 at an offline till, which then dies, and that she taps nowhere else. No log shows her
top-up, but its cash makes a surplus of 50.00 in the totals. That is a debt, and becomes income only when it expires.

The debt is what is left unexplained, so whatever explains the money lowers it: the till's recovered entries, an
accepted top-up, or a correction from the till to a wristband.

At a trader's till, those 50.00 may as well be the trader's own cash sales. So the trader keeps them, and answers for
each top-up that a guest proves, until the debt expires.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from gateway.settlement.accounting.takings import local_date
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.draft import Heading, JournalDraft, sum_balances
from mesh.office.traders.accounts import Accounts
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import TraderBook
from mesh.office.traders.lost_tills import (
    countable_tills,
    group_by_drawer,
    paid_earlier_minor,
    received_on_statement_minor,
)
from mesh.payments.views.night.holdings import Holdings


class Excess(NamedTuple):
    """What a trader's lost till received beyond its statement."""

    trader: str
    amount_minor: int


def find_excesses(holdings: Holdings, book: TraderBook) -> Iterator[Excess]:
    counts = [(till, stated.amount_minor) for till, stated in holdings.views.unattributed.latest().items() if till]
    if not counts:
        return
    reader = BarNightReader(holdings, local_date)
    for first, *_ in group_by_drawer(countable_tills(holdings, book)):
        (account,) = Accounts(reader, book, {first.trader}).traders
        bars = [bar for bar in account.bars if int(bar.serial) == first.device.serial]
        nights = {(first.device.serial, bar.night) for bar in bars}
        # A later count replaces an earlier one, also if it begins in another night.
        if own := [(till, received_minor) for till, received_minor in counts if till in nights]:
            till, received_minor = own[-1]
            stated_minor = received_on_statement_minor(bar.takings for bar in bars if bar.night >= till.night)
            stated_minor -= paid_earlier_minor(holdings.views, till)
            yield Excess(first.trader, max(0, received_minor - stated_minor))


def post_unattributed(draft: JournalDraft, holdings: Holdings, excesses: Iterable[Excess]) -> int:
    """Add the traders' excesses to the debt, and post its expiry. Return the debt before the expiry."""
    held_minor = -sum_balances(draft.entries())[Account.UNATTRIBUTED]
    total_minor = held_minor
    covered_minor = 0
    if expiry := holdings.views.unattributed.latest().get(None):
        expired_minor = min(held_minor, max(0, expiry.amount_minor))
        heading = Heading(local_date(expiry.time_ms), 0, "Expired debt to unknown guests")
        draft.post(heading, expired_minor, debit=Account.UNATTRIBUTED, credit=Account.EXPIRED)
        covered_minor = max(0, expiry.amount_minor - held_minor)
    for trader, excess_minor in excesses:
        open_minor = max(0, excess_minor - covered_minor)  # What has expired is the trader's, and so has no entry.
        covered_minor -= excess_minor - open_minor
        total_minor += excess_minor
        heading = draft.at_end("Excess at a lost till")._replace(seller=trader)
        draft.post(heading, open_minor, debit=Account.WITH_TRADERS, credit=Account.UNATTRIBUTED)
    return total_minor
