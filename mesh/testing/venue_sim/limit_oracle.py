"""Whether a tap was within its wristband's offline limits, worked out once more from the two records alone.

The oracle knows which records the settlement service has really heard of, and what it has answered; the reader only
what has come to it since. So it may be stricter than need be, and never more generous:

* An allowance begins anew only with a record that is settled, or about which the service has answered ALLOWED.
* Otherwise what was spent, and how often, goes on from the record that was read.
* Without such an answer a sale or a payout stays below the ceiling and the number of taps.
"""

from __future__ import annotations

from typing import Protocol

from mesh.core.kinds import Operation
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.testing.scenario import LimitsConfig
from reader.orders.intent import Intent

DEFAULT_CEILING_IN_CAPS = 3
DEFAULT_OFFLINE_TAPS = 30
DEBITS = {Operation.SALE, Operation.PAYOUT}


class SettlementHistory(Protocol):
    """What the service of a world has heard of, and what it has allowed, by hashes of card records."""

    allowed: set[bytes]

    def has_settled(self, record: bytes) -> bool: ...


def find_limit_violation(intent: Intent, limits: LimitsConfig, service: SettlementHistory) -> str:
    """What is wrong with a tap that went green; empty where nothing is."""
    if not intent.witness:
        return ""
    read, written = decode_record(intent.witness[:RECORD_BYTES]), decode_record(intent.written[:RECORD_BYTES])
    shown = record_hash(intent.witness)
    spent = intent.amount_minor if intent.operation in DEBITS else 0
    goes_on = read.allowance_seq, read.offline_spent + spent
    if (written.allowance_seq, written.offline_spent) != goes_on:
        if (written.allowance_seq, written.offline_spent) != (read.seq, spent):
            return "lost count of what a wristband has used up"
        if shown not in service.allowed and not service.has_settled(shown):
            return "began an allowance anew with a record that the settlement service never heard of"
    if intent.operation not in DEBITS or shown in service.allowed:
        return ""
    ceiling = limits.offline_ceiling_cents
    if written.offline_spent > (DEFAULT_CEILING_IN_CAPS * limits.per_tap_cap_cents if ceiling is None else ceiling):
        return f"sold on where {written.offline_spent} was spent offline"
    if written.seq - written.allowance_seq > (
        DEFAULT_OFFLINE_TAPS if limits.offline_taps is None else limits.offline_taps
    ):
        return f"sold on after {written.seq - written.allowance_seq} taps offline"
    return ""
