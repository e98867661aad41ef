"""Delivery to one backend address: a worker for its taps and, if the address asks for them, one for its sales.

The two have separate queues, so a backend that cannot store sales still receives taps. They take turns, one request at
a time, because a simple receiver serves only one connection.
"""

from collections.abc import Callable, Container
from functools import partial
from pathlib import Path

import trio

from gateway.backends.delivered import read_progress
from gateway.backends.delivery import DeliveryPolicy
from gateway.backends.ledger_updater import LedgerUpdater
from gateway.backends.notices import BackendNotice, BackendUnavailable
from gateway.backends.postgres import PostgresBackend
from gateway.backends.postgres_tables import SALES, TAPS
from gateway.backends.webhook import WebhookBackend
from gateway.backends.worker import Backend, DeliveryWorker, SharedEndpoint
from gateway.upstreams.addresses import BackendAddress, WebAddress, sales_key
from mesh.payments.entries.backend import BackendProgress, Condition
from mesh.values import replace


class BackendEndpoint:
    """The workers of one address, and their combined status. `directory` is the device directory."""

    def __init__(
        self,
        address: BackendAddress,
        directory: Path,
        updater: LedgerUpdater,
        create_policy: Callable[[], DeliveryPolicy],
        notify: Callable[[BackendNotice], None],
    ) -> None:
        self._notify = notify
        tables = {address.key: TAPS} | ({sales_key(address.key): SALES} if address.wants_sales else {})
        self._updater = updater
        self._keys = tuple(tables)
        backends: dict[str, Backend]
        if isinstance(address, WebAddress):
            backends = dict.fromkeys(tables, WebhookBackend(address, directory))
        else:
            backends = {key: PostgresBackend(address, table) for key, table in tables.items()}
        shared = SharedEndpoint(self._keys, trio.Lock())
        self.workers = [
            DeliveryWorker(key, backend, updater, create_policy(), partial(self._report, index), shared)
            for index, (key, backend) in enumerate(backends.items())
        ]
        """The worker for taps comes first."""

    @property
    def last_error(self) -> str:
        """Empty while the backend accepts everything that it asked for, apart from dead letters."""
        return next((worker.last_error for worker in self.workers if worker.last_error), "")

    async def undelivered(self) -> int:
        return await self.workers[0].undelivered()

    async def dead_letter_ids(self) -> list[str]:
        return [name for worker in self.workers for name in await worker.dead_letter_ids()]

    async def read_progress(self, backend: BackendProgress, log_tags: Container[bytes]) -> BackendProgress:
        """Fill in the progress of `backend` in these logs."""
        failure = next((worker.failure for worker in self.workers if worker.failure), "")
        conditions = Condition.DOWN if any(worker.is_down for worker in self.workers) else 0
        known = replace(backend, failure=failure, conditions=conditions)
        return await self._updater.use(partial(read_progress, self._keys, log_tags, known))

    def _report(self, index: int, notice: BackendNotice) -> None:
        """Pass a notice on, unless the other worker has reported the same outage."""
        errors = [worker.last_error for other, worker in enumerate(self.workers) if other != index]
        if not (isinstance(notice, BackendUnavailable) and notice.message in errors):
            self._notify(notice)
