"""How far the guest payouts have got, from the stored claims, the signed runs and their files. No I/O."""

from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import NamedTuple

from mesh.office.payouts.runs import Run
from mesh.payments.views.wristbands.payouts import PayoutState


class Status(StrEnum):
    DONE = "Done"
    NEXT = "Next"
    AVAILABLE = "Available"
    TO_DO = "To do"
    OPTIONAL = "Optional"
    CHECK = "Check"
    """The step was taken, but may have left something to do."""
    WAITING = "Not yet"


class Step(NamedTuple):
    status: Status
    text: str
    night: int | None = None
    """The first night for which it remains to be done."""


def claims_in_no_run(claims: set[bytes], runs: Sequence[Run]) -> set[bytes]:
    return claims - {one.body.claim for run in runs for one in run.payouts if one.state is not PayoutState.CANCELLED}


def payout_steps(
    claims: set[bytes],
    runs: Sequence[Run],
    files: Collection[str],
    with_balance: Collection[bytes],
    *,
    can_sign: bool,
    nothing_due: int = 0,
) -> dict[str, Step]:
    """Return the steps by name. `with_balance` has those of the runs' wristbands that are not empty.

    `nothing_due` counts the claims in no run that a new run would neither pay nor hold back.
    """
    signed = [one for run in runs for one in run.payouts if one.state is not PayoutState.CANCELLED]
    left = len(claims_in_no_run(claims, runs)) - nothing_due
    latest = {one.body.card: one for one in signed if one.body.card in with_balance}.values()
    failed = {one.body.claim for one in signed if one.state is PayoutState.RETURNED}
    returned = sum(one.body.claim in failed and one.body.claim in claims for one in latest)
    credited = sum(one.state is not PayoutState.IN_DOUBT for one in latest if one.body.claim not in failed)
    exported = [run.name for run in runs if run.in_state(PayoutState.RELEASED) or run.in_state(PayoutState.RETURNED)]
    steps = {
        "close": Step(Status.DONE, "Every night is complete.") if can_sign else Step(Status.AVAILABLE, ""),
        "claims": Step(Status.DONE if claims or runs else Status.AVAILABLE, f"Claims so far: {len(claims):,}."),
        "sign": _sign_step(left, returned, credited, has_run=bool(signed), can_sign=can_sign),
        "export": _export_step(runs, files),
        "submit": Step(
            Status.AVAILABLE, f"Submit each file once, then check its debit. Newest exported run: {exported[-1]}."
        )
        if any(one.state is PayoutState.RELEASED for one in signed)
        else Step(Status.WAITING, "Export a run first."),
    }
    if returned:  # Claims are encrypted, so it is unknown whether those in no run are the new ones.
        text = f"Returned transfers to pay again: {returned:,}. Each needs a new claim, or 'Pay again' under Claims."
        steps["claims"] = Step(Status.CHECK if left else Status.AVAILABLE, text)
    name = next((name for name in ("close", "export", *steps) if steps[name].status is Status.AVAILABLE), None)
    # The files may have been submitted long ago, so that step is next only if nothing else is left.
    if name and (name != "submit" or all(step.status is not Status.CHECK for step in steps.values())):
        steps[name] = steps[name]._replace(status=Status.NEXT)
    return steps


def _sign_step(left: int, returned: int, credited: int, *, has_run: bool, can_sign: bool) -> Step:
    if has_run and not (left or returned or credited):
        return Step(
            Status.DONE, "Every collected claim is in a run, or has nothing due. Later claims need another run."
        )
    if not (can_sign and (left or credited)):
        return Step(Status.WAITING, "Collect claims first." if can_sign else "Finish step 1 first.")
    if not has_run:
        return Step(Status.AVAILABLE, "A run debits the whole balance of each claimed wristband.")
    counts = {"Claims in no run": left, "Paid wristbands with a balance": credited}
    text = " ".join(f"{label}: {count:,}." for label, count in counts.items() if count)
    return Step(Status.AVAILABLE if returned else Status.CHECK, f"{text} Preview a run to see whether any can be paid.")


def _export_step(runs: Sequence[Run], files: Collection[str]) -> Step:
    if pending := [run.name for run in runs if run.in_state(PayoutState.PENDING)]:
        return Step(Status.AVAILABLE, f"Signed but not exported: {', '.join(pending)}.")
    if doubtful := [run.name for run in runs if run.in_state(PayoutState.IN_DOUBT)]:
        return Step(Status.CHECK, f"In doubt: {', '.join(doubtful)}. Compare with your bank statement.")
    exported = [run for run in runs if run.in_state(PayoutState.RELEASED)]
    with_file = [run.name for run in exported if run.has_valid_file]
    if missing := [name for name in with_file if not any(name in file for file in files)]:
        return Step(Status.CHECK, f"No files on this computer: {', '.join(missing)}.")
    return Step(Status.DONE, "Every signed run is exported.") if exported else Step(Status.WAITING, "Sign a run first.")
