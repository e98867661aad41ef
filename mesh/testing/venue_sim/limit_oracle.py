"""An independent check of offline limits, based on the wristband records before and after a tap.

The oracle knows everything that the settlement service has received and answered. A reader knows less, so it may be
stricter than these rules but never more lenient:

* The offline counters reset only at a record that is settled, or if an online check for this tap returned ALLOWED.
* Otherwise the amount spent and the tap count continue from the record that was read.
* Without an ALLOWED response, a sale or payout must stay within the spending ceiling and the tap limit.
"""

from typing import Protocol

from mesh.core.kinds import Operation
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.formats.approval import parse_approval
from mesh.testing.scenario import LimitsConfig
from reader.orders.intent import Intent

DEFAULT_CEILING_IN_CAPS = 3
DEFAULT_OFFLINE_TAPS = 30
DEBITS = {Operation.SALE, Operation.PAYOUT}


class SettlementHistory(Protocol):
    """The subjects of the checks that the settlement service has allowed, and the records that it has settled."""

    allowed: set[bytes]

    def has_settled(self, record: bytes) -> bool: ...


def offline_ceiling_minor(limits: LimitsConfig) -> int:
    ceiling = limits.offline_ceiling_cents
    return DEFAULT_CEILING_IN_CAPS * limits.per_tap_cap_cents if ceiling is None else ceiling


def offline_taps_max(limits: LimitsConfig) -> int:
    return DEFAULT_OFFLINE_TAPS if limits.offline_taps is None else limits.offline_taps


def find_limit_violation(intent: Intent, limits: LimitsConfig, service: SettlementHistory) -> str:
    """Describe how an approved tap violated the offline limits; return "" if it did not."""
    if not intent.witness:
        return ""
    read, written = decode_record(intent.witness[:RECORD_BYTES]), decode_record(intent.written[:RECORD_BYTES])
    read_hash = record_hash(intent.witness)
    is_approved = _is_approved(intent, service)
    spent = intent.amount_minor if intent.operation in DEBITS else 0
    continued = read.allowance_seq, read.offline_spent + spent
    if (written.allowance_seq, written.offline_spent) != continued:
        if (written.allowance_seq, written.offline_spent) != (read.seq, spent):
            return "wrote incorrect offline counters to a wristband"
        if not is_approved and not service.has_settled(read_hash):
            return "reset the offline counters at a record that the settlement service has not seen"
    if intent.operation not in DEBITS or is_approved:
        return ""
    if written.offline_spent > offline_ceiling_minor(limits):
        return f"approved a tap that brought offline spending to {written.offline_spent}"
    taps = written.seq - written.allowance_seq
    if taps > offline_taps_max(limits):
        return f"approved {taps} consecutive offline taps"
    return ""


def _is_approved(intent: Intent, service: SettlementHistory) -> bool:
    read_hash = record_hash(intent.witness)
    approvals = filter(None, (parse_approval(intent.card, subject) for subject in service.allowed))
    return any(read_hash.startswith(approval.record) and approval.is_for(intent.tap_id) for approval in approvals)
