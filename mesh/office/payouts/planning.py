"""The preview of a payout run: which claims it pays, and which it holds back."""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.core.kinds import Kind, Lane
from mesh.core.text import format_list
from mesh.office.payouts.bank_files import SEPA_CURRENCY
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.claim_checks import ClaimChecks
from mesh.office.payouts.holds import GuestStatement, HeldBack, HoldFinder, Outcome
from mesh.office.payouts.runs import PayoutRefused
from mesh.office.payouts.selection import StoredClaim, current_claims
from mesh.office.traders.gap_nights import assign_nights
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.entries.rules import RULES_BANK_PAYOUTS
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import EndEvent, Enrol, Publish, SettleDoubts, ShowNight, UseNewestRules, advise
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Doubt
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.completeness import awaited_devices, measure_nights
from mesh.payments.views.night.holdings import Holdings, entry_reader, has_ledger
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.payable import Payable
from mesh.payments.views.ticket_tills import lost_tills
from mesh.payments.views.wristbands.number import wristband_number
from mesh.progress import show_step, track

_NAMES_SHOWN_MAX: Final = 10


@dataclass(frozen=True, slots=True)
class Payment:
    claim: Claim
    payable: Payable
    method: PayoutMethod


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
    checks: ClaimChecks = field(default_factory=ClaimChecks)

    @property
    def payments(self) -> list[Payment]:
        return [payment for run in self.runs for payment in run]


@show_step("Checking balances")
def plan_run(holdings: Holdings, claims: Iterable[StoredClaim], *, allow_missing_taps: bool = False) -> Plan:
    """Decide what a run without limits would pay now (spec/payout-runs.md, "Signing").

    A claimed wristband gets one payment of its whole payable balance, or none. `allow_missing_taps` lifts that one
    hold, except where a manager has yet to confirm an estimate of the missing taps.
    """
    views = holdings.views
    read_entry = entry_reader(holdings)
    currency = event_config(views).currency
    claimed = current_claims(claims, views.cards)
    finder = HoldFinder(holdings, read_entry, claimed)
    may_lack_taps: set[bytes] = set()
    if allow_missing_taps:
        may_lack_taps = claimed.keys() - {draft.card for draft in _estimates(holdings, claimed)}

    payments: list[Payment] = []
    held: list[HeldBack] = []
    nothing_due = 0
    for wristband, (stored, _) in track(claimed.items(), "Checking balances"):
        statement = finder.statement(wristband, allow_missing_taps=wristband in may_lack_taps)
        if statement.hold is not None:
            held.append(statement.hold)
        elif statement.outcome is Outcome.DUE:
            payments.append(Payment(stored.claim, statement.payable, payout_method(stored.claim, currency)))
        elif not statement.further:
            nothing_due += 1
        held += statement.further

    runs = [payments] if payments else []
    obstacles = [*run_obstacles(holdings), *_replacement_obstacles(holdings)]
    return Plan(currency=currency, runs=runs, held=held, nothing_due=nothing_due, obstacles=obstacles)


def guest_statement(holdings: Holdings, wristband: bytes, claims: Iterable[StoredClaim]) -> GuestStatement:
    """Return what :func:`plan_run` decides for one wristband. `claims` must include those of its replacements."""
    claimed = current_claims(claims, holdings.views.cards)
    return HoldFinder(holdings, entry_reader(holdings), claimed, only=wristband).statement(wristband)


def _estimates(holdings: Holdings, cards: Iterable[bytes] | None = None) -> list[ManagerAdjustment]:
    """Draft the gaps whose amounts a manager must confirm before anything is paid."""
    if not rules_of(holdings.views.money_rules()).has_adjustments:
        return []
    gaps = TapSearch.of(holdings).find(cards)
    return [gap.draft for gap in gaps if gap.is_estimate and gap.doubt not in {None, Doubt.IN_SERVICE}]


def _replacement_obstacles(holdings: Holdings) -> Iterator[str]:
    """Only a lost till's disk names the wristbands that it replaced, so any claim could be for one of them."""
    if not rules_of(holdings.views.money_rules()).recognises_cashless_credits or not lost_tills(holdings.views):
        return
    numbers = sorted({wristband_number(draft.card) for draft in _estimates(holdings) if draft.may_be_replacement})
    if numbers:
        cause = f"a lost till may have issued {format_list(numbers, _NAMES_SHOWN_MAX)} as a replacement"
        yield advise(cause, ", so the old wristband could be paid too. First ", SettleDoubts())


def assume_posted(holdings: Holdings, cards: Iterable[bytes]) -> list[tuple[Kind, bytes]]:
    """Return the entries that post these wristbands' proven taps, and change the snapshot as if they were signed."""
    views = holdings.views
    if not rules_of(views.money_rules()).has_adjustments:
        return []
    gaps = assign_nights(holdings, TapSearch.of(holdings).find(cards))
    entries = [(Kind.MANAGER_ADJUSTMENT, gap.draft.encode()) for gap in gaps if gap.doubt is None]
    log_id = _own_control_log(holdings)
    if log_id is None:
        return []
    assume_signed(holdings, log_id, entries)
    return entries


def assume_signed(holdings: Holdings, log_id: bytes, entries: Iterable[tuple[Kind, bytes]]) -> None:
    """Change the snapshot as if a manager's control log had these decisions."""
    manager = holdings.certificate
    for kind, body in entries:
        if kind is Kind.APPROVAL_RELEASE:
            holdings.views.approvals.fold_release(manager, body)
        else:
            holdings.views.cards.fold_decision(log_id, 0, hashlib.sha256(body).digest(), manager.roles, body, kind)


def _own_control_log(holdings: Holdings) -> bytes | None:
    for log_id, genesis in holdings.geneses.items():
        if genesis.certificate == holdings.certificate and genesis.lane is Lane.CONTROL:
            return log_id
    return None


def payout_method(claim: Claim, currency: Currency) -> PayoutMethod:
    if claim.payee is None:
        return PayoutMethod.DONATION
    is_sepa = claim.payee.is_sepa and currency.code == SEPA_CURRENCY
    return PayoutMethod.TRANSFER if is_sepa else PayoutMethod.OTHER_TRANSFER


def event_config(views: DeviceViews) -> VenueConfig:
    if (config := views.venue.document()) is None:
        raise PayoutRefused(f"the office has no readable venue configuration: {views.venue.problem()}")
    return config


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
        listed = format_list(sorted(progress.part.device.name for progress in awaited), _NAMES_SHOWN_MAX)
        first = next(progress.night.number for progress in nights if awaited_devices([progress]))
        report = ShowNight(night=first).phrase("; see '{}'", "")
        yield advise(f"a night is still waiting for {listed}. Close and sync each, or write it off", report)
