"""A running device's observations of its peers and of couriers' phones, for its heartbeats. No I/O.

The device also measures the skew of its clock. A peer that is in sync pushes each entry as soon as it has signed it, so
the entry's timestamp is a reading of the peer's clock. The median of these clocks and its own is taken to be right.
"""

from collections.abc import Container
from statistics import median_low
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Role
from mesh.limits import HEARTBEAT_CONTACTS_MAX
from mesh.payments.device.clock_readings import ClockReadings, put_newest
from mesh.payments.entries.heartbeat import ContactType, PastContact
from mesh.payments.entries.wristband_record import key_id

RELEASE_MS: Final = 1_767_225_600_000
"""The beginning of 2026. A clock that shows an earlier time is certainly wrong."""
CLOCK_NOISE_MS: Final = 2000
"""A smaller difference between two clocks may just be the delay of a busy device."""
_PHONES_MAX: Final = 4
"""Phones choose their own ids, so each heartbeat names only the latest few."""


class Neighbours:
    """`now_s` is always in monotonic seconds, and `unix_ms` is the device's own clock."""

    def __init__(self, own: DeviceCertificate) -> None:
        self._own = own
        self.clocks = ClockReadings()
        self.has_had_contact = False
        """True once this process has synced with a peer, or a phone has visited it."""
        self._in_sync: dict[int, bytes] = {}
        """Key ids by serial."""
        self._offsets_ms: dict[int, int] = {}
        """Each peer's clock offset from this device's, by serial. Former peers count until there is news."""
        self._boot_ms = 0.0
        """The device's clock at monotonic zero, which changes when the clock is set or the machine is suspended."""
        self._links: dict[bytes, tuple[ContactType, float]] = {}
        self._phones: dict[bytes, tuple[ContactType, float]] = {}

    def on_in_sync(self, peer: DeviceCertificate) -> None:
        self._in_sync[peer.serial] = key_id(peer.log_key)
        self.has_had_contact = True

    def on_link_ended(self, peer: DeviceCertificate, now_s: float, *, has_failed: bool) -> None:
        """Record the end of a link. It is a loss only if both ends are meant to stay in place."""
        self._in_sync.pop(peer.serial, None)
        is_lost = has_failed and _is_stationary(peer) and _is_stationary(self._own)
        contact = ContactType.LOST if is_lost else ContactType.LEFT, now_s
        put_newest(self._links, key_id(peer.log_key), contact, HEARTBEAT_CONTACTS_MAX - _PHONES_MAX)

    def on_phone(self, phone: bytes, now_s: float) -> None:
        put_newest(self._phones, phone, (ContactType.PHONE, now_s), _PHONES_MAX)
        self.has_had_contact = True

    def on_entry(self, author: int, time_ms: int, unix_ms: int, now_s: float) -> None:
        """Note the timestamp of an entry that has just arrived."""
        if author in self._in_sync:
            self._follow_clock(unix_ms, now_s)
            self._offsets_ms = {serial: ms for serial, ms in self._offsets_ms.items() if serial in self._in_sync}
            self._offsets_ms[author] = time_ms - unix_ms
            self.clocks.on_device(self._in_sync[author], time_ms, now_s)

    def clock_offsets_ms(self, unix_ms: int, now_s: float) -> list[int]:
        """Return how far each peer's clock is ahead of this device's."""
        self._follow_clock(unix_ms, now_s)
        return list(self._offsets_ms.values())

    def skew_s(self, unix_ms: int, now_s: float) -> int:
        """Return how far this device's clock is ahead of the median."""
        offsets = [0, *self.clock_offsets_ms(unix_ms, now_s)]
        median_ms = median_low([ms for ms in offsets if unix_ms + ms >= RELEASE_MS] or offsets)
        return 0 if abs(median_ms) < CLOCK_NOISE_MS else -round(median_ms / 1000)

    def has_lost(self, linked: Container[bytes]) -> bool:
        """Return True if a lost peer is still to be reported. `linked` has the key ids of the current peers."""
        return any(kind is ContactType.LOST and peer not in linked for peer, (kind, _) in self._links.items())

    def has_phone_since(self, since_s: float) -> bool:
        return any(at_s >= since_s for _, at_s in self._phones.values())

    def take_contacts(self, linked: Container[bytes], now_s: float) -> tuple[PastContact, ...]:
        """Remove and return the contacts that have ended, except with the peers that are linked again."""
        ended = [(party, contact) for party, contact in (self._links | self._phones).items() if party not in linked]
        self._links, self._phones = {}, {}
        return tuple(PastContact(kind, party, int(now_s - at_s)) for party, (kind, at_s) in ended)

    def _follow_clock(self, unix_ms: int, now_s: float) -> None:
        boot_ms = unix_ms - 1000 * now_s
        if abs(boot_ms - self._boot_ms) >= CLOCK_NOISE_MS:
            self._offsets_ms = {}
        self._boot_ms = boot_ms


def _is_stationary(device: DeviceCertificate) -> bool:
    return Role.COURIER not in device.roles and bool(device.roles & {*SELLING, Role.GATEWAY})
