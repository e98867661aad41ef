"""Runs all upstreams of a device. Settlement services receive its logs; backends receive events for taps and sales.

Each upstream has its own task, so an outage of one does not delay the others. All backends share one local ledger
(`gateway.backends.local_ledger`).
"""

import time
from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import suppress
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Final

import trio

from gateway.backends.delivery import EVENTS_INITIAL, EVENTS_MAX, DeliveryPolicy
from gateway.backends.identity import identify_backend
from gateway.backends.notices import BackendNotice, BackendUnavailable
from gateway.backends.retry_request import take_retry_request
from gateway.forwarding.sender import Sender, SenderNotice
from gateway.forwarding.settlement import DeviceLogs
from gateway.forwarding.uplink import Uplink
from gateway.upstreams.addresses import AnyAddress, BackendAddress
from gateway.upstreams.settlement import SettlementAddress
from mesh.core.kinds import SELLING
from mesh.errors import StorageError, TapmeshError
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.entries.backend import BackendAction, BackendProgress, BackendRequest, Condition
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.running.device import Device
from mesh.payments.running.upstreams import UpstreamHealth
from mesh.shell.system.alerts import Alert
from mesh.shell.system.runtime import first_error
from mesh.values import replace

if TYPE_CHECKING:  # These are imported with the first backend, because most readers have none.
    from gateway.backends.endpoint import BackendEndpoint
    from gateway.backends.ledger_updater import LedgerUpdater
    from gateway.backends.worker import DeliveryWorker

LEDGER_REOPEN_S: Final = 60.0
"""The delay before the local ledger is reopened after a storage error."""
type UpstreamNotice = SenderNotice | BackendNotice
type Notify = Callable[[AnyAddress, UpstreamNotice], None]
_OPENING: Final = "the local ledger for backends is being opened"


class UpstreamManager:
    """The running upstreams of a device. `notify` receives every notice of the backends."""

    def __init__(self, device: Device, uplink: Uplink, backends: Sequence[BackendAddress], notify: Notify) -> None:
        self._device, self.uplink = device, uplink
        self._backends = backends
        self._notify = notify
        self._ledger_error = ""
        self.endpoints: dict[BackendAddress, BackendEndpoint] = {}
        """Empty while the local ledger is closed."""
        self._ledger_senders: dict[BackendAddress, Sender] = {}
        """They copy the device's logs into each backend's local ledger."""

    @property
    def workers(self) -> list[DeliveryWorker]:
        return [worker for endpoint in self.endpoints.values() for worker in endpoint.workers]

    @property
    def addresses(self) -> list[AnyAddress]:
        """The upstreams that are not on standby, in the order of :meth:`statuses`."""
        return [*self.uplink.addresses, *self._backends]

    def count_delivered(self, address: AnyAddress) -> int:
        """Count the entries or events delivered. A backend's count restarts when the local ledger is reopened."""
        if isinstance(address, SettlementAddress):
            return self.uplink.senders[address].counters.sent
        return sum(worker.delivered_count for worker in self._workers_of(address))

    def count_dead_letters(self, address: BackendAddress) -> int:
        """Count a backend's dead letters as of its last delivery round, without reading the disk."""
        return sum(worker.dead_letter_count for worker in self._workers_of(address))

    def _workers_of(self, address: BackendAddress) -> list[DeliveryWorker]:
        return self.endpoints[address].workers if address in self.endpoints else []

    async def resend(self) -> None:
        """Resend everything to every upstream."""
        await self.uplink.resend()
        with suppress(StorageError):  # Reported by `run_backends`.
            for worker in self.workers:
                await worker.resend()

    async def statuses(self, *, list_dead_letters: bool = True) -> list[UpstreamHealth]:
        """Return the status of every upstream, settlement services first."""
        services = self.uplink.statuses()
        return [*services, *[await self._backend_status(backend, list_dead_letters) for backend in self._backends]]

    async def _backend_status(self, backend: BackendAddress, list_dead_letters: bool) -> UpstreamHealth:
        endpoint, ledger_sender = self.endpoints.get(backend), self._ledger_senders.get(backend)
        if endpoint is not None and ledger_sender is not None:
            with suppress(StorageError):
                # Unposted control entries count too: a revocation changes posted amounts.
                remaining = max(ledger_sender.remaining(), await endpoint.undelivered())
                refused = tuple(await endpoint.dead_letter_ids()) if list_dead_letters else ()
                error = endpoint.last_error
                return UpstreamHealth(str(backend), not error, remaining, refused, error)
        # Without the local ledger, no money entry is known to be delivered.
        remaining = sum(branch.head.seq for branch in DeviceLogs(self._device).money_heads())
        trouble = self._ledger_error or _OPENING
        return UpstreamHealth(str(backend), reached=False, remaining=remaining, refused=(), trouble=trouble)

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
        """Yield the backends' faults."""
        for address in self._backends:
            name = identify_backend(address).name
            workers = self._workers_of(address)
            if any(worker.is_down for worker in workers) or (not workers and self._ledger_error):
                yield Fault(FaultCode.BACKEND_DOWN, 0, name)
            if any(worker.warning for worker in workers):
                yield Fault(FaultCode.BACKEND_WARNING, 0, name)
            if count := self.count_dead_letters(address):
                yield Fault(FaultCode.DEAD_LETTERS, count, name)

    async def read_progress(self, log_tags: Container[bytes]) -> list[BackendProgress]:
        """Return the progress of each backend in these logs, unless its local ledger is being opened."""
        found = {}
        for address in self._backends:
            unknown = identify_backend(address)
            if address in self.endpoints:
                with suppress(StorageError):  # Reported by `run_backends`.
                    found[unknown.backend] = await self.endpoints[address].read_progress(unknown, log_tags)
            elif self._ledger_error:
                found[unknown.backend] = replace(unknown, conditions=Condition.DOWN, failure="gateway storage")
        return list(found.values())

    async def serve_retries(self) -> None:
        """Retry at once whenever a manager or a command on this device asks for it, until cancelled."""
        device = self._device
        served: set[BackendRequest] = set()
        while True:
            await device.precedence.yield_to_tap()
            is_for_all = await device.surroundings.in_thread(partial(take_retry_request, device.identity.directory))
            with device.views.changing:
                requests = device.views.backends.requested(BackendAction.RETRY)
            wanted = {request.backend for request in requests - served}
            served = requests
            for address, endpoint in self.endpoints.items():
                if is_for_all or identify_backend(address).backend in wanted:
                    for worker in endpoint.workers:
                        worker.retry_now()
            await trio.sleep(UPSTREAM_POLL_S)

    async def run_backends(self) -> None:
        """Deliver to backends until cancelled. A storage error pauses delivery without stopping the device."""
        from gateway.backends.local_ledger import ACCOUNTS_LEDGER_FILE, LOCAL_LEDGER_FILE  # noqa: PLC0415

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
        from gateway.backends.ledger_updater import open_ledger_updater  # noqa: PLC0415

        device, yield_to_tap = self._device, self._device.precedence.yield_to_tap
        path, in_thread = device.identity.directory / file, device.surroundings.in_thread
        logs = DeviceLogs(device)
        async with open_ledger_updater(path, device.root, yield_to_tap, in_thread, logs.money_heads) as updater:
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
        from gateway.backends.endpoint import BackendEndpoint  # noqa: PLC0415

        # Selling devices keep batches small, because a tap waits while one is built. The rng is only for jitter.
        sells = bool(self._device.certificate.roles & SELLING)
        policy = partial(DeliveryPolicy, Random(), time.time, EVENTS_INITIAL if sells else EVENTS_MAX)
        return BackendEndpoint(
            address, self._device.identity.directory, updater, policy, partial(self._notify, address)
        )
