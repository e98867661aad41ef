"""The wristband on the reader, as the checks of a tap see it."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from mesh.payments.entries.wristband_record import WristbandRecord
from mesh.payments.views.wristbands.caps import TillTotals
from mesh.payments.views.wristbands.standing import WristbandStanding
from reader.card import CardView, ValidWristband
from reader.wristbands.offline_limits import UNKNOWN_SETTLEMENT, SettlementStatus
from reader.wristbands.refusal import TapRefusal


@dataclass(frozen=True, slots=True)
class PresentedWristband:
    """A wristband's id (`card`) and contents (`view`), with all that this device knows about it."""

    card: bytes
    view: CardView
    standing: WristbandStanding | None
    """Evidence from the logs. None if the wristband is unreadable or there is no venue configuration."""
    settlement: SettlementStatus = UNKNOWN_SETTLEMENT
    till_totals: Callable[[], Mapping[int, TillTotals]] = field(default=dict, compare=False, repr=False)
    """Looks up this device's totals under its caps, by venue period. A sale does not wait for that."""
    replaced: SettlementStatus = UNKNOWN_SETTLEMENT
    """During a reissue, the status of the wristband whose account is moved."""
    chip_refusal: TapRefusal | None = None
    """The decline for a chip that must not be written, whatever its record says."""

    @property
    def record(self) -> WristbandRecord | None:
        """The current record. None if the wristband is blank, unreadable or inconsistent."""
        return self.view.record if isinstance(self.view, ValidWristband) else None

    @property
    def is_within_account(self) -> bool:
        """True if the locally known account covers the record's whole balance."""
        record = self.record
        account_minor = self.settlement.account_minor
        if record is None or account_minor is None:
            return False
        return record.balance <= account_minor

    @property
    def usable_minor(self) -> int:
        """The record's balance, less what a manager has debited."""
        return self.view.record.balance - self.settlement.deducted_minor if isinstance(self.view, ValidWristband) else 0

    def spendable_minor(self, goods_minor: int) -> int:
        """Return the most that can pay for an order with these goods. A crew allowance pays for nothing else."""
        allowance_minor = min(self.usable_minor, self.settlement.likely_allowance_minor())
        return self.usable_minor - max(0, allowance_minor - goods_minor)

    @property
    def free_minor(self) -> int:
        """The usable balance, without duplicate ticket credit, and without what a previous wristband has spent."""
        return max(0, self.usable_minor - self.settlement.held_on_chip_minor(self.settlement.held_minor))
