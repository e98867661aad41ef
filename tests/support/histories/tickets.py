"""An office that imports ticket credit and two gates that load it, as logs."""

from typing import NamedTuple

from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.ticket import CreditPart, TicketList, TicketLoad, encode_ticket_ack
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.formats.ticket_code import ticket_id
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.night.logs import HeldLogs, acknowledgements
from tests.support.rules import make_config

VENUE, KEY = Venue(), bytes(16)
FIRST, SECOND = ticket_id(KEY, "first-ticket-code"), ticket_id(KEY, "second-ticket-code")


class Load(NamedTuple):
    band: Wristband
    gate: LogWriter
    part: CreditPart
    tap: TapBody


class TicketScene:
    def __init__(self, rules=RULES_LATEST):
        self.venue, self.office = VENUE, LogWriter(VENUE.device("office", Role.MANAGER), Lane.CONTROL)
        fields = make_config(event=VENUE.root.venue_id[:4], card_id_key=KEY, rules=rules)
        self._changes = [make_initial_change(self.office.log_id, fields)]
        self.office.append(Kind.VENUE_CHANGE, self._changes[0])
        self.gates = [LogWriter(VENUE.device(f"Gate {name}", Role.TILL)) for name in "AB"]
        self.gates[1].time_ms += 60_000
        self.bar = LogWriter(VENUE.device("Bar", Role.READER))
        self.logs, self._numbers = [self.office, *self.gates, self.bar], iter(range(1, 1000))

    def holdings(self, *, without=(), **options):
        return HeldLogs(VENUE, [log for log in self.logs if log not in without], **options)

    def credit(self, ticket=FIRST, **options):
        return self.holdings(**options).views.tickets.credit(ticket)

    def edit(self, **changes):
        self._changes.append(make_change(self._changes, self.office.log_id, ConfigEdit(**changes)))
        self.office.append(Kind.VENUE_CHANGE, self._changes[-1])

    def sign(self, entries):
        for kind, body in entries:
            self.office.append(kind, body)

    def publish(self, amounts, *, is_withdrawal=False):
        number = self.holdings().views.tickets.next_number()
        self.office.append(Kind.TICKET_LIST, TicketList(number, is_withdrawal, amounts).encode())

    def wristband(self):
        return Wristband(VENUE, next(self._numbers))

    def load(self, ticket, gate, band=None, *, is_torn=False):
        """Load what the gate believes to be left. It knows the lists, and only its own loads."""
        free = self.credit(ticket, without=[other for other in self.gates if other is not gate]).next_part()
        band, part = band or self.wristband(), CreditPart(ticket, free.start)
        load = Load(band, gate, part, band.propose(gate.device, Operation.TOP_UP, len(free)))
        self.announce(load, len(free))
        if not is_torn:
            self.commit(load)
        return load

    def void(self, load):
        void = load._replace(tap=load.band.propose(load.gate.device, Operation.PAYOUT, load.tap.amount_minor))
        self.announce(void, -load.tap.amount_minor)
        self.commit(void)

    @staticmethod
    def commit(load):
        supplement = Supplement(0, PaymentMethod.TICKET, load.part.encode())
        load.gate.append(supplement.kind, supplement.encode())
        load.gate.append(Kind.TAP, load.tap.encode())
        load.band.sealed = load.tap.written

    def acknowledge(self, gate, overdrawn=()):
        self.logs.append(log := LogWriter(gate.device, Lane.TELEMETRY, number=next(self._numbers)))
        ack = dict.fromkeys(self.holdings().views.tickets.lists(), frozenset(overdrawn))
        log.append(Kind.TICKET_ACK, encode_ticket_ack(ack))

    def end_event(self):
        """Close every register, and settle all its entries."""
        registers = [*self.gates, self.bar]
        for log in registers:
            self.logs.append(control := LogWriter(log.device, Lane.CONTROL, number=next(self._numbers), known=[log]))
            heads = (KnownHead(log.log_id, log.head_seq, log.head_id),)
            control.append(Kind.CLOSE, CloseBody(True, heads, was_selling=True, seen=b"").encode())
        self.office.append(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 1).encode())
        self.logs.append(acknowledgements(VENUE, *((log, log.head_seq, 0) for log in (self.office, *registers))))

    @staticmethod
    def announce(load, amount_minor):
        record = load.tap.written[:RECORD_BYTES]
        written = record_hash(record)[:16], decode_record(record).seq
        body = TicketLoad(*load.part, amount_minor, load.band.card, load.tap.tap_id, *written)
        load.gate.append(Kind.TICKET_LOAD, body.encode())
