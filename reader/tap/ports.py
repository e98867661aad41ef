"""Interfaces that a checkout needs from its device. The simulator and the tests have their own implementations."""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.device.own_logs import EntryDraft
from mesh.payments.entries.card_refund import CardRefund
from mesh.payments.entries.wristband_record import WristbandRecord
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.views.register.vouchers import Redemption
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.wristbands.caps import TillTotals
from mesh.payments.views.wristbands.standing import WristbandStanding
from mesh.ports import StatementSigner
from mesh.replication.trust import TrustView
from reader.orders.intent import OpenIntent, SalesState
from reader.tap.events import Event
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.interrupted_credits import InterruptedCredits
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus
from reader.wristbands.statement import MiniStatement
from reader.wristbands.terms import VenueTerms


class IntentStore(Protocol):
    """The table of own.db that holds open intents."""

    def put_intent(self, tap_id: bytes, body: bytes) -> None: ...

    def drop_intent(self, tap_id: bytes) -> None: ...


@dataclass(frozen=True, slots=True)
class JournalTransaction:
    """Log entries and intent updates that are stored atomically."""

    entries: tuple[EntryDraft, ...]
    intents: tuple[tuple[bytes, bytes | None], ...]
    """Pairs of key (usually a tap id) and new value. None deletes the row."""
    on_durable: Event | None
    """The event for the tap machine once the transaction is durable."""

    def write_intents(self, store: IntentStore) -> None:
        """Write the intents, in the transaction that appends the entries."""
        for tap_id, body in self.intents:
            if body is None:
                store.drop_intent(tap_id)
            else:
                store.put_intent(tap_id, body)


class TapJournal(Protocol):
    """Durable storage for taps. A failure raises `StorageError` and ends the process."""

    open_intents: Sequence[OpenIntent]
    """The intents found at start-up, oldest first."""
    sales_state: SalesState

    def storage_obstacle(self) -> str | None:
        """Return a message for staff if no tap may start now, otherwise None."""
        ...

    def commit(self, work: JournalTransaction) -> None:
        """Store the transaction and return once it is durable. Runs in a worker thread."""
        ...

    def publish(self) -> None:
        """Pass the appended entries to the views and to replication. Runs in the event loop."""
        ...


class TapVenue(Protocol):
    """In-memory views of the replicated logs. No method waits for the network or the disk."""

    def locked(self) -> AbstractContextManager[object]:
        """Lock the views for a worker thread. The event loop blocks if it has entries to apply meanwhile."""
        ...

    def terms(self) -> VenueTerms | None:
        """Return the venue settings, or None before the venue configuration has arrived."""
        ...

    def keys_by_id(self, key_id: bytes) -> Sequence[bytes]:
        """Return the 32-byte log keys of the readers and tills that have this 4-byte key id."""
        ...

    def standing(
        self, card: bytes, record_hash: bytes, parent: bytes, tap_id: bytes, writer: bytes | None
    ) -> WristbandStanding:
        """Look up evidence against a wristband's record, ignoring the tap `tap_id`.

        `record_hash` is the record's SHA-256, or 32 zero bytes for a blank wristband. `writer` is the signer's key
        id: None for a blank wristband, and empty for a MAC-protected record, which any selling device can write.
        """
        ...

    def account_of(self, presented: PresentedWristband) -> MiniStatement:
        """Return the wristband's recent transactions. Not called during a successful tap."""
        ...

    def usable_after(self, read: WristbandRecord | None, written: WristbandRecord) -> int:
        """Return the balance to show after a tap. `read` is None for a blank wristband and for a balance sync."""
        ...

    def shortfall_after(self, read: WristbandRecord, written: WristbandRecord) -> int:
        """Return what the account has beyond the chip after a tap that followed a cancelled one."""
        ...

    def is_unposted_write(self, card: bytes, record_hash: bytes) -> bool:
        """Return True if a trusted device has read this record, but no entry commits or aborts its tap."""
        ...

    def unexplained_records(self, card: bytes, on_chip: Sequence[bytes], *, is_torn: bool) -> Sequence[bytes]:
        """Return the records that this device logs, given the current one and any previous one."""
        ...

    def voucher_uses(self, number: bytes) -> Sequence[Redemption]:
        """Return the redemptions of the voucher with these ASCII digits, oldest first."""
        ...

    def ticket_credit(self, ticket: bytes) -> TicketCredit:
        """Return the credit of the ticket with this id, and its loads."""
        ...

    def interrupted_credits(self, card: bytes) -> InterruptedCredits:
        """Return the interrupted credits of this wristband and its predecessors."""
        ...

    def card_refunds_due(self, serial: int) -> Sequence[CardRefund]:
        """Return the refunds to bank cards for which the till with this serial has recorded no outcome."""
        ...

    def settlement_status(self, card: bytes, record: WristbandRecord | None) -> SettlementStatus:
        """Return what the settlement service has confirmed about this record, or about a blank wristband."""
        ...

    def till_totals(self) -> Mapping[int, TillTotals]:
        """Return this device's top-up and payout totals by venue period, over all of its logs."""
        ...

    def on_check_requested(self, request: CheckRequest, tap_id: bytes) -> None:
        """Note that the order with this tap id waits for an online check."""
        ...

    def poll_check(self, tap_id: bytes) -> OnlineCheckState | None:
        """Return ANSWERED or UNANSWERED, once each, when the order's online check reaches that state."""
        ...

    def name_of(self, log_id: bytes) -> str:
        """Return the name of the log's device, or the log id in hexadecimal if it is unknown."""
        ...


@dataclass(frozen=True, slots=True)
class ReaderIdentity:
    certificate: DeviceCertificate
    signer: StatementSigner
    """Signs wristband records with the log key. The journal signs entries."""
    trust: TrustView

    @property
    def roles(self) -> frozenset[Role]:
        """The enrolled roles; empty once the device knows that it is revoked, since its entries would be invalid."""
        return frozenset() if self.certificate.serial in self.trust.revocations else self.certificate.roles
