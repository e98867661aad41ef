"""The planning model's input: zones, networks, outages, couriers, spending and a thief.

Times are float seconds, and amounts are integers in minor currency units. :class:`VenuePlan` validates on construction.
"""

import re
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from mesh import limits
from mesh.errors import LocalError
from mesh.payments.formats.currency import Currency

GOSSIP_S: Final = 0.25
"""Delay per gossip hop in a busy zone: one tick of the replication node. Announcements usually take tens of ms."""
CONTACT_SETUP_S: Final = 2.0
"""Time from coming into range to being synchronised. mDNS discovery takes 1.1 to 1.3 s and the TLS handshake 5 ms. A
link then transfers tens of thousands of entries a second (docs/design/performance.md).
"""
UPLINK_S: Final = 2.5
"""Assumed delay of an upload to the ledger, and of a download: half of the 5 s target for the path between sites."""
CYCLE_S_MIN: Final = 60.0
"""Shortest round of a courier and shortest mean time from one outage to the next."""
ANYWHERE: Final = "any"
"""Replaces the list of stops for a courier who walks at random."""

_NUMBER: Final = r"[0-9]{1,9}(?:\.[0-9]{1,9})?"
_UNITS: Final = ("h(?:ours?)?", "m(?:in(?:utes?)?)?", "s(?:ec(?:onds?)?)?")
_LENGTH: Final = re.compile(r"\s*".join(rf"(?:({_NUMBER})\s*{unit})?" for unit in _UNITS), re.IGNORECASE)
_NAME_FORBIDDEN: Final = frozenset(",:=/\"'")


class BadPlan(LocalError):
    """The plan is invalid. `table`, `index` and `key` locate the offending value in the TOML file."""

    def __init__(self, message: str, *, table: str = "", index: int = 0, key: str = "") -> None:
        super().__init__(message)
        self.table = table
        self.index = index
        self.key = key


@dataclass(frozen=True, slots=True)
class OutagePattern:
    """Outages with mean duration `down_s` and mean interval `every_s`, both exponentially distributed."""

    down_s: float
    every_s: float


@dataclass(frozen=True, slots=True)
class PlannedZone:
    """A bar area behind its own access point."""

    name: str
    readers: int
    outage: OutagePattern | None = None
    """Uplink failures. The zone's readers still reach each other."""
    blackout: OutagePattern | None = None
    """Access point failures. No device in the zone reaches any other, including couriers and gateways."""
    gateway: bool = False
    """True if a device there has an uplink to the ledger."""
    metered: bool = False
    """True if that uplink leaves out other sites' sales."""


@dataclass(frozen=True, slots=True)
class CourierRoute:
    """A staff member's repeating round, with evenly spaced arrivals and `stay_s` at each stop."""

    stops: tuple[str, ...]
    """Zone names. If empty, the courier moves to a random other zone every `round_s`."""
    round_s: float
    stay_s: float

    @property
    def wanders(self) -> bool:
        return not self.stops


@dataclass(frozen=True, slots=True)
class SpendingModel:
    """The cloned wristband's balance, the average sale and the peak sales rate."""

    balance_minor: int
    sale_minor: int
    sales_per_reader_minute: float
    per_tap_cap_minor: int | None = None

    @property
    def most_per_tap_minor(self) -> int:
        return min(self.balance_minor, self.per_tap_cap_minor or self.balance_minor)


@dataclass(frozen=True, slots=True)
class ThiefModel:
    """The speed at which a thief uses a cloned wristband."""

    pace_s: float
    """Time between taps in one zone, including queueing."""
    travel_s: float
    """Time from the genuine tap to the clone's first tap in another zone; 0 models a waiting accomplice. Later moves
    between zones take the larger of this and `pace_s`.
    """


@dataclass(frozen=True, slots=True)
class VenuePlan:
    """A validated venue description. Construction raises :class:`BadPlan` if it is inconsistent."""

    zones: tuple[PlannedZone, ...]
    networks: tuple[tuple[str, ...], ...]
    """Groups of zones whose devices can link directly."""
    couriers: tuple[CourierRoute, ...]
    money: SpendingModel
    thief: ThiefModel
    currency: Currency = field(default_factory=lambda: Currency("EUR", 2))

    def __post_init__(self) -> None:
        _check_zones(self.zones)
        known = [zone.name for zone in self.zones]
        for index, network in enumerate(self.networks):
            _check_zone_names(network, known, "network", index, "zones")
        if len(self.couriers) > limits.PLAN_COURIERS_MAX:
            raise BadPlan(f"there are {len(self.couriers)} couriers: at most {limits.PLAN_COURIERS_MAX} can be planned")
        for index, courier in enumerate(self.couriers):
            _check_courier(courier, known, index)
        _check_money(self.money, self.currency)
        _check_thief(self.thief)

    @property
    def readers(self) -> int:
        return sum(zone.readers for zone in self.zones)

    def zone(self, name: str) -> PlannedZone:
        return next(zone for zone in self.zones if zone.name == name)

    def stops(self, courier: CourierRoute) -> tuple[str, ...]:
        return tuple(zone.name for zone in self.zones) if courier.wanders else courier.stops

    def is_online(self, name: str) -> bool:
        """True if the zone has a gateway or reaches one over networks."""
        reached = {name}
        while more := {zone for network in self.networks if reached & set(network) for zone in network} - reached:
            reached |= more
        return any(zone.gateway and zone.name in reached for zone in self.zones)


def parse_length(text: str) -> float:
    """Parse a duration such as `90s`, `20m` or `1h30m` into seconds, or raise :class:`BadPlan`.

    >>> parse_length("1h30m")
    5400.0
    """
    match = _LENGTH.fullmatch(text.strip())
    if match is None or not any(match.groups()):
        raise BadPlan(f"{text!r} is not a duration: write it like 90s, 20m or 1h30m")
    hours, minutes, seconds = (float(part or 0) for part in match.groups())
    total = hours * 3600 + minutes * 60 + seconds
    if total > limits.PLAN_DURATION_S_MAX:
        raise BadPlan(f"{text!r} is too long: at most {format_length(limits.PLAN_DURATION_S_MAX)}")
    return total


def format_length(seconds: float) -> str:
    """Format a duration in its two largest units.

    >>> format_length(5400.0), format_length(0.25), format_length(float("inf"))
    ('1h30m', '0.25s', 'never')
    """
    if seconds == float("inf"):
        return "never"
    if seconds < 10:
        return f"{seconds:.2f}".rstrip("0").rstrip(".") + "s"
    whole = round(seconds)
    if whole < 60:
        return f"{whole}s"
    if whole < 3600:
        return f"{whole // 60}m" + (f"{whole % 60:02d}s" if whole % 60 else "")
    minutes = round(seconds / 60)
    return f"{minutes // 60}h" + (f"{minutes % 60:02d}m" if minutes % 60 else "")


def _check_zones(zones: tuple[PlannedZone, ...]) -> None:
    if not 1 <= len(zones) <= limits.ZONES_MAX:
        raise BadPlan(f"a plan must have 1 to {limits.ZONES_MAX} zones, not {len(zones)}: add one with --zone main=12")
    for index, zone in enumerate(zones):
        _check_name(zone.name, index)
        if any(other.name == zone.name for other in zones[:index]):
            raise BadPlan(f"duplicate zone {zone.name!r}: rename one", table="zone", index=index, key="name")
        if not 0 <= zone.readers <= limits.PLAN_READERS_PER_ZONE_MAX:
            message = f"zone {zone.name!r} has {zone.readers} readers: write a number from 0 to "
            raise BadPlan(f"{message}{limits.PLAN_READERS_PER_ZONE_MAX}", table="zone", index=index, key="readers")
        for key, outage in (("outage", zone.outage), ("blackout", zone.blackout)):
            if outage is not None:
                _check_outage(zone.name, outage, index, key)
    if sum(zone.readers for zone in zones) < 2:
        raise BadPlan("a plan needs at least two readers to model a clone: add readers to a zone")


def _check_name(name: str, index: int) -> None:
    printable = name.isprintable() and name == name.strip() and not _NAME_FORBIDDEN & set(name)
    if not printable or not 1 <= len(name) <= limits.ZONE_CHARS_MAX or name == "none":
        message = (
            f"{name!r} is not a valid zone name: write 1 to {limits.ZONE_CHARS_MAX} letters, digits or dashes, not "
            "'none'"
        )
        raise BadPlan(message, table="zone", index=index, key="name")


def _check_outage(name: str, outage: OutagePattern, index: int, key: str) -> None:
    invalid = partial(BadPlan, table="zone", index=index, key=key)
    written = f"{format_length(outage.down_s)}/{format_length(outage.every_s)}"
    if outage.every_s < CYCLE_S_MIN:
        message = f"zone {name!r} has an {key} every {format_length(outage.every_s)}: write at least "
        raise invalid(f"{message}{format_length(CYCLE_S_MIN)} after the slash")
    if not 0 < outage.down_s <= outage.every_s:
        raise invalid(f"zone {name!r} cannot be down {written}: the duration must fit into the interval, as in 6m/40m")
    if 0 < outage.every_s - outage.down_s < CONTACT_SETUP_S * 5:
        raise invalid(
            f"zone {name!r} is down {written}: that leaves less than {format_length(CONTACT_SETUP_S * 5)} to exchange "
            f"anything. Write {format_length(outage.every_s)}/{format_length(outage.every_s)} for always"
        )


def _check_zone_names(names: tuple[str, ...], known: list[str], table: str, index: int, key: str) -> None:
    for name in names:
        if name not in known:
            message = f"there is no zone {name!r} for this {table}: the zones are {', '.join(known)}"
            raise BadPlan(message, table=table, index=index, key=key)
    if len(set(names)) < 2:
        raise BadPlan(f"a {table} needs at least two zones, separated by commas", table=table, index=index, key=key)


def _check_courier(courier: CourierRoute, known: list[str], index: int) -> None:
    _check_zone_names(courier.stops or tuple(known), known, "courier", index, "round")
    if len(courier.stops) > limits.PLAN_STOPS_MAX:
        message = f"a round of {len(courier.stops)} stops is too long: at most {limits.PLAN_STOPS_MAX}"
        raise BadPlan(message, table="courier", index=index, key="round")
    if courier.round_s < CYCLE_S_MIN:
        message = (
            f"a round of {format_length(courier.round_s)} is too short: write {format_length(CYCLE_S_MIN)} or more"
        )
        raise BadPlan(message, table="courier", index=index, key="every")
    if courier.stay_s < CONTACT_SETUP_S * 2:
        message = f"a courier who stays {format_length(courier.stay_s)} cannot synchronise: write 5s or more"
        raise BadPlan(message, table="courier", index=index, key="stay")
    if courier.wanders and courier.stay_s > courier.round_s:
        message = (
            f"a courier who changes zone every {format_length(courier.round_s)} cannot stay "
            f"{format_length(courier.stay_s)} in each: write a longer time or a shorter stay"
        )
        raise BadPlan(message, table="courier", index=index, key="every")
    if courier.stay_s * len(courier.stops) > courier.round_s:
        message = (
            f"{len(courier.stops)} stops of {format_length(courier.stay_s)} each take longer than the round of "
            f"{format_length(courier.round_s)}: write a longer round or a shorter stay"
        )
        raise BadPlan(message, table="courier", index=index, key="every")


def _check_money(money: SpendingModel, currency: Currency) -> None:
    amounts = {"balance": money.balance_minor, "sale": money.sale_minor}
    if money.per_tap_cap_minor is not None:
        amounts["per_tap_cap"] = money.per_tap_cap_minor
    for key, amount_minor in amounts.items():
        if not 1 <= amount_minor <= limits.AMOUNT_MINOR_MAX:
            raise BadPlan(f"{key} must be positive, for example {currency.format(1250)[4:]}", table="money", key=key)
    if not 0 < money.sales_per_reader_minute <= 60:
        message = f"a reader cannot make {money.sales_per_reader_minute:g} sales a minute: write up to 60, like 1.5"
        raise BadPlan(message, table="money", key="sales_per_reader_minute")


def _check_thief(thief: ThiefModel) -> None:
    if thief.pace_s < 1:
        raise BadPlan("a tap takes at least a second: write a pace of 1s or more", table="thief", key="pace")
    if thief.travel_s < 0:
        raise BadPlan("travel cannot be less than 0s", table="thief", key="travel")
