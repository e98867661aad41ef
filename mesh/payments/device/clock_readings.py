"""A running device's readings of the clocks of its peers, of phones and of the ledger, for CLOCKS entries. No I/O."""

from collections.abc import Iterable
from typing import Final

from mesh.limits import CLOCK_READINGS_MAX
from mesh.payments.entries.clocks import OFFSET_S_MAX, ClockOffset

TOLERANCE_S: Final = 8
"""Signs of life allow for a smaller difference, which may also be just the delay of a busy device."""
_PHONES_MAX: Final = 4
"""Phones choose their own ids, so they must not displace the devices."""


class ClockReadings:
    """`now_s` is always in monotonic seconds, and `unix_ms` is the device's own clock.

    A reading is kept relative to the monotonic clock, so it stays valid when the device's own clock is set.
    """

    def __init__(self) -> None:
        self._devices: dict[bytes, tuple[int, float]] = {}
        self._phones: dict[bytes, tuple[int, float]] = {}
        """What each clock showed, and when. The oldest reading comes first."""

    def on_device(self, party: bytes, time_ms: int, now_s: float) -> None:
        """Note the clock of the peer with this key id, or of the ledger."""
        put_newest(self._devices, party, (time_ms, now_s), CLOCK_READINGS_MAX - _PHONES_MAX)

    def on_phone(self, phone: bytes, time_ms: int, now_s: float) -> None:
        put_newest(self._phones, phone, (time_ms, now_s), _PHONES_MAX)

    def offsets(self, unix_ms: int, now_s: float) -> tuple[ClockOffset, ...]:
        offsets = []
        for party, (time_ms, read_s) in (self._devices | self._phones).items():
            offset_s = round((time_ms - unix_ms) / 1000 + now_s - read_s)
            offset_s = 0 if abs(offset_s) < TOLERANCE_S else max(-OFFSET_S_MAX, min(OFFSET_S_MAX, offset_s))
            offsets.append(ClockOffset(party, offset_s, int(now_s - read_s)))
        return tuple(offsets)


def has_moved(published: Iterable[ClockOffset], current: Iterable[ClockOffset]) -> bool:
    """Return True if a clock is not where a heartbeat with the `published` offsets says that it is."""
    before = {offset.party: offset.offset_s for offset in published}
    return any(abs(offset.offset_s - before.get(offset.party, 0)) >= TOLERANCE_S for offset in current)


def put_newest[Value](by_party: dict[bytes, Value], party: bytes, value: Value, size_max: int) -> None:
    """Store a value as the newest, and drop the oldest if there are more than `size_max`."""
    by_party.pop(party, None)
    by_party[party] = value
    if len(by_party) > size_max:
        del by_party[next(iter(by_party))]
