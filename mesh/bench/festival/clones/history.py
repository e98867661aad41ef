"""Generates what precedes the measurements: every wristband is issued, and then the far zones have no contact.

Those hours pass in simulated time. The real ledger posts the sales and publishes their standing updates. Those,
acknowledgements and heartbeats follow their real schedules, so the backlog has the entries of a real one.
"""

import shutil
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Final

import trio

from gateway.settlement.standings import StandingPublisher
from mesh.bench.authors import Commit, write_commits
from mesh.bench.festival.acknowledgements import Acknowledger
from mesh.bench.festival.clones.crowd import Crowd
from mesh.bench.festival.layout import MAIN_ZONE, REFERENCE_SALES, FestivalDirectory, FestivalSize
from mesh.bench.festival.ledger import LedgerWriter
from mesh.bench.festival.live_traffic import AVERAGE_SALES_PER_S
from mesh.bench.festival.programs import open_programs
from mesh.bench.festival.stores import DeviceStores
from mesh.bench.festival.trading import Wristband
from mesh.bench.festival.venue import CONFIG, Placement, Venue, create_festival_venue
from mesh.core.chain import parse_genesis
from mesh.core.kinds import Lane, Role
from mesh.core.log_flags import is_standings_log
from mesh.demo.event import ANY_PORT, LOOPBACK
from mesh.limits import AMOUNT_MINOR_MAX, STANDINGS_INTERVAL_S
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.shell.identity.signers import LogSigner
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.clock import unix_ms
from mesh.values import replace

SERVER: Final = "server"
CARRIER: Final = "carrier"
"""The gateway whose key uploads the crowd's sales."""
BARS: Final = tuple(f"bar-{number}" for number in range(1, 11))
"""Each is alone in a zone of the same name."""
CEILING_MINOR: Final = 2500
"""Above any generated order, and low enough that a guest can afford one that needs an online check."""
_ADMISSION_S: Final = 3600
_CUT_OFF_S: Final = 3 * 3600
_SEED: Final = 4
_DEVICES: Final = {
    SERVER: Placement({Role.GATEWAY, Role.SETTLEMENT}),
    CARRIER: Placement({Role.GATEWAY}),
    **{bar: Placement({Role.READER}, zone=bar) for bar in BARS},
}


@dataclass(frozen=True, slots=True)
class History:
    """The stopped devices, and the crowd that can continue their festival. The bars' stores are still empty."""

    directory: FestivalDirectory
    crowd: Crowd
    commits: list[tuple[Lane, Commit]]
    commits_before_cut: int
    server_logs: set[bytes]
    """The logs with the acknowledgements and the standing updates."""
    copies: list[Wristband]
    """One for each sale that the far zones have missed, oldest first."""

    def copy_to(self, path: Path) -> FestivalDirectory:
        for name in _DEVICES:
            shutil.copytree(self.directory.device(name), path / name, ignore=shutil.ignore_patterns("*.sock"))
        return FestivalDirectory(path)

    def fill_store(self, bar: Path, *, is_metered: bool, was_cut_off: bool) -> None:
        """Give a bar what it had received by its last contact."""
        received = self.commits[: self.commits_before_cut] if was_cut_off else self.commits
        lanes = {Lane.CONTROL} if is_metered else set(Lane)
        write_commits(bar / REPLICA_FILE, (commit for lane, commit in received if lane in lanes))

    def fill_store_without_ledger(self, bar: Path) -> None:
        """Give a bar of the main site what it would have if the server had stopped when the far zones lost contact."""
        self.fill_store(bar, is_metered=False, was_cut_off=True)
        later = (commit for _, commit in self.commits[self.commits_before_cut :])
        write_commits(bar / REPLICA_FILE, (commit for commit in later if commit.log_id not in self.server_logs))


def generate_history(directory: FestivalDirectory, size: FestivalSize, https_port: int) -> History:
    """Create the directory. A smaller festival has fewer wristbands, and shorter times at the same rates."""
    config = replace(
        CONFIG,
        zones=tuple(sorted((MAIN_ZONE, *BARS))),
        limits=ConfiguredLimits(offline_ceiling_minor=CEILING_MINOR, till_top_ups_cap_minor=AMOUNT_MINOR_MAX),
        phone_uplink=f"https://{LOOPBACK}:{https_port}/phones/",
    )
    rng = Random(_SEED)
    directory.path.mkdir()
    venue = trio.run(create_festival_venue, directory, size.readers, rng, _DEVICES, config)
    with closing(LedgerWriter(directory.device(SERVER), venue.root)) as ledger:
        with closing(BatchStore(directory.device(CARRIER) / REPLICA_FILE, Durability.PROCESS, read_only=True)) as store:
            ledger.add_store(store)
        history = _Evening(directory, size, venue, ledger, rng).play()
    trio.run(_build_checkpoints, directory)
    return history


async def _build_checkpoints(directory: FestivalDirectory) -> None:
    async with open_programs(directory) as programs:
        server = await programs.server(SERVER, "--phone-uplink-listen", ANY_PORT)
        await server.first("ready")
        await server.until_idle()  # Its gateway fetches the standing updates from its ledger.
        await server.quit()


class _Evening:
    def __init__(
        self, directory: FestivalDirectory, size: FestivalSize, venue: Venue, ledger: LedgerWriter, rng: Random
    ) -> None:
        self._directory, self._size, self._ledger = directory, size, ledger
        scale = size.sales / REFERENCE_SALES
        self._admission_s, self._cut_off_s = round(scale * _ADMISSION_S), round(scale * _CUT_OFF_S)
        self._crowd = Crowd(venue, rng, unix_ms() - 1000 * (self._admission_s + self._cut_off_s))
        server = venue.devices[SERVER]
        self._acknowledger = Acknowledger(self._crowd.journal, server, server, ledger.epoch)
        self._stores = DeviceStores({server: directory.device(SERVER)})
        self._publisher = StandingPublisher(ledger.ledger, server.certificate, LogSigner(server.key), rng.randbytes)
        self._collected = Counter[bytes]()
        """The number of entries in `_commits`, by standings log."""
        self._commits: list[tuple[Lane, Commit]] = []
        self._server, self._server_logs = server, set[bytes]()

    def play(self) -> History:
        crowd, copies = self._crowd, list[Wristband]()
        self._spread(crowd.admit_guest, self._size.wristbands, self._admission_s)
        commits_before_cut = len(self._commits)
        self._spread(lambda: copies.append(crowd.sell()), AVERAGE_SALES_PER_S * self._cut_off_s, self._cut_off_s)
        self._stores.finish()
        self._ledger.finish(self._acknowledger.logs.values())
        server_logs = {*self._server_logs, *self._collected}
        return History(self._directory, crowd, self._commits, commits_before_cut, server_logs, copies)

    def _spread(self, action: Callable[[], None], times: int, seconds: int) -> None:
        """Repeat an action evenly over simulated time."""
        for second in range(seconds):
            self._crowd.advance_to(self._crowd.journal.time_ms + 1000)
            for _ in range(times * second // seconds, times * (second + 1) // seconds):
                action()
            self._deliver()
            self._acknowledger.run_round()
            self._deliver()
            if (seconds - 1 - second) % STANDINGS_INTERVAL_S == 0:
                self._publish_standings()
        self._collect_standings()

    def _publish_standings(self) -> None:
        self._ledger.flush()
        while self._publisher.prepare():
            pass
        self._publisher.publish(self._crowd.journal.time_ms)

    def _collect_standings(self) -> None:
        """Add the new updates to `_commits`. The publisher writes only to the ledger."""
        ledger = self._ledger.ledger
        for chain in ledger.chains():
            if is_standings_log(parse_genesis(chain.entries[0], ledger.root)):
                for seq in range(self._collected[chain.log_id], len(chain.entries)):
                    self._commits.append((Lane.CONTROL, Commit(chain.log_id, seq, [chain.entries[seq]])))
                self._collected[chain.log_id] = len(chain.entries)

    def _deliver(self) -> None:
        for author, log, commit in self._crowd.take_signed():
            self._commits.append((log.lane, commit))
            if author is self._server:
                self._server_logs.add(commit.log_id)
            self._stores.add(author, commit)
            self._ledger.add(commit)
            self._acknowledger.on_appended(log)
