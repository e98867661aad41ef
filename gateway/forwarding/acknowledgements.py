"""Selects the settlement acknowledgements that a gateway publishes to the mesh. No I/O.

* Only money logs are acknowledged, and the control logs in which a manager has moved money. Other control logs carry
  the acknowledgements themselves, so two gateways would prompt each other for ever.
  Telemetry never stops growing, and no device depends on its arrival.
* An acknowledgement must report a change: a new head, more verified or quarantined entries, or a new epoch or signer.
* Publication waits until all signatures are verified, or for `ACK_DELAY_S_MAX`, so that one entry replaces several.
"""

from collections.abc import Callable
from dataclasses import dataclass

from mesh.core.kinds import Lane
from mesh.limits import ACK_BURST_BYTES_MAX, ACK_BYTES_PER_S_MAX, ACK_DELAY_S_MAX
from mesh.payments.formats.acknowledgement import Acknowledgement, VerifiedAcknowledgement


class AcknowledgementBudget:
    """A token bucket per device, which limits the acknowledgements published for its logs.

    An acknowledgement can be seventy times the size of the entry that prompts it, and counts against the gateway's
    quota. Without a limit, one device could exhaust that quota and stop acknowledgements for everyone.
    """

    def __init__(self) -> None:
        self._buckets: dict[int, tuple[float, float]] = {}

    def spend(self, serial: int, size_bytes: int, now: float) -> bool:
        """Charge an acknowledgement to a device, or return False if it must wait. `now` is monotonic seconds."""
        tokens, since = self._buckets.get(serial, (ACK_BURST_BYTES_MAX, now))
        tokens = min(ACK_BURST_BYTES_MAX, tokens + (now - since) * ACK_BYTES_PER_S_MAX)
        if tokens <= 0:
            return False
        self._buckets[serial] = tokens - size_bytes, now
        return True


@dataclass(frozen=True, slots=True)
class _PendingAcknowledgement:
    verified: VerifiedAcknowledgement
    since: float


class AcknowledgementQueue:
    """Coalesces acknowledgements, by log and head, until they are due for publication."""

    def __init__(self) -> None:
        self._budget = AcknowledgementBudget()
        self._published: dict[bytes, dict[bytes, tuple[object, ...]]] = {}
        self._pending: dict[bytes, dict[bytes, _PendingAcknowledgement]] = {}

    def forget(self) -> None:
        """Drop what is pending and what was published. The caller offers every acknowledgement again."""
        self._published.clear()
        self._pending.clear()

    def offer(
        self, verified: VerifiedAcknowledgement, lane: Lane | None, now: float, *, has_postings: bool = False
    ) -> None:
        """Queue an acknowledgement if it qualifies. `lane` is None if its log is not stored locally."""
        ack = verified.receipt
        if lane is not Lane.MONEY and not has_postings:
            return
        if self._published.get(ack.log_id, {}).get(ack.head_id) == _significant_fields(ack):
            return
        pending = self._pending.setdefault(ack.log_id, {})
        since = min((waiting.since for waiting in pending.values()), default=now)
        if ack.count == ack.head_seq + 1:
            pending.clear()  # The log has not forked, so this head supersedes the earlier ones.
        pending[ack.head_id] = _PendingAcknowledgement(verified, since)

    def pop_due(self, now: float, author: Callable[[bytes], int | None] = lambda log_id: None) -> list[bytes]:
        """Remove and return the acknowledgements to publish now. `author` maps a log id to its device's serial."""
        bodies: list[bytes] = []
        for log_id, pending in list(self._pending.items()):
            for head_id, waiting in list(pending.items()):
                ack = waiting.verified.receipt
                if ack.fully_verified or now - waiting.since >= ACK_DELAY_S_MAX:
                    serial = author(log_id)
                    if serial is not None and not self._budget.spend(serial, len(waiting.verified.data), now):
                        continue
                    bodies.append(waiting.verified.data)
                    published = self._published.setdefault(log_id, {})
                    if ack.count == ack.head_seq + 1:
                        published.clear()
                    published[head_id] = _significant_fields(ack)
                    del pending[head_id]
            if not pending:
                del self._pending[log_id]
        return bodies


def _significant_fields(ack: Acknowledgement) -> tuple[object, ...]:
    return (ack.certificate, ack.store_epoch, ack.count, ack.verified_up_to, ack.set_aside_count)
