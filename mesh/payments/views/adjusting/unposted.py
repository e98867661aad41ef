"""Taps that no account includes yet, and a manager's verdict on them.

What the records prove is posted as drafted. Anything else has a :class:`Doubt`, and needs a :class:`Verdict`.
"""

from dataclasses import dataclass
from enum import StrEnum

from mesh.core.certificate import DeviceCertificate
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.values import replace


class Doubt(StrEnum):
    IN_SERVICE = "in_service"
    """The writer has not been given up, so its entries may still arrive."""
    STOLEN_KEY = "stolen_key"
    UNTRUSTED = "untrusted"
    UNKNOWN_WRITER = "unknown_writer"
    UNKNOWN_AMOUNT = "unknown_amount"
    UNKNOWN_OPERATION = "unknown_operation"
    UNKNOWN_CREDIT = "unknown_credit"
    """A till's credit may be a ticket's or a replacement, for which it took no money."""
    UNKNOWN_NIGHT = "unknown_night"
    """The bar changed hands in the nights in question. This needs a night, not a verdict."""
    UNFINISHED = "unfinished"


class Verdict(StrEnum):
    ACCEPT = "accept"
    SALES_ONLY = "sales-only"
    """Accepts purchases, their voids, and as much of a reissue as was spent. Rejects top-ups, refunds and payouts."""
    REJECT = "reject"


@dataclass(frozen=True, slots=True)
class UnpostedTaps:
    """A gap, a tap in suspense, or an unfinished top-up. `draft` believes the records."""

    draft: ManagerAdjustment
    device: DeviceCertificate | None
    doubt: Doubt | None
    purchases_minor: int
    """The net change of the balance that counts under `Verdict.SALES_ONLY`; negative for spending."""
    last_night: int = 0
    """For a gap, the latest night in which it can have been made."""
    is_estimate: bool = False
    """True if even the change of the balance is uncertain, whichever doubt is named."""
    is_split_guessed: bool = False
    first_night: int = 0
    """For a gap, the earliest night, if it was made after its device had closed."""
    suspects: frozenset[int] = frozenset()
    """The serials of the devices whose keys could have forged these taps, if they were stolen."""
    balance_sync_minor: int = 0
    """A credit that the draft leaves out, because it looks like a balance sync."""
    maybe_unpaid_minor: int = 0
    """A top-up in the draft whose record is also that of a write for which its till took no money."""
    may_be_payout: bool = False
    """True if the draft has sales that may be the payout of an account which had less than its chip."""
    cancelled_minor: int = 0
    """The debits that the venue bears instead of the guest, because they may have been cancelled."""
    hidden_minor: int = 0
    """Sales that the draft lacks if the gap continues another copy of the wristband."""

    @property
    def nights(self) -> range:
        """The nights that are possible. The draft has the first that the device has not closed."""
        first = min(self.first_night or self.draft.night, self.draft.night)
        last = max(self.draft.night, self.last_night)
        return range(first, last + 1)

    @property
    def is_party_guessed(self) -> bool:
        """True if the amounts may belong to another device or seller."""
        return self.doubt is Doubt.UNKNOWN_WRITER or self.is_split_guessed or self.may_be_payout

    def rejected_minor(self, posted: ManagerAdjustment) -> int:
        """Return what an adjustment leaves out of these taps, which somebody lacks if they were real."""
        draft = self.draft
        if draft.gap is None:
            return max(0, draft.wristband_minor - posted.wristband_minor)  # A rejected debit is a loss already.
        if posted.wristband_minor == draft.wristband_minor and any(posted.amounts):
            return 0  # All of it counts, if perhaps in another way.
        return abs(draft.sales_minor - posted.sales_minor) + abs(draft.top_ups_minor - posted.top_ups_minor)

    def decide(self, verdict: Verdict | None) -> ManagerAdjustment | None:
        """Return the adjustment to sign, if any. The verdict applies only in doubt."""
        if self.doubt is None:
            return self.draft
        if verdict is None or self.doubt in {Doubt.IN_SERVICE, Doubt.UNKNOWN_NIGHT}:
            return None
        return self.under(verdict)

    def under(self, verdict: Verdict) -> ManagerAdjustment:
        """Return the draft with the amounts that a verdict accepts (spec/money.md, "Adjustments")."""
        if verdict is Verdict.ACCEPT:
            return self.draft
        adjustment = replace(self.draft, wristband_minor=0, sales_minor=0, top_ups_minor=0)
        if verdict is Verdict.SALES_ONLY:
            if self.draft.wristband_minor:  # The draft of a disputed gap debits nothing, and no verdict changes that.
                forgiven_minor = min(self.cancelled_minor, max(0, -self.purchases_minor))
                adjustment = replace(adjustment, wristband_minor=self.purchases_minor + forgiven_minor)
            if self.draft.gap is not None:  # The bar's side of an untrusted tap is already posted.
                adjustment = replace(adjustment, sales_minor=-self.purchases_minor)
        return adjustment
