"""The real tap loop of a throwaway till, operated by the test. The wristband stays on the NFC reader between taps."""

import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Final

import trio

from mesh.core.kinds import Operation
from mesh.errors import LocalError
from reader.chips.line import POLLS_PER_FIELD
from reader.chips.link import open_driver
from reader.chips.profile import ChipProfile, DetectedChip, NoReaderDevice
from reader.hardware_test.event import NAME, ThrowawayJournal, ThrowawayVenue, open_throwaway_till
from reader.hardware_test.sample import ATTEMPTS_MAX, POLL_S, WAIT_S, Sample, StepFailed
from reader.program.app import identity_of
from reader.program.tap_loop import MISSES_TO_BE_GONE, TapLoop
from reader.tap.commands import Barrier, Command, NewOrder
from reader.tap.events import Amber, Balance, Green, Red, Screen, TapNotice

_IDLE_S: Final = 0.002


class Till:
    """Implements `Antenna` and `Display` for the tap loop, which sees the wristband only during :meth:`tap`."""

    def __init__(self, sample: Sample, venue: ThrowawayVenue, commands: trio.MemorySendChannel[Command]) -> None:
        self.venue, self._sample, self._commands = venue, sample, commands
        self.on_removed: Callable[[], None] = lambda: None
        """Called in the worker thread whenever the wristband is missing during a tap."""
        self.torn_writes = 0
        self.keeps_field = True
        """The test decides this, not the tap loop, so that a torn tap tries it too."""
        self.needed_field_reset = False
        """True if the wristband's latest return was noticed only when the field had just been reset."""
        self._token, self._ended = trio.lowlevel.current_trio_token(), trio.Event()
        self._is_tapping = False
        self._hidden_polls = self._misses = self._attempts = 0
        self._outcome: Green | Red | Balance | Exception | None = None

    async def tap(self, operation: Operation | None = None, amount_minor: int = 0) -> Green | Red | Balance:
        """Enter an order, if any, and present the wristband until there is a verdict."""
        if operation is not None:
            await self._commands.send(NewOrder(operation, amount_minor))
            await self._commands.send(Barrier(armed := trio.Event()))
            await armed.wait()
        # A wristband pays only once per presentation, so the tap loop has to miss it first.
        self._outcome, self._attempts, self._hidden_polls = None, 0, MISSES_TO_BE_GONE
        self._ended, self._is_tapping = trio.Event(), True
        with trio.move_on_after(WAIT_S / 2):  # Well before the order would expire.
            await self._ended.wait()
        return self._take_outcome()

    def _take_outcome(self) -> Green | Red | Balance:
        self._is_tapping = False
        if self._outcome is None:
            raise LocalError("the wristband was not put back in time")
        if isinstance(self._outcome, Exception):
            raise self._outcome
        return self._outcome

    def _end(self, outcome: Green | Red | Balance | Exception) -> None:
        if self._is_tapping:
            self._outcome, self._is_tapping = outcome, False
            self._token.run_sync_soon(self._ended.set)  # The caller may be the worker thread.

    def poll(self, *, keep_field: bool = False) -> DetectedChip | None:
        if not self._is_tapping:
            time.sleep(_IDLE_S)
            return None
        if self._hidden_polls:
            self._hidden_polls -= 1
            return None
        try:
            found = self._sample.poll(keep_field=self.keeps_field)
        except NoReaderDevice as error:
            self._end(error)
            return None
        if found is not None and self._misses:
            self.needed_field_reset = self._misses % POLLS_PER_FIELD == 0
        self._misses = self._misses + 1 if found is None else 0
        if self._misses >= MISSES_TO_BE_GONE:
            self.on_removed()
            time.sleep(POLL_S)
        self._attempts += found is not None
        if self._attempts > ATTEMPTS_MAX:
            self._end(StepFailed(f"the tap did not finish in {ATTEMPTS_MAX} attempts"))
            return None
        return found

    def activate(self, found: DetectedChip) -> ChipProfile:
        return open_driver(self._sample.connect(found))

    def close(self) -> None:
        """Leave the antenna open for the reset."""

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if isinstance(screen, Green | Red | Balance):
            self._end(screen)
        elif isinstance(screen, Amber) and screen.notice is TapNotice.HOLD_AGAIN:
            self.torn_writes += 1
            self._hidden_polls = MISSES_TO_BE_GONE

    def show_foreign_tag(self, reason: str) -> None:
        self._end(StepFailed(f"the wristband was refused: {reason}"))

    def on_antenna_changed(self, problem: str | None) -> None:
        if problem is not None:
            self._end(NoReaderDevice(problem))


@asynccontextmanager
async def open_till(sample: Sample) -> AsyncIterator[Till]:
    """Yield the till of a new event, which knows nothing about the wristband."""
    async with open_throwaway_till() as device, trio.open_nursery() as nursery:
        venue = ThrowawayVenue(device.views, lambda log_id: NAME)
        send, receive = trio.open_memory_channel[Command](1)
        till = Till(sample, venue, send)
        loop = TapLoop(till, ThrowawayJournal(device), venue, identity_of(device), till, device.surroundings)
        loop.always_reads_back = True
        nursery.start_soon(loop.run, receive)
        nursery.start_soon(loop.antenna_monitor.run, till.on_antenna_changed)
        yield till
        nursery.cancel_scope.cancel()
