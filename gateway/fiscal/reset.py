"""`tapmesh fiscal reset`: a register whose sales waited for a day sells on with a new system.

Each step can be done again: a reset that broke off is finished by the same command.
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
from gateway.fiscal.records import RecordSource, RecordStep
from gateway.fiscal.requests import source_key
from gateway.fiscal.sales_source import LedgerSale, LedgerSalesSource
from gateway.fiscal.service import ABANDONED_LOGS, load_client_factory
from gateway.fiscal.setup import Setup
from gateway.settlement.fiscal_marks import FiscalAckRegression, FiscalAckStore
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError, PeerError
from mesh.shell.system.runtime import SYSTEM_RUNTIME


class NoSuchRegister(LocalError):
    """No system stands for a register of this name; nothing was changed."""


@dataclass(frozen=True, slots=True)
class ResetResult:
    """What became of a register: its new system, and the sales that the accountant has to declare."""

    system: FiscalSystem
    unsent: tuple[LedgerSale, ...]


async def reset_register(
    directory: Path, root: VenueRoot, outbox: FiscalOutbox, register: str, setup: Setup
) -> ResetResult:
    """Decommission the register's system, and put a new one in its place."""
    old = next((one for one in outbox.systems() if one.register == register and not one.is_decommissioned), None)
    if old is None:
        names = ", ".join(one.register for one in outbox.systems() if not one.is_decommissioned) or "none"
        raise NoSuchRegister(f"no system stands for {register!r}: there are {names}. Nothing was changed")
    client = load_client_factory(outbox, directory).client()
    held = await fetch_remote_records(client)
    if isinstance(held, RequestFailure):
        raise PeerError(
            f"{held.message}. A reset needs the API: nothing was changed, and the register's sales are kept"
        )
    theirs = {one.entry: one.record_id for one in held}
    ledger = LedgerSalesSource(directory, root, SYSTEM_RUNTIME.unix_ms)
    ledger.refresh()
    ledger.abandoned_logs = frozenset(bytes.fromhex(one) for one in json.loads(outbox.fact(ABANDONED_LOGS) or "[]"))
    sales = _all_pending_sales(ledger, register, {one.nonce: one for one in outbox.sales()})
    done = [_as_processed(one, old.id, theirs) for one in sales]
    await setup.decommission(client, old.id)
    location = outbox.fact(f"location of {register}") or ""
    new, _ = await setup.ensure_system(client, register, location, old.generation + 1)
    outbox.keep_fact(ABANDONED_LOGS, json.dumps(sorted(one.hex() for one in ledger.abandoned_logs)))
    outbox.replace_system(old, new, done)
    marks, now_ms = FiscalAckStore(directory, root), SYSTEM_RUNTIME.unix_ms()
    mine = [one for one in outbox.sales() if one.system == old.id]
    for last in {one.serial: one for one in mine}.values():
        with suppress(FiscalAckRegression):  # A register that was restored from a backup counts receipts again.
            marks.put(build_reset_acknowledgement(last, new.id, now_ms))
    return ResetResult(new, tuple(sale for sale, sent in zip(sales, done, strict=True) if not sent.record))


def _all_pending_sales(ledger: LedgerSalesSource, register: str, sent: dict[bytes, ProcessedSale]) -> list[LedgerSale]:
    """Also those behind what is missing: nobody waits for that any more."""
    found = ledger.waiting(register, sent)
    while found.missing - ledger.abandoned_logs:
        ledger.abandoned_logs |= found.missing
        found = ledger.waiting(register, sent)
    return list(found.sales)


def _as_processed(sale: LedgerSale, system: str, theirs: dict[str, str]) -> ProcessedSale:
    """With the id of its record where only the answer was lost."""
    record = theirs.get(source_key(RecordSource(sale.entry.log_id, sale.entry.seq, RecordStep.TRANSACTION)), "")
    place = (sale.entry.log_id, sale.entry.seq, sale.body.number)
    return ProcessedSale(sale.body.nonce, sale.serial, *place, system, record, SYSTEM_RUNTIME.unix_ms())


def unsent_rows(left: tuple[LedgerSale, ...]) -> Iterator[tuple[int, int, int]]:
    """A row for each sale: receipt, time, amount in cents."""
    for one in left:
        yield one.body.number, one.entry.time_ms, sum(line.gross_minor for line in one.body.order.lines)
