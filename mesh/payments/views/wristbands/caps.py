"""Limits on the money that a till (top-up station) may credit and pay out, and on a bar's deposit returns.

A till applies these rules before each tap, and other devices apply them to report a till that exceeded its caps
(spec/check.md, "Caps").

* Credits are issues, top-ups, refunds and reissues onto another wristband.
* Credits and payouts each have a cap per tap, and a cap per device and period.
* Deposit returns have only the second kind of cap.
* A tap's period is the venue period in the record that it wrote, plus the renewals before the night of its log. Both
  are limited to what others have signed; otherwise a stolen till could invent any number of periods.
* Every well-formed tap is included, even if it is no longer valid, so neither a restart nor a second log resets a cap.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Operation
from mesh.core.tables import Table, Tables
from mesh.payments.entries.tap_body import TapValues
from mesh.payments.entries.tap_validation import TapRejection, TapValidation, VoidOrReissue
from mesh.payments.entries.transaction import CREDITS, HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import PERIOD_AT
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import Caps

TILL_CREDITS: Final[frozenset[int]] = CREDITS - {Operation.VOID, Operation.DEPOSIT_RETURN}
"""Voids are exempt, because they only return what the same device charged."""
_MOVES_CASH: Final = TILL_CREDITS | {Operation.PAYOUT, Operation.DEPOSIT_RETURN}
_DEPOSIT_RETURN: Final = int(Operation.DEPOSIT_RETURN)
_PAYOUT: Final = int(Operation.PAYOUT)

# The columns of a stored row of totals.
_LARGEST_CREDIT: Final = 0
_LARGEST_PAYOUT: Final = 1
_CREDITS_SUM: Final = 2
_PAYOUTS_SUM: Final = 3
_RETURNS_SUM: Final = 4


class TillCap(Enum):
    """A cap on a till. Each value names the field of `Caps` and `TillTotals` to compare."""

    TOP_UP = "top_up_minor"
    PAYOUT = "payout_minor"
    TILL_TOP_UPS = "till_top_ups_minor"
    TILL_PAYOUTS = "till_payouts_minor"
    BAR_RETURNS = "bar_returns_minor"


class TillTotals(Struct, frozen=True):
    """One device's credits and payouts in one period, in minor units."""

    top_up_minor: int = 0
    """The largest single credit."""
    payout_minor: int = 0
    """The largest single payout."""
    till_top_ups_minor: int = 0
    """The sum of all credits."""
    till_payouts_minor: int = 0
    """The sum of all payouts."""
    bar_returns_minor: int = 0
    """The sum of all deposit returns."""

    def __add__(self, other: TillTotals) -> TillTotals:
        return TillTotals(
            max(self.top_up_minor, other.top_up_minor),
            max(self.payout_minor, other.payout_minor),
            self.till_top_ups_minor + other.till_top_ups_minor,
            self.till_payouts_minor + other.till_payouts_minor,
            self.bar_returns_minor + other.bar_returns_minor,
        )

    def over(self, caps: Caps) -> list[TillCap]:
        """Return the caps that these totals exceed."""
        return [cap for cap in TillCap if getattr(self, cap.value) > getattr(caps, cap.value)]


ZERO_TOTALS: Final = TillTotals()


def tap_totals(operation: int, amount_minor: int) -> TillTotals:
    """Return the totals of a single tap: zero for sales, voids and corrections."""
    if operation in TILL_CREDITS:
        return TillTotals(top_up_minor=amount_minor, till_top_ups_minor=amount_minor)
    if operation == Operation.PAYOUT:
        return TillTotals(payout_minor=amount_minor, till_payouts_minor=amount_minor)
    if operation == Operation.DEPOSIT_RETURN:
        return TillTotals(bar_returns_minor=amount_minor)
    return ZERO_TOTALS


def first_exceeded_cap(operation: int, amount_minor: int, before: TillTotals, caps: Caps) -> TillCap | None:
    """Return the first cap that a tap would exceed, given the till's totals `before` it in the same period."""
    tap = tap_totals(operation, amount_minor)
    # Check only the total that this tap raises: a till at its payout cap may still take top-ups, and vice versa.
    earlier = TillTotals(
        till_top_ups_minor=before.till_top_ups_minor if tap.top_up_minor else 0,
        till_payouts_minor=before.till_payouts_minor if tap.payout_minor else 0,
        bar_returns_minor=before.bar_returns_minor if tap.bar_returns_minor else 0,
    )
    return next(iter((earlier + tap).over(caps)), None)


class CapViolation(Struct, frozen=True):
    """A cap that a till exceeded. `signed_minor` is the amount of its tap, or its total for the period."""

    device: DeviceCertificate
    cap: TillCap
    period: int
    signed_minor: int
    cap_minor: int

    def describe(self, currency: Currency) -> str:
        signed, cap = currency.format(self.signed_minor), currency.format(self.cap_minor)
        return f"{self.device.name} {_VIOLATION_TEXTS[self.cap].format(signed=signed, cap=cap)}."


_VIOLATION_TEXTS: Final[Mapping[TillCap, str]] = {
    TillCap.TOP_UP: "topped up {signed} in one tap, above the cap of {cap}",
    TillCap.PAYOUT: "paid out {signed} in one tap, above the cap of {cap}",
    TillCap.TILL_TOP_UPS: "topped up {signed}, above the cap of {cap} per night",
    TillCap.TILL_PAYOUTS: "paid out {signed}, above the cap of {cap} per night",
    TillCap.BAR_RETURNS: "returned {signed} in deposits, above the cap of {cap} per night",
}


def describe_cap_violation(beyond: CapViolation, currency: Currency) -> str:
    """Describe the violation to an operator, with the recommended action."""
    advice = "Count its cash drawer. If the till is missing or stolen"
    if beyond.cap is TillCap.BAR_RETURNS:
        advice = "Count its cups. Those deposits are not paid out until you raise the cap, or revoke the reader"
    return f"{beyond.describe(currency)} {advice}: tapmesh venue revoke '{beyond.device.name}'"


type Renewals = Callable[[int, int | None], int]
"""See :meth:`mesh.payments.views.monitoring.cap_renewals.CapRenewals.count`."""


class TillTotalsView:
    """Running totals of every till and reader. Folding is idempotent and independent of order."""

    __slots__ = ("_by_log", "_counted", "_nights", "_renewals", "_totals")

    def __init__(self, tables: Tables | None = None, renewals: Renewals = lambda serial, night: 0) -> None:
        tables = tables or Tables()
        self._renewals = renewals
        self._by_log: dict[bytes, DeviceCertificate] = {}
        self._nights: dict[bytes, dict[bytes, int]] = {}
        """The night of each log, by its author's log key and its id."""
        self._totals: Table[dict[int, list[int]]] = tables.open("till totals", cached=True)
        """Rows of totals by log key and night, then by venue period, as lists to update in place."""
        self._counted: Table[set[bytes]] = tables.open("till taps", decode=set, encode=sorted)
        """Entry id prefixes of the taps in those totals, in sixteen shards per log."""

    def open_log(self, log_id: bytes, device: DeviceCertificate, night: int | None = None) -> None:
        """Register a log's author, and the night that it states. Taps of unregistered logs are ignored."""
        if device.roles & SELLING:
            self._by_log[log_id] = device
            self._nights.setdefault(device.log_key, {})[log_id] = night or 1

    def fold(
        self, log_id: bytes, ids: Sequence[bytes], taps: Sequence[TapValues | None], found: Sequence[TapValidation]
    ) -> None:
        """Add TAP entries, given as parallel sequences of ids, decoded bodies and validation results.

        This is on the replication hot path: a device that is catching up receives 20,000 top-ups per second.
        """
        till = self._by_log.get(log_id)
        if till is None or not any(values and values[1] in _MOVES_CASH for values in taps):
            return
        periods = self._totals.edit(_night_key(till, self._nights[till.log_key][log_id]), dict)
        shards: dict[int, set[bytes]] = {}
        for identifier, values, result in zip(ids, taps, found, strict=True):
            if values is None or values[1] not in _MOVES_CASH or type(result) is TapRejection:
                continue
            shard = identifier[0] >> 4
            prefix = identifier[:HASH_PREFIX_BYTES]
            if shard not in shards:
                shards[shard] = self._counted.edit(log_id + bytes([shard]), set)
            if prefix in shards[shard]:
                continue
            shards[shard].add(prefix)
            operation = values[1]
            amount = values[2]
            period = values[4][PERIOD_AT]
            if type(result) is VoidOrReissue and result.operation not in _MOVES_CASH:
                continue  # a reissue onto the same wristband
            totals = periods.get(period)
            if totals is None:
                totals = periods[period] = [0, 0, 0, 0, 0]
            if operation == _DEPOSIT_RETURN:
                totals[_RETURNS_SUM] += amount
            elif operation == _PAYOUT:
                totals[_LARGEST_PAYOUT] = max(totals[_LARGEST_PAYOUT], amount)
                totals[_PAYOUTS_SUM] += amount
            else:
                totals[_LARGEST_CREDIT] = max(totals[_LARGEST_CREDIT], amount)
                totals[_CREDITS_SUM] += amount

    def signed(self, own_logs: Iterable[bytes], period: int) -> Mapping[int, TillTotals]:
        """Return the totals of the device that owns `own_logs`, by the venue period in which a tap would add to them.

        `period` is the current one. The totals of earlier nights may have negative keys.
        """
        till = next((self._by_log[log_id] for log_id in own_logs if log_id in self._by_log), None)
        if till is None:
            return {}
        latest_night = max(self._nights[till.log_key].values())
        renewals = max(self._renewals(till.serial, None), self._renewals(till.serial, latest_night))
        return {number - renewals: totals for number, totals in self._up_to(till, period).items()}

    def beyond(self, caps: Caps, period: int) -> list[CapViolation]:
        """Return all cap violations, ordered by device name. `period` is the current venue period."""
        tills = {till.log_key: till for till in reversed(self._by_log.values())}
        return [
            CapViolation(till, cap, of_period, getattr(totals, cap.value), getattr(caps, cap.value))
            for till in sorted(tills.values(), key=lambda till: (till.name, till.log_key))
            for of_period, totals in sorted(self._up_to(till, period).items())
            for cap in totals.over(caps)
        ]

    def _up_to(self, till: DeviceCertificate, period: int) -> Mapping[int, TillTotals]:
        """Return a till's totals by period, with later venue periods merged into `period`."""
        totals: dict[int, TillTotals] = {}
        for night in set(self._nights[till.log_key].values()):
            for recorded_period, amounts in (self._totals.get(_night_key(till, night)) or {}).items():
                number = min(recorded_period, period) + self._renewals(till.serial, night)
                totals[number] = totals.get(number, ZERO_TOTALS) + _decode_totals(amounts)
        return totals


def _decode_totals(row: Sequence[int]) -> TillTotals:
    return TillTotals(
        top_up_minor=row[_LARGEST_CREDIT],
        payout_minor=row[_LARGEST_PAYOUT],
        till_top_ups_minor=row[_CREDITS_SUM],
        till_payouts_minor=row[_PAYOUTS_SUM],
        bar_returns_minor=row[_RETURNS_SUM],
    )


def _night_key(device: DeviceCertificate, night: int) -> bytes:
    return device.log_key + night.to_bytes(2, "big")
