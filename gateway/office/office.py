"""The state of a running office: its event, and the background work that begins once the event exists."""

import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import trio

from gateway.office.acknowledged import AcknowledgedWarnings
from gateway.office.backup_status import overdue_reason
from gateway.office.child import STOP_S_MAX
from gateway.office.hosting import Hosting
from gateway.office.joining import JoinListener
from gateway.office.ledger_move import release_ledger
from gateway.office.rehearsal import Rehearsal
from gateway.office.replica import Loader
from gateway.office.roles import User
from gateway.office.sharing import Sharing
from gateway.office.sync import POLL_S, BackgroundSync
from gateway.office.team import Team
from mesh.errors import LocalError
from mesh.office.backup_remains import remove_remains
from mesh.office.hosted import REGISTER_NAME
from mesh.office.join_server import JoinServerOptions
from mesh.office.location import is_venue
from mesh.office.tickets.shop_list import ShopList
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.night.terms import DeviceState
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, ROOT_KEY_FILE
from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin
from mesh.shell.net.network import NetworkSettings
from mesh.shell.system.browser import record_page
from mesh.shell.system.lock import share_directory
from mesh.values import replace

START_S: Final = 30.0
"""Time for the office's own ledger and register to start and sync, before their silence deserves a warning."""
_STOP_S_MAX: Final = STOP_S_MAX + 1


class Office:
    # The server sets these before it answers a request.
    sharing: Sharing
    rehearsal: Rehearsal
    attach_services: Callable[[], Awaitable[None]]
    """Builds those two for the current directory. Call it in the server's event loop."""

    def __init__(
        self, venue: Path, network: NetworkSettings, joining: JoinServerOptions, ledger: str | None = None
    ) -> None:
        self.network = network
        self._join_options = replace(joining, release_ledger=release_ledger)
        self._ledger_address = ledger
        self._use_directory(venue)
        self.changed_at: dict[User, float] = {}
        """When each user last changed something. Their pages never show an older snapshot, but others do not wait."""
        self.claim_index: dict[bytes, bytes] = {}
        self.left_open: set[str] = set()
        """The rows that the organiser left open in the closing's preview. Payments do not ask about them again."""
        self.shop_lists: dict[str, tuple[ShopList | None, bytes]] = {}
        """The ticket shop's list that was last uploaded, by a random token, and its file if columns can be chosen."""
        self.is_open = False
        self._address: str | None = None
        self._opened_at = 0.0
        self._opening, self._stopping = threading.Lock(), threading.Event()
        self._resources = ExitStack()

    def _use_directory(self, venue: Path) -> None:
        """Build everything that depends on the directory. None of it runs before the event is opened."""
        self.venue = venue
        self.hosting = Hosting(venue, self.network)
        self.sync = BackgroundSync(venue, self.network, self._ledger_address, self.hosting.peers)
        self.joining = JoinListener(venue, self._join_options)
        self.acknowledged = AcknowledgedWarnings(venue)
        self.loader = Loader(venue, self.sync, self.acknowledged.forget_cleared)
        self.team = Team(venue)

    @property
    def is_restored(self) -> bool:
        """True until a restored or moved event has synced with a device."""
        return detect_origin(self.venue / AUTHORITY_DIRECTORY / ROOT_KEY_FILE) is AuthorityOrigin.COPY

    @property
    def is_starting(self) -> bool:
        return time.monotonic() - self._opened_at < START_S

    @property
    def silent_bars(self) -> int:
        """The number of open bars with an overdue update, whose latest sales may be missing from every page."""
        replica = self.loader.latest
        if replica is None:
            return 0
        expected = (bar for bar in replica.report.devices if not (self.is_starting and bar.name == REGISTER_NAME))
        return sum(bar.shown_state == DeviceState.SILENT for bar in expected)

    @property
    def open_cases(self) -> int:
        replica = self.loader.latest
        return 0 if replica is None else sum(not case.resolution for case in replica.report.cases)

    @property
    def overdue_backup(self) -> str | None:
        """Why a backup is needed now. A rehearsal never needs one."""
        return None if self.config and self.config.is_sample else overdue_reason(self.venue)

    @property
    def config(self) -> VenueConfig | None:
        """The configuration for headings and currency formats. It may lag, so base no decision on it."""
        replica = self.loader.latest
        return None if replica is None else replica.config

    def open_if_created(self) -> None:
        """Start the background work if the event exists. Raises `LocalError` if another office has it open."""
        with self._opening:
            if not self.is_open and is_venue(self.venue):
                self._open(self.venue)

    def switch_to(self, venue: Path) -> None:
        """Open an event elsewhere, instead of creating one. Raises `LocalError`, and then changes nothing."""
        with self._opening:
            if self.is_open:
                raise LocalError(f"this office has already opened the event in {self.venue}")
            self._open(venue)

    def _open(self, venue: Path) -> None:
        self._resources.enter_context(share_directory(venue / MANAGER_DIRECTORY, "'tapmesh office'"))
        remove_remains(venue)
        if venue != self.venue:
            self._use_directory(venue)
        self._resources.enter_context(self.sync.session.activated())
        self._start_thread(trio.run, self._run_until_stopped, self.sync.run)
        self._start_thread(trio.run, self._run_until_stopped, self.joining.run)
        self._start_thread(trio.run, self._run_until_stopped, self.hosting.run)
        self._start_thread(self.loader.run)
        self._resources.callback(self.loader.stop)
        self._opened_at = time.monotonic()
        self.is_open = True
        self._record_address()

    def set_address(self, address: str) -> None:
        """Let a repeated command find these pages, as soon as there is an event."""
        self._address = address
        self._record_address()

    def _record_address(self) -> None:
        if self.is_open and self._address:
            self._resources.enter_context(record_page(self.venue / MANAGER_DIRECTORY, self._address))

    def close(self) -> None:
        self._stopping.set()
        self._resources.close()

    def _start_thread(self, work: Callable[..., object], *arguments: object) -> None:
        thread = threading.Thread(target=work, args=arguments, daemon=True)
        thread.start()
        self._resources.callback(thread.join, _STOP_S_MAX)

    async def _run_until_stopped(self, work: Callable[[], Awaitable[object]]) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(work)
            while not self._stopping.is_set():  # noqa: ASYNC110  # The event belongs to another thread.
                await trio.sleep(POLL_S)
            nursery.cancel_scope.cancel()
