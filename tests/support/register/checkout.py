"""Test harness that runs the real checkout and wristbands view over in-memory chips and storage.

::

    world = World()
    bar, chip = world.counter("bar A"), world.chip(balance=2000)
    bar.sale(650)
    bar.hold(chip)                      # a whole tap
    bar.hold(chip, torn_after=50)       # pulled away after 50 bytes of the write
    bar.hold(chip, killed_before=CommitEntry)  # the power goes before that effect is carried out
    bar.restart()
"""

from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from copy import deepcopy, replace
from dataclasses import dataclass, field

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES, PACKED_SLOT_BYTES, expand, pack
from mesh.payments.entries.sale import SaleBody, decode_sale
from mesh.payments.entries.supplement import Supplement, decode_supplement
from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES, WristbandRecord, decode_record, key_id
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.views.register.card_refunds import CardRefundsView
from mesh.payments.views.register.vouchers import Redemption, VouchersView
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.wristbands.caps import TillTotals
from mesh.payments.views.wristbands.standing import WristbandStanding
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.replication.trust import TrustView
from reader.card import BLANK_SLOT, seal
from reader.orders.intent import Basket, IntentDraft, OpenIntent, SalesState, decode_open_intents
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import SAVED_ORDER_KEY, SavedOrder, split_intent_rows
from reader.tap import checkout as product
from reader.tap import events
from reader.tap.machine import TapContext, TapState
from reader.tap.ports import ReaderIdentity
from reader.wristbands.account_usage import shortfall_after, usable_after
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.interrupted_credits import InterruptedCredits
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus
from reader.wristbands.statement import MiniStatement, mini_statement
from reader.wristbands.terms import VenueTerms
from reader.wristbands.unlogged_records import is_unposted_write
from tests.support.factory import EnrolledDevice, LogWriter, Venue
from tests.support.rules import make_wristbands_view

EUR = Currency("EUR", 2)
CAP_MINOR = 5000
CARD_ID_KEY = bytes(16)
MAC_KEY = b"m" * 16


class PowerCut(Exception):
    """A simulated crash, which only durable state survives."""


@dataclass
class Chip:
    """An in-memory wristband with two slots."""

    uid: bytes
    slots: list[bytes] = field(default_factory=lambda: [BLANK_SLOT, BLANK_SLOT])
    erased: int = 0
    """Number of writes that erased their slot first."""

    @property
    def card(self) -> bytes:
        return card_id(CARD_ID_KEY, self.uid, b"")

    @classmethod
    def small(cls, uid: bytes) -> Chip:
        """Create a small chip, with 4-byte pages and MAC-protected records."""
        return cls(uid, [bytes(MAC_RECORD_BYTES), bytes(MAC_RECORD_BYTES)])

    def clone(self) -> Chip:
        return deepcopy(self)

    def write(self, slot: int, data: bytes, torn_after: int | None = None, *, erases: bool = False) -> None:
        """Program a slot, over zeros if it is erased first; torn after so many bytes, those of the erasing included."""
        if len(data) == MAC_RECORD_BYTES:
            assert not erases, "nothing can be mixed up under a MAC"
            self._write_pages(slot, data, torn_after)
            return
        self.erased += erases
        left = 2 * SIGNED_RECORD_BYTES if torn_after is None else torn_after
        for programmed in (BLANK_SLOT, data) if erases else (data,):
            count = min(left, SIGNED_RECORD_BYTES)
            self.slots[slot] = programmed[:count] + self.slots[slot][count:]
            left -= count

    def _write_pages(self, slot: int, data: bytes, torn_after: int | None) -> None:
        """Write a packed record. A torn write leaves the previous contents in place."""
        card, event = data[1:9], data[9:13]
        old = pack(self.slots[slot]) if any(self.slots[slot]) else bytes(PACKED_SLOT_BYTES)
        self.slots[slot] = expand(pack(data)[:torn_after] + old[len(pack(data)[:torn_after]) :], card, event)


class World:
    """A venue whose devices share one wristbands view, as if never partitioned."""

    def __init__(self) -> None:
        self.venue = Venue()
        self.event = self.venue.root.venue_id[:4]
        self.terms: VenueTerms | None = VenueTerms(
            self.event, CARD_ID_KEY, EUR, CAP_MINOR, bytes(32), card_mac_key=MAC_KEY
        )
        self.view = make_wristbands_view()
        self._vouchers: dict[int, VouchersView] = {}
        self._card_refunds: dict[int, CardRefundsView] = {}
        self.keys: dict[bytes, list[bytes]] = {}
        self.names: dict[bytes, str] = {}
        self.bank = self.device("bank", Role.READER, Role.TILL)
        self._bank_log = LogWriter(self.bank)
        self.fold(self._bank_log, 0)
        self._chips = 0
        self.tap_ids = 0

    def vouchers(self, view: WristbandsView) -> VouchersView:
        """Return the vouchers view of the devices that share this wristbands view."""
        return self._vouchers.setdefault(id(view), VouchersView(view.trust))

    def card_refunds(self, view: WristbandsView) -> CardRefundsView:
        return self._card_refunds.setdefault(id(view), CardRefundsView(view.trust))

    def device(self, name: str, *roles: Role) -> EnrolledDevice:
        device = self.venue.device(name, *roles)
        self.keys.setdefault(key_id(device.public_key), []).append(device.public_key)
        return device

    def keys_by_id(self, key: bytes) -> list[bytes]:
        return self.keys.get(key, [])

    def chip(self, balance: int = 2000, *, is_small: bool = False) -> Chip:
        """Create a wristband with a logged top-up of `balance`, or a blank one for 0."""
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

    def counter(self, name: str, *roles: Role, view: WristbandsView | None = None) -> Counter:
        device = self.device(name, *(roles or (Role.READER, Role.TILL)))
        log = LogWriter(device)
        self.names[log.log_id] = name
        counter = Counter(self, device, log, view or self.view)
        counter.fold(0)
        return counter

    def fold(self, log: LogWriter, first: int, view: WristbandsView | None = None) -> None:
        view = view or self.view
        run = validate_batch(log.log_id, log.entries[first:])
        if first == 0:
            view.open_log(log.log_id, parse_genesis(log.entries[0], self.venue.root))
        view.fold(run)
        self.vouchers(view).fold(run)
        self.card_refunds(view).fold(run)

    def round_cash_to(self, increment_minor: int) -> None:
        assert self.terms is not None
        self.terms = replace(self.terms, cash_rounding_minor=increment_minor)

    def conflicts(self) -> int:
        return len(self.view.all_conflicts())


class Counter:
    """A reader. `screens` and `edges` record everything that it displayed and every transition."""

    def __init__(
        self, world: World, device: EnrolledDevice, log: LogWriter, view: WristbandsView | None = None
    ) -> None:
        self.world, self.signer, self.log = world, device, log
        self.view = view or world.view
        self.stored: dict[bytes, OpenIntent] = {}
        self.half: SavedOrder | None = None
        self.interrupted = InterruptedCredits()
        self.now_us = 1000
        """The clock that the tap machine is shown; tests move it."""
        self.cannot_save = ""
        """The storage obstacle to simulate, if any."""
        self.screens: list[events.Screen] = []
        self.edges: set[tuple[type, type, type]] = set()
        self.taps: list[bytes] = []
        self.aborts: list[bytes] = []
        self.sales: list[SaleBody] = []
        self.transactions: list[list[int]] = []
        """The kinds of the money entries of each transaction that has any."""
        self.supplements: list[Supplement] = []
        self.at_terminal: list[tuple[int, int]] = []
        """Card terminal requests, as amount and sequence number."""
        self.asked: list[CheckRequest] = []
        self.backing = SettlementStatus()
        """The settlement status to report for any wristband."""
        self.signed: dict[int, TillTotals] = {}
        """Top-up and payout totals by venue period."""
        self.restart()

    @property
    def machine(self) -> TapState:
        return self._counter.machine

    # -- What people do --------------------------------------------------------------------------------------------

    def restart(self, last_sale: CheckoutOrder | None = None) -> list[events.Screen]:
        self._counter = product.Checkout(
            _FakeVenue(self),
            ReaderIdentity(self.signer.certificate, self.signer, TrustView()),
            lambda: self.now_us,
            list(self.stored.values()),
            SalesState(last_sale=last_sale, partial=self.half),
            lambda: self.cannot_save or None,
        )
        self._counter.on_step = self._stepped
        return self._all()

    def ring(self, operation: Operation, amount_minor: int, about: bytes = b"", card: bytes = b"") -> bytes:
        self.world.tap_ids += 1
        tap_id = self.world.tap_ids.to_bytes(16, "big")
        self.happens(events.Arm(Basket(operation, amount_minor, tap_id, about, card)))
        return tap_id

    def void_last(self) -> list[events.Screen]:
        self.world.tap_ids += 1
        return self.happens(events.VoidLast(self.world.tap_ids.to_bytes(16, "big")))

    def sale(self, amount_minor: int) -> bytes:
        return self.ring(Operation.SALE, amount_minor)

    def cancel(self) -> list[events.Screen]:
        return self.happens(events.Cancel())

    def tick(self) -> list[events.Screen]:
        self._counter.tick()
        return self._all()

    def served(self) -> list[events.Screen]:
        return self.happens(events.Served())

    def not_served(self) -> list[events.Screen]:
        return self.happens(events.NotServed())

    def terminal_said(
        self, said: events.CardCharged | events.CardNotCharged | events.CardResultUnknown, request: int
    ) -> list[events.Screen]:
        """The card terminal answers, however late."""
        self._counter.on_terminal_result(said, request)
        return self._all()

    def mistype(self, why: str = "unknown command") -> list[events.Screen]:
        """Enter an invalid command."""
        return self.happens(events.InvalidCommand(why))

    def hold(
        self,
        chip: Chip,
        *,
        torn_after: int | None = None,
        away_after_write: bool = False,
        misread: bool = False,
        killed_before: type[events.Effect] | None = None,
        confirms: bool = False,
    ) -> list[events.Screen]:
        """Present a wristband, with what may go wrong; a kill leaves the counter to be restarted."""
        trouble = _Trouble(chip, torn_after, away_after_write, misread, killed_before, confirms)
        return self.happens(self.card_read(chip), trouble)

    # -- The events themselves, for tests that put them in any order -----------------------------------------------

    def card_read(self, chip: Chip) -> events.WristbandRead:
        return self._counter.read((chip.slots[0], chip.slots[1]), chip.uid, b"", began_us=0)

    def basket(self, amount_minor: int, number: int) -> Basket:
        return Basket(Operation.SALE, amount_minor, number.to_bytes(16, "big"))

    def intent_durable(self, draft: IntentDraft) -> events.IntentDurable:
        return events.IntentDurable(
            OpenIntent(draft.to_intent(seal(draft.record, self.signer, MAC_KEY)), committed=False)
        )

    def around(self) -> TapContext:
        return self._counter.context()

    def presented(self, chip: Chip) -> PresentedWristband:
        return self.card_read(chip).presented

    # -- Carrying out what the counter asks for --------------------------------------------------------------------

    def happens(
        self, event: events.Event, trouble: _Trouble | None = None, *, killed_before: type[events.Effect] | None = None
    ) -> list[events.Screen]:
        """Handle an event and all its effects, and return the screens shown. A kill ends it early."""
        self._counter.handle(event)
        return self._all(trouble or (None if killed_before is None else _Trouble(killed_before=killed_before)))

    def _stepped(self, before: TapState, event: events.Event) -> None:
        self.edges.add((type(before.phase), type(event), type(self.machine.phase)))

    def _all(self, trouble: _Trouble | None = None) -> list[events.Screen]:
        shown, pending = len(self.screens), self._counter.pending
        while pending:
            if trouble is not None and trouble.killed_before is type(pending[0]):
                pending.clear()
                break
            self._counter.complete_action(self._do(self._counter.next_action(), trouble))
        return self.screens[shown:]

    def _do(self, todo: product.CheckoutAction, trouble: _Trouble | None) -> product.ChipResponse | None:
        match todo:
            case product.JournalTransaction():
                self._keep(todo)
            case events.WriteSlot(slot=slot, data=data, erases=erases):
                assert trouble is not None and any(data == one.intent.written for one in self.stored.values())
                trouble.chip.write(slot, data, trouble.torn_after, erases=erases)
                return events.SlotWritten(trouble.confirms) if trouble.torn_after is None else events.WristbandLost()
            case events.ReadBack(slot=slot):
                assert trouble is not None
                if trouble.away_after_write:
                    return events.WristbandLost()
                return events.SlotRead(bytes(SIGNED_RECORD_BYTES) if trouble.misread else trouble.chip.slots[slot])
            case events.RequestCardPayment(amount_minor=amount, request=request):
                self.at_terminal.append((amount, request))
            case events.Show(screen=screen):
                self.screens.append(screen)
                if isinstance(screen, events.Green):
                    assert screen.intent.tap_id in self.taps, "green before its TAP entry was durable"
        return None

    def _keep(self, work: product.JournalTransaction) -> None:
        if kinds := [draft.kind for draft in work.entries if draft.lane is Lane.MONEY]:
            self.transactions.append(kinds)
        for draft in work.entries:
            if draft.lane is Lane.MONEY:
                if draft.kind == Kind.SALE:
                    self.sales.append(decode_sale(draft.body))
                elif draft.kind == Kind.SUPPLEMENT:
                    self.supplements.append(decode_supplement(draft.body))
                elif draft.kind not in {Kind.ADJUSTMENT, Kind.CARD_REFUND, Kind.ABORTED_WRITE}:
                    (self.taps if draft.kind == Kind.TAP else self.aborts).append(work.intents[0][0])
                self.log.append(draft.kind, draft.body)
                self.fold(self.log.head_seq)
        for tap_id, stored in work.intents:
            if tap_id == SAVED_ORDER_KEY:
                _, self.half = split_intent_rows([] if stored is None else [(tap_id, stored)])
            elif stored is None:
                del self.stored[tap_id]
            else:
                (self.stored[tap_id],) = decode_open_intents([stored])

    def fold(self, first: int) -> None:
        self.world.fold(self.log, first, self.view)


class _FakeVenue:
    """A `TapVenue` backed by the test's settings and one wristbands view."""

    def __init__(self, bar: Counter) -> None:
        self._bar = bar
        self.keys_by_id = bar.world.keys_by_id

    def locked(self) -> AbstractContextManager[object]:
        return nullcontext()

    def terms(self) -> VenueTerms | None:
        return self._bar.world.terms

    def standing(
        self, card: bytes, record_hash: bytes, parent: bytes, tap_id: bytes, writer: bytes | None
    ) -> WristbandStanding:
        return self._bar.view.standing(card, record_hash, parent, tap_id)

    def account_of(self, presented: PresentedWristband) -> MiniStatement:
        return mini_statement(presented, self._bar.view, self.name_of, lambda data: decode_record(data).reader.hex())

    def card_refunds_due(self, serial):
        return [due.refund for due in self._bar.world.card_refunds(self._bar.view).due(serial)]

    def usable_after(self, read, written):
        return usable_after(self._bar.view, read, written)

    def shortfall_after(self, read, written):
        return shortfall_after(self._bar.view, read, written)

    def is_unposted_write(self, card, record_hash):
        return is_unposted_write(self._bar.view, card, record_hash)

    def unexplained_records(self, card, on_chip, *, is_torn):
        return ()

    def voucher_uses(self, number: bytes) -> list[Redemption]:
        return self._bar.world.vouchers(self._bar.view).uses(number)

    def settlement_status(self, card: bytes, record: WristbandRecord) -> SettlementStatus:
        return self._bar.backing

    def ticket_credit(self, ticket):
        return TicketCredit(ticket, 700, 700)

    def interrupted_credits(self, card):
        return self._bar.interrupted

    def till_totals(self) -> Mapping[int, TillTotals]:
        return self._bar.signed

    def on_check_requested(self, request: CheckRequest, tap_id: bytes) -> None:
        self._bar.asked.append(request)

    def poll_check(self, tap_id: bytes) -> OnlineCheckState | None:
        return None

    def name_of(self, log_id: bytes) -> str:
        return self._bar.world.names.get(log_id, "the bank")


@dataclass(frozen=True)
class _Trouble:
    chip: Chip = field(default_factory=lambda: Chip(b""))
    torn_after: int | None = None
    away_after_write: bool = False
    misread: bool = False
    killed_before: type[events.Effect] | None = None
    confirms: bool = False


def notices(screens: list[events.Screen]) -> list[events.TapNotice]:
    return [screen.notice for screen in screens if isinstance(screen, events.Amber)]


def greens(screens: list[events.Screen]) -> list[events.Green]:
    return [screen for screen in screens if isinstance(screen, events.Green)]


def reds(screens: list[events.Screen]) -> list[events.Red]:
    return [screen for screen in screens if isinstance(screen, events.Red)]
