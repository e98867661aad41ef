"""The test oracle: a record of what happened in a simulation, kept independently of the devices' logs."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from mesh.core.entry import Position
from mesh.core.kinds import Operation
from mesh.payments.entries.rules import RULES_LATEST
from mesh.testing.venue_sim.cash_drawer import SimCashDrawer
from mesh.testing.venue_sim.wristband import SimWristband
from reader.orders.intent import Intent


@dataclass(frozen=True, slots=True)
class ObservedPayment:
    """A payment that a screen showed as approved, immediately or after a restart."""

    device: str
    card: bytes
    operation: Operation
    amount_minor: int
    at_s: float
    replaces: bytes = b""
    """For a reissue, the id of the old wristband."""


@dataclass(slots=True)
class GroundTruth:
    """The observations that the invariants compare with the logs and the ledger."""

    paid: dict[bytes, ObservedPayment] = field(default_factory=dict)
    """Approved payments, by tap id."""
    kept_top_ups: dict[bytes, Intent] = field(default_factory=dict)
    """Torn top-ups whose money staff said that they kept, by tap id."""
    consumed: dict[bytes, bytes] = field(default_factory=dict)
    """The first tap id to spend each wristband record, keyed by a hash of wristband id and record."""
    double_spent: dict[tuple[bytes, bytes], bytes] = field(default_factory=dict)
    """The wristband id for each pair of tap ids that spent the same record at honest devices."""
    declined: Counter[str] = field(default_factory=Counter)
    honest_sales: Counter[str] = field(default_factory=Counter)
    """The single-tap sales to guests who are no thieves: "paid", or the reason for the decline."""
    notices: Counter[str] = field(default_factory=Counter)
    cloned_wristbands: set[bytes] = field(default_factory=set)
    """Ids of wristbands that were cloned, rolled back or lost, and so may legitimately be in conflict."""
    proven_conflicts: dict[str, dict[bytes, float]] = field(default_factory=dict)
    """The time of the first double-spend proof, by device name and wristband id."""
    blamed: list[tuple[str, str, str]] = field(default_factory=list)
    """Links closed for a protocol violation, as (device, peer, reason)."""
    sent_before_durable: list[tuple[str, str]] = field(default_factory=list)
    sent: Counter[str] = field(default_factory=Counter)
    """The number of entries sent, by receiving device."""
    lost_to_restore: set[bytes] = field(default_factory=set)
    """Tap ids erased by restoring a backup before they were safely replicated. The invariants exempt them."""
    tolerated_violations: list[tuple[str, str, str]] = field(default_factory=list)
    """Links kept open despite a protocol violation, as (device, adversary, violation)."""
    planted_logs: int = 0
    """The number of long logs that swindlers have written."""
    skipped_entries: int = 0
    """The number of signatures that devices did not verify because of an attestation."""
    wrongly_skipped: list[tuple[str, int]] = field(default_factory=list)
    """Those of them that are invalid, as (device, seq)."""
    revoked: dict[int, dict[bytes, Position]] = field(default_factory=dict)
    """The cutoff of each revocation issued, by certificate serial number."""
    zone_names: dict[str, str] = field(default_factory=dict)
    """The new name of each renamed zone, by its name in the scenario."""
    edited_limits: defaultdict[str, set[int]] = field(default_factory=lambda: defaultdict(set))
    """Every value that an office set, by field of `ConfiguredLimits`."""
    stalled: list[str] = field(default_factory=list)
    """The conditions that the liveness check was still waiting for at its deadline."""
    unreached: list[str] = field(default_factory=list)
    """The layouts in which devices that could reach each other did not converge."""
    false_verdicts: set[str] = field(default_factory=set)
    """Nights that were wrongly reported as complete, or that never became complete."""
    false_claims: set[str] = field(default_factory=set)
    """What devices said or took during an outage, against the truth."""
    outdated_grants: list[str] = field(default_factory=list)
    bands: list[SimWristband] = field(default_factory=list)
    """The guests' original wristbands, excluding clones and replacements."""
    forged_slots: set[bytes] = field(default_factory=set)
    """Slot contents that guests wrote without a reader's key."""
    limit_violations: list[tuple[str, str]] = field(default_factory=list)
    """Taps approved beyond the offline limits, as (device, description)."""
    sold_to_forged: list[str] = field(default_factory=list)
    """Devices that approved a forged wristband record."""
    drawers: defaultdict[str, SimCashDrawer] = field(default_factory=lambda: defaultdict(SimCashDrawer))
    """Cash drawers, by device name."""
    partial_payments: dict[bytes, Intent] = field(default_factory=dict)
    """Wristband writes started to pay or refund part of an order, by tap id."""
    refunded_in_ledger: set[bytes] = field(default_factory=set)
    """Tap ids of partial payments that a screen showed as refunded in the ledger rather than to the wristband."""
    deposits_due: dict[bytes, int] = field(default_factory=dict)
    """The deposit on the cups that a guest handed in, by the order's tap id."""
    rules: int = RULES_LATEST
    """The version of the accounting rules that the manager chose last."""
