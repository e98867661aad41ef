"""The facts that every bar needs before its next sale, and the entries that carry them (docs/spec/updates.md).

An update's id depends only on the fact, so devices agree on it even if they learned it from different entries.
"""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from enum import StrEnum
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import Kind, Role
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.confirmation import UPDATE_ID_BYTES, standing_id
from mesh.payments.entries.fields import BODY, KIND, SEQ
from mesh.payments.entries.tap_body import decode_abort
from mesh.payments.entries.tap_validation import TapValidation, VoidOrReissue
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.monitoring.priority_entries import DECISION_KINDS
from mesh.payments.views.tickets.credit import SignedLoad
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.blocks import BlocksView
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.outdated import derive_blocked_standing
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.view import WristbandsView

_CONTROL_KINDS: Final = DECISION_KINDS | {Kind.REVOCATION, Kind.FORK_PROOF}


class UpdateType(StrEnum):
    BLOCK = "block"
    """A wristband has two histories."""
    REVOCATION = "revocation"
    FORK = "fork"
    """A device's log has two histories."""
    DECISION = "decision"
    REISSUE = "reissue"
    """A wristband was replaced, which blocks the old one."""
    TICKET = "ticket"
    """A ticket's credit was loaded twice."""
    LOST = "lost"
    """The office has blocked a lost wristband, or has lifted that block."""
    # These are not urgent, and come from `ListUpdatesView`.
    PRICES = "prices"
    STAFF = "staff"
    STOCK = "stock"
    SETTINGS = "settings"


class UrgentUpdate(Struct, frozen=True):
    id: int
    type: UpdateType
    entries: tuple[tuple[bytes, int], ...]
    """The log id and seq of entries that are enough to learn of it."""
    card: bytes | None = None
    """The wristband that it blocks."""
    ticket: bytes | None = None
    standing_id: int | None = None
    """The id of the standing update that has the same effect at a register as the entries."""

    @property
    def is_urgent(self) -> bool:
        return self.type not in {UpdateType.PRICES, UpdateType.STAFF, UpdateType.STOCK, UpdateType.SETTINGS}

    def rank(self) -> tuple[int, int]:
        """Return a sort key that follows the order of `UpdateType`."""
        return list(UpdateType).index(self.type), self.id


class _Evaluation(NamedTuple):
    updates: tuple[UrgentUpdate, ...]
    tap_ids: frozenset[bytes]


class UrgentUpdatesView:
    """The updates in force. A wristband is evaluated on demand, and again only after an entry that concerns it."""

    def __init__(
        self, root: VenueRoot, cards: WristbandsView, tables: Tables, tickets: TicketsView, blocks: BlocksView
    ) -> None:
        self._root, self._cards, self._trust, self._tickets = root, cards, cards.trust, tickets
        self._blocks = blocks
        self._lost: dict[bytes, tuple[UrgentUpdate, ...]] = {}
        """The updates of each blocked wristband. A register asks for all of them every few seconds, between taps."""
        self._stale_lost = set(blocks.wristbands())
        blocks.on_changed = self._stale_lost.add
        self._reissued: Table[bool] = tables.open("reissued wristbands")
        self._control: Table[tuple[str, bytes, int, bytes]] = tables.open("urgent entries", decode=tuple, cached=True)
        """The type, log id, seq and entry id by update id. Of several entries, the smallest is kept."""
        self._evaluated: dict[bytes, _Evaluation] = {}
        self._versions = (-1, -1)
        """The versions of trust and rules for which `_evaluated` is valid."""

    # -- Folding ---------------------------------------------------------------------------------------------------

    def fold_taps(self, results: Sequence[TapValidation]) -> None:
        evaluated = self._evaluated
        for result in results:
            if isinstance(result, tuple):
                if evaluated:
                    self._forget_loads(evaluated.pop(result[0], None))
            elif isinstance(result, VoidOrReissue):
                evaluated.pop(result.card, None)
                if result.replaced is not None:
                    self._reissued[result.replaced[0]] = True
                    evaluated.pop(result.replaced[0], None)

    def _forget_loads(self, stale: _Evaluation | None) -> None:
        """A tap that voids a duplicate also ends the update of the other wristband."""
        for ticket in filter(None, (update.ticket for update in stale.updates)) if stale else ():
            self.forget(load.body.card for load in self._tickets.signed_loads(ticket))

    def forget(self, cards: Iterable[bytes]) -> None:
        for card in cards:
            self._evaluated.pop(card, None)

    def fold_aborts(self, batch: EntryBatch) -> None:
        """Add a batch of a money log."""
        for fields in batch.fields if self._evaluated else ():
            if fields[KIND] == Kind.ABORT:
                with suppress(PeerError):
                    tap_id = decode_abort(fields[BODY]).tap_id
                    for card in [card for card, known in self._evaluated.items() if tap_id in known.tap_ids]:
                        del self._evaluated[card]

    def fold_control(self, batch: EntryBatch, genesis: Genesis) -> None:
        for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
            if fields[KIND] in _CONTROL_KINDS and (fact := self._fact(fields[KIND], fields[BODY], genesis)):
                key, row = update_key(*fact), (fact[0].value, batch.log_id, fields[SEQ], entry_id)
                self._control[key] = min(row, self._control.get(key) or row)
                if fact[0] is UpdateType.DECISION:
                    self._evaluated.clear()

    def _fact(self, kind: int, body: bytes, genesis: Genesis) -> tuple[UpdateType, bytes] | None:
        if kind == Kind.REVOCATION:
            return UpdateType.REVOCATION, body  # It is listed only while it is in force.
        if kind in DECISION_KINDS:
            return (UpdateType.DECISION, body) if Role.MANAGER in genesis.certificate.roles else None
        try:
            return UpdateType.FORK, check_fork_proof(body, self._root).log_id
        except PeerError:
            return None

    # -- Queries ---------------------------------------------------------------------------------------------------

    def all(self) -> list[UrgentUpdate]:
        for card in self.stale_wristbands():
            self.evaluate(card)
        of_wristbands = {update.id: update for known in self._evaluated.values() for update in known.updates}
        self.evaluate_lost(len(self._stale_lost))
        lost = (update for card in sorted(self._lost) for update in self._lost[card])
        return [*self._control_updates(), *of_wristbands.values(), *lost]

    def evaluate_lost(self, count: int) -> bool:
        """Do the work of :meth:`all` for so many lost wristbands in advance. Return True if more remain."""
        for _ in range(min(count, len(self._stale_lost))):
            card = self._stale_lost.pop()
            self._lost[card] = tuple(self.of_lost_wristband(card))
        return bool(self._stale_lost)

    def of_lost_wristband(self, card: bytes) -> Iterator[UrgentUpdate]:
        for block, position in self._blocks.history(card).items():
            key = update_key(UpdateType.LOST, block.encode())
            yield UrgentUpdate(int.from_bytes(key), UpdateType.LOST, (position,), None if block.is_lifted else card)

    def stale_wristbands(self) -> list[bytes]:
        """Return the wristbands that :meth:`all` would evaluate, so that a running device can do so between taps."""
        if self._versions != (versions := (self._trust.version, self._cards.rules())):
            self._versions = versions
            self._evaluated.clear()
            self._stale_lost.update(self._lost)
        candidates = {*self._cards.conflict_candidates(), *self._reissued, *self._tickets.repeated_wristbands()}
        return sorted(candidates - self._evaluated.keys())

    def evaluate(self, card: bytes) -> None:
        account, taps = self._cards.account(card), [tap for tap, _ in self._cards.taps(card)]
        blocking = blocking_conflicts(account)
        substitute = standing_id(card + derive_blocked_standing(blocking).encode())

        def update(type_: UpdateType, fact: bytes, evidence: Iterable[Transaction]) -> UrgentUpdate:
            entries = {(self._cards.ref(card, tap).log_id, tap.seq) for tap in evidence}
            update_id = int.from_bytes(update_key(type_, card + fact))
            return UrgentUpdate(update_id, type_, tuple(sorted(entries)), card, standing_id=substitute)

        updates = [update(UpdateType.REISSUE, tap.entry_id, [tap]) for tap in outgoing_reissues(account)]
        for fork in blocking:
            proof = [tap for tap in fork.facts if tap in account.counted and tap.consumed == fork.consumed]
            # Without two valid taps of one record, only the wristband's whole history shows the fork.
            updates.append(update(UpdateType.BLOCK, fork.consumed, proof if len(proof) > 1 else taps))
        repeated = map(self._tickets.credit, self._tickets.repeated_tickets_of(card))
        updates += [self._ticket_update(credit.loads) for credit in repeated if credit.duplicate_minor]
        self._evaluated[card] = _Evaluation(tuple(updates), frozenset(tap.tap_id for tap in taps))

    def _ticket_update(self, loads: Sequence[SignedLoad]) -> UrgentUpdate:
        entries = {(load.log_id, load.seq) for load in loads}
        for body in (load.body for load in loads):
            taps = (tap for tap, _ in self._cards.taps(body.card) if tap.tap_id == body.tap_id)
            entries.update((self._cards.ref(body.card, tap).log_id, tap.seq) for tap in taps)
        key = update_key(UpdateType.TICKET, b"".join(sorted(load.entry_id for load in loads)))
        return UrgentUpdate(int.from_bytes(key), UpdateType.TICKET, tuple(sorted(entries)), ticket=loads[0].body.ticket)

    def _control_updates(self) -> Iterator[UrgentUpdate]:
        revocations = self._trust.revocations
        for statement in (statement for serial in revocations.serials() for statement in revocations.holding(serial)):
            key = update_key(UpdateType.REVOCATION, statement.body)
            row = self._control.get(key)
            yield UrgentUpdate(int.from_bytes(key), UpdateType.REVOCATION, () if row is None else (row[1:3],))
        for key, (type_, log_id, seq, entry_id) in self._control.items():
            if type_ == UpdateType.FORK or (type_ == UpdateType.DECISION and self._trust.counts(log_id, seq, entry_id)):
                yield UrgentUpdate(int.from_bytes(key), UpdateType(type_), ((log_id, seq),))


def update_key(type_: UpdateType, fact: bytes) -> bytes:
    return hashlib.sha256(f"tapmesh/update/{type_}/".encode("ascii") + fact).digest()[:UPDATE_ID_BYTES]
