"""The store through which the fiscal agent passes fiscal acknowledgements to the settlement service.

A fiscal acknowledgement states which sales of a register the tax authority's API has accepted. The service signs each
one when serving it, so the agent needs no key.
"""

import secrets
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.store import LedgerStore
from mesh.core.certificate import VenueRoot
from mesh.core.kinds import Kind, Lane
from mesh.limits import ACKS_PER_RESPONSE_MAX
from mesh.payments.formats.acknowledgement import STORE_EPOCH_BYTES
from mesh.payments.formats.fiscal_mark import FiscalMark, decode_stored_mark
from mesh.payments.views.settlement.fiscal_acknowledgements import FiscalAcknowledgementsView
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class FiscalAckPage:
    """A page of changed acknowledgements. The cursor `next_since` is valid only within `epoch`."""

    epoch: bytes
    marks: tuple[FiscalMark, ...]
    next_since: int
    more: bool


class FiscalAckStore:
    """The newest fiscal acknowledgement of each register, stored with the ledger. Not thread-safe, except `close`.

    Only the process that has locked the fiscal outbox may write. Frequent writes are cheap for the mesh, because
    gateways relay only the newest acknowledgement. Methods block, and raise `LocalError`, or `StorageError` if the disk
    or the database fails.
    """

    def __init__(self, directory: Path, root: VenueRoot, store: LedgerStore | None = None) -> None:
        """`store` defaults to the one that the directory's settings select now."""
        self._root, self._connection = root, (store or locate_ledger(directory, root)).connect_fiscal()
        self._epoch, self._changes = secrets.token_bytes(STORE_EPOCH_BYTES), 0
        self._served: dict[int, tuple[int, FiscalMark]] = {}
        """The change number and acknowledgement of each register, in the order of change."""

    def put_all(self, acks: Iterable[FiscalMark]) -> None:
        """Durably store acknowledgements in one transaction, assigning each its `turn` within one receipt number.

        One whose receipt number decreases is ignored. Raises `PeerError` if a field is out of range.
        """
        stored = self._connection.read_acks()
        newest = dict(stored)
        for ack in acks:
            newest[ack.register] = _revise(newest.get(ack.register), ack)
        self._write(stored, newest)

    def newest(self) -> dict[int, FiscalMark]:
        """Merge in the acknowledgements replicated through the mesh, and return the newest by register serial.

        This scans all control logs in the ledger, which takes a few seconds after a long event. On a replacement
        machine, wait until a gateway has forwarded everything.
        """
        replicated, stored = self._read_from_ledger(), self._connection.read_acks()
        newer = {ack.register: ack for ack in replicated if ack.place > stored.get(ack.register, ack).place}
        newest = {ack.register: ack for ack in replicated} | stored | newer
        self._write(stored, newest)
        return newest

    def page(self, since: int) -> FiscalAckPage:
        """Return the changes after `since`, which is 0 or the `next_since` of an earlier page in this epoch.

        The epoch and the change numbers exist only in this object, so no restore can rewind them behind a cursor.
        """
        for register, ack in self._connection.read_acks().items():
            if register not in self._served or self._served[register][1] != ack:
                self._changes += 1
                self._served.pop(register, None)
                self._served[register] = self._changes, ack
        changes = [(changed, ack) for changed, ack in self._served.values() if changed > since]
        page = changes[:ACKS_PER_RESPONSE_MAX]
        next_since = page[-1][0] if page else since
        return FiscalAckPage(self._epoch, tuple(ack for _, ack in page), next_since, len(changes) > len(page))

    def close(self) -> None:
        self._connection.close()

    def _write(self, stored: dict[int, FiscalMark], acks: dict[int, FiscalMark]) -> None:
        if changed := [ack for register, ack in acks.items() if ack != stored.get(register)]:
            self._connection.write_acks(changed)

    def _read_from_ledger(self) -> list[FiscalMark]:
        with self._connection.snapshot() as rows:
            if rows is None:
                return []
            ledger = VenueLedger(rows, self._root, read_only=True)
            view = FiscalAcknowledgementsView(ledger.root, ledger.revoked_serials().__contains__)
            for _, entry in ledger.reports.entries_of(Lane.CONTROL, Kind.FISCAL_MARK):
                view.fold(entry.body)
        newest = [view.newest(register) for register in sorted(view.registers())]
        return [ack for ack in newest if ack is not None]


def _revise(previous: FiscalMark | None, ack: FiscalMark) -> FiscalMark:
    """Return `ack` with the `turn` that makes it the successor of `previous`, or `previous` if `ack` adds nothing."""
    decode_stored_mark(ack.encode())
    if previous is None or ack.receipt > previous.receipt:
        return replace(ack, turn=0)
    if ack.receipt < previous.receipt:
        return previous  # A register restored from a backup reuses receipt numbers.
    return previous if replace(ack, turn=previous.turn) == previous else replace(ack, turn=previous.turn + 1)
