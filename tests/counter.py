"""A bar's counter without hardware: the reader's own counter and cards view, over chips and a store in memory.

::

    world = World()
    bar, chip = world.counter("bar A"), world.chip(balance=2000)
    bar.sale(650)
    bar.hold(chip)                      # a whole tap
    bar.hold(chip, torn_after=50)       # pulled away after 50 bytes of the write
    bar.hold(chip, killed_before=CommitEntry)  # the power goes before that effect is carried out
    bar.restart()
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from copy import deepcopy
from dataclasses import dataclass, field, replace

from mesh.core.chain import check_run, parse_genesis
from mesh.core.currency import Currency
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.online_check import CheckRequest
from mesh.entries.packed_record import MAC_SEALED_BYTES, PACKED_SLOT_BYTES, expand, pack
from mesh.entries.sale import SaleBody, decode_sale
from mesh.entries.wristband_record import SEALED_BYTES, CardRecord, key_id
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.views.membership.trust import TrustView
from mesh.views.register.vouchers import Use, VouchersView
from mesh.views.wristbands.caps import Cash
from mesh.views.wristbands.view import CardStanding, CardsView
from reader.card import BLANK_SLOT, card_id, seal
from reader.orders.intent import Basket, IntentDraft, OpenIntent, Sold, decode_open_intents
from reader.orders.order import Rung
from reader.orders.saved_order import KEY, OpenOrder, split
from reader.tap import checkout as product
from reader.tap.events import (
    Amber,
    Arm,
    AskTerminal,
    Cancel,
    CardCharged,
    CardLost,
    CardNotCharged,
    CardRead,
    CardUnknown,
    Effect,
    Event,
    Green,
    IntentDurable,
    Misunderstood,
    Notice,
    NotServed,
    ReadBack,
    Red,
    Screen,
    Served,
    Show,
    SlotRead,
    SlotWritten,
    VoidLast,
    WriteSlot,
)
from reader.tap.machine import Around, Machine
from reader.tap.ports import Identity
from reader.wristbands.authorisation import Presented
from reader.wristbands.offline_limits import Asked, Backing
from reader.wristbands.statement import AccountLines, account_lines
from reader.wristbands.terms import VenueTerms
from tests.factory import LogWriter, Venue, VenueDevice

EUR = Currency("EUR", 2)
CAP_MINOR = 5000
CARD_ID_KEY = bytes(16)
MAC_KEY = b"m" * 16


class PowerCut(Exception):
    """The process is gone: what was durable is left."""


@dataclass
class Chip:
    """A wristband on the table: two slots, and what anybody may do to them."""

    uid: bytes
    slots: list[bytes] = field(default_factory=lambda: [BLANK_SLOT, BLANK_SLOT])
    erased: int = 0
    """How often a slot was erased before it was written."""

    @property
    def card(self) -> bytes:
        return card_id(CARD_ID_KEY, self.uid, b"")

    @classmethod
    def small(cls, uid: bytes) -> Chip:
        """One with pages of 4 bytes and a MAC."""
        return cls(uid, [bytes(MAC_SEALED_BYTES), bytes(MAC_SEALED_BYTES)])

    def clone(self) -> Chip:
        return deepcopy(self)

    def write(self, slot: int, data: bytes, torn_after: int | None = None, *, erases: bool = False) -> None:
        """Program a slot, over zeros if it is erased first; torn after so many bytes, those of the erasing included."""
        if len(data) == MAC_SEALED_BYTES:
            assert not erases, "nothing can be mixed up under a MAC"
            self._write_pages(slot, data, torn_after)
            return
        self.erased += erases
        left = 2 * SEALED_BYTES if torn_after is None else torn_after
        for programmed in (BLANK_SLOT, data) if erases else (data,):
            count = min(left, SEALED_BYTES)
            self.slots[slot] = programmed[:count] + self.slots[slot][count:]
            left -= count

    def _write_pages(self, slot: int, data: bytes, torn_after: int | None) -> None:
        """What of the packed record is on the chip; the one before it is, where it was torn."""
        card, event = data[1:9], data[9:13]
        old = pack(self.slots[slot]) if any(self.slots[slot]) else bytes(PACKED_SLOT_BYTES)
        self.slots[slot] = expand(pack(data)[:torn_after] + old[len(pack(data)[:torn_after]) :], card, event)


class World:
    """One venue: its devices, one shared cards view (a mesh that is never partitioned), and its wristbands."""

    def __init__(self) -> None:
        self.venue = Venue()
        self.event = self.venue.root.venue_id[:4]
        self.terms: VenueTerms | None = VenueTerms(
            self.event, CARD_ID_KEY, EUR, CAP_MINOR, bytes(32), card_mac_key=MAC_KEY
        )
        self.view = CardsView()
        self._vouchers: dict[int, VouchersView] = {}
        self.keys: dict[bytes, list[bytes]] = {}
        self.names: dict[bytes, str] = {}
        self.bank = self.device("bank", Role.READER, Role.TILL)
        self._bank_log = LogWriter(self.bank)
        self.fold(self._bank_log, 0)
        self._chips = 0
        self.tap_ids = 0

    def vouchers(self, view: CardsView) -> VouchersView:
        """What those who share this view know of vouchers."""
        return self._vouchers.setdefault(id(view), VouchersView(view.trust))

    def device(self, name: str, *roles: Role) -> VenueDevice:
        device = self.venue.device(name, *roles)
        self.keys.setdefault(key_id(device.public_key), []).append(device.public_key)
        return device

    def keys_by_id(self, key: bytes) -> list[bytes]:
        return self.keys.get(key, [])

    def chip(self, balance: int = 2000, *, is_small: bool = False) -> Chip:
        """A wristband with a balance put on it by the bank, in the open; blank if that is nothing."""
        self._chips += 1
        uid = self._chips.to_bytes(7, "big")
        chip = Chip.small(uid) if is_small else Chip(uid)
        if balance:
            terms = self.terms
            assert terms is not None
            # Whatever a test asks for: the bank keeps no caps.
            caps = {"top_up_cap_minor": AMOUNT_MINOR_MAX, "till_top_ups_cap_minor": AMOUNT_MINOR_MAX}
            self.terms = replace(terms, stated=replace(terms.stated, **caps))
            till = Counter(self, self.bank, self._bank_log)
            till.ring(Operation.TOP_UP, balance)
            till.hold(chip)
            self.terms = terms
        return chip

    def counter(self, name: str, *roles: Role, view: CardsView | None = None) -> Counter:
        device = self.device(name, *(roles or (Role.READER, Role.TILL)))
        log = LogWriter(device)
        self.names[log.log_id] = name
        counter = Counter(self, device, log, view or self.view)
        counter.fold(0)
        return counter

    def fold(self, log: LogWriter, first: int, view: CardsView | None = None) -> None:
        view = view or self.view
        run = check_run(log.log_id, log.entries[first:])
        if first == 0:
            view.open_log(log.log_id, parse_genesis(log.entries[0], self.venue.root))
        view.fold(run)
        self.vouchers(view).fold(run)

    def conflicts(self) -> int:
        return len(self.view.all_conflicts())


class Counter:
    """One reader of the world. `screens` is all it ever showed; `edges` all transitions it ever made."""

    def __init__(self, world: World, device: VenueDevice, log: LogWriter, view: CardsView | None = None) -> None:
        self.world, self.signer, self.log = world, device, log
        self.view = view or world.view
        self.stored: dict[bytes, OpenIntent] = {}
        self.half: OpenOrder | None = None
        self.now_us = 1000
        """The clock that the tap machine is shown; tests move it."""
        self.cannot_save = ""
        """Why no intent can be kept now."""
        self.screens: list[Screen] = []
        self.edges: set[tuple[type, type, type]] = set()
        self.taps: list[bytes] = []
        self.aborts: list[bytes] = []
        self.sales: list[SaleBody] = []
        self.at_terminal: list[tuple[int, int]] = []
        """What the card terminal was asked, with the request's number."""
        self.asked: list[CheckRequest] = []
        self.backing = Backing()
        """What this reader knows of the settlement service's view of whatever it reads next."""
        self.signed: dict[int, Cash] = {}
        """What it put on wristbands and paid out before, by venue period."""
        self.restart()

    @property
    def machine(self) -> Machine:
        return self._counter.machine

    # -- What people do --------------------------------------------------------------------------------------------

    def restart(self, last_sale: Rung | None = None) -> list[Screen]:
        self._counter = product.Counter(
            _Known(self),
            Identity(self.signer.certificate, self.signer, TrustView()),
            lambda: self.now_us,
            list(self.stored.values()),
            Sold(last=last_sale, half=self.half),
            lambda: self.cannot_save or None,
        )
        self._counter.stepped = self._stepped
        return self._all()

    def ring(self, operation: Operation, amount_minor: int, about: bytes = b"", card: bytes = b"") -> bytes:
        self.world.tap_ids += 1
        tap_id = self.world.tap_ids.to_bytes(16, "big")
        self.happens(Arm(Basket(operation, amount_minor, tap_id, about, card)))
        return tap_id

    def void_last(self) -> list[Screen]:
        self.world.tap_ids += 1
        return self.happens(VoidLast(self.world.tap_ids.to_bytes(16, "big")))

    def sale(self, amount_minor: int) -> bytes:
        return self.ring(Operation.SALE, amount_minor)

    def cancel(self) -> list[Screen]:
        return self.happens(Cancel())

    def served(self) -> list[Screen]:
        return self.happens(Served())

    def not_served(self) -> list[Screen]:
        return self.happens(NotServed())

    def terminal_said(self, said: CardCharged | CardNotCharged | CardUnknown, request: int) -> list[Screen]:
        """The card terminal answers, however late."""
        self._counter.terminal_said(said, request)
        return self._all()

    def mistype(self, why: str = "unknown command") -> list[Screen]:
        """Staff types what cannot be meant."""
        return self.happens(Misunderstood(why))

    def hold(
        self,
        chip: Chip,
        *,
        torn_after: int | None = None,
        away_after_write: bool = False,
        misread: bool = False,
        killed_before: type[Effect] | None = None,
    ) -> list[Screen]:
        """Present a wristband, with what may go wrong; a kill leaves the counter to be restarted."""
        trouble = _Trouble(chip, torn_after, away_after_write, misread, killed_before)
        return self.happens(self.card_read(chip), trouble)

    # -- The events themselves, for tests that put them in any order -----------------------------------------------

    def card_read(self, chip: Chip) -> CardRead:
        return self._counter.read((chip.slots[0], chip.slots[1]), chip.uid, b"", began_us=0)

    def basket(self, amount_minor: int, number: int) -> Basket:
        return Basket(Operation.SALE, amount_minor, number.to_bytes(16, "big"))

    def intent_durable(self, draft: IntentDraft) -> IntentDurable:
        return IntentDurable(OpenIntent(draft.sealed_as(seal(draft.record, self.signer, MAC_KEY)), committed=False))

    def around(self) -> Around:
        return self._counter.around()

    def presented(self, chip: Chip) -> Presented:
        return self.card_read(chip).presented

    # -- Carrying out what the counter asks for --------------------------------------------------------------------

    def happens(
        self, event: Event, trouble: _Trouble | None = None, *, killed_before: type[Effect] | None = None
    ) -> list[Screen]:
        """One event and all that follows; returns what was shown. A kill ends it early."""
        self._counter.happens(event)
        return self._all(trouble or (None if killed_before is None else _Trouble(killed_before=killed_before)))

    def _stepped(self, before: Machine, event: Event) -> None:
        self.edges.add((type(before.phase), type(event), type(self.machine.phase)))

    def _all(self, trouble: _Trouble | None = None) -> list[Screen]:
        shown, pending = len(self.screens), self._counter.pending
        while pending:
            if trouble is not None and trouble.killed_before is type(pending[0]):
                pending.clear()
                break
            self._counter.done(self._do(self._counter.next(), trouble))
        return self.screens[shown:]

    def _do(self, todo: product.Todo, trouble: _Trouble | None) -> product.Answer | None:
        match todo:
            case product.Keep():
                self._keep(todo)
            case WriteSlot(slot=slot, data=data, erases=erases):
                assert trouble is not None and any(data == one.intent.written for one in self.stored.values())
                trouble.chip.write(slot, data, trouble.torn_after, erases=erases)
                return SlotWritten() if trouble.torn_after is None else CardLost()
            case ReadBack(slot=slot):
                assert trouble is not None
                if trouble.away_after_write:
                    return CardLost()
                return SlotRead(bytes(SEALED_BYTES) if trouble.misread else trouble.chip.slots[slot])
            case AskTerminal(amount_minor=amount, request=request):
                self.at_terminal.append((amount, request))
            case Show(screen=screen):
                self.screens.append(screen)
                if isinstance(screen, Green):
                    assert screen.intent.tap_id in self.taps, "green before its TAP entry was durable"
        return None

    def _keep(self, work: product.Keep) -> None:
        for draft in work.entries:
            if draft.lane is Lane.MONEY:
                if draft.kind == Kind.SALE:
                    self.sales.append(decode_sale(draft.body))
                else:
                    (self.taps if draft.kind == Kind.TAP else self.aborts).append(work.intents[0][0])
                self.log.append(draft.kind, draft.body)
                self.fold(self.log.head_seq)
        for tap_id, stored in work.intents:
            if tap_id == KEY:
                _, self.half = split([] if stored is None else [(tap_id, stored)])
            elif stored is None:
                del self.stored[tap_id]
            else:
                (self.stored[tap_id],) = decode_open_intents([stored])

    def fold(self, first: int) -> None:
        self.world.fold(self.log, first, self.view)


class _Known:
    """Implements `reader.tap.ports.Venue` over what a test says and one cards view."""

    def __init__(self, bar: Counter) -> None:
        self._bar = bar
        self.keys_by_id = bar.world.keys_by_id

    def still(self) -> AbstractContextManager[object]:
        return nullcontext()

    def terms(self) -> VenueTerms | None:
        return self._bar.world.terms

    def standing(
        self, card: bytes, record_hash: bytes, parent: bytes, tap_id: bytes, writer: bytes | None
    ) -> CardStanding:
        return self._bar.view.standing(card, record_hash, parent, tap_id)

    def account_of(self, presented: Presented) -> AccountLines:
        return account_lines(presented, self._bar.view, self.name_of, lambda record: record.reader.hex())

    def voucher_uses(self, number: bytes) -> list[Use]:
        return self._bar.world.vouchers(self._bar.view).uses(number)

    def backing(self, card: bytes, record: CardRecord) -> Backing:
        return self._bar.backing

    def signed(self) -> Mapping[int, Cash]:
        return self._bar.signed

    def asked(self, request: CheckRequest, tap_id: bytes) -> None:
        self._bar.asked.append(request)

    def check_news(self, tap_id: bytes) -> Asked | None:
        return None

    def name_of(self, log_id: bytes) -> str:
        return self._bar.world.names.get(log_id, "the bank")


@dataclass(frozen=True)
class _Trouble:
    chip: Chip = field(default_factory=lambda: Chip(b""))
    torn_after: int | None = None
    away_after_write: bool = False
    misread: bool = False
    killed_before: type[Effect] | None = None


def notices(screens: list[Screen]) -> list[Notice]:
    return [screen.notice for screen in screens if isinstance(screen, Amber)]


def greens(screens: list[Screen]) -> list[Green]:
    return [screen for screen in screens if isinstance(screen, Green)]


def reds(screens: list[Screen]) -> list[Red]:
    return [screen for screen in screens if isinstance(screen, Red)]
