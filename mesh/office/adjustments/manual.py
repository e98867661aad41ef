"""Draft the adjustments whose amounts a manager states: payments by hand, corrections, and their cancellation."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from enum import StrEnum
from typing import Final, NamedTuple

from mesh.core.kinds import SELLING
from mesh.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.entries.transaction import HASH_PREFIX_BYTES
from mesh.office.adjustments.plan import AdjustmentPlan, CannotAdjust, adjustment_id, make_plan
from mesh.office.payouts.planning import entry_reader, event_config
from mesh.office.sign_off import check_reason
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import find_registers
from mesh.remedies import SettleMissingTaps, ShowCase, option
from mesh.views.night.holdings import Holdings
from mesh.views.night.nights import current_night, find_nights
from mesh.views.night.scope import select_night
from mesh.views.payable import HOLD_TEXTS, assess_payable
from mesh.views.wristbands.number import find_wristband, wristband_number

_REPEATED: Final = "This is already recorded. For a further adjustment of the same amount, give another note."


class PartyType(StrEnum):
    VENUE = "venue"
    WRISTBAND = "wristband"
    BAR = "bar"
    TRADER = "trader"


class Party(NamedTuple):
    type: PartyType
    name: str = ""


def parse_party(text: str) -> Party:
    """Parse `venue`, `wristband:NUMBER`, `bar:NAME` or `trader:NAME`."""
    prefix, _, name = (part.strip() for part in text.partition(":"))
    if prefix.lower() not in set(PartyType):
        raise CannotAdjust(f"{text!r} must be venue, wristband:NUMBER, bar:NAME or trader:NAME")
    party = Party(PartyType(prefix.lower()), name)
    if party.type is PartyType.VENUE and name:
        raise CannotAdjust(f"the venue has no name. Is {name!r} a wristband, a bar or a trader?")
    if party.type is not PartyType.VENUE and not name:
        raise CannotAdjust(f"say which {party.type}", option(f", as in {party.type}:NAME"))
    return party


def plan_payment(holdings: Holdings, wristband: str, amount: str, note: str) -> AdjustmentPlan:
    """Record that a guest was paid outside the tills and the payout runs."""
    draft = ManagerAdjustment(
        reason=Reason.PAID_BY_HAND,
        subject=b"",
        card=find_wristband(wristband, holdings.views.cards.known_cards()),
        wristband_minor=-_parse_amount(holdings, amount),
        note=note,
    )
    return _plan(holdings, draft, None)


def plan_correction(
    holdings: Holdings, amount: str, source: Party, target: Party, note: str, night: int | None = None
) -> AdjustmentPlan:
    """Move an amount from one party to another."""
    if source.type is target.type:
        raise CannotAdjust(
            "choose two different kinds of party. Between two wristbands, bars or traders, make two corrections "
            "through the venue"
        )
    if not note.strip():
        raise CannotAdjust("a correction needs a note that gives its reason")
    amount_minor, draft = _parse_amount(holdings, amount), ManagerAdjustment(reason=Reason.CORRECTION, subject=b"")
    draft = _credit(holdings, _credit(holdings, draft, source, -amount_minor), target, amount_minor)
    return _plan(holdings, replace(draft, note=note), night)


def _credit(holdings: Holdings, draft: ManagerAdjustment, party: Party, amount_minor: int) -> ManagerAdjustment:
    views = holdings.views
    match party.type:
        case PartyType.VENUE:
            return draft
        case PartyType.WRISTBAND:
            return replace(
                draft, card=find_wristband(party.name, views.cards.known_cards()), wristband_minor=amount_minor
            )
        case PartyType.TRADER:
            return replace(draft, trader=TraderBook.read(holdings).find(party.name).name, trader_minor=amount_minor)
        case PartyType.BAR:
            bars = find_registers([one for one in views.devices.all() if one.roles & SELLING], [party.name])
            if len(fingerprints := sorted({bar.fingerprint for bar in bars})) > 1:
                listed = ", ".join(fingerprints)
                raise CannotAdjust(f"several devices were named {party.name!r}. Give one's fingerprint: {listed}")
            return replace(draft, serial=bars[-1].serial, sales_minor=amount_minor)


def _parse_amount(holdings: Holdings, amount: str) -> int:
    if not (amount_minor := event_config(holdings.views).currency.parse(amount)):
        raise CannotAdjust("the amount must be above 0")
    return amount_minor


def _plan(holdings: Holdings, draft: ManagerAdjustment, night: int | None) -> AdjustmentPlan:
    """The subject derives from the request, so that it counts once if two offices, or a restored one, repeat it."""
    check_reason(draft.note)
    nights = find_nights(holdings.views)
    subject = hashlib.sha256(replace(draft, night=night or 0).encode()).digest()[:HASH_PREFIX_BYTES]
    number = (current_night(nights) if night is None else select_night(nights, night)).number
    plan = make_plan(holdings.views, [replace(draft, subject=subject, night=number)])
    notes = _check_balance(holdings, draft.card, draft.wristband_minor) if plan.adjustments else [_REPEATED]
    return replace(plan, notes=notes)


def _check_balance(holdings: Holdings, card: bytes, change_minor: int) -> list[str]:
    """Refuse to overdraw a wristband. Return what the manager should know about its account."""
    if not card:
        return []
    payable = assess_payable(holdings.views, card, entry_reader(holdings))
    number, balance = wristband_number(card), event_config(holdings.views).currency.format(payable.amount_minor)
    remarks = [HOLD_TEXTS[hold] for hold in payable.holds] + ["the wristband was replaced"] * payable.is_replaced
    if payable.amount_minor + change_minor < 0:
        raise CannotAdjust("; ".join([f"wristband {number} has only {balance}", *remarks]), ". Nothing was changed")
    return [f"Before this, wristband {number} has {balance}.", *(f"Warning: {remark}." for remark in remarks)]


def plan_cancellation(holdings: Holdings, wanted_id: str) -> AdjustmentPlan:
    """Cancel a payment by hand, a correction or the expiry of one balance, or reject one posted gap."""
    bodies = (signed.body for signed in holdings.views.cards.adjustments())
    if (found := next((one for one in bodies if adjustment_id(one) == wanted_id.strip().lower()), None)) is None:
        raise CannotAdjust(f"no adjustment has the id {wanted_id!r}", option(". 'tapmesh adjust list' shows the ids"))
    number = wristband_number(found.card)
    if found.reason is Reason.UNTRUSTED_TAP:
        revise = SettleMissingTaps().phrase(page="decide again for that wristband", wristband=number, decide="reject")
        raise CannotAdjust("this adjustment posts taps. To take it back, ", revise)
    if found.reason is Reason.OWN_PURCHASES:
        raise CannotAdjust("this charge belongs to a case. To change it, ", ShowCase())
    notes = _check_balance(holdings, found.card, -found.wristband_minor)
    amount = event_config(holdings.views).currency.format(max(map(abs, found.amounts)))
    summary = f"This cancels the adjustment of {amount}." if any(found.amounts) else "It was already cancelled."
    return make_plan(holdings.views, [found.cancelled()], notes=[summary, *notes])
