"""The rule by which a device decides that its wall clock is evidently wrong. No I/O.

The first of these that applies decides:

1. A clock before this software's release is wrong.
2. If a reliable time is known (:mod:`.device.time_source`), it is wrong if it differs from that. Otherwise it is
   wrong if more than half of the clocks, its own included, agree on another time. One peer never outvotes it.
3. It is right if a peer agrees with it, or if staff have confirmed it.
4. It is wrong if it is decades after the release.
5. It is wrong if it is before the price list's publication, or before the device's own last sale.

A timestamp in rule 5 may itself come from a wrong clock. One that is implausibly far ahead is therefore ignored, and
any other stops counting when its time has come. A clock that only stood still while the machine was off is
undetectable without peers or a newer price list.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from statistics import median_low
from typing import Final

from mesh.payments.device.neighbours import RELEASE_MS

_DAY_MS: Final = 86_400_000
TOLERANCE_MS: Final = 30 * 60_000
"""Clocks that differ by no more than this agree."""
LIFETIME_MS: Final = 20 * 365 * _DAY_MS
PUBLICATION_LEAD_MS_MAX: Final = 300 * _DAY_MS
"""A board may restart at the date of its system image, months ago. A lead of a year suggests a mistyped date."""
OWN_ENTRY_LEAD_MS_MAX: Final = _DAY_MS
"""A board may restart at a time that it saved some hours before the power failed."""


class ClockFault(Enum):
    """Reasons to distrust a clock. The values appear in JSON output."""

    BEFORE_RELEASE = "before_release"
    PEERS_DISAGREE = "peers_disagree"
    SOURCE_DISAGREES = "source_disagrees"
    FAR_FUTURE = "far_future"
    BEFORE_PRICE_LIST = "before_price_list"
    BEFORE_OWN_ENTRY = "before_own_entry"


@dataclass(frozen=True, slots=True)
class ClockEvidence:
    """A device's evidence about the time. Timestamps are Unix milliseconds, or 0 if there is none."""

    now_ms: int
    peer_offsets_ms: Sequence[int] = ()
    """Each peer's clock offset from `now_ms`; positive if it is ahead."""
    published_ms: int = 0
    own_entry_ms: int = 0
    is_confirmed: bool = False
    source_offset_ms: int | None = None
    """The offset of the office's time, network time or the time that staff entered, if any of these is known."""


def find_clock_fault(evidence: ClockEvidence) -> ClockFault | None:
    """Return the reason why the clock is evidently wrong, or None."""
    now_ms = evidence.now_ms
    if now_ms < RELEASE_MS:
        return ClockFault.BEFORE_RELEASE
    peers = [offset for offset in evidence.peer_offsets_ms if now_ms + offset >= RELEASE_MS]
    if evidence.source_offset_ms is None:
        if _is_outvoted(peers):
            return ClockFault.PEERS_DISAGREE
    elif abs(evidence.source_offset_ms) > TOLERANCE_MS:
        return ClockFault.SOURCE_DISAGREES
    if evidence.is_confirmed or any(abs(offset) <= TOLERANCE_MS for offset in peers):
        return None
    if now_ms > RELEASE_MS + LIFETIME_MS:
        return ClockFault.FAR_FUTURE
    if TOLERANCE_MS < evidence.published_ms - now_ms <= PUBLICATION_LEAD_MS_MAX:
        return ClockFault.BEFORE_PRICE_LIST
    is_behind = TOLERANCE_MS < evidence.own_entry_ms - now_ms <= OWN_ENTRY_LEAD_MS_MAX
    return ClockFault.BEFORE_OWN_ENTRY if is_behind else None


def _is_outvoted(peer_offsets_ms: Sequence[int]) -> bool:
    clocks = [0, *peer_offsets_ms]
    median = median_low(clocks)
    majority = [offset for offset in clocks if abs(offset) > TOLERANCE_MS >= abs(offset - median)]
    return 2 * len(majority) > len(clocks)
