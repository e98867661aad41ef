"""What people at a venue saw and what really happened to them: the simulator's checks hold every log against it."""

from __future__ import annotations

from collections import Counter as Tally
from collections import defaultdict
from dataclasses import dataclass, field

from mesh.core.entry import Position
from mesh.core.kinds import Operation
from mesh.testing.venue_sim.cash_drawer import SimCashDrawer
from mesh.testing.venue_sim.wristband import SimWristband
from reader.orders.intent import Intent


@dataclass(frozen=True, slots=True)
class ObservedPayment:
    """A green light, or the notice after a restart that stands for one."""

    device: str
    card: bytes
    operation: Operation
    amount_minor: int
    at_s: float


@dataclass(slots=True)
class GroundTruth:
    """What people saw and what really happened, kept apart from every log: the oracle."""

    paid: dict[bytes, ObservedPayment] = field(default_factory=dict)
    """By tap id."""
    consumed: dict[bytes, bytes] = field(default_factory=dict)
    """Which order was first to be paid with a state of a wristband, by 12 bytes of a hash over card and record."""
    double_spent: dict[tuple[bytes, bytes], bytes] = field(default_factory=dict)
    """Pairs of orders, both shown as paid on honest devices, with one state of one wristband: its card."""
    shown_twice: list[bytes] = field(default_factory=list)
    declined: Tally[str] = field(default_factory=Tally)
    notices: Tally[str] = field(default_factory=Tally)
    cloned_wristbands: set[bytes] = field(default_factory=set)
    """Cards of which there was a copy or a rollback: these may be in conflict."""
    proven_conflicts: dict[str, dict[bytes, float]] = field(default_factory=dict)
    """By device, when each card's conflict was first proven there."""
    blamed: list[tuple[str, str, str]] = field(default_factory=list)
    """Who closed a link to whom, and why: (device, peer, reason)."""
    sent_before_durable: list[tuple[str, str]] = field(default_factory=list)
    sent: Tally[str] = field(default_factory=Tally)
    """Entries put on wires, by receiving device."""
    refused_for_network: int = 0
    lost_to_restore: set[bytes] = field(default_factory=set)
    """Tap ids of orders whose entry was lost with a device's newer own store when an older backup was put back, before
    two other devices had it for good. Nobody can bring those back, and no check asks for them."""
    tolerated_violations: list[tuple[str, str, str]] = field(default_factory=list)
    """Who kept a link over which a rule had been broken: (device, liar, what the liar did)."""
    revoked: dict[int, dict[bytes, Position]] = field(default_factory=dict)
    """The authority's words, once they are durable at the office: by serial number, the cut."""
    zone_names: dict[str, str] = field(default_factory=dict)
    """The new name of each renamed zone, by its name in the scenario."""
    edited_limits: defaultdict[str, set[int]] = field(default_factory=lambda: defaultdict(set))
    """Every value that an office set, by field of `ConfiguredLimits`."""
    stalled: list[str] = field(default_factory=list)
    """What the liveness check was still waiting for when its time ran out."""
    bands: list[SimWristband] = field(default_factory=list)
    """Everybody's wristbands, as they left the box."""
    forged_slots: set[bytes] = field(default_factory=set)
    """What guests wrote onto wristbands by themselves."""
    limit_violations: list[tuple[str, str]] = field(default_factory=list)
    """Devices that let a wristband go on offline where they may not have, and what was wrong."""
    sold_to_forged: list[str] = field(default_factory=list)
    """Devices that showed green for a wristband whose record no reader ever sealed."""
    drawers: defaultdict[str, SimCashDrawer] = field(default_factory=lambda: defaultdict(SimCashDrawer))
    """By device: what its staff had in their hands."""
    partial_payments: dict[bytes, Intent] = field(default_factory=dict)
    """By tap id: what was begun to be written to wristbands that pay a part of an order, or get one back."""
    refunded_in_ledger: set[bytes] = field(default_factory=set)
    """Taps that paid a part of an order which was cancelled: a screen said that the ledger gives it back."""
