"""The courier phones that carry unsettled entries, according to the devices where they picked them up.

Phones sign nothing, so this only helps operators to locate missing money. It never affects accounting.
"""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Final

from msgspec import Struct, field

from mesh.core.row_format import RowFormat
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.limits import CARRYING_PHONES_MAX
from mesh.payments.entries.courier_pickup import decode_pickup

PICKUPS_PER_LOG_MAX: Final = 32
"""The newest pickups kept for each phone and log. They span over two hours of a phone that stays at a bar."""


class PhoneInTransit(Struct, frozen=True):
    """A phone, and the (log id, last seq) of each log of which it carries unsettled entries."""

    phone: bytes
    since_ms: int
    """The time of the oldest such pickup, by the reporting device's clock."""
    logs: tuple[tuple[bytes, int], ...]


class _Phone(Struct):
    latest_ms: int = 0
    logs: dict[bytes, dict[int, int]] = field(default_factory=dict)
    """The earliest pickup time by log id and last seq."""
    places: dict[int, int] = field(default_factory=dict)
    """The latest pickup time by the serial of the device that recorded it."""


_PHONE_ROW: Final = RowFormat(_Phone, ("latest_ms", "logs", "places"))


class PickupsView:
    """The pickups in CARRIED entries, for a bounded number of phones."""

    def __init__(self, tables: Tables | None = None) -> None:
        self._phones: Table[_Phone] = (Tables() if tables is None else tables).open(
            "pickups", decode=_PHONE_ROW.decode, encode=_PHONE_ROW.encode, cached=True
        )

    def fold(self, body: bytes, time_ms: int, author: int | None = None) -> None:
        """Add an entry of the device with the serial `author`. A malformed one is ignored."""
        try:
            pickup = decode_pickup(body)
        except PeerError:
            return
        phone = self._phones.edit(pickup.phone, _Phone)
        phone.latest_ms = max(phone.latest_ms, time_ms)
        if author is not None:
            phone.places[author] = max(time_ms, phone.places.get(author, 0))
        for log_id, seq in pickup.logs:
            pickups = phone.logs.setdefault(log_id, {})
            pickups[seq] = min(time_ms, pickups.get(seq, time_ms))
            if len(pickups) > PICKUPS_PER_LOG_MAX:
                del pickups[min(pickups)]
        if len(self._phones) > CARRYING_PHONES_MAX:
            self._phones.pop(min(self._phones, key=lambda key: (self._phones[key].latest_ms, key)))

    def visits(self) -> Iterator[tuple[bytes, int, int]]:
        """Yield a phone, a device's serial, and the time of the phone's last pickup there by that device's clock."""
        return ((phone, *place) for phone, known in self._phones.items() for place in known.places.items())

    def carrying(self, settled_seq: Callable[[bytes], int]) -> list[PhoneInTransit]:
        """Return the phones with unsettled entries, oldest first, given each log's last settled seq."""
        settled_seq = cache(settled_seq)  # Over a season, many phones have carried the same logs.
        in_transit = []
        for phone, known in self._phones.items():
            heads = [(log, head) for log, pickups in known.logs.items() if (head := max(pickups)) > settled_seq(log)]
            if heads:
                times = (ms for log, _ in heads for seq, ms in known.logs[log].items() if seq > settled_seq(log))
                in_transit.append(PhoneInTransit(phone, min(times), tuple(sorted(heads))))
        return sorted(in_transit, key=lambda courier: (courier.since_ms, courier.phone))
