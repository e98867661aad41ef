"""Decide when a device records which phone carries its unsettled money (CARRIED entries). No I/O."""

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from mesh.courier.parcels import ChunkName
from mesh.limits import CARRIED_INTERVAL_S, CARRIED_LOGS_MAX, CARRYING_PHONES_MAX
from mesh.payments.entries.courier_pickup import Pickup

REPEAT_S_MAX: Final = 300.0
"""While a phone stays at a busy bar, the interval between its records doubles up to this limit."""


@dataclass(slots=True)
class _Phone:
    picked_up: dict[bytes, int] = field(default_factory=dict)
    """The highest seq that is recorded or queued, by log id."""
    unrecorded: dict[bytes, int] = field(default_factory=dict)
    due_s: float = -math.inf
    interval_s: float = CARRIED_INTERVAL_S
    is_downloading: bool = False
    has_arrived: bool = False


class PickupQueue:
    """The pickups that are not recorded yet. Phones choose their own ids, so their number is bounded."""

    def __init__(self) -> None:
        self._phones: dict[bytes, _Phone] = {}

    def add(self, phone: bytes, unsettled: Iterable[ChunkName], *, is_downloading: bool) -> None:
        """Queue the chunks on a phone. If it is about to download more of them, wait for its next inventory once."""
        state = self._state(phone)
        has_waited, state.is_downloading = state.is_downloading, is_downloading
        if is_downloading and not has_waited:
            return
        for name in unsettled:
            if name.last_seq > state.picked_up.get(name.log_id, -1):
                state.picked_up[name.log_id] = state.unrecorded[name.log_id] = name.last_seq

    def set_arrived(self, phone: bytes, has_arrived: bool) -> bool:
        """Note whether all money on a phone is settled. Return True if that has just become so."""
        state = self._state(phone)
        is_new, state.has_arrived = has_arrived and not state.has_arrived, has_arrived
        return is_new

    def next_due_s(self) -> float:
        """Return when :meth:`pop` has a record, or infinity if nothing is queued."""
        return min((state.due_s for state in self._phones.values() if state.unrecorded), default=math.inf)

    def pop(self, now_s: float, is_settled: Callable[[bytes, int], bool]) -> Pickup | None:
        """Return the next record that is due. It omits the logs that were settled while they waited."""
        for phone, state in sorted(self._phones.items(), key=lambda item: item[1].due_s):
            if state.due_s > now_s:
                break
            logs = sorted(position for position in state.unrecorded.items() if not is_settled(*position))
            state.unrecorded = dict(logs[CARRIED_LOGS_MAX:])
            if not logs:
                continue
            if not state.unrecorded:
                has_stayed = now_s < state.due_s + REPEAT_S_MAX
                state.interval_s = min(2 * state.interval_s, REPEAT_S_MAX) if has_stayed else CARRIED_INTERVAL_S
                state.due_s = now_s + state.interval_s
            return Pickup(phone, tuple(logs[:CARRIED_LOGS_MAX]))
        return None

    def _state(self, phone: bytes) -> _Phone:
        if phone not in self._phones and len(self._phones) >= CARRYING_PHONES_MAX:
            del self._phones[next(iter(self._phones))]
        return self._phones.setdefault(phone, _Phone())
