"""The words for a night report's stops, which the terminal, the dashboard's table and its map share."""

from collections.abc import Mapping
from typing import Final

from mesh.payments.views.night.backlogs import describe_updates
from mesh.payments.views.night.report import CourierStop
from mesh.payments.views.night.stops import Reason
from mesh.payments.views.night.wording import Wording

STOPS_TITLE: Final = "Courier stops, most urgent first"
STOP_HEADINGS: Final = ("Zone", "Reason", "Last contact", "A clone can spend")
REASON_LABELS: Final[Mapping[str, str]] = {
    Reason.URGENT: "Urgent update",
    Reason.LISTS: "New lists",
    Reason.NO_CONTACT: "First visit",
    Reason.OVERDUE: "Overdue",
    Reason.WAITING: "Awaiting a courier",
}


def stop_cells(stop: CourierStop, wording: Wording) -> tuple[str, str, str, str]:
    """Return a stop's row under `STOP_HEADINGS`."""
    place = stop.zone if stop.bar is None else f"{stop.zone}: {stop.bar}"
    last_contact = "None yet" if stop.heard_ms is None else wording.clock(stop.heard_ms)
    clone_limit = "–" if stop.clone_limit_minor is None else wording.money(stop.clone_limit_minor)
    return place, _describe_reason(stop, wording), last_contact, clone_limit


def _describe_reason(stop: CourierStop, wording: Wording) -> str:
    label = REASON_LABELS[stop.reason]
    if stop.updates:
        return f"{label}: {describe_updates(stop.updates)} not confirmed"
    return label if stop.due_ms is None else f"{label}: due by {wording.clock(stop.due_ms)}"
