"""The join server of `tapmesh venue welcome`, running only while a join code is unused or the ledger is moving."""

import time
from pathlib import Path
from typing import Final

import trio

from gateway.office.progress import describe_failure
from mesh.errors import TapmeshError
from mesh.office.hosted import LEDGER_DIRECTORY, HostedState, read_hosted_state
from mesh.office.join_server import JoinServerOptions, serve_joins, unused_codes
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.join.server import TooManyWrongCodes
from mesh.shell.system.output import Output

POLL_S: Final = 1.0
START_S_MAX: Final = 20.0
LINGER_S: Final = 120.0
"""After the last code is used, its device may still be downloading the response, or may have to ask again."""


class JoinListener:
    """:meth:`run` needs a thread of its own, because enrolment waits for the manager's lock."""

    def __init__(self, venue: Path, options: JoinServerOptions) -> None:
        self._venue, self._options = venue, options
        self.port: int | None = None
        """None while it is not listening."""
        self.problem: str | None = None

    def wait_until_listening(self) -> int | None:
        """Block until a new code can be used, and return the port. Return None if that fails."""
        deadline = time.monotonic() + START_S_MAX
        while self.port is None and self.problem is None and time.monotonic() < deadline:
            time.sleep(POLL_S / 20)
        return self.port

    async def run(self) -> None:
        is_attacked = False
        while not is_attacked:
            try:
                if self._expects_device():
                    await self._serve()
                self.problem = None
            except* TooManyWrongCodes as error:
                self.problem, is_attacked = f"{describe_failure(error)}. Restart the office to accept codes again", True
            except* (TapmeshError, OSError) as error:
                self.problem = describe_failure(error)
            self.port = None
            await trio.sleep(POLL_S)

    async def _serve(self) -> None:
        output = Output(as_json=False, shows_text=lambda event, fields: event != "ready")
        async with trio.open_nursery() as nursery:
            self.port, self.problem = await nursery.start(serve_joins, self._venue, self._options, output), None
            close_at = trio.current_time() + LINGER_S
            while trio.current_time() < close_at:
                await trio.sleep(LINGER_S / 10)
                if self._expects_device():
                    close_at = trio.current_time() + LINGER_S
            nursery.cancel_scope.cancel()

    def _expects_device(self) -> bool:
        if read_hosted_state(self._venue / LEDGER_DIRECTORY) is HostedState.MOVING:
            return True
        return bool(unused_codes(open_authority(self._venue / AUTHORITY_DIRECTORY)))
