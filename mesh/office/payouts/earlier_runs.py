"""The check against paying guests again after a restore (spec/payout-runs.md, "Export"). No I/O.

An office and a ledger that were lost together come back with the same gap, so neither can vouch for the other. Only the
organiser's bank records can.
"""

from collections.abc import Iterable
from typing import Final

from mesh.core.text import format_count
from mesh.office.payouts.planning import event_config
from mesh.office.payouts.runs import PayoutRefused, Run, select_by_id
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.remedies import CancelRun, ListAdjustments, advise, option
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.payouts import PayoutState

NO_RUNS: Final = "none"
_LOAD_ADVICE: Final = (
    "its guests could be paid twice, so no file was written. Restore a newer backup, or load the file "
    "payouts-RUN.entries from that export with 'tapmesh device load'. If both are lost, see "
    "docs/guide/paying-guests.md"
)


def recovery_logs(holdings: Holdings) -> list[bytes]:
    """Return the ids of the managers' logs with payouts, and with the decisions that their amounts depend on."""
    return list(filter(holdings.views.closes.has_postings, holdings.geneses))


def check_earlier_runs(views: DeviceViews, runs: Iterable[Run], run: Run, stated: str | None) -> None:
    """Refuse to export `run` unless the exported ones among `runs` are exactly those that the organiser lists.

    `stated` is their ids, separated by commas or spaces, or :data:`NO_RUNS`.
    """
    names = (stated or "").lower().replace(",", " ").split()
    if not names:
        raise PayoutRefused(
            "this office or the ledger may have been restored, copied or replaced, and may lack a run that your bank "
            "has paid. No file was written. Look up all runs so far in your bank files and at your bank, and list "
            "their ids ",
            option(
                f"with --earlier-runs RUN,RUN or --earlier-runs {NO_RUNS}", f"under Earlier runs, or enter {NO_RUNS}"
            ),
            ". ",
            ask_about_payments_by_hand(views),
        )
    exported = {known.id: known for known in runs if _is_exported(known)}
    listed = {select_by_id(exported, name, "exported run", _LOAD_ADVICE).id for name in names if name != NO_RUNS}
    unlisted = [other for other in exported.values() if other.id != run.id and other.id not in listed]
    omitted = [other.name for other in unlisted if _has_transfers(other)]  # Donations are in no bank's records.
    if omitted:
        raise PayoutRefused(
            f"your list of earlier runs lacks {', '.join(omitted)}, so it may lack others too. No file was written. "
            "Check it against your bank's records, and include runs that were exported but not submitted yet"
        )


def ask_about_payments_by_hand(views: DeviceViews) -> str:
    """Those that were recorded after the backup are lost too, and a run would pay the same money."""
    paid = [-adjustment.body.wristband_minor for adjustment in views.cards.adjustments(Reason.PAID_BY_HAND)]
    count = sum(1 for amount_minor in paid if amount_minor)  # A cancelled adjustment has an amount of zero.
    known = f"{format_count(count, 'payment')} by hand, {event_config(views).currency.format(sum(paid))}"
    return advise(
        f"This office knows of {known}. If your records show others, do not export, or those guests are paid twice: ",
        CancelRun().offer("cancel the run, "),
        ListAdjustments().offer("record them as paid by hand, and sign a new run"),
    )


def _is_exported(run: Run) -> bool:
    """Return True if the run's whole release is here, with all its payouts."""
    if not run.releases:
        return False
    released = [payout for payout in run.payouts if payout.was_released]
    return len(released) >= run.releases[0].body.count


def _has_transfers(run: Run) -> bool:
    return any(payout.body.method is not PayoutMethod.DONATION for payout in run.in_state(PayoutState.RELEASED))
