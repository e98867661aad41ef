"""The preview of a payout run: which claims it pays, and which it holds back."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import Final, TypeAlias

from mesh.core.kinds import Kind, Lane
from mesh.core.text import format_list
from mesh.office.payouts.bank_files import SEPA_CURRENCY
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.payee import find_fault
from mesh.office.payouts.runs import PayoutRefused
from mesh.office.payouts.selection import ClaimStatus, Decision, StoredClaim, by_wristband, classify_claims
from mesh.office.traders.gap_nights import assign_nights
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.entries.rules import RULES_BANK_PAYOUTS
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import EndEvent, Enrol, Publish, SettleMissingTaps, ShowNight, UseNewestRules, advise
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Doubt
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.missing_taps import ReadEntry
from mesh.payments.views.night.completeness import awaited_devices, measure_nights
from mesh.payments.views.night.holdings import Holdings, has_ledger
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.stale_adjustments import stale_adjustments
from mesh.payments.views.payable import HOLD_TEXTS, Hold, Payable, assess_payable
from mesh.payments.views.ticket_tills import lost_tills
from mesh.payments.views.tickets.duplicates import all_duplicates, holders_of
from mesh.payments.views.unfinished_top_ups import unfinished_top_ups
from mesh.payments.views.wristbands.adjustments import expired_minor
from mesh.payments.views.wristbands.carry import inherited_accounts
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replacements import paid_again, previous_wristbands

_NAMES_SHOWN_MAX: Final = 10


class ClaimHold(StrEnum):
    """A reason to hold back a claim, whatever the state of its account."""

    COMPETING = "competing_claims"
    UNKNOWN_WRISTBAND = "unknown_wristband"
    REPLACED_WRISTBAND = "replaced_wristband"
    UNDECIDED_CHARGE = "undecided_charge"
    OVERCHARGED = "overcharged"
    NETTED_PURCHASES = "netted_purchases"
    TICKET_OVERCHARGED = "ticket_overcharged"
    STALE_ADJUSTMENT = "stale_adjustment"
    REISSUED_AGAIN = "reissued_again"
    UNFINISHED_TOP_UP = "unfinished_top_up"
    EXPIRED = "expired"
    NAME_NOT_LATIN = "name_not_latin"
    INVALID_ACCOUNT = "invalid_account"
    ABOVE_LIMIT = "above_limit"
    WITHDRAWN = "claim_ended"
    """Only for a signed payout."""


Reason: TypeAlias = Hold | ClaimHold
REASON_TEXTS: Final[dict[Reason, str]] = {
    **{hold: HOLD_TEXTS[hold] for hold in Hold},
    ClaimHold.COMPETING: "there are competing claims",
    ClaimHold.UNKNOWN_WRISTBAND: "the office has no taps of this wristband",
    ClaimHold.REPLACED_WRISTBAND: "the wristband was replaced, so a finder may have made the claim",
    ClaimHold.UNDECIDED_CHARGE: "this part of the balance was already spent with a previous wristband",
    ClaimHold.OVERCHARGED: "a charge for a previous wristband has become too high, so the guest may be owed this too",
    ClaimHold.NETTED_PURCHASES: "a previous wristband's purchases may be a finder's, so the guest may be owed this too",
    ClaimHold.TICKET_OVERCHARGED: "ticket credit that was charged has become valid, so the guest is owed this too",
    ClaimHold.STALE_ADJUSTMENT: "later entries have put an adjustment of this balance in doubt",
    ClaimHold.REISSUED_AGAIN: "an older till moved money here that the first replacement had already used",
    ClaimHold.UNFINISHED_TOP_UP: "a top-up or refund was interrupted, and the guest may be owed this amount too",
    ClaimHold.EXPIRED: "this amount expired before it was claimed",
    ClaimHold.NAME_NOT_LATIN: "a SEPA transfer needs the holder's name in Latin letters",
    ClaimHold.INVALID_ACCOUNT: "the account number is not valid",
    ClaimHold.ABOVE_LIMIT: "the balance alone is above the limit for a run",
    ClaimHold.WITHDRAWN: "the claim was corrected or rejected, or an earlier transfer was returned",
}


@dataclass(frozen=True, slots=True)
class Payment:
    claim: Claim
    payable: Payable
    method: PayoutMethod


@dataclass(frozen=True, slots=True)
class HeldBack:
    wristband: bytes
    amount_minor: int
    reasons: tuple[Reason, ...]


@dataclass(frozen=True, slots=True)
class Plan:
    currency: Currency
    runs: Sequence[Sequence[Payment]]
    """The payments of each run. None is empty."""
    held: Sequence[HeldBack]
    nothing_due: int
    """The number of claimed wristbands that are empty or already paid out."""
    obstacles: Sequence[str]
    """Why the run cannot be signed yet, each with its remedy."""
    deferred: Sequence[Payment] = ()
    """What a limit leaves for the next run."""

    @property
    def payments(self) -> list[Payment]:
        return [payment for run in self.runs for payment in run]


def plan_run(holdings: Holdings, claims: Iterable[StoredClaim], *, allow_missing_taps: bool = False) -> Plan:
    """Decide what a run without limits would pay now. There is at most one payment per wristband."""
    views, read_entry = holdings.views, entry_reader(holdings)
    currency, known = event_config(views).currency, views.cards.known_cards()
    payments, held, nothing_due = list[Payment](), list[HeldBack](), 0
    unfinished = Counter[bytes]()
    for top_up in unfinished_top_ups(views):
        unfinished[top_up.tap.card] += top_up.tap.amount_minor
    stale = {one.body.card for one in stale_adjustments(views, holdings.batches, views.tickets)}
    overcharged = Counter[bytes]()
    for one in (one for one in all_duplicates(views.tickets) if one.open_minor < 0):
        overcharged[holders_of(views.cards, one.load.body.card)[-1]] += one.refundable_minor
    groups = by_wristband(claims)
    allowed = groups.keys() - {one.card for one in _estimates(holdings, groups)} if allow_missing_taps else set()
    for wristband, group in groups.items():
        payable = assess_payable(views, wristband, read_entry)
        statuses = classify_claims(group, payable.payouts)
        live = [one.claim for one in group if statuses[one.claim.id] in {ClaimStatus.ACTIVE, ClaimStatus.COMPETING}]
        if not live:
            continue
        claim, method = live[0], payout_method(live[0], currency)
        is_paid = any(payout.debit_minor for payout in payable.payouts)
        # Whoever found a lost wristband has its code, and must not get the money that reaches its account later.
        is_vouched_for = any(one.decision is Decision.CHOSEN for one in group if one.claim is claim)
        previous = previous_wristbands(views.cards, wristband)
        replaced = [] if payable.is_replaced else [one for _, one in previous.values()]
        applies: dict[Reason, bool] = {
            **{hold: not (wristband in allowed and hold is Hold.MISSING_TAPS) for hold in payable.holds},
            ClaimHold.COMPETING: statuses[claim.id] is ClaimStatus.COMPETING,
            ClaimHold.UNKNOWN_WRISTBAND: wristband not in known,
            ClaimHold.REPLACED_WRISTBAND: payable.is_replaced and not (payable.amount_minor and is_vouched_for),
            ClaimHold.STALE_ADJUSTMENT: not stale.isdisjoint((wristband, *previous)),
            ClaimHold.REISSUED_AGAIN: any(new in paid_again(views.cards, old) for old, (new, _) in previous.items()),
            **dict.fromkeys(payee_holds(claim), True),
        }
        reasons = tuple(reason for reason, is_true in applies.items() if is_true)
        accounts = inherited_accounts(views.cards, wristband)
        further = {
            ClaimHold.UNDECIDED_CHARGE: payable.held_back_minor,
            ClaimHold.OVERCHARGED: sum(one.overcharged_minor for one in replaced),
            # A credit that arrives after a charge causes both holds, for the same money.
            ClaimHold.NETTED_PURCHASES: sum(
                max(0, one.undecided_netted_minor - one.overcharged_minor) for one in replaced
            ),
            ClaimHold.TICKET_OVERCHARGED: overcharged[wristband],
            ClaimHold.UNFINISHED_TOP_UP: unfinished[wristband],
            ClaimHold.EXPIRED: max(0, sum(expired_minor(one) + min(0, one.balance_minor) for one in accounts)),
        }
        if reasons and (payable.amount_minor or not is_paid):
            held.append(HeldBack(wristband, payable.amount_minor, reasons))
        elif payable.amount_minor:
            payments.append(Payment(claim, payable, method))
        elif not any(further.values()):
            nothing_due += 1
        held += [HeldBack(wristband, minor, (reason,)) for reason, minor in further.items() if minor]
    obstacles = [*run_obstacles(holdings), *_replacement_obstacles(holdings)]
    return Plan(currency, [payments] if payments else [], held, nothing_due, obstacles)


def _estimates(holdings: Holdings, cards: Iterable[bytes] | None = None) -> list[ManagerAdjustment]:
    """Draft the gaps whose amounts a manager must confirm before anything is paid."""
    if not rules_of(holdings.views.money_rules()).has_adjustments:
        return []
    found = TapSearch(holdings.views, entry_reader(holdings)).find(cards)
    return [one.draft for one in found if one.is_estimate and one.doubt not in {None, Doubt.IN_SERVICE}]


def _replacement_obstacles(holdings: Holdings) -> Iterator[str]:
    """Only a lost till's disk names the wristbands that it replaced, so any claim could be for one of them."""
    if not rules_of(holdings.views.money_rules()).recognises_cashless_credits or not lost_tills(holdings.views):
        return
    if numbers := sorted({wristband_number(one.card) for one in _estimates(holdings) if one.may_be_replacement}):
        cause = f"a lost till may have issued {format_list(numbers, _NAMES_SHOWN_MAX)} as a replacement"
        yield advise(cause, ", so the old wristband could be paid too. First ", SettleMissingTaps())


def assume_posted(holdings: Holdings, cards: Iterable[bytes]) -> list[tuple[Kind, bytes]]:
    """Return the entries that post these wristbands' proven taps, and change the snapshot as if they were signed."""
    views, manager = holdings.views, holdings.certificate
    logs = (log for log, one in holdings.geneses.items() if one.certificate == manager and one.lane is Lane.CONTROL)
    if not rules_of(views.money_rules()).has_adjustments or (log_id := next(logs, None)) is None:
        return []
    found = assign_nights(holdings, TapSearch(views, entry_reader(holdings)).find(cards))
    entries = [(Kind.MANAGER_ADJUSTMENT, one.draft.encode()) for one in found if one.doubt is None]
    for kind, body in entries:
        views.cards.fold_decision(log_id, 0, hashlib.sha256(body).digest(), manager.roles, body, kind)
    return entries


def payout_method(claim: Claim, currency: Currency) -> PayoutMethod:
    if claim.payee is None:
        return PayoutMethod.DONATION
    is_sepa = claim.payee.is_sepa and currency.code == SEPA_CURRENCY
    return PayoutMethod.TRANSFER if is_sepa else PayoutMethod.OTHER_TRANSFER


def payee_holds(claim: Claim) -> tuple[ClaimHold, ...]:
    """The form and the import refuse such details, but an earlier version may have stored them."""
    if claim.payee is None or (fault := find_fault(claim.payee)) is None:
        return ()
    return (ClaimHold.NAME_NOT_LATIN if fault.field == "name" else ClaimHold.INVALID_ACCOUNT,)


def event_config(views: DeviceViews) -> VenueConfig:
    if (config := views.venue.document()) is None:
        raise PayoutRefused(f"the office has no readable venue configuration: {views.venue.problem()}")
    return config


def entry_reader(holdings: Holdings) -> ReadEntry:
    return partial(_read_entry, holdings)


def _read_entry(holdings: Holdings, log_id: bytes, seq: int) -> list[bytes]:
    batches = holdings.batches(log_id, seq, seq) if log_id in holdings.geneses else ()
    return [entry for batch in batches for entry in batch.entries]


def signing_obstacle(holdings: Holdings, rules: int = RULES_BANK_PAYOUTS, subject: str = "bank payouts") -> str | None:
    """Return the reason why this manager's entries about payouts would have no effect."""
    if holdings.certificate.serial in holdings.views.trust.revocations:
        return f"this office's manager, {holdings.certificate.name}, is revoked. Use another manager"
    if not rules_of(holdings.views.money_rules()).includes(rules):
        return advise(f"{subject} need accounting rules version {rules}. Upgrade all devices, then ", UseNewestRules())
    return None


def run_obstacles(holdings: Holdings) -> Iterator[str]:
    """Yield the reasons why no run can be signed yet."""
    views = holdings.views
    if obstacle := signing_obstacle(holdings):
        yield obstacle
    if not has_ledger(views):
        sync = Publish().phrase(", and a gateway", " and a gateway, or sync if this office was restored")
        yield advise("the event has no settlement service, which bank payouts need. ", Enrol().offer("Enrol one"), sync)
    yield from closing_obstacles(holdings)


def closing_obstacles(holdings: Holdings) -> Iterator[str]:
    """Yield the reasons why balances may still change."""
    views = holdings.views
    if views.closes.last_night() is None:
        yield advise("the event has not ended. After the last night, ", EndEvent())
    nights = measure_nights(holdings, find_nights(views))
    if awaited := awaited_devices(nights):
        listed = format_list(sorted(one.part.device.name for one in awaited), _NAMES_SHOWN_MAX)
        first = next(one.night.number for one in nights if awaited_devices([one]))
        report = ShowNight(night=first).phrase("; see '{}'", "")
        yield advise(f"a night is still waiting for {listed}. Close and sync each, or write it off", report)
