"""The one list of doubts about money, for the closing's preview and for Summary (spec/closing.md, "Open items").

An item starts as a warning of the night report. A manager's decision ends the warning, but where the logs cannot prove
that decision right, the item stays on the list with its *risk*: what the organiser must still pay if it was wrong.

Risks follow from the signed entries alone. The preview folds its entries first and then reads this list, so it states
exactly what Summary will.

Suppose that a stolen till topped up 50.00, and that a finder spent 20.00 more than the cap with a blocked wristband.
The defaults reject the top-up and do not reimburse that 20.00. Both guests may be honest, so two items remain, and the
preview and Summary both name 70.00.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.messages import _, sentences
from mesh.office.closing.cases import unreimbursed_spending
from mesh.office.closing.outcome import Scope
from mesh.office.closing.reservations import reservation_id
from mesh.office.closing.untrusted_sales import withheld_sales
from mesh.office.payouts.planning import event_config
from mesh.office.traders.book import TraderBook
from mesh.office.traders.gap_nights import has_changed_hands, may_have_moved
from mesh.office.traders.lost_tills import LostTill, find_lost_tills
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment
from mesh.payments.entries.takings import TillNight
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.adjusting.unposted import UnpostedTaps
from mesh.payments.views.night.adjustments import night_adjustments
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.drawers import counted_late_minor
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import lost_devices
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.report import Problem
from mesh.payments.views.night.stale_adjustments import is_credit_withdrawn_since
from mesh.payments.views.workplaces import adjusted_bar
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.payments.views.wristbands.answers import unreimbursed_clones
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.untrusted_reissues import LeftBehind, find_left_behind
from mesh.values import replace


class Risk(StrEnum):
    CLONES = "clones"
    UNREIMBURSED = "unreimbursed"
    REPLACEMENTS = "replacements"
    ALLOWANCES = "allowances"
    TICKETS = "tickets"
    UNVERIFIED = "unverified"
    REJECTED = "rejected"
    GUESSED = "guessed"
    RESERVATIONS = "reservations"
    REFUNDS = "refunds"
    LEFT_BEHIND = "left_behind"


RISK_LABELS: Final = {
    Risk.CLONES: "Cloned or lost wristbands, not reimbursed",
    Risk.UNREIMBURSED: "Not reimbursed to guests whose money somebody else may have spent",
    Risk.REPLACEMENTS: "Possible replacements at lost tills, paid twice",
    Risk.ALLOWANCES: "Lost tills' top-ups, if crew allowances or replacements",
    Risk.TICKETS: "Credit from unknown tickets, if the shop cancelled them",
    Risk.UNVERIFIED: "Accepted top-ups that no count covers, if nobody paid for them",
    Risk.REJECTED: "Rejected taps, if real; the result already omits your own sales among them",
    Risk.GUESSED: "Sales, refunds and payouts whose seller or kind is a guess",
    Risk.RESERVATIONS: "Lost devices' reservations, if they were wrongly released or counted as paid out",
    Risk.REFUNDS: "Refunded purchases, if a lost till also voided them",
    Risk.LEFT_BEHIND: "Not carried over from wristbands that a revoked or untrusted till replaced",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenItem:
    wristband: str | None
    """Its number. None for a trader's sales."""
    text: str
    warning: Problem | None = None
    """The night report's, until a manager has decided."""
    risk: Risk | None = None
    risk_minor: int = 0
    row_id: str | None = None
    """The closing's row that decided it, unless it results from all of the wristband's rows."""
    is_explained: bool = False
    """True if the text says more than its risk's label, so that a row repeats it."""


def find_open_items(holdings: Holdings, warnings: Iterable[Problem]) -> list[OpenItem]:
    """Return the undecided items, and then the others by their risk. `warnings` come from `find_undecided`."""
    undecided = [OpenItem(wristband=warning.subject, text=warning.text, warning=warning) for warning in warnings]
    taps = list(find_decided(holdings))
    decided = [
        *_add_to_warnings(_wristband_risks(holdings), undecided),
        *_tap_risks(holdings, taps),
        *_UnpaidCredits(holdings, taps).find(),
        *_possibly_voided_refunds(holdings, (posted for _, posted in taps)),
        *_held_balance_risks(holdings),
        *guest_items(holdings),
    ]
    return undecided + sorted((item for item in decided if item.risk_minor), key=lambda item: -item.risk_minor)


def _add_to_warnings(risks: Iterable[OpenItem], undecided: list[OpenItem]) -> Iterator[OpenItem]:
    """Spending that nobody has decided about is one item, with both a warning and a risk. Yield the other risks."""
    positions = {item.wristband: position for position, item in reversed(list(enumerate(undecided)))}
    for item in risks:
        if item.risk_minor and (position := positions.pop(item.wristband, None)) is not None:
            undecided[position] = replace(undecided[position], risk=item.risk, risk_minor=item.risk_minor)
        else:
            yield item


def sum_risks(items: Iterable[OpenItem]) -> dict[Risk, int]:
    totals = dict.fromkeys(Risk, 0)
    for item in items:
        if item.risk is not None:
            totals[item.risk] += item.risk_minor
    return totals


def _decided(risk: Risk, card: bytes, risk_minor: int, row_id: str | None = None) -> OpenItem:
    wristband = wristband_number(card) if card else None
    return OpenItem(wristband=wristband, text=f"{RISK_LABELS[risk]}.", risk=risk, risk_minor=risk_minor, row_id=row_id)


def _adjusted(risk: Risk, adjustment: ManagerAdjustment, risk_minor: int) -> OpenItem:
    return _decided(risk, adjustment.card, risk_minor, adjustment_id(adjustment))


def _wristband_risks(holdings: Holdings) -> Iterator[OpenItem]:
    """Yield what a guest bears, although somebody else may have spent it."""
    for risk, amounts_minor in (
        (Risk.CLONES, unreimbursed_clones(HeldCases(holdings))),
        (Risk.UNREIMBURSED, unreimbursed_spending(holdings)),
    ):
        for card, amount_minor in amounts_minor.items():
            yield _decided(risk, card, amount_minor)


def _tap_risks(holdings: Holdings, decided: Iterable[tuple[UnpostedTaps, ManagerAdjustment]]) -> Iterator[OpenItem]:
    """Yield what a guest or a trader lacks if rejected taps were real, or if the wrong seller was paid."""
    views = holdings.views
    book = TraderBook.of(views)
    for taps, posted in decided:
        yield _adjusted(Risk.REJECTED, posted, taps.rejected_minor(posted))
        if posted.wristband_minor != taps.draft.wristband_minor + taps.balance_sync_minor:  # Or else it was credited.
            yield _adjusted(Risk.REJECTED, posted, taps.balance_sync_minor)
        payouts_minor = max(0, -posted.top_ups_minor)  # These may have been sales.
        if taps.is_party_guessed or has_changed_hands(views, book, taps) or may_have_moved(views, book, taps):
            yield _adjusted(Risk.GUESSED, posted, abs(posted.sales_minor) + payouts_minor)
    for correction in withheld_sales(holdings):
        yield _adjusted(Risk.REJECTED, correction, -correction.trader_minor)


def _held_balance_risks(holdings: Holdings) -> Iterator[OpenItem]:
    views = holdings.views
    # Every other device has delivered all of its entries, so it cannot have used the reservation.
    lost = {key_id(device.log_key) for device, _ in lost_devices(holdings)}
    for approval in views.approvals.released_unused(lost):
        yield _decided(Risk.RESERVATIONS, approval.card, approval.amount_minor, reservation_id(approval))


def guest_items(holdings: Holdings, only: Scope = None) -> Iterator[OpenItem]:
    """Yield the items that a wristband's page shows too."""
    money = event_config(holdings.views).currency.format
    for left in find_left_behind(holdings.views.cards, only):
        item = _decided(Risk.LEFT_BEHIND if left.is_accepted else Risk.REJECTED, left.card, left.amount_minor)
        yield replace(item, text=_describe_left_behind(left, money), is_explained=True)


def _describe_left_behind(left: LeftBehind, money: Callable[[int], str]) -> str:
    facts = {
        "old": wristband_number(left.card),
        "new": wristband_number(left.holders[-1]),
        "amount": money(left.amount_minor),
    }
    if not left.is_accepted:
        rejected = _("The replacement of wristband {old} with {new} was rejected, so the money stayed on the old one.")
        further = _("If it was real, the guest lacks {amount} besides what it moved.")
        return sentences(rejected.format(**facts), further.format(**facts) if left.amount_minor else "")
    cause = _("A revoked or untrusted till replaced wristband {old}, so {amount} was not carried over to {new}.")
    spent = _("Of that, {amount} was spent afterwards. If a finder spent it, first reimburse it on the page of {old}.")
    remedy = _("Make a correction from wristband {old} to {new}, or to the venue if the guest has had the money since.")
    return sentences(
        cause.format(**facts),
        spent.format(amount=money(left.spent_minor), old=facts["old"]) if left.spent_minor else "",
        _("It has expired, so first restore it.") if left.expired_minor else "",
        remedy.format(old=facts["old"], new=facts["new"]),
    )


def _possibly_voided_refunds(holdings: Holdings, posted: Iterable[ManagerAdjustment]) -> Iterator[OpenItem]:
    """A lost till's void looks like a top-up, and then does not cancel a manager's refund of the same sale."""
    credits_minor = Counter[tuple[bytes, int | None]]()
    for body in posted:
        if body.is_unverified and body.top_ups_minor > 0:
            credits_minor[body.card, body.serial] += body.top_ups_minor
    for (card, serial), credit_minor in credits_minor.items():
        adjustments = (signed.body for signed in holdings.views.cards.account(card).adjustments)
        refunded_minor = sum(body.wristband_minor for body in adjustments if body.purchase and body.serial == serial)
        yield _decided(Risk.REFUNDS, card, min(credit_minor, refunded_minor))


class _UnpaidCredits:
    """Finds the accepted top-ups for which no money may have arrived.

    A count ends that doubt, because whatever is missing then becomes a shortage: the treasurer's totals, the record of
    what a trader's lost till took, or the count of the shift that has an interrupted top-up.
    """

    def __init__(self, holdings: Holdings, decided: Sequence[tuple[UnpostedTaps, ManagerAdjustment]]) -> None:
        self._holdings = holdings
        self._views = holdings.views
        self._book = TraderBook.of(self._views)
        self._nights = find_nights(self._views)
        self._devices: dict[int | None, DeviceCertificate] = {
            device.serial: device for device in self._views.devices.all()
        }
        self._in_doubt = {posted for taps, posted in decided if taps.doubt is not None or taps.maybe_unpaid_minor}
        self._counted_minor: dict[int, int] = {}

    def find(self) -> Iterator[OpenItem]:
        has_totals = self._views.takings.latest() is not None
        for night, *_position, body in night_adjustments(self._views, self._nights):
            if body.top_ups_minor <= 0:
                continue
            is_traders = self._is_at_trader(body, night)
            if is_traders:
                till = self._lost_tills.get(TillNight(body.serial or 0, night))
                is_uncounted = body.is_unverified and till is not None and till.credits.awaits_takings
            else:
                is_uncounted = not has_totals
            if is_uncounted and body.is_unverified and not is_traders and self._views.has_allowances():
                yield _adjusted(Risk.ALLOWANCES, body, body.top_ups_minor)
            elif is_uncounted and body.may_be_replacement:
                yield _adjusted(Risk.REPLACEMENTS, body, body.top_ups_minor)
            elif ticket_minor := self._views.tickets.untied_minor(body):  # The shop took this money, and no drawer.
                if self._is_ticket_credit_withdrawn:
                    yield _adjusted(Risk.TICKETS, body, ticket_minor)
            elif is_uncounted and body in self._in_doubt:
                yield _adjusted(Risk.UNVERIFIED, body, body.top_ups_minor - self._take_counted_minor(body))

    def _is_at_trader(self, body: ManagerAdjustment, night: int) -> bool:
        if (device := self._devices.get(body.serial)) is None:
            return False
        bar = adjusted_bar(self._views, device, body)
        return bool(self._book.holder(device.serial, night, current_night(self._nights).number, bar))

    @cached_property
    def _lost_tills(self) -> dict[TillNight, LostTill]:
        return find_lost_tills(self._holdings, self._book)

    @cached_property
    def _is_ticket_credit_withdrawn(self) -> bool:
        return is_credit_withdrawn_since(0, self._holdings.batches, self._views.tickets)

    def _take_counted_minor(self, body: ManagerAdjustment) -> int:
        """Return how much of an interrupted top-up its till's counts cover. Each counted amount covers only one."""
        serial = body.serial
        if body.gap != UNFINISHED_TOP_UP or serial is None:
            return 0
        if serial not in self._counted_minor:
            self._counted_minor[serial] = max(0, counted_late_minor(self._holdings, serial))
        covered_minor = min(body.top_ups_minor, self._counted_minor[serial])
        self._counted_minor[serial] -= covered_minor
        return covered_minor
