"""Runs all upstreams of a device. Settlement services receive its logs; backends receive events for taps and sales.

Each upstream has its own task, so an outage of one does not delay the others. All backends share one local ledger
(`gateway.backends.local_ledger`).
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Final, TypeAlias

import trio

from gateway.backends.delivery import EVENTS_INITIAL, EVENTS_MAX, DeliveryPolicy
from gateway.backends.endpoint import BackendEndpoint
from gateway.backends.ledger_updater import LedgerUpdater, open_ledger_updater
from gateway.backends.local_ledger import ACCOUNTS_LEDGER_FILE, LOCAL_LEDGER_FILE
from gateway.backends.notices import BackendNotice, BackendUnavailable
from gateway.backends.worker import DeliveryWorker
from gateway.forward import LocalHead
from gateway.forwarding.replicator import Replicator
from gateway.forwarding.sender import Sender, SenderNotice
from gateway.forwarding.settlement import DeviceLogs, open_sender
from gateway.upstreams.addresses import AnyAddress, BackendAddress, WebAddress
from gateway.upstreams.settlement import SettlementAddress, SettlementClient
from mesh.core.kinds import SELLING, Lane
from mesh.errors import StorageError, TapmeshError
from mesh.payments.entries.health import Fault, FaultCode, to_health_text
from mesh.payments.running.device import Device
from mesh.payments.running.rules_version import announce_rules_version
from mesh.shell.system.alerts import Alert
from mesh.shell.system.runtime import first_error

LEDGER_REOPEN_S: Final = 60.0
"""The delay before the local ledger is reopened after a storage error."""
UpstreamNotice: TypeAlias = SenderNotice | BackendNotice
Notify: TypeAlias = Callable[[AnyAddress, UpstreamNotice], None]
_OPENING: Final = "the local ledger for backends is being opened"


@dataclass(frozen=True, slots=True)
class UpstreamStatus:
    """An upstream's JSON status. `remaining` counts entries for a settlement service and events for a backend."""

    upstream: str
    reached: bool
    remaining: int
    refused: tuple[str, ...]
    """A settlement service's refused logs with their reasons, or the ids of a backend's dead letters."""
    trouble: str
    """The last error message; empty while the upstream is reachable."""
    to_download: int | None = None
    """The entries that are still to come from a settlement service. None if unknown, or if it serves none."""
    omitted: int = 0
    """The entries of other sites that the `metered` setting leaves out."""

    def __str__(self) -> str:
        refused = f", {len(self.refused)} rejected" if self.refused else ""
        return f"{self.upstream} {'connected' if self.reached else 'not connected'}, {self.remaining} pending{refused}"


def describe_service(name: str, sender: Replicator) -> UpstreamStatus:
    refused = tuple(f"{log_id.hex()}: {reason}" for log_id, reason in sender.refused().items())
    downloader = sender.downloader
    to_download = None if downloader.page is None else downloader.planner.remaining(background=False)
    return UpstreamStatus(
        name, sender.reached, sender.remaining(), refused, sender.last_error, to_download, downloader.count_omitted()
    )


class UpstreamManager:
    """The running upstreams of a device, created by :func:`open_upstreams`."""

    def __init__(
        self,
        device: Device,
        backends: Sequence[BackendAddress],
        notify: Notify,
        nursery: trio.Nursery,
        *,
        metered: bool = False,
    ) -> None:
        self._metered = metered
        self._device = device
        self._nursery = nursery
        self._services: dict[SettlementAddress, trio.CancelScope] = {}
        self._rules_versions: dict[SettlementAddress, int] = {}
        self._backends = backends
        self._notify = notify
        self._ledger_error = ""
        self.senders: dict[SettlementAddress, Replicator] = {}
        self.endpoints: dict[BackendAddress, BackendEndpoint] = {}
        """Empty while the local ledger is closed."""
        self._ledger_senders: dict[BackendAddress, Sender] = {}
        """They copy the device's logs into each backend's local ledger."""

    @property
    def workers(self) -> list[DeliveryWorker]:
        return [worker for endpoint in self.endpoints.values() for worker in endpoint.workers]

    @property
    def addresses(self) -> list[AnyAddress]:
        """The upstreams, in the order of :meth:`statuses`."""
        return [*self.senders, *self._backends]

    async def set_services(self, services: Sequence[SettlementAddress]) -> None:
        """Forward to exactly these settlement services from now on."""
        added = {service: trio.CancelScope() for service in services if service not in self._services}
        self._services |= added
        with trio.CancelScope(shield=True):  # Every service must get its sender.
            for service, scope in added.items():
                await self._nursery.start(self._run_sender, service, scope)
        for service in self._services.keys() - set(services):
            self._services.pop(service).cancel()
            self._rules_versions.pop(service, None)
            del self.senders[service]

    async def _run_sender(
        self, service: SettlementAddress, scope: trio.CancelScope, *, task_status: trio.TaskStatus[None]
    ) -> None:
        notify, on_rules_version = partial(self._notify, service), partial(self._record_rules_version, service)
        with scope:
            async with open_sender(self._device, service, notify, on_rules_version, metered=self._metered) as sender:
                self.senders[service] = sender
                task_status.started()
                await trio.sleep_forever()

    async def _record_rules_version(self, service: SettlementAddress, rules: int) -> None:
        """Announce the newest accounting rules version that all of this device's settlement services support."""
        self._rules_versions[service] = rules
        if self._rules_versions.keys() == self._services.keys():
            await announce_rules_version(self._device, min(self._rules_versions.values()))

    def serial_at(self, service: SettlementAddress) -> int | None:
        """Return the serial of the service that last responded at this address."""
        client = self.senders[service].upstream
        return client.peer.serial if isinstance(client, SettlementClient) and client.peer is not None else None

    def count_delivered(self, address: AnyAddress) -> int:
        """Count the entries or events delivered. A backend's count restarts when the local ledger is reopened."""
        if isinstance(address, SettlementAddress):
            return self.senders[address].counters.sent
        return sum(worker.delivered_count for worker in self._workers_of(address))

    def count_dead_letters(self, address: BackendAddress) -> int:
        """Count a backend's dead letters as of its last delivery round, without reading the disk."""
        return sum(worker.dead_letter_count for worker in self._workers_of(address))

    def _workers_of(self, address: BackendAddress) -> list[DeliveryWorker]:
        return self.endpoints[address].workers if address in self.endpoints else []

    async def resend(self) -> None:
        """Resend everything to every upstream."""
        for sender in self.senders.values():
            sender.resend()
        with suppress(StorageError):  # Reported by `run_backends`.
            for worker in self.workers:
                await worker.resend()

    async def statuses(self, *, list_dead_letters: bool = True) -> list[UpstreamStatus]:
        """Return the status of every upstream, settlement services first."""
        services = [describe_service(str(service), sender) for service, sender in self.senders.items()]
        return [*services, *[await self._backend_status(backend, list_dead_letters) for backend in self._backends]]

    async def _backend_status(self, backend: BackendAddress, list_dead_letters: bool) -> UpstreamStatus:
        endpoint, ledger_sender = self.endpoints.get(backend), self._ledger_senders.get(backend)
        if endpoint is not None and ledger_sender is not None:
            with suppress(StorageError):
                # Unposted control entries count too: a revocation changes posted amounts.
                remaining = max(ledger_sender.remaining(), await endpoint.undelivered())
                refused = tuple(await endpoint.dead_letter_ids()) if list_dead_letters else ()
                error = endpoint.last_error
                return UpstreamStatus(str(backend), not error, remaining, refused, error)
        # Without the local ledger, no money entry is known to be delivered.
        remaining = sum(branch.head.seq for branch in self.money_heads())
        trouble = self._ledger_error or _OPENING
        return UpstreamStatus(str(backend), reached=False, remaining=remaining, refused=(), trouble=trouble)

    def alerts(self) -> Iterator[Alert]:
        """Yield the backends' warnings for `status` and `doctor`."""
        for address, endpoint in self.endpoints.items():
            if warning := next((worker.warning for worker in endpoint.workers if worker.warning), ""):
                yield Alert("backend", f"{address}: {warning}")
            if count := self.count_dead_letters(address):
                events = "taps and sales" if address.wants_sales else "taps"
                text = f"{address} does not accept {count:,} of the {events}; they are kept and retried"
                yield Alert("dead_letters", text, "'tapmesh gateway dead-letters' lists them with the errors")

    def faults(self) -> Iterator[Fault]:
        """Yield the backends' faults. Every device gets them, so they name only the host: a path may be a secret."""
        for address in self._backends:
            name = to_health_text(address.authority) if isinstance(address, WebAddress) else "PostgreSQL"
            workers = self._workers_of(address)
            if any(worker.is_down for worker in workers) or (not workers and self._ledger_error):
                yield Fault(FaultCode.BACKEND_DOWN, 0, name)
            if any(worker.warning for worker in workers):
                yield Fault(FaultCode.BACKEND_WARNING, 0, name)
            if count := self.count_dead_letters(address):
                yield Fault(FaultCode.DEAD_LETTERS, count, name)

    def money_heads(self) -> list[LocalHead]:
        logs = DeviceLogs(self._device)
        return [head for head in logs.heads() if logs.lane(head.log_id) is Lane.MONEY]

    async def run_backends(self) -> None:
        """Deliver to backends until cancelled. A storage error pauses delivery without stopping the device."""
        while True:
            try:
                async with trio.open_nursery() as nursery:
                    for wants_accounts, file in ((False, LOCAL_LEDGER_FILE), (True, ACCOUNTS_LEDGER_FILE)):
                        if backends := [one for one in self._backends if one.wants_accounts == wants_accounts]:
                            nursery.start_soon(self._run_workers, file, backends)
            except* TapmeshError as errors:
                self._ledger_error = f"the local ledger for backends failed and will be reopened: {first_error(errors)}"
                for address in self._backends:
                    self._notify(address, BackendUnavailable(self._ledger_error))
            await trio.sleep(LEDGER_REOPEN_S)

    async def _run_workers(self, file: str, backends: Sequence[BackendAddress]) -> None:
        device, yield_to_tap = self._device, self._device.precedence.yield_to_tap
        path, in_thread = device.identity.directory / file, device.surroundings.in_thread
        async with open_ledger_updater(path, device.root, yield_to_tap, in_thread, self.money_heads) as updater:
            logs = DeviceLogs(device)
            ledger_sender = Sender(logs, updater, device.root, Random(), lambda notice: None)
            ledger_sender.is_acknowledgement_log = logs.is_acknowledgement_log
            self.endpoints |= {address: self._create_endpoint(address, updater) for address in backends}
            self._ledger_senders |= dict.fromkeys(backends, ledger_sender)
            try:
                async with trio.open_nursery() as nursery:
                    for task in (
                        ledger_sender.run,
                        updater.verify_signatures,
                        *(worker.run for address in backends for worker in self._workers_of(address)),
                    ):
                        nursery.start_soon(task)
                    if any(address.wants_sales for address in backends):
                        nursery.start_soon(updater.queue_sales)
            finally:
                self._ledger_senders, self.endpoints = {}, {}

    def _create_endpoint(self, address: BackendAddress, updater: LedgerUpdater) -> BackendEndpoint:
        # Selling devices keep batches small, because a tap waits while one is built. The rng is only for jitter.
        sells = bool(self._device.certificate.roles & SELLING)
        policy = partial(DeliveryPolicy, Random(), time.time, EVENTS_INITIAL if sells else EVENTS_MAX)
        return BackendEndpoint(
            address, self._device.identity.directory, updater, policy, partial(self._notify, address)
        )


@asynccontextmanager
async def open_upstreams(
    device: Device, addresses: Sequence[AnyAddress], notify: Notify, *, metered: bool = False
) -> AsyncIterator[UpstreamManager]:
    """Forward to `addresses` for the duration of the block, passing every notice to `notify`."""
    services = [address for address in addresses if isinstance(address, SettlementAddress)]
    backends = [address for address in addresses if not isinstance(address, SettlementAddress)]
    async with trio.open_nursery() as nursery:
        upstreams = UpstreamManager(device, backends, notify, nursery, metered=metered)
        await upstreams.set_services(services)
        if backends:
            nursery.start_soon(upstreams.run_backends)
            device.alerts.add_source(upstreams.alerts)
            device.faults.add_source(upstreams.faults)
        device.upstreams = upstreams.statuses
        yield upstreams
        nursery.cancel_scope.cancel()
