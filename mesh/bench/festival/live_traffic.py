"""The entries that a running reader receives from the rest of the venue, signed in advance with their arrival times."""

from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import Final, NamedTuple

from mesh.bench.authors import Author, Commit, OpenLog
from mesh.bench.festival.acknowledgements import Acknowledger
from mesh.bench.festival.heartbeats import Heartbeats
from mesh.bench.festival.journal import Journal
from mesh.bench.festival.layout import DeviceName, FestivalDirectory
from mesh.bench.festival.trading import Trading, Wristband
from mesh.bench.festival.venue import Venue, enrol_new_registers
from mesh.core.entry import decode_entry
from mesh.limits import ACK_BATCH_INTERVAL_S
from mesh.payments.device.heartbeat_schedule import VENUE_INTERVAL_S, steady_interval_s
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.running.device import Device, open_device
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability

AVERAGE_SALES_PER_S: Final = 3
PEAK_SALES_PER_S: Final = 100
_SEED: Final = 2


class Phase(NamedTuple):
    sales_per_s: int
    seconds: float

    @property
    def sales(self) -> int:
        return round(self.sales_per_s * self.seconds)


class Arrival(NamedTuple):
    """A commit, and its time in seconds from the start of its phase."""

    at_s: float
    commit: Commit


@dataclass(frozen=True, slots=True)
class LiveTraffic:
    """`history` opens every log and precedes the measurement. `phases` has the arrivals of each phase, in order."""

    history: list[Commit]
    phases: list[list[Arrival]]
    log_keys: dict[bytes, bytes]
    """The authors' public keys, by log id."""


async def sign_live_traffic(directory: FestivalDirectory, readers: int, phases: Sequence[Phase]) -> LiveTraffic:
    """Continue the festival at other registers, with the wristbands that the stopped bar knows."""
    bar, rng = directory.device(DeviceName.BAR), Random(_SEED)
    async with open_device(bar) as device:
        venue = enrol_new_registers(directory, device, readers, rng)
        (epoch,) = device.views.receipts.live_epochs(venue.devices[DeviceName.SETTLEMENT].certificate)
        with closing(BatchStore(bar / REPLICA_FILE, Durability.PROCESS, read_only=True)) as store:
            script = _Script(venue, _Guests(device, store, rng), epoch, rng, device.surroundings.unix_ms())
            return LiveTraffic(script.open_logs(), list(map(script.play, phases)), script.log_keys)


class _Guests:
    """The festival's wristbands. Each is read from the bar's store when it is first chosen."""

    def __init__(self, device: Device, store: BatchStore, rng: Random) -> None:
        self._view, self._store, self._rng = device.cards, store, rng
        self._replicated = {log.log_id for log in store.logs()}
        self._ids = sorted(self._view.cards())
        self._states: dict[bytes, Wristband] = {}

    def serve(self, tap: Callable[[Wristband], Wristband]) -> None:
        """Pass a random wristband to `tap`, which returns its new state."""
        while True:
            card = self._rng.choice(self._ids)
            if (wristband := self._states.get(card) or self._read(card)) is not None:
                self._states[card] = tap(wristband)
                return

    def _read(self, card: bytes) -> Wristband | None:
        """Return None if the wristband is double-spent, was last used at this bar, or is an unused sample."""
        taps = self._view.taps(card)
        if len(taps) < 2 or self._view.conflicts(card):
            return None
        newest, _ = max(taps, key=lambda tap: decode_record(tap[1][:RECORD_BYTES]).seq)
        ref = self._view.ref(card, newest)
        if ref.log_id not in self._replicated:
            return None
        (entry,) = self._store.read_at(ref.log_id, ref.seq)
        sealed = decode_tap(decode_entry(entry).body).written
        record = decode_record(sealed[:RECORD_BYTES])
        return Wristband(b"", card, record.seq, record.balance, sealed)


class _Script:
    """Sales arrive at random. Heartbeats and acknowledgements have the rates of a venue that has been open a while."""

    def __init__(self, venue: Venue, guests: _Guests, epoch: bytes, rng: Random, now_ms: int) -> None:
        self._venue, self._guests, self._rng = venue, guests, rng
        gateway = venue.devices[DeviceName.GATEWAY]
        self._devices = (*venue.bars, *venue.tills, gateway)
        self._heartbeat_interval_s = steady_interval_s(len(self._devices))
        self._history = Phase(AVERAGE_SALES_PER_S, VENUE_INTERVAL_S * len(self._devices))
        self._journal = Journal(rng, self._on_commit)
        self._journal.time_ms = self._phase_start_ms = now_ms - round(1000 * self._history.seconds)
        self._trading = Trading(venue, self._journal)
        self._acknowledger = Acknowledger(self._journal, gateway, venue.devices[DeviceName.SETTLEMENT], epoch)
        self._heartbeats = Heartbeats(self._journal, self._devices)
        self._heartbeat_count = count()
        self._arrivals: list[Arrival] = []
        self.log_keys: dict[bytes, bytes] = {}

    def open_logs(self) -> list[Commit]:
        """Open the drawers, and trade until every device has written a heartbeat."""
        for register in (*self._venue.bars, *self._venue.tills):
            self._trading.drawers.open(register)
        return [arrival.commit for arrival in self.play(self._history)]

    def play(self, phase: Phase) -> list[Arrival]:
        start_ms = self._phase_start_ms
        end_ms = start_ms + round(1000 * phase.seconds)
        steps = [(self._rng.randrange(start_ms, end_ms), self._sell) for _ in range(phase.sales)]
        for interval_s, step in ((VENUE_INTERVAL_S, self._beat), (ACK_BATCH_INTERVAL_S, self._acknowledger.run_round)):
            interval_ms = round(1000 * interval_s)
            steps += [(at_ms, step) for at_ms in range(start_ms + -start_ms % interval_ms, end_ms, interval_ms)]
        for self._journal.time_ms, step in sorted(steps, key=lambda timed: timed[0]):
            step()
        arrivals, self._arrivals, self._phase_start_ms = self._arrivals, [], end_ms
        return arrivals

    def _sell(self) -> None:
        bar, trading = self._rng.choice(self._venue.bars), self._trading
        self._guests.serve(lambda wristband: trading.sell(bar, trading.fund(wristband)))

    def _beat(self) -> None:
        self._heartbeats.write(next(self._heartbeat_count) % len(self._devices), self._heartbeat_interval_s)

    def _on_commit(self, author: Author, log: OpenLog, commit: Commit) -> None:
        self.log_keys[log.log_id] = author.certificate.log_key
        self._acknowledger.on_appended(log)
        self._arrivals.append(Arrival((self._journal.time_ms - self._phase_start_ms) / 1000, commit))
