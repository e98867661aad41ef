"""Parser for TOML plan files, with error messages that give the line number.

`tomllib` does not report positions, so lines are found by scanning the text for the nth `[[table]]` and its key.
"""

import re
import tomllib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from mesh.core.encoding import decode_text
from mesh.core.text import suggest_name
from mesh.limits import PLAN_SAMPLES_MAX, PLAN_SEED_MAX
from mesh.office.planning.draft import SAMPLES, SEED, CloneAssumptions, PlanDraft, parse_outage, parse_velocity
from mesh.office.planning.plan import (
    ANYWHERE,
    BadPlan,
    CourierRoute,
    OutagePattern,
    PlannedZone,
    ThiefModel,
    parse_length,
)
from mesh.payments.formats.offline_limits import ConfiguredLimits

EXAMPLE: Final = """\
# A venue for `tapmesh plan`. Save it, adapt it to your site, and run: tapmesh plan venue-plan.toml
# Durations: 90s, 20m, 1h30m. Every key here has an option of the same name that overrides it.

currency = "EUR"

[money]                            # all in the currency above
balance = 60.00                    # balance of the cloned wristband
per_tap_cap = 20.00                # maximum amount per tap
sale = 8.50                        # an average sale
sales_per_reader_minute = 1.5      # at the peak

[thief]
pace = "1m"                        # time between a clone's taps in one zone, including queueing
travel = "5m"                      # to another zone; "0s" if an accomplice is already there

[[zone]]                           # readers that share an access point
name = "main"
readers = 18
outage = "6m/40m"                  # cut off from the other zones for 6 minutes of each 40, on average

[[zone]]
name = "food"
readers = 10
blackout = "2m/4h"                 # its own access point fails: readers there cannot reach each other

[[zone]]
name = "forest"                    # on no network: only couriers get there
readers = 6

[[zone]]
name = "gate"
readers = 4
gateway = true                     # a device here syncs with the ledger

[[network]]                        # zones that a cable or a radio bridge joins
zones = ["main", "food", "gate"]

[[courier]]                        # a staff member who carries data on a phone
round = ["main", "forest", "gate"]
every = "20m"                      # time for one round, repeated all day
stay = "1m"                        # at each stop

[offline]                          # offline limits per wristband, for `tapmesh exposure`
ceiling = 60.00                    # total spending
taps = 20
velocity = "12/10m"                # taps per time window

[copies]                           # worst case for `tapmesh exposure`, with no network at all
wristbands = 10                    # number of cloned wristbands, each used at every reader
noticed = "1h"                     # time until readers synchronise again
revoked = "1h"                     # time until all readers know that a stolen device is revoked
"""

_TABLE: Final = re.compile(r"\s*\[\[?\s*([A-Za-z_]+)\s*\]\]?\s*(?:#.*)?")


@dataclass(frozen=True, slots=True)
class PlanFile:
    """A plan file's name, source text and parsed settings."""

    name: str
    text: str
    draft: PlanDraft

    def locate_error(self, error: BadPlan) -> BadPlan:
        """Add the file's line number to `error`, unless command-line options caused it."""
        try:
            self.draft.plan()
        except BadPlan as file_error:
            if str(file_error) == str(error):
                return BadPlan(_message_with_line(self.name, self.text, file_error))
        return error


def read_plan(name: str, data: bytes) -> PlanFile:
    """Parse a plan file, or raise :class:`BadPlan` with the line number and a suggested fix."""
    try:
        text = decode_text(data)
        values = tomllib.loads(text, parse_float=str)
    except UnicodeDecodeError as error:
        raise BadPlan(f"{name} is not UTF-8 text: write the plan with a text editor") from error
    except tomllib.TOMLDecodeError as error:
        raise BadPlan(
            f"{name} is not TOML: {error}. Strings need quotes, and each zone begins with [[zone]]; "
            f"'tapmesh plan --example' prints a plan that works"
        ) from error
    try:
        return PlanFile(name, text, _parse_draft(values))
    except BadPlan as error:
        raise BadPlan(_message_with_line(name, text, error)) from error


@dataclass(frozen=True, slots=True)
class _Table:
    """Typed access to one TOML table. Keys that are not in `keys` are rejected."""

    values: Mapping[str, object]
    keys: tuple[str, ...]
    name: str = ""
    index: int = 0

    def __post_init__(self) -> None:
        for key in self.values:
            if key not in self.keys:
                where = f" of a {self.name}" if self.name else ""
                raise self.error(key, f"{key!r} is not a key{where} ({suggest_name(key, self.keys, 'valid keys')})")

    def error(self, key: str, message: str) -> BadPlan:
        return BadPlan(message, table=self.name, index=self.index, key=key)

    def text(self, key: str, default: str | None = None) -> str:
        return self._typed(key, str, default, "a quoted string")

    def number(self, key: str, default: int | None = None) -> int:
        return self._typed(key, int, default, "a whole number", f": write it like {key} = 12")

    def rate(self, key: str, default: float) -> float:
        value = self._value(key, default)
        try:
            return float(value) if isinstance(value, str | int | float) and type(value) is not bool else float("nan")
        except ValueError as error:
            raise self.error(key, f"{key} must be a number, not {value!r}: write it like {key} = 1.5") from error

    def amount(self, key: str) -> str:
        value = self._value(key, None)
        if type(value) is int or isinstance(value, str):
            return str(value)
        raise self.error(key, f"{key} must be an amount, not {value!r}: write it like {key} = 12.50")

    def boolean(self, key: str) -> bool:
        return self._typed(key, bool, False, "true or false")

    def zones(self, key: str) -> tuple[str, ...]:
        value = self._value(key, None)
        if not isinstance(value, list) or not all(isinstance(name, str) for name in value):
            raise self.error(key, f'{key} must be a list of zones, not {value!r}: write {key} = ["main", "gate"]')
        return tuple(value)

    def duration(self, key: str, default: str | None = None) -> float:
        return self.parse(key, parse_length, default)

    def outage(self, key: str) -> OutagePattern | None:
        return self.parse(key, parse_outage) if key in self.values else None

    def parse[T](self, key: str, parser: Callable[[str], T], default: str | None = None) -> T:
        text = self.text(key, default)
        try:
            return parser(text)
        except BadPlan as error:
            raise self.error(key, f"{key}: {error}") from error

    def _typed[T](self, key: str, kind: type[T], default: T | None, expected: str, advice: str = "") -> T:
        value = self._value(key, default)
        if type(value) is not kind:
            raise self.error(key, f"{key} must be {expected}, not {value!r}{advice}")
        return value

    def _value(self, key: str, default: object) -> object:
        value = self.values.get(key, default)
        if value is None:
            raise self.error("", f"this {self.name} lacks the key {key!r}: add it ('tapmesh plan --example' shows one)")
        return value


_TOP: Final = ("currency", "seed", "samples", "money", "thief", "offline", "copies", "zone", "network", "courier")
_ZONE: Final = ("name", "readers", "gateway", "metered", "outage", "blackout")
_MONEY: Final = ("balance", "per_tap_cap", "sale", "sales_per_reader_minute")


def _parse_draft(values: Mapping[str, Any]) -> PlanDraft:
    top = _Table(values, _TOP)
    money = _single_table(values, "money", _MONEY)
    thief = _single_table(values, "thief", ("pace", "travel"))
    offline = _single_table(values, "offline", ("ceiling", "taps", "velocity"))
    copies = _single_table(values, "copies", ("wristbands", "noticed", "revoked"))
    return PlanDraft(
        ceiling=offline.amount("ceiling") if "ceiling" in offline.values else None,
        limits=_limits(offline),
        copies=CloneAssumptions(
            copies.number("wristbands", CloneAssumptions().wristbands),
            copies.duration("noticed", "1h"),
            copies.duration("revoked") if "revoked" in copies.values else None,
        ),
        zones=tuple(map(_zone, _table_array(values, "zone", _ZONE))),
        networks=tuple(table.zones("zones") for table in _table_array(values, "network", ("zones",))),
        couriers=tuple(
            CourierRoute(_round(table), table.duration("every"), table.duration("stay", "1m"))
            for table in _table_array(values, "courier", ("round", "every", "stay"))
        ),
        amounts={key: money.amount(key) for key in _MONEY[:3] if key in money.values},
        sales_per_reader_minute=money.rate("sales_per_reader_minute", 1.5),
        thief=ThiefModel(thief.duration("pace", "1m"), thief.duration("travel", "5m")),
        currency=top.text("currency", "EUR"),
        seed=_bounded_number(top, "seed", SEED, PLAN_SEED_MAX),
        samples=_bounded_number(top, "samples", SAMPLES, PLAN_SAMPLES_MAX),
    )


def _limits(table: _Table) -> ConfiguredLimits:
    taps = table.number("taps") if "taps" in table.values else None
    velocity_taps, window_s = table.parse("velocity", parse_velocity) if "velocity" in table.values else (None, None)
    return ConfiguredLimits(offline_taps_max=taps, velocity_taps_max=velocity_taps, velocity_window_s=window_s)


def _zone(table: _Table) -> PlannedZone:
    return PlannedZone(
        table.text("name"),
        table.number("readers"),
        table.outage("outage"),
        table.outage("blackout"),
        table.boolean("gateway"),
        table.boolean("metered"),
    )


def _round(table: _Table) -> tuple[str, ...]:
    """Return a courier's stops, which are empty for a random walk."""
    return () if table.values.get("round") == ANYWHERE else table.zones("round")


def _bounded_number(table: _Table, key: str, default: int, maximum: int) -> int:
    value = table.number(key, default)
    if not 1 <= value <= maximum:
        raise table.error(key, f"{key} must be from 1 to {maximum}, not {value}")
    return value


def _single_table(values: Mapping[str, Any], name: str, keys: tuple[str, ...]) -> _Table:
    value = values.get(name, {})
    if not isinstance(value, dict):
        raise BadPlan(f"{name} must be a table: write [{name}] on a line of its own, and its keys below", key=name)
    return _Table(value, keys, name)


def _table_array(values: Mapping[str, Any], name: str, keys: tuple[str, ...]) -> list[_Table]:
    tables = values.get(name, [])
    if not isinstance(tables, list) or not all(isinstance(table, dict) for table in tables):
        raise BadPlan(f"each {name} must be a separate table: write [[{name}]] before its keys", table=name, key=name)
    return [_Table(table, keys, name, index) for index, table in enumerate(tables)]


def _message_with_line(name: str, text: str, error: BadPlan) -> str:
    line = _find_line(text, error)
    return f"{name}: {error}" if line is None else f"{name}, line {line}: {error}"


def _find_line(text: str, error: BadPlan) -> int | None:
    """Return the 1-based line of the error's key, else of its table, else None."""
    table, seen, header = "", -1, None
    for number, line in enumerate(text.splitlines(), start=1):
        if match := _TABLE.fullmatch(line):
            table = match[1]
            seen += table == error.table
            if table == error.table and seen == error.index:
                header = number
        elif table == error.table and (not table or seen == error.index) and _assigns_key(line, error.key):
            return number
    return header


def _assigns_key(line: str, key: str) -> bool:
    return bool(key) and re.match(rf"\s*[\"']?{re.escape(key)}[\"']?\s*=", line) is not None
