"""One order with a power cut and a torn wristband write, followed by recovery and an audit of the money."""

import random
from collections.abc import Mapping, Sequence
from copy import replace
from dataclasses import dataclass
from enum import Enum
from typing import Final, Self

import trio
import trio.testing

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.tap_body import TAP_ID_BYTES, TapBody, decode_abort, decode_tap
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.testing.disk import Disk, Error, Failure, Fate, Image
from mesh.testing.medium import Medium
from reader.card import ValidWristband, next_record, read_card, seal
from reader.chips.profile import ChipProfile, WristbandContext
from reader.orders.intent import OpenIntent
from reader.tap.commands import NewOrder
from reader.tap.events import Amber, Cancel, Green, NotServed, Screen, Served, TapNotice
from tests.crash.bar_lives import AWAY_S, CARD_ID_KEY, CARD_MAC_KEY, EVENT, START_MINOR, Bar, InitialState, Life
from tests.simulators.shell.checkout import CheckoutHardware, EmulatedWristband, TearPoint
from tests.simulators.shell.invariants import read_all_logs
from tests.support.factory import NO_DOCUMENT, LogWriter
from tests.support.hardware import chips

SALE_MINOR: Final = 650
OTHER_MINOR: Final = 300
ELSEWHERE_MINOR: Final = 200
LAST_MINOR: Final = 100
IN_LAST_PAGE: Final = 21
"""A tear position that no chip reaches before the intent is durable, and that leaves no valid record."""
EUR: Final = Currency("EUR", 2)
KEYS: Final = replace(chips.KEYS, event=EVENT)


class CrashState(Enum):
    """The state after a crash: the stored intent, and the wristband's record (r was read, w was to be written)."""

    NOTHING = "no intent was durable"
    READ = "the wristband shows r"
    WRITTEN = "the wristband shows w"
    COMMITTED = "the TAP entry is there, and nobody acknowledged the green light"
    OVER = "the green light was acknowledged"


class FollowUp(Enum):
    """The action of staff and guest after the restart."""

    SAME_ORDER = "they want the same, with the same wristband"
    OTHER_ORDER = "they want something else, with the same wristband"
    CANCELLED = "staff cancels"
    ELSEWHERE_SERVED = "the guest was at another bar meanwhile; the drinks of this tap had been handed out"
    ELSEWHERE_NOT_SERVED = "the guest was at another bar meanwhile; they had not"
    NEVER_BACK = "the guest does not come back"


class FinalState(Enum):
    """The tap's final state."""

    TAP = "charged, once"
    ABORT = "given up, durably"
    UNKNOWN = "still open, and listed"
    NEVER_WAS = "nobody ever heard of it"


RESOLUTION: Final[Mapping[CrashState, Mapping[FollowUp, FinalState]]] = {
    CrashState.NOTHING: dict.fromkeys(FollowUp, FinalState.NEVER_WAS),
    CrashState.READ: {
        FollowUp.SAME_ORDER: FinalState.TAP,
        FollowUp.OTHER_ORDER: FinalState.ABORT,
        FollowUp.CANCELLED: FinalState.ABORT,
        FollowUp.ELSEWHERE_SERVED: FinalState.ABORT,
        FollowUp.ELSEWHERE_NOT_SERVED: FinalState.ABORT,
        FollowUp.NEVER_BACK: FinalState.UNKNOWN,
    },
    CrashState.WRITTEN: {
        FollowUp.SAME_ORDER: FinalState.TAP,
        FollowUp.OTHER_ORDER: FinalState.TAP,
        FollowUp.CANCELLED: FinalState.ABORT,
        FollowUp.ELSEWHERE_SERVED: FinalState.TAP,
        FollowUp.ELSEWHERE_NOT_SERVED: FinalState.ABORT,
        FollowUp.NEVER_BACK: FinalState.UNKNOWN,
    },
    CrashState.COMMITTED: dict.fromkeys(FollowUp, FinalState.TAP),
    CrashState.OVER: dict.fromkeys(FollowUp, FinalState.TAP),
}
"""The resolution table of docs/spec/tap.md, as observed at the checkout."""


@dataclass(frozen=True, slots=True)
class Case:
    """An order whose wristband write is torn after `torn_after` bytes, and then retried.

    The power or the disk fails at disk operation `at`, counted from the wristband's arrival. If `at` is None, the power
    fails at the tear. If it is a `CrashState`, a script leads to that state, whatever the order of tasks.
    """

    torn_after: int
    at: int | CrashState | None
    trouble: Fate | Error
    ending: FollowUp
    again_at: int | CrashState | None = None
    """The disk operation or the state of a second power cut, during the retry after the restart."""
    command: int | None = None
    """If set, the wristband leaves after this command instead, and the power fails then if `at` is None."""


class Tap:
    """The execution of one case, from order to audit."""

    def __init__(self, bar: Bar, evening: InitialState, case: Case, *, lies_about_sync: bool = False) -> None:
        self._bar, self._evening, self._case = bar, evening, case
        self._lies_about_sync = lies_about_sync
        self._band = EmulatedWristband("the wristband", evening.band.image)
        self._elsewhere = LogWriter(bar.other_bar)
        self._paid_elsewhere = 0
        self._tap_id = b""
        self.found = CrashState.NOTHING
        self.operations = 0
        """The number of disk operations of an uninterrupted order."""
        self.commands = 0
        bar.screens.clear()
        self._insert(evening.disk)

    def play(self) -> Self:
        """Run the case and assert the invariants."""
        self._bar.live(self._order)
        self._starts_again()
        if isinstance(self._case.trouble, Error):
            # A start on a disk that still fails must neither sell nor lose data.
            self._bar.disk.failure = Failure(1, self._case.trouble, lasts=True)
            assert not self._bar.live(self._afterwards), "a store opened on a disk that takes no write"
            self._starts_again()
        if isinstance(self._case.again_at, CrashState):
            self._bar.live(self._retry_until_crash)
            self._starts_again()
        elif self._case.again_at is not None:
            self._bar.disk.cut_at = self._case.again_at
            self._bar.live(self._held_again)
            self._starts_again()
        assert self._bar.live(self._afterwards), "the bar works again"
        self._starts_again()
        assert self._bar.live(self._books), "the books can be read"
        return self

    def _insert(self, found: Image | Medium) -> None:
        case = self._case
        operation = case.at if isinstance(case.at, int) else 0
        seed = 1000 * case.torn_after + operation
        self._bar.insert(Disk(found, seed=seed, lies_about_sync=self._lies_about_sync))

    def _starts_again(self) -> None:
        """Reboot after a power cut, or restart only the process after a disk error."""
        disk, trouble = self._bar.disk, self._case.trouble
        if isinstance(trouble, Fate):
            disk.cut_power()
            self._insert(disk.after_power_cut(trouble))
        else:
            self._insert(disk.next_process())

    async def _order(self, life: Life) -> None:
        """Start a sale, tear the write and present the wristband again."""
        await life.types(NewOrder(Operation.SALE, SALE_MINOR))
        self._tap_id = life.terminal.machine.tap_id
        disk, before = self._bar.disk, self._bar.disk.operations
        at, torn_after = self._case.at, self._case.torn_after
        if isinstance(at, CrashState):
            await self._crash_in(life, at)
            return

        def after_command() -> None:
            self.commands += 1
            if self.commands == self._case.command:
                life.counter.remove_wristband()
                if at is None:
                    self._bar.machine.cut_power()

        life.counter.after_command, is_torn = after_command, self._case.command is None
        if at is None:
            await life.holds(self._band, TearPoint.WRITING_WITHOUT_POWER if is_torn else None, after_bytes=torn_after)
            return
        if isinstance(self._case.trouble, Error):
            disk.failure = Failure(before + at, self._case.trouble, lasts=True)
        else:
            disk.cut_power_in(at)
        if not isinstance(
            await life.holds(self._band, TearPoint.WRITING if is_torn else None, after_bytes=torn_after), Green
        ):
            await life.holds(self._band)
        self.operations = disk.operations - before

    async def _crash_in(self, life: Life, state: CrashState) -> None:
        """Take the tap as far as `state`, and let the power or the disk fail there."""
        match state:
            case CrashState.NOTHING:
                await life.holds(self._band, TearPoint.READING)
            case CrashState.READ:
                await life.holds(self._band, TearPoint.WRITING, after_bytes=IN_LAST_PAGE)
            case CrashState.WRITTEN:
                await life.holds(self._band, TearPoint.READING_BACK)
            case CrashState.COMMITTED:
                life.counter.before_approval = lambda green: self._fail_now()
                await life.holds(self._band)
            case CrashState.OVER:
                await life.holds(self._band)
        self._fail_now()
        await life.holds(self._band)  # A failed disk is noticed only at the next write.

    def _fail_now(self) -> None:
        disk = self._bar.disk
        if isinstance(self._case.trouble, Error):
            disk.failure = Failure(disk.operations + 1, self._case.trouble, lasts=True)
        else:
            self._bar.machine.cut_power()

    async def _retry_until_crash(self, life: Life) -> None:
        await trio.sleep(AWAY_S)
        if self._what_is_left(life.left_open) is self._case.again_at:
            self._fail_now()
        else:
            await self._crash_in(life, self._case.again_at)

    async def _held_again(self, life: Life) -> None:
        await trio.sleep(AWAY_S)
        await life.holds(self._band)

    # -- Recovery ---------------------------------------------------------------------------------------------------

    async def _afterwards(self, life: Life) -> None:
        """Perform the case's `FollowUp` after the restart."""
        await trio.sleep(AWAY_S)  # Wait for the screen to show the open tap.
        self.found = self._what_is_left(life.left_open)
        match self._case.ending:
            case FollowUp.NEVER_BACK:
                return
            case FollowUp.CANCELLED:
                await life.types(Cancel())
            case FollowUp.SAME_ORDER if self.found in {CrashState.NOTHING, CrashState.OVER}:
                await self._buy(life, SALE_MINOR)
            case FollowUp.SAME_ORDER:
                assert isinstance(await life.holds(self._band), Green), "held again, it is paid"
            case FollowUp.OTHER_ORDER:
                await self._buy(life, OTHER_MINOR)
            case FollowUp.ELSEWHERE_SERVED | FollowUp.ELSEWHERE_NOT_SERVED as ending:
                self._buy_elsewhere()
                screen = await life.holds(self._band)
                if isinstance(screen, Amber) and screen.notice is TapNotice.ASK_SERVED:
                    await life.types(Served() if ending is FollowUp.ELSEWHERE_SERVED else NotServed())
        # The wristband must remain usable after every outcome.
        await self._buy(life, LAST_MINOR)

    async def _buy(self, life: Life, amount_minor: int) -> None:
        """Complete a sale, tapping again if the first green screen only resolved the interrupted tap."""
        await life.types(NewOrder(Operation.SALE, amount_minor))
        screens = [await life.holds(self._band)]
        if isinstance(screens[0], Green) and screens[0].intent.tap_id == self._tap_id:
            screens.append(await life.holds(self._band))
        assert isinstance(screens[-1], Green) and screens[-1].intent.amount_minor == amount_minor, screens

    def _what_is_left(self, left_open: Sequence[OpenIntent]) -> CrashState:
        assert len(left_open) <= 1, "one order is one intent"
        if not left_open:
            return CrashState.OVER if self._tap_id in shown_as_paid(self._bar.screens) else CrashState.NOTHING
        assert left_open[0].intent.tap_id == self._tap_id
        if left_open[0].committed:
            return CrashState.COMMITTED
        _, view = self._shown()
        shows_written = view.sealed == left_open[0].intent.written
        assert shows_written or view.sealed == left_open[0].intent.witness, "it shows r or w, and nothing else"
        return CrashState.WRITTEN if shows_written else CrashState.READ

    def _shown(self) -> tuple[ChipProfile, ValidWristband]:
        """Read the wristband at another bar."""
        elsewhere = CheckoutHardware(self._bar.machine, random.Random(1), lambda green: None)
        elsewhere.present(self._band)
        found = elsewhere.poll()
        assert found is not None
        chip = elsewhere.activate(found)
        identity = chip.select()
        card = card_id(CARD_ID_KEY, identity.uid, identity.serial)
        chip.enter(WristbandContext(card, EVENT, CARD_MAC_KEY, KEYS))
        writers = [self._bar.enrolled.public_key, self._bar.other_bar.public_key]
        view = read_card(chip.read_slots(), lambda wanted: [k for k in writers if key_id(k) == wanted], CARD_MAC_KEY)
        assert isinstance(view, ValidWristband), "the wristband can be read whatever a tear left on it"
        return chip, view

    def _buy_elsewhere(self) -> None:
        """Pay at another bar that has not synced with this one."""
        (chip, view), other = self._shown(), self._bar.other_bar
        order = (Operation.SALE, ELSEWHERE_MINOR)
        record = next_record(
            view.record, *order, card=view.record.card, event=EVENT, reader=key_id(other.public_key), currency=EUR
        )
        written = seal(record, other, CARD_MAC_KEY)
        body = TapBody(bytes(TAP_ID_BYTES), *order, view.sealed, written, NO_DOCUMENT)
        self._elsewhere.append(Kind.TAP, body.encode())
        self._paid_elsewhere += ELSEWHERE_MINOR
        chip.write_slot(view.idle, written)

    # -- Audit ------------------------------------------------------------------------------------------------------

    async def _books(self, life: Life) -> None:
        """Assert that the entries, the wristband and the screens agree."""
        paid = shown_as_paid(self._bar.screens)
        charged, aborted, ledger = self._entries(await read_all_logs(life.device))
        assert len(charged) == len(set(charged)), "a tap is charged once"
        assert not set(charged) & set(aborted), "what is charged is not given up"
        assert set(charged) == paid.keys(), "what was shown as paid is charged, and nothing else is"

        unknown = [pending.intent.tap_id for pending in life.left_open if not pending.committed]
        ends = {FinalState.TAP: charged, FinalState.ABORT: aborted, FinalState.UNKNOWN: unknown}
        end = next((end for end, tap_ids in ends.items() if self._tap_id in tap_ids), FinalState.NEVER_WAS)
        assert end is RESOLUTION[self.found][self._case.ending], f"{self.found} ended as {end}"
        assert unknown == ([self._tap_id] if end is FinalState.UNKNOWN else []), "nothing else is left open"

        _, view = self._shown()
        account = ledger.account(view.record.card)
        assert not ledger.all_conflicts(), "nobody is accused"
        assert account.balance_minor == START_MINOR - sum(paid.values()) - self._paid_elsewhere, "the ledger is right"
        taken_in_vain = SALE_MINOR if self.found is CrashState.WRITTEN and end is not FinalState.TAP else 0
        assert view.record.balance == account.balance_minor - taken_in_vain, "the wristband shows what is left"

    def _entries(self, own: Mapping[bytes, list[bytes]]) -> tuple[list[bytes], list[bytes], WristbandsView]:
        """Return this case's charged and aborted tap ids, and a view of both bars' logs."""
        ledger = WristbandsView(rules=lambda: RULES_LATEST)
        charged, aborted = list[bytes](), list[bytes]()
        for log_id, log in [*own.items(), (self._elsewhere.log_id, self._elsewhere.entries)]:
            run = validate_batch(log_id, log)  # Raises if the hash chain is broken.
            ledger.open_log(log_id, parse_genesis(log[0], self._bar.enrolled.venue.root))
            ledger.fold(run)
            if log_id in own.keys() - self._evening.logs:
                entries = [decode_entry(entry) for entry in log]
                charged += [decode_tap(entry.body).tap_id for entry in entries if entry.kind == Kind.TAP]
                aborted += [decode_abort(entry.body).tap_id for entry in entries if entry.kind == Kind.ABORT]
        return charged, aborted, ledger


def shown_as_paid(screens: Sequence[Screen]) -> dict[bytes, int]:
    """Return the amounts that the screen showed as paid, by tap id."""
    paid: dict[bytes, int] = {}
    for screen in screens:
        match screen:
            case Green(intent=intent):
                paid[intent.tap_id] = intent.amount_minor
            case Amber(notice=TapNotice.PAID_BEFORE_RESTART, tap_id=tap_id, amount_minor=amount):
                paid[tap_id] = amount
            case _:
                pass
    return paid
