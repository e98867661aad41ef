"""The tap machine's state, what a step may look at, and how an intent ends; `tap.py` has the rules."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from mesh.entries.sale import TenderKind
from mesh.views.register.vouchers import Use
from reader.orders.intent import Basket, Intent, OpenIntent, next_part
from reader.orders.order import Rung
from reader.orders.saved_order import OpenOrder
from reader.tap.events import NOTHING_BEFORE, AbortEntry, Amber, Before, CommitEntry, DropIntent, Effect, Notice
from reader.tap.phases import Aborting, Armed, AskingTerminal, AtTerminal, Committing, Idle, Phase, Unfinished
from reader.wristbands.authorisation import Device, Presented
from reader.wristbands.statement import AccountLines, nothing_known
from reader.wristbands.terms import VenueTerms


@dataclass(frozen=True, slots=True)
class Offer:
    """A voucher that is worth more than was due of an order when staff was asked about it."""

    number: str
    worth_minor: int
    nonce: bytes
    """Of the order."""
    due_minor: int

    def is_for(self, rung: Rung) -> bool:
        """Whether it is the same order, and as much of it is due."""
        return (rung.nonce, rung.left_minor) == (self.nonce, self.due_minor)


@dataclass(frozen=True, slots=True)
class Machine:
    """One terminal: its phase, and every durable intent whose end nobody has seen (the phase's own among them)."""

    phase: Phase
    open: tuple[OpenIntent, ...]
    last_sale: Rung | None = None
    """The last sale here, with what paid it, until it is taken back."""
    half: OpenOrder | None = None
    """The order of which a part is paid, or may be: no other one begins before it is over."""
    asked: int = 0
    """How often the card terminal was asked since the start."""
    charged: int = 0
    """The newest of these requests that is known to have charged a card."""
    offered: Offer | None = None

    @property
    def tap_id(self) -> bytes:
        """The tap id of the order at the counter; empty when there is none."""
        match self.phase:
            case Armed(basket=basket) | AtTerminal(basket=basket) | AskingTerminal(basket=basket):
                return basket.tap_id
            case Unfinished(intent=intent):
                return intent.tap_id
            case _:
                return b""


@dataclass(frozen=True, slots=True)
class Around:
    """What a step may look at: the clock (microseconds, monotonic), the venue's terms, this device, names."""

    now_us: int
    terms: VenueTerms | None
    device: Device
    name_of: Callable[[bytes], str]
    account_of: Callable[[Presented], AccountLines] = nothing_known
    """What the merged logs and the wristband say about the money on it; asked when there is no order."""
    cannot_save: Callable[[], str | None] = lambda: None
    """Why this device can keep no order now, for staff; None where it can."""
    voucher_uses: Callable[[bytes], Sequence[Use]] = lambda number: ()
    """The sales that the voucher with these digits paid, as far as the merged logs say."""


Step: TypeAlias = tuple[Machine, tuple[Effect, ...]]


def commit(machine: Machine, intent: Intent, began_us: int, armed: Basket | None) -> Step:
    return replace(machine, phase=Committing(intent, began_us, armed)), (CommitEntry(intent),)


def abort(machine: Machine, phase: Aborting) -> Step:
    return replace(machine, phase=phase), (AbortEntry(phase.intent),)


def end(machine: Machine, intent: Intent, armed: Basket | None, around: Around) -> Step:
    rest = tuple(one for one in machine.open if one.intent.tap_id != intent.tap_id)
    phase = Armed(armed, around.now_us) if armed else at_rest(machine, around)
    return replace(machine, phase=phase, open=rest), (DropIntent(intent.tap_id),)


def at_rest(machine: Machine, around: Around) -> Idle:
    """No wristband is awaited; what is half paid is not forgotten."""
    is_over = machine.half is None or machine.half.rung.is_settled
    return Idle() if is_over or machine.half is None else Idle(next_part(machine.half.rung), around.now_us)


GOES_BACK: Final = {
    TenderKind.WRISTBAND: Notice.ONLY_WRISTBAND,
    TenderKind.CARD: Notice.ONLY_CARD,
    TenderKind.CASH: Notice.ONLY_CASH,
    TenderKind.VOUCHER: Notice.ONLY_VOUCHER,
    TenderKind.GIVEN: Notice.ONLY_CASH,
}
"""What is said where money goes back, by what paid it."""


def armed(basket: Basket, before: Before = NOTHING_BEFORE, usual: Notice = Notice.ARMED) -> Amber:
    """An order waits from now on."""
    return amber(usual if basket.only is None else GOES_BACK[basket.only], basket, before)


def amber(notice: Notice, order: Basket | Intent, before: Before = NOTHING_BEFORE) -> Amber:
    note = order.note if isinstance(order, Basket) and notice is Notice.ARMED else ""
    rung = order.rung if order.rung is not None and order.rung.paid else None
    return Amber(notice, order.tap_id, order.operation, order.amount_minor, before, note, rung)
