"""The imported credit and its loads (accounting rules version 5).

A TICKET_LOAD precedes its write, and moves no money. What became of it is read from the wristband's account, so that
aborts, cutoffs and managers' decisions about its tap need no rules of their own here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import combinations, groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Role
from mesh.core.packed_rows import PackedRows
from mesh.core.revocation import encode_serial
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment
from mesh.payments.entries.ticket import (
    LIST_ID_BYTES,
    TicketLoad,
    decode_ticket_ack,
    decode_ticket_list,
    decode_ticket_load,
)
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.tickets.credit import SignedLoad, TicketCredit
from mesh.payments.views.wristbands.witnesses import Wristbands

_LOAD: Final = int(Kind.TICKET_LOAD)
_BODY_FIELDS: Final = len(TicketLoad._fields)


class PublishedList(NamedTuple):
    """The import number and the position of a TICKET_LIST entry."""

    number: int
    log_id: bytes
    seq: int
    entry_id: bytes


class TicketsView:
    def __init__(self, cards: Wristbands, tables: Tables) -> None:
        self.cards, self._trust = cards, cards.trust
        self._lists: Table[PublishedList] = tables.open("ticket lists", decode=PublishedList._make, cached=True)
        self._withdrawals: Table[list[bytes]] = tables.open("ticket withdrawals")
        """The tickets of the lists that lower amounts."""
        self._amounts = PackedRows(tables.open("ticket amounts"), ">16s8sI")
        """(ticket, list id, amount)."""
        self._codes = PackedRows(tables.open("ticket codes"), ">16s8s16s16s")
        """(key, list id, ticket, code), with both the ticket and its new code as keys."""
        self._loads = PackedRows(tables.open("ticket loads"), ">16sIi8s16s16sIQ16sI16s")
        """The fields of a `SignedLoad`, with those of its body first."""
        self._by_card = PackedRows(tables.open("tickets by wristband"), ">8s16s")
        self._repeated: Table[bool] = tables.open("wristbands with repeated tickets")
        """The wristbands with a load that overlaps another, in any state. Only these can have a duplicate."""
        self._acks: Table[dict[bytes, list[bytes]]] = tables.open("ticket acknowledgements")
        """By serial and list id, the tickets that every acknowledgement of that till has called overdrawn."""

    # -- Folding ---------------------------------------------------------------------------------------------------

    def fold_list(self, log_id: bytes, seq: int, entry_id: bytes, roles: frozenset[Role], body: bytes) -> None:
        """Add a TICKET_LIST. Ignore it if malformed or not a manager's."""
        try:
            listed, list_id = decode_ticket_list(body), entry_id[:LIST_ID_BYTES]
        except PeerError:
            return
        if Role.MANAGER in roles:
            self._lists[list_id] = PublishedList(listed.number, log_id, seq, entry_id)
            self._amounts.add((ticket, list_id, minor) for ticket, minor in listed.amounts.items())
            self._codes.add((key, list_id, *pair) for pair in listed.codes.items() for key in pair)
            if listed.is_withdrawal:
                self._withdrawals[list_id] = sorted(listed.amounts)

    def fold_loads(self, batch: EntryBatch) -> set[bytes]:
        """Add a batch of a till's money log. Return the wristbands whose duplicates may have changed."""
        changed = set[bytes]()
        for (_, log_id, seq, _, time_ms, kind, body), entry_id in zip(batch.fields, batch.ids, strict=True):
            if kind != _LOAD:
                continue
            try:
                load = decode_ticket_load(body)
            except PeerError:
                continue
            self._loads.add([(*load, time_ms, log_id, seq, entry_id[:HASH_PREFIX_BYTES])])
            self._by_card.add([(load.card, load.ticket)])
            for one, other in combinations((signed.body for signed in self.signed_loads(load.ticket)), 2):
                if max(one.part.start, other.part.start) < min(one.part.stop, other.part.stop):
                    changed |= {one.card, other.card}
        for card in changed:
            self._repeated[card] = True
        return changed

    def fold_acks(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of a telemetry log."""
        for body in (fields[BODY] for fields in batch.fields if fields[KIND] == Kind.TICKET_ACK):
            with suppress(PeerError):
                ack, known = decode_ticket_ack(body), self._acks.edit(encode_serial(genesis.certificate.serial), dict)
                for list_id, tickets in ack.items():
                    known[list_id] = sorted(tickets.intersection(known.get(list_id, tickets)))

    # -- Queries ---------------------------------------------------------------------------------------------------

    @property
    def is_used(self) -> bool:
        """True if this device knows of any import."""
        return bool(self._lists) and rules_of(self.cards.rules()).has_tickets

    @property
    def holds_cancelled_credit(self) -> bool:
        return rules_of(self.cards.rules()).holds_cancelled_credit

    def lists(self) -> dict[bytes, PublishedList]:
        """Return the lists that no revocation has cut off, by id."""
        return {list_id: one for list_id in self._lists if (one := self._trusted_list(list_id))}

    def next_number(self) -> int:
        return 1 + max((one.number for _, one in self._lists.items()), default=0)

    def withdrawn_by(self, list_id: bytes) -> list[bytes]:
        return self._withdrawals.get(list_id) or []

    def acknowledged(self, serial: int) -> dict[bytes, list[bytes]]:
        """Return the lists that a till has acknowledged, each with the tickets that it had overdrawn."""
        return self._acks.get(encode_serial(serial)) or {}

    def ticket_of(self, code: bytes) -> bytes:
        """Return the ticket that has or had the code with this hash."""
        return self._latest_code(code)[0]

    def code_of(self, ticket: bytes) -> bytes:
        """Return the hash of the ticket's valid code."""
        return self._latest_code(ticket)[1]

    def credit(self, ticket: bytes) -> TicketCredit:
        """Return the state of a ticket, which is empty if it is unknown."""
        return self._with_loads(self._as_imported(ticket, self._amounts.find(ticket), self._trusted_list))

    def imported(self) -> Iterator[TicketCredit]:
        """Yield every ticket that a trusted list has, without its loads."""
        lists = self.lists()
        for ticket, rows in groupby(self._amounts, itemgetter(0)):
            if (credit := self._as_imported(ticket, rows, lists.get)).list_id:
                yield credit

    def all(self) -> Iterator[TicketCredit]:
        """Yield every ticket that was imported or loaded. This computes the account of each wristband with a load."""
        loaded = dict.fromkeys(row[0] for row in self._loads)
        known = {ticket: TicketCredit(ticket) for ticket in loaded} | {one.ticket: one for one in self.imported()}
        return (self._with_loads(known[ticket]) if ticket in loaded else known[ticket] for ticket in sorted(known))

    def unloaded_minor(self, is_plain: Callable[[TicketLoad], bool]) -> int:
        """Sum the credit that was never loaded. A load that `is_plain` is known to be posted, and needs no account."""
        rows, total_minor = groupby(self._loads, itemgetter(0)), 0
        loads = ((ticket, [TicketLoad(*row[:_BODY_FIELDS]) for row in group]) for ticket, group in rows)
        loaded = {key: one.amount_minor if not more and is_plain(one) else -1 for key, (one, *more) in loads}
        for credit in self.imported():
            minor = loaded.get(credit.ticket, 0)
            total_minor += self._with_loads(credit).unloaded_minor if minor < 0 else max(0, credit.amount_minor - minor)
        return total_minor

    def untied_minor(self, body: ManagerAdjustment) -> int:
        """Return the ticket credit that this posts for a gap. Only a lost TICKET_LOAD says whose ticket that was."""
        gap = body.gap if body.serial is None and self.is_used and self.holds_cancelled_credit else None
        if not (gap and gap.first_seq and any(one.body == body for one in self.cards.account(body.card).adjustments)):
            return 0
        loads = (load.body for ticket in self.tickets_of(body.card) for load in self.credit(ticket).loads)
        known = (one for one in loads if one.card == body.card and gap.first_seq <= one.write_seq <= gap.last_seq)
        return max(0, body.top_ups_minor - sum(one.amount_minor for one in known))

    def tickets_of(self, card: bytes) -> list[bytes]:
        """Return the tickets that a till began to load onto this wristband."""
        return [ticket for _, ticket in self._by_card.find(card)]

    def is_load_over(self, card: bytes, tap_id: bytes) -> bool:
        """Return True if this tap is a load that was written, or whose place on the wristband another tap took."""
        return any(map(self._is_counter_used, self.loads_by_tap(card, tap_id)))

    def loads_by_tap(self, card: bytes, tap_id: bytes) -> list[TicketLoad]:
        loads = (load.body for ticket in self.tickets_of(card) for load in self.signed_loads(ticket))
        return [load for load in loads if load.tap_id == tap_id]

    def repeated_tickets_of(self, card: bytes) -> list[bytes]:
        """Like :meth:`tickets_of`, but quickly empty unless the wristband may have a duplicate."""
        return self.tickets_of(card) if card in self._repeated else []

    def doubtful_tickets_of(self, card: bytes) -> list[bytes]:
        """Like :meth:`repeated_tickets_of`, but also those whose credit a withdrawal has lowered."""
        if card in self._repeated or not (self._withdrawals and self.holds_cancelled_credit):
            return self.repeated_tickets_of(card)
        rows = (row for ticket in self.tickets_of(card) for row in self._amounts.find(ticket))
        return sorted({ticket for ticket, list_id, _ in rows if list_id in self._withdrawals})

    def doubtful_tickets(self) -> list[bytes]:
        """Return :meth:`doubtful_tickets_of` all wristbands."""
        withdrawn = (one for _, listed in self._withdrawals.items() for one in listed if self._loads.find(one))
        repeated = (ticket for card in self._repeated for ticket in self.tickets_of(card))
        return sorted({*repeated, *(withdrawn if self.holds_cancelled_credit else ())})

    def repeated_wristbands(self) -> list[bytes]:
        return sorted(self._repeated)

    def signed_loads(self, ticket: bytes) -> list[SignedLoad]:
        """Return a ticket's loads and voids in all states, oldest first."""
        rows = self._loads.find(ticket)
        loads = (SignedLoad(TicketLoad(*row[:_BODY_FIELDS]), *row[_BODY_FIELDS:]) for row in rows)
        return sorted(loads, key=lambda load: load[1:])

    def _latest_code(self, key: bytes) -> tuple[bytes, bytes]:
        rows = ((self._trusted_list(list_id), ticket, code) for _, list_id, ticket, code in self._codes.find(key))
        return max(((found.number, ticket, code) for found, ticket, code in rows if found), default=(0, key, key))[1:]

    def _trusted_list(self, list_id: bytes) -> PublishedList | None:
        published = self._lists[list_id]
        if not rules_of(self.cards.rules()).has_tickets or self._trust.is_cut_off(*published[1:]):
            return None
        return published

    @staticmethod
    def _as_imported(
        ticket: bytes, rows: Iterable[tuple[Any, ...]], find_list: Callable[[bytes], PublishedList | None]
    ) -> TicketCredit:
        versions = [(-found.number, minor, list_id) for _, list_id, minor in rows if (found := find_list(list_id))]
        _, amount_minor, list_id = min(versions, default=(0, 0, b""))
        return TicketCredit(ticket, amount_minor, max((minor for _, minor, _ in versions), default=0), list_id)

    def _with_loads(self, credit: TicketCredit) -> TicketCredit:
        loads, interrupted = self._resolve_loads(credit.ticket)
        return replace(credit, loads=loads, interrupted=interrupted)

    def _resolve_loads(self, ticket: bytes) -> tuple[tuple[SignedLoad, ...], tuple[SignedLoad, ...]]:
        """Return the loads in effect, and the interrupted ones."""
        posted, interrupted = dict[bytes, SignedLoad](), list[SignedLoad]()
        for load in self.signed_loads(ticket) if rules_of(self.cards.rules()).has_tickets else ():
            if self._is_posted(load):
                posted.setdefault(load.body.written, load)  # A restored till may write the same record again.
            elif load.body.amount_minor > 0 and self._may_be_written(load):
                interrupted.append(load)
        loads = [load for load in posted.values() if load.body.amount_minor > 0]
        for void in (load.body for load in posted.values() if load.body.amount_minor < 0):
            voided = (void.card, void.start_minor, -void.amount_minor)
            earlier = [
                load
                for load in loads
                if (load.body.card, load.body.start_minor, load.body.amount_minor) == voided
                and load.body.write_seq < void.write_seq
            ]
            if earlier:
                loads.remove(max(earlier, key=lambda load: load.body.write_seq))
        return tuple(loads), tuple(interrupted)

    def _is_posted(self, load: SignedLoad) -> bool:
        body, cards = load.body, self.cards
        account = cards.account(body.card)
        for tap in account.counted:
            if (tap.tap_id, tap.written, tap.delta_minor) == (body.tap_id, body.written, body.amount_minor):
                # Otherwise, a stolen till could pass another till's cash top-up off as a duplicate.
                return self._trust.author(cards.log_id(tap)) == self._trust.author(load.log_id)
        return any(_decides(one.body, body) and _accepts(one.body, body) for one in account.adjustments)

    def _may_be_written(self, load: SignedLoad) -> bool:
        body, cards = load.body, self.cards
        if not self._trust.counts(load.log_id, load.seq, load.entry_id) or cards.is_tap_aborted(body.tap_id):
            return False
        is_decided = any(_decides(one.body, body) for one in cards.account(body.card).adjustments)
        return not (is_decided or self._is_counter_used(body))

    def _is_counter_used(self, load: TicketLoad) -> bool:
        records = (written for tap, written in self.cards.taps(load.card) if tap.operation != MOVED_AWAY)
        return any(decode_record(written).seq == load.write_seq for written in records)


def _decides(adjustment: ManagerAdjustment, load: TicketLoad) -> bool:
    """Return True if a manager has posted or rejected the load's tap, whose entry is missing or untrusted."""
    if adjustment.gap == UNFINISHED_TOP_UP:
        return adjustment.subject == load.tap_id
    return adjustment.posts_taps and (
        adjustment.subject == load.written or adjustment.covers(load.written, load.write_seq)
    )


def _accepts(adjustment: ManagerAdjustment, load: TicketLoad) -> bool:
    if adjustment.gap is not None and adjustment.gap.first_seq < adjustment.gap.last_seq:
        return load.amount_minor > 0 and any(adjustment.amounts)  # It states only the sum of several taps.
    return adjustment.wristband_minor * load.amount_minor > 0
