"""The standard outcomes of interrupted taps (spec/closing.md, "Taps").

An *interrupted* credit has been paid for, but nobody saw it reach the wristband. The guest must get it exactly once:

| If | Default | Because |
|---|---|---|
| a manager's correction gave it to the guest out of that till | reject | the till's drawer would be charged twice |
| another top-up has that amount, and either drawer lacks it | reject | only one payment arrived |
| its reader lists more returns than its cap allows | reject | no wristband vouches for them |
| otherwise | accept | the guest has paid |

The hardest case: a guest hands over 20.00 at Gate, the tap is torn, and staff answer "kept". Her next top-up, at Main,
is 20.00 too. Preset amounts make that common, so the match alone proves nothing, and the counts decide:

| Gate has | Main has | What happened | She gets |
|---|---|---|---|
| 20.00 | 20.00 | she paid twice | 40.00 |
| nothing | 20.00 | Gate gave the cash back after all | 20.00 |
| 20.00 | nothing | Main believed her, and entered it without payment | 20.00 |

A top-up that a till has completed gets a row only if the outcome differs from that completion.

If a drawer was not counted, or is short by another amount, the answer stands. So it does without a second top-up: a
cashier who answers "kept" for a friend's unpaid 400.00 gets the friend credited, and is 400.00 short
(:mod:`mesh.payments.views.night.kept_cash`).
"""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _
from mesh.office.closing.outcome import Answers, Outcome, Scope
from mesh.office.closing.taps import TapRows
from mesh.office.lost_till_money import is_short_by
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.completed_top_up import BY_TILL
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Doubt, Verdict
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.staff import cashier_label, cashier_names
from mesh.payments.views.night.drawers import find_difference_minor
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.unfinished_top_ups import (
    LogPosition,
    UnfinishedTopUp,
    adjustment_for,
    find_repeats,
    is_corrected_at_till,
    unfinished_top_ups,
)
from mesh.payments.views.wristbands.gap_split import CountAs
from mesh.values import replace

_INTERRUPTED: Final = _("Interrupted top-ups and refunds")


def interrupted_tap_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views = holdings.views
    listed = unfinished_top_ups(views, with_posted=True, only=only)
    unfinished = {top_up.tap.tap_id: top_up for top_up in listed if not _is_decided(views, top_up)}
    if not unfinished:
        return
    cards = (top_up.tap.card for top_up in unfinished.values())
    found = TapSearch.of(holdings).find(cards, with_posted=True)
    drafts = [taps for taps in found if taps.doubt is Doubt.UNFINISHED]
    subjects = {taps.draft.shared_subject for taps in drafts if taps.draft.subject in unfinished}
    rows = TapRows(holdings, answers, [taps for taps in drafts if taps.draft.shared_subject in subjects])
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
        elif adjustment_for(views.cards, top_up) != replace(parts[0].draft, number=BY_TILL):
            yield rows.draft(parts, _INTERRUPTED, Verdict.ACCEPT, _describe_answer(holdings, top_up))


def _is_decided(views: DeviceViews, top_up: UnfinishedTopUp) -> bool:
    posted = adjustment_for(views.cards, top_up)
    return posted is not None and posted.number != BY_TILL


def _refunds_by_reader(views: DeviceViews) -> Counter[int]:
    refunds_minor = Counter[int]()
    for top_up in unfinished_top_ups(views, with_posted=True):
        if top_up.tap.operation is Operation.REFUND:
            refunds_minor[top_up.till.serial] += max(top_up.tap.amount_minor, top_up.deposits_minor or 0)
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
    if is_corrected_at_till(holdings.views, top_up):
        return _("The guest has since been credited that amount.")
    repeats = find_repeats(holdings.views, top_up)
    if not repeats:
        return None
    amount_minor = top_up.tap.amount_minor
    # What each shift's count does not expect: without an answer, the first payment.
    unexpected = {position: 0 for position in (top_up.cash_position, *repeats) if position is not None}
    if top_up.kept is None and top_up.money is not None:
        unexpected.setdefault(LogPosition(top_up.money.log_id, top_up.money.seq), amount_minor)
    for position, unexpected_minor in unexpected.items():
        difference_minor = find_difference_minor(holdings, position)
        if difference_minor is not None and is_short_by(unexpected_minor - difference_minor, amount_minor):
            till = holdings.geneses[position.log_id].certificate.name
            text = _("The guest has since been credited that amount, and the cash drawer at {till} lacks one payment.")
            return text.format(till=till)
    return None
