"""The closing's one preview: a step of its own, and the first step of each action that pays or finalises money."""

import hashlib
from typing import Final

from gateway.office.handlers import Action, Done, Routes, Submission
from gateway.office.text.closing import by_topic, summarise_closing
from mesh.office.closing.outcome import CLONE_ANSWERS, OPEN, Answers
from mesh.office.closing.plan import ClosingPlan, has_unsigned_outcomes, plan_closing, settle_doubts
from mesh.office.manager import manager_holdings
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.questions import Choice

routes = Routes()


@routes.action("/closing/settle", "Resolving the open items")
def settle(form: Submission) -> Done:
    return _settle(form, _read_answers(form), is_first_step=False)


def _settle_first(form: Submission) -> Done:
    if form.confirmed:
        return _settle(form, _read_answers(form), is_first_step=True)
    left_open = form.office.left_open
    with manager_holdings(form.venue) as holdings:
        if not has_unsigned_outcomes(holdings):
            return Done()
        rows = plan_closing(holdings).outcomes if left_open else ()
    del holdings  # Settling loads the views again.
    return _settle(form, Answers(changes={row.id: OPEN for row in rows if row.id in left_open}), is_first_step=True)


SETTLE_FIRST: Final = Action("Checking for open items", _settle_first)


def _settle(form: Submission, answers: Answers, *, is_first_step: bool) -> Done:
    def review(plan: ClosingPlan) -> None:
        has_questions = bool(plan.outcomes or plan.clones_minor) and not is_first_step
        if plan.entries or has_questions or form.confirmed:
            # The rows do not show every field, and the confirmation must cover all that is signed.
            digest = hashlib.sha256(repr(plan.entries).encode()).hexdigest()
            form.confirm(
                "closing_preview.html",
                button="Confirm and continue" if is_first_step else "Confirm",
                plan=plan,
                topics=by_topic(plan, answers),
                answers=answers,
                digest=digest,
                is_first_step=is_first_step,
                wristband_number=wristband_number,
            )

    plan = settle_doubts(form.venue, answers, review)
    form.office.left_open = {row_id for row_id, option in answers.changes.items() if option == OPEN}
    return Done(summarise_closing(plan), *plan.notes)


def _read_answers(form: Submission) -> Answers:
    def with_prefix(prefix: str) -> dict[str, str]:
        return {
            name.removeprefix(prefix): values[0] for name, values in form.answers.items() if name.startswith(prefix)
        }

    cleared = (serial for serial, answer in with_prefix("stolen-").items() if answer == "no")
    return Answers(
        not_stolen={int(serial) for serial in cleared if serial.isdecimal()},
        clones=CLONE_ANSWERS.get(form.answers.get("clones", [""])[0], Choice.REIMBURSE),
        changes=with_prefix("row-"),
    )
