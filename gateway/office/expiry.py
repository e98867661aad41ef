"""Expire the unclaimed balances, and the debt to unknown guests. The page and the command share this."""

from collections.abc import Callable
from pathlib import Path

from gateway.office.sales_reader import cached_journal
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.lost_devices import has_lost_till
from mesh.office.adjustments.expiry import plan_expiry
from mesh.office.adjustments.plan import AdjustmentPlan, adjust
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.guest_page import page_errors
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.assemble import NightReporter
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import lost_devices
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.system.clock import unix_ms
from mesh.values import replace


def expire_balances(
    venue: Path, review: Callable[[AdjustmentPlan], None], page: str | None = None, *, use_page: bool
) -> AdjustmentPlan:
    """Fetch new claims, and sign the expiry of what nobody has claimed. Blocks."""

    def draft(holdings: Holdings) -> AdjustmentPlan:
        # The claims are loaded only for the plan, so that signing has their memory.
        plan = plan_expiry(holdings, claims.store.load())
        if not has_lost_till(lost_devices(holdings)):
            return plan
        journal = cached_journal(venue, holdings, NightReporter(holdings, unix_ms(), None, None))
        return with_unattributed(plan, holdings.views, journal, unix_ms())

    open_authority(venue / AUTHORITY_DIRECTORY).require_up_to_date()
    with open_claims(venue, page, use_page=use_page) as claims:
        with page_errors("Nothing was signed"):
            claims.fetch()
        return adjust(venue, draft, review)


def with_unattributed(plan: AdjustmentPlan, views: DeviceViews, journal: EventJournal, now_ms: int) -> AdjustmentPlan:
    """Add the expiry of the debt to unknown guests. It states the total, because it supersedes the earlier one."""
    balances = journal.balances()
    if not balances[Account.UNATTRIBUTED]:
        return plan
    money = plan.currency.format
    note = f"The debt of {money(-balances[Account.UNATTRIBUTED])} to unknown guests of lost tills expires."
    if kept_minor := balances[Account.WITH_TRADERS]:
        note += f" Of that, traders keep {money(kept_minor)}."
    expiry = views.unattributed.draft(None, journal.unattributed_minor, now_ms)
    return replace(plan, unattributed=expiry, notes=[note, *plan.notes])
