"""An unvalidated plan from a file or command-line options, and parsers for its values."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from mesh.office.planning.plan import (
    ANYWHERE,
    BadPlan,
    CourierRoute,
    OutagePattern,
    PlannedZone,
    SpendingModel,
    ThiefModel,
    VenuePlan,
    parse_length,
)
from mesh.payments.formats.currency import BadAmount, Currency, currency_of
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.values import replace

STAY_S: Final = 60.0
NOTHING: Final = "none"
"""The option value that clears a setting from the file."""
SEED: Final = 1
SAMPLES: Final = 4_000

_OUTAGE: Final = re.compile(r"([^/]+)/([^/]+)")


@dataclass(frozen=True, slots=True)
class CloneAssumptions:
    """Assumptions of `tapmesh exposure`: the number of cloned wristbands, and detection and revocation delays."""

    wristbands: int = 10
    noticed_s: float = 3600.0
    revoked_s: float | None = None
    """Time until every reader knows that a stolen device is revoked. None means the same as `noticed_s`."""


@dataclass(frozen=True, slots=True)
class PlanDraft:
    """Plan settings that have not yet been checked for consistency."""

    zones: tuple[PlannedZone, ...] = ()
    networks: tuple[tuple[str, ...], ...] = ()
    couriers: tuple[CourierRoute, ...] = ()
    amounts: Mapping[str, str] = field(default_factory=dict)
    sales_per_reader_minute: float = 1.5
    thief: ThiefModel = field(default_factory=lambda: ThiefModel(60.0, 300.0))
    currency: str = "EUR"
    seed: int = SEED
    samples: int = SAMPLES
    ceiling: str | None = None
    """The offline spending ceiling, unparsed until the currency is known. `limits` has the other offline limits."""
    limits: ConfiguredLimits = field(default_factory=ConfiguredLimits)
    copies: CloneAssumptions = field(default_factory=CloneAssumptions)

    def plan(self) -> VenuePlan:
        """Build the validated plan, or raise :class:`BadPlan`."""
        try:
            currency = currency_of(self.currency)
        except BadAmount as error:
            raise BadPlan(str(error), key="currency") from error
        amounts = {key: parse_plan_amount(currency, key, text) for key, text in self.amounts.items()}
        money = SpendingModel(
            balance_minor=amounts.get("balance", 50 * 10**currency.exponent),
            sale_minor=amounts.get("sale", 8 * 10**currency.exponent),
            sales_per_reader_minute=self.sales_per_reader_minute,
            per_tap_cap_minor=amounts.get("per_tap_cap"),
        )
        return VenuePlan(self.zones, self.networks, self.couriers, money, self.thief, currency)


def parse_outage(text: str) -> OutagePattern:
    """Parse a mean duration and interval, such as `6m/40m`."""
    match = _OUTAGE.fullmatch(text)
    if match is None:
        raise BadPlan(f"{text!r} is not a valid outage: write 6m/40m for 6 minutes of each 40, on average")
    return OutagePattern(parse_length(match[1]), parse_length(match[2]))


def parse_velocity(text: str) -> tuple[int, int]:
    """Parse a velocity limit such as `12/10m` into taps and seconds."""
    taps, slash, window = text.partition("/")
    if not slash or not taps.strip().isdecimal() or not taps.isascii():
        raise BadPlan(f"{text!r} is not a valid velocity: write 12/10m for 12 taps in 10 minutes")
    return int(taps.strip()[:9]), round(parse_length(window))


def parse_courier(text: str) -> CourierRoute:
    """Parse `STOPS:ROUND[/STAY]`, such as `main,forest,gate:20m/90s`.

    `any:5m/1m` is a random walk that reaches another zone every 5 minutes and stays for 1.
    """
    stops, _, times = text.partition(":")
    every, slash, stay = times.partition("/")
    if not stops or not every:
        raise BadPlan(
            f"{text!r} is not a valid round: write the stops and how long one round takes, as main,forest,gate:20m"
        )
    walked = () if stops.strip() == ANYWHERE else split_names(stops)
    return CourierRoute(walked, parse_length(every), parse_length(stay) if slash else STAY_S)


def split_names(text: str) -> tuple[str, ...]:
    """Split a comma-separated list, dropping empty items."""
    return tuple(part.strip() for part in text.split(",") if part.strip())


def with_zone(draft: PlanDraft, name: str, changes: Mapping[str, Any]) -> PlanDraft:
    """Return a copy with `changes` applied to one zone. Raise :class:`BadPlan` if the zone is unknown."""
    if all(zone.name != name for zone in draft.zones):
        known = ", ".join(zone.name for zone in draft.zones) or "none yet: add it with --zone"
        raise BadPlan(f"there is no zone {name!r}; the zones are {known}")
    return replace(draft, zones=tuple(replace(zone, **changes) if zone.name == name else zone for zone in draft.zones))


def parse_plan_amount(currency: Currency, key: str, text: str) -> int:
    """Parse an amount into minor units, or raise :class:`BadPlan`."""
    try:
        return parse_typed_amount(currency, text)
    except BadAmount as error:
        raise BadPlan(f"{key}: {error}", table="money", key=key) from error
