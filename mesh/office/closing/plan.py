"""Draft the outcome of every doubt, and sign them together (spec/closing.md).

A *drafter* yields the rows for one kind of doubt, and only reads. Each row is folded into the snapshot before the next
is drafted, because outcomes depend on each other: a lost reader's sale can open a case, or use up a ticket's credit.

The order is that of the money. First the taps are settled, which fixes what each wristband has. Then the reservations
are released, the cases charge or credit what is left, and duplicate ticket credit is taken from the rest. An outcome
can raise an earlier kind of doubt again, so the drafters repeat until a round adds no entry.

No drafter computes a cost or a risk. Both are read once all rows are folded, from where Summary reads them. The cost is
what the wristbands' accounts have lost, less what the venue had already agreed to bear. The risk is that of the row's
:mod:`.open_items`. Suppose that a stolen till topped up 50.00 on a wristband with 10.00, and that the guest then spent
30.00. Rejecting the top-up overdraws the account by 20.00, which is the row's cost. Its risk is the rejected top-up,
which may have been real. A row that is left open has no cost yet, so its loss counts as a risk.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError
from mesh.messages import _, join, sentences
from mesh.office.adjustments.plan import CannotAdjust
from mesh.office.closing.carry_over import carry_over_outcomes
from mesh.office.closing.cases import case_outcomes
from mesh.office.closing.covered_credits import covered_credit_outcomes
from mesh.office.closing.cups_after_cutoff import cup_outcomes
from mesh.office.closing.held_balances import stale_outcomes, stand_in_outcomes, ticket_outcomes
from mesh.office.closing.hidden_sales import hidden_sales_outcomes
from mesh.office.closing.interrupted_taps import interrupted_tap_outcomes
from mesh.office.closing.open_items import OpenItem, Risk, find_open_items, guest_items, sum_risks
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope
from mesh.office.closing.owed_rests import owed_rest_outcomes
from mesh.office.closing.reservations import reservation_outcomes
from mesh.office.closing.taps import missing_tap_outcomes
from mesh.office.closing.unpaid_credits import unpaid_credit_outcomes
from mesh.office.closing.untrusted_sales import untrusted_sales_outcomes
from mesh.office.manager import append_groups, as_manager, manager_holdings
from mesh.office.payouts.directory import restore_obstacles
from mesh.office.payouts.planning import (
    assume_signed,
    closing_obstacles,
    event_config,
    signing_obstacle,
)
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import advise, option
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.undecided import find_undecided
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.wristbands.adjustments import spent_expired_minor
from mesh.payments.views.wristbands.claims import decode_manager_claim
from mesh.payments.views.wristbands.losses import TOP_UP_REASONS, LossAccount, explain_losses, suspense_transactions
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.progress import show_step
from mesh.values import replace

type _Drafter = Callable[[Holdings, Answers, Scope], Iterator[Outcome]]

_STANDARD: Final = Answers()
_AT_ANY_TIME: Final[Sequence[_Drafter]] = (missing_tap_outcomes, stand_in_outcomes, untrusted_sales_outcomes)
_AFTER_THE_END: Final[Sequence[_Drafter]] = (
    interrupted_tap_outcomes,
    owed_rest_outcomes,
    reservation_outcomes,
    unpaid_credit_outcomes,
    covered_credit_outcomes,
    case_outcomes,
    hidden_sales_outcomes,
    ticket_outcomes,
    carry_over_outcomes,
    cup_outcomes,
)
"""While a bar is open or has not synced, its entries may still settle these."""
_ROUNDS_MAX: Final = 4
"""Anything that further rounds would draft appears in the next preview."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClosingPlan:
    currency: Currency
    outcomes: Sequence[Outcome]
    other_items: Sequence[OpenItem] = ()
    """The open items that no row is about: earlier decisions, and warnings that have no standard outcome."""
    revoked: Sequence[DeviceCertificate]
    """The devices on whose theft an outcome depends."""
    clones_minor: int = 0
    """What it costs to reimburse the guests whose wristbands were cloned or lost."""
    covered_minor: int = 0
    """The part of the cost that the same wristbands' expired balances cover."""
    notes: Sequence[str]

    @property
    def entries(self) -> list[tuple[Kind, bytes]]:
        return [entry for outcome in self.outcomes for entry in outcome.entries]

    @property
    def cost_minor(self) -> int:
        return sum(outcome.cost_minor for outcome in self.outcomes)

    @property
    def risk_minor(self) -> int:
        return sum(outcome.risk_minor for outcome in self.outcomes)

    @property
    def total_risk_minor(self) -> int:
        """With that of earlier decisions, as Summary will show it."""
        return self.risk_minor + sum(item.risk_minor for item in self.other_items)


@dataclass(frozen=True, slots=True)
class GuestPreview:
    rows: Sequence[Outcome]
    signed_items: Sequence[OpenItem]
    """The doubts that signed decisions have left: repeated credits, and money that was not carried over."""
    current: bytes
    """The wristband that was asked about, or its newest replacement."""
    payable_minor: int
    """What is payable on that one once the rows are signed, if nothing else holds it back."""


def settle_doubts(venue: Path, answers: Answers, review: Callable[[ClosingPlan], None]) -> ClosingPlan:
    """Sign the outcomes, unless `review` raises. Blocks."""
    with manager_holdings(venue) as holdings:
        plan = plan_closing(holdings, answers)
    if plan.entries and (obstacles := restore_obstacles(venue)):
        raise CannotAdjust(*obstacles)  # A default could overrule a decision that this office has forgotten.
    del holdings  # Signing loads the views again.
    review(plan)
    if plan.entries:
        as_manager(venue, partial(append_groups, groups=[outcome.entries for outcome in plan.outcomes]))
    return plan


def has_unsigned_outcomes(holdings: Holdings) -> bool:
    """Return True if accepting the defaults would sign something. This leaves the snapshot as it is."""
    if _obstacle(holdings):
        return False
    drafters = (stale_outcomes, *_drafters(is_complete=not any(closing_obstacles(holdings))))
    return any(outcome.entries for draft in drafters for outcome in draft(holdings, _STANDARD, None))


@show_step("Finding open items")
def plan_closing(holdings: Holdings, answers: Answers = _STANDARD) -> ClosingPlan:
    """Draft all outcomes, and change the snapshot as if they were signed. Raises `CannotAdjust`."""
    views = holdings.views
    if obstacle := _obstacle(holdings):
        raise CannotAdjust(obstacle)
    awaited = list(closing_obstacles(holdings))
    planner = _Planner(holdings, answers)
    planner.draft(is_complete=not awaited)
    currency = event_config(views).currency
    warnings = [] if awaited else find_undecided(holdings, Wording(currency, max(holdings.last_ms.values()))).warnings
    items = find_open_items(holdings, warnings)
    outcomes, other_items = planner.finish(items)
    suspects = {serial for outcome in outcomes for serial in outcome.suspects}
    early = advise("Cases, interrupted taps and ticket credit are resolved later: ", join(". Also, ", awaited), ".")
    clones_minor = sum(row.reimbursed_minor for row in outcomes) + sum_risks(items)[Risk.CLONES]
    notes: list[str] = [early] if awaited else []
    if covered_minor := planner.covered_minor():
        covered = currency.format(covered_minor)
        notes.append(f"Expired balances cover {covered} of the cost. To offset it, expire balances again afterwards.")
    return ClosingPlan(
        currency=currency,
        outcomes=outcomes,
        other_items=other_items,
        clones_minor=0 if awaited else clones_minor,
        revoked=[device for device in views.devices.all() if device.serial in suspects],
        covered_minor=covered_minor,
        notes=notes,
    )


def preview_guest(holdings: Holdings, card: bytes) -> GuestPreview | None:
    """Say what a wristband, its predecessors and its replacements would get if the event closed now.

    This reads no other guest's account, except for the count of a drawer and the evidence about clocks. It changes
    the snapshot and then restores it, so the caller must hold that exclusively.

    Returns None if the event's rules allow no standard outcomes. Raises `CannotAdjust`.
    """
    cards = holdings.views.cards
    if _obstacle(holdings):
        return None
    scope = {holder for member in with_predecessors(cards, card) for holder in holders_of(cards, member)}
    current = holders_of(cards, card)[-1]
    planner = _Planner(holdings, _STANDARD, sorted(scope))
    try:
        planner.draft(is_complete=True)
        rows, signed_items = planner.finish(guest_items(holdings, scope))
        after_minor = _payable_minor(holdings, current)
    finally:
        planner.undo()
    return GuestPreview(rows, signed_items, current, after_minor)


def _payable_minor(holdings: Holdings, card: bytes) -> int:
    return assess_payable(holdings.views, card, entry_reader(holdings)).without_excess_return().amount_minor


def _obstacle(holdings: Holdings) -> str | None:
    obstacle = signing_obstacle(holdings, RULES_ADJUSTMENTS, "standard outcomes")
    if obstacle and not rules_of(holdings.views.money_rules()).has_adjustments:
        where = option(" with 'tapmesh cases resolve'", " under Wristbands, Cases")
        return advise(obstacle, ". Or resolve each case", where)
    return obstacle


def _drafters(*, is_complete: bool) -> Sequence[_Drafter]:
    return (*_AT_ANY_TIME, *_AFTER_THE_END) if is_complete else _AT_ANY_TIME


def _trusted_control_log(holdings: Holdings) -> bytes:
    """Any manager's log will do for the preview. A new manager has none of its own yet."""
    for log_id, genesis in holdings.geneses.items():
        is_managers = Role.MANAGER in genesis.certificate.roles and genesis.lane is Lane.CONTROL
        if is_managers and not holdings.views.trust.is_revoked(log_id):
            return log_id
    raise CannotAdjust("the office has no entry of a manager in service. Let it sync first")


class _Planner:
    def __init__(self, holdings: Holdings, answers: Answers, only: Scope = None) -> None:
        self._log_id = _trusted_control_log(holdings)
        self._holdings = holdings
        self._answers = answers
        self._only = only
        self._rows: dict[str, Outcome] = {}
        self._last_rows: dict[bytes, str] = {}
        """For each wristband, the id of the row that shows its cost."""
        self._signed_rows: dict[bytes, str] = {}
        """Likewise, the id of its last row that has entries."""
        self._borne_before_minor: dict[bytes, int] = {}
        self._assumed_count = 0
        self._changed: set[bytes] = set()
        """The wristbands that `undo` must restore."""

    def draft(self, *, is_complete: bool) -> None:
        self.add(stale_outcomes)  # Only once: staleness depends on when an adjustment was signed.
        for _round in range(_ROUNDS_MAX):
            drafted = self._assumed_count
            for drafter in _drafters(is_complete=is_complete):
                self.add(drafter)
            if self._assumed_count == drafted:
                break

    def undo(self) -> None:
        """Restore the snapshot after drafting for some wristbands."""
        for card in self._changed:
            self._holdings.views.cards.forget_unsigned(card)

    def _assume(self, entries: Sequence[tuple[Kind, bytes]]) -> None:
        if self._only is not None:  # A release cannot be undone, and changes no account.
            entries = [(kind, body) for kind, body in entries if kind is not Kind.APPROVAL_RELEASE]
            for kind, body in entries:
                with suppress(PeerError):  # Folding ignores such a body too.
                    self._changed.add(decode_manager_claim(kind, body).card)
        self._assumed_count += len(entries)
        assume_signed(self._holdings, self._log_id, entries)

    def add(self, drafter: _Drafter) -> None:
        views = self._holdings.views
        for drafted in drafter(self._holdings, self._answers, self._only):
            row = self._apply_answer(drafted)
            for card in {holder for named in (row.card, *row.other_cards) for holder in holders_of(views.cards, named)}:
                # A row that changes nothing leaves the cost with the row that caused it.
                if row.entries or row.chosen == OPEN or card not in self._last_rows:
                    self._last_rows[card] = row.id
                if row.entries:
                    self._signed_rows[card] = row.id
                self._borne_before_minor.setdefault(card, _lost_minor(views, card, LossAccount.BORNE_BY_VENUE))
            self._assume(row.entries)
            earlier = self._rows.get(row.id)
            if earlier is not None and earlier.entries:
                row = replace(
                    earlier,
                    entries=[*earlier.entries, *row.entries],
                    guest_minor=earlier.guest_minor + row.guest_minor,
                    reimbursed_minor=earlier.reimbursed_minor + row.reimbursed_minor,
                )
            self._rows[row.id] = row

    def _apply_answer(self, row: Outcome) -> Outcome:
        row = replace(row, options={**row.options, OPEN: _("Leave open")})
        answer = self._answers.changes.get(row.id)
        if answer == OPEN:
            return replace(row, chosen=OPEN, entries=(), guest_minor=0, reimbursed_minor=0)
        if answer is not None and answer not in row.options and row.id not in self._rows:
            raise CannotAdjust(f"row {row.id} has no outcome {answer!r}. Choose one of: {', '.join(row.options)}")
        return row

    def covered_minor(self) -> int:
        settled = (card for card, row_id in self._last_rows.items() if self._rows[row_id].chosen != OPEN)
        return sum(spent_expired_minor(self._holdings.views.cards.account(card)) for card in settled)

    def finish(self, items: Iterable[OpenItem]) -> tuple[list[Outcome], list[OpenItem]]:
        """Return the rows with their costs and risks, and the items that belong to none of them."""
        rows = dict(self._rows)
        for card, row_id in self._last_rows.items():
            row = rows[row_id]
            lost_minor = _lost_minor(self._holdings.views, card, *LossAccount) - self._borne_before_minor[card]
            if row.chosen == OPEN and card in self._signed_rows:
                # What the wristband's other rows make the venue bear is certain, and so is no risk of this one.
                signed = rows[self._signed_rows[card]]
                borne_minor = _lost_minor(self._holdings.views, card, LossAccount.BORNE_BY_VENUE)
                borne_minor -= self._borne_before_minor[card]
                rows[signed.id] = replace(signed, cost_minor=signed.cost_minor + borne_minor)
                lost_minor -= borne_minor
            if row.chosen == OPEN:
                rows[row_id] = replace(row, risk_minor=row.risk_minor + max(0, lost_minor))
            else:
                rows[row_id] = replace(row, cost_minor=row.cost_minor + lost_minor)
        last_rows: dict[str | None, str] = {wristband_number(card): row for card, row in self._last_rows.items()}
        others = []
        for item in items:
            owner = item.row_id if item.row_id in rows else last_rows.get(item.wristband)
            if owner is None:
                others.append(item)
                continue
            row = rows[owner]
            detail = sentences(row.detail, item.text) if item.is_explained else row.detail
            rows[owner] = replace(row, detail=detail, risk_minor=row.risk_minor + item.risk_minor)
        return list(rows.values()), others


def _lost_minor(views: DeviceViews, card: bytes, *accounts: LossAccount) -> int:
    account = views.cards.account(card)
    in_suspense = suspense_transactions(account, set(filter(views.cards.is_aborted, account.uncounted)))
    # The last two arguments choose between reasons, and change no amount.
    losses = explain_losses(account, in_suspense, is_revoked=lambda log: False, has_gaps=False)
    return sum(loss.amount_minor for loss in losses if loss.account in accounts and loss.reason not in TOP_UP_REASONS)
