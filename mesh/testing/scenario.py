"""Scenario files: the devices, guests, faults and adversaries of a simulated venue, in TOML.

::

    name = "two-bars"
    duration_s = 600          # length of the safety phase, in which faults are injected
    settle_s = 120            # deadline for convergence after the faults are healed

    [[zones]]
    name = "north"
    readers = 2
    tills = 1

    [people]
    count = 40
    taps_per_s = 1.0

    [faults]                  # how often to inject each kind of fault
    power_cut = 2
    zone_down = 1

Dataclass fields are the TOML keys; only `name` and `zones` are required. A pair is a (minimum, maximum) range to draw
from. docs/design/simulator.md describes every key, fault, action and adversary.
"""

import random
import tomllib
from collections.abc import Mapping
from dataclasses import MISSING, dataclass, field, fields, is_dataclass
from enum import Enum
from pathlib import Path
from types import UnionType
from typing import Any, Final, Union, get_args, get_origin, get_type_hints

from mesh.core.encoding import decode_text
from mesh.core.text import suggest_name
from mesh.errors import LocalError
from mesh.limits import COURIER_INTERVAL_MINUTES_MAX
from mesh.payments.entries.rules import RULES_LATEST, RULES_SELLING
from mesh.replication.overlay import LINKS_WANTED
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class LinkQuality:
    latency_ms: tuple[float, float] = (2.0, 8.0)
    """One-way latency."""
    loss: float = 0.0
    """Fraction of packets that are lost. Retransmission delays them, and all data behind them, by `stall_ms`."""
    stall_ms: float = 200.0
    rate_kbit_s: float = 50_000.0
    split: float = 0.2
    """Fraction of deliveries that arrive in two reads."""


SCENARIO_BYTES_MAX: Final = 64 * 1024
DEVICES_MAX: Final = 2000
PEOPLE_MAX: Final = 200_000
PHONES_MAX: Final = 100
SCENARIO_NAME_CHARS_MAX: Final = 32
PROBABILITY_FIELDS: Final = (
    *("moves", "walks_away", "holds_again", "cancels", "returns_cups", "tops_up_early"),
    *("other_ways", "gives_up", "returns", "card_trouble", "loses_power"),
)
"""Fields of :class:`PeopleConfig` that must lie between 0 and 1."""
ZONE_NAME_CHARS_MAX: Final = 16
"""Zone names are short because device names and courier locations include them."""


class BadScenario(LocalError):
    """The scenario is unreadable or invalid. Nothing was simulated."""


class Fault(Enum):
    """A kind of injected fault. The value is its key under `[faults]`."""

    LINK_RESET = "link_reset"
    ONE_WAY = "one_way"
    DOUBLE_LINK = "double_link"
    PAIR_CUT = "pair_cut"
    ZONE_DOWN = "zone_down"
    BACKBONE_DOWN = "backbone_down"
    UPLINK_DOWN = "uplink_down"
    POWER_CUT = "power_cut"
    CRASH = "crash"
    DISK_FULL = "disk_full"
    DISK_SLOW = "disk_slow"
    REPLICA_LOST = "replica_lost"
    CLOCK_JUMP = "clock_jump"
    READER_LOST = "reader_lost"
    READER_SWAPPED = "reader_swapped"
    SETTLEMENT_POWER_CUT = "settlement_power_cut"
    CARD_CLONED = "card_cloned"
    CARD_ROLLED_BACK = "card_rolled_back"
    WALK_AWAY = "walk_away"
    TORN_WRITE = "torn_write"
    TORN_TWICE = "torn_twice"
    CARD_FORGED = "card_forged"
    FALSE_RECEIPT = "false_receipt"
    TORN_RETURN = "torn_return"
    LATE_CREDIT = "late_credit"


class OperatorAction(Enum):
    """An operator action from the manual, by its name in a scenario."""

    REVOKE_DEVICE = "revoke_device"
    ROTATE_BUNDLE_KEY = "rotate_bundle_key"
    RESTORE_LEDGER = "restore_ledger"
    RESTORE_LEDGER_TWICE = "restore_ledger_twice"
    RESTORE_OLDER_LEDGER = "restore_older_ledger"
    RESTORE_DISK_COPY = "restore_disk_copy"
    UNDO_RESTORE = "undo_restore"
    REPLACE_LEDGER = "replace_ledger"
    REPLACE_SERVICE = "replace_service"
    RESTORE_OFFICE = "restore_office"
    REPLACE_DEVICE = "replace_device"
    RENAME_ZONE = "rename_zone"
    EDIT_LIMITS = "edit_limits"
    UPGRADE_RULES = "upgrade_rules"


LEDGER_ACTIONS: Final = (
    OperatorAction.RESTORE_LEDGER,
    OperatorAction.RESTORE_LEDGER_TWICE,
    OperatorAction.RESTORE_OLDER_LEDGER,
    OperatorAction.RESTORE_DISK_COPY,
    OperatorAction.UNDO_RESTORE,
    OperatorAction.REPLACE_LEDGER,
    OperatorAction.REPLACE_SERVICE,
)


class Adversary(Enum):
    """A kind of device that misbehaves for the whole run. The value is its key under `[adversaries]`."""

    EQUIVOCATOR = "equivocator"
    FORGER = "forger"
    FRONTIER_LIAR = "frontier_liar"
    SILENT_ANNOUNCER = "silent_announcer"
    FLOODER = "flooder"
    BRANCHER = "brancher"
    REVOKED = "revoked"
    RESTORED_BACKUP = "restored_backup"
    CLONED_CARD_STORAGE = "cloned_sd_card"
    WITHHOLDING_GATEWAY = "withholding_gateway"
    RULE_BREAKER = "rule_breaker"
    SWINDLER = "swindler"
    PUPPET = "puppet"


@dataclass(frozen=True, slots=True)
class ZoneConfig:
    """An area behind one access point."""

    name: str
    readers: int = 2
    tills: int = 1
    gateways: int = 0
    connected: bool = True
    """True if the backbone links this zone to the others. Otherwise only couriers and phones reach it."""
    up_s: tuple[float, float] = (0.0, 0.0)
    down_s: tuple[float, float] = (0.0, 0.0)
    """Alternating uptime and downtime of the access point. Zeros mean that it stays up."""
    metered: bool = False
    """True if, until the faults are healed, its gateways download standing updates but not other zones' sales."""
    courier_minutes: int = 0
    """The zone's courier interval in the venue configuration; 0 for none."""


@dataclass(frozen=True, slots=True)
class OutageConfig:
    """One long outage of the ledger."""

    absent: float = 0.0
    """Fraction of seeds in which it lasts for the whole safety phase."""
    begins_s: tuple[float, float] = (60.0, 120.0)
    lasts_s: tuple[float, float] = (60.0, 120.0)
    restored: float = 0.0
    """Fraction of the other seeds in which the ledger returns from a backup."""


@dataclass(frozen=True, slots=True)
class CourierConfig:
    """An enrolled device that is carried around a fixed route of zones."""

    route: tuple[str, ...]
    dwell_s: float = 30.0
    walk_s: float = 10.0


@dataclass(frozen=True, slots=True)
class PhonesConfig:
    """Staff phones that carry encrypted log chunks between zones."""

    count: int = 0
    dwell_s: float = 60.0
    walk_s: float = 60.0
    rate_kbit_s: float = 20_000.0
    killed: float = 0.05
    """Probability that the browser is killed during a stay in a zone."""
    emptied: float = 0.1
    """Probability that a killed browser also loses its storage."""
    load_bytes: int = 20_000_000
    """The byte budget of each phone."""
    follow_page: bool = False
    """If True, couriers go only where the page sends them. Otherwise they walk at random."""


@dataclass(frozen=True, slots=True)
class PeopleConfig:
    """Behaviour of guests and staff. Amounts are in cents."""

    count: int = 40
    taps_per_s: float = 1.0
    price_cents: tuple[int, int] = (300, 1200)
    top_up_cents: tuple[int, int] = (2000, 6000)
    moves: float = 0.05
    """Probability that a guest changes zone before an order."""
    walks_away: float = 0.02
    """Probability that a guest removes the wristband during a tap."""
    holds_again: float = 0.7
    """Probability that a guest presents the wristband again when asked."""
    by_hour: tuple[float, ...] = ()
    """Hourly multipliers of `taps_per_s`: none, or 24 starting with the scenario's first hour."""
    orders_max: int = 0
    """The number of paid orders after which the bars close; 0 for no limit."""
    cancels: float = 0.03
    """Probability that an order is cancelled before the wristband is presented."""
    takes_back: float = 0.0
    """Probability that staff voids a wristband sale immediately."""
    at_the_till: float = 0.0
    """Probability that a guest visits a till instead of buying: for an issue, refund, payout or replacement."""
    other_ways: float = 0.07
    """Fraction of orders paid in cash, by bank card or by split payment."""
    gives_up: float = 0.08
    """Probability that staff cancels a partially paid order, at each remaining payment."""
    returns: float = 0.25
    """Probability that staff voids an `other_ways` sale immediately."""
    card_trouble: float = 0.4
    """Fraction of requests that a bank card terminal declines, or answers late or never."""
    loses_power: float = 0.2
    """Probability of a power cut during one of the commits of an `other_ways` order."""
    clone_pace_s: tuple[float, float] = (5.0, 40.0)
    """The time between two purchases of a thief."""
    returns_cups: float = 0.0
    """Probability that a guest with a balance returns cups at a bar instead of buying."""
    tops_up_early: float = 0.0
    """Probability that a guest tops up although the balance would pay for the order."""
    loses_wristbands: bool = True
    """If False, a guest who visits a till never needs a replacement."""
    retries_after_timeout: bool = False
    """If True, a guest taps again after an online check has timed out. Otherwise staff cancels the order."""


@dataclass(frozen=True, slots=True)
class LimitsConfig:
    """Tap limits in the venue configuration. None selects the product's default."""

    per_tap_cap_cents: int = 5_000
    offline_ceiling_cents: int | None = None
    offline_taps: int | None = None
    velocity_taps: int | None = None


@dataclass(frozen=True, slots=True)
class DiskConfig:
    """Speed of the devices' flash storage."""

    fsync_ms: tuple[float, float] = (2.0, 12.0)


@dataclass(frozen=True, slots=True)
class Scenario:
    """A simulated venue. A scenario and a seed determine a run completely."""

    name: str
    zones: tuple[ZoneConfig, ...]
    duration_s: float = 600.0
    settle_s: float = 120.0
    seed: int = 0
    couriers: tuple[CourierConfig, ...] = ()
    phones: PhonesConfig = field(default_factory=PhonesConfig)
    people: PeopleConfig = field(default_factory=PeopleConfig)
    limits: LimitsConfig = field(default_factory=LimitsConfig)
    network: LinkQuality = field(default_factory=LinkQuality)
    backbone: LinkQuality = field(default_factory=lambda: LinkQuality(latency_ms=(5.0, 30.0), rate_kbit_s=10_000.0))
    slow_links: int = 0
    """The number of devices with poor Wi-Fi reception (200 kbit/s)."""
    disk: DiskConfig = field(default_factory=DiskConfig)
    faults: Mapping[str, int] = field(default_factory=dict)
    fault_lasts_s: tuple[float, float] = (5.0, 60.0)
    adversaries: Mapping[str, int] = field(default_factory=dict)
    adversaries_at_once: int = 0
    """The number of adversary kinds that each seed draws; 0 for all."""
    planted_logs: int = 0
    """The number of long logs that a swindler writes, most of them with invalid inner signatures."""
    real_signatures: float = 0.0
    """Fraction of seeds that use Ed25519. The others use a faster keyed hash."""
    links_wanted: int = LINKS_WANTED
    gateway_poll_s: float = 1.0
    copies_max: float = 4.0
    """Upper bound on the average number of times that an entry is sent to a device."""
    actions: Mapping[str, int] = field(default_factory=dict)
    """The number of times that the operator performs each :class:`OperatorAction`."""
    actions_at_once: int = 0
    """The number of action kinds that each seed draws; 0 for all. A later action can mask an earlier one's damage."""
    liveness_s: float = 0.0
    """The time bound of the liveness check (:mod:`mesh.testing.invariants.liveness`); 0 disables the check."""
    nights: int = 0
    """The number of nights into which the bars divide the run (:mod:`mesh.testing.invariants.nights`)."""
    layouts: int = 0
    """The number of random network layouts for the reachability check (:mod:`mesh.testing.venue_sim.layouts`)."""
    rules: int = RULES_LATEST
    """The version of the accounting rules. A run with the action `upgrade_rules` starts on an earlier one."""
    outage: OutageConfig | None = None
    """With one, devices write heartbeats, and their claims are checked (:mod:`mesh.testing.invariants.claims`)."""

    @property
    def devices(self) -> int:
        """The number of devices, including the office and excluding adversaries."""
        return sum(zone.readers + zone.tills + zone.gateways for zone in self.zones) + len(self.couriers) + 1

    @property
    def earlier_rules(self) -> range:
        """The versions from which `upgrade_rules` can start."""
        return range(RULES_SELLING, self.rules)


def sample_scenario(scenario: Scenario, seed: int) -> Scenario:
    """Return the scenario with only the adversaries and operator actions that this seed draws."""
    return replace(
        scenario,
        adversaries=_sample(scenario.adversaries, scenario.adversaries_at_once, f"{scenario.name}/{seed}/who comes"),
        actions=_sample(scenario.actions, scenario.actions_at_once, f"{scenario.name}/{seed}/actions"),
    )


def _sample(counts: Mapping[str, int], wanted: int, seed: str) -> Mapping[str, int]:
    if not 0 < wanted < len(counts):
        return counts
    return {kind: counts[kind] for kind in sorted(random.Random(seed).sample(sorted(counts), wanted))}


def load_scenario(path: Path) -> Scenario:
    """Read a scenario file. Raises :class:`BadScenario` if it is unreadable or invalid."""
    try:
        data = path.read_bytes()
    except OSError as error:
        raise BadScenario(f"the scenario {path} cannot be read: {error.strerror}") from error
    if len(data) > SCENARIO_BYTES_MAX:
        raise BadScenario(f"{path} exceeds the size limit for scenarios ({SCENARIO_BYTES_MAX} bytes)")
    try:
        return parse_scenario(decode_text(data))
    except UnicodeDecodeError as error:
        raise BadScenario(f"{path} is not text") from error
    except BadScenario as error:
        raise BadScenario(f"{path}: {error}") from error


def parse_scenario(text: str) -> Scenario:
    """Parse a scenario from TOML text. Raises :class:`BadScenario` if it is invalid."""
    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise BadScenario(f"invalid TOML: {error}") from error
    scenario = _parse_table(Scenario, table, "")
    validate_scenario(scenario)
    return scenario


def validate_scenario(scenario: Scenario) -> None:
    """Raise :class:`BadScenario` if a value is out of range or refers to an unknown name."""
    names = [zone.name for zone in scenario.zones]
    if not names or len(set(names)) != len(names):
        raise BadScenario("a scenario needs at least one zone, and zone names must be unique")
    _check_name("name", scenario.name, SCENARIO_NAME_CHARS_MAX)
    for zone in scenario.zones:
        _check_name("a zone's name", zone.name, ZONE_NAME_CHARS_MAX)
        if zone.courier_minutes > COURIER_INTERVAL_MINUTES_MAX:
            raise BadScenario(f"courier_minutes must be at most {COURIER_INTERVAL_MINUTES_MAX}")
    for courier in scenario.couriers:
        _check_courier(courier, names)
    _check_kinds("fault", scenario.faults, [fault.value for fault in Fault])
    _check_kinds("adversary", scenario.adversaries, [adversary.value for adversary in Adversary])
    if not 1 <= scenario.devices <= DEVICES_MAX:
        raise BadScenario(f"a scenario may have at most {DEVICES_MAX} devices, not {scenario.devices}")
    if not 0 <= scenario.people.count <= PEOPLE_MAX:
        raise BadScenario(f"at most {PEOPLE_MAX} people are allowed, not {scenario.people.count}")
    if not scenario.duration_s > 0 or not scenario.settle_s > 0:
        raise BadScenario("duration_s and settle_s must be positive")
    if not any(zone.tills for zone in scenario.zones):
        raise BadScenario("at least one zone needs a till: without one no wristband ever has a balance")
    if not any(zone.readers for zone in scenario.zones):
        raise BadScenario("at least one zone needs a reader: without one nothing is sold")
    if scenario.planted_logs and not scenario.adversaries.get(Adversary.SWINDLER.value):
        raise BadScenario("planted_logs needs the adversary swindler, who writes them")
    _check_phones(scenario.phones, names)
    _check_values(scenario)
    _check_actions(scenario)
    _check_rules(scenario)
    _check_credit_faults(scenario)
    _check_outage(scenario)


def _check_rules(scenario: Scenario) -> None:
    if scenario.rules not in range(RULES_SELLING, RULES_LATEST + 1):
        raise BadScenario(
            f"rules must be a version of the accounting rules from {RULES_SELLING} to {RULES_LATEST}, not "
            f"{scenario.rules}; omit it for the newest"
        )
    if scenario.actions.get(OperatorAction.UPGRADE_RULES.value) and not scenario.earlier_rules:
        raise BadScenario(f"upgrade_rules needs rules above {RULES_SELLING}: rules is the version after the upgrade")


def _check_credit_faults(scenario: Scenario) -> None:
    """Refuse a fault that could never fire, however long the run."""
    if scenario.faults.get(Fault.TORN_RETURN.value) and not scenario.people.holds_again:
        raise BadScenario("torn_return needs people.holds_again above 0: the guest must tap again")


def _check_outage(scenario: Scenario) -> None:
    if scenario.outage is None:
        return
    if not any(zone.gateways for zone in scenario.zones):
        raise BadScenario("outage needs a gateway in some zone: without one no device ever reaches the ledger")
    if scenario.outage.begins_s[1] >= scenario.duration_s:
        raise BadScenario("outage.begins_s must be below duration_s")
    has_own_ledger_faults = Fault.SETTLEMENT_POWER_CUT.value in scenario.faults or any(scenario.actions.values())
    if has_own_ledger_faults or scenario.layouts or scenario.phones.follow_page or any(scenario.adversaries.values()):
        raise BadScenario(
            "outage cannot be combined with settlement_power_cut, actions, layouts, adversaries or phones.follow_page: "
            "its oracle would not know who reaches the ledger"
        )


def _check_actions(scenario: Scenario) -> None:
    _check_kinds("action", scenario.actions, [action.value for action in OperatorAction])
    if scenario.liveness_s and not any(zone.gateways for zone in scenario.zones):
        raise BadScenario("liveness_s needs a gateway in some zone: without one no sale settles")
    if scenario.nights and not any(zone.gateways for zone in scenario.zones):
        raise BadScenario("nights needs a gateway in some zone: without one no night becomes complete")
    for action in LEDGER_ACTIONS:
        if scenario.actions.get(action.value) and Fault.SETTLEMENT_POWER_CUT.value in scenario.faults:
            raise BadScenario(
                f"{action.value} cannot be combined with settlement_power_cut: the action needs real ledger files, "
                f"and the fault needs a simulated disk"
            )


def _check_name(label: str, name: str, chars_max: int) -> None:
    if not 1 <= len(name) <= chars_max or not name.isascii() or not name.isprintable() or name != name.strip():
        raise BadScenario(f"{label} must be 1 to {chars_max} printable ASCII characters, not {name!r}")


def _check_courier(courier: CourierConfig, zones: list[str]) -> None:
    for stop in courier.route:
        if stop not in zones:
            raise BadScenario(f"a courier walks to {stop!r}, but the zones are {', '.join(zones)}")
    if len(set(courier.route)) < 2:
        raise BadScenario('a courier route needs at least two zones, such as route = ["north", "forest"]')
    if not courier.dwell_s > 0 or not courier.walk_s > 0:
        raise BadScenario("a courier's dwell_s and walk_s must be positive")


def _check_phones(phones: PhonesConfig, zones: list[str]) -> None:
    if phones.count > PHONES_MAX:
        raise BadScenario(f"at most {PHONES_MAX} phones are allowed, not {phones.count}")
    if phones.count and len(zones) < 2:
        raise BadScenario("phones need at least two zones")


def _check_values(scenario: Scenario) -> None:
    """Check that probabilities are at most 1, and that divisors and repeat intervals are positive."""
    people = scenario.people
    shares = {f"people.{name}": getattr(people, name) for name in PROBABILITY_FIELDS}
    shares["real_signatures"] = scenario.real_signatures
    shares |= {"phones.killed": scenario.phones.killed, "phones.emptied": scenario.phones.emptied}
    if scenario.outage is not None:
        shares |= {"outage.absent": scenario.outage.absent, "outage.restored": scenario.outage.restored}
    if len(people.by_hour) not in {0, 24}:
        raise BadScenario(f"people.by_hour needs a factor for each of 24 hours, not {len(people.by_hour)}")
    for zone in scenario.zones:
        if (zone.up_s[0] > 0) != (zone.down_s[0] > 0):
            raise BadScenario(f"zone {zone.name!r} needs positive values for both up_s and down_s, or for neither")
    positive = {"gateway_poll_s": scenario.gateway_poll_s}
    positive |= {
        f"phones.{name}": getattr(scenario.phones, name) for name in ("dwell_s", "walk_s", "rate_kbit_s", "load_bytes")
    }
    positive |= {"people.price_cents": people.price_cents[0], "people.clone_pace_s": people.clone_pace_s[0]}
    for name, quality in (("network", scenario.network), ("backbone", scenario.backbone)):
        shares |= {f"{name}.loss": quality.loss, f"{name}.split": quality.split}
        positive[f"{name}.rate_kbit_s"] = quality.rate_kbit_s
    for name, share in shares.items():
        if share > 1:
            raise BadScenario(f"{name} must be between 0 and 1 (0.05 is one in twenty), not {share:g}")
    for name, value in positive.items():
        if not value > 0:
            raise BadScenario(f"{name} must be positive, not {value:g}")
    if people.top_up_cents[0] < 100:
        raise BadScenario(
            f"people.top_up_cents must start at 100 or more (top-ups are whole currency units), not "
            f"{people.top_up_cents[0]}"
        )


def _check_kinds(label: str, counts: Mapping[str, int], known: list[str]) -> None:
    for name, count in counts.items():
        if name not in known:
            raise BadScenario(f"there is no {label} {name!r}; {suggest_name(name, sorted(known), 'there are')}")
        if type(count) is not int or not 0 <= count <= 10_000:
            raise BadScenario(f"{label} {name!r} must be a whole number from 0 to 10000, not {count!r}")


def _parse_table[T](kind: type[T], table: Mapping[str, object], path: str) -> T:
    """Build a dataclass from a TOML table, rejecting unknown keys and wrong types."""
    assert is_dataclass(kind)
    hints = get_type_hints(kind)
    known = {spec.name: spec for spec in fields(kind)}
    values: dict[str, Any] = {}
    for key, value in table.items():
        if key not in known:
            raise BadScenario(f"{path}{key} is not known; {suggest_name(key, known, 'there are')}")
        values[key] = _parse_value(hints[key], value, f"{path}{key}")
    for name, spec in known.items():
        if name not in values and spec.default is MISSING and spec.default_factory is MISSING:
            raise BadScenario(f"{path}{name} is missing")
    return kind(**values)


def _parse_value(hint: object, value: object, path: str) -> object:
    origin, arguments = get_origin(hint), get_args(hint)
    if is_dataclass(hint) and isinstance(hint, type):
        if not isinstance(value, dict):
            raise BadScenario(f"{path} must be a table: [{path}]")
        return _parse_table(hint, value, f"{path}.")
    if origin is tuple:
        if not isinstance(value, list):
            raise BadScenario(f"{path} must be a list, not {value!r}")
        if arguments[-1] is not Ellipsis:
            if len(value) != len(arguments):
                raise BadScenario(f"{path} needs {len(arguments)} values (minimum and maximum), not {len(value)}")
            if not all(isinstance(item, int | float) for item in value) or value[0] > value[1]:
                raise BadScenario(f"{path} must be [minimum, maximum], not {value!r}")
        kinds = arguments[:-1] * len(value) if arguments[-1] is Ellipsis else arguments
        items = enumerate(zip(kinds, value, strict=True))
        return tuple(_parse_value(kind, item, f"{path}[{index}]") for index, (kind, item) in items)
    if origin in {Union, UnionType}:
        return _parse_value(arguments[0], value, path)
    if origin is not None:  # A mapping of counts, validated by `_check_kinds`.
        if not isinstance(value, dict):
            raise BadScenario(f"{path} must be a table: [{path}]")
        return dict(value)
    return _parse_scalar(hint, value, path)


def _parse_scalar(hint: object, value: object, path: str) -> object:
    if hint is float and type(value) in {int, float}:
        number = float(value)  # type: ignore[arg-type]
        if not 0 <= number < 1e9:
            raise BadScenario(f"{path} must be at least 0 and below 1e9, not {value!r}")
        return number
    if type(value) is not hint:
        descriptions = {str: "text in quotes", int: "a whole number", bool: "true or false", float: "a number"}
        raise BadScenario(f"{path} must be {descriptions.get(hint, 'something else')}, not {value!r}")  # type: ignore[call-overload]
    if type(value) is int and not 0 <= value < 2**31:
        raise BadScenario(f"{path} must be at least 0 and below 2^31, not {value}")
    return value
