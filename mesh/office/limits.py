"""The offline limits and till caps as settings, and changes to them. :mod:`.formats.offline_limits` applies them."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

import trio

from mesh.errors import LocalError
from mesh.limits import ALLOWANCE_PERIOD_MAX
from mesh.office.planning.draft import parse_velocity
from mesh.office.planning.plan import format_length
from mesh.office.venue import edit_document, read_config
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.remedies import option
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.setting_types import AMOUNT, Setting, ValueType
from mesh.payments.views.config.settings import PER_TAP_CAP
from mesh.values import replace

_DIGITS_MAX: Final = 30


def parse_count(text: str) -> int | None:
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= _DIGITS_MAX else None


# The ranges of these two are checked against `BOUNDS` when the edit is made.
_COUNT: Final = ValueType(int, lambda _: True, "a whole number", lambda _, text: parse_count(text))
RATE: Final = ValueType(
    int,
    lambda _: True,
    "taps/time",
    lambda _, text: parse_velocity(text),
    lambda _, limits: f"{limits.velocity_taps_max} per {format_length(limits.velocity_window_s)}",
    metavar="TAPS/TIME",
)


def _limit(key: str, source: str, flag: str, label: str, summary: str, kind: ValueType = AMOUNT) -> Setting:
    field = flag.removeprefix("--").replace("-", "_")
    return Setting(kind, flag, label, summary, form="limits", form_field=field, key=key, source=source)


def _cap(name: str, flag: str, label: str, summary: str) -> Setting:
    return _limit(f"{name}_cap_minor", f"caps.{name}_minor", flag, label, summary)


LIMITS: Final = (
    _limit(
        "offline_ceiling_minor",
        "limits.ceiling_minor",
        "--ceiling",
        "Offline spending per wristband",
        "Maximum offline spend per wristband.",
    ),
    _limit(
        "offline_taps_max",
        "limits.taps_max",
        "--taps",
        "Offline taps per wristband",
        "Maximum offline taps per wristband.",
        _COUNT._replace(metavar="NUMBER", option_range=(0, None), unit="tap"),
    ),
    _limit(
        "velocity_taps_max",
        "limits",
        "--velocity",
        "Offline tap rate per wristband",
        "Maximum taps per time window, for example 12/10m.",
        RATE,
    ),
    _limit(
        "allowance_periods",
        "limits.periods",
        "--periods",
        "Further periods usable offline",
        "Further periods (days) for which a wristband stays usable offline.",
        _COUNT._replace(option_range=(0, ALLOWANCE_PERIOD_MAX), unit="period"),
    ),
    _cap("top_up", "--top-up-cap", "Single top-up", "Maximum amount per top-up."),
    _cap("till_top_ups", "--till-top-ups", "Till top-ups per night", "Maximum total of top-ups per till and night."),
    _cap(
        "credit",
        "--credit-cap",
        "Single credit without receipt",
        "Maximum credit without receipt, up to the top-up cap.",
    ),
    _cap("payout", "--payout-cap", "Single payout", "Maximum amount per payout."),
    _cap("till_payouts", "--till-payouts", "Till payouts per night", "Maximum total of payouts per till and night."),
    _cap(
        "bar_returns",
        "--bar-returns",
        "Deposit returns per register and night",
        "Maximum total of deposits that one register returns per night, by any payment method.",
    ),
    _cap("copy", "--copy-cap", "Reimbursement per cloned wristband", "Maximum reimbursement for a cloned wristband."),
)
LIMIT_NAMES: Final = {limit.key: option(limit.option, f"'{limit.label}'") for limit in LIMITS} | {
    "velocity_taps_max": option("--velocity (taps)", "the tap rate's number of taps"),
    "velocity_window_s": option("--velocity (seconds)", "the tap rate's time in seconds"),
}
"""What messages call each field."""


class LimitsChange(NamedTuple):
    before: VenueConfig
    after: VenueConfig

    @property
    def has_effect(self) -> bool:
        return any(limit.value(self.before) != limit.value(self.after) for limit in (PER_TAP_CAP, *LIMITS))


def change_limits(
    venue: Path,
    typed: Mapping[str, str | None],
    review: Callable[[LimitsChange], None] | None = None,
    *,
    end_period: int | None = None,
) -> LimitsChange:
    """Set the limits that `typed` has by key, and start the period after `end_period`. Raises `LocalError`.

    With `review`, a change without effect is dropped. Without, it can pin a default or resolve a merge conflict.
    """
    config = read_config(venue)
    given = ((limit, typed.get(limit.key)) for limit in (PER_TAP_CAP, *LIMITS))
    values = {limit.key: limit.parse(config.currency, text) for limit, text in given if text is not None}
    cap_minor = values.pop(PER_TAP_CAP.key, None)
    if "velocity_taps_max" in values:
        values["velocity_taps_max"], values["velocity_window_s"] = values["velocity_taps_max"]
    if end_period is not None:
        if end_period != config.limits.period:
            raise LocalError(f"period {config.limits.period} has begun in the meantime. Nothing was changed")
        if end_period == ALLOWANCE_PERIOD_MAX:
            raise LocalError(f"period {end_period} is the last possible period; nothing was changed")
        values["period"] = end_period + 1
    stated = replace(config.stated, **values)
    plan = LimitsChange(config, replace(config, stated=stated, per_tap_cap_minor=cap_minor or config.per_tap_cap_minor))
    if plan.has_effect and review is not None:
        review(plan)
    elif review is not None or not (values or cap_minor):
        return LimitsChange(config, config)
    edit = ConfigEdit(per_tap_cap_minor=cap_minor, limits=ConfiguredLimits(**values))
    return LimitsChange(config, trio.run(edit_document, venue, edit))
