"""The sales that were made after a stock count. Only they reduce it, whenever they arrive.

A count has a mark for each register: the last entry that the office held, and what the register's clock showed then.

1. A sale up to the marked entry is before the count, whatever its date.
2. So are the next ones, for as long as they are dated before the count by the register's own clock.
3. Every further sale is after it, whatever its date. A clock that jumps back proves nothing, so it also ends step 2.
4. A register without a mark, such as a spare that was enrolled later, made all its sales after the count.

A bar whose clock is an hour fast sells 30 beers offline, staff count 70 at noon, and it sells 10 more. Its mark says
13:00, so 60 are left once it has synced. A refund or a returned cup moves stock when it is made, like a sale.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis
from mesh.core.device_name import folded_name
from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.payments.entries.sale import SALE
from mesh.payments.entries.stock import StockKey
from mesh.payments.entries.stock_count import DeviceMark
from mesh.payments.views.lists.stock import StockPlaces
from mesh.payments.views.sales.log_order import money_logs

_CLOCK_STEP_MS_MAX: Final = 5 * 60_000
"""A board without a battery clock restarts slightly behind its last entry."""
_UNMARKED: Final = DeviceMark(now_ms=0)


class HeldLog(NamedTuple):
    log_id: bytes
    genesis: Genesis
    last_seq: int
    is_forked: bool = False


type LogReader = Callable[[HeldLog, int], Iterable[Entry]]
"""Returns a log's entries from a seq up to its `last_seq`. It may leave out all but the sales."""


class _Tally:
    """One register's sales after one mark, as far as they have been read."""

    def __init__(self, mark: DeviceMark) -> None:
        self.sold: defaultdict[bytes, Counter[int]] = defaultdict(Counter)
        """Net quantities by log id and product."""
        self._mark, self._last_ms, self._is_after = mark, mark.last_ms, False
        self._read: Sequence[HeldLog] = ()
        self._nonces: set[bytes] = set()

    def can_continue(self, logs: Sequence[HeldLog]) -> bool:
        """Return False if entries may have arrived that precede some that were read."""
        *closed, newest = self._read
        return (
            list(logs[: len(closed)]) == closed
            and [log.log_id for log in logs[len(closed) : len(self._read)]] == [newest.log_id]
            and not any(log.is_forked for log in logs)
        )

    def read(self, logs: Sequence[HeldLog], read_log: LogReader, root: VenueRoot) -> None:
        first_seqs = {log.log_id: log.last_seq + 1 for log in self._read}
        marked = next((index for index, log in enumerate(logs) if log.log_id == self._mark.log_id), 0)
        for log in logs[marked:]:
            first_seq = max(first_seqs.get(log.log_id, 1), self._mark.seq + 1 if log.log_id == self._mark.log_id else 1)
            for entry in read_log(log, first_seq) if first_seq <= log.last_seq else ():
                if entry.kind == Kind.SALE:
                    with suppress(PeerError):
                        self._add(entry, log.genesis, root)
        self._read = logs

    def _add(self, entry: Entry, genesis: Genesis, root: VenueRoot) -> None:
        sale = SALE.read_valid(entry.body, genesis, root)
        if sale.nonce in self._nonces:
            return
        self._nonces.add(sale.nonce)
        if not self._last_ms - _CLOCK_STEP_MS_MAX <= entry.time_ms < self._mark.now_ms:
            self._is_after = True
        self._last_ms = entry.time_ms
        for line in sale.order.lines if self._is_after else ():
            self.sold[entry.log_id][line.product] += line.quantity


class SalesSinceCounts:
    """Keeps its tallies between calls, so that each reads only the new entries."""

    def __init__(self, root: VenueRoot) -> None:
        self._root = root
        self._tallies: dict[tuple[int, DeviceMark], _Tally] = {}

    def sold(
        self, places: StockPlaces, keys: Collection[StockKey], logs: Iterable[HeldLog], read_log: LogReader
    ) -> Counter[StockKey]:
        """Return the net quantity that has left each of these stocks since its last count, or ever if it has none."""
        logs_by_serial, keys_by_name = defaultdict[int, list[HeldLog]](list), defaultdict[str, set[StockKey]](set)
        for log in logs:
            logs_by_serial[log.genesis.certificate.serial].append(log)
        for key in keys:
            for name, _ in places.sources(key):
                keys_by_name[name].add(key)
        sold = Counter[StockKey]()
        for serial, held in logs_by_serial.items():
            name = folded_name(held[0].genesis.certificate.name)
            marks = {key: _mark_of(places, key, serial) for key in keys_by_name[name]}
            ordered = money_logs(held) if marks else []
            for mark in set(marks.values()) if ordered else ():
                tally = self._update(serial, mark, ordered, read_log)
                for log in ordered:
                    bar = places.bars.stated(log.genesis)
                    for product, quantity in tally.sold[log.log_id].items():
                        if marks.get(key := places.key(name, bar, product)) == mark:
                            sold[key] += quantity
        current = {item for count in set(places.counts.values()) for item in count.marks.items()}
        self._tallies = {key: tally for key, tally in self._tallies.items() if key in current or key[1] == _UNMARKED}
        return sold

    def _update(self, serial: int, mark: DeviceMark, logs: Sequence[HeldLog], read_log: LogReader) -> _Tally:
        tally = self._tallies.pop((serial, mark), None)  # If reading fails, its half-done work is not kept.
        if tally is None or not tally.can_continue(logs):
            tally = _Tally(mark)
        tally.read(logs, read_log, self._root)
        self._tallies[serial, mark] = tally
        return tally


def _mark_of(places: StockPlaces, key: StockKey, serial: int) -> DeviceMark:
    count = places.counts.get(key)
    return _UNMARKED if count is None else count.marks.get(serial, _UNMARKED)
