"""The standard outcomes of missing and untrusted taps (spec/closing.md, "Taps").

A *missing* tap has no entry, but a wristband's records show it. An *untrusted* one has an entry that does not count.
The default believes whatever no thief can have made. The first rule that applies decides:

| If | Default | Because |
|---|---|---|
| a device in service may have the entry | leave open | it may still deliver the tap, or abort it |
| a register read the record before any theft | accept | no thief had a key yet (:mod:`.before_theft`) |
| a stolen key could have made the tap | reject | a thief can invent both credits and sales |
| a stolen key could have added a credit before it | accept only purchases | an honest record proves only its own tap |
| otherwise | accept | an honest device wrote the record |
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from mesh.messages import Message, _, join, sentences
from mesh.office.closing.before_theft import TheftTimes
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope, as_entries
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import closing_obstacles, event_config
from mesh.office.traders.gap_nights import assign_nights
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps, Verdict
from mesh.payments.views.night.clock_reports import ClockReports
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import lost_serials
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.adjustments import adjustment_id, lapsed_gap_decision
from mesh.payments.views.wristbands.gap_split import CountAs

_LOST: Final = _("Taps at lost devices")
_SUSPECT: Final = _("Taps that a stolen key could have made")
_AWAITED: Final = _("Taps that a device may still deliver")
_COUNT_LABELS: Final = {
    CountAs.SALES: "Accept as sales and voids",
    CountAs.CASH: "Accept as top-ups and cash payouts",
    CountAs.DEPOSITS: _("Accept as returned deposits"),
    CountAs.TICKET: "Accept as ticket credit",
}


class _Option(NamedTuple):
    label: str
    verdict: Verdict | None = Verdict.ACCEPT
    count_as: CountAs | None = None
    night: int | None = None


def missing_tap_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views = holdings.views
    found = TapSearch.of(holdings).find(only)
    rows = TapRows(holdings, answers, [taps for taps in found if taps.doubt is not Doubt.UNFINISHED])
    if not rows.parts:
        return
    is_complete = not any(closing_obstacles(holdings))
    lost = lost_serials(views, find_nights(views), ClockReports(holdings))
    thefts = TheftTimes(holdings)
    for parts in rows.parts:
        first = parts[0]
        suspects = first.suspects - thefts.find_cleared(parts)
        is_cleared = bool(first.suspects) and suspects.issubset(answers.not_stolen)
        if first.doubt is Doubt.IN_SERVICE or not (is_complete or _needs_no_other_device(first, lost)):
            yield rows.draft(parts, _AWAITED, OPEN, _("Sync every device, or write it off."))
        elif first.suspects and not suspects:
            yield rows.draft(parts, _LOST, Verdict.ACCEPT, _("A register read this before any device went missing."))
        elif first.doubt in {Doubt.STOLEN_KEY, Doubt.UNTRUSTED}:
            is_accepted = is_cleared or all(_was_accepted(holdings, taps.draft) for taps in parts)
            yield rows.draft(parts, _SUSPECT, Verdict.ACCEPT if is_accepted else Verdict.REJECT)
        elif first.suspects and first.doubt is not None:
            yield rows.draft(parts, _SUSPECT, Verdict.ACCEPT if is_cleared else Verdict.SALES_ONLY)
        elif views.has_allowances() and any(taps.draft.top_ups_minor > 0 for taps in parts):
            reason = _("If this was a crew allowance, accepting makes it payable.")
            yield rows.draft(parts, _LOST, Verdict.ACCEPT, reason)
        else:
            yield rows.draft(parts, _LOST, Verdict.ACCEPT)


def _was_accepted(holdings: Holdings, draft: ManagerAdjustment) -> bool:
    """Return True if a manager accepted this record and amount while the tap's entry was missing."""
    earlier = lapsed_gap_decision(holdings.views.cards.account(draft.card), draft)
    return earlier is not None and (earlier.subject, earlier.wristband_minor) == (draft.subject, draft.wristband_minor)


def _needs_no_other_device(taps: UnpostedTaps, lost: Container[int]) -> bool:
    """Return True if no device in service can have these taps. A record names only the last of several writers."""
    gap = taps.draft.gap
    if gap is None:
        return True
    return gap.first_seq == gap.last_seq and taps.device is not None and taps.device.serial in lost


class TapRows:
    def __init__(self, holdings: Holdings, answers: Answers, found: Sequence[UnpostedTaps]) -> None:
        self._holdings = holdings
        self._answers = answers
        self._money = event_config(holdings.views).currency.format
        grouped = defaultdict[object, list[UnpostedTaps]](list)
        for taps in found:
            grouped[taps.draft.decision_key].append(taps)
        self.parts = list(grouped.values())
        placed = assign_nights(holdings, found)
        self._changed_hands = {taps.draft.decision_key for taps in placed if taps.doubt is Doubt.UNKNOWN_NIGHT}

    def draft(self, parts: Sequence[UnpostedTaps], topic: str, standard: str, reason: str = "") -> Outcome:
        first = parts[0]
        row_id = adjustment_id(first.draft)
        options = self._options(parts)
        chosen = self._answers.changes.get(row_id, standard)
        option = options.get(chosen, options[OPEN])
        parts = self._redraft(parts, option)
        adjustments = [taps.under(option.verdict) for taps in parts] if option.verdict else []
        return Outcome(
            id=row_id,
            topic=topic,
            card=first.draft.card,
            other_cards={taps.draft.card for taps in parts[1:]},
            detail=sentences(*self._describe(parts, adjustments), reason),
            options={str(name): options[name].label for name in (standard, *options)},
            chosen=str(chosen),
            entries=as_entries(adjustments),
            guest_minor=sum(adjustment.wristband_minor for adjustment in adjustments),
            suspects=first.suspects if topic == _SUSPECT else (),
            explains=[ClaimHold.UNFINISHED_TOP_UP if first.doubt is Doubt.UNFINISHED else Hold.MISSING_TAPS],
        )

    def _options(self, parts: Sequence[UnpostedTaps]) -> dict[str, _Option]:
        first = parts[0]
        options: dict[str, _Option] = {Verdict.ACCEPT: _Option(_("Accept"))}
        ways = [CountAs.SALES, CountAs.CASH, CountAs.DEPOSITS] if first.is_split_guessed else []
        if self._may_be_ticket(parts):
            ways.append(CountAs.TICKET)
        for way in ways:
            options[way] = _Option(_COUNT_LABELS[way], count_as=way)
        if first.draft.decision_key in self._changed_hands:
            for night in first.nights:
                options[f"night-{night}"] = _Option(f"Accept for night {night}", night=night)
        if first.suspects:
            options[Verdict.SALES_ONLY] = _Option(_("Accept only purchases"), Verdict.SALES_ONLY)
        options[Verdict.REJECT] = _Option(_("Reject"), Verdict.REJECT)
        options[OPEN] = _Option(_("Leave open"), None)
        return options

    def _may_be_ticket(self, parts: Iterable[UnpostedTaps]) -> bool:
        has_unknown_credit = any(taps.is_estimate and taps.draft.top_ups_minor > 0 for taps in parts)
        return has_unknown_credit and self._holdings.views.tickets.is_used

    def _redraft(self, parts: Sequence[UnpostedTaps], option: _Option) -> list[UnpostedTaps]:
        draft = parts[0].draft
        if option.count_as is not None:
            search = TapSearch.of(self._holdings, count_as=option.count_as)
            parts = [taps for taps in search.find([draft.card]) if taps.draft.decision_key == draft.decision_key]
        return [
            placed
            for taps in parts
            for placed in assign_nights(self._holdings, [taps], option.night or taps.draft.night)
        ]

    def _describe(self, parts: Sequence[UnpostedTaps], adjustments: Sequence[ManagerAdjustment]) -> Iterator[str]:
        first = parts[0]
        amounts = [
            label.format(amount=self._money(amount_minor))
            for taps in parts
            for label, amount_minor in _label_amounts(taps.draft).items()
            if amount_minor > 0
        ]
        device = _("An unknown device") if first.device is None else first.device.name
        changes = join(", ", amounts) or _("no change of the balance")
        yield _("{device}, night {night}: {changes}.").format(device=device, night=first.draft.night, changes=changes)
        for adjustment in adjustments:
            amount = self._money(adjustment.top_ups_minor)
            if adjustment.may_be_replacement:
                yield _("If that replaced a lost wristband, {amount} may be paid twice.").format(amount=amount)
        if adjustments and (unpaid_minor := sum(taps.maybe_unpaid_minor for taps in parts)):
            doubt = _("{amount} of it may be no new payment. If the count lacks that, it is taken back.")
            yield doubt.format(amount=self._money(unpaid_minor))
        if first.draft.decision_key in self._changed_hands:
            yield _("The night is a guess, and decides which trader is paid.")
        if earlier := lapsed_gap_decision(self._holdings.views.cards.account(first.draft.card), first.draft):
            if any(earlier.amounts):
                yield _("A manager accepted this wristband's missing taps. That lapsed when their entries arrived.")
            else:
                yield _("A manager rejected this wristband's missing taps. That lapsed when their entries arrived.")
        if adjustments and first.doubt is not Doubt.UNFINISHED:
            posted_minor = sum(adjustment.wristband_minor for adjustment in adjustments)
            gain_minor = posted_minor - sum(taps.draft.wristband_minor for taps in parts)
            if gain_minor > 0:
                yield _("The guest is not charged, and so gains {amount}.").format(amount=self._money(gain_minor))
            elif gain_minor < 0:
                yield _("The guest does not get {amount}.").format(amount=self._money(-gain_minor))


def _label_amounts(draft: ManagerAdjustment) -> dict[Message, int]:
    if draft.gap == UNFINISHED_TOP_UP and draft.serial is None and draft.sales_minor:
        return {_("deposits charged {amount}"): draft.sales_minor, _("deposits returned {amount}"): -draft.sales_minor}
    if draft.gap is None:
        return {_("debit {amount}"): -draft.wristband_minor, _("credit {amount}"): draft.wristband_minor}
    return {
        _("purchases {amount}"): draft.sales_minor,
        _("refund {amount}"): -draft.sales_minor,
        _("top-up {amount}"): draft.top_ups_minor,
        _("cash payout {amount}"): -draft.top_ups_minor,
    }
