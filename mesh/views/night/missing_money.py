"""Lower bounds for the money in entries that are not stored here. There are two kinds of evidence.

* A stored tap read a wristband record that no stored tap wrote (:mod:`mesh.views.wristbands.gaps`). The record names
  its writer. If the record before it is unknown too, other devices may have made the earlier writes.
* The ledger has acknowledged more of a log than is stored here, with the sum of its sales.

Both can describe the same taps, so they are not added. A record that only a reissue names is a till's unsigned claim,
so it is reported apart from these, and holds no night open.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING
from mesh.entries.end import UnfinishedTap
from mesh.entries.transaction import MOVED_AWAY
from mesh.entries.wristband_record import PACKED_VERSION, RECORD_BYTES, decode_record, is_writer, key_id
from mesh.views.device_views import DeviceViews
from mesh.views.night.holdings import Holdings
from mesh.views.night.registers import MoneyLog
from mesh.views.night.scope import NightIndex
from mesh.views.night.wristbands import TapReader
from mesh.views.wristbands.gaps import KnownRecord, balance_fall, gap_ending_at, known_record
from mesh.views.wristbands.missing_writes import missing_records, unexplained_reads

WRISTBANDS_MAX: Final = 1000
"""The most wristbands whose gaps are examined. Each takes a signature check, and fewer still give a lower bound."""


@dataclass(slots=True)
class MissingMoney:
    """The evidence about one device."""

    debits_minor: int = 0
    credits_minor: int = 0
    """Both are sums of single writes of this device."""
    shared_debits_minor: int = 0
    shared_credits_minor: int = 0
    """Both are sums of several consecutive writes, of which this device made at least the last."""
    settled: dict[bytes, int] = field(default_factory=dict)
    """The sales less voids that the ledger has acknowledged, by log id."""
    witnesses: list[tuple[bytes, int]] = field(default_factory=list)
    """The log id and seq of each stored tap that read one of those writes."""

    @property
    def settled_minor(self) -> int:
        return sum(self.settled.values())

    @property
    def at_least_minor(self) -> int:
        return max(self.debits_minor + self.credits_minor, abs(self.settled_minor))

    @property
    def has_any(self) -> bool:
        return bool(self.at_least_minor or self.shared_debits_minor or self.shared_credits_minor)


class _MissingWrites(NamedTuple):
    writer: DeviceCertificate
    witness: tuple[bytes, int]
    is_single: bool
    debits_minor: int
    credits_minor: int


def find_missing_money(
    holdings: Holdings, reader: TapReader, cards: list[bytes], logs: Mapping[bytes, MoneyLog]
) -> defaultdict[int | None, MissingMoney]:
    """Return the evidence by device serial; None stands for the authors of unknown logs. `cards` may have gaps."""
    missing = find_missing_on_wristbands(holdings, reader, cards)
    for serial, log_id, amount_minor in _settled_elsewhere(holdings, logs):
        missing[serial].settled[log_id] = amount_minor
    return missing


def find_missing_on_wristbands(
    holdings: Holdings, reader: TapReader, cards: list[bytes]
) -> defaultdict[int | None, MissingMoney]:
    """Like :func:`find_missing_money`, but without the evidence of the ledger's acknowledgements."""
    missing: defaultdict[int | None, MissingMoney] = defaultdict(MissingMoney)
    unfinished = _unfinished_amounts(holdings.views)
    writers = _Writers(holdings)
    for card in sorted(cards)[:WRISTBANDS_MAX]:
        for writer, witness, is_single, debits_minor, credits_minor in _missing_writes(holdings, reader, writers, card):
            found = missing[writer.serial]
            if is_single and (writer.serial, card, debits_minor + credits_minor) in unfinished:  # It has no entry.
                continue
            found.witnesses.append(witness)
            if is_single:
                found.debits_minor += debits_minor
                found.credits_minor += credits_minor
            else:
                found.shared_debits_minor += debits_minor
                found.shared_credits_minor += credits_minor
    return missing


def find_missing_before_reissues(holdings: Holdings, reader: TapReader, cards: list[bytes]) -> Counter[str]:
    """Return the amounts that only the reissues of these wristbands show, by the name of the last writer."""
    amounts, writers = Counter[str](), _Writers(holdings)
    unfinished = _unfinished_amounts(holdings.views)
    for card in cards:
        taps = holdings.views.cards.taps(card)
        transactions = tuple(txn for txn, _ in taps)
        missing = missing_records(transactions, reader.record_consumed)
        records = {consumed: reader.record_consumed(txn) for consumed, txn in missing.items()}
        known = {*map(_known, records.values()), *(_known(data) for txn, data in taps if txn.operation != MOVED_AWAY)}
        # The gap that ends at a record which a tap read may include any earlier write.
        read = (records[txn.consumed] for txn in unexplained_reads(transactions) if txn.consumed in records)
        read_seq = max((_known(data).seq for data in read), default=0)
        for consumed, data in records.items():
            record, writer = _known(data), writers.named_in(data)
            if record.seq <= read_seq or writer is None or writer.log_key in holdings.views.cards.given_up_by(consumed):
                continue
            is_single, debits_minor, credits_minor = _amounts(record, known)
            if not is_single or (writer.serial, card, debits_minor + credits_minor) not in unfinished:
                amounts[writer.name] += debits_minor + credits_minor
    return amounts


def doubted_devices(missing: Mapping[int | None, MissingMoney], index: NightIndex) -> dict[int, int]:
    """Return the newest night in which evidence of a device's missing entries turned up, by serial."""
    return {
        serial: max((index.night_of(*witness) for witness in found.witnesses), default=1)
        for serial, found in missing.items()
        if serial is not None and found.has_any
    }


def _unfinished_amounts(views: DeviceViews) -> set[tuple[int, bytes, int]]:
    """Return the device serial, wristband and amount of each unfinished tap."""
    return {(serial, tap.card, tap.amount_minor) for serial, tap in _unfinished_taps(views)}


def _unfinished_taps(views: DeviceViews) -> Iterator[tuple[int, UnfinishedTap]]:
    """Yield the taps that devices reported as unfinished. An archive of 73e99c44 disregards those before a restart."""
    if views.closes.is_inferred:
        stopped = views.ends.ended(views.trust.counts)
        return ((reader.device.serial, tap) for reader in stopped for tap in reader.unfinished)
    serials = (device.serial for device in views.devices.all())
    return (
        (serial, tap) for serial in serials for end in views.closes.shutdowns(serial) for tap in end.body.unfinished
    )


def _missing_writes(holdings: Holdings, reader: TapReader, writers: _Writers, card: bytes) -> Iterator[_MissingWrites]:
    taps = holdings.views.cards.taps(card)
    reads = {txn.consumed: txn for txn in unexplained_reads(tuple(txn for txn, _ in taps))}
    records = ((reader.tap(txn).witness, txn) for txn in reads.values())
    shown = {_known(record): (writer, txn) for record, txn in records if (writer := writers.find(record)) is not None}
    known = {*shown, *(_known(written) for txn, written in taps if txn.operation != MOVED_AWAY)}
    for record, (writer, txn) in shown.items():
        if writer.log_key not in holdings.views.cards.given_up_by(record.hash):
            yield _MissingWrites(writer, (reader.log_ids[txn.log], txn.seq), *_amounts(record, known))


def _amounts(record: KnownRecord, known: Collection[KnownRecord]) -> tuple[bool, int, int]:
    """Return whether the gap that ends at `record` is one write, and lower bounds for its debits and credits."""
    gap = gap_ending_at(record, known)
    if gap.spent_minor is not None and gap.credited_minor is not None:
        return gap.writes == 1, gap.spent_minor, gap.credited_minor
    seqs = {other.seq for other in known}
    if len(seqs) < len(known) or record.seq - 1 in {0, *seqs}:  # A clone: it is unknown where the gap begins.
        return False, 0, 0
    fall_minor = balance_fall(record, known)  # The offline limits were renewed, so only the net amount is known.
    return False, max(0, fall_minor), max(0, -fall_minor)


def _known(record: bytes) -> KnownRecord:
    return known_record(decode_record(record[:RECORD_BYTES]))


class _Writers:
    def __init__(self, holdings: Holdings) -> None:
        self._devices = holdings.views.devices
        self._key_ids = [(key_id(device.log_key), device) for device in self._devices.all() if device.roles & SELLING]

    def find(self, witness: bytes) -> DeviceCertificate | None:
        """Return the device that signed a record. A small chip has no signature, so its reader has to be believed."""
        return self.named_in(witness) if witness[0] == PACKED_VERSION else self._devices.sealer(witness)

    def named_in(self, record: bytes) -> DeviceCertificate | None:
        named = [device for key, device in self._key_ids if is_writer(record, key)]
        return named[0] if len(named) == 1 else None


def _settled_elsewhere(holdings: Holdings, logs: Mapping[bytes, MoneyLog]) -> Iterator[tuple[int | None, bytes, int]]:
    """Yield the author, the log and the sales less voids of the entries that only the ledger has."""
    receipts, trust = holdings.views.receipts, holdings.views.trust
    for log_id in receipts.acknowledged_logs():
        if holdings.settled_seq(log_id) <= max(0, holdings.held_seq(log_id)):
            continue
        head, serial = receipts.settled_head(log_id), trust.author(log_id)
        if head is not None and head.sum_minor is not None and (serial is None or trust.contested_from(log_id) is None):
            stored_minor = sum(part.settled.control_minor for part in logs[log_id].nights) if log_id in logs else 0
            yield serial, log_id, head.sum_minor - stored_minor
