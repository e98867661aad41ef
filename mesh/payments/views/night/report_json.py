"""The night report as JSON, for `tapmesh night --json` and the night archive (docs/spec/night.md)."""

from typing import Any, Final

from mesh.payments.entries.backend import RejectedEvent
from mesh.payments.views.giveaways.view import GiveawayTotal
from mesh.payments.views.night import report
from mesh.payments.views.night.backend_status import BackendStatus

_KEYS: Final[dict[type, tuple[str, ...]]] = {
    report.NightReport: (
        "venue",
        "currency",
        "exponent",
        "night",
        "is_complete",
        "verdict",
        "unix_ms",
        "observer",
        "earlier_nights",
        "problems",
        "devices",
        "gateways",
        "links",
        "couriers",
        "money",
        "drawers",
        "losses",
        "cases",
        "latency",
        "backlogs",
        "totals",
        "scope",
        "nights",
        "adjusted",
        "giveaways",
        "stops",
        "backends",
    ),
    report.Observer: ("name", "serial", "is_running", "newest_ms", "is_stale"),
    report.EarlierNight: ("night", "is_complete"),
    report.Problem: ("code", "severity", "subject", "text", "remedy", "amount_minor", "occurrence", "serial"),
    report.SellingDevice: (
        "name",
        "serial",
        "state",
        "is_complete",
        "closed_ms",
        "missing_entries",
        "unsettled_entries",
        "has_later_sales",
        "presence",
        "money",
        "action",
        "label",
        "has_unknown_payments",
    ),
    report.Presence: (
        "is_active",
        "heard_ms",
        "zone",
        "reached_by",
        "courier_due_ms",
        "awaits_courier",
        "is_connected",
        "is_unknown",
    ),
    report.Contact: ("name", "is_phone", "time_ms"),
    report.DeviceMoney: ("held_minor", "unsettled_minor", "missing_minor", "sales_minor", "top_ups_minor"),
    report.Gateway: (
        "name",
        "serial",
        "presence",
        "uplink_up",
        "uplink_down_since_ms",
        "unforwarded_entries",
        "is_standby",
        "is_relayed",
    ),
    report.Link: ("first", "second", "lag_entries", "reported_ms"),
    report.Courier: ("name", "zone", "seen_ms", "carrying_from", "is_connected"),
    report.MoneyPlaces: (
        "on_wristbands_minor",
        "at_bars_minor",
        "on_phones_minor",
        "at_gateway_minor",
        "in_ledger_minor",
        "top_ups_minor",
        "unsettled_top_ups_minor",
    ),
    report.Drawer: ("device", "serial", "expected_minor", "z", "counted_minor", "difference_minor"),
    report.Loss: ("account", "reason", "text", "amount_minor", "wristband", "device"),
    report.Case: ("id", "wristband", "at_risk_minor", "resolution", "taps", "lost_minor", "is_deferred"),
    report.CaseTap: ("device", "time_ms", "operation", "amount_minor", "is_top_up_void"),
    report.TapLatency: ("taps", "p50_ms", "p90_ms", "p99_ms", "p999_ms", "slowest_device"),
    report.ZoneBacklog: ("zone", "bars", "updates"),
    report.CourierStop: ("zone", "bar", "reason", "updates", "heard_ms", "due_ms", "clone_limit_minor"),
    report.PendingUpdate: ("type", "wristband", "is_whole_zone"),
    report.EventTotals: (
        "at_risk_minor",
        "lost_minor",
        "suspense_minor",
        "credited_top_ups_minor",
        "other_sales_minor",
        "missing_sales_minor",
        "bank_payouts_minor",
        "donations_minor",
        "other_unposted_minor",
        "untrusted_top_ups_minor",
    ),
    report.NightFigures: ("night", "is_corrections", "sales_minor", "top_ups_minor", "turnover_minor", "credits_minor"),
    report.AdjustedTotals: ("sales_minor", "top_ups_minor", "paid_by_hand_minor", "expired_minor", "traders_minor"),
    BackendStatus: (
        "id",
        "name",
        "state",
        "delivered_by",
        "stopped",
        "failure",
        "unconfirmed",
        "since_ms",
        "bars",
        "rejected_count",
        "rejected",
    ),
    RejectedEvent: ("id", "type", "time_ms", "bar", "amount_minor"),
    GiveawayTotal: ("cashier", "reason", "count", "amount_minor", "approved_minor", "supervisors", "registers"),
}
"""The released keys of each object, in order. A field that is not listed here is not published."""


def report_fields(part: object) -> dict[str, Any]:
    """Return the JSON object for a night report, or for one of its parts."""
    return {key: _to_json(getattr(part, key)) for key in _KEYS[type(part)]}


def _to_json(value: object) -> object:
    match value:
        case None | str() | int() | float():
            return value
        case tuple() | list():
            return [_to_json(item) for item in value]
        case _:
            return report_fields(value)
