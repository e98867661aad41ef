"""Decides which individual acknowledgements a gateway publishes as attestations (docs/adr/0041). No I/O.

An attestation has about 800 bytes, and saves each device that catches up one signature check per entry that it covers.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

ENTRIES_MIN: Final = 256
"""A growing log is attested again after this many entries."""
IDLE_ENTRIES_MIN: Final = 32
"""The same for a log that has not grown for `IDLE_S`, and has probably ended."""
IDLE_S: Final = 600.0


@dataclass(frozen=True, slots=True)
class _Candidate[Ack]:
    head_seq: int
    ack: Ack
    since: float


class AttestationSchedule[Ack]:
    """`now` is in monotonic seconds. `published_seq` returns the seq up to which the mesh has a log attested, or -1."""

    def __init__(self, published_seq: Callable[[bytes], int]) -> None:
        self._published_seq = published_seq
        self._known_seqs: dict[bytes, int] = {}
        """Its last results. Asking costs up to a signature check, too much for every log in every round."""
        self._candidates: dict[bytes, _Candidate[Ack]] = {}
        self._is_resting = False

    def add(self, log_id: bytes, head_seq: int, ack: Ack, now: float) -> None:
        """Note the newest acknowledgement that attests a log."""
        self._candidates[log_id] = _Candidate(head_seq, ack, now)

    def pop_due(self, now: float) -> Ack | None:
        """Remove and return one acknowledgement that is worth publishing, if there is any. Logs take turns.

        Call this after each round of batches. At most every second call has a result, so that a log's newest 512
        entries still contain a whole snapshot (:mod:`.batch_schedule`).
        """
        ack = None if self._is_resting else self._pop_first_due(now)
        self._is_resting = ack is not None
        return ack

    def _pop_first_due(self, now: float) -> Ack | None:
        for log_id, candidate in list(self._candidates.items()):
            is_idle = now - candidate.since >= IDLE_S
            if self._adds_entries(log_id, candidate, IDLE_ENTRIES_MIN if is_idle else ENTRIES_MIN):
                return self._candidates.pop(log_id).ack
            if is_idle:
                del self._candidates[log_id]
        return None

    def _adds_entries(self, log_id: bytes, candidate: _Candidate[Ack], entries_min: int) -> bool:
        if candidate.head_seq - self._known_seqs.get(log_id, -1) < entries_min:
            return False
        self._known_seqs[log_id] = self._published_seq(log_id)
        return candidate.head_seq - self._known_seqs[log_id] >= entries_min
