"""The part of `tapmesh cases` about replaced wristbands: its JSON (docs/spec/cases.md) and its text."""

from collections.abc import Callable, Iterator
from typing import Any

from mesh.messages import _
from mesh.payments.formatting.labels import format_time
from mesh.payments.formatting.table import format_table
from mesh.payments.views.wristbands.cases import CaseSource
from mesh.payments.views.wristbands.charges import ChargeDraft, awaits_unblock
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.questions import standard_excess_minor
from mesh.payments.views.wristbands.replacements import assess_replaced


def replacement_fields(source: CaseSource, card: bytes) -> dict[str, Any] | None:
    """Return None unless the wristband was replaced, and there is something to charge or to refund."""
    replaced = assess_replaced(source.wristband_source().cards, card)
    if replaced is None or not (replaced.shortfall_minor or replaced.needs_decision):
        return None
    if awaits_unblock(source, replaced):
        return None
    purchases = [
        {
            "time_ms": one.time_ms,
            "device": None if one.tap is None else source.genesis(one.tap.log).certificate.name,
            "amount_minor": one.amount_minor,
            "is_own": one.is_own,
        }
        for one in replaced.purchases
    ]
    return {
        "wristband": wristband_number(card),
        "card": card.hex(),
        "replaced_ms": replaced.replaced_ms,
        "replaced_by": [*map(wristband_number, replaced.kept)],
        "purchases": purchases,
        "paid_out_minor": replaced.minimum_minor,
        "duplicated_minor": replaced.duplicated_minor,
        "suggested_minor": replaced.suggested_minor,
        "maximum_minor": replaced.maximum_minor,
        "charged_minor": replaced.charged_minor,
        "held_back_minor": replaced.held_back_minor,
        "netted_minor": replaced.undecided_netted_minor,
        "full_charge_minor": replaced.maximum_minor + replaced.netted_minor,
        "needs_decision": replaced.needs_decision,
    }


def with_excess(source: CaseSource, fields: dict[str, Any]) -> dict[str, Any]:
    """Suggest what the page's standard answer charges. Unlike the command's, it includes what is above the cap."""
    replaced = assess_replaced(source.wristband_source().cards, bytes.fromhex(fields["card"]))
    assert replaced is not None
    excess_minor = min(replaced.maximum_minor - replaced.suggested_minor, standard_excess_minor(source, replaced))
    return {**fields, "suggested_minor": replaced.suggested_minor + excess_minor, "excess_minor": excess_minor}


def replacement_rows(fields: dict[str, Any], money: Callable[[int], str]) -> list[tuple[str, str, str, str]]:
    """Return the time, event, amount and suggested payer of the replacement, and of what its till did not know."""
    events = [
        (fields["replaced_ms"], _("Replaced by {numbers}").format(numbers=", ".join(fields["replaced_by"])), "", "")
    ]
    for one in fields["purchases"]:
        event = (
            _("Spent at {register}").format(register=one["device"])
            if one["device"]
            else _("Spent at a reader whose entries are lost")
        )
        events.append((one["time_ms"], event, money(one["amount_minor"]), _("guest") if one["is_own"] else _("venue")))
    for key, event in (
        ("paid_out_minor", _("Paid out by the office")),
        ("duplicated_minor", _("Used by another replacement")),
    ):
        if fields[key]:
            events.append((None, event, money(fields[key]), _("guest")))
    return [
        ("" if time_ms is None else format_time(time_ms, "%Y-%m-%d %H:%M:%S", zone=None), event, amount, payer)
        for time_ms, event, amount, payer in sorted(events, key=lambda row: row[0] or 0)
    ]


def replacement_lines(fields: dict[str, Any], money: Callable[[int], str]) -> Iterator[str]:
    if fields.get("is_used_after_block"):  # Until that is decided, the suggestion includes a finder's purchases.
        yield f"Wristband {fields['wristband']} may have been used by a finder before it was replaced."
        yield "Decide that before any charge, on the office's Cases page or with 'tapmesh night finish'."
        return
    yield f"What the till did not know when it replaced wristband {fields['wristband']}:"
    yield from format_table([("Time", "Event", "Amount", "Suggested payer"), *replacement_rows(fields, money)], "<<><")
    if fields["held_back_minor"]:
        yield f"{money(fields['held_back_minor'])} is held back from the replacement until a manager decides."
    command = f"run at the office: tapmesh cases resolve {fields['wristband']} charge"
    if fields["netted_minor"]:  # The suggestion leaves out this amount, which a stated charge includes.
        yield f"The guest is {money(fields['netted_minor'])} short if a finder spent this: a late credit pays for it."
        yield f"To credit a finder's purchases, see: tapmesh cases history {fields['wristband']}"
        yield f"If all were the guest's, {command} --amount '{money(fields['full_charge_minor'])}'"
    else:
        yield f"Suggested charge: {money(fields['suggested_minor'])}. Charged so far: {money(fields['charged_minor'])}."
        yield f"To charge it, {command} [--amount AMOUNT]"


def charge_fields(charge: ChargeDraft) -> dict[str, Any]:
    balances = {wristband_number(card): after for card, (_, after) in charge.balances.items()}
    return {"charged_minor": charge.amount_minor, "balances_minor": balances}


def charge_lines(charge: ChargeDraft) -> Iterator[str]:
    money = charge.currency.format
    if not charge.adjustments:
        yield "This charge was already in effect, so nothing changed."
    yield f"Charged to the guest's replacement: {money(charge.amount_minor)} in total."
    if netted_minor := charge.replaced.netted_minor:
        total = money(charge.amount_minor + netted_minor)
        yield f"The guest also pays for purchases of {money(netted_minor)} out of a late credit: {total} in all."
    for card, (before, after) in charge.balances.items():
        if before != after:
            yield f"The balance of wristband {wristband_number(card)} goes from {money(before)} to {money(after)}."
    if lost_minor := charge.replaced.shortfall_minor - charge.amount_minor:
        yield f"The venue bears the remaining {money(lost_minor)}."
