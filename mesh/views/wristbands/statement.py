"""A wristband's account statement, with provisional debits for taps whose entries are missing.

A failed reader may lose the entries of its last taps, but the records that it signed remain on the wristbands, and
their amounts can be reconstructed (:mod:`mesh.views.wristbands.gaps`). For each record that was seen without a trusted
entry:

* The amount is debited provisionally, until the entry arrives.
* Nothing is debited if the writer aborted the tap, because the guest was not served.
* Nothing is debited if a till or a manager has attributed the write, or the one before it, to someone else,
  or if a manager has disputed all missing writes.
* A top-up that a manager has credited is not credited again.
* A record with a MAC is never debited, because any device could have made it. Its writer can still abort it.
* If the amount is unknown, the signature invalid or the writer untrusted, the write is listed as missing and nothing is
  debited. A reissue then withholds the fall in the balance that such records show, and is limited to the balance of
  the newest record, so that money already spent is not moved.

A reissue also takes in the replacements that stay blocked after a double reissue, and deducts what was spent from an
untrusted reissue, and bank payouts that are in doubt.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from mesh.core.entry import decode_entry
from mesh.entries.case_decision import CaseAction
from mesh.entries.tap_body import decode_tap
from mesh.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, is_writer, key_id, record_hash
from mesh.views.membership.devices import DevicesView
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.disputes import disputes_missing_writes
from mesh.views.wristbands.evidence import is_tap
from mesh.views.wristbands.gaps import Gap, KnownRecord, balance_fall, gap_ending_at, known_record, record_before
from mesh.views.wristbands.payouts import in_doubt_minor, paid_out_minor
from mesh.views.wristbands.reissues import outgoing_reissues
from mesh.views.wristbands.standing import TapRef
from mesh.views.wristbands.view import WristbandsView
from mesh.views.wristbands.witnesses import WitnessedRecord as WitnessedRecord  # noqa: PLC0414 (a public name)


@dataclass(frozen=True, slots=True)
class MissingWrite:
    """A record that was seen without its entry, and whose amount is uncertain."""

    record: bytes
    """The 42-byte record, which names its writer."""
    said: Gap
    """The gap that the record implies if it is genuine."""
    is_untrusted: bool = False
    """True if its entry is stored, but after a cutoff or a fork."""


@dataclass(frozen=True, slots=True)
class AccountStatement:
    balance_minor: int
    """Credits minus posted and provisional debits."""
    provisional_minor: int
    missing: tuple[MissingWrite, ...]
    newest: bytes
    """The newest known 42-byte record; empty if there is none."""
    movable_minor: int
    """The amount that a till may reissue onto another wristband now."""
    available_minor: int = 0
    """The same amount, but negative if more than that has been spent, moved or paid out."""

    @property
    def unclear(self) -> int:
        """The number of gaps whose amount is uncertain."""
        return len(self.missing)


def records_read(entries: Iterable[bytes], tap: TapRef) -> list[bytes]:
    """Return the authenticated record that `tap` read, if the tap is among these encoded entries."""
    return [decode_tap(decode_entry(data).body).witness for data in entries if is_tap(data, tap.tap_id)]


def records_replaced(entries: Iterable[bytes], reissue: TapRef) -> list[bytes]:
    """Return the 42-byte record that `reissue` replaced, if the reissue is among these encoded entries."""
    return [decode_tap(decode_entry(data).body).about for data in entries if is_tap(data, reissue.tap_id)]


def identify_signer(sealed: bytes, devices: DevicesView) -> WitnessedRecord:
    """Verify a signed record against the venue's devices."""
    signer = devices.sealer(sealed)
    return WitnessedRecord(sealed, None if signer is None else signer.log_key)


def missing_writes(cards: WristbandsView, card: bytes) -> list[TapRef]:
    """Return the valid taps of the wristband `card` that read a record which no trusted entry wrote."""
    written = {record_hash(record)[:HASH_PREFIX_BYTES] for record in cards.trusted_records(card)}
    counted = cards.account(card).counted
    by_consumed = {txn.consumed: txn for txn in counted if txn.operation != MOVED_AWAY and txn.consumed != BLANK}
    return [cards.ref(card, txn) for consumed, txn in sorted(by_consumed.items()) if consumed not in written]


def account_statement(cards: WristbandsView, card: bytes, witnesses: Collection[WitnessedRecord]) -> AccountStatement:
    """Compute the statement of the wristband `card`.

    `witnesses` are the records read by the taps from :func:`missing_writes`, and any others that the wristband had.
    """
    taps, trusted = cards.taps(card), cards.trusted_records(card)
    logged = {written for txn, written in taps if txn.operation != MOVED_AWAY}
    signers, events = dict[bytes, bytes | None](), {decode_record(written).event for _, written in taps if witnesses}
    for witness in witnesses:
        data = witness.sealed[:RECORD_BYTES]
        if decode_record(data).event in events:  # An unverified record may be forged.
            signers[data] = None if data in logged else signers.get(data) or witness.log_key
    known = {data: known_record(decode_record(data)) for data in trusted | signers.keys()} if signers else {}
    account = cards.account(card)
    disputed = _disputed_records(account, [known[data] for data in signers.keys() - trusted], known.values())
    disputes_all = disputes_missing_writes(account)
    provisional, withheld, missing, forgiven = list[int](), list[int](), list[MissingWrite](), 0
    for data in sorted(signers.keys() - trusted):
        gap, writer = gap_ending_at(known[data], list(known.values())), signers[data]
        is_aborted = _is_aborted_write(data, writer, cards.given_up_by(known[data].hash))
        if is_aborted and gap.writes == 1:
            continue
        fall = balance_fall(known[data], known.values())
        is_signed_credit = writer is not None and fall < 0
        if known[data].hash in disputed or (disputes_all and not is_signed_credit):
            forgiven += max(0, fall)
        elif is_aborted or writer is None or gap.spent_minor is None or gap.credited_minor is None:
            missing.append(MissingWrite(data, gap, is_untrusted=data in logged))
            withheld.append(max(0, fall) if data in logged else fall)  # An untrusted top-up pays for nothing.
        else:
            provisional += [gap.spent_minor, -gap.credited_minor]
    newest, provisional_minor = _newest(logged | signers.keys()), _net_of_credited(provisional, account)
    movable = balance = account.balance_minor - provisional_minor
    if missing:
        moved = sum(reissue.amount_minor for reissue in outgoing_reissues(account)) + paid_out_minor(account.payouts)
        restored = forgiven + sum(credit.amount_minor for credit in account.borne)
        unspent = balance - max(0, _net_of_credited(withheld, account))
        movable = min(unspent, known[_newest(known)].balance + restored - moved)
    movable += _rejected_replacements_minor(cards, card) - _spent_from_untrusted_reissues(cards, card)
    available = movable - in_doubt_minor(account.payouts)
    movable = max(0, available) if newest else 0
    return AccountStatement(balance, provisional_minor, tuple(missing), newest, movable, available)


def _disputed_records(
    account: WristbandAccount, unposted: Collection[KnownRecord], known: Collection[KnownRecord]
) -> set[bytes]:
    """Return the disputed records, and the unposted ones that follow them or do not lead to the guest's last tap."""
    disputed, parents = set(account.disputed), {txn.written: txn.consumed for txn in account.history}
    for decision in (signed.body for signed in account.decisions):
        if decision.kept and decision.kept == decision.consumed and not decision.own:
            own, ancestor = set[bytes](), decision.kept
            while ancestor not in own:
                own.add(ancestor)
                ancestor = parents.get(ancestor, ancestor)
            disputed.update(record.hash for record in unposted if record.hash not in own)
    own_writes = {record for signed in account.decisions for record in signed.body.own}
    for record in sorted(unposted, key=lambda record: record.seq) if disputed else ():
        if record_before(record, known).hash in disputed and record.hash not in own_writes:
            disputed.add(record.hash)
    return disputed


def _rejected_replacements_minor(cards: WristbandsView, card: bytes) -> int:
    """Sum the accounts that stay blocked because a manager unblocked another reissue of this one.

    Their money cannot be spent any more, so it is released to a further reissue of the original account.
    """
    account = cards.account(card)
    unblocks = (signed.body for signed in account.decisions if signed.body.action is CaseAction.UNBLOCK)
    rejected = {record for decision in unblocks for record in decision.disputed}
    pending = _replacements(cards, card, [one for one in outgoing_reissues(account) if one.written in rejected])
    blocked = set[bytes]()
    while pending:
        if (replacement := pending.pop()) not in {card, *blocked}:
            blocked.add(replacement)
            pending += _replacements(cards, replacement, outgoing_reissues(cards.account(replacement)))
    return sum(cards.account(replacement).balance_minor for replacement in blocked)


def _spent_from_untrusted_reissues(cards: WristbandsView, card: bytes) -> int:
    """Sum the overdrafts of the replacements whose reissue has become invalid, so that this account regained it."""
    invalid = [txn for txn in cards.account(card).uncounted if txn.operation == MOVED_AWAY]
    return sum(max(0, -cards.account(new).balance_minor) for new in set(_replacements(cards, card, invalid)))


def _replacements(cards: WristbandsView, card: bytes, reissues: Collection[Transaction]) -> list[bytes]:
    return [decode_record(written).card for txn, written in cards.taps(card) if txn in reissues] if reissues else []


def _net_of_credited(debits: Sequence[int], account: WristbandAccount) -> int:
    """Sum unposted debits. The negative ones are top-ups, which count only as far as no manager has credited them."""
    credited = sum(credit.amount_minor for credit in account.borne if credit.is_top_up)
    return sum(debits) + min(credited, -sum(debit for debit in debits if debit < 0))


def _newest(records: Iterable[bytes]) -> bytes:
    return max(records, key=lambda data: (decode_record(data).seq, data), default=b"")


def _is_aborted_write(record: bytes, writer: bytes | None, aborting_keys: Collection[bytes]) -> bool:
    """Return True if the record's writer is among the devices whose aborts name it."""
    if writer is None:
        return any(is_writer(record, key_id(key)) for key in aborting_keys)
    return writer in aborting_keys
