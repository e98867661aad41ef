"""The courier phones that carry unsettled entries, according to the devices where they picked them up.

Phones sign nothing, so this only helps operators to locate missing money. It never affects accounting.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from mesh.entries.courier_pickup import decode_pickup
from mesh.errors import PeerError
from mesh.limits import CARRYING_PHONES_MAX


@dataclass(frozen=True, slots=True)
class PhoneInTransit:
    """A phone, and the (log id, last seq) of each log of which it carries unsettled entries."""

    phone: bytes
    since_ms: int
    """The time of the oldest such pickup, by the reporting device's clock."""
    logs: tuple[tuple[bytes, int], ...]


class PickupsView:
    """The pickups in CARRIED entries, for a bounded number of phones."""

    def __init__(self) -> None:
        self._phones: dict[bytes, dict[bytes, dict[int, int]]] = {}
        """The earliest pickup time by phone, log id and last seq."""

    def fold(self, body: bytes, time_ms: int) -> None:
        """Add an entry. A malformed one is ignored."""
        try:
            pickup = decode_pickup(body)
        except PeerError:
            return
        logs = self._phones.setdefault(pickup.phone, {})
        for log_id, seq in pickup.logs:
            pickups = logs.setdefault(log_id, {})
            pickups[seq] = min(time_ms, pickups.get(seq, time_ms))
        if len(self._phones) > CARRYING_PHONES_MAX:
            del self._phones[next(iter(self._phones))]

    def carrying(self, is_safe: Callable[[bytes, int], bool]) -> list[PhoneInTransit]:
        """Return the phones with unsettled entries, oldest first. `is_safe(log_id, seq)` is True if settled."""
        in_transit = []
        for phone, logs in self._phones.items():
            unsettled = {
                log_id: {seq: time_ms for seq, time_ms in pickups.items() if not is_safe(log_id, seq)}
                for log_id, pickups in logs.items()
            }
            times = [time_ms for pickups in unsettled.values() for time_ms in pickups.values()]
            if times:
                heads = tuple(sorted((log_id, max(pickups)) for log_id, pickups in unsettled.items() if pickups))
                in_transit.append(PhoneInTransit(phone, min(times), heads))
        return sorted(in_transit, key=lambda courier: (courier.since_ms, courier.phone))
