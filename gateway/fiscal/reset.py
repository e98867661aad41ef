"""`tapmesh fiscal reset`: replaces the API system of a register whose pending sales have expired.

Each step is idempotent, so running the command again completes an interrupted reset.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from gateway.fiscal.acknowledgements import build_reset_acknowledgement
from gateway.fiscal.client import RequestFailure
from gateway.fiscal.lookup import fetch_remote_records
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, ProcessedSale
from gateway.fiscal.protocol import source_key
from gateway.fiscal.records import RecordSource, RecordStep
from gateway.fiscal.sales_source import LedgerSale, LedgerSalesSource
from gateway.fiscal.service import ABANDONED_LOGS, load_abandoned_logs, load_client_factory
from gateway.fiscal.setup import Setup
from gateway.settlement.fiscal_marks import FiscalAckRegression, FiscalAckStore
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError, PeerError
from mesh.shell.system.runtime import SYSTEM_RUNTIME


class NoSuchRegister(LocalError):
    """The named register has no active system."""


@dataclass(frozen=True, slots=True)
class ResetResult:
    """The register's new system, and the sales that the accountant must declare."""

    system: FiscalSystem
    unsent: tuple[LedgerSale, ...]


async def reset_register(
    directory: Path, root: VenueRoot, outbox: FiscalOutbox, register: str, setup: Setup
) -> ResetResult:
    """Decommission the register's system and create its successor."""
    old = next(
        (system for system in outbox.systems() if system.register == register and not system.is_decommissioned), None
    )
    if old is None:
        names = ", ".join(system.register for system in outbox.systems() if not system.is_decommissioned) or "none"
        raise NoSuchRegister(f"{register!r} has no system. Registers with one: {names}. Nothing was changed")
    client = load_client_factory(outbox, directory).client()
    records = await fetch_remote_records(client)
    if isinstance(records, RequestFailure):
        raise PeerError(
            f"{records.message}. A reset needs the API: nothing was changed, and the register's sales are kept"
        )
    record_ids = {record.entry: record.record_id for record in records}
    ledger = LedgerSalesSource(directory, root, SYSTEM_RUNTIME.unix_ms)
    ledger.refresh()
    ledger.abandoned_logs = load_abandoned_logs(outbox)
    sales = _all_pending_sales(ledger, register, {sale.nonce: sale for sale in outbox.sales()})
    processed = [_as_processed(sale, old.id, record_ids) for sale in sales]
    await setup.decommission(client, old.id)
    location = outbox.fact(f"location of {register}") or ""
    new, _ = await setup.ensure_system(client, register, location, old.generation + 1)
    outbox.keep_fact(ABANDONED_LOGS, json.dumps(sorted(log_id.hex() for log_id in ledger.abandoned_logs)))
    outbox.replace_system(old, new, processed)
    acknowledgements, now_ms = FiscalAckStore(directory, root), SYSTEM_RUNTIME.unix_ms()
    old_sales = [sale for sale in outbox.sales() if sale.system == old.id]
    for last in {sale.serial: sale for sale in old_sales}.values():
        with suppress(FiscalAckRegression):  # A register restored from a backup reuses receipt numbers.
            acknowledgements.put(build_reset_acknowledgement(last, new.id, now_ms))
    return ResetResult(new, tuple(sale for sale, sent in zip(sales, processed, strict=True) if not sent.record))


def _all_pending_sales(ledger: LedgerSalesSource, register: str, sent: dict[bytes, ProcessedSale]) -> list[LedgerSale]:
    """Return every pending sale, abandoning any incomplete logs that block some of them."""
    pending = ledger.waiting(register, sent)
    while pending.missing - ledger.abandoned_logs:
        ledger.abandoned_logs |= pending.missing
        pending = ledger.waiting(register, sent)
    return list(pending.sales)


def _as_processed(sale: LedgerSale, system: str, record_ids: dict[str, str]) -> ProcessedSale:
    """Mark a sale as processed, with its record id if the API received it and only the response was lost."""
    record = record_ids.get(source_key(RecordSource(sale.entry.log_id, sale.entry.seq, RecordStep.TRANSACTION)), "")
    position = (sale.entry.log_id, sale.entry.seq, sale.body.number)
    return ProcessedSale(sale.body.nonce, sale.serial, *position, system, record, SYSTEM_RUNTIME.unix_ms())


def unsent_rows(unsent: tuple[LedgerSale, ...]) -> Iterator[tuple[int, int, int]]:
    """Yield each sale's receipt number, Unix time in milliseconds and gross amount in cents."""
    for sale in unsent:
        yield sale.body.number, sale.entry.time_ms, sum(line.gross_minor for line in sale.body.order.lines)
