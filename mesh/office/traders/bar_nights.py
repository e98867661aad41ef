"""Divide the registers' money logs by night, and compute each part from its own entries.

The unit is a bar night: one register at one bar in one night (spec/statement.md, "Amounts").
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Fields
from mesh.core.kinds import SELLING, Kind
from mesh.office.traders.cutoff import unaccepted_entries, unfounded_entries
from mesh.office.traders.excerpts import Excerpt, count_missing
from mesh.office.traders.figures import AppliedAdjustment, Figures, Item, amount_due, compute_figures, night_amounts
from mesh.office.traders.late_refunds import cancelled_receipts, inherited_refunds_minor, receipt_nonce
from mesh.office.traders.statement import BarNight, CloseReference
from mesh.office.traders.top_up_credits import credit_adjustments
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.trader import ORGANISER, Commission
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.monitoring.closes import Signed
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
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.stale_adjustments import is_stale_correction
from mesh.payments.views.night.terms import DeviceState
from mesh.payments.views.night.wristbands import TapReader, WristbandFindings, examine_wristbands
from mesh.payments.views.reports.labels import register_labels
from mesh.payments.views.sales.log_order import money_logs_by_id
from mesh.payments.views.workplaces import adjusted_bar, bars_in_night
from mesh.payments.views.wristbands.adjustments import accepted_records, adjustment_id
from mesh.values import replace


class _Part(NamedTuple):
    """What a register has at one bar in one night."""

    excerpts: list[Excerpt]
    adjustments: list[AppliedAdjustment]


class _PostedPart(NamedTuple):
    bar: str
    bar_night: BarNight
    entries: list[Fields]
    """Those that count."""


class BarNightReader:
    """Reads the registers of a device, a ledger or an archive. `day_of` formats Unix milliseconds as a local date."""

    def __init__(
        self, holdings: Holdings, day_of: Callable[[int], str], wristbands: WristbandFindings | None = None
    ) -> None:
        self.holdings = holdings
        self._day_of = day_of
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
        self._obsolete = [
            adjustment for adjustment in self.adjustments if is_stale_correction(holdings.views, adjustment.body)
        ]
        decided = {signed.body.card for signed in holdings.views.cards.adjustments(Reason.UNTRUSTED_TAP)}
        self._accepted = {record for card in decided for record in accepted_records(holdings.views.cards.account(card))}
        self._adjusted = defaultdict[tuple[int | None, int], list[NightAdjustment]](list)
        for adjustment in (*self.adjustments, *credit_adjustments(holdings.views, index.newest)):
            if adjustment.body.sales_minor or adjustment.body.top_ups_minor:
                self._adjusted[adjustment.body.serial, adjustment.night].append(adjustment)
        self._progress = {
            (progress.part.device.serial, night.night.number): progress
            for night in measure_nights(holdings, self.nights, (), self._doubted)
            for progress in night.devices
        }

    def label(self, register: DeviceCertificate, bar: str) -> str:
        return self.labels[register.serial] + ("" if bar in {"", register.name} else f" ({bar})")

    def read(
        self,
        register: DeviceCertificate,
        holder: Callable[[int, str], str | None],
        required: Collection[tuple[int, str]] = (),
    ) -> Iterator[tuple[str, BarNight]]:
        """Yield a register's part of each night and bar after that bar, oldest first. `holder` names their trader.

        The `required` nights and bars get a part even if nothing is posted there.
        """
        parts = list(self._read_nights(register, holder, required))
        # A sale whose tap was aborted in a later bar night shows as unposted.
        has_unposted = any(line.item is Item.UNPOSTED for part in parts for line in part.bar_night.figures.lines)
        if has_unposted and rules_of(self.holdings.views.money_rules()).backdates_aborting_refunds:
            cancelled = cancelled_receipts(part.entries for part in parts)
            parts = list(self._read_nights(register, holder, required, excluded_nonces=cancelled))
        for part in parts:
            yield part.bar, part.bar_night

    def accepted_figures(self, bar_night: BarNight) -> Figures:
        """Post a bar night without the entries after a cutoff or a fork, except those that a manager has accepted."""
        root = self.holdings.views.root
        entries: list[Fields] = []
        for part in bar_night.logs:
            log_id = bytes.fromhex(part.log)
            batches = list(self.holdings.batches(log_id, part.first_seq, part.last_seq))
            excluded = frozenset(map(bytes.fromhex, part.excluded))
            excerpt = Excerpt(log_id, self.holdings.geneses[log_id], batches, excluded)
            untrusted = excerpt.without(self._trusted_part(excerpt).posted(root)).posted(root)
            entries += excerpt.without(unaccepted_entries(untrusted, self._accepted)).posted(root)
        return compute_figures(entries, bar_night.adjustments)

    def _read_nights(
        self,
        register: DeviceCertificate,
        holder: Callable[[int, str], str | None],
        required: Collection[tuple[int, str]],
        excluded_nonces: Iterable[bytes] = (),
    ) -> Iterator[_PostedPart]:
        serial = register.serial
        with_gaps = self._nights_with_gaps(serial)
        # Who sold each receipt so far, by nonce. A receipt that is in here does not count again.
        sellers: dict[bytes, str] = dict.fromkeys(excluded_nonces, ORGANISER)
        unlisted = DeviceProgress(DeviceNight(register, {}, {}), DeviceState.CLOSED, 0, 0)
        for night in (night.number for night in self.nights):
            took_part = (serial, night) in self._progress or self._adjusted[serial, night] or night in with_gaps
            required_bars = [bar for number, bar in required if number == night]
            if not (took_part or required_bars):
                continue
            progress = self._progress.get((serial, night), unlisted)
            parts = [
                self._read_part(progress, night, bar, part, sellers=sellers, seller=holder(night, bar) or ORGANISER)
                for bar, part in self._divide(progress, night, required_bars).items()
            ]
            unposted_minor = self._gaps_minor[serial] if night in with_gaps else 0
            for bar, bar_night, entries in parts:
                inherited_minor = inherited_refunds_minor(entries, sellers, seller=holder(night, bar) or ORGANISER)
                completed = replace(bar_night, unposted_minor=unposted_minor, inherited_refunds_minor=inherited_minor)
                if not bar_night.logs and len(parts) > 1:  # The logs of the other bars would all seem missing.
                    completed = replace(completed, close=None)
                yield _PostedPart(bar, completed, entries)

    def _divide(self, progress: DeviceProgress, night: int, required_bars: Iterable[str]) -> dict[str, _Part]:
        """Group a register's night by bar (spec/bars.md, "A register's bar")."""
        register = progress.part.device
        views = self.holdings.views
        parts = defaultdict[str, _Part](lambda: _Part([], []))
        for excerpt in self._excerpts(progress.part.spans):
            parts[views.venue.bars().stated(excerpt.genesis)].excerpts.append(excerpt)
        for adjustment in self._adjusted[register.serial, night]:
            parts[adjusted_bar(views, register, adjustment.body)].adjustments.append(AppliedAdjustment.of(adjustment))
        for bar in required_bars:
            parts.setdefault(bar, _Part([], []))
        # An empty part keeps that bar's statement provisional while further entries may arrive.
        may_lack_entries = not progress.is_complete or self._gaps_minor[register.serial] != 0
        if not parts or may_lack_entries:
            last_bar = bars_in_night(views, register, night)[-1]
            parts.setdefault(last_bar, _Part([], []))
        if not progress.is_complete:  # It may have moved since it was last heard from.
            parts.setdefault(views.venue.bars().group_of(register.name), _Part([], []))
        return parts

    def _nights_with_gaps(self, serial: int) -> list[int]:
        """Records state no night, so select those that the register's own close does not account for."""
        if not self._gaps_minor[serial]:
            return []
        last_seen = self._doubted.get(serial, self.nights[-1].number)
        unaccounted = []
        for night in range(1, last_seen + 1):
            progress = self._progress.get((serial, night))
            if progress is None:
                continue
            has_own_close = progress.part.close is not None and not progress.part.close.by_manager
            if progress.missing_entries or not has_own_close:
                unaccounted.append(night)
        return unaccounted or [last_seen]

    def _read_part(
        self, progress: DeviceProgress, night: int, bar: str, part: _Part, *, sellers: dict[bytes, str], seller: str
    ) -> _PostedPart:
        """Post the entries that count, and add their receipts to `sellers`."""
        register = progress.part.device
        root = self.holdings.views.root
        excerpts: list[Excerpt] = []
        entries: list[Fields] = []
        cut_off_entries = 0
        excluded_owed_minor = 0
        for excerpt in part.excerpts:
            posted = list(excerpt.posted(root))
            # A restored register may sign a receipt again, and the thief of a revoked one may make up entries.
            repeated = [fields for fields in posted if fields[KIND] == Kind.SALE and receipt_nonce(fields) in sellers]
            unfounded = list(unfounded_entries(self._after_cutoff(excerpt, posted), self._accepted))
            counted = excerpt.without([*repeated, *unfounded])
            excerpts.append(counted)
            entries += counted.posted(root) if repeated or unfounded else posted
            if unfounded:
                # The ledger posts those entries, so the statement gives the difference from it.
                cut_off_entries += len(unfounded)
                ledger_owed_minor = self._figures([excerpt.without(repeated)]).owed_minor
                excluded_owed_minor += ledger_owed_minor - self._figures([counted]).owed_minor
        sellers.update((receipt_nonce(fields), seller) for fields in entries if fields[KIND] == Kind.SALE)
        adjustments = tuple(part.adjustments)
        bar_night = BarNight(
            bar=self.label(register, bar),
            serial=str(register.serial),
            night=night,
            day=self._day_of(entries[0][TIME_MS]) if entries else "",
            logs=tuple(excerpt.summary() for excerpt in excerpts),
            close=self._find_close(register, night, excerpts),
            is_complete=progress.is_complete,
            figures=compute_figures(entries, adjustments),
            adjustments=adjustments,
            obsolete_corrections=self._obsolete_corrections(register.serial, night),
            untrusted_minor=self._untrusted_amount(excerpts),
            cut_off_entries=cut_off_entries,
            excluded_owed_minor=excluded_owed_minor,
            is_given_up=progress.state in {DeviceState.WRITTEN_OFF, DeviceState.REVOKED},
            inherited_refunds_minor=0,
        )
        return _PostedPart(bar, bar_night, entries)

    def _obsolete_corrections(self, serial: int, night: int) -> tuple[str, ...]:
        bodies = (adjustment.body for adjustment in self._obsolete if adjustment.night == night)
        return tuple(adjustment_id(body) for body in bodies if body.serial == serial)

    def _after_cutoff(self, excerpt: Excerpt, posted: Sequence[Fields]) -> list[Fields]:
        """Return the posted entries that follow a revocation's cutoff."""
        trust = self.holdings.views.trust
        if not trust.is_revoked(excerpt.log_id):
            return []
        cut_off = {
            (fields[SEQ], fields[BODY])
            for entry_id, fields in excerpt.rows()
            if trust.is_cut_off(excerpt.log_id, fields[SEQ], entry_id)
        }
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
        by_night = defaultdict[int, list[Signed[CloseBody]]](list)
        for close in view.closes(register.serial):
            mark = view.companion(close)
            if isinstance(mark, NightMark) and mark.event is NightEvent.CLOSED and mark.night >= night:
                by_night[mark.night].append(close)
        if not by_night:
            return None
        closes = by_night[min(by_night)]
        # A close that only confirms an earlier one must not change the statement.
        final_heads = closes[-1].body.money
        close = next(close for close in closes if close.body.money == final_heads)
        missing = count_missing(close.body, night, self.holdings.geneses, excerpts)
        return CloseReference(close.log_id.hex(), close.seq, close.id.hex(), missing)

    def _untrusted_amount(self, excerpts: Sequence[Excerpt]) -> int:
        """Return the part of the amount due, before commission, that rests on entries after a cutoff or a fork."""
        trust = self.holdings.views.trust
        log_ids = (excerpt.log_id for excerpt in excerpts)
        if not any(trust.is_revoked(log_id) or trust.contested_from(log_id) is not None for log_id in log_ids):
            return 0
        return self._due(excerpts) - self._due(map(self._trusted_part, excerpts))

    def _trusted_part(self, excerpt: Excerpt) -> Excerpt:
        trust = self.holdings.views.trust
        return excerpt.without(
            fields for entry_id, fields in excerpt.rows() if not trust.counts(excerpt.log_id, fields[SEQ], entry_id)
        )

    def _due(self, excerpts: Iterable[Excerpt]) -> int:
        return amount_due(night_amounts([self._figures(excerpts)], Commission()))

    def _figures(self, excerpts: Iterable[Excerpt]) -> Figures:
        return compute_figures(fields for excerpt in excerpts for fields in excerpt.posted(self.holdings.views.root))
