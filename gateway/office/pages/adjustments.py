"""Post missing taps, record payments by hand and corrections, and expire balances."""

from collections.abc import Callable
from functools import partial

from gateway.office.expiry import expire_balances
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.pages.closing import chosen_night
from gateway.office.pages.open_items import SETTLE_FIRST
from gateway.office.pages.reservations import describe_reservations
from gateway.office.text.adjustments import manual_adjustments, plan_notes, plan_tables, summarise_adjustments
from mesh.core.kinds import SELLING
from mesh.office.adjustments.expiry import plan_restoration
from mesh.office.adjustments.manual import parse_party, plan_cancellation, plan_correction, plan_payment
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.adjustments.plan import AdjustmentPlan, Draft, adjust, list_adjustments
from mesh.office.adjustments.purpose import PurposeNeeded
from mesh.office.traders.drafts import find_registers
from mesh.payments.entries.manager_adjustment import EXCEPT_EXPIRY
from mesh.payments.remedies import Refusal
from mesh.payments.views.adjusting.unposted import Verdict
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.gap_split import CountAs

routes = Routes()


@routes.page("/adjustments")
def adjustments(visit: Visit) -> Page:
    with visit.replica() as replica:
        views = replica.holdings.views
        listed = list_adjustments(views, *EXCEPT_EXPIRY)
        registers = [device for device in views.devices.all() if device.roles & SELLING]
        return Page(
            "adjustments.html",
            in_effect=list(plan_tables(listed, "Totals")),
            expired_minor=replica.report.adjusted.expired_minor,
            manual=manual_adjustments(listed),
            registers={one.fingerprint: listed.labels[one.serial] for one in registers},
            reservations=describe_reservations(views),
        )


def _run(form: Submission, action: Callable[..., AdjustmentPlan], to: str = "/adjustments") -> Done:
    def review(plan: AdjustmentPlan) -> None:
        if not plan.is_empty:
            tables, replaces = plan_tables(plan), form.answers.get("replaces", [])
            form.confirm("adjustment_preview.html", button="Sign", tables=tables, notes=plan.notes, replaces=replaces)

    plan = action(form.venue, review=review)
    return Done(summarise_adjustments(plan), *(plan_notes(plan) if plan.is_empty else ()), to=to)


def sign_plan(form: Submission, draft: Draft, to: str = "/adjustments") -> Done:
    return _run(form, partial(adjust, draft=draft), to)


@routes.action("/adjustments/missing-taps", "Searching for missing taps")
def missing_taps(form: Submission) -> Done:
    verdict = next((one for one in Verdict if one == form.text("decide")), None)
    count_as = next((one for one in CountAs if one == form.text("count_as")), None)

    def draft(holdings: Holdings) -> AdjustmentPlan:
        known = holdings.views.devices.all()
        devices, bars = (find_registers(known, [*filter(None, form.all(name))]) for name in ("device", "bar"))
        return plan_missing_taps(
            holdings,
            devices,
            verdict,
            form.text("wristband"),
            bars[-1] if bars else None,
            night=chosen_night(form),
            count_as=count_as,
        )

    return sign_plan(form, draft)


@routes.action("/adjustments/paid", "Recording the payment", first=SETTLE_FIRST)
def paid(form: Submission) -> Done:
    wristband, amount, note = map(form.text, ("wristband", "amount", "note"))
    return sign_plan(form, partial(plan_payment, wristband=wristband, amount=amount, note=note))


@routes.action("/adjustments/correct", "Recording the correction")
def correct(form: Submission) -> Done:
    source, target = (parse_party(f"{form.text(side)}:{form.text(side + '_name')}") for side in ("from", "to"))
    amount, note = form.text("amount"), form.text("note")
    replaces = form.answers.get("replaces", [""])[0]
    try:
        return sign_plan(
            form, lambda holdings: plan_correction(holdings, amount, source, target, note, chosen_night(form), replaces)
        )
    except PurposeNeeded as question:
        form.ask("correction_purpose.html", button="Preview the correction", question=question)
        raise Refusal("nothing was signed, because you did not choose what the correction is for") from None


@routes.action("/adjustments/expire", "Finding the unclaimed balances", first=SETTLE_FIRST)
def expire(form: Submission) -> Done:
    return _run(form, partial(expire_balances, use_page=not form.flag("no_page")))


@routes.action("/adjustments/restore", "Restoring expired balances")
def restore(form: Submission) -> Done:
    return sign_plan(form, partial(plan_restoration, wristband=form.text("wristband")))


@routes.action("/adjustments/cancel", "Cancelling the adjustment")
def cancel(form: Submission) -> Done:
    return sign_plan(form, partial(plan_cancellation, wanted_id=form.text("adjustment")))
