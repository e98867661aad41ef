"""What guests and traders may lack because of entries that never synced (spec/journal.md, "Lost devices"). No I/O.

The money that such top-ups leave over (:mod:`.unattributed`) is only a lower bound. If a guest paid 50.00, and 30.00 is
missing from any drawer, the surplus is 20.00. If the lost till's drawer is gone too, there is none. Refunds and
wristband sales move no cash at all. So the verdict also says which amounts are unknown, and at which devices.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import Final

from gateway.settlement.reports.sellers import Sellers
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.views.night.lost_devices import LostDevice


class Unsynced(StrEnum):
    TOP_UPS = "top_ups"
    """Also the balances that a till moved to replacement wristbands."""
    REFUNDS = "refunds"
    """Also voids and returned deposits."""
    TAKINGS = "takings"
    """A trader's sales, and the cash that it paid out to guests."""


UNSYNCED_LABELS: Final = {
    Unsynced.TOP_UPS: "guests' top-ups",
    Unsynced.REFUNDS: "guests' refunds",
    Unsynced.TAKINGS: "traders' takings",
}


type UnknownAmounts = Mapping[Unsynced, Sequence[DeviceCertificate]]


def has_lost_till(lost: Iterable[LostDevice]) -> bool:
    return any(Role.TILL in device.roles for device, _ in lost)


def find_unknown_amounts(lost: Iterable[LostDevice], sellers: Sellers) -> UnknownAmounts:
    """Return the lost devices that could have recorded each kind of amount in favour of a guest or a trader."""
    devices = [device for device, _ in lost]
    by_kind = {
        Unsynced.TOP_UPS: [device for device in devices if Role.TILL in device.roles],
        Unsynced.REFUNDS: devices,
        Unsynced.TAKINGS: [device for device in devices if may_be_traders(device, sellers)],
    }
    return {kind: found for kind, found in by_kind.items() if found}


def may_be_traders(device: DeviceCertificate, sellers: Sellers) -> bool:
    """An offline register may have stayed at any bar that it was ever sent to, or at none."""
    bars = ("", *sellers.book.bars.history(device.name))
    nights = range(1, sellers.last_night + 1)
    return any(sellers.holder(device.serial, night, bar) != ORGANISER for night in nights for bar in bars)
