"""`tapmesh fiscal reset`: replaces the API system of a register whose pending sales have expired.

Each step is idempotent, so running the command again completes an interrupted reset.
"""

from contextlib import closing
from pathlib import Path

from gateway.fiscal.acknowledgements import build_reset_acknowledgement
from gateway.fiscal.exclusion import adopt_resets
from gateway.fiscal.lookup import fetch_history
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, ProcessedSale
from gateway.fiscal.pending import Worker
from gateway.fiscal.records import RecordSource, RecordStep
from gateway.fiscal.resources import ApiError, list_resources
from gateway.fiscal.sales_source import LedgerSale, LedgerSalesSource
from gateway.fiscal.service import ABANDONED_LOGS, load_client_factory, open_sales
from gateway.fiscal.setup import Setup
from gateway.fiscal.state import Chain
from gateway.fiscal.takeover import find_processed
from gateway.settlement.fiscal_marks import FiscalAckStore
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from mesh.values import replace


async def reset_register(
    directory: Path, root: VenueRoot, outbox: FiscalOutbox, register: str, setup: Setup
) -> tuple[FiscalSystem, list[LedgerSale]]:
    """Decommission the register's system and create its successor. Return that, and what was left unsent."""
    _active_system(outbox, register)
    client, worker = load_client_factory(outbox, directory).client(), Worker()
    with closing(FiscalAckStore(directory, root)) as acks:
        newest_acks = await worker.run(acks.newest)
    try:
        systems = await list_resources(client, "systems")
        adopt_resets(outbox, systems)
        old = _active_system(outbox, register)
        history = await fetch_history(client, old.id, systems, newest_acks.values())
    except ApiError as error:
        raise ApiError(f"{error}. A reset needs the API: nothing was changed, and the sales are kept") from error
    (ledger, sent), now_ms = open_sales(outbox, directory, root), SYSTEM_RUNTIME.unix_ms()
    with closing(ledger):
        pending = await worker.run(_all_pending_sales, ledger, register, sent)
    found = {sale.nonce: sale for sale in find_processed(pending, sent, Chain(old.id), history, register, now_ms)}
    processed = [found.get(sale.body.nonce) or sale.processed(old.id, "", now_ms) for sale in pending]
    await setup.decommission(client, old.id)
    location = outbox.fact(f"location of {register}") or ""
    new = await setup.ensure_system(client, register, location, old.generation + 1)
    # The new system's first event names the last sale here, which tells a later takeover what was left.
    last = (
        RecordSource(pending[-1].entry.log_id, pending[-1].entry.seq, RecordStep.EVENT) if pending else old.chain.last
    )
    new = replace(new, chain=Chain(new.id, last=last))
    outbox.write_set(ABANDONED_LOGS, (log_id.hex() for log_id in ledger.abandoned_logs))
    outbox.replace_system(old, new, processed)
    old_sales = [sale for sale in (*sent.values(), *processed) if sale.system == old.id and not sale.copy]
    newest = {sale.serial: sale for sale in sorted(old_sales, key=lambda sale: sale.receipt)}
    with closing(FiscalAckStore(directory, root)) as acks:
        await worker.run(acks.put_all, [build_reset_acknowledgement(sale, new.id, now_ms) for sale in newest.values()])
    return new, [sale for sale in pending if sale.body.nonce not in found]


def _active_system(outbox: FiscalOutbox, register: str) -> FiscalSystem:
    active = {system.register: system for system in outbox.active_systems()}
    if register not in active:
        names = ", ".join(active) or "none"
        raise LocalError(f"{register!r} has no system. Registers with one: {names}. Nothing was changed")
    return active[register]


def _all_pending_sales(ledger: LedgerSalesSource, register: str, sent: dict[bytes, ProcessedSale]) -> list[LedgerSale]:
    """Return every pending sale, abandoning any incomplete logs that block some of them."""
    ledger.refresh()
    pending = ledger.waiting(register, sent)
    while pending.missing - ledger.abandoned_logs:
        ledger.abandoned_logs |= pending.missing
        pending = ledger.waiting(register, sent)
    return list(pending.sales)
