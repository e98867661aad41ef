"""Divide the registers' money logs by night, and compute each part from its own entries."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.kinds import SELLING, Kind
from mesh.core.log_flags import stated_bar_tag, stated_night
from mesh.office.traders.cutoff import unfounded_entries
from mesh.office.traders.figures import AppliedAdjustment, Figures, Item, amount_due, compute_figures, night_amounts
from mesh.office.traders.statement import BarNight, CloseReference, LogRange
from mesh.office.traders.top_up_credits import credit_adjustments
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.sale import LineKind, decode_sale
from mesh.payments.entries.tap_body import peek_tap
from mesh.payments.entries.trader import Commission
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.night.adjustments import NightAdjustment, night_adjustments
from mesh.payments.views.night.completeness import measure_nights
from mesh.payments.views.night.division import DeviceNight, DeviceProgress
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.missing_money import (
    doubted_devices,
    find_missing_before_reissues,
    find_missing_on_wristbands,
    unposted_amounts,
)
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.report import DeviceState
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.shifts import journal_entries
from mesh.payments.views.night.stale_adjustments import is_stale_correction
from mesh.payments.views.night.wristbands import TapReader, WristbandFindings, examine_wristbands
from mesh.payments.views.reports.labels import register_labels
from mesh.payments.views.sales.log_order import money_logs_by_id
from mesh.payments.views.sales.sale_reader import read_sale
from mesh.payments.views.workplaces import adjusted_bar, bars_in_night
from mesh.payments.views.wristbands.adjustments import adjustment_id


@dataclass(frozen=True, slots=True)
class Excerpt:
    """Entries of one money log, and the id prefixes of those that are not posted."""

    log_id: bytes
    genesis: Genesis
    batches: Sequence[EntryBatch]
    excluded: frozenset[bytes]

    def rows(self) -> Iterator[tuple[bytes, Fields]]:
        """Yield each entry after its id."""
        for batch in self.batches:
            yield from zip(batch.ids, batch.fields, strict=True)

    def posted(self, root: VenueRoot) -> Iterator[Fields]:
        return journal_entries(self.batches, self.genesis, self.excluded, root)

    def without(self, entries: Iterable[Fields]) -> Excerpt:
        keys = {(fields[SEQ], fields[BODY]) for fields in entries}
        ids = (entry_id for entry_id, fields in self.rows() if (fields[SEQ], fields[BODY]) in keys) if keys else ()
        return replace(self, excluded=self.excluded.union(entry_id[:HASH_PREFIX_BYTES] for entry_id in ids))

    def summary(self) -> LogRange:
        ids = sorted({entry_id for batch in self.batches for entry_id in batch.ids})
        return LogRange(
            self.log_id.hex(),
            min(batch.first_seq for batch in self.batches),
            max(batch.last_seq for batch in self.batches),
            hashlib.sha256(b"".join(ids)).hexdigest(),
            tuple(sorted(prefix.hex() for prefix in self.excluded)),
        )


class _Part(NamedTuple):
    """What a register has at one bar in one night."""

    excerpts: list[Excerpt]
    adjustments: list[AppliedAdjustment]


def count_missing(close: CloseBody, night: int, geneses: Mapping[bytes, Genesis], excerpts: Sequence[Excerpt]) -> int:
    """Count the entries that a close names for this night and the excerpts' bar, and that the excerpts lack.

    An unknown log counts too.
    """
    missing, tags = 0, {stated_bar_tag(excerpt.genesis) for excerpt in excerpts}
    for head in close.money:
        genesis = geneses.get(head.log_id)
        if genesis is None or (stated_night(genesis) == night and (not tags or stated_bar_tag(genesis) in tags)):
            rows = (row for excerpt in excerpts if excerpt.log_id == head.log_id for row in excerpt.rows())
            missing += head.seq - len({fields[SEQ] for _, fields in rows if fields[SEQ] <= head.seq})
    return missing


def _inherited_refunds(entries: Iterable[Fields], sellers: Mapping[bytes, str], seller: str) -> int:
    """Sum the goods and tips that were refunded from other sellers' sales. `sellers` is by nonce."""
    refunded, tap_ids = 0, set[bytes]()
    for fields in entries if set(sellers.values()) - {seller} else ():
        if fields[KIND] == Kind.TAP:
            tap_ids.add(peek_tap(fields[BODY])[0])
        is_refund = fields[KIND] == Kind.SALE and read_sale(fields[BODY])[3]
        if is_refund and sellers.get((refund := decode_sale(fields[BODY])).about, seller) != seller:
            lines = (line for line in refund.order.lines if line.kind in {LineKind.GOODS, LineKind.TIP})
            # A refund to a replaced wristband aborts the sale's own tap, so its seller has paid that part already.
            aborted = sum(minor for tap_id, minor in read_sale(fields[BODY])[4] if tap_id not in tap_ids)
            refunded += max(0, aborted - sum(line.gross_minor for line in lines))
    return refunded


def _cancelled_receipts(parts: Iterable[Sequence[Fields]]) -> Iterator[bytes]:
    """Yield the nonces of each sale and the refund in a later part that undid it by aborting its only tap."""
    first: dict[bytes, tuple[Sequence[Fields], Fields]] = {}
    for part, receipt in ((entries, one) for entries in parts for one in entries if one[KIND] == Kind.SALE):
        _, nonce, _, _, taps, _, total_minor = read_sale(receipt[BODY])
        if [minor for _, minor in taps] == [total_minor]:
            sold_in, sale = first.setdefault(taps[0][0], (part, receipt))
            if sold_in is not part and not any(night_amounts([compute_figures([sale, receipt])], Commission())):
                yield from (read_sale(sale[BODY])[1], nonce)


class BarNightReader:
    """Reads the registers of a device, a ledger or an archive. `day_of` formats Unix milliseconds as a local date."""

    def __init__(
        self,
        holdings: Holdings,
        day_of: Callable[[int], str],
        on_progress: Callable[[int, int], None] | None = None,
        wristbands: WristbandFindings | None = None,
    ) -> None:
        self.holdings, self._day_of, self._on_progress = holdings, day_of, on_progress
        self.nights = find_nights(holdings.views)
        self.registers = [device for device in holdings.views.devices.all() if device.roles & SELLING]
        self.labels = register_labels(self.registers)
        taps = TapReader(holdings)
        wristbands = wristbands or examine_wristbands(holdings, taps)
        self._unposted = wristbands.unposted
        missing = find_missing_on_wristbands(holdings, taps, wristbands.with_gaps)
        before_reissues = find_missing_before_reissues(holdings, taps, wristbands.replaced)
        self._gaps_minor = unposted_amounts(holdings.views, missing, before_reissues)
        index = NightIndex(self.nights)
        self._doubted = doubted_devices(missing, index)
        self.adjustments = night_adjustments(holdings.views, self.nights)
        self._obsolete = [one for one in self.adjustments if is_stale_correction(holdings.views, one.body)]
        self._adjusted = defaultdict[tuple[int | None, int], list[NightAdjustment]](list)
        bodies = (one.body for one in self.adjustments)
        self._accepted = {one.subject for one in bodies if one.reason is Reason.UNTRUSTED_TAP and one.wristband_minor}
        for one in (*self.adjustments, *credit_adjustments(holdings.views, index.newest)):
            if one.body.sales_minor or one.body.top_ups_minor:
                self._adjusted[one.body.serial, one.night].append(one)
        self._progress = {
            (one.part.device.serial, night.night.number): one
            for night in measure_nights(holdings, self.nights, (), self._doubted)
            for one in night.devices
        }

    def label(self, register: DeviceCertificate, bar: str) -> str:
        return self.labels[register.serial] + ("" if bar in {"", register.name} else f" ({bar})")

    def read(
        self, register: DeviceCertificate, holder: Callable[[int, str], str | None]
    ) -> Iterator[tuple[str, BarNight]]:
        """Yield a register's part of each night and bar after that bar, oldest first. `holder` names their trader."""
        if self._on_progress is not None:
            self._on_progress(self.registers.index(register), len(self.registers))
        parts = list(self._read_nights(register, holder, {}))
        has_unposted = any(line.item is Item.UNPOSTED for _, one, _ in parts for line in one.figures.lines)
        if has_unposted and rules_of(self.holdings.views.money_rules()).backdates_aborting_refunds:
            cancelled = _cancelled_receipts(entries for _, _, entries in parts)
            parts = list(self._read_nights(register, holder, dict.fromkeys(cancelled, "")))
        yield from ((bar, one) for bar, one, _ in parts)

    def _read_nights(
        self, register: DeviceCertificate, holder: Callable[[int, str], str | None], sellers: dict[bytes, str]
    ) -> Iterator[tuple[str, BarNight, list[Fields]]]:
        """Also yield each part's entries. A receipt is excluded if `sellers` already has its nonce."""
        serial, with_gaps = register.serial, self._nights_with_gaps(register.serial)
        unlisted = DeviceProgress(DeviceNight(register, {}, {}), DeviceState.CLOSED, 0, 0)
        for night in (night.number for night in self.nights):
            if (serial, night) in self._progress or self._adjusted[serial, night] or night in with_gaps:
                progress = self._progress.get((serial, night), unlisted)
                parts = [
                    (bar, *self._read_part(progress, night, bar, part, sellers, holder(night, bar) or ""))
                    for bar, part in self._divide(progress, night).items()
                ]
                unposted = self._gaps_minor[serial] if night in with_gaps else 0
                for bar, one, entries in parts:
                    inherited = _inherited_refunds(entries, sellers, holder(night, bar) or "")
                    close = one.close if one.logs or len(parts) == 1 else None  # Its logs would all seem missing.
                    whole = replace(one, close=close, unposted_minor=unposted, inherited_refunds_minor=inherited)
                    yield bar, whole, entries

    def _divide(self, progress: DeviceProgress, night: int) -> dict[str, _Part]:
        """Group a register's night by bar. Its last bar has a part while further entries may arrive."""
        register, views = progress.part.device, self.holdings.views
        parts = defaultdict[str, _Part](lambda: _Part([], []))
        for excerpt in self._excerpts(progress.part.spans):
            parts[views.venue.bars().stated(excerpt.genesis)].excerpts.append(excerpt)
        for one in self._adjusted[register.serial, night]:
            parts[adjusted_bar(views, register, one.body)].adjustments.append(AppliedAdjustment.of(one))
        if not parts or not progress.is_complete or self._gaps_minor[register.serial]:
            parts.setdefault(bars_in_night(views, register, night)[-1], _Part([], []))
        if not progress.is_complete:  # It may have moved since it was last heard from.
            parts.setdefault(views.venue.bars().group_of(register.name), _Part([], []))
        return parts

    def _nights_with_gaps(self, serial: int) -> list[int]:
        """Records state no night, so select those that the register's own close does not account for."""
        if not self._gaps_minor[serial]:
            return []
        seen = self._doubted.get(serial, self.nights[-1].number)
        parts = ((night, one) for night in range(1, seen + 1) if (one := self._progress.get((serial, night))))
        return [
            night for night, one in parts if one.missing_entries or one.part.close is None or one.part.close.by_manager
        ] or [seen]

    def _read_part(
        self, progress: DeviceProgress, night: int, bar: str, part: _Part, sellers: dict[bytes, str], seller: str
    ) -> tuple[BarNight, list[Fields]]:
        """Also return the entries, and add their sales to `sellers`, because a restored register may sign one again."""
        register, root = progress.part.device, self.holdings.views.root
        excerpts, entries, cut_off, excluded_owed = list[Excerpt](), list[Fields](), 0, 0
        for excerpt in part.excerpts:
            posted = list(excerpt.posted(root))
            repeated = [one for one in posted if one[KIND] == Kind.SALE and read_sale(one[BODY])[1] in sellers]
            unfounded = list(unfounded_entries(self._after_cutoff(excerpt, posted), self._accepted))
            excerpts.append(excerpt.without([*repeated, *unfounded]))
            entries += excerpts[-1].posted(root) if repeated or unfounded else posted
            cut_off += len(unfounded)
            if unfounded:
                excluded_owed += self._figures([excerpt.without(repeated)]).owed_minor
                excluded_owed -= self._figures(excerpts[-1:]).owed_minor
        sellers.update((read_sale(fields[BODY])[1], seller) for fields in entries if fields[KIND] == Kind.SALE)
        adjustments = tuple(part.adjustments)
        return BarNight(
            bar=self.label(register, bar),
            serial=str(register.serial),
            night=night,
            day=self._day_of(entries[0][TIME_MS]) if entries else "",
            logs=tuple(excerpt.summary() for excerpt in excerpts),
            close=self._find_close(register, night, excerpts),
            is_complete=progress.is_complete,
            figures=compute_figures(entries, adjustments),
            adjustments=adjustments,
            obsolete_corrections=tuple(
                adjustment_id(one.body)
                for one in self._obsolete
                if (one.body.serial, one.night) == (register.serial, night)
            ),
            untrusted_minor=self._untrusted_amount(excerpts),
            cut_off_entries=cut_off,
            excluded_owed_minor=excluded_owed,
            is_given_up=progress.state in {DeviceState.WRITTEN_OFF, DeviceState.REVOKED},
            inherited_refunds_minor=0,
        ), entries

    def _after_cutoff(self, excerpt: Excerpt, posted: Sequence[Fields]) -> list[Fields]:
        """Return the posted entries that follow a revocation's cutoff."""
        trust = self.holdings.views.trust
        if not trust.is_revoked(excerpt.log_id):
            return []
        rows = (one for entry_id, one in excerpt.rows() if trust.is_cut_off(excerpt.log_id, one[SEQ], entry_id))
        cut_off = {(fields[SEQ], fields[BODY]) for fields in rows}
        return [fields for fields in posted if (fields[SEQ], fields[BODY]) in cut_off]

    def _excerpts(self, spans: Mapping[bytes, range]) -> Iterator[Excerpt]:
        for log_id, genesis in money_logs_by_id(spans, self.holdings.geneses):
            span = spans[log_id]
            if span and (batches := list(self.holdings.batches(log_id, max(1, span.start), span[-1]))):
                unposted = (prefix for prefix, seq in self._unposted.get(log_id, {}).items() if seq in span)
                yield Excerpt(log_id, genesis, batches, frozenset(unposted))

    def _find_close(
        self, register: DeviceCertificate, night: int, excerpts: Sequence[Excerpt]
    ) -> CloseReference | None:
        """Select the register's last close of this night, or else of the next night that it closed."""
        view = self.holdings.views.closes
        closes = [
            (mark.night, close)
            for close in reversed(view.closes(register.serial))
            if isinstance(mark := view.companion(close), NightMark)
            and mark.event is NightEvent.CLOSED
            and mark.night >= night
        ]
        if not closes:
            return None
        number, last = min(closes, key=lambda pair: pair[0])
        # A close that only confirms an earlier one must not change the statement.
        close = next(one for at, one in reversed(closes) if (at, one.body.money) == (number, last.body.money))
        missing = count_missing(close.body, night, self.holdings.geneses, excerpts)
        return CloseReference(close.log_id.hex(), close.seq, close.id.hex(), missing)

    def _untrusted_amount(self, excerpts: Sequence[Excerpt]) -> int:
        trust = self.holdings.views.trust
        if not any(trust.is_revoked(one.log_id) or trust.contested_from(one.log_id) is not None for one in excerpts):
            return 0

        def trusted_part(excerpt: Excerpt) -> Excerpt:
            return excerpt.without(
                one for id_, one in excerpt.rows() if not trust.counts(excerpt.log_id, one[SEQ], id_)
            )

        return self._due(excerpts) - self._due(map(trusted_part, excerpts))

    def _due(self, excerpts: Iterable[Excerpt]) -> int:
        return amount_due(night_amounts([self._figures(excerpts)], Commission()))

    def _figures(self, excerpts: Iterable[Excerpt]) -> Figures:
        return compute_figures(fields for one in excerpts for fields in one.posted(self.holdings.views.root))
