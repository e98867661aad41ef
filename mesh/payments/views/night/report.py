"""The night report as plain data. `report_json.py` lists the fields that are published (docs/spec/night.md).

Serial numbers are decimal strings, amounts are in minor units, and times are Unix milliseconds by the clock of the
device that signed them. Signs of life are converted to the observer's clock (docs/spec/heartbeat.md).
"""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from msgspec import Struct

from mesh.payments.views.giveaways.view import GiveawayTotal
from mesh.payments.views.night.backend_status import BackendStatus
from mesh.payments.views.night.terms import DeviceState, ScopeKind
from mesh.payments.views.wristbands.risk import Risk

BY_COURIER: Final = "by_courier"


class Severity(StrEnum):
    BLOCKING = "blocking"
    """The night cannot be complete until this is fixed."""
    WARNING = "warning"
    """Someone has to look at this, but no entry is missing."""


class Problem(Struct, frozen=True):
    code: str
    """A stable identifier for programs, such as "silent" or "drawer_difference"."""
    severity: Severity
    subject: str
    """The name of a device, or the number of a wristband."""
    text: str
    remedy: str
    amount_minor: int | None = None
    occurrence: str = ""
    """Distinguishes warnings with the same night, code, subject and amount. It does not change as time passes."""
    serial: str = ""
    """Identifies the device if the problem can outlast it, because its replacement has the same name."""


class Contact(Struct, frozen=True):
    """The last time that another device or a courier's phone reached a device."""

    name: str
    is_phone: bool
    time_ms: int


class Presence(Struct, frozen=True):
    """The evidence that a device is running."""

    is_active: bool = False
    heard_ms: int | None = None
    """The time of its last sign of life; None if there never was one."""
    zone: str | None = None
    reached_by: Contact | None = None
    courier_due_ms: int | None = None
    """When the next update is expected, if only couriers bring them. None if a neighbour has seen the device fail."""
    awaits_courier: bool = False
    """True until `courier_due_ms`, or before any bar opens. It is then no problem if the device is not active."""
    is_connected: bool = False
    """True if it is active, and its entries arrive without a courier."""
    is_unknown: bool = False
    """True if the observer's site is metered, and cannot hear it. The other flags are then False."""

    @property
    def is_running(self) -> bool:
        """True unless an update is overdue."""
        return self.is_active or self.awaits_courier


@dataclass(frozen=True, slots=True)
class DeviceMoney:
    """The money that one selling device has recorded within the report's scope.

    The first three amounts add up all taps and other payments, including refunds and payouts, as `tapmesh status` does.
    """

    held_minor: int = 0
    """The amount in the entries that are stored here."""
    unsettled_minor: int = 0
    """The part of `held_minor` that the ledger has not acknowledged."""
    missing_minor: int = 0
    """A lower bound for the amount in entries that are not stored here."""
    sales_minor: int = 0
    """The stored sales less refunds, by all payment methods."""
    top_ups_minor: int = 0
    """The stored top-ups less payouts."""
    credits_minor: int = field(default=0, compare=False)
    """As in `NightFigures`."""


class SellingDevice(Struct, frozen=True):
    name: str
    serial: str
    state: DeviceState
    is_complete: bool
    """True if the night no longer waits for this device."""
    closed_ms: int | None
    missing_entries: int
    """The number of this night's entries that are known to exist, but are not stored here."""
    unsettled_entries: int
    has_later_sales: bool
    """True if it has sold since it closed this night: in this night again, or in a later one."""
    presence: Presence
    money: DeviceMoney
    action: str | None
    """The operator's next step; None if there is nothing to do yet."""
    label: str = ""
    """Its name, with its fingerprint if another device has the same."""
    is_till: bool = True
    """False if it can sign no top-up, payout or credit."""

    @property
    def shown_state(self) -> str:
        """The state for people, to whom a bar is not silent while it awaits its courier."""
        is_unheard = self.state in {DeviceState.SILENT, DeviceState.NOT_OPENED}
        return BY_COURIER if is_unheard and self.presence.awaits_courier else self.state

    @property
    def has_unknown_payments(self) -> bool:
        """True if it may have taken payments that the report lacks."""
        if self.is_complete:
            return False
        if self.state in {DeviceState.CLOSED, DeviceState.REVOKED, DeviceState.WRITTEN_OFF}:
            return bool(self.missing_entries or self.money.missing_minor)
        return not self.presence.is_connected


@dataclass(frozen=True, slots=True)
class Gateway:
    """A device that forwards entries to the ledger, or is enrolled to do so."""

    name: str
    serial: str
    presence: Presence
    uplink_up: bool | None
    """Whether it reached its upstreams when it last reported; None if unknown."""
    uplink_down_since_ms: int | None
    unforwarded_entries: int | None
    is_standby: bool = False
    """True if it has no uplink, while another device reports a working one."""
    is_relayed: bool = False
    """True if its uplink is a phone's mobile data."""

    @property
    def is_forwarding(self) -> bool:
        return self.presence.is_active and self.uplink_up is True

    @property
    def queued_entries(self) -> int | None:
        """The entries that it has to upload now; None if unknown."""
        return self.unforwarded_entries if self.presence.is_active else None


class Link(Struct, frozen=True):
    """A connection between two devices, by their serial numbers."""

    first: str
    second: str
    lag_entries: int
    """The number of entries that one end had and the other lacked."""
    reported_ms: int


class Courier(Struct, frozen=True):
    """A staff phone or a courier device."""

    name: str
    zone: str | None
    """The zone where it was last seen."""
    seen_ms: int
    carrying_from: tuple[str, ...]
    """The names of the devices whose unsettled entries it carries."""
    is_connected: bool = False
    """True if it is a courier device with a live link."""


@dataclass(frozen=True, slots=True)
class MoneyPlaces:
    """The money within the report's scope.

    The four places after the first divide the sales less refunds, by all payment methods. Each sale counts where its
    entry has come furthest. As in released reports, they deduct the credits without a receipt:
    :meth:`NightReport.sales_places` has the figures to show.
    """

    on_wristbands_minor: int = 0
    """The balances according to all stored entries, whatever the scope."""
    at_bars_minor: int = 0
    """This includes the sales that only wristband records show."""
    on_phones_minor: int = 0
    at_gateway_minor: int = 0
    in_ledger_minor: int = 0
    top_ups_minor: int = 0
    """The stored top-ups less payouts."""
    unsettled_top_ups_minor: int = 0
    credits: tuple[int, int, int, int] = field(default=(0, 0, 0, 0), compare=False)
    """The credits that each of the four places deducts."""


class EventTotals(Struct, frozen=True):
    """The event's amounts at risk and lost, and the others that reconcile `MoneyPlaces` with the top-ups.

    Only the two amounts of sales are limited to the report's scope.
    """

    at_risk_minor: int = 0
    lost_minor: int = 0
    suspense_minor: int = 0
    credited_top_ups_minor: int = 0
    """The managers' credits for top-ups whose entries are lost or untrusted, less the top-ups that they rejected."""
    other_sales_minor: int = 0
    """Sales less refunds by cash, card and voucher."""
    missing_sales_minor: int = 0
    """The sales in `MoneyPlaces` whose entries are not stored, so that its balances still include them."""
    bank_payouts_minor: int = 0
    donations_minor: int = 0
    other_unposted_minor: int = 0
    """What gaps add to guests' balances apart from the missing sales, such as top-ups less payouts."""
    untrusted_top_ups_minor: int = 0
    """The top-ups after revoked tills' cutoffs, which reduce `suspense_minor`."""
    crew_allowances_minor: int = 0
    """The unspent allowances, which are on wristbands but not owed to guests."""


@dataclass(frozen=True, slots=True)
class AdjustedTotals:
    """The sums of managers' adjustments. The first two are limited to the report's scope, and in `MoneyPlaces` too."""

    sales_minor: int = 0
    top_ups_minor: int = 0
    paid_by_hand_minor: int = 0
    expired_minor: int = 0
    traders_minor: int = 0
    credits_minor: int = field(default=0, compare=False)
    """The allowances that were accepted, less those voided. `sales_minor` deducts them."""


class Drawer(Struct, frozen=True):
    """One shift of a register's cash drawer. The last three fields are None until it is counted."""

    device: str
    serial: str
    expected_minor: int
    z: int | None
    counted_minor: int | None
    difference_minor: int | None
    """Also None for a count without a float to compare it with."""

    @property
    def lacks_float(self) -> bool:
        """True if it has paid out more than it is known to have had, so that `expected_minor` cannot be right."""
        return self.expected_minor < 0


class Loss(Struct, frozen=True):
    """An amount that the venue bears, or that waits in suspense."""

    account: str
    """The ledger's "loss", "suspense" or "borne_by_venue"; or "unposted", for a possible loss that is in none."""
    reason: str
    """A stable identifier for programs, such as "double_spend"."""
    text: str
    amount_minor: int
    wristband: str | None
    device: str | None


class CaseTap(Struct, frozen=True):
    device: str
    time_ms: int
    operation: str
    amount_minor: int
    is_top_up_void: bool = False


class Case(Struct, frozen=True):
    """A double spend, as `tapmesh cases list` shows it."""

    id: str
    wristband: str
    at_risk_minor: int
    resolution: str | None
    """None while the case is open."""
    taps: tuple[CaseTap, ...]
    lost_minor: int = 0
    is_deferred: bool = False
    """True if a write-off leaves the reimbursement undecided."""

    @property
    def risk(self) -> Risk:
        return Risk(self.at_risk_minor, self.lost_minor)


class PendingUpdate(Struct, frozen=True):
    type: str
    """One of "block", "revocation", "fork", "decision", "reissue" and "ticket"."""
    wristband: str | None
    """The number of the wristband that it blocks."""
    is_whole_zone: bool
    """True if no open bar of the zone is known to have it."""


class ZoneBacklog(Struct, frozen=True):
    """The urgent updates that the open `bars` of a zone are not known to have (docs/spec/updates.md)."""

    zone: str | None
    bars: tuple[str, ...]
    updates: tuple[PendingUpdate, ...]


class CourierStop(Struct, frozen=True):
    """A place that is cut off or lacks an update (docs/spec/updates.md)."""

    zone: str
    bar: str | None
    """The device to visit, if the zone has several networks."""
    reason: str
    """One of "urgent", "lists", "no_contact", "overdue" and "waiting"."""
    updates: tuple[str, ...]
    """The type of each update that it has not confirmed."""
    heard_ms: int | None
    due_ms: int | None
    clone_limit_minor: int | None
    """The most that the copies of one wristband can spend there; None unless it is cut off."""


class TapLatency(Struct, frozen=True):
    """The duration of approved taps at all readers."""

    taps: int
    p50_ms: float
    p90_ms: float
    p99_ms: float
    p999_ms: float
    slowest_device: str
    """The reader with the highest p99."""


class Observer(Struct, frozen=True):
    """The device whose entries the report is based on."""

    name: str
    serial: str
    is_running: bool
    newest_ms: int | None
    """The last time that it heard from another device, or of one."""
    is_stale: bool = False
    """True if a problem says that it has no recent updates, so that the report may be out of date."""


class EarlierNight(Struct, frozen=True):
    night: int
    is_complete: bool


@dataclass(frozen=True, slots=True)
class NightFigures:
    """The stored sales less refunds, and top-ups less payouts, of one night."""

    night: int
    is_corrections: bool
    sales_minor: int
    top_ups_minor: int
    credits_minor: int = field(default=0, compare=False)
    """The credits without a receipt, which `sales_minor` deducts. Earlier archives do not state them."""

    @property
    def turnover_minor(self) -> int:
        return self.sales_minor + self.credits_minor


class NightReport(Struct, frozen=True):
    venue: str
    currency: str
    exponent: int
    night: int
    """The number of the night, from 1."""
    is_complete: bool
    verdict: str
    """A headline, such as "39 of 40 bars are accounted for"."""
    unix_ms: int
    observer: Observer
    earlier_nights: tuple[EarlierNight, ...]
    problems: tuple[Problem, ...]
    """Worst first."""
    devices: tuple[SellingDevice, ...]
    gateways: tuple[Gateway, ...]
    links: tuple[Link, ...]
    couriers: tuple[Courier, ...]
    money: MoneyPlaces
    drawers: tuple[Drawer, ...]
    losses: tuple[Loss, ...]
    cases: tuple[Case, ...]
    latency: TapLatency | None
    backlogs: tuple[ZoneBacklog, ...] = ()
    totals: EventTotals = EventTotals()
    scope: ScopeKind = ScopeKind.EVENT
    nights: tuple[NightFigures, ...] = ()
    """Every night of the event, whatever the scope."""
    adjusted: AdjustedTotals = AdjustedTotals()
    giveaways: tuple[GiveawayTotal, ...] = ()
    """Those of this night, whatever the scope."""
    stops: tuple[CourierStop, ...] = ()
    """Most urgent first, as couriers get them."""
    backends: tuple[BackendStatus, ...] = ()

    @property
    def lacks_other_sites(self) -> bool:
        """True if the observer's site is metered, and some registers are unknown to it."""
        return any(device.state is DeviceState.UNKNOWN for device in self.devices)

    @property
    def owed_to_guests_minor(self) -> int:
        return max(0, self._balances_minor - self.totals.crew_allowances_minor)

    @property
    def credits_minor(self) -> int:
        """The credits without a receipt, such as allowances, within the report's scope."""
        return sum(self.money.credits)

    @property
    def _balances_minor(self) -> int:
        return self.money.on_wristbands_minor - self.totals.missing_sales_minor + self.totals.other_unposted_minor

    def sales_places(self) -> dict[str, int]:
        """Return the sales less refunds, by how far their entries have come. A credit reverses no sale."""
        money = self.money
        at_bars_minor, on_phones_minor, at_gateway_minor, in_ledger_minor = money.credits
        return {
            "at bars only": money.at_bars_minor + at_bars_minor,
            "on phones": money.on_phones_minor + on_phones_minor,
            "at the gateway": money.at_gateway_minor + at_gateway_minor,
            "in the ledger": money.in_ledger_minor + in_ledger_minor,
        }

    def adjusted_takings(self) -> dict[str, int]:
        """Return the parts of the sales, top-ups and credits that managers have posted, if any."""
        adjusted = self.adjusted
        amounts = {
            "sales": adjusted.sales_minor + adjusted.credits_minor,
            "top-ups less payouts": adjusted.top_ups_minor,
            "credits and allowances": adjusted.credits_minor,
        }
        return {label: amount_minor for label, amount_minor in amounts.items() if amount_minor}

    def money_places(self) -> dict[str, int]:
        """Return where the money is, with each amount in one place. For the event, `money_sources` has the same sum."""
        others = {
            "unspent allowances": max(0, self._balances_minor) - self.owed_to_guests_minor,
            "bank payouts": self.totals.bank_payouts_minor,
            "donations": self.totals.donations_minor,
            "paid by hand": self.adjusted.paid_by_hand_minor,
            "expired": self.adjusted.expired_minor,
            "corrections for traders": self.adjusted.traders_minor,
        }
        used = {place: amount_minor for place, amount_minor in others.items() if amount_minor}
        return {"on wristbands": self.owed_to_guests_minor, **self.sales_places(), **used}

    def money_sources(self) -> dict[str, int]:
        """Return who paid for the balances and sales. The venue pays for what is lost or in suspense."""
        totals = self.totals
        return {
            "top-ups less payouts": self.money.top_ups_minor,
            "top-ups after a revoked till's cutoff": -totals.untrusted_top_ups_minor,
            "top-ups credited by a manager": totals.credited_top_ups_minor,
            "cash, card and voucher sales": totals.other_sales_minor,
            "credits and allowances": self.credits_minor,
            "lost": totals.lost_minor,
            "in suspense": totals.suspense_minor + totals.untrusted_top_ups_minor,
            "other taps not posted": totals.other_unposted_minor,
            "entries not received": max(0, -self._balances_minor),
        }
