"""Invariants of the shell simulator.

Checked during the run:

* Own entries are durable before they are sent or their tap is approved (:class:`DurabilityMonitor`).
* No device approves a wristband record that it knows to be spent (:class:`MonitoredVenue`).

Checked at the end, by :mod:`tests.simulators.shell.final_checks`:

* All devices have identical logs and views, which include every entry that was ever published.
* Approved taps match the valid transactions exactly, and each register matches its drawer and bank card terminal.
* Every device reports every double spend, and no other wristband is blocked.
"""

import random
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from mesh.core.entry import Position, decode_entry, entry_id
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.card_refund import CardRefund
from mesh.payments.entries.tap_body import TapBody, decode_abort, decode_tap
from mesh.payments.entries.transaction import CREDITS, HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record, record_hash
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.running.device import Device
from mesh.payments.views.register.vouchers import Redemption
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.wristbands.caps import TillTotals
from mesh.payments.views.wristbands.standing import WristbandStanding
from mesh.ports import Links
from mesh.replication.contacts import Contact
from mesh.replication.events import Serve
from mesh.replication.frontier import Segment
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.testing.disk import Disk, DiskVfs, Fate
from reader.card import BLANK_HASH
from reader.tap.events import Amber, Green, OrderSettled, Screen, TapNotice
from reader.tap.ports import TapVenue
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.interrupted_credits import InterruptedCredits
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus
from reader.wristbands.statement import MiniStatement
from reader.wristbands.terms import VenueTerms
from tests.simulators.shell.machine import SimMachine

DURABLE_BEFORE_VISIBLE: Final = "durable before visible"
NO_ENTRY_LOST: Final = "no acknowledged entry lost"
APPROVALS_MATCH_LOGS: Final = "approved taps match the logs"
SAME_BYTES: Final = "all devices have identical logs"
SAME_VIEWS: Final = "all devices have equal views"
SPENT_RECORDS_DECLINED: Final = "no device approves a record that it knows to be spent"
CONFLICTS_REPORTED: Final = "every device reports every conflict"
HONEST_IS_SERVED: Final = "no honest wristband is refused"
REGISTERS_AGREE: Final = "each register agrees with its drawer and its card terminal"
LIVENESS: Final = "devices converge within the deadline"
FAULTS_HAPPEN: Final = "each kind of fault happens"

_TAP: Final = int(Kind.TAP)


class InvariantError(AssertionError):
    """The invariant named by `rule` was violated."""

    def __init__(self, rule: str, description: str) -> None:
        super().__init__(f"{rule}: {description}")
        self.rule = rule


def require(condition: bool, rule: str, description: str) -> None:
    if not condition:
        raise InvariantError(rule, description)


@dataclass(slots=True)
class DurabilityMonitor:
    """Checks that everything a device publishes would survive a power cut at that instant."""

    machine: SimMachine
    scratch: DiskVfs
    """A separate VFS for opening crash images without touching the device's files and locks."""
    directory: Path
    """The directory for the crash images' lock files."""
    published: dict[bytes, Position] = field(default_factory=dict)
    """The newest entry of each own log that a peer or guest may have seen."""
    checks: int = 0

    def check(self, device: Device, tap_id: bytes | None = None) -> None:
        """Check that own.db, without its unsynced writes, contains the device's log heads and the given tap."""
        heads = {
            log_id: max(branch.head for branch in device.node.frontier.logs[log_id].branches.values())
            for log_id in sorted(device.own_logs)
            if log_id in device.node.frontier.logs
        }
        new_heads = {log_id: head for log_id, head in heads.items() if self.published.get(log_id) != head}
        if not new_heads and tap_id is None:
            return
        self.checks += 1
        own = str(self.machine.directory / OWN_FILE)
        image = self.machine.disk.medium.after_power_cut(Fate.DROPPED, random.Random(0))
        scratch_path = str(self.directory / OWN_FILE)
        self.scratch.insert(
            Disk({scratch_path + path[len(own) :]: data for path, data in image.items() if own in path})
        )
        with closing(BatchStore(Path(scratch_path), Durability.POWER_CUT, vfs=self.scratch.name)) as store:
            stored = {log.log_id: log.branches[0].head for log in store.logs()}
            for log_id, head in new_heads.items():
                found = store.read_at(log_id, head.seq) if log_id in stored else []
                require(
                    [entry_id(entry) for entry in found] == [head.id],
                    DURABLE_BEFORE_VISIBLE,
                    f"{self.machine.name} exposes entry {head.seq} of log {log_id.hex()}, which is not on its disk",
                )
            require(
                tap_id is None or any(tap_id in entry for entry in _all_entries(store, stored)),
                DURABLE_BEFORE_VISIBLE,
                f"{self.machine.name} approves a tap that is not on its disk",
            )
        self.published |= new_heads


def _all_entries(store: BatchStore, heads: Mapping[bytes, Position]) -> list[bytes]:
    return [entry for log_id, head in heads.items() for entry in store.read_entries(log_id, Segment(0, 0, head.seq))]


class MonitoredLinks:
    """Wraps `mesh.ports.Links` to check durability before anything is sent."""

    def __init__(self, inner: Links, monitor: DurabilityMonitor, device: Device) -> None:
        self._inner, self._monitor, self._device = inner, monitor, device

    def send(self, link: int, data: bytes) -> None:
        self._check()
        self._inner.send(link, data)

    def serve(self, effect: Serve) -> None:
        self._check()
        self._inner.serve(effect)

    def close(self, link: int, reason: str, *, blame_peer: bool) -> None:
        self._monitor.machine.note(f"closes link {link}", detail=reason)
        require(not blame_peer, "no honest device is blamed", f"{self._monitor.machine.name} closes a link: {reason}")
        self._inner.close(link, reason, blame_peer=blame_peer)

    def on_ready(self, link: int) -> None:
        self._inner.on_ready(link)

    def on_contacts(self, link: int, contacts: tuple[Contact, ...]) -> None:
        self._inner.on_contacts(link, contacts)

    def on_in_sync(self, link: int) -> None:
        self._inner.on_in_sync(link)

    def _check(self) -> None:
        if self._monitor.machine.is_on:
            self._monitor.check(self._device)


class MonitoredVenue:
    """Wraps the tap loop's view of the venue to detect the approval of a spent wristband record.

    Spent records are looked up in the accounts directly, independently of the answer given to the tap loop.
    """

    def __init__(self, inner: TapVenue, device: Device) -> None:
        self._inner, self._device = inner, device
        self._spent: set[bytes] = set()
        """Ids of taps that presented a record which this device knew to be spent."""

    def locked(self) -> AbstractContextManager[object]:
        return self._inner.locked()

    def terms(self) -> VenueTerms | None:
        return self._inner.terms()

    def keys_by_id(self, key_id: bytes) -> Sequence[bytes]:
        return self._inner.keys_by_id(key_id)

    def account_of(self, presented: PresentedWristband) -> MiniStatement:
        return self._inner.account_of(presented)

    def ticket_credit(self, ticket: bytes) -> TicketCredit:
        return self._inner.ticket_credit(ticket)

    def interrupted_credits(self, card: bytes) -> InterruptedCredits:
        return self._inner.interrupted_credits(card)

    def card_refunds_due(self, serial: int) -> Sequence[CardRefund]:
        return self._inner.card_refunds_due(serial)

    def usable_after(self, read: WristbandRecord | None, written: WristbandRecord) -> int:
        return self._inner.usable_after(read, written)

    def shortfall_after(self, read: WristbandRecord, written: WristbandRecord) -> int:
        return self._inner.shortfall_after(read, written)

    def is_unposted_write(self, card: bytes, record_hash: bytes) -> bool:
        return self._inner.is_unposted_write(card, record_hash)

    def unexplained_records(self, card: bytes, on_chip: Sequence[bytes], *, is_torn: bool) -> Sequence[bytes]:
        return self._inner.unexplained_records(card, on_chip, is_torn=is_torn)

    def voucher_uses(self, number: bytes) -> Sequence[Redemption]:
        return self._inner.voucher_uses(number)

    def name_of(self, log_id: bytes) -> str:
        return self._inner.name_of(log_id)

    def standing(
        self, band_id: bytes, record_hash: bytes, parent: bytes, tap_id: bytes, writer: bytes | None
    ) -> WristbandStanding:
        valid = self._device.cards.account(band_id).counted
        if any(txn.consumed == record_hash[:HASH_PREFIX_BYTES] and txn.tap_id != tap_id for txn in valid):
            self._spent.add(tap_id)
        return self._inner.standing(band_id, record_hash, parent, tap_id, writer)

    def settlement_status(self, band_id: bytes, record: WristbandRecord) -> SettlementStatus:
        return self._inner.settlement_status(band_id, record)

    def till_totals(self) -> Mapping[int, TillTotals]:
        return self._inner.till_totals()

    def on_check_requested(self, request: CheckRequest, tap_id: bytes) -> None:
        self._inner.on_check_requested(request, tap_id)

    def poll_check(self, tap_id: bytes) -> OnlineCheckState | None:
        return self._inner.poll_check(tap_id)

    def before_approval(self, approval: Green) -> None:
        name = self._device.certificate.name
        known = not approval.already_paid and approval.intent.tap_id in self._spent
        require(not known, SPENT_RECORDS_DECLINED, f"{name} sells to a record that it knows to be spent")


@dataclass(frozen=True, slots=True)
class ObservedSale:
    """A tap that a screen showed as approved."""

    tap_id: bytes
    card: bytes
    operation: Operation
    amount_minor: int
    consumed: bytes
    """Hash of the wristband record before the tap."""


def observed_sales(screens: Sequence[Screen]) -> dict[bytes, ObservedSale]:
    """Return the approved taps, by tap id."""
    seen: dict[bytes, ObservedSale] = {}
    for screen in screens:
        if isinstance(screen, Green):
            intent = screen.intent
            consumed = record_hash(intent.witness) if intent.witness else BLANK_HASH
            seen[intent.tap_id] = ObservedSale(
                intent.tap_id, intent.card, intent.operation, intent.amount_minor, consumed
            )
    return seen


def paid_after_restart(screens: Sequence[Screen]) -> dict[bytes, tuple[Operation, int]]:
    """Return the taps shown as paid after a restart, or posted later. These screens do not identify the wristband."""
    notices = {TapNotice.PAID_BEFORE_RESTART, TapNotice.CREDIT_POSTED}
    return {
        screen.tap_id: (screen.operation, screen.amount_minor)
        for screen in screens
        if isinstance(screen, Amber) and screen.notice in notices and screen.operation is not None
    }


def observed_partial_payments(screens: Sequence[Screen]) -> dict[bytes, tuple[Operation, int]]:
    """Return the wristband payments and refunds shown as parts of split orders, by tap id."""
    orders = [
        screen.order for screen in screens if isinstance(screen, Amber | OrderSettled) and screen.order is not None
    ]
    orders += [
        screen.intent.order for screen in screens if isinstance(screen, Green) and screen.intent.order is not None
    ]
    return {
        part.reference: (Operation.SALE if part.amount_minor > 0 else Operation.VOID, abs(part.amount_minor))
        for order in orders
        for part in order.payments
        if part.card
    }


def check_money(
    device: Device, seen: Mapping[bytes, ObservedSale], paid: Mapping[bytes, tuple[Operation, int]]
) -> None:
    """Check that the payments shown match the valid transactions, per tap and per wristband."""
    valid: dict[bytes, tuple[Operation, int]] = {}
    for band_id in sorted(device.cards.cards()):
        account = device.cards.account(band_id)
        invalid = len(account.uncounted)
        require(not invalid, APPROVALS_MATCH_LOGS, f"wristband {band_id.hex()} has {invalid} invalid taps")
        for txn in account.counted:
            valid[txn.tap_id] = (Operation(txn.operation), txn.amount_minor)
        own = [sale for sale in seen.values() if sale.card == band_id]
        transactions = [txn for txn in account.counted if txn.tap_id in seen]
        signs = {True: 1, False: -1}
        shown_minor = sum(signs[sale.operation in CREDITS] * sale.amount_minor for sale in own)
        require(
            shown_minor == sum(txn.delta_minor for txn in transactions),
            APPROVALS_MATCH_LOGS,
            f"wristband {band_id.hex()}: shown {shown_minor}, logged {sum(txn.delta_minor for txn in transactions)}",
        )
    shown = {tap_id: (sale.operation, sale.amount_minor) for tap_id, sale in seen.items()} | dict(paid)
    missing = {tap_id for tap_id in shown if valid.get(tap_id) != shown[tap_id]}
    require(not missing, APPROVALS_MATCH_LOGS, f"{len(missing)} approved taps are missing at {device.certificate.name}")
    unseen = valid.keys() - shown.keys()
    require(not unseen, APPROVALS_MATCH_LOGS, f"{len(unseen)} debits were never shown as approved")


def observed_double_spends(seen: Mapping[bytes, ObservedSale]) -> set[bytes]:
    """Return the wristbands with a record that two approved taps spent."""
    return _consumed_twice((sale.card, sale.consumed, sale.tap_id) for sale in seen.values())


def logged_double_spends(logs: Mapping[bytes, list[bytes]]) -> set[bytes]:
    """Return the wristbands with a record that two logged taps spent, without using the views."""
    bodies = [decode_tap(entry.body) for log in logs.values() for entry in map(decode_entry, log) if entry.kind == _TAP]
    return _consumed_twice(
        (decode_record(body.written[:RECORD_BYTES]).card, _consumed_hash(body), body.tap_id) for body in bodies
    )


def aborted_writes(logs: Mapping[bytes, list[bytes]]) -> set[bytes]:
    """Hashes of the records that aborted taps may have written."""
    entries = [entry for log in logs.values() for entry in map(decode_entry, log)]
    return {decode_abort(entry.body).written_hash for entry in entries if entry.kind == Kind.ABORT}


def _consumed_hash(body: TapBody) -> bytes:
    return record_hash(body.witness) if body.witness else BLANK_HASH


def _consumed_twice(taps: Iterable[tuple[bytes, bytes, bytes]]) -> set[bytes]:
    """Find double-spent wristbands among (wristband id, hash of the record read, tap id) triples."""
    by_record: defaultdict[tuple[bytes, bytes], set[bytes]] = defaultdict(set)
    for band_id, consumed, tap_id in taps:
        by_record[band_id, consumed].add(tap_id)
    return {band_id for (band_id, _), tap_ids in by_record.items() if len(tap_ids) > 1}


async def read_all_logs(device: Device) -> dict[bytes, list[bytes]]:
    """Return a device's entries by log id, checking that there are no forks or detached segments."""
    logs: dict[bytes, list[bytes]] = {}
    for log_id, log in sorted(device.node.frontier.logs.items()):
        require(len(log.branches) == 1, SAME_BYTES, f"{device.certificate.name} holds {len(log.branches)} branches")
        (branch,) = log.branches.values()
        logs[log_id] = await device.read_entries(log_id, [Segment(branch.number, 0, branch.head.seq)])
    return logs


def check_published_entries(logs: Mapping[bytes, list[bytes]], monitors: Sequence[DurabilityMonitor]) -> None:
    """Check that every published head is in the final logs. The hash chain covers the entries before it."""
    for monitor in monitors:
        for log_id, head in monitor.published.items():
            entries = logs.get(log_id, [])
            require(
                head.seq < len(entries) and entry_id(entries[head.seq]) == head.id,
                NO_ENTRY_LOST,
                f"entry {head.seq} of {monitor.machine.name}'s log {log_id.hex()} was published and then lost",
            )


def check_same_views(first: Device, second: Device) -> None:
    """Check that two devices agree on accounts, conflicts, untrusted logs and the venue configuration."""
    cards = sorted(first.cards.cards())
    pairs = [
        (cards, sorted(second.cards.cards())),
        (
            [_summarise_account(first, band_id) for band_id in cards],
            [_summarise_account(second, band_id) for band_id in cards],
        ),
        (first.cards.refused(), second.cards.refused()),
        (first.node.untrusted_from, second.node.untrusted_from),
        (first.venue.document(), second.venue.document()),
    ]
    for number, (left, right) in enumerate(pairs):
        require(
            left == right,
            SAME_VIEWS,
            f"{first.certificate.name} and {second.certificate.name} differ (view {number})",
        )


def _summarise_account(device: Device, band_id: bytes) -> object:
    account = device.cards.account(band_id)
    taps = [(txn.consumed, txn.written, txn.tap_id, txn.entry_id, txn.amount_minor) for txn in account.counted]
    conflicts = [(branches.consumed, branches.totals_minor) for branches in account.conflicts]
    return account.balance_minor, taps, conflicts
