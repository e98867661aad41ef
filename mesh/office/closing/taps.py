"""The standard outcomes of missing, untrusted and interrupted taps (spec/closing.md, "Taps").

A *missing* tap has no entry, but a wristband's records show it. An *untrusted* one has an entry that does not count.
The default believes whatever no thief can have made. The first rule that applies decides:

| If | Default | Because |
|---|---|---|
| a device in service may have the entry | leave open | it may still deliver the tap, or abort it |
| a stolen key could have made the tap | reject | a thief can invent both credits and sales |
| a stolen key could have added a credit before it | accept only purchases | an honest record proves only its own tap |
| otherwise | accept | an honest device wrote the record |

An *interrupted* credit has been paid for, but nobody saw it reach the wristband. The guest must get it exactly once:

| If | Default | Because |
|---|---|---|
| a manager's correction gave the guest that amount | reject | the guest has complained, and was credited |
| another top-up has that amount, and staff did not answer | reject | it was probably entered again |
| likewise, staff answered "kept", but either drawer lacks the amount | reject | only one payment arrived |
| its reader lists more returns than its cap allows | reject | no wristband vouches for them |
| otherwise | accept | the guest has paid |

The hardest case: a guest hands over 20.00 at Gate, the tap is torn, and staff answer "kept". Her next top-up, at Main,
is 20.00 too. Preset amounts make that common, so the match alone proves nothing, and the counts decide:

| Gate has | Main has | What happened | She gets |
|---|---|---|---|
| 20.00 | 20.00 | she paid twice | 40.00 |
| nothing | 20.00 | Gate gave the cash back after all | 20.00 |
| 20.00 | nothing | Main believed her, and entered it without payment | 20.00 |

If a drawer was not counted, or is short by another amount, the answer stands. So it does without a second top-up: a
cashier who answers "kept" for a friend's unpaid 400.00 gets the friend credited, and is 400.00 short
(:mod:`mesh.payments.views.night.kept_cash`).
"""

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.messages import Message, _, join, sentences
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope, as_entries
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import closing_obstacles, event_config
from mesh.office.traders.gap_nights import assign_nights
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment
from mesh.payments.formats.tap_labels import VOIDED_DEPOSITS
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps, Verdict
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.staff import cashier_label, cashier_names
from mesh.payments.views.night.drawers import find_difference_minor
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.sign_off import lost_serials
from mesh.payments.views.payable import Hold
from mesh.payments.views.unfinished_top_ups import UnfinishedTopUp, find_corrections, find_repeats, unfinished_top_ups
from mesh.payments.views.wristbands.adjustments import adjustment_id, lapsed_gap_decision
from mesh.payments.views.wristbands.gap_split import CountAs

_LOST: Final = _("Taps at lost devices")
_SUSPECT: Final = _("Taps that a stolen key could have made")
_AWAITED: Final = _("Taps that a device may still deliver")
_INTERRUPTED: Final = _("Interrupted top-ups and refunds")
_COUNT_ERROR_SHARE: Final = 0.1
"""Few counts are exact, so a drawer lacks an amount if its shortage is within this share of that amount."""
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
    found = TapSearch(views, entry_reader(holdings)).find(only)
    rows = _Rows(holdings, answers, [taps for taps in found if taps.doubt is not Doubt.UNFINISHED])
    if not rows.parts:
        return
    is_complete = not any(closing_obstacles(holdings))
    lost = lost_serials(views, find_nights(views))
    for parts in rows.parts:
        first = parts[0]
        is_cleared = bool(first.suspects) and first.suspects.issubset(answers.not_stolen)
        if first.doubt is Doubt.IN_SERVICE or not (is_complete or _needs_no_other_device(first, lost)):
            yield rows.draft(parts, _AWAITED, OPEN, _("Sync every device, or write it off."))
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


def interrupted_tap_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views = holdings.views
    unfinished = {top_up.tap.tap_id: top_up for top_up in unfinished_top_ups(views, only=only)}
    if not unfinished:
        return
    found = TapSearch(views, entry_reader(holdings)).find(top_up.tap.card for top_up in unfinished.values())
    rows = _Rows(holdings, answers, [taps for taps in found if taps.doubt is Doubt.UNFINISHED])
    config = event_config(views)
    caps = config.stated.caps(config.per_tap_cap_minor, caps_all_returns=False)  # Torn taps keep the lower default.
    refunds_minor = _refunds_by_reader(views) if any(top_up.is_refund for top_up in unfinished.values()) else Counter()
    # Of two attempts at one top-up, the first to be drafted is accepted. That must be the one that staff vouch for.
    for parts in sorted(rows.parts, key=lambda parts: unfinished[parts[0].draft.subject].kept is None):
        top_up = unfinished[parts[0].draft.subject]
        if reason := _explain_repeat(holdings, top_up):
            yield rows.draft(parts, _INTERRUPTED, Verdict.REJECT, reason)
        elif top_up.is_refund and refunds_minor[top_up.till.serial] > caps.bar_returns_minor:
            # No wristband vouches for a torn tap, so a reader could list any number of returned deposits.
            yield rows.draft(parts, _INTERRUPTED, Verdict.REJECT, _("That reader lists too many interrupted returns."))
        elif parts[0].is_split_guessed:
            yield rows.draft(parts, _INTERRUPTED, CountAs.DEPOSITS)  # The organiser bears a guess, and no trader.
        else:
            yield rows.draft(parts, _INTERRUPTED, Verdict.ACCEPT, _describe_answer(holdings, top_up))


def _refunds_by_reader(views: DeviceViews) -> Counter[int]:
    refunds_minor = Counter[int]()
    for top_up in unfinished_top_ups(views, with_posted=True):
        if top_up.tap.operation is Operation.REFUND:
            refunds_minor[top_up.till.serial] += top_up.tap.amount_minor
    return refunds_minor


def _describe_answer(holdings: Holdings, top_up: UnfinishedTopUp) -> str:
    if top_up.kept is None:
        return ""
    cashier = cashier_label(cashier_names(holdings.views.staff.known()), top_up.kept.cashier) or _("Staff")
    difference_minor = find_difference_minor(holdings, top_up.cash_position) if top_up.cash_position else None
    if difference_minor is None or difference_minor >= 0:
        return _("{cashier} said that they kept the payment.").format(cashier=cashier)
    shortage = event_config(holdings.views).currency.format(-difference_minor)
    message = _("{cashier} said that they kept the payment, but with it their shift is {shortage} short.")
    return message.format(cashier=cashier, shortage=shortage)


def _explain_repeat(holdings: Holdings, top_up: UnfinishedTopUp) -> str | None:
    """Return why the guest seems to have this credit already, or None if it is still due."""
    repeats = find_repeats(holdings.views, top_up)
    if find_corrections(holdings.views, top_up) or (repeats and top_up.kept is None):
        return _("The guest has since been credited that amount.")
    if not repeats:
        return None
    amount_minor = top_up.tap.amount_minor
    for position in filter(None, (top_up.cash_position, *repeats)):
        difference_minor = find_difference_minor(holdings, position)
        if difference_minor is not None and abs(difference_minor + amount_minor) <= _COUNT_ERROR_SHARE * amount_minor:
            till = holdings.geneses[position.log_id].certificate.name
            text = _("The guest has since been credited that amount, and the cash drawer at {till} lacks one payment.")
            return text.format(till=till)
    return None


def _row_key(draft: ManagerAdjustment) -> object:
    """A gap may take two adjustments, like an untrusted replacement or a torn void. Each pair is decided together."""
    return draft.shared_subject if draft.gap in {None, UNFINISHED_TOP_UP} else (draft.card, draft.gap)


class _Rows:
    def __init__(self, holdings: Holdings, answers: Answers, found: Sequence[UnpostedTaps]) -> None:
        self._holdings = holdings
        self._answers = answers
        self._money = event_config(holdings.views).currency.format
        grouped = defaultdict[object, list[UnpostedTaps]](list)
        for taps in found:
            grouped[_row_key(taps.draft)].append(taps)
        self.parts = list(grouped.values())
        placed = assign_nights(holdings, found)
        self._changed_hands = {_row_key(taps.draft) for taps in placed if taps.doubt is Doubt.UNKNOWN_NIGHT}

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
        if _row_key(first.draft) in self._changed_hands:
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
            search = TapSearch(self._holdings.views, entry_reader(self._holdings), count_as=option.count_as)
            parts = [taps for taps in search.find([draft.card]) if _row_key(taps.draft) == _row_key(draft)]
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
        if _row_key(first.draft) in self._changed_hands:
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
    if draft.subject.startswith(VOIDED_DEPOSITS):
        return {_("deposits charged {amount}"): draft.sales_minor, _("deposits returned {amount}"): -draft.sales_minor}
    if draft.gap is None:
        return {_("debit {amount}"): -draft.wristband_minor, _("credit {amount}"): draft.wristband_minor}
    return {
        _("purchases {amount}"): draft.sales_minor,
        _("refund {amount}"): -draft.sales_minor,
        _("top-up {amount}"): draft.top_ups_minor,
        _("cash payout {amount}"): -draft.top_ups_minor,
    }
