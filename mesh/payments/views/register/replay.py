"""The business days of a register whose history may have branched.

A register that is restored from a backup may count its drawer before peers have returned its lost entries. The days
still contain every entry once, so they differ from what it signed. Such a Z report is checked against the entries that
the register had, which the genesis of the count's log lists.
"""

from collections.abc import Iterable, Iterator, Sequence

from mesh.core.chain import Fields
from mesh.core.kinds import Kind
from mesh.payments.entries.fields import BODY, KIND, LOG_ID, SEQ, TIME_MS
from mesh.payments.entries.till import ClosingTotals, decode_till
from mesh.payments.views.register.day import BusinessDay, days_of_shifts
from mesh.payments.views.sales.journal import Journal, JournalRecord, post_shifts
from mesh.payments.views.sales.log_order import RegisterLog, money_logs


def replay_days(
    logs: Sequence[RegisterLog], entries: Iterable[Fields], journal: Journal
) -> Iterator[tuple[BusinessDay, ClosingTotals | None, Sequence[JournalRecord]]]:
    """Like :func:`days_of_shifts`, for the valid entries of a register's `logs` in the order of :func:`money_logs`."""
    history = list(entries)
    for day, signed, records in days_of_shifts(post_shifts(history, journal)):
        if signed is not None and not _ties_out(day, signed) and _matches_known_entries(day, signed, logs, history):
            day.z, day.signed_after_restore = signed.z, True
        yield day, signed, records


def _ties_out(day: BusinessDay, signed: ClosingTotals) -> bool:
    """Compare the totals, after adopting a higher Z number: a register skips those of counts that it has lost."""
    day.z = max(day.z, signed.z)
    return day.ties_out(signed)


def _matches_known_entries(
    day: BusinessDay, signed: ClosingTotals, logs: Sequence[RegisterLog], history: Sequence[Fields]
) -> bool:
    """Return True if the history has branched, and the entries that the register had give the totals that it signed."""
    position, count = next(
        (position, entry)
        for position, entry in enumerate(history)
        if entry[KIND] == Kind.TILL and entry[TIME_MS] == day.closed_ms and decode_till(entry[BODY]).closing == signed
    )
    genesis = next(log.genesis for log in logs if log.log_id == count[LOG_ID])
    known_seq = {head.log_id: head.seq for head in genesis.known_heads} | {count[LOG_ID]: count[SEQ]}
    known_logs = money_logs(log for log in logs if log.log_id in known_seq)
    rank = {log.log_id: index for index, log in enumerate(known_logs)}
    known = sorted(
        (entry for entry in history if entry[SEQ] <= known_seq.get(entry[LOG_ID], -1)),
        key=lambda entry: rank[entry[LOG_ID]],
    )
    if known == history[: position + 1]:
        return False
    *_earlier, (own_day, _signed, _records), _open = days_of_shifts(post_shifts(known, Journal(deduplicate=True)))
    return _ties_out(own_day, signed)
