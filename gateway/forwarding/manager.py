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

from gateway.backends.delivery import EVENTS_FIRST, EVENTS_MAX, Delivery
from gateway.backends.ledger_updater import Keeper, keeping
from gateway.backends.local_ledger import BOOKS_FILE
from gateway.backends.postgres import PostgresTable
from gateway.backends.webhook import Webhook
from gateway.backends.worker import Backend, BackendNotice, BackendWarning, Teller, Waiting
from gateway.forward import LocalHead
from gateway.forwarding.backend_only import PROBLEM, REMEDY, is_backend_only
from gateway.forwarding.sender import Sender, SenderNotice
from gateway.forwarding.settlement import DeviceLogs, forwarding
from gateway.upstreams.addresses import AnyAddress, BackendAddress, WebAddress
from gateway.upstreams.settlement import UpstreamAddress
from mesh.core.kinds import SELLING, Lane
from mesh.errors import StorageError, TapmeshError
from mesh.shell.devices.device import Device
from mesh.shell.devices.rules_version import say_rules
from mesh.shell.system.alerts import Alert

BOOKS_AGAIN_S: Final = 60.0
"""After an error of the disk the books for backends are opened again."""
Notice: TypeAlias = SenderNotice | BackendNotice
Notify: TypeAlias = Callable[[AnyAddress, Notice], None]


@dataclass(frozen=True, slots=True)
class Standing:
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


class Upstreams:
    """What is under way; made by :func:`forwarding_to`."""

    def __init__(self, device: Device, backends: Sequence[BackendAddress], notify: Notify) -> None:
        self._device = device
        self._backends = backends
        self._notify = notify
        self._trouble = "the books for backends are being opened"
        self.senders: dict[UpstreamAddress, Sender] = {}
        self.tellers: dict[BackendAddress, Teller] = {}
        """Empty while the books are not open."""
        self.booking: Sender | None = None
        """Takes the device's logs into its own books."""

    async def resend(self) -> None:
        """Everything again, to everybody."""
        for sender in self.senders.values():
            sender.resend()
        with suppress(StorageError):  # :meth:`tell` says it
            for teller in self.tellers.values():
                await teller.tell_again()

    async def standings(self) -> list[Standing]:
        """Of every upstream, settlement services first."""
        found = []
        for service, sender in self.senders.items():
            refused = tuple(f"{log_id.hex()}: {reason}" for log_id, reason in sender.refused().items())
            found.append(Standing(str(service), sender.reached, sender.remaining(), refused, sender.trouble))
        return [*found, *[await self._standing(backend) for backend in self._backends]]

    async def _standing(self, backend: BackendAddress) -> Standing:
        teller, booking = self.tellers.get(backend), self.booking
        if teller is not None and booking is not None:
            with suppress(StorageError):
                # Unposted control entries count too: a revocation changes what taps are worth.
                remaining = max(booking.remaining(), await teller.undelivered())
                refused = tuple(await teller.refused())
                return Standing(str(backend), teller.reached, remaining, refused, teller.trouble)
        # Without the books, no money entry is known to be delivered.
        remaining = sum(one.head.seq for one in self._money_heads())
        return Standing(str(backend), reached=False, remaining=remaining, refused=(), trouble=self._trouble)

    def alerts(self) -> Iterator[Alert]:
        """Yield the backends' warnings for `status` and `doctor`."""
        for address, teller in self.tellers.items():
            if teller.warning:
                yield Alert("backend", f"{address}: {teller.warning}")
            if teller.dead_letter_count:
                text = f"{address} does not accept {teller.dead_letter_count:,} of the taps; they are kept and retried"
                yield Alert("dead_letters", text, "'tapmesh gateway dead-letters' lists them with the errors")

    def _money_heads(self) -> list[LocalHead]:
        logs = DeviceLogs(self._device)
        return [head for head in logs.heads() if logs.lane(head.log_id) is Lane.MONEY]

    async def tell(self) -> None:
        """Tell backends for ever. Where this device's disk fails the books wait; whatever else it does goes on."""
        while True:
            try:
                await self._tell()
            except* TapmeshError as errors:
                self._trouble = f"the books for backends cannot be used, and are opened again soon: {_first(errors)}"
                for address in self._backends:
                    self._notify(address, Waiting(self._trouble))
            await trio.sleep(BOOKS_AGAIN_S)

    async def _tell(self) -> None:
        device, give_way = self._device, self._device.precedence.give_way
        path, in_thread = device.identity.directory / BOOKS_FILE, device.surroundings.in_thread
        async with keeping(path, device.root, give_way, in_thread, self._money_heads) as keeper:
            booking = Sender(DeviceLogs(device), keeper, device.root, Random(), lambda notice: None)
            tellers = {address: self._teller(address, keeper) for address in self._backends}
            self.booking, self.tellers = booking, tellers
            try:
                async with trio.open_nursery() as nursery:
                    for work in (booking.run, keeper.verify_signatures, *(teller.run for teller in tellers.values())):
                        nursery.start_soon(work)
            finally:
                self.booking, self.tellers = None, {}

    def _teller(self, address: BackendAddress, keeper: Keeper) -> Teller:
        backend: Backend = (
            Webhook(address, self._device.identity.directory)
            if isinstance(address, WebAddress)
            else PostgresTable(address)
        )
        # A device that sells makes small batches: a tap waits while one is made. Randomness only decides on jitter.
        sells = bool(self._device.certificate.roles & SELLING)
        delivery = Delivery(Random(), time.time, EVENTS_FIRST if sells else EVENTS_MAX)
        return Teller(address.key, backend, keeper, delivery, partial(self._notify, address))


class _RulesOfAll:
    """Says in the mesh which rules of money all settlement services of this device know."""

    def __init__(self, device: Device, services: int) -> None:
        self._device = device
        self._services = services
        self._known: dict[UpstreamAddress, int] = {}

    async def heard(self, service: UpstreamAddress, rules: int) -> None:
        self._known[service] = rules
        if len(self._known) == self._services:
            await say_rules(self._device, min(self._known.values()))


def _first(errors: BaseExceptionGroup[TapmeshError]) -> BaseException:
    error: BaseException = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


@asynccontextmanager
async def forwarding_to(device: Device, addresses: Sequence[AnyAddress], notify: Notify) -> AsyncIterator[Upstreams]:
    """Forward to all of these for as long as the block lasts; `notify` is told of each what happens."""
    services = [address for address in addresses if isinstance(address, UpstreamAddress)]
    backends = [address for address in addresses if not isinstance(address, UpstreamAddress)]
    upstreams, rules = Upstreams(device, backends, notify), _RulesOfAll(device, len(services))
    async with trio.open_nursery() as nursery, AsyncExitStack() as stack:
        for service in services:
            forwarded = forwarding(device, service, partial(notify, service), partial(rules.heard, service))
            upstreams.senders[service] = await stack.enter_async_context(forwarded)
        if backends:
            nursery.start_soon(upstreams.tell)
            device.alerts.add_source(upstreams.alerts)
        if is_backend_only(addresses):
            notify(addresses[0], BackendWarning(f"{PROBLEM}. To do: {REMEDY}"))
        device.upstreams = upstreams.standings
        yield upstreams
        nursery.cancel_scope.cancel()
