"""All upstreams of a device at once: settlement services are sent its logs, backends are told what taps are worth.

Each has a task of its own, so one that is down holds up no other. What a backend needs besides is done once for all of
them: the device's own books (`gateway.backends.local_ledger`).
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Final, TypeAlias

import trio

from gateway.backends.delivery import EVENTS_INITIAL, EVENTS_MAX, DeliveryPolicy
from gateway.backends.ledger_updater import LedgerUpdater, open_ledger_updater
from gateway.backends.local_ledger import LOCAL_LEDGER_FILE
from gateway.backends.postgres import PostgresBackend
from gateway.backends.webhook import WebhookBackend
from gateway.backends.worker import Backend, BackendNotice, BackendUnavailable, BackendWarning, DeliveryWorker
from gateway.forward import LocalHead
from gateway.forwarding.backend_only import BACKEND_ONLY_PROBLEM, BACKEND_ONLY_REMEDY, is_backend_only
from gateway.forwarding.sender import Sender, SenderNotice
from gateway.forwarding.settlement import DeviceLogs, open_sender
from gateway.upstreams.addresses import AnyAddress, BackendAddress, WebAddress
from gateway.upstreams.settlement import SettlementAddress
from mesh.core.kinds import SELLING, Lane
from mesh.errors import StorageError, TapmeshError
from mesh.shell.devices.device import Device
from mesh.shell.devices.rules_version import announce_rules_version
from mesh.shell.system.alerts import Alert

LEDGER_REOPEN_S: Final = 60.0
"""After an error of the disk the books for backends are opened again."""
UpstreamNotice: TypeAlias = SenderNotice | BackendNotice
Notify: TypeAlias = Callable[[AnyAddress, UpstreamNotice], None]


@dataclass(frozen=True, slots=True)
class UpstreamStatus:
    """One upstream. `remaining` are entries for a settlement service, and undelivered taps for a backend."""

    upstream: str
    reached: bool
    remaining: int
    refused: tuple[str, ...]
    """Logs that a settlement service refuses, each with its reason; taps that a backend refuses."""
    trouble: str
    """Why it is not reached, for people."""

    def __str__(self) -> str:
        refused = f", {len(self.refused)} refused" if self.refused else ""
        return f"{self.upstream} {'reached' if self.reached else 'not reached'}, {self.remaining} to go{refused}"


class UpstreamManager:
    """What is under way; made by :func:`open_upstreams`."""

    def __init__(self, device: Device, backends: Sequence[BackendAddress], notify: Notify) -> None:
        self._device = device
        self._backends = backends
        self._notify = notify
        self._trouble = "the books for backends are being opened"
        self.senders: dict[SettlementAddress, Sender] = {}
        self.workers: dict[BackendAddress, DeliveryWorker] = {}
        """Empty while the books are not open."""
        self.ledger_sender: Sender | None = None
        """Takes the device's logs into its own books."""

    async def resend(self) -> None:
        """Everything again, to everybody."""
        for sender in self.senders.values():
            sender.resend()
        with suppress(StorageError):  # :meth:`run_backends` says it
            for teller in self.workers.values():
                await teller.resend()

    async def statuses(self) -> list[UpstreamStatus]:
        """Of every upstream, settlement services first."""
        found = []
        for service, sender in self.senders.items():
            refused = tuple(f"{log_id.hex()}: {reason}" for log_id, reason in sender.refused().items())
            found.append(UpstreamStatus(str(service), sender.reached, sender.remaining(), refused, sender.trouble))
        return [*found, *[await self._backend_status(backend) for backend in self._backends]]

    async def _backend_status(self, backend: BackendAddress) -> UpstreamStatus:
        teller, booking = self.workers.get(backend), self.ledger_sender
        if teller is not None and booking is not None:
            with suppress(StorageError):
                # Unposted control entries count too: a revocation changes what taps are worth.
                remaining = max(booking.remaining(), await teller.undelivered())
                refused = tuple(await teller.dead_letter_ids())
                return UpstreamStatus(str(backend), teller.reached, remaining, refused, teller.last_error)
        # Without the books, no money entry is known to be delivered.
        remaining = sum(one.head.seq for one in self._money_heads())
        return UpstreamStatus(str(backend), reached=False, remaining=remaining, refused=(), trouble=self._trouble)

    def alerts(self) -> Iterator[Alert]:
        """Yield the backends' warnings for `status` and `doctor`."""
        for address, teller in self.workers.items():
            if teller.warning:
                yield Alert("backend", f"{address}: {teller.warning}")
            if teller.dead_letter_count:
                text = f"{address} does not accept {teller.dead_letter_count:,} of the taps; they are kept and retried"
                yield Alert("dead_letters", text, "'tapmesh gateway dead-letters' lists them with the errors")

    def _money_heads(self) -> list[LocalHead]:
        logs = DeviceLogs(self._device)
        return [head for head in logs.heads() if logs.lane(head.log_id) is Lane.MONEY]

    async def run_backends(self) -> None:
        """Tell backends for ever. Where this device's disk fails the books wait; whatever else it does goes on."""
        while True:
            try:
                await self._run_workers()
            except* TapmeshError as errors:
                self._trouble = (
                    f"the books for backends cannot be used, and are opened again soon: {_first_leaf(errors)}"
                )
                for address in self._backends:
                    self._notify(address, BackendUnavailable(self._trouble))
            await trio.sleep(LEDGER_REOPEN_S)

    async def _run_workers(self) -> None:
        device, give_way = self._device, self._device.precedence.yield_to_tap
        path, in_thread = device.identity.directory / LOCAL_LEDGER_FILE, device.surroundings.in_thread
        async with open_ledger_updater(path, device.root, give_way, in_thread, self._money_heads) as keeper:
            booking = Sender(DeviceLogs(device), keeper, device.root, Random(), lambda notice: None)
            tellers = {address: self._create_worker(address, keeper) for address in self._backends}
            self.ledger_sender, self.workers = booking, tellers
            try:
                async with trio.open_nursery() as nursery:
                    for work in (booking.run, keeper.verify_signatures, *(teller.run for teller in tellers.values())):
                        nursery.start_soon(work)
            finally:
                self.ledger_sender, self.workers = None, {}

    def _create_worker(self, address: BackendAddress, keeper: LedgerUpdater) -> DeliveryWorker:
        backend: Backend = (
            WebhookBackend(address, self._device.identity.directory)
            if isinstance(address, WebAddress)
            else PostgresBackend(address)
        )
        # A device that sells makes small batches: a tap waits while one is made. Randomness only decides on jitter.
        sells = bool(self._device.certificate.roles & SELLING)
        delivery = DeliveryPolicy(Random(), time.time, EVENTS_INITIAL if sells else EVENTS_MAX)
        return DeliveryWorker(address.key, backend, keeper, delivery, partial(self._notify, address))


class _RulesVersionCollector:
    """Says in the mesh which rules of money all settlement services of this device know."""

    def __init__(self, device: Device, services: int) -> None:
        self._device = device
        self._services = services
        self._known: dict[SettlementAddress, int] = {}

    async def record(self, service: SettlementAddress, rules: int) -> None:
        self._known[service] = rules
        if len(self._known) == self._services:
            await announce_rules_version(self._device, min(self._known.values()))


def _first_leaf(errors: BaseExceptionGroup[TapmeshError]) -> BaseException:
    error: BaseException = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


@asynccontextmanager
async def open_upstreams(
    device: Device, addresses: Sequence[AnyAddress], notify: Notify
) -> AsyncIterator[UpstreamManager]:
    """Forward to all of these for as long as the block lasts; `notify` is told of each what happens."""
    services = [address for address in addresses if isinstance(address, SettlementAddress)]
    backends = [address for address in addresses if not isinstance(address, SettlementAddress)]
    upstreams, rules = UpstreamManager(device, backends, notify), _RulesVersionCollector(device, len(services))
    async with trio.open_nursery() as nursery, AsyncExitStack() as stack:
        for service in services:
            forwarded = open_sender(device, service, partial(notify, service), partial(rules.record, service))
            upstreams.senders[service] = await stack.enter_async_context(forwarded)
        if backends:
            nursery.start_soon(upstreams.run_backends)
            device.alerts.add_source(upstreams.alerts)
        if is_backend_only(addresses):
            notify(addresses[0], BackendWarning(f"{BACKEND_ONLY_PROBLEM}. To do: {BACKEND_ONLY_REMEDY}"))
        device.upstreams = upstreams.statuses
        yield upstreams
        nursery.cancel_scope.cancel()
