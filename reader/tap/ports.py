"""What a counter needs from the device it runs on; the simulator and tests have their own.

* :class:`TapJournal`: durable money. Each write returns only when the bytes survive a power cut.
* :class:`TapVenue`: what the merged logs say, from memory; a tap never waits for the network or the disk here.
* :class:`ReaderIdentity`: who this device is.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.core.online_check import CheckRequest
from mesh.device.own_logs import EntryDraft
from mesh.entries.wristband_record import WristbandRecord
from mesh.ports import StatementSigner
from mesh.views.membership.trust import TrustView
from mesh.views.register.vouchers import Redemption
from mesh.views.wristbands.caps import TillTotals
from mesh.views.wristbands.view import WristbandStanding
from reader.orders.intent import OpenIntent, SalesState
from reader.tap.events import Event
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus
from reader.wristbands.terms import VenueTerms

if TYPE_CHECKING:
    from reader.wristbands.authorisation import PresentedWristband
    from reader.wristbands.statement import MiniStatement


class IntentStore(Protocol):
    """The part of own.db that has the taps under way."""

    def put_intent(self, tap_id: bytes, body: bytes) -> None: ...

    def drop_intent(self, tap_id: bytes) -> None: ...


@dataclass(frozen=True, slots=True)
class JournalTransaction:
    """One transaction: after a power cut all of it is there, or nothing."""

    entries: tuple[EntryDraft, ...]
    """To be appended to this device's logs."""
    intents: tuple[tuple[bytes, bytes | None], ...]
    """Tap ids, and what is stored of each from now on; None where it is forgotten."""
    on_durable: Event | None
    """What the tap machine is told once it survives a power cut."""

    def write_intents(self, store: IntentStore) -> None:
        """Write the intents, in the transaction that appends the entries."""
        for tap_id, body in self.intents:
            if body is None:
                store.drop_intent(tap_id)
            else:
                store.put_intent(tap_id, body)


class TapJournal(Protocol):
    """The device's own store, as a tap sees it; failures are `StorageError` and end the process."""

    open_intents: Sequence[OpenIntent]
    """What earlier runs of this device stored and did not drop, oldest first."""
    sales_state: SalesState
    """What earlier runs of this device sold last."""

    def storage_obstacle(self) -> str | None:
        """Why no tap may begin now: the reason, what it means for the money, and what to do. None where one may."""
        ...

    def commit(self, work: JournalTransaction) -> None:
        """In a thread: carry it out, and return when the bytes survive a power cut."""
        ...

    def publish(self) -> None:
        """In the event loop: make visible to everybody else what was appended."""
        ...


class TapVenue(Protocol):
    """Views over the merged logs, kept in memory."""

    def locked(self) -> AbstractContextManager[object]:
        """For a thread: while this is entered no entry of others is taken in. The event loop waits meanwhile."""
        ...

    def terms(self) -> VenueTerms | None:
        """The venue document's part in a tap; `None` while this device holds no document."""
        ...

    def keys_by_id(self, key_id: bytes) -> Sequence[bytes]:
        """The 32-byte log keys, with this 4-byte id, of devices enrolled as reader or till."""
        ...

    def standing(
        self, card: bytes, record_hash: bytes, parent: bytes, tap_id: bytes, writer: bytes | None
    ) -> WristbandStanding:
        """What is known that speaks against this card showing this record, leaving out the tap `tap_id` itself.

        `record_hash` is SHA-256 of the record, 32 zero bytes for a blank card; `parent` and `writer` (the key id of
        the device that wrote it) are the record's own fields, `writer` None for a blank card, and empty for a record
        under a MAC, which any device of the event may have written.
        """
        ...

    def account_of(self, presented: PresentedWristband) -> MiniStatement:
        """The last lines of a wristband; asked only where no order waits."""
        ...

    def voucher_uses(self, number: bytes) -> Sequence[Redemption]:
        """The sales that this voucher paid, the first one first; `number` is its digits."""
        ...

    def settlement_status(self, card: bytes, record: WristbandRecord) -> SettlementStatus:
        """How far the settlement service is known to stand behind this card showing this record now."""
        ...

    def till_totals(self) -> Mapping[int, TillTotals]:
        """What this device put on wristbands and paid out, by venue period, in all of its logs."""
        ...

    def on_check_requested(self, request: CheckRequest, tap_id: bytes) -> None:
        """The service is being asked for the sake of this order."""
        ...

    def poll_check(self, tap_id: bytes) -> OnlineCheckState | None:
        """ANSWERED or UNANSWERED when the check that this order waits for has become that; each is said once."""
        ...

    def name_of(self, log_id: bytes) -> str:
        """The name people call the device that writes this log; its id in hexadecimal where unknown."""
        ...


@dataclass(frozen=True, slots=True)
class ReaderIdentity:
    """This device, as it was enrolled."""

    certificate: DeviceCertificate
    signer: StatementSigner
    """Seals card records with the log key; entries are the journal's to sign."""
    trust: TrustView

    @property
    def roles(self) -> frozenset[Role]:
        """None once this device heard that it was revoked: nothing that it writes from then on would count."""
        return frozenset() if self.certificate.serial in self.trust.revocations else self.certificate.roles
