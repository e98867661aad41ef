"""Whether a settlement process is active or a standby, for `tapmesh status` and monitoring."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from gateway.settlement.api.service import SettlementService
from gateway.settlement.storage.store import ActiveLedger


@dataclass(frozen=True, slots=True)
class ActiveService:
    """The parts of a process that exist only while it writes the ledger."""

    service: SettlementService
    held: ActiveLedger
    count_connected: Callable[[], int]


@dataclass(slots=True)
class ServiceState:
    active: ActiveService | None = None
    standby_reason: str = "the ledger is being opened"
    """Why `active` is None."""
    activations: int = 0
    """The number of times that this process has become active."""
