"""Rebuilds a ledger from its entries after an upgrade has changed how they are posted.

A *posting generation* numbers the ways in which releases have posted entries. It belongs to the program, whereas the
version of the accounting rules belongs to the event. The ledger records its generation and the last log change posted
under it. The first release does not update that row, so its writes show up as a mismatch in the change number.

A rebuild is one transaction, so a power cut leaves either the old postings or the new ones. State that does not derive
from the entries is preserved: the epoch, signature verification results and online check decisions.
"""

from collections.abc import Callable
from typing import Final

from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.ingest import BAD_SIGNATURE, LedgerIngest
from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.rows import GenerationRow, LedgerDamaged, LedgerRows
from mesh.errors import PeerError
from mesh.payments.formats.rules_history import rules_of

POSTING_GENERATION: Final = 8
"""Increase this whenever a stored entry would be posted differently, or would move other stock."""
TAP_GENERATION: Final = 3
"""The oldest generation that posts and quarantines entries as the current one does, except for managers' entries."""
STOCK_GENERATION: Final = 4
"""The oldest generation that also moves the same stock."""
PAYOUT_GENERATION: Final = 5
"""The oldest generation that also posts bank payouts. It does not know the accounting rules with adjustments."""
ADJUSTMENT_GENERATION: Final = 6
"""The oldest generation that also posts adjustments. It carries no balance over to a replacement."""
CARRY_OVER_GENERATION: Final = 7
"""The oldest generation that also carries balances over. It may miss managers' refunds, and late aborts."""
PROGRESS_INTERVAL_ENTRIES: Final = 50_000
REBUILD_NEEDED: Final = (
    "this ledger was written by an earlier version of tapmesh with different posting rules. No entries are lost: "
    "start the settlement service once to rebuild it"
)


def current_generation_row(logs: LedgerLogs) -> GenerationRow:
    """Return the row that an up-to-date ledger contains."""
    return GenerationRow(POSTING_GENERATION, logs.changes)


def is_posted_since(oldest: int, rows: LedgerRows, logs: LedgerLogs) -> bool:
    """Return True if every entry was posted under generation `oldest`, or a later one up to the current."""
    generations = range(oldest, POSTING_GENERATION + 1)
    return any(row.number in generations and row.changed == logs.changes for row in rows.held(GenerationRow))


def _oldest_equivalent(logs: LedgerLogs, ingest: LedgerIngest) -> int:
    """Return the oldest generation that can have posted this event as the current one does."""
    if rules_of(logs.rules_version()).carries_over:
        return CARRY_OVER_GENERATION
    if rules_of(logs.rules_version()).has_adjustments:
        return ADJUSTMENT_GENERATION
    return TAP_GENERATION if ingest.payouts.is_empty else PAYOUT_GENERATION


def has_current_postings(rows: LedgerRows, logs: LedgerLogs, ingest: LedgerIngest, accounts: WristbandAccounts) -> bool:
    """Return True if a rebuild would change no posting and no quarantine verdict."""
    if is_posted_since(POSTING_GENERATION, rows, logs):
        return True
    if not is_posted_since(_oldest_equivalent(logs, ingest), rows, logs):
        return False
    # Few ledgers of the carry-over generation have missed anything, and checking costs far less than a rebuild.
    return not (rules_of(logs.rules_version()).carries_over and accounts.stale_wristbands())


def has_current_stock(rows: LedgerRows, logs: LedgerLogs, ingest: LedgerIngest) -> bool:
    """Return True if a rebuild would not change the stored stock movements."""
    return is_posted_since(max(STOCK_GENERATION, _oldest_equivalent(logs, ingest)), rows, logs)


def replay_entries(
    rows: LedgerRows,
    logs: LedgerLogs,
    ingest: LedgerIngest,
    accounts: WristbandAccounts,
    progress: Callable[[str], None],
) -> None:
    """Replay all entries in the open transaction. The caller must then recompute the wristbands in `ingest.dirty`.

    `progress` receives messages for the operator. Raises :class:`LedgerDamaged` if an entry is missing or corrupt.
    """
    entries = logs.count_entries()
    if entries:
        progress(
            f"this ledger was written by an earlier version: rebuilding it once from its {entries:,} entries. Gateways "
            f"keep their entries meanwhile. An interrupted rebuild is repeated at the next start"
        )
    quarantined = {log.number: _quarantined_entries(rows, log) for log in logs.by_id.values()}
    rows.forget_books(BAD_SIGNATURE)
    ingest.aborts.clear()
    ingest.claims.clear()
    done, reported = 0, 0
    for log in logs.by_id.values():
        sums = [head.sum_minor for head in log.heads]
        try:
            ingest.replay(log)
        except (PeerError, LedgerDamaged) as error:
            raise LedgerDamaged(
                f"the ledger is damaged: a stored entry of {log.certificate.name!r}, log {log.log_id.hex()}, is "
                f"missing or corrupt ({error}). Nothing was changed. Restore a backup (see 'tapmesh settlement backup "
                f"--help'): gateways then resend the later entries"
            ) from error
        if sums != [head.sum_minor for head in log.heads] or quarantined[log.number] != _quarantined_entries(rows, log):
            # The log's acknowledgements have changed.
            for head in log.heads:
                logs.write_head(log, head)
            logs.mark_changed(log)
        # Post after each log, to avoid keeping all of the event's taps in memory.
        accounts.add_new_taps()
        done += log.entries
        if done - reported >= PROGRESS_INTERVAL_ENTRIES:
            reported = done
            progress(f"{done:,} of {entries:,} entries read")


def _quarantined_entries(rows: LedgerRows, log: LedgerLog) -> set[tuple[int, bytes]]:
    return {(row.seq, row.id) for row in rows.set_aside(log.number)}
