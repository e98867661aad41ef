"""The procedure that all adjustments share: draft from a snapshot, review, sign."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from mesh.core.kinds import Kind
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.entries.unattributed import Unattributed
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import Refusal
from mesh.payments.views.adjusting.unposted import UnpostedTaps
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.reports.labels import register_labels
from mesh.payments.views.wristbands.adjustments import superseding
from mesh.payments.views.wristbands.resolution import require_decision_rules
from mesh.progress import show_step, track
from mesh.values import replace


class CannotAdjust(Refusal):
    """The request is invalid. Nothing was signed."""


@dataclass(frozen=True, slots=True)
class AdjustmentPlan:
    currency: Currency
    labels: Mapping[int, str]
    """The devices' names, by serial."""
    adjustments: Sequence[ManagerAdjustment]
    undecided: Sequence[UnpostedTaps] = ()
    notes: Sequence[str] = ()
    summary: str = ""
    """Who gets what, if the amounts alone do not say so."""
    unattributed: Unattributed | None = None
    """The expiry of the debt to unknown guests, or its cancellation."""

    @property
    def is_empty(self) -> bool:
        return not self.adjustments and self.unattributed is None

    @property
    def entries(self) -> list[tuple[Kind, bytes]]:
        entries = [(body.kind, body.encode()) for body in self.adjustments]
        if self.unattributed is not None:
            entries.append((Kind.UNATTRIBUTED, self.unattributed.encode()))
        return entries


type Draft = Callable[[Holdings], AdjustmentPlan]


def make_plan(
    views: DeviceViews,
    drafts: Iterable[ManagerAdjustment],
    undecided: Sequence[UnpostedTaps] = (),
    notes: Sequence[str] = (),
) -> AdjustmentPlan:
    """Number the drafts, and leave out those that are in effect, so that repeating a command signs nothing."""
    adjustments = []
    for draft in track(list(drafts), "Preparing adjustments"):
        if not views.cards.may_be_adjusted(draft.card):
            adjustments.append(replace(draft, number=1))
            continue
        account = views.cards.account(draft.card)
        if not any(_repeats(draft, signed.body) for signed in account.adjustments):
            adjustments.append(superseding(account, draft))
    labels = register_labels(views.devices.all())
    return AdjustmentPlan(event_config(views).currency, labels, adjustments, undecided, notes)


def _repeats(draft: ManagerAdjustment, earlier: ManagerAdjustment) -> bool:
    if earlier.posts_taps:
        return draft == replace(earlier, number=draft.number)
    # The night or the register's bar may have changed since. The subject covers a trader that is paid.
    return draft == replace(earlier, number=draft.number, night=draft.night, trader=draft.trader)


def adjust(venue: Path, draft: Draft, review: Callable[[AdjustmentPlan], None]) -> AdjustmentPlan:
    """Sign the plan that `draft` makes from the office's logs, unless `review` raises. Blocks."""
    with show_step("Preparing adjustments"), manager_holdings(venue) as holdings:
        require_decision_rules(event_config(holdings.views), RULES_ADJUSTMENTS)
        if holdings.certificate.serial in holdings.views.trust.revocations:
            raise CannotAdjust(f"{holdings.certificate.name} is revoked, so its adjustment would have no effect")
        plan = draft(holdings)
    del holdings  # Signing loads the views again.
    review(plan)
    if not plan.is_empty:
        as_manager(venue, partial(append_entries, entries=plan.entries))
    return plan


def list_adjustments(views: DeviceViews, *reasons: Reason) -> AdjustmentPlan:
    """Return the adjustments in effect, without cancelled ones."""
    bodies = (signed.body for signed in views.cards.adjustments(*reasons))
    return replace(make_plan(views, ()), adjustments=[body for body in bodies if body.posts_taps or any(body.amounts)])
