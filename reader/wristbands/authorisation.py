"""May this order be charged to this wristband? Pure; asked before the intent, so that a decline has moved no money.

The checks, in the order in which they speak (the first one that objects is the reason given):

1. the device has a venue document, and the role that the operation needs;
2. the wristband can be read, belongs to this event, and its record belongs to this chip;
3. nothing in the venue's merged logs speaks against it: held, an older state, a copy;
4. the amount is within the cap, and the balance covers it; what is issued is a new wristband;
5. what a till puts on wristbands and pays out is within its caps (:mod:`mesh.views.wristbands.caps`), whatever the
service says;
6. what the wristband did since the settlement service last heard of it is within the limits
(:mod:`reader.wristbands.offline_limits`),
   or the service has answered about this very record. No money is taken for a top-up that could not be spent here.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum

from mesh.core.currency import Currency
from mesh.core.kinds import Operation, Role
from mesh.core.offline_limits import Limit
from mesh.core.online_check import CheckRequest, CheckVerdict
from mesh.entries.tap_validation import REQUIRED_ROLE
from mesh.entries.transaction import CREDITS
from mesh.entries.wristband_record import PACKED_VERSION, RECORD_VERSION, WristbandRecord, record_hash
from mesh.views.wristbands.caps import ZERO_TOTALS, TillTotals
from mesh.views.wristbands.caps import first_exceeded_cap as exceeded_cap
from mesh.views.wristbands.view import TapRef, WristbandStanding, WristbandStatus
from reader.card import (
    FIRST_SEQ,
    AllowanceUsedUp,
    BalanceTooHigh,
    BlankWristband,
    CardView,
    CardWornOut,
    InconsistentWristband,
    NotEnoughBalance,
    UnreadableWristband,
    ValidWristband,
    check_capacity,
    next_record,
)
from reader.orders.operations import OPERATIONS
from reader.wristbands.decline_text import (
    GO_TO_TILL,
    above_cap,
    above_ledger_balance,
    check_pending,
    check_refused,
    check_unanswered,
)
from reader.wristbands.offline_limits import (
    UNKNOWN_SETTLEMENT,
    OnlineCheckState,
    SettlementStatus,
    exceeded_limit,
    exceeds_account,
    limit_blocking_top_up,
    reset_offline_counters,
)
from reader.wristbands.terms import VenueTerms


class DeclineReason(Enum):
    """Why an order was not charged."""

    NO_VENUE_DOCUMENT = "no_venue_document"
    NOT_THIS_DEVICES_ROLE = "not_this_devices_role"
    UNREADABLE = "unreadable"
    UNKNOWN_WRITER = "unknown_writer"
    UNVOUCHED = "unvouched"
    OVERWRITTEN = "overwritten"
    SLOTS_DISAGREE = "slots_disagree"
    WRONG_EVENT = "wrong_event"
    OTHER_CHIP = "other_chip"
    HELD = "held"
    OLDER_STATE = "older_state"
    COPY = "copy"
    OVER_CAP = "over_cap"
    OVER_TILL_CAP = "over_till_cap"
    NO_BALANCE_YET = "no_balance_yet"
    ISSUED_ALREADY = "issued_already"
    NOT_ENOUGH_BALANCE = "not_enough_balance"
    BALANCE_TOO_HIGH = "balance_too_high"
    WORN_OUT = "worn_out"
    ALLOWANCE_USED_UP = "allowance_used_up"
    SPENT_ELSEWHERE = "spent_elsewhere"
    REPLACED = "replaced"
    NOTHING_TO_PAY_OUT = "nothing_to_pay_out"
    NOTHING_TO_CORRECT = "nothing_to_correct"
    USED_SINCE = "used_since"
    CHECK_NEEDED = "check_needed"
    """The settlement service is asked; the order goes on waiting for the wristband."""
    CHECK_REFUSED = "check_refused"
    CHECK_UNANSWERED = "check_unanswered"
    NOT_IN_THE_BOOKS = "not_in_the_books"
    CANNOT_SAVE = "cannot_save"


@dataclass(frozen=True, slots=True)
class TapRefusal:
    """A decline, in a sentence for whoever holds the reader and one for whoever holds the wristband."""

    reason: DeclineReason
    staff: str
    attendee: str
    taps: tuple[TapRef, ...] = ()
    """The signed taps that prove it, if that is the reason."""
    check: CheckRequest | None = None
    """What the settlement service is to be asked now."""


@dataclass(frozen=True, slots=True)
class TapRequest:
    """What is asked of the card."""

    operation: Operation
    amount_minor: int


@dataclass(frozen=True, slots=True)
class AuthorisingDevice:
    """Who asks: this device's roles and its 4-byte key id."""

    roles: frozenset[Role]
    key_id: bytes


@dataclass(frozen=True, slots=True)
class PresentedWristband:
    """A wristband as it was read, and what is known about it."""

    card: bytes
    view: CardView
    standing: WristbandStanding | None
    """`None` where the view has no record to ask about, or there is no venue document."""
    settlement: SettlementStatus = UNKNOWN_SETTLEMENT
    till_totals: Mapping[int, TillTotals] = field(default_factory=dict)
    """What this device put on wristbands and paid out before, by venue period."""


NOT_CHARGED = "Nothing was charged."


def authorise(
    order: TapRequest,
    presented: PresentedWristband,
    terms: VenueTerms | None,
    device: AuthorisingDevice,
    name_of: Callable[[bytes], str],
) -> WristbandRecord | TapRefusal:
    """Return the record to write, or why there is none."""
    if terms is None:
        return TapRefusal(
            DeclineReason.NO_VENUE_DOCUMENT,
            "This device has no venue document yet, so it knows no limits: let it meet another device first. "
            + NOT_CHARGED,
            "This bar is not ready yet. " + NOT_CHARGED,
        )
    refusal = _check_role(order, device) or check_wristband(presented, terms, name_of) or _check_tap_cap(order, terms)
    if refusal is not None:
        return refusal
    try:
        record = _apply_amount(order, presented, terms, device)
        if isinstance(record, TapRefusal):
            return record
        record = _reset_limits_if_confirmed(record, presented, terms)
        refusal = _check_till_caps(order, record, presented, terms) or _check_offline_limits(
            order, record, presented, terms
        )
        if refusal is None:
            check_capacity(record, terms.currency)
        return refusal or record
    except NotEnoughBalance as error:
        return TapRefusal(DeclineReason.NOT_ENOUGH_BALANCE, _sentence(error), _sentence(error))
    except BalanceTooHigh as error:
        return TapRefusal(DeclineReason.BALANCE_TOO_HIGH, _sentence(error), _sentence(error))
    except CardWornOut as error:
        return TapRefusal(DeclineReason.WORN_OUT, _sentence(error), GO_TO_TILL)
    except AllowanceUsedUp as error:
        return TapRefusal(DeclineReason.ALLOWANCE_USED_UP, _sentence(error), GO_TO_TILL)


def check_wristband(
    presented: PresentedWristband, terms: VenueTerms, name_of: Callable[[bytes], str]
) -> TapRefusal | None:
    """What speaks against the wristband itself, whatever the order: checks 2 and 3."""
    return _check_readable(presented, terms) or _check_standing(presented, terms, name_of)


def _check_role(order: TapRequest, device: AuthorisingDevice) -> TapRefusal | None:
    needed = REQUIRED_ROLE[order.operation]
    if needed in device.roles:
        return None
    return TapRefusal(
        DeclineReason.NOT_THIS_DEVICES_ROLE,
        f"This device is not enrolled as a {needed.value}, so its {OPERATIONS[order.operation].name} would not count. "
        + NOT_CHARGED,
        "Please ask at the till." if needed is Role.TILL else "Please ask at a bar.",
    )


def _check_readable(presented: PresentedWristband, terms: VenueTerms) -> TapRefusal | None:
    match presented.view:
        case BlankWristband():
            return None
        case ValidWristband(record=record):
            return _check_origin(record, presented.card, terms)
        case InconsistentWristband():
            return TapRefusal(
                DeclineReason.SLOTS_DISAGREE,
                "The two records on this wristband do not belong together: no reader writes them so. "
                "Send it to the till. " + NOT_CHARGED,
                GO_TO_TILL,
            )
        case UnreadableWristband(unproven=None, version=version) if version == PACKED_VERSION:
            return TapRefusal(
                DeclineReason.OVERWRITTEN,
                "Neither record on this wristband is one of this event's: it is from another event, or a phone wrote "
                "over it. Send it to the till. " + NOT_CHARGED,
                GO_TO_TILL,
            )
        case UnreadableWristband(unproven=None):
            return TapRefusal(
                DeclineReason.UNREADABLE,
                "Neither record on this wristband can be read. Try once more, then send it to the till. " + NOT_CHARGED,
                GO_TO_TILL,
            )
        case UnreadableWristband(unproven=record):
            assert record is not None
            return _check_origin(record, presented.card, terms) or TapRefusal(
                DeclineReason.UNKNOWN_WRITER,
                f"This wristband was last written by a device not known here (key {record.reader.hex()}). Let this "
                "reader meet the others, or send the guest to the till. " + NOT_CHARGED,
                GO_TO_TILL,
            )


def _check_origin(record: WristbandRecord, card: bytes, terms: VenueTerms) -> TapRefusal | None:
    if record.event != terms.event:
        return TapRefusal(
            DeclineReason.WRONG_EVENT,
            "This wristband is from another event. " + NOT_CHARGED,
            "This wristband is from another event.",
        )
    if record.card != card:
        return TapRefusal(
            DeclineReason.OTHER_CHIP,
            "The record on this wristband was made for another chip: it is a copy. Do not serve. " + NOT_CHARGED,
            GO_TO_TILL,
        )
    return None


def _check_standing(
    presented: PresentedWristband, terms: VenueTerms, name_of: Callable[[bytes], str]
) -> TapRefusal | None:
    standing = presented.standing
    if standing is None:
        return None
    if standing.replaced_by is not None:
        return TapRefusal(
            DeclineReason.REPLACED,
            f"This wristband was replaced, and its money moved to another: "
            f"{describe_tap(standing.replaced_by, terms.currency, name_of)}. Do not serve; keep it for its owner. "
            + NOT_CHARGED,
            "This wristband was replaced by another one. Please ask at the till.",
            (standing.replaced_by,),
        )
    if standing.status is WristbandStatus.HELD:
        return _blocked(standing, terms, name_of)
    if standing.unvouched is not None:
        is_packed = isinstance(presented.view, ValidWristband) and presented.view.record.version == PACKED_VERSION
        return TapRefusal(
            DeclineReason.UNVOUCHED,
            f"This wristband {'may have been' if is_packed else 'was'} last written by {standing.unvouched}, which is "
            "out of service, and whether that counts is not known here. It accuses nobody: let this reader meet the "
            "others, or send the guest to the till. " + NOT_CHARGED,
            GO_TO_TILL,
        )
    if standing.consumed_by is not None:
        where = describe_tap(standing.consumed_by, terms.currency, name_of)
        return TapRefusal(
            DeclineReason.OLDER_STATE,
            f"This wristband shows an older state: it was used since, {where}. A copy, or it was rolled back: do "
            "not serve. " + NOT_CHARGED,
            GO_TO_TILL,
            (standing.consumed_by,),
        )
    if standing.sibling is not None:
        where = describe_tap(standing.sibling, terms.currency, name_of)
        return TapRefusal(
            DeclineReason.COPY,
            f"There is a copy of this wristband: the state before this one was also used, {where}. Do not serve. "
            + NOT_CHARGED,
            GO_TO_TILL,
            (standing.sibling,),
        )
    return None


def _blocked(standing: WristbandStanding, terms: VenueTerms, name_of: Callable[[bytes], str]) -> TapRefusal:
    taps = tuple(tap for conflict in standing.conflicts for tap in conflict.taps)
    at_risk = sum(conflict.at_risk_minor for conflict in standing.conflicts)
    both = " and ".join(describe_tap(tap, terms.currency, name_of) for tap in taps)
    return TapRefusal(
        DeclineReason.HELD,
        f"This wristband is held: one state of it was spent twice, {both}; {terms.currency.format(at_risk)} at "
        "risk. Do not serve. " + NOT_CHARGED,
        GO_TO_TILL,
        taps,
    )


def _check_tap_cap(order: TapRequest, terms: VenueTerms) -> TapRefusal | None:
    if order.operation is not Operation.SALE or order.amount_minor <= terms.per_tap_cap_minor:
        return None
    cap = terms.currency.format(terms.per_tap_cap_minor)
    return TapRefusal(
        DeclineReason.OVER_CAP,
        f"One tap takes at most {cap}, this order is {terms.currency.format(order.amount_minor)}: ring it up "
        "in parts. " + NOT_CHARGED,
        f"One tap takes at most {cap}.",
    )


def _apply_amount(
    order: TapRequest, presented: PresentedWristband, terms: VenueTerms, device: AuthorisingDevice
) -> WristbandRecord | TapRefusal:
    """The record after this order; raises what :func:`next_record` does."""
    current = presented.view.record if isinstance(presented.view, ValidWristband) else None
    version = presented.view.version if isinstance(presented.view, BlankWristband) else RECORD_VERSION
    if current is None and order.operation not in CREDITS:
        return TapRefusal(
            DeclineReason.NO_BALANCE_YET,
            "There is nothing on this wristband yet: it must be topped up first. " + NOT_CHARGED,
            "Please top up your wristband first.",
        )
    if current is not None and order.operation is Operation.ISSUE:
        return TapRefusal(
            DeclineReason.ISSUED_ALREADY,
            f"This wristband is in use already, with {terms.currency.format(current.balance)} on it: only a new one is "
            "issued. To put money on this one, top it up. " + NOT_CHARGED,
            "This wristband is in use already. Nothing was changed on it.",
        )
    return next_record(
        current,
        order.operation,
        order.amount_minor,
        card=presented.card,
        event=terms.event,
        reader=device.key_id,
        currency=terms.currency,
        version=version,
    )


def _reset_limits_if_confirmed(
    record: WristbandRecord, presented: PresentedWristband, terms: VenueTerms
) -> WristbandRecord:
    """The record with its allowance as it is after this tap."""
    read, backing = _current_record(presented), presented.settlement
    return (
        reset_offline_counters(record, read, terms.limits.period) if read is None or _is_confirmed(backing) else record
    )


def _current_record(presented: PresentedWristband) -> WristbandRecord | None:
    return presented.view.record if isinstance(presented.view, ValidWristband) else None


def _is_confirmed(backing: SettlementStatus) -> bool:
    return backing.settled or (backing.response is not None and backing.response.verdict is CheckVerdict.ALLOWED)


def _check_till_caps(
    order: TapRequest, record: WristbandRecord, presented: PresentedWristband, terms: VenueTerms
) -> TapRefusal | None:
    before, caps = presented.till_totals.get(record.period, ZERO_TOTALS), terms.caps
    cap = exceeded_cap(order.operation, order.amount_minor, before, caps)
    if cap is None:
        return None
    said = above_cap(cap, order.operation, order.amount_minor, before, caps, terms.currency)
    return TapRefusal(DeclineReason.OVER_TILL_CAP, f"{said.staff} {NOT_CHARGED}", said.attendee)


def _check_offline_limits(
    order: TapRequest, record: WristbandRecord, presented: PresentedWristband, terms: VenueTerms
) -> TapRefusal | None:
    """Why the tap must wait for the settlement service, or for a network."""
    read, backing, answer = _current_record(presented), presented.settlement, presented.settlement.response
    if read is None:
        return None
    if order.operation is Operation.TOP_UP:
        limit = (
            None
            if _can_check_online(read, backing)
            else limit_blocking_top_up(record, order.amount_minor, terms.limits)
        )
    elif order.operation in CREDITS:
        return None
    elif answer is not None and answer.verdict is CheckVerdict.ALLOWED:
        if order.amount_minor <= answer.allowed_minor:
            return None
        said = above_ledger_balance(order.operation, terms.currency.format(answer.allowed_minor))
        return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, f"{said.staff} {NOT_CHARGED}", said.attendee)
    else:
        limit = exceeded_limit(record, terms.limits, backing.recent_taps)
        is_cash = order.operation is Operation.PAYOUT
        if limit is None and exceeds_account(order.amount_minor, backing, terms.limits, is_cash=is_cash):
            limit = Limit.CEILING
    if limit is None:
        return None
    if answer is not None and answer.verdict is not CheckVerdict.ALLOWED:
        said = check_refused(order.operation, answer.verdict)
        return TapRefusal(DeclineReason.CHECK_REFUSED, f"{said.staff} {NOT_CHARGED}", said.attendee)
    return _require_online_check(order, backing, CheckRequest(read.card, record_hash(read.encode()), limit))


def _can_check_online(read: WristbandRecord, backing: SettlementStatus) -> bool:
    """Whether a bar that reaches a limit will get an answer: the service has all that this wristband shows.

    It will have a first record too, whose entry may just be on its way here.
    """
    is_known = backing.account_minor is None or backing.account_minor >= read.balance or read.seq == FIRST_SEQ
    return is_known and not backing.is_offline and (backing.response is None or _is_confirmed(backing))


def _require_online_check(order: TapRequest, backing: SettlementStatus, request: CheckRequest) -> TapRefusal:
    reason, said = DeclineReason.CHECK_UNANSWERED, check_unanswered(order.operation, request.limit, backing)
    if backing.is_reachable and backing.check_state in {OnlineCheckState.NOT_YET, OnlineCheckState.WAITING}:
        reason, said = DeclineReason.CHECK_NEEDED, check_pending(order.operation, request.limit)
    ask = request if backing.check_state is OnlineCheckState.NOT_YET else None
    return TapRefusal(reason, f"{said.staff} {NOT_CHARGED}", said.attendee, check=ask)


def describe_tap(tap: TapRef, currency: Currency, name_of: Callable[[bytes], str]) -> str:
    """One signed tap as people name it: amount, device, and where to find it in that device's log."""
    return f"{currency.format(tap.amount_minor)} at {name_of(tap.log_id)} (entry {tap.seq})"


def _sentence(error: Exception) -> str:
    text = str(error)
    return text[0].upper() + text[1:]
