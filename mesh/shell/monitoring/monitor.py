"""The registry of a program's readiness checks and metric collectors.

Collectors run only when somebody scrapes, each in its own task and never twice at once. A scrape waits for them
briefly, then uses the previous samples of any that is late or has failed. A hung disk or database therefore neither
blocks a scrape nor accumulates work, and `tapmesh_collector_success` shows it.
"""

import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Final

import trio

from mesh.errors import TapmeshError
from mesh.shell.monitoring.samples import Metric, Sample
from mesh.shell.system.output import log_to_stderr

COLLECT_S_MAX: Final = 2.0
"""The time that a scrape waits for the collectors."""
SAMPLES_REUSED_S: Final = 0.5
"""Samples are reused for this long, which bounds the work that frequent scrapes can cause."""
STARTING: Final = "the program is starting"

READY: Final = Metric("tapmesh_ready", "Whether /readyz responds with 200.")
COLLECTOR_SUCCESS: Final = Metric(
    "tapmesh_collector_success", "Whether a collector's samples are current; 0 if it failed or hangs.", ("collector",)
)

type Collector = Callable[[], Awaitable[Iterable[Sample]]]
type ReadinessCheck = Callable[[], str | None]


@dataclass(slots=True)
class _Collection:
    """A collector and the result of its last run."""

    collect: Collector
    samples: Sequence[Sample] = ()
    error: str | None = None
    finished_at: float = -math.inf
    running: trio.Event | None = None
    """Set when the run in progress ends."""

    async def run(self, finished: trio.Event) -> None:
        try:
            self.samples, self.error = list(await self.collect()), None
        except Exception as error:  # noqa: BLE001  # Not even a bug in a collector may stop sales.
            text = str(error) if isinstance(error, TapmeshError) else f"internal error ({type(error).__name__})"
            if text != self.error:
                log_to_stderr(f"some metrics could not be collected: {text}")
            self.error = text
        self.finished_at, self.running = trio.current_time(), None
        finished.set()


@dataclass(slots=True)
class Monitor:
    """The checks and collectors of a metrics port. Without that port, nothing that is registered here ever runs."""

    is_enabled: bool = False
    has_started: bool = False
    """The program is not ready until it sets this."""
    yield_to_tap: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
    """Awaited before each part of a scrape."""
    _checks: list[ReadinessCheck] = field(default_factory=list)
    _collections: dict[str, _Collection] = field(default_factory=dict)
    _nursery: trio.Nursery | None = None

    def add_check(self, check: ReadinessCheck) -> None:
        """Register a function that returns why the program cannot do its job, or None. It must return at once."""
        self._checks.append(check)

    def add_collector(self, name: str, collect: Collector) -> None:
        """Register a source of samples. It runs in the event loop, and must do any blocking work in a thread."""
        self._collections[name] = _Collection(collect)

    def obstacle(self) -> str | None:
        """Return why the program is not ready, or None if it is."""
        return next(filter(None, (check() for check in self._checks)), None if self.has_started else STARTING)

    @asynccontextmanager
    async def collecting(self) -> AsyncIterator[None]:
        """Allow calls of :meth:`scrape` for the duration of the block."""
        async with trio.open_nursery() as self._nursery:
            yield
            self._nursery.cancel_scope.cancel()

    async def scrape(self) -> list[Sample]:
        """Return all samples, after waiting at most `COLLECT_S_MAX` for the collectors."""
        await self.yield_to_tap()
        collections = dict(self._collections)
        runs = [run for collection in collections.values() if (run := self._refresh(collection)) is not None]
        with trio.move_on_after(COLLECT_S_MAX):
            for run in runs:
                await run.wait()
        await self.yield_to_tap()
        samples = [READY.sample(self.obstacle() is None)]
        for name, collection in collections.items():
            is_late = collection.running in runs
            samples += [COLLECTOR_SUCCESS.sample(not is_late and collection.error is None, name), *collection.samples]
        return samples

    def _refresh(self, collection: _Collection) -> trio.Event | None:
        """Start a run unless one is in progress or has just ended. Return the event to wait for, if any."""
        assert self._nursery is not None, "scrapes happen inside `collecting`"
        if collection.running is None and trio.current_time() >= collection.finished_at + SAMPLES_REUSED_S:
            collection.running = trio.Event()
            self._nursery.start_soon(collection.run, collection.running)
        return collection.running
