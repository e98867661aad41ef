"""Per-register submission status for `tapmesh fiscal status`."""

from collections import defaultdict
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from gateway.fiscal.outbox import FiscalOutbox, ProcessedSale
from gateway.fiscal.phases import Closing, Live, New, Outage, Phase, Replaying, Stopped
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.fiscal.service import open_sales
from mesh.core.certificate import VenueRoot

_MINUTE_MS = 60_000
_REJECTIONS_SHOWN = 10


@dataclass(frozen=True, slots=True)
class RejectedReceipt:
    """A sale, or a numbered copy of its receipt, that the API rejected. Field names are JSON keys."""

    receipt: int
    copy: int
    reason: str

    @property
    def line(self) -> str:
        return f"{f'copy {self.copy} of ' if self.copy else ''}receipt {self.receipt} was rejected: {self.reason}"


@dataclass(frozen=True, slots=True)
class RegisterFiscalStatus:
    """A register's status. Field names are JSON keys. `system` is empty if none was set up."""

    register: str
    system: str
    phase: str
    declared: int
    waiting: int
    oldest_minutes: int
    """Age of the oldest unsent sale, by the register's clock."""
    left: int
    """Sales that a reset left to the accountant."""
    missing: int
    """Number of incomplete logs that block further sales."""
    rejected: tuple[RejectedReceipt, ...]

    @property
    def line(self) -> str:
        waits = f", {self.waiting} pending, the oldest for {_format_age(self.oldest_minutes)}" if self.waiting else ""
        left = f", {self.left} left for the accountant to declare" if self.left else ""
        missing = f". {self.missing} of its logs are incomplete: connect a gateway" if self.missing else ""
        rejected = f", {len(self.rejected)} REJECTED" if self.rejected else ""
        summary = f"{self.register}: {self.phase}; {self.declared} sales declared{waits}{rejected}{left}{missing}"
        return "\n  ".join([summary, *(receipt.line for receipt in self.rejected[-_REJECTIONS_SHOWN:])])

    def fields(self) -> dict[str, object]:
        return {
            "register": self.register,
            "system": self.system,
            "phase": self.phase,
            "declared": self.declared,
            "waiting": self.waiting,
            "oldest_minutes": self.oldest_minutes,
            "left": self.left,
            "missing": self.missing,
            "rejected": [
                {"receipt": rejected.receipt, "copy": rejected.copy, "reason": rejected.reason}
                for rejected in self.rejected
            ],
        }


def register_statuses(directory: Path, root: VenueRoot, outbox: FiscalOutbox) -> list[RegisterFiscalStatus]:
    """Return the status of every register that has a system or pending sales."""
    ledger, sent = open_sales(outbox, directory, root, allows_read_only=True)
    with closing(ledger):
        ledger.refresh()
        return _build_statuses(ledger, sent, outbox)


def _build_statuses(
    ledger: LedgerSalesSource, sent: dict[bytes, ProcessedSale], outbox: FiscalOutbox
) -> list[RegisterFiscalStatus]:
    systems = {system.register: system for system in outbox.active_systems()}
    register_by_log = {log_id: name for name, register in ledger.registers.items() for log_id in register.logs}
    register_by_system = {system.id: system.register for system in outbox.systems()}
    by_register = defaultdict[str | None, list[ProcessedSale]](list)
    for sale in sent.values():
        by_register[register_by_system.get(sale.system) or register_by_log.get(sale.log_id)].append(sale)
    statuses = []
    for name in sorted(systems.keys() | ledger.registers.keys()):
        waiting = ledger.waiting(name, sent)
        if name not in systems and not waiting.sales:
            continue  # A till that only tops up.
        processed = [sale for sale in by_register[name] if not sale.copy]
        first_ms = waiting.sales[0].entry.time_ms if waiting.sales else 0
        statuses.append(
            RegisterFiscalStatus(
                register=name,
                system=systems[name].id if name in systems else "",
                phase=_describe_phase(systems[name].chain.phase)
                if name in systems
                else "HAS NO SYSTEM: add it to the company file, and run 'tapmesh fiscal setup'",
                declared=sum(bool(sale.record) for sale in processed),
                waiting=len(waiting.sales),
                oldest_minutes=max(0, ledger.register_ms(name) - first_ms) // _MINUTE_MS if first_ms else 0,
                left=sum(not (sale.record or sale.rejection) for sale in processed),
                missing=len(waiting.missing),
                rejected=tuple(
                    RejectedReceipt(sale.receipt, sale.copy, sale.rejection)
                    for sale in by_register[name]
                    if sale.rejection
                ),
            )
        )
    return statuses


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
        case Stopped(reason=reason, message=message):
            return f"STOPPED, {reason.value}{f' ({message})' if message else ''}"


def _format_age(minutes: int) -> str:
    return f"{minutes // 60} h {minutes % 60} min" if minutes >= 60 else f"{minutes} min"
