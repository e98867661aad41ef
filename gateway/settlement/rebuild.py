"""Booking a ledger anew from its own entries, where an earlier program booked some of them by other rules.

The ledger says by which rules its books were made, and up to which change of the logs. A program of the first version
knows nothing of that, so what it booked shows: the changes have gone on without it.

All of it is one transaction: after a power cut the old books are there, or the new ones, and the next start goes on
from that. What does not follow from the entries stays as it is: the epoch, which signatures were checked and which of
them are bad, and the answers that were given.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.settlement.accounts import WristbandAccounts
from gateway.settlement.ingest import BAD_SIGNATURE, LedgerIngest
from gateway.settlement.logs import LedgerLog, LedgerLogs
from gateway.settlement.rows import LedgerDamaged, LedgerRows, RulesRow
from mesh.errors import PeerError

POSTING_RULES_VERSION: Final = 3
"""The number of today's rules. It rises when some stored entry would be booked otherwise than before."""
PROGRESS_INTERVAL_ENTRIES: Final = 50_000
"""People are told of the progress after so many entries."""


def current_rules_row(logs: LedgerLogs) -> RulesRow:
    """What stands in a ledger of which everything is booked by the rules of today."""
    return RulesRow(POSTING_RULES_VERSION, logs.changes)


def replay_entries(
    rows: LedgerRows, logs: LedgerLogs, intake: LedgerIngest, books: WristbandAccounts, progress: Callable[[str], None]
) -> None:
    """Take every entry in again, in the open transaction; `intake.dirty` has the cards that are not booked then.

    `progress` takes sentences. Raises :class:`LedgerDamaged` where an entry is not the one that was stored.
    """
    entries = logs.count_entries()
    if entries:
        progress(
            f"this ledger was booked by an earlier version: its {entries:,} entries are booked anew, once. Meanwhile "
            f"the gateways keep what they hold. If this is interrupted it begins again at the next start"
        )
    set_aside = {log.number: _quarantined_entries(rows, log) for log in logs.by_id.values()}
    rows.forget_books(BAD_SIGNATURE)
    intake.aborts.clear()
    intake.claims.clear()
    done, told = 0, 0
    for log in logs.by_id.values():
        sums = [head.sum_minor for head in log.heads]
        try:
            intake.replay(log)
        except (PeerError, LedgerDamaged) as error:
            raise LedgerDamaged(
                f"the ledger is damaged: a stored entry of {log.certificate.name!r}, log {log.log_id.hex()}, is "
                f"missing or not the one that was taken ({error}). It was left as it is, with its old books. Put a "
                f"backup in its place ('tapmesh settlement backup --help' says how): gateways then send again what it "
                f"lacks"
            ) from error
        if sums != [head.sum_minor for head in log.heads] or set_aside[log.number] != _quarantined_entries(rows, log):
            # Its receipts say something else now.
            for head in log.heads:
                logs.write_head(log, head)
            logs.mark_changed(log)
        # Log by log, so that the taps of a whole event need not be in memory together.
        books.add_new_taps()
        done += log.entries
        if done - told >= PROGRESS_INTERVAL_ENTRIES:
            told = done
            progress(f"{done:,} of {entries:,} entries are read")


def _quarantined_entries(rows: LedgerRows, log: LedgerLog) -> set[tuple[int, bytes]]:
    return {(one.seq, one.id) for one in rows.set_aside(log.number)}
