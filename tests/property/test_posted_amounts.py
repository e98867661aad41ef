"""A backend that keeps each tap's highest revision converges on the ledger's accounts, in any delivery order.

Several devices export different parts of a history, and some then fail permanently.
"""

import random
import tempfile
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.backends.event import BackendEvent
from gateway.backends.local_ledger import LocalLedger, open_local_ledger
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.posted_amounts import LOSS, PostedAmount
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.chain import EntryBatch, encode_batch
from mesh.core.entry import find_bad_signatures
from tests.support.histories.nights import MOSTLY_LATEST_RULES, nights, split_into_batches
from tests.support.settlement.auditor import Night
from tests.support.tiers import examples

AT_ONCE = 1000


class Receiver:
    """A backend that sums the highest revision of each tap, as docs/administration/backends.md specifies."""

    def __init__(self) -> None:
        self.taps: dict[str, BackendEvent] = {}

    def receive(self, books: LocalLedger, sender: str) -> None:
        page = books.next_page(sender, AT_ONCE)
        for event in page.events:
            if event.tap not in self.taps or self.taps[event.tap].revision < event.revision:
                self.taps[event.tap] = event
        if page.events:
            books.mark_delivered(sender, page)

    def sums(self) -> Counter[str]:
        sums = Counter[str]()
        for event in self.taps.values():
            sums[event.account] += event.amount
            sums[event.against] += -event.amount if event.account == "sales" else event.amount
        return sums


def ingest(books: LocalLedger, runs: Sequence[EntryBatch]) -> None:
    """Ingest batches and verify their signatures."""
    offered = [OfferedBatch(run.log_id, len(run.entries), encode_batch(run.entries)) for run in runs]
    for _ in offered:
        if all(outcome.code is not BatchStatus.NEED for outcome in books.accept(offered)):
            break
    while work := books.next_unverified(AT_ONCE):
        books.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))


def ledger_of(books: LocalLedger) -> Counter[str]:
    """Return the ledger's accounts, leaving overdrafts caused by missing entries on the wristband account."""
    accounts = books.totals().accounts
    missing_minor = 0
    for card in {posted.wristband for posted in posted_amounts(books)}:
        known = books.reports.card(card)
        if known.books.has_holes:
            missing_minor += max(0, -known.books.account.balance_minor)
    return Counter(
        sales=-accounts[Account.VENUE_SALES],
        cash=accounts[Account.TOP_UP_CASH],
        moved=accounts[Account.MOVED],
        loss=accounts[Account.LOSS],
        borne=accounts[Account.BORNE_BY_VENUE],
        card=-accounts[Account.CARD_LIABILITY] - missing_minor,
        suspense=-accounts[Account.SUSPENSE] + missing_minor,
    )


def posted_amounts(books: LocalLedger) -> list[PostedAmount]:
    return [change.posted for change in books.outbox.queued("somebody who was never told anything", 100 * AT_ONCE)]


def comparable_amounts(books: LocalLedger) -> set[tuple[object, ...]]:
    """Return the posted amounts, without device-local log numbers and zero losses."""
    return {posted[:8] for posted in posted_amounts(books) if posted.operation != LOSS or posted.debit_minor}


@pytest.mark.full
@settings(max_examples=examples(50))
@given(nights(MOSTLY_LATEST_RULES), st.integers(0, 2**32))
def test_highest_revisions_match_the_ledger_despite_failed_senders(night: Night, seed: int) -> None:
    rng = random.Random(seed)
    runs = split_into_batches(night.logs, rng)
    receiver = Receiver()
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        devices = [
            stack.enter_context(closing(open_local_ledger(Path(directory) / f"{number}.db", night.root)))
            for number in range(rng.randint(2, 3))
        ]
        for books in devices:
            known = rng.sample(runs, rng.randint(0, len(runs)))
            while known:
                count = rng.randint(1, len(known))
                ingest(books, sorted(known[:count], key=lambda run: run.first_seq))
                del known[:count]
                if rng.random() < 0.7:
                    receiver.receive(books, "shop")
        # Only the last one or two devices survive. Pending exports of the others are lost.
        *_, other, last = devices
        for books in (last, other):
            ingest(books, sorted(runs, key=lambda run: run.first_seq))
        for books in rng.sample([last, other], rng.randint(1, 2)):
            receiver.receive(books, "shop")
        if last.document() is None:
            return  # Nothing is exported until the currency is known.
        assert receiver.sums() == ledger_of(last)
        assert comparable_amounts(last) == comparable_amounts(other)
