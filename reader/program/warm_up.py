"""Before doors all that a tap will need is loaded and used, so that the first tap is no slower than the thousandth.

The last step are dry taps: the real terminal with the real keys, views, limits and disk, and wristbands that exist only
in memory. None of it is money: intents are stored and dropped in one transaction, and no TAP entry is signed.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from mesh.core.kinds import Lane, Operation, Role
from mesh.entries.wristband_record import NO_PARENT, SIGNED_RECORD_BYTES, WristbandRecord, key_id
from mesh.shell.devices.device import Device
from mesh.shell.storage.store import BatchStore
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from reader.card import BLANK_SLOT, FIRST_SEQ, card_id, seal
from reader.chips.profile import Antenna, ChipIdentity, ChipProfile, DetectedChip, SealKind, WristbandContext
from reader.orders.intent import NO_SALES, OpenIntent
from reader.program.tap_loop import TapLoop
from reader.tap.commands import Command, NewOrder
from reader.tap.events import Green, Red, Screen
from reader.tap.ports import JournalTransaction, ReaderIdentity, TapVenue
from reader.wristbands.terms import VenueTerms

DRY_TAPS: Final = 16
"""Python, the disk's cache and the processor's have seen the way by then: more makes nothing faster."""
AMOUNT_MINOR: Final = 1
BALANCE_MINOR: Final = 100


@dataclass(frozen=True, slots=True)
class WarmUpStep:
    """One thing that was checked, in words, and how long it took."""

    name: str
    found: str
    ms: float


@dataclass(frozen=True, slots=True)
class WarmUpResult:
    """What was checked; `obstacle` says why this device would not sell now, if it would not."""

    steps: Sequence[WarmUpStep]
    obstacle: str | None

    @property
    def ms(self) -> float:
        return sum(step.ms for step in self.steps)


async def warm(device: Device, venue: TapVenue, identity: ReaderIdentity, antenna: Antenna | None) -> WarmUpResult:
    """Check and use everything once; `antenna` is looked through for a wristband, if there is one."""
    now_us = device.surroundings.monotonic_us
    steps: list[WarmUpStep] = []

    async def step(name: str, work: Callable[[], Awaitable[str]]) -> None:
        began_us = now_us()
        found = await work()
        steps.append(WarmUpStep(name, found, (now_us() - began_us) / 1000))

    async def views() -> str:
        terms = venue.terms()
        document = "no venue document yet" if terms is None else f"venue document {terms.document.hex()[:8]}"
        cards = sum(1 for _ in device.cards.cards())
        return f"{document}, {len(device.devices.all())} devices' keys, {cards} wristbands"

    async def store() -> str:
        await device.with_pen(lambda pen: pen.prepare(Lane.MONEY))
        return "the log for this start is signed, and will be stored with the first sale"

    async def look() -> str:
        assert antenna is not None
        found = await device.surroundings.in_thread(antenna.poll)
        return "no wristband on it" if found is None else "there is a wristband on it"

    await step("views", views)
    await step("store", store)
    if antenna is not None:
        await step("antenna", look)
    terms = venue.terms()
    obstacle: str | None = "there is no venue document yet: let this device meet another one first"
    if terms is not None:
        counter = _DryRunRig()

        async def dry_taps() -> str:
            return await _dry_taps(counter, device, venue, identity, terms)

        await step("dry taps", dry_taps)
        obstacle = counter.refused
    freeze_loaded_objects()
    return WarmUpResult(steps, obstacle)


async def _dry_taps(
    counter: _DryRunRig, device: Device, venue: TapVenue, identity: ReaderIdentity, terms: VenueTerms
) -> str:
    terminal = TapLoop(counter, _DryJournal(device), venue, identity, counter, device.surroundings)
    operation = Operation.SALE if Role.READER in identity.roles else Operation.TOP_UP
    random_bytes = device.surroundings.random_bytes
    orders, receive = trio.open_memory_channel[Command](1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(terminal.run, receive)
        for _ in range(DRY_TAPS):
            await orders.send(NewOrder(operation, AMOUNT_MINOR))
            await counter.next_screen()  # the order waits for a wristband
            counter.chip = _MemoryChip(random_bytes(8), terms, identity, device.surroundings.monotonic_us())
            match await counter.next_screen():
                case Green():
                    continue
                case Red(refusal=refusal):
                    counter.refused = refusal.staff
                case _:
                    counter.refused = "its limits let no wristband pay the least amount without the settlement service"
            break
        nursery.cancel_scope.cancel()
    own_ms = [tap.total_us / 1000 for tap in terminal.recorder.take() if tap.total_us]
    if not own_ms:
        return "the first did not go green"
    return f"{len(own_ms)}, the first in {own_ms[0]:.1f} ms, the last in {own_ms[-1]:.1f} ms"


class _MemoryChip:
    """A wristband in memory, with a balance that this device sealed; implements `ChipProfile`."""

    capacity = SIGNED_RECORD_BYTES
    seal_kind = SealKind.ED25519

    def __init__(self, serial: bytes, terms: VenueTerms, identity: ReaderIdentity, held_us: int) -> None:
        self.serial, self.held_us = serial, held_us
        card, reader = card_id(terms.card_id_key, serial, serial), key_id(identity.signer.public_key)
        period = terms.limits.period
        record = WristbandRecord(card, terms.event, FIRST_SEQ, BALANCE_MINOR, 0, FIRST_SEQ, period, reader, NO_PARENT)
        self._slots = [seal(record, identity.signer), BLANK_SLOT]

    def select(self) -> ChipIdentity:
        return ChipIdentity(self.serial, self.serial)

    def enter(self, card: WristbandContext | None) -> None:
        pass

    def read_slots(self) -> tuple[bytes, bytes]:
        return self._slots[0], self._slots[1]

    def read_slot(self, index: int) -> bytes:
        return self._slots[index]

    def write_slot(self, index: int, data: bytes) -> None:
        self._slots[index] = data


@dataclass(slots=True)
class _DryRunRig:
    """Implements `Antenna` and `Display` for wristbands in memory."""

    chip: _MemoryChip | None = None
    refused: str | None = None
    """What staff would read instead of a green light."""
    _screen: Screen | None = None
    _shown: trio.Event = field(default_factory=trio.Event)

    async def next_screen(self) -> Screen:
        """Wait until something was shown."""
        while self._screen is None:
            await self._shown.wait()
        screen, self._screen = self._screen, None
        return screen

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        self._screen, self.chip = screen, None
        self._shown.set()
        self._shown = trio.Event()

    def show_foreign_tag(self, reason: str) -> None:
        raise AssertionError(f"a wristband in memory is always ours: {reason}")

    def poll(self) -> DetectedChip | None:
        return None if self.chip is None else DetectedChip(self.chip.serial, self.chip, self.chip.held_us)

    def activate(self, found: DetectedChip) -> ChipProfile:
        chip = found.target
        assert isinstance(chip, _MemoryChip)
        return chip

    def close(self) -> None:
        self.chip = None


class _DryJournal:
    """Implements `TapJournal`: the same writes to the same disk, and nothing is left of them."""

    open_intents: Sequence[OpenIntent] = ()
    sales_state = NO_SALES

    def __init__(self, device: Device) -> None:
        self._device = device

    def storage_obstacle(self) -> None:
        return None

    def commit(self, work: JournalTransaction) -> None:
        def write(store: BatchStore) -> None:
            work.write_intents(store)
            for tap_id, _ in work.intents:
                store.drop_intent(tap_id)

        with self._device.pen() as pen:
            pen.write(write)

    def publish(self) -> None:
        pass
