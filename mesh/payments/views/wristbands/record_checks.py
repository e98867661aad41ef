"""Judge a presented record by its wristband's history. Bars and the ledger's online checks both do that here.

`history` is always :func:`.uncorroborated.corroborated_history`, from which the standing updates are derived too.

Suppose that a wristband is copied at record 1. Its owner buys at a cut-off bar, which writes record 2, and then tops up
at a connected till. The ledger has no tap that consumed record 1. But the top-up read record 2, so a link stands for
the missing sale, and the copy is outdated.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import NO_PARENT, RECORD_BYTES, decode_record, is_parent, record_hash
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.wristbands.account import WristbandAccount, compute_account
from mesh.payments.views.wristbands.decisions import rejected_records
from mesh.payments.views.wristbands.history import ReadRecords
from mesh.payments.views.wristbands.outdated import derive_standing, presumed_verdict

_NO_TAPS: Final = compute_account(())


class RecordEvidence(NamedTuple):
    """What a history holds against a record. :class:`.standing.WristbandStanding` describes the fields."""

    consumed_by: Transaction | None
    sibling: Transaction | None
    replaced_by: Transaction | None
    is_rejected_copy: bool


class RecordPosition(NamedTuple):
    """A record's counter and `parent` field, as far as they are known."""

    seq: int | None = None
    parent: bytes = b""


def find_evidence(
    account: WristbandAccount, history: Sequence[Transaction], digest: bytes, parent: bytes
) -> RecordEvidence:
    """Examine the record with this hash and `parent` field."""
    presented = digest[:HASH_PREFIX_BYTES]
    # A disputed copy is declined, and its taps do not count against the kept one (spec/money.md, "Decisions").
    rejected = rejected_records(account)
    siblings = (txn for txn in history if is_parent(parent, txn.consumed) and txn.written != presented)
    return RecordEvidence(
        consumed_by=next((txn for txn in history if txn.consumed == presented), None),
        sibling=next((txn for txn in siblings if txn.written not in rejected), None),
        replaced_by=next((txn for txn in history if txn.operation == MOVED_AWAY), None),
        is_rejected_copy=presented in rejected or any(is_parent(parent, record) for record in rejected),
    )


def outdated_verdict(
    account: WristbandAccount,
    history: Sequence[Transaction],
    read: ReadRecords,
    digest: bytes,
    sighted: Iterable[bytes],
) -> CheckVerdict | None:
    """Return HELD or SPENT if a bar would decline a record, by this history or by the standing that follows from it.

    An online check names only the record's hash, `digest`. `sighted` are the records that devices have logged. Double
    spends are left to the caller.
    """
    position = _locate_record(account, read, digest[:HASH_PREFIX_BYTES], sighted)
    evidence = find_evidence(account, history, digest, position.parent)
    if evidence.is_rejected_copy:
        return CheckVerdict.HELD
    if evidence.consumed_by or evidence.sibling or evidence.replaced_by:
        return CheckVerdict.SPENT
    if position.seq is None:
        return None
    # Only its seq exposes a copy that is two or more unlogged writes beyond the fork.
    return presumed_verdict(derive_standing(account, (), history, read), position.seq, digest, _NO_TAPS)


def _locate_record(
    account: WristbandAccount, read: ReadRecords, record: bytes, sighted: Iterable[bytes]
) -> RecordPosition:
    """Find a record by its hash prefix. The hash vouches for what a tap shows of it, even if that tap is invalid."""
    for txn in (*account.counted, *account.uncounted):
        if txn.operation == MOVED_AWAY:
            continue
        if txn.written == record:
            return RecordPosition(read(txn).seq + 1, txn.consumed[: len(NO_PARENT)])
        if txn.consumed == record:
            return RecordPosition(read(txn).seq, read(txn).parent)
    for sealed in sighted:
        if record_hash(sealed).startswith(record):
            fields = decode_record(sealed[:RECORD_BYTES])
            return RecordPosition(fields.seq, fields.parent)
    for adjustment in (signed.body for signed in account.adjustments):
        if adjustment.gap is not None and adjustment.subject == record:
            return RecordPosition(adjustment.gap.last_seq)
    return RecordPosition()
