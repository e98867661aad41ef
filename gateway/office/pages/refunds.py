"""Refund a purchase from its row in a wristband's history."""

from functools import partial

from gateway.office.handlers import Done, Routes, Submission
from gateway.office.text.adjustments import signed_text
from mesh.office.adjustments.plan import AdjustmentPlan, adjust
from mesh.office.adjustments.refunds import plan_purchase_refund

routes = Routes()


@routes.action("/wristbands/refund", "Refunding the purchase")
def refund(form: Submission) -> Done:
    def review(plan: AdjustmentPlan) -> None:
        if plan.adjustments:
            form.confirm("refund_preview.html", button="Refund", plan=plan)

    wristband, tap, amount, version = map(form.text, ("wristband", "tap", "amount", "version"))
    draft = partial(plan_purchase_refund, wristband=wristband, tap=tap, amount=amount, version=version)
    plan = adjust(form.venue, draft, review)
    return Done(signed_text(plan), *plan.notes) if plan.adjustments else Done("This refund was already made.")
