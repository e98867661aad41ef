"""Divide the registers' money logs by night, and compute each part from its own entries."""

from __future__ import annotations

import hashlib
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.kinds import SELLING, Kind
from mesh.core.log_flags import stated_night
from mesh.office.traders.cutoff import unfounded_entries
from mesh.office.traders.figures import AppliedAdjustment, Figures, amount_due, compute_figures, night_amounts
from mesh.office.traders.statement import BarNight, CloseReference, LogRange
from mesh.office.traders.top_up_credits import credit_adjustments
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.sale import LineKind, decode_sale
from mesh.payments.entries.trader import Commission
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.night.adjustments import night_adjustments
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


def count_missing(close: CloseBody, night: int, geneses: Mapping[bytes, Genesis], excerpts: Sequence[Excerpt]) -> int:
    """Count the entries that a close names for this night, and that the excerpts lack. An unknown log counts too."""
    missing = 0
    for head in close.money:
        if head.log_id not in geneses or stated_night(geneses[head.log_id]) == night:
            rows = (row for excerpt in excerpts if excerpt.log_id == head.log_id for row in excerpt.rows())
            missing += head.seq - len({fields[SEQ] for _, fields in rows if fields[SEQ] <= head.seq})
    return missing


def _refunds_by_night(entries: Iterable[Fields], nonces: Mapping[bytes, int]) -> Counter[int]:
    """Sum the goods and tips that were refunded from the sales in `nonces`, by the night of the sale."""
    refunded = Counter[int]()
    for fields in entries:
        is_refund = fields[KIND] == Kind.SALE and read_sale(fields[BODY])[3]
        if is_refund and (refund := decode_sale(fields[BODY])).about in nonces:
            lines = (line for line in refund.order.lines if line.kind in {LineKind.GOODS, LineKind.TIP})
            refunded[nonces[refund.about]] -= sum(line.gross_minor for line in lines)
    return refunded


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
        self._adjusted = defaultdict[tuple[int | None, int], list[AppliedAdjustment]](list)
        bodies = (one.body for one in self.adjustments)
        self._accepted = {one.subject for one in bodies if one.reason is Reason.UNTRUSTED_TAP and one.wristband_minor}
        for one in (*self.adjustments, *credit_adjustments(holdings.views, index.newest)):
            if one.body.sales_minor or one.body.top_ups_minor:
                self._adjusted[one.body.serial, one.night].append(AppliedAdjustment.of(one))
        self._progress = {
            (one.part.device.serial, night.night.number): one
            for night in measure_nights(holdings, self.nights, (), self._doubted)
            for one in night.devices
        }

    def read(self, register: DeviceCertificate, holder: Callable[[int], str | None]) -> Iterator[BarNight]:
        """Yield a register's part of each night that concerns it, oldest first. `holder` names a night's trader."""
        if self._on_progress is not None:
            self._on_progress(self.registers.index(register), len(self.registers))
        nonces: dict[bytes, int] = {}
        serial, with_gaps = register.serial, self._nights_with_gaps(register.serial)
        unlisted = DeviceProgress(DeviceNight(register, {}, {}), DeviceState.CLOSED, 0, 0)
        for night in (night.number for night in self.nights):
            if (serial, night) in self._progress or self._adjusted[serial, night] or night in with_gaps:
                bar = self._read_night(self._progress.get((serial, night), unlisted), night, nonces, holder)
                yield replace(bar, unposted_minor=self._gaps_minor[serial] if night in with_gaps else 0)

    def entries(self, register: DeviceCertificate, night: int) -> Iterator[Fields]:
        """Yield a register's posted entries of a night."""
        if progress := self._progress.get((register.serial, night)):
            for excerpt in self._excerpts(progress.part.spans):
                yield from excerpt.posted(self.holdings.views.root)

    def _nights_with_gaps(self, serial: int) -> list[int]:
        """Records state no night, so select those that the register's own close does not account for."""
        if not self._gaps_minor[serial]:
            return []
        seen = self._doubted.get(serial, self.nights[-1].number)
        parts = ((night, one) for night in range(1, seen + 1) if (one := self._progress.get((serial, night))))
        return [
            night for night, one in parts if one.missing_entries or one.part.close is None or one.part.close.by_manager
        ] or [seen]

    def _read_night(
        self, progress: DeviceProgress, night: int, nonces: dict[bytes, int], holder: Callable[[int], str | None]
    ) -> BarNight:
        """`nonces` has the night of each earlier sale, which a restored register may sign again. It is updated."""
        register, root = progress.part.device, self.holdings.views.root
        excerpts, entries, cut_off, excluded_owed = list[Excerpt](), list[Fields](), 0, 0
        for excerpt in self._excerpts(progress.part.spans):
            posted = list(excerpt.posted(root))
            repeated = [one for one in posted if one[KIND] == Kind.SALE and read_sale(one[BODY])[1] in nonces]
            unfounded = list(unfounded_entries(self._after_cutoff(excerpt, posted), self._accepted))
            excerpts.append(excerpt.without([*repeated, *unfounded]))
            entries += excerpts[-1].posted(root) if repeated or unfounded else posted
            cut_off += len(unfounded)
            if unfounded:
                excluded_owed += self._figures([excerpt.without(repeated)]).owed_minor
                excluded_owed -= self._figures(excerpts[-1:]).owed_minor
        refunded = _refunds_by_night(entries, nonces) if nonces else Counter[int]()
        nonces.update((read_sale(fields[BODY])[1], night) for fields in entries if fields[KIND] == Kind.SALE)
        adjustments = tuple(self._adjusted[register.serial, night])
        return BarNight(
            bar=self.labels[register.serial],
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
            inherited_refunds_minor=sum(
                amount for sold_in, amount in refunded.items() if (holder(sold_in) or "") != (holder(night) or "")
            ),
        )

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
