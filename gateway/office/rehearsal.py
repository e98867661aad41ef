"""Runs `tapmesh demo --rehearse` for the organiser, until it is stopped or the office is."""

from pathlib import Path
from typing import Any

import trio

from gateway.office.child import run_child
from gateway.office.progress import describe_failure


class Rehearsal:
    """Start and stop it only in the event loop of `nursery`."""

    def __init__(self, venue: Path, nursery: trio.Nursery) -> None:
        self._venue = venue
        self._nursery = nursery
        self._running: trio.CancelScope | None = None
        self.address = ""
        """Of its page, once that is ready."""
        self.office_address = ""
        self.problem = ""
        """Why it ended by itself."""

    @property
    def is_running(self) -> bool:
        return self._running is not None

    def start(self, bar: str) -> None:
        self.stop()
        self._running = trio.CancelScope()
        self._nursery.start_soon(self._run, bar, self._running)

    def stop(self) -> None:
        if self._running is not None:
            self._running.cancel()
        self._running = None
        self.address = ""
        self.problem = ""

    async def _run(self, bar: str, scope: trio.CancelScope) -> None:
        arguments = ["demo", f"--rehearse={self._venue}"]
        if bar:
            arguments.append(f"--bar={bar}")
        with scope:
            try:
                reason = await run_child(arguments, self._on_event)
            except* OSError as errors:  # The office must go on, because it may keep the ledger.
                reason = describe_failure(errors)
            self.stop()
            self.problem = reason

    def _on_event(self, fields: dict[str, Any]) -> None:
        if fields["event"] == "festival":
            self.address = fields["address"]
            self.office_address = fields["office"]
