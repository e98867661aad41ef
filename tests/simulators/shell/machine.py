"""A simulated computer: disk, power, clocks, threads and randomness, all derived from one seed.

:attr:`SimMachine.surroundings` injects these into `open_device`. Work submitted to a thread runs atomically, and then
takes virtual time according to its disk operations and :meth:`SimMachine.spend_time`.

Power can be lost between two jobs or before any disk operation. The disk, display and network streams check for power,
so nothing that the program does while it is being cancelled has any effect.
"""

import random
from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.errors import StorageError
from mesh.shell.storage.damage import MARKER_SUFFIX
from mesh.shell.storage.store import OWN_FILE
from mesh.shell.system.runtime import Runtime
from mesh.testing.disk import Disk, DiskVfs, Error, Failure, Fate, Operation
from mesh.testing.virtual.clock import START_UNIX_MS
from mesh.testing.virtual.trace import Trace

CORES: Final = 2
CLOCK_OFFSET_MS_MAX: Final = 300_000
THREAD_START_S: Final = (0.00005, 0.002)
SYNC_S: Final = (0.001, 0.012)
FREE_BYTES: Final = 8 * 1024**3
CHECKPOINT_ENTRIES: Final = (4, 16, 64)
"""Far below the default, so that a short run restarts from checkpoints and loses power while it writes them."""
OPERATION_S: Final = 0.00002
CACHE_SURVIVAL_PROBABILITY: Final = 0.7
"""Probability that data from a failed sync is still in the page cache when the next process starts."""


@dataclass(slots=True)
class ChangeSignal:
    """A reusable event that wakes all current waiters."""

    _event: trio.Event = field(default_factory=trio.Event)

    def set(self) -> None:
        self._event.set()
        self._event = trio.Event()

    async def wait(self) -> None:
        await self._event.wait()


class PowerLost(StorageError):
    """A job did not run because the machine has no power."""


class SimMachine:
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
        self.sync_s = SYNC_S
        """The current minimum and maximum duration of a sync."""
        self.beside_finishes_last = 0.5
        """The probability that an intent's sync ends after the pages that are written meanwhile."""
        self.free_bytes = FREE_BYTES
        """The free space reported to the program. It is not enforced."""
        self.on_power_cut: Callable[[], None] = lambda: None
        """The callback that cancels the running program."""
        self._trace = trace
        self._thread_rng = random.Random(f"{seed}/{self.name}/threads")
        self._beside_rng = random.Random(f"{seed}/{self.name}/beside")
        self._bytes_rng = random.Random(f"{seed}/{self.name}/bytes")
        self._power_rng = random.Random(f"{seed}/{self.name}/power")
        self._clock_offset_ms = self._power_rng.randint(-CLOCK_OFFSET_MS_MAX, CLOCK_OFFSET_MS_MAX)
        self._elapsed_s = 0.0
        self.surroundings = Runtime(
            in_thread=self._in_thread,
            start_beside=self._start_beside,
            cores=CORES,
            random_bytes=self._bytes_rng.randbytes,
            jitter=self._bytes_rng.uniform,
            unix_ms=lambda: START_UNIX_MS + self._clock_offset_ms + round(trio.current_time() * 1000),
            monotonic_us=lambda: round(trio.current_time() * 1_000_000),
            since_start=lambda: (f"boot {self.power_cuts}", round(trio.current_time() * 1000)),
            vfs=vfs.name,
            free_bytes=lambda directory: self.free_bytes,
            checkpoint_entries=random.Random(f"{seed}/{self.name}/checkpoints").choice(CHECKPOINT_ENTRIES),
        )

    def _derive_seed(self, seed: int, label: str) -> int:
        return random.Random(f"{seed}/{self.name}/{label}").getrandbits(32)

    def note(self, event: str, data: bytes = b"", *, detail: str = "") -> None:
        self._trace.note(round(trio.current_time() * 1_000_000), self.name, event, data, detail=detail)

    # -- Power -----------------------------------------------------------------------------------------------------

    @property
    def is_on(self) -> bool:
        return not self.disk.is_off

    def cut_power(self) -> None:
        self.disk.cut_power()
        self.note("loses its power")
        self.on_power_cut()

    def cut_power_soon(self, operations: int) -> None:
        """Cut the power before the given disk operation, counted from now."""
        self.disk.cut_at = self.disk.operations + operations

    def fail_soon(self, operations: int) -> None:
        """Fail the given disk operation, counted from now, and all later operations of this process.

        If only one operation failed, closing the file would flush the data that it left behind.
        """
        self.disk.failure = Failure(self.disk.operations + operations, Error.EIO, lasts=True)

    @property
    def has_failed(self) -> bool:
        """True if the current process got a disk error and therefore has to exit."""
        return bool(self.disk.failed)

    def next_process(self) -> None:
        """Prepare the disk for a new process after a disk error, without a reboot."""
        # After a quick restart, the page cache has usually not evicted the pages whose sync failed.
        medium = self.disk.medium if self._power_rng.random() < CACHE_SURVIVAL_PROBABILITY else self.disk.next_process()
        seed = self._power_rng.getrandbits(32)
        self.disk = self.vfs.insert(Disk(medium, seed=seed, lies_about_sync=self._lies_about_sync))
        self.note("starts again after its disk failed")

    def boot(self) -> Fate:
        """Restore power, applying a randomly chosen :class:`Fate` to the unsynced writes."""
        fate = self._power_rng.choice(list(Fate))
        image = self.disk.after_power_cut(fate)
        seed = self._power_rng.getrandbits(32)
        self.disk = self.vfs.insert(Disk(image, seed=seed, lies_about_sync=self._lies_about_sync))
        self.power_cuts += 1
        self.note(f"boots, pending writes {fate.value}")
        return fate

    def before_start(self) -> None:
        """Remove own.db's marker file. The program would compare it with the real own.db, which only holds locks."""
        self.directory.joinpath(OWN_FILE + MARKER_SUFFIX).unlink(missing_ok=True)

    # -- Threads ---------------------------------------------------------------------------------------------------

    def spend_time(self, seconds: float) -> None:
        """Add to the virtual duration of the current thread job."""
        self._elapsed_s += seconds

    def _start_beside(self, work: Callable[[], None]) -> Callable[[], None]:
        """Run the work wholly before the caller's own, or wholly after it."""
        if self._beside_rng.random() < self.beside_finishes_last:
            return work
        work()
        return lambda: None

    async def _in_thread[Result](
        self,
        work: Callable[[], Result],
        *,
        limiter: trio.CapacityLimiter | None = None,
    ) -> Result:
        async with AsyncExitStack() as stack:
            if limiter is not None:
                await stack.enter_async_context(limiter)
            with trio.CancelScope(shield=True):
                await trio.sleep(self._thread_rng.uniform(*THREAD_START_S))
                if not self.is_on:
                    raise PowerLost(f"{self.name} has no power")
                self._elapsed_s, before = 0.0, self.disk.operations
                result = work()
                await trio.sleep(self._elapsed_s + self._disk_s(before))
            # As with a real thread, cancellation does not interrupt the work.
            return result
        raise AssertionError("unreachable: a limiter does not suppress exceptions")

    def _disk_s(self, before: int) -> float:
        history = self.disk.history[before:]
        syncs = history.count(Operation.SYNC) + history.count(Operation.SYNC_DIRECTORY)
        self.note(f"disk operation {self.disk.operations}")
        return OPERATION_S * len(history) + sum(self._thread_rng.uniform(*self.sync_s) for _ in range(syncs))
