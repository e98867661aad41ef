"""Startup self-test that warms every cache on the tap path, so that the first tap is as fast as later ones.

The last step is a dry run: the real tap loop, keys, views, limits and disk, with in-memory wristbands. No money moves,
because each intent is inserted and deleted in one transaction and no TAP entry is signed.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from mesh.core.kinds import Lane, Operation, Role
from mesh.payments.entries.wristband_record import NO_PARENT, SIGNED_RECORD_BYTES, WristbandRecord, key_id
from mesh.payments.formats.wristband_id import KEYED_SERIAL, card_id
from mesh.payments.running.device import Device
from mesh.shell.storage.store import BatchStore
from mesh.shell.system.garbage_collector import freeze_loaded_objects, shorten_collections
from reader.card import BLANK_SLOT, FIRST_SEQ, seal
from reader.chips.profile import Antenna, ChipIdentity, ChipProfile, DetectedChip, WristbandContext
from reader.orders.intent import NO_SALES, OpenIntent
from reader.program.tap_loop import TapLoop
from reader.tap.commands import Command, NewOrder
from reader.tap.events import Green, Red, Screen
from reader.tap.ports import JournalTransaction, ReaderIdentity, TapVenue
from reader.wristbands.terms import VenueTerms

DRY_TAPS: Final = 16
"""Enough to warm the interpreter, disk and CPU caches. More taps bring no further gain."""
AMOUNT_MINOR: Final = 1
BALANCE_MINOR: Final = 100


@dataclass(frozen=True, slots=True)
class WarmUpStep:
    """A completed step, with a description of its result (`found`) and its duration."""

    name: str
    found: str
    ms: float


@dataclass(frozen=True, slots=True)
class WarmUpResult:
    """The completed steps and, if the device cannot sell, the reason (`obstacle`)."""

    steps: Sequence[WarmUpStep]
    obstacle: str | None

    @property
    def ms(self) -> float:
        return sum(step.ms for step in self.steps)


async def warm(device: Device, venue: TapVenue, identity: ReaderIdentity, antenna: Antenna | None) -> WarmUpResult:
    """Run and time all warm-up steps. The NFC poll is skipped if `antenna` is None."""
    now_us = device.surroundings.monotonic_us
    steps: list[WarmUpStep] = []
    began_us = now_us()

    def end_step(name: str, found: str) -> None:
        nonlocal began_us
        steps.append(WarmUpStep(name, found, (now_us() - began_us) / 1000))
        began_us = now_us()

    terms = venue.terms()
    config = "no venue configuration yet" if terms is None else f"venue configuration {terms.document.hex()[:8]}"
    end_step("views", f"{config}, {len(device.devices.all())} devices' keys, {len(device.cards.cards())} wristbands")
    await device.with_pen(lambda writer: writer.prepare(Lane.MONEY))
    end_step("store", "this run's log is signed, and will be stored with the first sale")
    if antenna is not None:
        found = await device.surroundings.in_thread(antenna.poll)
        end_step("antenna", "no wristband present" if found is None else "a wristband is present")
    obstacle: str | None = "there is no venue configuration yet: connect this device to another one first"
    if (terms := venue.terms()) is not None:
        rig = _DryRunRig()
        end_step("dry taps", await _dry_taps(rig, device, venue, identity, terms))
        obstacle = rig.decline_reason
    freeze_loaded_objects()
    shorten_collections()
    return WarmUpResult(steps, obstacle)


async def _dry_taps(
    rig: _DryRunRig, device: Device, venue: TapVenue, identity: ReaderIdentity, terms: VenueTerms
) -> str:
    terminal = TapLoop(rig, _DryJournal(device), venue, identity, rig, device.surroundings)
    operation = Operation.SALE if Role.READER in identity.roles else Operation.TOP_UP
    random_bytes = device.surroundings.random_bytes
    orders, receive = trio.open_memory_channel[Command](1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(terminal.run, receive)
        for _ in range(DRY_TAPS):
            await orders.send(NewOrder(operation, AMOUNT_MINOR))
            await rig.next_screen()  # The prompt to present a wristband.
            rig.chip = _MemoryChip(random_bytes(8), terms, identity, device.surroundings.monotonic_us())
            match await rig.next_screen():
                case Green():
                    continue
                case Red(refusal=refusal):
                    rig.decline_reason = refusal.staff
                case _:
                    rig.decline_reason = "the offline limits allow no payment without the settlement service"
            break
        nursery.cancel_scope.cancel()
    durations_ms = [tap.total_us / 1000 for tap in terminal.recorder.take() if tap.total_us]
    if not durations_ms:
        return "the first was not approved"
    return f"{len(durations_ms)} approved, the first in {durations_ms[0]:.1f} ms, the last in {durations_ms[-1]:.1f} ms"


class _MemoryChip:
    """An in-memory `ChipProfile` with a balance signed by this device. It is keyed, which every venue accepts."""

    capacity = SIGNED_RECORD_BYTES
    obstacle = None

    def __init__(self, serial: bytes, terms: VenueTerms, identity: ReaderIdentity, presented_us: int) -> None:
        self.serial, self.presented_us = serial, presented_us
        card, reader = card_id(terms.card_id_key, serial, KEYED_SERIAL), key_id(identity.signer.public_key)
        period = terms.limits.period
        record = WristbandRecord(card, terms.event, FIRST_SEQ, BALANCE_MINOR, 0, FIRST_SEQ, period, reader, NO_PARENT)
        self._slots = [seal(record, identity.signer), BLANK_SLOT]

    def select(self) -> ChipIdentity:
        return ChipIdentity(self.serial, KEYED_SERIAL)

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
    decline_reason: str | None = None
    _screen: Screen | None = None
    _shown: trio.Event = field(default_factory=trio.Event)

    async def next_screen(self) -> Screen:
        while self._screen is None:
            await self._shown.wait()
        screen, self._screen = self._screen, None
        return screen

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        self._screen, self.chip = screen, None
        self._shown.set()
        self._shown = trio.Event()

    def show_foreign_tag(self, reason: str) -> None:
        raise AssertionError(f"an in-memory wristband was rejected: {reason}")

    def poll(self, *, keep_field: bool = False) -> DetectedChip | None:
        return None if self.chip is None else DetectedChip(self.chip.serial, self.chip, self.chip.presented_us)

    def activate(self, found: DetectedChip) -> ChipProfile:
        chip = found.target
        assert isinstance(chip, _MemoryChip)
        return chip

    def close(self) -> None:
        self.chip = None


class _DryJournal:
    """A `TapJournal` that performs real disk writes but leaves no data behind."""

    open_intents: Sequence[OpenIntent] = ()
    sales_state = NO_SALES

    def __init__(self, device: Device) -> None:
        self._device = device

    def storage_obstacle(self) -> None:
        return None

    def commit(self, transaction: JournalTransaction) -> None:
        def write(store: BatchStore) -> None:
            transaction.write_intents(store)
            for tap_id, _ in transaction.intents:
                store.drop_intent(tap_id)

        with self._device.pen() as writer:
            writer.write(write)

    def publish(self) -> None:
        pass
