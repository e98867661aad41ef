"""How every register stands with the fiscal API: for `tapmesh fiscal status`."""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path

from gateway.fiscal.outbox import FiscalOutbox
from gateway.fiscal.phases import Closing, Live, New, Outage, Phase, Replaying, Stopped
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.fiscal.service import ABANDONED_LOGS
from mesh.core.certificate import VenueRoot
from mesh.shell.system.runtime import SYSTEM_RUNTIME

_MINUTE_MS = 60_000


@dataclass(frozen=True, slots=True)
class RegisterFiscalStatus:
    """One register. `system` is empty where it sells and has none."""

    register: str
    system: str
    phase: str
    declared: int
    waiting: int
    oldest_minutes: int
    """How long the oldest unsent sale has waited, by the register's clock."""
    left: int
    """Sales that a reset left to the accountant."""
    missing: int
    """Logs of which a part has not come here; what stands behind it waits."""

    @property
    def line(self) -> str:
        """For people."""
        waits = f", {self.waiting} wait, the oldest for {_format_age(self.oldest_minutes)}" if self.waiting else ""
        left = f", {self.left} for the accountant" if self.left else ""
        missing = f". {self.missing} of its logs are not whole here: let a gateway forward" if self.missing else ""
        return f"{self.register}: {self.phase}; {self.declared} sales declared{waits}{left}{missing}"


def register_statuses(directory: Path, root: VenueRoot, outbox: FiscalOutbox) -> list[RegisterFiscalStatus]:
    """Every register that has a system, or sells."""
    ledger = LedgerSalesSource(directory, root, SYSTEM_RUNTIME.unix_ms)
    ledger.refresh()
    ledger.abandoned_logs = frozenset(bytes.fromhex(one) for one in json.loads(outbox.fact(ABANDONED_LOGS) or "[]"))
    systems = {one.register: one for one in outbox.systems() if not one.is_decommissioned}
    of_register = {one.id: one.register for one in outbox.systems()}
    sales = outbox.sales()
    sent = {one.nonce: one for one in sales}
    found = []
    for name in sorted(systems.keys() | ledger.registers.keys()):
        waiting = ledger.waiting(name, sent)
        if name not in systems and not waiting.sales:
            continue  # A till that only tops up.
        mine = [one for one in sales if of_register.get(one.system) == name]
        first_ms = waiting.sales[0].entry.time_ms if waiting.sales else 0
        found.append(
            RegisterFiscalStatus(
                register=name,
                system=systems[name].id if name in systems else "",
                phase=_describe_phase(systems[name].chain.phase)
                if name in systems
                else "HAS NO SYSTEM: name it, and run setup",
                declared=sum(bool(one.record) for one in mine),
                waiting=len(waiting.sales),
                oldest_minutes=max(0, ledger.register_ms(name) - first_ms) // _MINUTE_MS if first_ms else 0,
                left=sum(not one.record for one in mine),
                missing=len(waiting.missing),
            )
        )
    return found


def _describe_phase(phase: Phase) -> str:
    match phase:
        case New():
            return "nothing sent yet"
        case Live():
            return "live"
        case Outage():
            return "the API does not answer"
        case Replaying() | Closing():
            return "catching up"
        case Stopped(reason=why, message=message):
            return f"STOPPED, {why.value}{f' ({message})' if message else ''}"


def _format_age(minutes: int) -> str:
    return f"{minutes // 60} h {minutes % 60} min" if minutes >= 60 else f"{minutes} min"
