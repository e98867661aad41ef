"""What a running office keeps between its actions, so that none of them costs more than the first.

* Its open logs, although it closes the manager device whenever a form or another process needs the lock. They are only
  in memory, like the signer's state (docs/adr/0080).
* The manager device that its background sync has open. An action that runs there loads nothing, and its entries leave
  on the existing links.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import trio

from mesh.device.own_logs import OpenLogs
from mesh.errors import StorageError
from mesh.payments.running.device import Device
from mesh.shell.storage.own_logs import LogWriter


class NotLent(Exception):
    """No device is open, so the action has not begun."""


class Loan:
    """An open device on which other threads may run actions, one at a time."""

    def __init__(self, manager: Device) -> None:
        self._manager, self._turn = manager, trio.Lock()
        self.token = trio.lowlevel.current_trio_token()
        self.has_ended = False
        """If this is set before :meth:`end`, a store has failed, and the lender must open the device again."""

    async def run[Result](self, action: Callable[[Device], Awaitable[Result]]) -> Result:
        async with self._turn:
            if self.has_ended:
                raise NotLent
            try:
                await self._manager.with_pen(LogWriter.follow_returned)
                return await action(self._manager)
            except StorageError:
                self.has_ended = True
                raise

    async def end(self) -> None:
        """Refuse further actions, and wait for the one that is running."""
        self.has_ended = True
        async with self._turn:
            pass


class OfficeSession:
    def __init__(self, venue: Path) -> None:
        self._venue = venue
        self._logs: OpenLogs | None = None
        """The directory's lock protects this."""
        self._loan: Loan | None = None

    @contextmanager
    def activated(self) -> Iterator[None]:
        """Make this process's actions on the venue use the session for the duration of the block."""
        path = self._venue.resolve()
        _SESSIONS[path] = self
        try:
            yield
        finally:
            del _SESSIONS[path]

    async def continue_logs(self, manager: Device) -> None:
        """Let a device that was just opened append to the session's logs."""
        self._logs = await manager.with_pen(partial(LogWriter.take_over, previous=self._logs))

    @asynccontextmanager
    async def lend(self, manager: Device) -> AsyncIterator[Loan]:
        """Have :meth:`run` use this device for the duration of the block."""
        loan = self._loan = Loan(manager)
        try:
            yield loan
        finally:
            self._loan = None
            with trio.CancelScope(shield=True):
                await loan.end()

    def run[Result](self, action: Callable[[Device], Awaitable[Result]]) -> Result:
        """Run an action in the event loop of the lent device, or raise :class:`NotLent`. Blocks."""
        if (loan := self._loan) is None:
            raise NotLent
        return trio.from_thread.run(loan.run, action, trio_token=loan.token)


_SESSIONS: Final[dict[Path, OfficeSession]] = {}


def find_session(venue: Path) -> OfficeSession | None:
    return _SESSIONS.get(venue.resolve())
