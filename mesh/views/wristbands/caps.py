"""What tills put on wristbands and paid out, held against the caps of the venue document. Pure.

One rule for the till that asks before a tap, and for whoever names the device that signed more:

* *Put on* are issues, top-ups, refunds, and accounts moved onto another wristband: all that raises a balance at a till.
* Each such tap and each payout has a cap of its own. All of one device's in one venue period have another.
* A tap belongs to the period in the record that it wrote. A record of a period that has not begun belongs to the one
  that is now: otherwise a stolen till could have as many periods as it likes.
* Every well-formed tap is counted that a device signed, also one that counts for nothing any more. So neither a restart
  nor a second log of the same device begins anew.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.currency import Currency
from mesh.core.kinds import Operation, Role
from mesh.core.offline_limits import Caps
from mesh.entries.tap_body import TapValues
from mesh.entries.tap_validation import TapRejection, TapValidation, VoidOrReissue
from mesh.entries.transaction import CREDITS
from mesh.entries.wristband_record import PERIOD_AT

TILL_CREDITS: Final[frozenset[int]] = CREDITS - {Operation.VOID}
"""What raises a balance at a till. A void takes back what the same device sold, and no more."""
_MOVES_CASH: Final = TILL_CREDITS | {Operation.PAYOUT}


class TillCap(Enum):
    """The caps of a till. The values are the fields of :class:`Caps` and of :class:`TillTotals` that are compared."""

    TOP_UP = "top_up_minor"
    PAYOUT = "payout_minor"
    TILL_TOP_UPS = "till_top_ups_minor"
    TILL_PAYOUTS = "till_payouts_minor"


@dataclass(frozen=True, slots=True)
class TillTotals:
    """What one device signed in one venue period, in the currency's minor unit."""

    top_up_minor: int = 0
    """The largest amount that it put on a wristband in one tap."""
    payout_minor: int = 0
    """The largest that it paid out in one tap."""
    till_top_ups_minor: int = 0
    """All that it put on wristbands."""
    till_payouts_minor: int = 0
    """All that it paid out."""

    def __add__(self, other: TillTotals) -> TillTotals:
        return TillTotals(
            max(self.top_up_minor, other.top_up_minor),
            max(self.payout_minor, other.payout_minor),
            self.till_top_ups_minor + other.till_top_ups_minor,
            self.till_payouts_minor + other.till_payouts_minor,
        )

    def over(self, caps: Caps) -> list[TillCap]:
        """The caps that this is above."""
        return [cap for cap in TillCap if getattr(self, cap.value) > getattr(caps, cap.value)]


ZERO_TOTALS: Final = TillTotals()


def tap_totals(operation: int, amount_minor: int) -> TillTotals:
    """What one tap comes to; nothing for sales, voids and corrections."""
    if operation in TILL_CREDITS:
        return TillTotals(top_up_minor=amount_minor, till_top_ups_minor=amount_minor)
    if operation == Operation.PAYOUT:
        return TillTotals(payout_minor=amount_minor, till_payouts_minor=amount_minor)
    return ZERO_TOTALS


def first_exceeded_cap(operation: int, amount_minor: int, before: TillTotals, caps: Caps) -> TillCap | None:
    """The first cap that a till would exceed with this tap; `before` is what it signed in the same period."""
    tap = tap_totals(operation, amount_minor)
    # Only what this tap raises: a till that paid out all it may still takes money, and the other way round.
    earlier = TillTotals(
        till_top_ups_minor=before.till_top_ups_minor if tap.top_up_minor else 0,
        till_payouts_minor=before.till_payouts_minor if tap.payout_minor else 0,
    )
    return next(iter((earlier + tap).over(caps)), None)


@dataclass(frozen=True, slots=True)
class CapViolation:
    """A device signed more than one of its caps."""

    device: DeviceCertificate
    cap: TillCap
    period: int
    signed_minor: int
    cap_minor: int


_VIOLATION_TEXTS: Final[Mapping[TillCap, str]] = {
    TillCap.TOP_UP: "put {signed} on a wristband in one tap, and a till may put {cap}",
    TillCap.PAYOUT: "paid out {signed} in one tap, and a till may pay out {cap}",
    TillCap.TILL_TOP_UPS: "put {signed} on wristbands in period {period}, and one till may put {cap}",
    TillCap.TILL_PAYOUTS: "paid out {signed} in period {period}, and one till may pay out {cap}",
}


def describe_cap_violation(beyond: CapViolation, currency: Currency) -> str:
    """For people: who signed more than its caps, and what to do about it."""
    signed, cap = currency.format(beyond.signed_minor), currency.format(beyond.cap_minor)
    name = beyond.device.name
    return (
        f"look at {name}: it {_VIOLATION_TEXTS[beyond.cap].format(signed=signed, cap=cap, period=beyond.period)}. Count its cash "
        f"box. If it is not where it should be, or in wrong hands: tapmesh venue revoke '{name}'"
    )


@dataclass(slots=True)
class _TillHistory:
    """What one device signed, in all of its logs."""

    device: DeviceCertificate
    periods: dict[int, list[int]] = field(default_factory=dict)
    """By the period in the records that it wrote: the fields of :class:`TillTotals`."""
    entries: set[bytes] = field(default_factory=set)

    def up_to(self, period: int) -> Mapping[int, TillTotals]:
        """By venue period, up to the one that is now."""
        found: dict[int, TillTotals] = {}
        for written, cash in self.periods.items():
            counted = min(written, period)
            found[counted] = found.get(counted, ZERO_TOTALS) + TillTotals(*cash)
        return found


class TillTotalsView:
    """The fold. Folding an entry twice changes nothing; the answers are functions of the set of entries folded."""

    __slots__ = ("_by_key", "_by_log")

    def __init__(self) -> None:
        self._by_key: dict[bytes, _TillHistory] = {}
        self._by_log: dict[bytes, _TillHistory] = {}

    def open_log(self, log_id: bytes, device: DeviceCertificate) -> None:
        """Say whose money log this is; without that nothing of it is counted."""
        if Role.TILL in device.roles:
            self._by_log[log_id] = self._by_key.setdefault(device.log_key, _TillHistory(device))

    def fold(
        self, log_id: bytes, ids: Sequence[bytes], taps: Sequence[TapValues | None], found: Sequence[TapValidation]
    ) -> None:
        """Take in TAP entries: their ids, their bodies as decoded, and what the rules made of each.

        Replication waits for this: 20,000 top-ups a second come while a device catches up.
        """
        signed = self._by_log.get(log_id)
        if signed is None:
            return
        entries, periods = signed.entries, signed.periods
        for identifier, values, judged in zip(ids, taps, found, strict=True):
            if values is None or values[1] not in _MOVES_CASH or type(judged) is TapRejection or identifier in entries:
                continue
            entries.add(identifier)
            operation, amount, period = values[1], values[2], values[4][PERIOD_AT]
            if type(judged) is VoidOrReissue and judged.operation not in _MOVES_CASH:
                continue  # a reissue onto the same wristband
            cash = periods.get(period)
            if cash is None:
                cash = periods[period] = [0, 0, 0, 0]
            at = 1 if operation == Operation.PAYOUT else 0
            cash[at] = max(cash[at], amount)
            cash[at + 2] += amount

    def signed(self, own_logs: Iterable[bytes], period: int) -> Mapping[int, TillTotals]:
        """What the device that these logs belong to signed, by venue period; `period` is the one that is now."""
        found = next((self._by_log[log_id] for log_id in own_logs if log_id in self._by_log), None)
        return {} if found is None else found.up_to(period)

    def beyond(self, caps: Caps, period: int) -> list[CapViolation]:
        """Every cap that a device signed more than, by the device's name. `period` is the venue's now."""
        return [
            CapViolation(signed.device, cap, of_period, getattr(cash, cap.value), getattr(caps, cap.value))
            for signed in sorted(self._by_key.values(), key=lambda one: (one.device.name, one.device.log_key))
            for of_period, cash in sorted(signed.up_to(period).items())
            for cap in cash.over(caps)
        ]
