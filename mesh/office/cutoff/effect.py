"""The effect that a cutoff would have on the stored entries and on wristband accounts."""

from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from mesh.core.entry import Position
from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.office.cutoff.history import DeviceHistory, HistoryEntry
from mesh.payments.entries.bank_payout import PAYOUT_KINDS, decode_payout_body, payout_wristbands
from mesh.payments.entries.reimbursement import decode_reimbursement
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.approval import Approval
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.claims import MANAGER_CLAIM_KINDS, decode_manager_claim
from mesh.payments.views.wristbands.decisions import blocking_conflicts


@dataclass(frozen=True, slots=True)
class CutoffEffect:
    invalidated: tuple[Transaction, ...] = ()
    reinstated: tuple[Transaction, ...] = ()
    invalidated_kinds: Mapping[int, int] = field(default_factory=dict)
    """The number of the device's entries that become untrusted, by entry kind."""
    reinstated_kinds: Mapping[int, int] = field(default_factory=dict)
    balance_changes: Mapping[bytes, int] = field(default_factory=dict)
    """In minor units, by the id of each wristband whose transactions or balance change."""
    blocked: tuple[bytes, ...] = ()
    unblocked: tuple[bytes, ...] = ()
    uncorroborated: tuple[Transaction, ...] = ()
    """The invalidated taps from before the cutoff: branches of double spends that no other device corroborates."""
    approvals: tuple[Approval, ...] = ()
    """The device's open approvals, which stay open."""


class _Account(NamedTuple):
    transactions: frozenset[Transaction]
    balance_minor: int
    is_blocked: bool


def preview_cutoff(
    views: DeviceViews, history: DeviceHistory, serial: int, cutoff: Mapping[bytes, Position]
) -> CutoffEffect:
    """Compare the views with what they would be if the device were revoked at `cutoff`. They are left unchanged."""
    entries = [(log_id, entry) for log_id, log in history.logs.items() for entry in log.entries.values() if entry.seq]

    def trusted() -> list[bool]:
        return [views.trust.counts(log_id, entry.seq, entry.id) for log_id, entry in entries]

    was_trusted = trusted()
    with views.trust.assuming(serial, cutoff):
        changed = [
            (entry, now) for (_, entry), was, now in zip(entries, was_trusted, trusted(), strict=True) if was != now
        ]
        # Revocation also changes how double spends are judged, even where every entry stays trusted.
        cards = {*views.cards.conflict_candidates(), *_wristbands(entries, [entry for entry, _ in changed])}
        after = {card: _account(views, card) for card in sorted(cards)}
    pairs = ((card, _account(views, card), new) for card, new in after.items())
    differences = [(card, old, new) for card, old, new in pairs if old != new]
    invalidated = _sort_by_position(tap for _, old, new in differences for tap in old.transactions - new.transactions)
    cut_off = {entry.id[:HASH_PREFIX_BYTES] for entry, is_trusted in changed if not is_trusted}
    return CutoffEffect(
        invalidated,
        _sort_by_position(tap for _, old, new in differences for tap in new.transactions - old.transactions),
        Counter(entry.kind for entry, is_trusted in changed if not is_trusted),
        Counter(entry.kind for entry, is_trusted in changed if is_trusted),
        {card: new.balance_minor - old.balance_minor for card, old, new in differences},
        tuple(card for card, old, new in differences if new.is_blocked and not old.is_blocked),
        tuple(card for card, old, new in differences if old.is_blocked and not new.is_blocked),
        tuple(tap for tap in invalidated if tap.entry_id not in cut_off and tap.operation != Operation.VOID),
        tuple(one for one in views.approvals.all_open() if _is_of_device(views, one, serial)),
    )


def _is_of_device(views: DeviceViews, approval: Approval, serial: int) -> bool:
    return any(device.serial == serial for device in views.devices.sealing(approval.device))


def _account(views: DeviceViews, card: bytes) -> _Account:
    account = views.cards.account(card)
    return _Account(frozenset(account.counted), account.balance_minor, bool(blocking_conflicts(account)))


def _wristbands(entries: Iterable[tuple[bytes, HistoryEntry]], changed: list[HistoryEntry]) -> set[bytes]:
    """Return the wristbands that the `changed` entries concern. An abort may undo any of its device's `entries`."""
    if any(entry.kind == Kind.ABORT for entry in changed):
        changed = [entry for _, entry in entries]
    return {card for entry in changed for card in wristbands_of(entry)}


def wristbands_of(entry: HistoryEntry) -> list[bytes]:
    """Return the ids of the wristbands whose accounts an entry changes."""
    with suppress(PeerError):
        match entry.kind:
            case Kind.TAP:
                tap = decode_tap(entry.body)
                records = [tap.written, tap.about] if tap.operation is Operation.REISSUE else [tap.written]
                return [decode_record(record[:RECORD_BYTES]).card for record in records]
            case Kind.BORNE:
                return [decode_reimbursement(entry.body).card]
            case kind if kind in MANAGER_CLAIM_KINDS:
                return [decode_manager_claim(kind, entry.body).card]
            case kind if kind in PAYOUT_KINDS:
                return payout_wristbands(decode_payout_body(kind, entry.body))
            case _:
                pass
    return []


def _sort_by_position(transactions: Iterable[Transaction]) -> tuple[Transaction, ...]:
    return tuple(sorted(transactions, key=lambda tap: (tap.log, tap.seq, tap.entry_id)))
