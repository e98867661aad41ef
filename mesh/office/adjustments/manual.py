"""Draft the adjustments whose amounts a manager states: payments by hand, corrections, and their cancellation."""

import hashlib
from enum import StrEnum
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.core.kinds import SELLING, Role
from mesh.office.adjustments.plan import AdjustmentPlan, CannotAdjust, make_plan
from mesh.office.adjustments.purpose import NO_TAP, find_known_taps, post_instead, require_posted, require_purpose
from mesh.office.payouts.planning import event_config
from mesh.office.sign_off import check_reason
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import find_registers
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.formats.tap_labels import REPAID_DEPOSITS, with_prefix
from mesh.payments.remedies import Caution, SettleDoubts, SettleMissingTaps, ShowCase, option
from mesh.payments.views.missing_taps import wristband_source
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.scope import select_night
from mesh.payments.views.night.stale_adjustments import is_stale_correction, stale_credit_minor
from mesh.payments.views.payable import HOLD_TEXTS, assess_payable
from mesh.payments.views.stand_ins import as_stand_in, was_signed
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.workplaces import adjusted_bar, bars_in_night, bars_with_sales, with_bar
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.payments.views.wristbands.allowance import is_allowance, void_label
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.payouts import PayoutState, paid_out_minor
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.statement import wristband_statement
from mesh.values import replace

REPEATED: Final = "This is already recorded. For a further adjustment of the same amount, give another note."
_NO_BAR: Final = "no bar"
_POSTS_TAP: Final = "This posts the tap itself instead of a correction, so that it counts once."
_TAP_COUNTS: Final = "That tap is already in the wristband's balance."


class PartyType(StrEnum):
    VENUE = "venue"
    WRISTBAND = "wristband"
    BAR = "bar"
    TILL = "till"
    TRADER = "trader"
    DEPOSITS = "deposits"


class Party(NamedTuple):
    type: PartyType
    name: str = ""


def parse_party(text: str) -> Party:
    """Parse `venue`, `deposits`, `wristband:NUMBER`, `bar:NAME`, `till:NAME` or `trader:NAME`."""
    prefix, _, name = (part.strip() for part in text.partition(":"))
    if prefix.lower() not in set(PartyType):
        raise CannotAdjust(f"{text!r} must be venue, wristband:NUMBER, bar:NAME, till:NAME or trader:NAME, or deposits")
    party = Party(PartyType(prefix.lower()), name)
    if party.type is PartyType.DEPOSITS:
        return Party(party.type)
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
        wristband_minor=-parse_amount(holdings, amount),
        note=note,
    )
    return _refuse_stale_credit(holdings, _plan(holdings, [draft], None))


def plan_correction(
    holdings: Holdings,
    amount: str,
    source: Party,
    target: Party,
    note: str,
    night: int | None = None,
    replaces: str = "",
) -> AdjustmentPlan:
    """Move an amount from one party to another.

    `replaces` is the id of the tap that this makes up for, the register of a tap that nobody has seen, or `NO_TAP`.
    Raises `PurposeNeeded` if it is empty, although the wristband may lack a tap.
    """
    types = {source.type, target.type}
    if types <= {PartyType.BAR, PartyType.TILL} or types in ({PartyType.VENUE}, {PartyType.TRADER}):
        raise CannotAdjust(
            "choose two different kinds of party. Between two devices or two traders, make two corrections through "
            "the venue"
        )
    if PartyType.DEPOSITS in types and source.type is not PartyType.TRADER:
        raise CannotAdjust("the deposits can only receive a correction, and only from a trader")
    may_replace_tap = PartyType.WRISTBAND in types and not types <= {PartyType.WRISTBAND, PartyType.TRADER}
    if replaces not in {"", NO_TAP} and not may_replace_tap:
        raise CannotAdjust("only a correction between a wristband and the venue, a bar or a till can replace a tap")
    if not note.strip():
        raise CannotAdjust("a correction needs a note that gives its reason")
    amount_minor = parse_amount(holdings, amount)
    empty = ManagerAdjustment(reason=Reason.CORRECTION, subject=b"", note=note)
    debit = _credit(holdings, empty, source, -amount_minor)
    if types != {PartyType.WRISTBAND}:
        registers = (party.name for party in (source, target) if party.type in {PartyType.BAR, PartyType.TILL})
        both_sides = _credit(holdings, debit, target, amount_minor)
        if may_replace_tap and replaces != NO_TAP:
            return _plan_for_tap(holdings, both_sides, night, next(registers, ""), replaces)
        return _plan(holdings, [both_sides], night, register=next(registers, ""))
    # An adjustment names one wristband, so a correction between two takes two.
    credit = _credit(holdings, empty, target, amount_minor)
    if credit.card == debit.card:
        raise CannotAdjust("choose two different wristbands")
    return _refuse_stale_credit(holdings, _plan(holdings, [debit, credit], night))


def _refuse_stale_credit(holdings: Holdings, plan: AdjustmentPlan) -> AdjustmentPlan:
    """The closing cancels a credit whose tap has arrived. If the guest has had it by then, the venue pays it twice."""
    views = holdings.views
    for debit in (body for body in plan.adjustments if body.wristband_minor < 0):
        statement = wristband_statement(wristband_source(views, entry_reader(holdings)), debit.card)
        stale_minor = stale_credit_minor(views, debit.card, statement)
        if stale_minor and statement.own_minor + debit.wristband_minor < stale_minor:
            amount, number = event_config(views).currency.format(stale_minor), wristband_number(debit.card)
            cause = f"wristband {number} may have {amount} twice, as a correction and as the tap that it replaced"
            raise CannotAdjust(cause, ". First ", SettleDoubts())
    return plan


def _plan_for_tap(
    holdings: Holdings, draft: ManagerAdjustment, night: int | None, register: str, replaces: str
) -> AdjustmentPlan:
    known = find_known_taps(holdings, draft)
    if not replaces:
        require_purpose(holdings, known, draft)
        return _plan(holdings, [draft], night, register)
    if replaces in known:
        check_reason(draft.note)
        plan = make_plan(holdings.views, post_instead(holdings, known[replaces], draft))
        return replace(plan, notes=[_POSTS_TAP if plan.adjustments else _TAP_COUNTS])
    device, _bar = _find_register(holdings, replaces)
    if draft.serial not in {None, device.serial}:
        raise CannotAdjust(f"a correction with {register} cannot replace a tap at {device.name}")
    require_posted(holdings, known, device)
    if not register and draft.wristband_minor > 0 and Role.TILL in device.roles:
        # That till took the guest's money. At the venue's cost, the money would also remain as a surplus.
        draft, register = replace(draft, top_ups_minor=draft.wristband_minor), replaces
    return _plan(holdings, [replace(draft, serial=device.serial)], night, register, stands_in=True)


def _credit(holdings: Holdings, draft: ManagerAdjustment, party: Party, amount_minor: int) -> ManagerAdjustment:
    """Return the draft with an amount in a party's favour. The venue has no field: it bears the difference."""
    views = holdings.views
    match party.type:
        case PartyType.VENUE:
            return draft
        case PartyType.DEPOSITS:
            return replace(draft, subject=REPAID_DEPOSITS)
        case PartyType.WRISTBAND:
            return replace(
                draft, card=find_wristband(party.name, views.cards.known_cards()), wristband_minor=amount_minor
            )
        case PartyType.TRADER:
            return replace(draft, trader=TraderBook.read(holdings).find(party.name).name, trader_minor=amount_minor)
        case PartyType.BAR:
            return replace(draft, serial=_find_register(holdings, party.name)[0].serial, sales_minor=amount_minor)
        case PartyType.TILL:
            # A till owes the money that it took for top-ups, so a credit lowers them.
            return replace(draft, serial=_find_register(holdings, party.name)[0].serial, top_ups_minor=-amount_minor)


def _find_register(holdings: Holdings, text: str) -> tuple[DeviceCertificate, str | None]:
    """Parse `REGISTER`, `REGISTER (BAR)`, or `BAR` for the first of its registers that has sold there."""
    known = [device for device in holdings.views.devices.all() if device.roles & SELLING]
    if group := holdings.views.venue.bars().get(text):
        if sellers := [device for device in known if group.name in bars_with_sales(holdings.views, device)]:
            return sellers[0], group.name
        raise CannotAdjust(f"{group.name} has no sales yet, so give the fingerprint of one of its registers")
    name = text
    bar = None
    for label in (_NO_BAR, *(record.name for record in holdings.views.venue.bars().records)):
        if text.endswith(f" ({label})") and not any(same_device_name(device.name, text) for device in known):
            name = text.removesuffix(f" ({label})")
            bar = "" if label == _NO_BAR else label
    found = find_registers(known, [name])
    fingerprints = sorted({device.fingerprint for device in found})
    if len(fingerprints) > 1:
        raise CannotAdjust(f"several devices were named {name!r}. Give one's fingerprint: {', '.join(fingerprints)}")
    return found[-1], bar


def _at_bar(holdings: Holdings, draft: ManagerAdjustment, text: str) -> ManagerAdjustment:
    """Name the bar of a correction. The manager has to choose if the register sold at several."""
    views = holdings.views
    register, bar = _find_register(holdings, text)
    if bar is None:
        worked = bars_in_night(views, register, draft.night)
        bar, *others = sorted(bars_with_sales(views, register).intersection(worked) | {worked[-1]})
        if others:
            choices = " or ".join(f"'{text} ({name or _NO_BAR})'" for name in (bar, *others))
            raise CannotAdjust(f"{register.name} moved in night {draft.night}, so name it as {choices}")
    elif bar and not views.venue.bars().has_served(register.name, bar):
        raise CannotAdjust(f"{register.name} was never a register of {bar}")
    draft = with_bar(views, register, draft, bar)
    if adjusted_bar(views, register, draft) != bar:
        raise CannotAdjust(f"{register.name} has moved, so make two corrections through the venue")
    return draft


def parse_amount(holdings: Holdings, amount: str) -> int:
    if not (amount_minor := parse_typed_amount(event_config(holdings.views).currency, amount)):
        raise CannotAdjust("the amount must be above 0")
    return amount_minor


def _plan(
    holdings: Holdings,
    drafts: list[ManagerAdjustment],
    night: int | None,
    register: str = "",
    *,
    stands_in: bool = False,
) -> AdjustmentPlan:
    """The subject derives from the request, so that it counts once if two offices, or a restored one, repeat it."""
    check_reason(drafts[0].note)
    nights = find_nights(holdings.views)
    request = b"".join(replace(draft, night=night or 0).encode() for draft in drafts)
    subject = with_prefix(hashlib.sha256(request).digest()[:HASH_PREFIX_BYTES], label=drafts[0].subject)
    if is_void := not stands_in and _voids_allowance(holdings, drafts[0]):
        subject = with_prefix(subject, void_label(holdings.views.cards, drafts[0].card))
    chosen_night = current_night(nights) if night is None else select_night(nights, night)
    drafts = [replace(draft, subject=subject, night=chosen_night.number) for draft in drafts]
    if register:
        drafts = [_at_bar(holdings, draft, register) for draft in drafts]
    if stands_in:
        drafts = [as_stand_in(holdings.views.cards, draft) for draft in drafts]
        if was_signed(holdings.views.cards, drafts[0]):
            drafts = []
    plan = make_plan(holdings.views, drafts)
    notes = [
        note
        for body in plan.adjustments
        for note in check_balance(holdings, body.card, body.wristband_minor, body.sales_minor)
    ]
    if is_void:
        notes.append("This voids a crew allowance that this till gave, and is no sale.")
    return replace(plan, notes=notes if plan.adjustments else [REPEATED])


def _voids_allowance(holdings: Holdings, draft: ManagerAdjustment) -> bool:
    """Return True if this returns to a register at most what it gave that guest as allowances."""
    if not draft.card or draft.sales_minor <= 0:
        return False
    cards = holdings.views.cards
    given_minor = 0
    for account in map(cards.account, with_predecessors(cards, draft.card)):
        for tap in filter(is_allowance, account.counted):
            if holdings.geneses[cards.log_id(tap)].certificate.serial == draft.serial:
                given_minor += tap.amount_minor
    return draft.sales_minor <= given_minor


def check_balance(holdings: Holdings, card: bytes, change_minor: int, sales_minor: int = 0) -> list[str]:
    """Refuse to overdraw a wristband. Return what the manager should know about its account."""
    if not card:
        return []
    payable = assess_payable(holdings.views, card, entry_reader(holdings))
    money = event_config(holdings.views).currency.format
    number = wristband_number(card)
    balance = money(payable.amount_minor)
    newest = wristband_number(holders_of(holdings.views.cards, card)[-1])
    remarks = [HOLD_TEXTS[hold] for hold in payable.holds]
    if (posted_minor := holdings.views.cards.account(card).balance_minor) < 0:
        remarks.append(f"its account is overdrawn by {money(-posted_minor)}, which a credit pays first")
    if holdings.views.blocks.in_force(card, holdings.views.cards) and not payable.is_replaced:
        remarks.append("the wristband was reported lost, so confirm its owner before you pay anything")
    if payable.is_replaced:
        remarks.append(f"the wristband was replaced by {newest}")
    if payable.crew_allowance_minor:
        remarks.append(f"a further {money(payable.crew_allowance_minor)} is a crew allowance, which is never paid out")
    from_allowance_minor = min(payable.crew_allowance_minor, max(0, sales_minor))  # It pays only for sales.
    if payable.amount_minor + from_allowance_minor + change_minor < 0:
        if any(payout.state is PayoutState.PENDING for payout in payable.payouts):
            remarks.append("a signed payout run pays its balance, so first cancel that run")
        elif paid_minor := paid_out_minor(payable.payouts):
            remarks.append(f"a payout run has paid {money(paid_minor)}")
        raise CannotAdjust("; ".join([f"wristband {number} has only {balance}", *remarks]), ". Nothing was changed")
    return [f"Before this, wristband {number} has {balance}.", *(Caution(f"Warning: {remark}.") for remark in remarks)]


def plan_cancellation(holdings: Holdings, wanted_id: str) -> AdjustmentPlan:
    """Cancel a payment by hand, a correction, a refund or the expiry of one balance, or reject one posted gap."""
    bodies = [signed.body for signed in holdings.views.cards.adjustments()]
    found = next((body for body in bodies if adjustment_id(body) == wanted_id.strip().lower()), None)
    if found is None:
        raise CannotAdjust(f"no adjustment has the id {wanted_id!r}", option(". 'tapmesh adjust list' shows the ids"))
    number = wristband_number(found.card)
    if found.reason is Reason.UNTRUSTED_TAP:
        revise = SettleMissingTaps().phrase(page="decide again for that wristband", wristband=number, decide="reject")
        raise CannotAdjust("this adjustment posts taps. To take it back, ", revise)
    if found.reason is Reason.OWN_PURCHASES:
        raise CannotAdjust("this charge belongs to a case. To change it, ", ShowCase())
    parts = [found]
    if found.reason is Reason.CORRECTION or found.gap == UNFINISHED_TOP_UP:  # These may have two adjustments.
        parts = [body for body in bodies if body.shared_subject == found.shared_subject]
    # Like a verdict, rejecting a gap or a duplicate may overdraw the wristband: what was spent is the venue's loss.
    may_overdraw = found.posts_taps or is_stale_correction(holdings.views, found)
    notes = []
    for part in parts:
        checked_change_minor = 0 if may_overdraw else -part.wristband_minor
        notes += check_balance(holdings, part.card, checked_change_minor, -part.sales_minor)
    amount = event_config(holdings.views).currency.format(max(map(abs, found.amounts)))
    summary = f"This cancels the adjustment of {amount}." if any(found.amounts) else "It was already cancelled."
    return make_plan(holdings.views, [part.cancelled() for part in parts], notes=[summary, *notes])
