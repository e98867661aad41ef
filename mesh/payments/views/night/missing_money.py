"""Lower bounds for the money in entries that are not stored here. There are two kinds of evidence.

* A stored tap read a wristband record that no stored tap wrote (:mod:`.views.wristbands.gap_search`). The record
  names its writer. If the record before it is unknown too, other devices may have made the earlier writes.
* The ledger has acknowledged more of a log than is stored here, with the sum of its sales.

Both can describe the same taps, so they are not added. A record that only a reissue names is a till's unsigned claim,
so it is reported apart from these, and holds no night open.
"""

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from msgspec import Struct, field

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.registers import MoneyLog
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.wristbands import TapReader
from mesh.payments.views.wristbands.balance import compute_balance
from mesh.payments.views.wristbands.gap_search import HistoryGap, find_gaps
from mesh.payments.views.wristbands.statement import wristband_statement
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, WristbandSource, WriterProof

_EARLIER_GAPS_MAX: Final = 1000
"""The number of wristbands with gaps that the reports of releases up to 0.2b examined."""


class MissingMoney(Struct):
    """The evidence about one device."""

    debits_minor: int = 0
    credits_minor: int = 0
    """Both are sums of single writes of this device."""
    shared_debits_minor: int = 0
    shared_credits_minor: int = 0
    """Both are sums of several consecutive writes, of which this device made at least the last."""
    voided_minor: int = 0
    """The part of both shared sums that may be sales and their voids."""
    settled: dict[bytes, int] = field(default_factory=dict)
    """The sales less voids that the ledger has acknowledged, by log id."""
    witnesses: list[tuple[bytes, int]] = field(default_factory=list)
    """The log id and seq of each stored tap that read one of those writes."""

    @property
    def settled_minor(self) -> int:
        return sum(self.settled.values())

    @property
    def spent_minor(self) -> int:
        return self.debits_minor + self.shared_debits_minor - self.voided_minor

    @property
    def shown_minor(self) -> int:
        """All that wristbands show. Voided sales count only if there is nothing else, as their gap is still open.

        >>> MissingMoney(shared_debits_minor=1200, shared_credits_minor=500, voided_minor=500).shown_minor
        700
        >>> MissingMoney(shared_debits_minor=500, shared_credits_minor=500, voided_minor=500).shown_minor
        1000
        """
        gross_minor = self.debits_minor + self.credits_minor + self.shared_debits_minor + self.shared_credits_minor
        net_minor = gross_minor - 2 * self.voided_minor  # A voided sale is both a debit and a credit.
        return net_minor or gross_minor

    @property
    def at_least_minor(self) -> int:
        return max(self.debits_minor + self.credits_minor, abs(self.settled_minor))

    @property
    def has_any(self) -> bool:
        return bool(self.at_least_minor or self.shared_debits_minor or self.shared_credits_minor)


class _GapAmounts(NamedTuple):
    """Lower bounds for a gap's debits and credits that are not posted."""

    debits_minor: int
    credits_minor: int
    is_single_write: bool = False
    """True if they are the exact amount of one write."""

    @property
    def gross_minor(self) -> int:
        return self.debits_minor + self.credits_minor


class _UnfinishedAmount(NamedTuple):
    serial: int
    card: bytes
    amount_minor: int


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
    examined = sorted(cards)
    if not holdings.views.archive_format.examines_all_gaps:
        examined = examined[:_EARLIER_GAPS_MAX]
    for gap in _proven_gaps(holdings.views, reader.source, examined):
        found = missing[_last_writer(gap).serial]
        if (tap := gap.witness.tap) is not None:
            found.witnesses.append((reader.log_ids[tap.log], tap.seq))
        amounts = _amounts(gap)
        if amounts.is_single_write:
            found.debits_minor += amounts.debits_minor
            found.credits_minor += amounts.credits_minor
        else:
            found.shared_debits_minor += amounts.debits_minor
            found.shared_credits_minor += amounts.credits_minor
            found.voided_minor += _voided_minor(gap, holdings.views.money_rules())
    return missing


def sum_missing_sales(views: DeviceViews, source: WristbandSource, cards: Iterable[bytes]) -> int:
    """Return the night report's missing sales at the ledger. `views` needs no money entries."""
    gaps = (gap for gap in _proven_gaps(views, source, cards) if Role.READER in _last_writer(gap).roles)
    return sum(_amounts(gap).debits_minor - _voided_minor(gap, views.money_rules()) for gap in gaps)


def unposted_changes(source: WristbandSource, cards: Iterable[bytes]) -> dict[bytes, int]:
    """Return what gaps add to each posted balance, other than zero."""
    changes = ((card, wristband_statement(source, card).unposted_minor) for card in cards)
    return {card: change_minor for card, change_minor in changes if change_minor}


def sum_unposted_changes(source: WristbandSource, cards: Iterable[bytes]) -> int:
    """Return what gaps add to the positive posted balances, as tills and guests see them; negative for spending."""
    balances = (compute_balance(source.cards, card, source.witnesses(card)) for card in cards)
    return sum(max(0, balance.proven_minor) - max(0, balance.posted_minor) for balance in balances)


def _voided_minor(gap: HistoryGap, rules: int) -> int:
    """Only a till can top up, so the credits of another device's gap count as voids if its sales cover them."""
    if not rules_of(rules).reports_all_missing_taps or Role.TILL in _last_writer(gap).roles:
        return 0
    amounts = _amounts(gap)
    if amounts.credits_minor > amounts.debits_minor:
        return 0
    return amounts.credits_minor


def _proven_gaps(views: DeviceViews, source: WristbandSource, cards: Iterable[bytes]) -> Iterator[HistoryGap]:
    """Yield the gaps with a known writer, except for unfinished taps, which have no entry."""
    unfinished = _unfinished_amounts(views)
    for card in cards:
        for gap in filter(_lacks_entries, find_gaps(source.cards, card, _proven_records(source, card))):
            if not _is_unfinished_tap(gap, unfinished):
                yield gap


def find_missing_before_reissues(holdings: Holdings, reader: TapReader, cards: list[bytes]) -> Counter[int]:
    """Return the amounts that only the reissues of these wristbands show, by the serial of the last writer."""
    amounts = Counter[int]()
    unfinished = _unfinished_amounts(holdings.views)
    for card in cards:
        gaps = find_gaps(reader.source.cards, card, reader.source.witnesses(card))
        # The gap that ends at a record which a tap read may include any earlier write.
        read = (gap for gap in gaps if gap.witness.proof is not WriterProof.REISSUE and not gap.is_untrusted)
        read_seq = max((gap.record.seq for gap in read), default=0)
        for gap in filter(_lacks_entries, gaps):
            has_known_writer = len(gap.witness.writers) == 1
            if gap.record.seq > read_seq and has_known_writer and not _is_unfinished_tap(gap, unfinished):
                amounts[_last_writer(gap).serial] += _amounts(gap).gross_minor
    return amounts


def unposted_amounts(
    views: DeviceViews, missing: Mapping[int | None, MissingMoney], before_reissues: Counter[int]
) -> Counter[int]:
    """Return all that wristbands show and an adjustment can post, by the serial of the last writer."""
    if not rules_of(views.money_rules()).reports_all_missing_taps:
        return Counter()
    amounts = before_reissues.copy()
    for serial, found in missing.items():
        if serial is not None:
            amounts[serial] += found.shown_minor
    return Counter({serial: amount_minor for serial, amount_minor in amounts.items() if amount_minor > 0})


def doubted_devices(missing: Mapping[int | None, MissingMoney], index: NightIndex) -> dict[int, int]:
    """Return the newest night in which evidence of a device's missing entries turned up, by serial."""
    return {
        serial: max((index.night_of(*witness) for witness in found.witnesses), default=1)
        for serial, found in missing.items()
        if serial is not None and found.has_any
    }


def _unfinished_amounts(views: DeviceViews) -> set[_UnfinishedAmount]:
    """Return the taps that devices have reported as unfinished.

    An archive of 0.2a disregards those before a restart.
    """
    if not views.archive_format.has_numbered_nights:
        ends = [(reader.device, reader.unfinished) for reader in views.ends.ended(views.trust.counts)]
    else:
        ends = [
            (device, end.body.unfinished)
            for device in views.devices.all()
            for end in views.closes.shutdowns(device.serial)
        ]
    return {_UnfinishedAmount(device.serial, tap.card, tap.amount_minor) for device, taps in ends for tap in taps}


def _is_unfinished_tap(gap: HistoryGap, unfinished: Container[_UnfinishedAmount]) -> bool:
    amounts = _amounts(gap)
    if not amounts.is_single_write:
        return False
    return _UnfinishedAmount(_last_writer(gap).serial, gap.card, amounts.gross_minor) in unfinished


def _last_writer(gap: HistoryGap) -> DeviceCertificate:
    """Return the device that a gap's last record names. The caller has checked that there is exactly one."""
    return gap.witness.writers[0]


def _proven_records(source: WristbandSource, card: bytes) -> list[WitnessedRecord]:
    """Return the records with a known writer. A small chip has no signature, so its reader has to be believed."""
    return [seen for seen in source.witnesses(card) if seen.proof >= WriterProof.MAC and len(seen.writers) == 1]


def _lacks_entries(gap: HistoryGap) -> bool:
    return not (gap.is_untrusted or gap.is_aborted)


def _amounts(gap: HistoryGap) -> _GapAmounts:
    amounts = gap.amounts
    if amounts.spent_minor is not None and amounts.credited_minor is not None and not gap.posted_minor:
        return _GapAmounts(amounts.spent_minor, amounts.credited_minor, is_single_write=gap.writes == 1)
    if gap.writes == 1 or not gap.is_change_exact:
        return _GapAmounts(debits_minor=0, credits_minor=0)
    change_minor = gap.change_minor - gap.posted_minor  # Only the net amount is known.
    return _GapAmounts(debits_minor=max(0, -change_minor), credits_minor=max(0, change_minor))


def _settled_elsewhere(holdings: Holdings, logs: Mapping[bytes, MoneyLog]) -> Iterator[tuple[int | None, bytes, int]]:
    """Yield the author, the log and the sales less voids of the entries that only the ledger has."""
    receipts = holdings.views.receipts
    trust = holdings.views.trust
    for log_id in receipts.acknowledged_logs():
        if holdings.settled_seq(log_id) <= max(0, holdings.held_seq(log_id)):
            continue
        head = receipts.settled_head(log_id)
        if head is None or head.sum_minor is None:
            continue
        serial = trust.author(log_id)
        has_untrusted_entries = serial is not None and trust.contested_from(log_id) is not None
        if has_untrusted_entries:
            continue
        stored_minor = sum(part.settled.control_minor for part in logs[log_id].nights) if log_id in logs else 0
        yield serial, log_id, head.sum_minor - stored_minor
