"""The exact totals of each register: those of `settlement takings`, for the entries that are stored here.

The running totals (:mod:`.views.sales.running_totals`) are used wherever they apply. The other entries are read.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.kinds import Kind
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.tap_body import decode_taps
from mesh.payments.entries.tap_validation import TapRejection, author_of, validate_taps
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.record import merge_heads
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.sales.log_order import money_logs_by_id
from mesh.payments.views.sales.running_totals import Run, Totals, add_up, net_refunds, read_movements


class LogTotals(NamedTuple):
    """The sums of a money log's entries in one night."""

    serial: int
    night: int
    settled: Totals
    unsettled: Totals
    carried: Totals
    """The part of `unsettled` that a phone has picked up."""


class MoneyLog(Struct, frozen=True):
    """A money log's runs, which all have totals and belong to one night each, and their sums."""

    log_id: bytes
    genesis: Genesis
    runs: Sequence[Run]
    nights: Sequence[LogTotals]


def read_registers(
    holdings: Holdings, unposted: Mapping[bytes, Mapping[bytes, int]], index: NightIndex, serial: int | None = None
) -> dict[int, list[MoneyLog]]:
    """Return the money logs of each register that has any, oldest first. The keys are serials, ordered by name.

    `unposted` has the taps to leave out (:class:`~.views.night.wristbands.WristbandFindings`). `serial` selects
    one register.
    """
    reader = _LogReader(holdings, unposted, index)
    return {
        device.serial: reader.read([log.log_id for log in money_logs_by_id(log_ids, holdings.geneses)])
        for device in holdings.views.devices.all()
        if serial in {None, device.serial} and (log_ids := holdings.views.closes.money_logs(device.serial))
    }


class _LogReader:
    def __init__(self, holdings: Holdings, unposted: Mapping[bytes, Mapping[bytes, int]], index: NightIndex) -> None:
        self._holdings, self._unposted, self._index = holdings, unposted, index
        self._cached = holdings.views.totals.runs()
        self._rejected: dict[bytes, list[int]] = {}
        for log_id, seq in holdings.views.cards.refused():
            self._rejected.setdefault(log_id, []).append(seq)
        self._nonces: dict[int, set[bytes]] = {}
        """The sales that each register has had so far. It may sign one again after a restore."""
        phones = holdings.views.carried.carrying(holdings.settled_seq)
        self._carried = merge_heads(head for phone in phones for head in phone.logs)

    def read(self, log_ids: Sequence[bytes]) -> list[MoneyLog]:
        """Read one register's logs together, because a restart may have come between a refund and its receipt."""
        logs = {log_id: self._read_runs(log_id) for log_id in log_ids}
        refunds = net_refunds(refund for runs in logs.values() for run in runs for refund in run.keys.refunds)
        return [self._sum_log(log_id, [_with_credits(run, refunds) for run in runs]) for log_id, runs in logs.items()]

    def _progress(self, log_id: bytes) -> tuple[int, int]:
        """Return the last seq that is settled, and the last that is settled or on a phone."""
        settled_seq = self._holdings.settled_seq(log_id)
        return settled_seq, self._carried.get(log_id, settled_seq)

    def _sum_log(self, log_id: bytes, runs: Sequence[Run]) -> MoneyLog:
        settled_seq, carried_seq = self._progress(log_id)
        by_night: defaultdict[int, list[Run]] = defaultdict(list)
        for run in runs:
            by_night[self._index.night_of(log_id, run.last_seq)].append(run)

        def totals(night: int, after_seq: int, last_seq: int) -> Totals:
            return add_up(run.totals for run in by_night[night] if after_seq < run.last_seq <= last_seq and run.totals)

        genesis = self._holdings.geneses[log_id]
        stages = (-1, settled_seq), (settled_seq, ENTRY_SEQ_MAX), (settled_seq, carried_seq)
        serial = genesis.certificate.serial
        nights = [LogTotals(serial, night, *(totals(night, *stage) for stage in stages)) for night in by_night]
        return MoneyLog(log_id, genesis, runs, nights)

    def _read_runs(self, log_id: bytes) -> list[Run]:
        """Return runs that cover a log once. Each is in one night, and is wholly settled, carried or neither."""
        boundaries = {*self._progress(log_id), *self._index.boundaries(log_id)}
        seen = self._nonces.setdefault(self._holdings.geneses[log_id].certificate.serial, set())
        is_forked = self._holdings.views.trust.contested_from(log_id) is not None
        invalid = {*self._unposted.get(log_id, {}).values(), *self._rejected.get(log_id, ())}
        runs, next_seq = list[Run](), 0
        for run in () if is_forked else self._cached.get(log_id, ()):
            first_seq, last_seq, totals, (nonces, _), _ = run
            if (
                totals is None
                or first_seq < next_seq
                or any(first_seq <= seq < last_seq for seq in boundaries)
                or (invalid and not invalid.isdisjoint(range(first_seq, last_seq + 1)))
            ):
                continue
            if next_seq < first_seq:
                runs += self._read_entries(log_id, next_seq, first_seq - 1, seen)
                next_seq = first_seq
            if seen.isdisjoint(nonces) and len(set(nonces)) == len(nonces):
                seen.update(nonces)
                runs.append(run)
                next_seq = last_seq + 1
        runs += self._read_entries(log_id, next_seq, ENTRY_SEQ_MAX, seen)
        return runs

    def _read_entries(self, log_id: bytes, first_seq: int, last_seq: int, seen: set[bytes]) -> Iterator[Run]:
        genesis, unposted = self._holdings.geneses[log_id], self._unposted.get(log_id, {})
        entries = posted_entries(self._holdings.batches(log_id, first_seq, last_seq), genesis, unposted)
        for seq, totals, keys, cash_count in read_movements(entries, genesis, self._holdings.views.root):
            if seen.isdisjoint(keys.nonces):
                seen.update(keys.nonces)
                yield Run(seq, seq, totals, keys, cash_count)


def _with_credits(run: Run, refunds: Mapping[bytes, int]) -> Run:
    """Fill in the credits of a run, given the net refunds of its whole register."""
    if run.totals is None or not run.keys.refunds:
        return run
    credits_minor = sum(amount_minor for tap_id, amount_minor in run.keys.refunds if refunds.get(tap_id, 0) > 0)
    return run._replace(totals=run.totals._replace(credits_minor=credits_minor))


def posted_entries(batches: Iterable[EntryBatch], genesis: Genesis, unposted: Collection[bytes]) -> Iterator[Fields]:
    """Yield each entry once, except for the taps that are invalid or not posted."""
    author, excluded = author_of(genesis.certificate), set(unposted)
    for batch in batches:
        taps = decode_taps([fields[BODY] for fields in batch.fields if fields[KIND] == Kind.TAP])
        results = iter(validate_taps(taps, author))
        for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
            is_rejected = fields[KIND] == Kind.TAP and isinstance(next(results), TapRejection)
            if not is_rejected and (prefix := entry_id[:HASH_PREFIX_BYTES]) not in excluded:
                excluded.add(prefix)
                yield fields
