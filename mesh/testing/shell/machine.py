"""One board of a simulated venue: its disk, its power, its clocks and its chance, all from one seed.

:attr:`SimMachine.surroundings` is what `open_device` takes. Work "in a thread" happens in one go, somewhere between a
start and an end that are moments of virtual time: what runs beside it sees the world before it or after it, as with a
real thread that is not looked at half way. How long it takes goes by what it did: operations of the disk, and what it
says itself (:meth:`SimMachine.spend_time`).

When the power goes (between two pieces of work, or before any operation of the disk), nothing that the dead program
still does gets out: its disk, its antenna, its screen and its wires ask :attr:`SimMachine.is_on`.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, TypeVar

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.errors import StorageError
from mesh.shell.storage.damage import MARKER_SUFFIX
from mesh.shell.storage.store import OWN_FILE
from mesh.shell.system.runtime import Runtime
from mesh.testing.disk import Disk, DiskVfs, Error, Failure, Fate, Operation
from mesh.testing.virtual.trace import Trace

CORES: Final = 2
START_UNIX_MS: Final = 1_780_000_000_000
CLOCK_OFFSET_MS_MAX: Final = 300_000
THREAD_START_S: Final = (0.00005, 0.002)
"""From asking for a thread to its beginning."""
SYNC_S: Final = (0.001, 0.012)
FREE_BYTES: Final = 8 * 1024**3
OPERATION_S: Final = 0.00002
CACHE_SURVIVAL_PROBABILITY: Final = 0.7
"""Chance that a process that starts again reads from the cache what a failed sync left off the medium."""

_Result = TypeVar("_Result")


@dataclass(slots=True)
class ChangeSignal:
    """Wakes everybody who waits for a change; they look again."""

    _event: trio.Event = field(default_factory=trio.Event)

    def set(self) -> None:
        self._event.set()
        self._event = trio.Event()

    async def wait(self) -> None:
        await self._event.wait()


class PowerLost(StorageError):
    """The board has no power: what the program wanted to do did not happen."""


class SimMachine:
    """See the module's docstring. `seed` and the device's name decide everything that chance decides here."""

    def __init__(
        self,
        seed: int,
        certificate: DeviceCertificate,
        directory: Path,
        vfs: DiskVfs,
        trace: Trace,
        *,
        lies_about_sync: bool = False,
    ) -> None:
        self.name = certificate.name
        self.certificate = certificate
        self.directory = directory
        self.vfs = vfs
        self._lies_about_sync = lies_about_sync
        self.disk = vfs.insert(Disk(seed=self._derive_seed(seed, "disk"), lies_about_sync=lies_about_sync))
        self.power_cuts = 0
        self.failures = 0
        """Processes that ended because the disk failed."""
        self.sync_s = SYNC_S
        """How long a sync takes now, at least and at most."""
        self.free_bytes = FREE_BYTES
        """What the disk says is free; it takes more all the same."""
        self.on_power_cut: Callable[[], None] = lambda: None
        """What ends the program that runs here: without power it is gone at once."""
        self._trace = trace
        self._thread_rng = random.Random(f"{seed}/{self.name}/threads")
        self._bytes_rng = random.Random(f"{seed}/{self.name}/bytes")
        self._power_rng = random.Random(f"{seed}/{self.name}/power")
        self._clock_offset_ms = self._power_rng.randint(-CLOCK_OFFSET_MS_MAX, CLOCK_OFFSET_MS_MAX)
        self._elapsed_s = 0.0
        self.surroundings = Runtime(
            in_thread=self._in_thread,
            cores=CORES,
            random_bytes=self._bytes_rng.randbytes,
            jitter=self._bytes_rng.uniform,
            unix_ms=lambda: START_UNIX_MS + self._clock_offset_ms + round(trio.current_time() * 1000),
            monotonic_us=lambda: round(trio.current_time() * 1_000_000),
            vfs=vfs.name,
            free_bytes=lambda directory: self.free_bytes,
        )

    def _derive_seed(self, seed: int, what: str) -> int:
        return random.Random(f"{seed}/{self.name}/{what}").getrandbits(32)

    def note(self, what: str, data: bytes = b"") -> None:
        """Put something that happened here into the trace."""
        self._trace.note(round(trio.current_time() * 1_000_000), self.name, what, data)

    # -- Power -----------------------------------------------------------------------------------------------------

    @property
    def is_on(self) -> bool:
        return not self.disk.is_off

    def cut_power(self) -> None:
        """Now, between two pieces of work."""
        self.disk.cut_power()
        self.note("loses its power")
        self.on_power_cut()

    def cut_power_soon(self, operations: int) -> None:
        """Before the disk's operation that is so many from now; whatever asks for it."""
        self.disk.cut_at = self.disk.operations + operations

    def fail_soon(self, operations: int) -> None:
        """The disk's operation that is so many from now fails, and what follows in this process; the machine stays up.

        If only that one failed, closing the file would write out what it left behind.
        """
        self.disk.failure = Failure(self.disk.operations + operations, Error.EIO, lasts=True)

    @property
    def has_failed(self) -> bool:
        """Whether the disk refused this process something: it has to end."""
        return bool(self.disk.failed)

    def next_process(self) -> None:
        """Another process on the same machine, after one that ended because of its disk."""
        # Within seconds the cache mostly still has all that it calls clean; later it has let some of that go.
        medium = self.disk.medium if self._power_rng.random() < CACHE_SURVIVAL_PROBABILITY else self.disk.next_process()
        seed = self._power_rng.getrandbits(32)
        self.disk = self.vfs.insert(Disk(medium, seed=seed, lies_about_sync=self._lies_about_sync))
        self.failures += 1
        self.note("starts again after its disk failed")

    def boot(self) -> Fate:
        """The power is back: put in the disk as the cut left it, by a fate that chance decides."""
        fate = self._power_rng.choice(list(Fate))
        image = self.disk.after_power_cut(fate)
        seed = self._power_rng.getrandbits(32)
        self.disk = self.vfs.insert(Disk(image, seed=seed, lies_about_sync=self._lies_about_sync))
        self.power_cuts += 1
        self.note(f"boots, pending writes {fate.value}")
        return fate

    def before_start(self) -> None:
        """Before each start of the program: whether own.db is there is asked of the real disk, which has only locks."""
        self.directory.joinpath(OWN_FILE + MARKER_SUFFIX).unlink(missing_ok=True)

    # -- Threads ---------------------------------------------------------------------------------------------------

    def spend_time(self, seconds: float) -> None:
        """Called by work in a thread: it took this long."""
        self._elapsed_s += seconds

    async def _in_thread(
        self,
        work: Callable[[], _Result],
        *,
        limiter: trio.CapacityLimiter | None = None,
    ) -> _Result:
        async with AsyncExitStack() as held:
            if limiter is not None:
                await held.enter_async_context(limiter)
            with trio.CancelScope(shield=True):
                await trio.sleep(self._thread_rng.uniform(*THREAD_START_S))
                if not self.is_on:
                    raise PowerLost(f"{self.name} has no power")
                self._elapsed_s, before = 0.0, self.disk.operations
                result = work()
                await trio.sleep(self._elapsed_s + self._disk_s(before))
            # As after a real thread: what was cancelled meanwhile hears of it now, and the work is done all the same.
            return result
        raise AssertionError("a limiter swallows no error")

    def _disk_s(self, before: int) -> float:
        history = self.disk.history[before:]
        syncs = history.count(Operation.SYNC) + history.count(Operation.SYNC_DIRECTORY)
        self.note(f"disk operation {self.disk.operations}")
        return OPERATION_S * len(history) + sum(self._thread_rng.uniform(*self.sync_s) for _ in range(syncs))
