"""The closing's preview as totals, text and JSON."""

from collections import defaultdict
from collections.abc import Iterator

from gateway.settlement.journal.text import item_fields
from mesh.core.text import format_count
from mesh.office.closing.outcome import CLONE_ANSWERS, Answers, Outcome
from mesh.office.closing.plan import ClosingPlan
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.questions import Choice
from mesh.shell.system.output import Json


def by_topic(plan: ClosingPlan, answers: Answers) -> dict[str, list[Outcome]]:
    """Within a topic, changed rows come first, and then those with the most at stake."""

    def order(row: Outcome) -> tuple[bool, int, int, str]:
        return row.id not in answers.changes, -row.cost_minor - row.risk_minor, -abs(row.guest_minor), row.id

    topics = defaultdict[str, list[Outcome]](list)
    for row in plan.outcomes:
        topics[row.topic].append(row)
    return {topic: sorted(rows, key=order) for topic, rows in topics.items()}


def preview_lines(plan: ClosingPlan, answers: Answers) -> Iterator[str]:
    money = plan.currency.format
    for topic, rows in by_topic(plan, answers).items():
        yield f"{topic}: {len(rows):,}"
        for row in rows:
            amounts = f"Guest {money(row.guest_minor)}, cost {money(row.cost_minor)}, may cost {money(row.risk_minor)}"
            yield f"  {wristband_number(row.card)}  {row.detail}" if row.card else f"  {row.detail}"
            yield f"    {row.options[row.chosen]}. {amounts}."
            others = " or ".join(name for name in row.options if name != row.chosen)
            yield f"    Otherwise: --change {row.id}={others}"
        yield ""
    if plan.outcomes:
        yield from _other_item_lines(plan)
        yield f"Cost to the organiser: {money(plan.cost_minor)}. May cost besides: {money(plan.total_risk_minor)}."
    for device in plan.revoked:
        if device.serial not in answers.not_stolen:
            yield f"{device.name} counts as stolen. If it was not, add --not-stolen '{device.fingerprint}'."
    if plan.clones_minor:
        others = " or ".join(f"--clones {name}" for name, choice in CLONE_ANSWERS.items() if choice != answers.clones)
        verb = "costs" if answers.clones is Choice.REIMBURSE else "would cost"
        yield f"Reimbursing cloned or lost wristbands {verb} {money(plan.clones_minor)}. Otherwise: {others}."
    yield from plan.notes


def _other_item_lines(plan: ClosingPlan) -> Iterator[str]:
    if not plan.other_items:
        return
    yield f"Other open items: {len(plan.other_items):,}"
    for item in plan.other_items:
        ending = item.warning.remedy if item.warning else f"May cost {plan.currency.format(item.risk_minor)}."
        yield f"  {item.wristband}  {item.text} {ending}" if item.wristband else f"  {item.text} {ending}"
    yield ""


def settled_text(plan: ClosingPlan) -> str:
    settled = sum(bool(row.entries) for row in plan.outcomes)
    left = len(plan.outcomes) - settled
    text = f"Resolved {format_count(settled, 'item')}." if settled else "There was nothing to sign."
    return f"{text} Left open: {left:,}." if left else text


def summarise_closing(plan: ClosingPlan) -> str:
    settled = [row for row in plan.outcomes if row.entries]
    if not settled:
        return settled_text(plan)
    money = plan.currency.format
    credited = money(sum(max(0, row.guest_minor) for row in settled))
    charged = money(sum(max(0, -row.guest_minor) for row in settled))
    covered = f" Expired balances cover {money(plan.covered_minor)} of that." if plan.covered_minor else ""
    return (
        f"Resolved {format_count(len(settled), 'item')} of {len(plan.outcomes):,}: guests get {credited} and are "
        f"charged {charged}, at a cost of {money(plan.cost_minor)} to the organiser.{covered}"
    )


def closing_document(plan: ClosingPlan) -> dict[str, Json]:
    def fields(row: Outcome) -> dict[str, Json]:
        return {
            "id": row.id,
            "topic": row.topic,
            "wristband": wristband_number(row.card) if row.card else None,
            "detail": row.detail,
            "options": dict(row.options),
            "chosen": row.chosen,
            "guest_minor": row.guest_minor,
            "cost_minor": row.cost_minor,
            "risk_minor": row.risk_minor,
        }

    return {
        "currency": plan.currency.code,
        "outcomes": [fields(row) for row in plan.outcomes],
        "cost_minor": plan.cost_minor,
        "risk_minor": plan.risk_minor,
        "other_items": [item_fields(item) for item in plan.other_items],
        "clones_minor": plan.clones_minor,
        "revoked": [{"name": device.name, "fingerprint": device.fingerprint} for device in plan.revoked],
        "notes": list(plan.notes),
    }
