"""Generates a festival: days of twelve hours, at the sales rate of the reference event, ending now.

The seed fixes who buys what, where and when. Keys are new each time, because the office's own code creates them.
"""

from collections.abc import Callable
from contextlib import closing
from random import Random
from typing import Final

import trio

from mesh.bench.authors import Author, Commit, OpenLog
from mesh.bench.festival.acknowledgements import Acknowledger
from mesh.bench.festival.heartbeats import Heartbeats
from mesh.bench.festival.journal import Journal
from mesh.bench.festival.layout import (
    REFERENCE_SALES,
    SAMPLE_COUNTS,
    DeviceName,
    FestivalDirectory,
    FestivalSize,
    Manifest,
    Sample,
)
from mesh.bench.festival.ledger import LedgerWriter
from mesh.bench.festival.stores import DeviceStores, save_tail
from mesh.bench.festival.trading import Trading, Wristband
from mesh.bench.festival.venue import Venue, create_festival_venue
from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import ACKNOWLEDGEMENT_KINDS
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.entries.end import end_bodies
from mesh.payments.entries.night import PREFIX_BYTES, CloseBody, serial_suffix
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.rules import RULES_LATEST, encode_rules
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from reader.chips.image import blank_image, save_image

SEED: Final = 1
OPEN_MS: Final = 12 * 3600 * 1000
DAY_MS: Final = 24 * 3600 * 1000
SALE_INTERVAL_MS: Final = 3 * OPEN_MS // REFERENCE_SALES
SALES_PER_DAY: Final = -(-REFERENCE_SALES // 3)
ABORT_SHARE: Final = 0.005
VOID_SHARE: Final = 0.005
VOUCHER_SHARE: Final = 0.01
CASH_SHARE: Final = 0.02
OFFLINE_SHARE: Final = 1 / 12
"""Lost readers are offline for this last part of the festival: three hours at the reference size."""
TAIL_ENTRIES: Final = SYSTEM_RUNTIME.checkpoint_entries
"""The worst case for a restart: the device was killed when its next checkpoint was due."""
_SALES_PER_FLUSH: Final = 20_000
_REPLICATING: Final = (DeviceName.BAR, DeviceName.FAR_BAR, DeviceName.GATEWAY)


def generate_festival(directory: FestivalDirectory, size: FestivalSize, report: Callable[[str], None]) -> None:
    """Create the directory, with the stores of two bars and a gateway, the ledger, and an empty spare reader."""
    rng = Random(SEED)
    directory.wristbands.mkdir(parents=True)
    venue = trio.run(create_festival_venue, directory, size.readers, rng)
    with closing(LedgerWriter(directory.device(DeviceName.SETTLEMENT), venue.root)) as ledger:
        bootstrap = directory.device(DeviceName.SPARE) / REPLICA_FILE
        with closing(BatchStore(bootstrap, Durability.PROCESS, read_only=True)) as store:
            ledger.add_store(store)
        directory.write_manifest(_Festival(directory, size, venue, ledger, rng).play(report))


def _opening_time_ms(sale: int) -> int:
    """Return the time of a sale, from the first day's opening."""
    day, sale_of_day = divmod(sale, SALES_PER_DAY)
    return day * DAY_MS + sale_of_day * SALE_INTERVAL_MS


class _Festival:
    def __init__(
        self, directory: FestivalDirectory, size: FestivalSize, venue: Venue, ledger: LedgerWriter, rng: Random
    ) -> None:
        self._directory, self._size, self._venue, self._ledger, self._rng = directory, size, venue, ledger, rng
        self._journal = Journal(rng, self._deliver)
        self._trading = Trading(venue, self._journal)
        self._gateway = venue.devices[DeviceName.GATEWAY]
        self._acknowledger = Acknowledger(
            self._journal, self._gateway, venue.devices[DeviceName.SETTLEMENT], ledger.epoch
        )
        self._stores = DeviceStores({venue.devices[name]: directory.device(name) for name in _REPLICATING})
        self._bars = [venue.devices[DeviceName.BAR], venue.devices[DeviceName.FAR_BAR], *venue.bars]
        self._registers = [*self._bars, *venue.tills]
        self._wristbands = [self._trading.blank_wristband() for _ in range(size.wristbands)]
        self._next_round_ms = 0.0
        self._heartbeats: Heartbeats | None = None
        """None while the devices are switched off."""
        self._closed_logs: dict[Author, list[KnownHead]] = {}
        """The heads of the money logs that each register has closed."""
        self._lost: list[Author] = []

    def play(self, report: Callable[[str], None]) -> Manifest:
        sales = self._size.sales
        opening_ms = unix_ms() - _opening_time_ms(sales)
        double_spends = self._rng.sample(range(sales), SAMPLE_COUNTS[Sample.DOUBLE_SPENT])
        sample_numbers = {sale: number for number, sale in enumerate(double_spends)}
        replacements = set(self._rng.sample(range(sales), self._size.replacements))
        for sale in range(sales):
            if sale and sale % SALES_PER_DAY == 0:
                self._close_day()
            self._advance_to(opening_ms + _opening_time_ms(sale))
            if sale % SALES_PER_DAY == 0:
                self._open_day(is_first=sale == 0)
            if sale in sample_numbers:
                self._spend_twice(sample_numbers[sale])
            if sale in replacements:
                self._replace_wristband()
            if sale == round(sales * (1 - OFFLINE_SHARE)):
                self._lose_readers()
            self._serve_guest(self._rng.choice(self._bars))
            if (sale + 1) % _SALES_PER_FLUSH == 0:
                self._stores.flush()
                self._ledger.flush()
                report(f"signed and settled {sale + 1:,} of {sales:,} sales")
        return self._finish()

    def _deliver(self, author: Author, log: OpenLog, commit: Commit) -> None:
        if author in self._lost:
            return
        self._stores.add(author, commit)
        self._ledger.add(commit)
        self._acknowledger.on_appended(log)

    def _advance_to(self, time_ms: int) -> None:
        self._journal.time_ms = time_ms
        if self._heartbeats is not None:
            self._heartbeats.write_due()
        if time_ms >= self._next_round_ms:
            self._next_round_ms = time_ms + 1000 * UPSTREAM_POLL_S
            self._acknowledger.run_round()

    def _open_day(self, *, is_first: bool) -> None:
        announcements = [(Kind.RULES, encode_rules(RULES_LATEST))] if is_first else []
        for register in self._registers:
            register.night = (register.night or 0) + 1
        for author in (*self._registers, self._gateway):
            author.restart()
            self._journal.commit(author, Lane.CONTROL, *announcements)
        for register in self._registers:
            self._trading.drawers.open(register)
        self._heartbeats = Heartbeats(self._journal, (*self._registers, self._gateway), self._lost)

    def _change_shift(self) -> None:
        for register in self._registers:
            self._trading.drawers.count(register)
            self._trading.drawers.open(register)
        self._acknowledger.drain()

    def _close_day(self) -> None:
        for author in self._registers:
            self._trading.drawers.count(author)
            self._close_register(author)
        self._heartbeats = None
        self._acknowledger.drain()

    def _close_register(self, author: Author) -> None:
        """Sign what the `close` command does."""
        assert author.money_log is not None, "it has just counted its drawer"
        seen = b"".join(
            serial_suffix(other.certificate.serial) + other.money_log.log_id[:PREFIX_BYTES]
            for other in self._closed_logs
            if other not in (author, *self._lost) and other.money_log is not None
        )
        heads = self._closed_logs.setdefault(author, [])
        heads.append(author.money_log.head)
        close = CloseBody(is_final=True, money=tuple(heads), was_selling=True, seen=seen)
        (end,) = end_bodies(heads[-1], ())
        mark = Kind.NIGHT_MARK, NightMark(NightEvent.CLOSED, author.night or 1).encode()
        self._journal.commit(author, Lane.CONTROL, mark, (Kind.CLOSE, close.encode()), (Kind.END, end.encode()))

    def _serve_guest(self, bar: Author) -> None:
        trading, rng = self._trading, self._rng
        if rng.random() < VOUCHER_SHARE:
            trading.sell_for_voucher(bar)
            return
        if rng.random() < CASH_SHARE:
            trading.sell_for_cash(bar)
            return
        guest = rng.randrange(len(self._wristbands))
        wristband = trading.fund(self._wristbands[guest])
        if rng.random() < ABORT_SHARE:
            trading.abort_tap(bar, wristband)
        sell = trading.sell_and_void if rng.random() < VOID_SHARE else trading.sell
        self._wristbands[guest] = sell(bar, wristband)

    def _replace_wristband(self) -> None:
        guest = self._rng.randrange(len(self._wristbands))
        lost = self._trading.fund(self._wristbands[guest])
        self._wristbands[guest] = self._trading.replace_wristband(lost)

    def _lose_readers(self) -> None:
        """Let some bars go on selling in new logs, which nobody receives."""
        self._lost += self._venue.bars[: self._size.lost_readers]
        for bar in self._lost:
            bar.restart()

    def _spend_twice(self, number: int) -> None:
        spent = self._trading.spend_twice(self._rng.sample(self._venue.bars, 2), self._new_guest())
        self._save(Sample.DOUBLE_SPENT, number, spent)

    def _new_guest(self) -> Wristband:
        return self._trading.fund(self._trading.blank_wristband())

    def _save_new_guests(self, sample: Sample) -> list[Wristband]:
        wristbands = [self._new_guest() for _ in range(SAMPLE_COUNTS[sample])]
        for number, wristband in enumerate(wristbands):
            self._save(sample, number, wristband)
        return wristbands

    def _save(self, sample: Sample, number: int, wristband: Wristband) -> None:
        image = blank_image(wristband.serial).programmed(0, wristband.sealed)
        save_image(self._directory.wristband(sample, number), image)

    def _finish(self) -> Manifest:
        self._save_new_guests(Sample.VALID)
        originals = self._save_new_guests(Sample.STALE)
        if self._size.has_ended:
            self._close_day()
        else:
            self._change_shift()
        self._stores.finish()
        self._ledger.finish(self._acknowledger.logs.values())
        tail = [] if self._size.has_ended else self._sell_tail(originals)
        save_tail(self._directory.tail, tail)
        journal = self._journal
        return Manifest(
            entries={kind.name: count for kind, count in journal.entries.most_common()},
            entry_bytes={kind.name: size for kind, size in journal.entry_bytes.most_common()},
            acknowledgement_bytes=sum(journal.entry_bytes[kind] for kind in ACKNOWLEDGEMENT_KINDS),
            tail_entries=sum(len(commit.entries) for commit in tail),
            sales_minor=self._trading.sales_minor,
            all_sales_minor=self._trading.drawers.receipts_minor,
            lost_readers=[bar.certificate.name for bar in self._lost],
        )

    def _sell_tail(self, originals: list[Wristband]) -> list[Commit]:
        """Return unsettled sales of other bars, which expose the stale copies."""
        tail: list[Commit] = []
        self._journal.on_commit = lambda author, log, commit: tail.append(commit)
        before = self._journal.entries.total()
        for wristband in originals:
            self._trading.sell(self._rng.choice(self._venue.bars), wristband)
        while self._journal.entries.total() < before + TAIL_ENTRIES:
            self._serve_guest(self._rng.choice(self._venue.bars))
        return tail
