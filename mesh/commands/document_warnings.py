"""Warnings about the venue document for the office: lost edits, and amounts that a chip cannot hold."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from mesh.core.currency import Currency
from mesh.entries.wristband_record import PACKED_AMOUNT_MINOR_MAX
from mesh.views.config.document import VenueConfig, VenueConfigView
from mesh.views.config.history import ZONE_PREFIX, differences, field_values, lost_edits

_LABELS: Final = {
    "per_tap_cap_minor": "--per-tap-cap",
    "offline_ceiling_minor": "--ceiling",
    "offline_taps_max": "--taps",
    "velocity_taps_max": "--velocity (taps)",
    "velocity_window_s": "--velocity (seconds)",
    "allowance_periods": "--periods",
    "top_up_cap_minor": "--top-up-cap",
    "payout_cap_minor": "--payout-cap",
    "till_top_ups_cap_minor": "--till-top-ups",
    "till_payouts_cap_minor": "--till-payouts",
    "copy_cap_minor": "--copy-cap",
    "fiscal": "--fiscal",
    "card_mac_key": "--allow-ntag",
}
"""The option that sets each field. Other fields are shown under their own names."""


def merge_lines(view: VenueConfigView, before: Sequence[bytes]) -> Iterator[str]:
    """Describe the edits that lost a conflict, and what else differs from the document that `before` makes."""
    document, changes = view.document(), view.changes()
    if document is None:
        yield f"WARNING: after merging another office's edits, {view.problem()} with 'tapmesh venue edit'."
        return
    lost = lost_edits(changes)
    for one in differences(field_values(before), field_values(changes)):
        if one not in lost:
            old, new = (_format_value(one.field, value, document.currency) for value in (one.value, one.current))
            yield f"Learned from the mesh: {_LABELS.get(one.field, one.field)} is now {new} (was {old})."
    if lost:
        yield "CONFLICT: two offices, or an office and its restored copy, edited the same setting:"
        for one in lost:
            old, new = (_format_value(one.field, value, document.currency) for value in (one.value, one.current))
            yield f"  {_LABELS.get(one.field, one.field)}: {new} applies; the edit to {old} was lost"
        yield "  Set the value that you want with 'tapmesh venue edit' or 'venue limits', then publish again."


def _format_value(field: str, value: object, currency: Currency) -> str:
    match value:
        case None:
            return "'no such zone'" if field.startswith(ZONE_PREFIX) else "the default"
        case bytes():
            return "one office's key"  # Keys are secret.
        case int() if field.endswith("_minor"):
            return currency.format(value)
        case _:
            return repr(value)


def chip_limit_lines(document: VenueConfig) -> Iterator[str]:
    """Warn if the document's limits allow more than a small chip can store."""
    amounts = {
        "the per-tap cap": document.per_tap_cap_minor,
        "the offline ceiling": document.limits.ceiling_minor,
        "the top-up cap": document.caps.top_up_minor,
        "the payout cap": document.caps.payout_minor,
    }
    return chip_amount_lines(document, amounts)


def chip_amount_lines(document: VenueConfig, amounts: Mapping[str, int]) -> Iterator[str]:
    """Warn about those of the named `amounts`, in minor units, that a small chip cannot store."""
    money = document.currency.format
    excessive = [f"  {name}, {money(minor)}" for name, minor in amounts.items() if minor > PACKED_AMOUNT_MINOR_MAX]
    if excessive and document.takes_small_chips:
        yield f"WARNING: NTAG213, 215 and 216 wristbands hold at most {money(PACKED_AMOUNT_MINOR_MAX)}, less than"
        yield from excessive
        yield "  Top-ups and sales beyond that are declined. Use NTAG 424 DNA wristbands, or lower these amounts."
