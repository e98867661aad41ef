"""A top-up in the register's log, and the arithmetic of correcting it."""

from dataclasses import dataclass

from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.wristband_record import WristbandRecord
from mesh.payments.formats.cash_rounding import round_cash


@dataclass(frozen=True, slots=True)
class RecordedTopUp:
    """Except for `original_minor`, the fields include all corrections so far."""

    tap_id: bytes
    time_ms: int
    original_minor: int
    amount_minor: int
    """0 once it is voided."""
    record: WristbandRecord
    """The record that it left on the wristband."""
    payment: Supplement

    def rounding_for(self, corrected_minor: int, cash_increment: int) -> int:
        """Return a correction's rounding, such that the drawer keeps what a top-up of that amount would have left."""
        if self.payment.method is not PaymentMethod.CASH:
            return 0
        change_minor = corrected_minor - self.amount_minor
        cash_minor = round_cash(corrected_minor, cash_increment) - self.amount_minor - self.payment.rounding_minor
        # After a change of the increment, the cash could otherwise move against the correction.
        return (cash_minor if cash_minor * change_minor > 0 else 0) - change_minor
