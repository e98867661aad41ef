"""Which receipts a gateway publishes as entries, so that they travel back to the readers. Pure.

* Only receipts of the money and telemetry lanes: a control log carries receipts itself, and two gateways that published
  receipts for each other's receipts would never stop.
* Only what advanced: another head, more signatures checked, more set aside, or another life of the service's database.
* Not before every signature is checked, or `ACK_DELAY_S_MAX` have passed: one entry instead of several.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from gateway.forwarding.acknowledgement_budget import AcknowledgementBudget
from mesh.core.acknowledgement import Acknowledgement, VerifiedAcknowledgement
from mesh.core.kinds import Lane
from mesh.limits import ACK_DELAY_S_MAX


@dataclass(frozen=True, slots=True)
class _PendingAcknowledgement:
    verified: VerifiedAcknowledgement
    since: float


class AcknowledgementQueue:
    """Collects receipts as they come in and gives out the ones that are due."""

    def __init__(self) -> None:
        self._budget = AcknowledgementBudget()
        self._published: dict[bytes, dict[bytes, tuple[object, ...]]] = {}
        self._pending: dict[bytes, dict[bytes, _PendingAcknowledgement]] = {}

    def offer(self, verified: VerifiedAcknowledgement, lane: Lane | None, now: float) -> None:
        """Take in one receipt. `lane` is that of its log, None if the log is not held here."""
        receipt = verified.receipt
        if lane is None or lane is Lane.CONTROL:
            return
        if self._published.get(receipt.log_id, {}).get(receipt.head_id) == _significant_fields(receipt):
            return
        pending = self._pending.setdefault(receipt.log_id, {})
        since = min((waiting.since for waiting in pending.values()), default=now)
        if receipt.count == receipt.head_seq + 1:
            pending.clear()  # Not forked: this head follows the ones before it.
        pending[receipt.head_id] = _PendingAcknowledgement(verified, since)

    def pop_due(self, now: float, author: Callable[[bytes], int | None] = lambda log_id: None) -> list[bytes]:
        """Bodies of the RECEIPT entries to append now; each is given out once. `author` maps a log to a serial."""
        bodies: list[bytes] = []
        for log_id, pending in list(self._pending.items()):
            for head_id, waiting in list(pending.items()):
                receipt = waiting.verified.receipt
                if receipt.fully_verified or now - waiting.since >= ACK_DELAY_S_MAX:
                    serial = author(log_id)
                    if serial is not None and not self._budget.spend(serial, len(waiting.verified.data), now):
                        continue
                    bodies.append(waiting.verified.data)
                    published = self._published.setdefault(log_id, {})
                    if receipt.count == receipt.head_seq + 1:
                        published.clear()
                    published[head_id] = _significant_fields(receipt)
                    del pending[head_id]
            if not pending:
                del self._pending[log_id]
        return bodies


def _significant_fields(receipt: Acknowledgement) -> tuple[object, ...]:
    return (receipt.certificate, receipt.store_epoch, receipt.count, receipt.verified_up_to, receipt.set_aside_count)
