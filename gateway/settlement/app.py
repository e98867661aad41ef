"""Assembles and runs a settlement service from its device directory."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

import trio

from gateway.settlement.backups import LedgerFileState, inspect_ledger_file, missing_wal_warning
from gateway.settlement.checkpoint import keep_checkpoint
from gateway.settlement.database import DATABASE_FILE
from gateway.settlement.fiscal_marks import FiscalAckStore
from gateway.settlement.server import listen, require_settlement, serve
from gateway.settlement.service import SettlementService, UploadSummary
from gateway.settlement.shop import ShopApi, ShopListener, read_shop_secrets
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.venue_ledger import VenueLedger
from mesh.shell.identity.keys import load_identity
from mesh.shell.system.lock import lock_directory


async def run_settlement(
    directory: Path,
    host: str,
    port: int,
    *,
    new_epoch: bool = False,
    on_upload: Callable[[UploadSummary], None] = lambda summary: None,
    report: Callable[[str], None] = lambda text: None,
    shop: ShopListener | None = None,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until cancelled, passing the bound port to `task_status`. `shop` enables the online shop API."""
    identity = load_identity(directory)
    require_settlement(identity)
    with lock_directory(directory):
        listeners = await listen(host, port)
        shop_secrets = [] if shop is None else read_shop_secrets(directory)
        shop_listeners = [] if shop is None else await shop.listen()
        path = directory / DATABASE_FILE
        if inspect_ledger_file(path) is LedgerFileState.WAL_MISSING:
            report(missing_wal_warning(path))
            new_epoch = True
        ledger = SqliteLedger(path, identity.root, new_epoch=new_epoch, progress=report)
        try:
            fiscal_acks = FiscalAckStore(directory, identity.root)
            service = SettlementService(
                ledger, identity.certificate, identity.signer, marks=fiscal_acks, on_upload=on_upload
            )
            async with trio.open_nursery() as nursery:
                nursery.start_soon(keep_checkpoint, directory, partial(service.read, VenueLedger.count_entries), report)
                if shop_listeners:
                    nursery.start_soon(trio.serve_listeners, ShopApi(service, shop_secrets).connection, shop_listeners)
                await nursery.start(partial(serve, service, identity, listeners, report=report))
                task_status.started(listeners[0].socket.getsockname()[1])
        finally:
            ledger.close()
