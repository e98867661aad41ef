"""An independent re-validation of the adversaries' taps from their stored bytes.

The views are under test, so the oracle must not rely on them. Every tap that a view accepts must pass these rules:

* Its author is enrolled, has the role for the operation and signed it. Its encoding is canonical.
* The record written follows the record read: same wristband, next seq, and correct parent hash, writer and balance.
* Its log has no fork or invalid signature at or before its seq.
* If the author is revoked, the tap is the cutoff entry or one of its ancestors. This replaces the previous rule.
* Each tap id of a device, and each wristband write, is debited once.
* Voids refer to a valid sale of the same device and wristband, and together do not exceed it.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from mesh.core.chain import split_batch
from mesh.core.codec import decode_array
from mesh.core.entry import Entry, Position, decode_entry, entry_id, verify_signature
from mesh.core.kinds import Operation, Role
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, key_id, record_hash
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.testing.venue_sim.device import SimDevice

REQUIRED_ROLE: Final[dict[Operation, Role]] = {
    Operation.ISSUE: Role.TILL,
    Operation.TOP_UP: Role.TILL,
    Operation.SALE: Role.READER,
    Operation.VOID: Role.READER,
    Operation.REFUND: Role.TILL,
    Operation.PAYOUT: Role.TILL,
    Operation.REISSUE: Role.TILL,
    Operation.DEPOSIT_RETURN: Role.READER,
}
DEBITS: Final = frozenset({Operation.SALE, Operation.PAYOUT})

Cutoffs = Mapping[int, Mapping[bytes, Position]]
"""The last trusted entry per log, by serial number of a revoked device. Unlisted logs are entirely untrusted."""


@dataclass(slots=True)
class _AuditedLog:
    """All entries of one log that a device stores."""

    author: SimDevice | None
    """None if the author was never enrolled."""
    by_prefix: dict[bytes, Entry]
    untrusted_from: int | None
    """The lowest seq with a fork or an invalid signature."""
    within_cutoff: frozenset[bytes] | None
    """Ids of the revocation cutoff entry and its ancestors; None if the author is not revoked."""


def audit(
    device: SimDevice, view: WristbandsView, enrolled: Mapping[bytes, SimDevice], cutoffs: Cutoffs
) -> Iterator[str]:
    """Yield a message for each invalid tap that `view` accepts. `enrolled` is keyed by DER certificate.

    Taps of honest devices are skipped, because they are compared with the ground truth instead.
    """
    logs: dict[int, _AuditedLog] = {}
    ids = view.log_ids()
    for band_id in view.cards():
        account = view.account(band_id)
        suspect = []
        for transaction in account.counted:
            if transaction.log not in logs:
                logs[transaction.log] = _load_log(device, ids[transaction.log], enrolled, cutoffs)
            log = logs[transaction.log]
            if log.author is not None and log.author.is_honest:
                continue
            suspect.append((log, transaction))
            defect = _find_entry_defect(log, transaction)
            if defect:
                author = "an unknown device" if log.author is None else log.author.name
                yield f"{device.name} accepts an entry of {author} {defect}"
        yield from _check_duplicates(device, suspect)
        yield from _check_voids(device, suspect)


def is_signed_by_author(genesis: bytes, entry: bytes, enrolled: Mapping[bytes, SimDevice]) -> bool:
    """Return True if `genesis` names an enrolled device, and that device signed both it and `entry`."""
    author = enrolled.get(_certificate_in(genesis))
    return author is not None and all(_is_signed(data, author.certificate.log_key) for data in (genesis, entry))


def _check_duplicates(device: SimDevice, transactions: Iterable[tuple[_AuditedLog, Transaction]]) -> Iterator[str]:
    tap_ids: set[object] = set()
    writes: set[object] = set()
    for log, transaction in transactions:
        author = None if log.author is None else log.author.certificate.log_key
        tap_id, write = (author, transaction.tap_id), (transaction.consumed, transaction.written)
        if tap_id in tap_ids:
            yield f"{device.name} debits one tap id twice"
        if write in writes:
            yield f"{device.name} debits one wristband write twice"
        tap_ids.add(tap_id)
        writes.add(write)


def _check_voids(device: SimDevice, transactions: Iterable[tuple[_AuditedLog, Transaction]]) -> Iterator[str]:
    left: dict[object, int] = {}
    voids = []
    for log, transaction in transactions:
        entry = log.by_prefix.get(transaction.entry_id)
        if log.author is None or entry is None:
            continue
        tap, author = decode_tap(entry.body), log.author.certificate.log_key
        if tap.operation is Operation.SALE:
            left[author, tap.tap_id] = tap.amount_minor
        elif tap.operation is Operation.VOID:
            voids.append((author, tap))
    for author, tap in voids:
        left[author, tap.about] = left.get((author, tap.about), -1) - tap.amount_minor
    if any(amount < 0 for amount in left.values()):
        yield f"{device.name} accepts voids that exceed their sale"


def _load_log(device: SimDevice, log_id: bytes, enrolled: Mapping[bytes, SimDevice], cutoffs: Cutoffs) -> _AuditedLog:
    entries = {
        entry_id(data): data
        for store in (device.storage.own, device.storage.replica)
        if log_id in store.log_ids()
        for batch in store.stored_batches(log_id)
        for data in split_batch(batch.last_seq - batch.first_seq + 1, batch.blob)
    }
    decoded = {identifier: decode_entry(data) for identifier, data in entries.items()}
    genesis = next(entry for entry in decoded.values() if entry.seq == 0)
    author = enrolled.get(_certificate_in(genesis.data))
    key = b"" if author is None else author.certificate.log_key
    if author is not None and author.is_honest:
        return _AuditedLog(author, {}, None, None)
    cutoff = None
    if author is not None and author.certificate.serial in cutoffs:
        cutoff = _ancestors(decoded, cutoffs[author.certificate.serial].get(log_id))
    by_prefix = {identifier[:16]: entry for identifier, entry in decoded.items()}
    return _AuditedLog(author, by_prefix, _first_untrusted_seq(decoded, key), cutoff)


def _first_untrusted_seq(entries: Mapping[bytes, Entry], key: bytes) -> int | None:
    seen: set[int] = set()
    bad = []
    for entry in entries.values():
        if entry.seq in seen or not _is_signed(entry.data, key):
            bad.append(entry.seq)
        seen.add(entry.seq)
    return min(bad, default=None)


def _ancestors(entries: Mapping[bytes, Entry], cutoff: Position | None) -> frozenset[bytes]:
    found: set[bytes] = set()
    entry = None if cutoff is None else entries.get(cutoff.id)
    while entry is not None:
        found.add(entry.id)
        entry = entries.get(entry.prev)
    return frozenset(found)


def _find_entry_defect(log: _AuditedLog, transaction: Transaction) -> str:
    """Return a clause that describes why the entry is invalid, or "" if it is valid."""
    entry = log.by_prefix.get(transaction.entry_id)
    if log.author is None:
        return "that was never enrolled"
    if entry is None:
        return "that it does not store"
    if not _is_signed(entry.data, log.author.certificate.log_key):
        return "that its author did not sign"
    if log.within_cutoff is not None:
        if entry.id not in log.within_cutoff:
            return "beyond its author's revocation cutoff"
    elif log.untrusted_from is not None and entry.seq >= log.untrusted_from:
        return "at or after a fork or a bad signature"
    return _find_tap_defect(log.author, entry)


def _find_tap_defect(author: SimDevice, entry: Entry) -> str:
    tap = decode_tap(entry.body)
    if tap.encode() != entry.body:
        return "with a non-canonical encoding"
    operation = Operation(tap.operation)
    if operation not in REQUIRED_ROLE or REQUIRED_ROLE[operation] not in author.certificate.roles:
        return f"without the role for {operation.name}"
    written = decode_record(tap.written[:RECORD_BYTES])
    read = decode_record(tap.witness[:RECORD_BYTES]) if tap.witness else None
    follows = (
        written.seq == (1 if read is None else read.seq + 1)
        and written.parent == (bytes(8) if read is None else record_hash(tap.witness)[:8])
        and (read is None or (written.card, written.event) == (read.card, read.event))
        and written.reader == key_id(author.certificate.log_key)
    )
    if not follows:
        return "whose record does not follow the one that was read"
    before = 0 if read is None else read.balance
    if written.balance != before + (-tap.amount_minor if operation in DEBITS else tap.amount_minor):
        return "whose balance change differs from its amount"
    return ""


def _certificate_in(genesis: bytes) -> bytes:
    match decode_array(decode_entry(genesis).body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(der), *_]:
            return der
        case _:
            return b""


def _is_signed(data: bytes, key: bytes) -> bool:
    try:
        verify_signature(data, key)
    except PeerError:
        return False
    return True
