"""Adjustments as tables, text and JSON. Totals cover all of them, also when a list is shortened."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from mesh.core.text import format_count, format_list
from mesh.office.adjustments.plan import AdjustmentPlan
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.remedies import SettleDoubts, advise
from mesh.payments.views.adjusting.unposted import Doubt
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.system.output import Json

_ROWS_MAX: Final = 20
_EFFECTS_NAMED_MAX: Final = 5
_AMOUNTS: Final = ("Guests", "Sales", "Top-ups less payouts", "Trader")
REASON_LABELS: Final = {
    Reason.MISSING_TAPS: "Missing taps",
    Reason.UNTRUSTED_TAP: "Untrusted tap",
    Reason.PAID_BY_HAND: "Paid by hand",
    Reason.EXPIRY: "Expired balance",
    Reason.CORRECTION: "Correction",
    Reason.OWN_PURCHASES: "Own purchases",
    Reason.DUPLICATE_CREDIT: "Duplicate ticket credit",
    Reason.REFUND: "Refund",
}
_DOUBTS: Final = {
    Doubt.IN_SERVICE: "The device may still sync",
    Doubt.STOLEN_KEY: "A stolen key could have made them",
    Doubt.UNTRUSTED: "Signed after a cutoff or a fork",
    Doubt.UNKNOWN_WRITER: "Another device could have made them",
    Doubt.UNKNOWN_AMOUNT: "The amount is an estimate",
    Doubt.UNKNOWN_OPERATION: "They could be sales or cash, or returned deposits",
    Doubt.UNKNOWN_CREDIT: "It could be cash, ticket credit or a replacement",
    Doubt.UNKNOWN_NIGHT: "The night, and so the trader, is unknown",
    Doubt.UNFINISHED: "Interrupted top-up or refund",
}


class Table(NamedTuple):
    """The first row is the heading. The columns after the first `text_columns` are numbers."""

    title: str
    text_columns: int
    rows: Sequence[Sequence[str]]


def party_label(plan: AdjustmentPlan, adjustment: ManagerAdjustment) -> str:
    return ", ".join(filter(None, (plan.labels.get(adjustment.serial or 0), adjustment.trader)))


def plan_tables(plan: AdjustmentPlan, title: str = "Adjustments to sign") -> Iterator[Table]:
    yield from _tables(plan, title, [(_reason_label(one), one) for one in plan.adjustments])
    undecided = [(_DOUBTS[one.doubt], one.draft) for one in plan.undecided if one.doubt is not None]
    yield from _tables(plan, "Not posted without your decision", undecided)


def _reason_label(adjustment: ManagerAdjustment) -> str:
    state = "" if any(adjustment.amounts) else ", no amount" if adjustment.posts_taps else ", cancelled"
    return REASON_LABELS[adjustment.reason] + state


def _tables(plan: AdjustmentPlan, title: str, items: Sequence[tuple[str, ManagerAdjustment]]) -> Iterator[Table]:
    groups = defaultdict[tuple[str, str], list[ManagerAdjustment]](list)
    for reason, one in items:
        groups[reason, party_label(plan, one)].append(one)
    columns = [index for index in range(len(_AMOUNTS)) if any(one.amounts[index] for _, one in items)]
    headings = [_AMOUNTS[index] for index in columns]

    def sums(group: Sequence[ManagerAdjustment]) -> Iterable[str]:
        return (plan.currency.format(sum(one.amounts[index] for one in group)) for index in columns)

    if groups:
        totals = [(*key, f"{len(group):,}", *sums(group)) for key, group in sorted(groups.items())]
        yield Table(title, 2, [("Reason", "Bar or trader", "Count", *headings), *totals])
    if taps := sorted((one for _, one in items if one.posts_taps), key=lambda one: -max(map(abs, one.amounts))):
        rows = [
            (wristband_number(one.card), party_label(plan, one), str(one.night), *sums([one]))
            for one in taps[:_ROWS_MAX]
        ]
        subtitle = "By wristband" + (f", the largest {_ROWS_MAX} of {len(taps):,}" if len(taps) > _ROWS_MAX else "")
        yield Table(subtitle, 2, [("Wristband", "Device", "Night", *headings), *rows])


def plan_notes(plan: AdjustmentPlan) -> Iterator[str]:
    yield from plan.notes
    doubts = {one.doubt for one in plan.undecided}
    if Doubt.IN_SERVICE in doubts:
        yield "If a device that may still sync has lost its data, write it off."
    if doubts - {Doubt.IN_SERVICE}:
        yield advise("Taps in doubt have a standard outcome. Before you pay anyone, ", SettleDoubts(), ".")


def plan_lines(plan: AdjustmentPlan, title: str = "Adjustments to sign") -> Iterator[str]:
    return table_lines(plan_tables(plan, title), plan_notes(plan))


def table_lines(tables: Iterable[Table], notes: Iterable[str]) -> Iterator[str]:
    sections = (format_section(one.title, format_table(one.rows, "<" * one.text_columns + ">")) for one in tables)
    return join_sections(*sections, notes)


def manual_adjustments(plan: AdjustmentPlan) -> dict[str, tuple[str, ...]]:
    """Describe each payment by hand, correction and refund, by id: its source, target, amount and note."""
    described: dict[str, tuple[str, ...]] = {}
    for one in plan.adjustments:
        if one.reason in {Reason.PAID_BY_HAND, Reason.CORRECTION, Reason.REFUND}:
            bar, rest = plan.labels.get(one.serial or 0, ""), "Venue" if one.reason is Reason.CORRECTION else "Guest"
            if one.repaid_deposits_minor:
                rest = "Deposits"
            parties = (f"Wristband {wristband_number(one.card)}", bar, bar, one.trader, rest)
            gains = one.wristband_minor, one.sales_minor, -one.top_ups_minor, one.trader_minor, -one.venue_cost_minor
            (_, source), *_, (amount, target) = sorted(zip(gains, parties, strict=True))
            described[adjustment_id(one)] = source, target, plan.currency.format(amount), one.note
    return described


def signed_text(plan: AdjustmentPlan) -> str:
    if plan.summary:
        return plan.summary
    signed = f"Signed {format_count(len(plan.adjustments), 'adjustment')}." if plan.adjustments else ""
    return "Nothing was signed." if plan.is_empty else f"{signed} {_unattributed_text(plan)}".strip()


def _unattributed_text(plan: AdjustmentPlan) -> str:
    if plan.unattributed is None:
        return ""
    if not plan.unattributed.amount_minor:
        return "Restored the debt to unknown guests."
    return f"In all, {plan.currency.format(plan.unattributed.amount_minor)} of the debt to unknown guests has expired."


def summarise_adjustments(plan: AdjustmentPlan) -> str:
    """Say who gains or loses what. Notes are left out, because people type bank details into them."""
    if plan.summary or not plan.adjustments:
        return signed_text(plan)
    cards = {body.card for body in plan.adjustments if body.card}
    guests = f"wristband {wristband_number(min(cards))}" if len(cards) == 1 else f"{len(cards):,} wristbands"
    changes = Counter[str]()
    for body in plan.adjustments:
        party = party_label(plan, body) or "the venue"
        accounts = (guests, f"the sales of {party}", f"the top-ups of {party}", body.trader)
        changes.update(dict(zip(accounts, body.amounts, strict=True)))
    effects = [
        f"{plan.currency.format(abs(minor))} {'to' if minor > 0 else 'from'} {account}"
        for account, minor in changes.items()
        if minor
    ]
    reasons = "; ".join(sorted({_reason_label(body).lower() for body in plan.adjustments}))
    effect = format_list(effects, _EFFECTS_NAMED_MAX) or (guests if cards else party_label(plan, plan.adjustments[0]))
    signed = f"Signed {format_count(len(plan.adjustments), 'adjustment')} ({reasons}): {effect}."
    return f"{signed} {_unattributed_text(plan)}".strip()


def plan_document(plan: AdjustmentPlan) -> dict[str, Json]:
    def fields(one: ManagerAdjustment) -> dict[str, Json]:
        return {
            "id": adjustment_id(one),
            "reason": one.reason.name.lower(),
            "wristband": wristband_number(one.card) if one.card else None,
            "device": plan.labels.get(one.serial or 0),
            "trader": None if one.bar else one.trader or None,
            "night": one.night,
            "wristband_minor": one.wristband_minor,
            "sales_minor": one.sales_minor,
            "top_ups_minor": one.top_ups_minor,
            "trader_minor": one.trader_minor,
            "note": one.note,
        }

    return {
        "currency": plan.currency.code,
        "adjustments": [fields(one) for one in plan.adjustments],
        "undecided": [{**fields(one.draft), "doubt": one.doubt} for one in plan.undecided],
        "unattributed_expired_minor": None if plan.unattributed is None else plan.unattributed.amount_minor,
        "notes": list(plan.notes),
    }
