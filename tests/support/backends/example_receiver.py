"""A device with recorded sales, and the example receiver from docs/administration/backends.md running on loopback."""

import json
import os
import re
import signal
import socket
import sqlite3
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any, Final

import trio

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.testing.virtual.authority import VenueAuthority
from tests.support.deadline import DEADLINE_S
from tests.support.factory import Wristband
from tests.support.network.openapi import check_webhook
from tests.support.paths import TREE
from tests.support.processes.nodes import Enrolled
from tests.support.rules import make_config

PAGE: Final = TREE / "docs/administration/backends.md"
_RECORDER: Final = Path(__file__).with_name("request_recorder.py")
BAR: Final = 'Bar "À côté" 東京 😀'
"""A name with quotes and non-ASCII characters."""


class Bar(Enrolled):
    """A device with all the roles needed to sell and forward on its own."""

    def __init__(self, venue: VenueAuthority, directory: Path, name: str = BAR) -> None:
        super().__init__(venue, directory, name, Role.READER, Role.TILL, Role.GATEWAY, Role.MANAGER)
        self.venue = venue
        self.expected: Counter[str] = Counter()
        """The expected total of each backend account."""

    def open_event(self, **settings: Any) -> None:
        """Publish the venue configuration."""
        fields = make_config(event=b"2031", **settings)

        async def work() -> None:
            async with open_device(self.directory) as device:
                log_id = await device.open_lane(Lane.CONTROL)
                await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, make_initial_change(log_id, fields))

        trio.run(work)

    def sell(self, bands: int, sales: int) -> None:
        """Issue `bands` wristbands with 100.00 each, charge each 1.00 `sales` times, and void its last sale."""
        taps: list[TapBody] = []
        for _ in range(bands):
            band = Wristband(self.venue, int.from_bytes(os.urandom(4)))
            taps.append(self._tap(band, Operation.ISSUE, 10_000))
            sold = [self._tap(band, Operation.SALE, 100) for _ in range(sales)]
            taps += [*sold, self._tap(band, Operation.VOID, 100, about=sold[-1].tap_id)]
        self.append(*((Kind.TAP, tap.encode()) for tap in taps))
        self.expected += Counter(cash=10_000 * bands, sales=100 * bands * (sales - 1))

    def _tap(self, band: Wristband, operation: Operation, amount_minor: int, *, about: bytes = b"") -> TapBody:
        body = band.propose(self.device, operation, amount_minor, about=about)
        band.sealed = body.written
        return body


def receiver_of_the_page() -> str:
    (program,) = re.findall(r"^```python\n(.*?)^```", PAGE.read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE)
    assert isinstance(program, str)
    return program


@contextmanager
def reserved_port() -> Iterator[int]:
    """Reserve a loopback port that refuses connections, and release it after the block."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port: int = reserved.getsockname()[1]
        yield port


class Shop:
    """The example receiver as a process. Acknowledged taps survive a kill and restart."""

    def __init__(self, directory: Path, secret: str, inside: Sequence[str] = ()) -> None:
        """`inside` is put before its command: a network namespace, for example."""
        self._directory, self._inside = directory, inside
        self._until_open = ExitStack()
        self.port = self._until_open.enter_context(reserved_port())
        self._environment = {**os.environ, "TAPS_SECRET": secret, "PORT": str(self.port)}
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"json+http://127.0.0.1:{self.port}/taps"

    def open(self) -> None:
        """From here on somebody answers."""
        self._until_open.close()
        self._process = subprocess.Popen(
            [*self._inside, sys.executable, "-P", _RECORDER, receiver_of_the_page()],
            cwd=self._directory,
            env=self._environment,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def kill(self) -> None:
        self._until_open.close()
        if self._process is not None:
            self._process.send_signal(signal.SIGKILL)
            self._process.wait(DEADLINE_S)

    def requests(self) -> list[tuple[dict[str, str], bytes]]:
        """Return the headers and body of each distinct request received."""
        recorded = (json.loads(path.read_bytes()) for path in self._directory.glob("requests/*"))
        return [(headers, body.encode()) for headers, body in recorded]

    def accounts(self) -> Counter[str]:
        """What each account comes to."""
        return Counter(dict(self.select("SELECT account, SUM(amount) FROM tap GROUP BY account")))

    def sales(self) -> list[dict[str, Any]]:
        return [json.loads(sale) for (sale,) in self.select("SELECT json FROM sale")]

    def sums_of_the_page(self) -> list[dict[str, int]]:
        """What each query of its section on sums comes to."""
        (queries,) = re.findall(r"^## Sums\n\n```sql\n(.*?)^```", PAGE.read_text("utf-8"), re.DOTALL | re.MULTILINE)
        return [dict(self.select(query)) for query in re.sub("--.*", "", queries).split(";") if query.strip()]

    def select(self, query: str) -> Sequence[Any]:
        with closing(sqlite3.connect(self._directory / "taps.db")) as store:
            return store.execute(query).fetchall()


@contextmanager
def shop(directory: Path, secret: str, inside: Sequence[str] = ()) -> Iterator[Shop]:
    """Yield a receiver that has not been started, and kill it afterwards. Its requests must match the description."""
    made = Shop(directory, secret, inside)
    try:
        yield made
    finally:
        made.kill()
    for request in made.requests():
        check_webhook(*request)
