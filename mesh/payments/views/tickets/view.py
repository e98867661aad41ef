"""The imported credit and its loads (accounting rules version 5)."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import combinations, groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Role
from mesh.core.packed_rows import PackedRows
from mesh.core.revocation import encode_serial
from mesh.core.row_format import RowFormat
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.entries.ticket import (
    LIST_ID_BYTES,
    TicketLoad,
    decode_ticket_ack,
    decode_ticket_list,
    decode_ticket_load,
)
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.tickets.credit import SignedLoad, TicketCredit
from mesh.payments.views.tickets.loads import is_counter_used, resolve_loads
from mesh.payments.views.wristbands.witnesses import Wristbands
from mesh.progress import track

_LOAD: Final = int(Kind.TICKET_LOAD)
_BODY_COLUMNS: Final = 7
"""How many columns of a stored load come from the body of its entry."""


class PublishedList(NamedTuple):
    """The import number and the position of a TICKET_LIST entry."""

    number: int
    log_id: bytes
    seq: int
    entry_id: bytes


_LIST_ROW: Final = RowFormat(PublishedList, ("number", "log_id", "seq", "entry_id"))


class TicketsView:
    def __init__(self, cards: Wristbands, tables: Tables) -> None:
        self.cards = cards
        self._lists: Table[PublishedList] = tables.open(
            "ticket lists", decode=_LIST_ROW.decode, encode=_LIST_ROW.encode, cached=True
        )
        self._withdrawals: Table[list[bytes]] = tables.open("ticket withdrawals")
        """The tickets of the lists that lower amounts."""
        self._amounts = PackedRows(tables.open("ticket amounts"), ">16s8sI")
        """(ticket, list id, amount)."""
        self._codes = PackedRows(tables.open("ticket codes"), ">16s8s16s16s")
        """(key, list id, ticket, code), with both the ticket and its new code as keys."""
        self._loads = PackedRows(tables.open("ticket loads"), ">16sIi8s16s16sIQ16sI16s")
        """The rows of :func:`_encode_load`."""
        self._by_card = PackedRows(tables.open("tickets by wristband"), ">8s16s")
        self._repeated: Table[bool] = tables.open("wristbands with repeated tickets")
        """The wristbands with a load that overlaps another, in any state. Only these can have a duplicate."""
        self._acks: Table[dict[bytes, list[bytes]]] = tables.open("ticket acknowledgements")
        """By serial and list id, the tickets that every acknowledgement of that till has called overdrawn."""

    # -- Folding ---------------------------------------------------------------------------------------------------

    def fold_list(self, log_id: bytes, seq: int, entry_id: bytes, roles: frozenset[Role], body: bytes) -> None:
        """Add a TICKET_LIST. Ignore it if malformed or not a manager's."""
        try:
            listed = decode_ticket_list(body)
        except PeerError:
            return
        if Role.MANAGER in roles:
            list_id = entry_id[:LIST_ID_BYTES]
            self._lists[list_id] = PublishedList(listed.number, log_id, seq, entry_id)
            self._amounts.add((ticket, list_id, minor) for ticket, minor in listed.amounts.items())
            self._codes.add(
                (key, list_id, ticket, code) for ticket, code in listed.codes.items() for key in (ticket, code)
            )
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
            self._loads.add([_encode_load(load, time_ms, log_id, seq, entry_id[:HASH_PREFIX_BYTES])])
            self._by_card.add([(load.card, load.ticket)])
            for earlier, later in combinations((signed.body for signed in self.signed_loads(load.ticket)), 2):
                overlaps = max(earlier.part.start, later.part.start) < min(earlier.part.stop, later.part.stop)
                if overlaps:
                    changed |= {earlier.card, later.card}
        for card in changed:
            self._repeated[card] = True
        return changed

    def fold_acks(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of a telemetry log."""
        for body in (fields[BODY] for fields in batch.fields if fields[KIND] == Kind.TICKET_ACK):
            with suppress(PeerError):
                ack = decode_ticket_ack(body)
                known = self._acks.edit(encode_serial(genesis.certificate.serial), dict)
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
        return {list_id: published for list_id in self._lists if (published := self._trusted_list(list_id))}

    def next_number(self) -> int:
        return 1 + max((published.number for _, published in self._lists.items()), default=0)

    def withdrawn_by(self, list_id: bytes) -> list[bytes]:
        return self._withdrawals.get(list_id) or []

    def raised_in(self, ticket: bytes) -> set[int]:
        """Return the numbers of the imports that added to a ticket's credit."""
        list_ids = (list_id for _, list_id, _ in self._amounts.find(ticket))
        return {self._lists[list_id].number for list_id in list_ids if list_id not in self._withdrawals}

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
            credit = self._as_imported(ticket, rows, lists.get)
            if credit.list_id:
                yield credit

    def all(self) -> Iterator[TicketCredit]:
        """Yield every ticket that was imported or loaded. This computes the account of each wristband with a load."""
        loaded = dict.fromkeys(row[0] for row in self._loads)
        known = {ticket: TicketCredit(ticket) for ticket in loaded}
        known.update((credit.ticket, credit) for credit in self.imported())
        tickets = track(sorted(known), "Checking tickets")
        return (self._with_loads(known[ticket]) if ticket in loaded else known[ticket] for ticket in tickets)

    def unloaded_minor(self, is_plain: Callable[[TicketLoad], bool]) -> int:
        """Sum the credit that was never loaded. A load that `is_plain` is known to be posted, and needs no account."""
        plain_minor = dict[bytes, int]()
        needs_accounts = set[bytes]()
        for ticket, rows in groupby(self._loads, itemgetter(0)):
            load, *others = map(_decode_load_body, rows)
            if not others and is_plain(load) and load.amount_minor > 0:
                plain_minor[ticket] = load.amount_minor
            else:
                needs_accounts.add(ticket)
        total_minor = 0
        for credit in self.imported():
            if credit.ticket in needs_accounts:
                total_minor += self._with_loads(credit).unloaded_minor
            else:
                total_minor += max(0, credit.amount_minor - plain_minor.get(credit.ticket, 0))
        return total_minor

    def untied_minor(self, body: ManagerAdjustment) -> int:
        """Return the credit of unknown tickets that an adjustment posts for a gap (spec/tickets.md, "Totals").

        A gap's top-ups are ticket credit if they name no till. Only a lost TICKET_LOAD says whose ticket that was.
        """
        if body.serial is not None or not self.is_used or not self.holds_cancelled_credit:
            return 0
        gap = body.gap
        if gap is None or not gap.first_seq:  # It covers no records, as for an unfinished tap.
            return 0
        is_in_effect = any(signed.body == body for signed in self.cards.account(body.card).adjustments)
        if not is_in_effect:
            return 0
        loads = (load.body for ticket in self.tickets_of(body.card) for load in self.credit(ticket).loads)
        in_gap = (load for load in loads if load.card == body.card and gap.first_seq <= load.write_seq <= gap.last_seq)
        from_known_tickets_minor = sum(load.amount_minor for load in in_gap)
        return max(0, body.top_ups_minor - from_known_tickets_minor)

    def tickets_of(self, card: bytes) -> list[bytes]:
        """Return the tickets that a till began to load onto this wristband."""
        return [ticket for _, ticket in self._by_card.find(card)]

    def is_load_over(self, card: bytes, tap_id: bytes) -> bool:
        """Return True if this tap is a load that was written, or whose place on the wristband another tap took."""
        return any(is_counter_used(self.cards, load) for load in self.loads_by_tap(card, tap_id))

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
        doubtful = {ticket for card in self._repeated for ticket in self.tickets_of(card)}
        if self.holds_cancelled_credit:
            withdrawn = (ticket for _, listed in self._withdrawals.items() for ticket in listed)
            doubtful.update(ticket for ticket in withdrawn if self._loads.find(ticket))
        return sorted(doubtful)

    def repeated_wristbands(self) -> list[bytes]:
        return sorted(self._repeated)

    def signed_loads(self, ticket: bytes) -> list[SignedLoad]:
        """Return a ticket's loads and voids in all states, oldest first."""
        loads = map(_decode_load, self._loads.find(ticket))
        return sorted(loads, key=lambda load: (load.time_ms, load.log_id, load.seq, load.entry_id))

    def _latest_code(self, key: bytes) -> tuple[bytes, bytes]:
        rows = ((self._trusted_list(list_id), ticket, code) for _, list_id, ticket, code in self._codes.find(key))
        trusted = ((published.number, ticket, code) for published, ticket, code in rows if published)
        _, ticket, code = max(trusted, default=(0, key, key))  # Without a replacement, a ticket is its own code.
        return ticket, code

    def _trusted_list(self, list_id: bytes) -> PublishedList | None:
        published = self._lists[list_id]
        if not rules_of(self.cards.rules()).has_tickets:
            return None
        if self.cards.trust.is_cut_off(published.log_id, published.seq, published.entry_id):
            return None
        return published

    @staticmethod
    def _as_imported(
        ticket: bytes, rows: Iterable[tuple[Any, ...]], find_list: Callable[[bytes], PublishedList | None]
    ) -> TicketCredit:
        """The trusted list with the highest number counts, then the smallest amount (spec/tickets.md, "Amounts")."""
        versions = []
        imported_minor = 0
        for _, list_id, amount_minor in rows:
            published = find_list(list_id)
            if published is not None:
                versions.append((-published.number, amount_minor, list_id))
                imported_minor = max(imported_minor, amount_minor)
        if not versions:
            return TicketCredit(ticket)
        _, amount_minor, list_id = min(versions)
        return TicketCredit(ticket, amount_minor, imported_minor, list_id)

    def _with_loads(self, credit: TicketCredit) -> TicketCredit:
        if not rules_of(self.cards.rules()).has_tickets:
            return credit
        return resolve_loads(self.cards, credit, self.signed_loads(credit.ticket))


# -- Stored rows -------------------------------------------------------------------------------------------------------


def _encode_load(load: TicketLoad, time_ms: int, log_id: bytes, seq: int, entry_id: bytes) -> tuple[int | bytes, ...]:
    body = (load.ticket, load.start_minor, load.amount_minor, load.card, load.tap_id, load.written, load.write_seq)
    return (*body, time_ms, log_id, seq, entry_id)


def _decode_load(row: tuple[Any, ...]) -> SignedLoad:
    time_ms, log_id, seq, entry_id = row[_BODY_COLUMNS:]
    return SignedLoad(body=_decode_load_body(row), time_ms=time_ms, log_id=log_id, seq=seq, entry_id=entry_id)


def _decode_load_body(row: tuple[Any, ...]) -> TicketLoad:
    ticket, start_minor, amount_minor, card, tap_id, written, write_seq = row[:_BODY_COLUMNS]
    return TicketLoad(
        ticket=ticket,
        start_minor=start_minor,
        amount_minor=amount_minor,
        card=card,
        tap_id=tap_id,
        written=written,
        write_seq=write_seq,
    )
