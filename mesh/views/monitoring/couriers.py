"""Which phones carry what, and since when, as the devices say that they took it from. Pure.

::

    CARRIED body = [phone(8), [[log_id(16), last_seq], ...]]       ordered by log id

A phone has no key and signs nothing, so this is what somebody saw, for people who look for missing money. It proves
nothing, and nothing is counted by it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from mesh.entries.courier_pickup import decode_pickup
from mesh.errors import PeerError
from mesh.limits import CARRYING_PHONES_MAX


@dataclass(frozen=True, slots=True)
class PhoneInTransit:
    """What a phone is known to have, and no receipt covers."""

    phone: bytes
    since_ms: int
    """When the oldest of it was taken, by the clock of the device that said so."""
    logs: tuple[tuple[bytes, int], ...]


class PickupsView:
    """The fold, in any order."""

    def __init__(self) -> None:
        self._phones: dict[bytes, dict[bytes, dict[int, int]]] = {}
        """By phone and log: up to which seq it was said to have it, and when that was said first."""

    def fold(self, body: bytes, time_ms: int) -> None:
        """Take up one entry; one that breaks a rule counts for nothing."""
        try:
            load = decode_pickup(body)
        except PeerError:
            return
        logs = self._phones.setdefault(load.phone, {})
        for log_id, seq in load.logs:
            said = logs.setdefault(log_id, {})
            said[seq] = min(time_ms, said.get(seq, time_ms))
        if len(self._phones) > CARRYING_PHONES_MAX:
            del self._phones[next(iter(self._phones))]

    def carrying(self, is_safe: Callable[[bytes, int], bool]) -> list[PhoneInTransit]:
        """Who has what is not safe yet, longest first. `is_safe` says whether a receipt covers a log up to a seq."""
        found = []
        for phone, logs in self._phones.items():
            open_logs = {
                log_id: {seq: time_ms for seq, time_ms in said.items() if not is_safe(log_id, seq)}
                for log_id, said in logs.items()
            }
            times = [time_ms for said in open_logs.values() for time_ms in said.values()]
            if times:
                held = tuple(sorted((log_id, max(said)) for log_id, said in open_logs.items() if said))
                found.append(PhoneInTransit(phone, min(times), held))
        return sorted(found, key=lambda one: (one.since_ms, one.phone))
