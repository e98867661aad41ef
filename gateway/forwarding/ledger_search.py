"""Keeps a gateway connected to its ledger: at the address in the venue configuration, or else wherever mDNS finds it.

A sale is settled only when every service that has acknowledged anything has it. A gateway therefore forwards to all the
services that it discovers, and drops one only when it is revoked or appears at another address.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

import trio

from gateway.forwarding.manager import UpstreamManager
from gateway.upstreams.address_cache import LedgerAddressCache
from gateway.upstreams.addresses import BACKEND_ONLY_PROBLEM, BACKEND_ONLY_REMEDY
from gateway.upstreams.discovery import discover_ledgers
from gateway.upstreams.settlement import SettlementAddress, parse_upstream
from mesh.core.kinds import Role
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.formats.ledger_address import LEDGER_PORT
from mesh.payments.service.program import Program
from mesh.shell.system.alerts import Alert

POLL_S: Final = 0.5
SEARCH_S: Final = 5.0
"""The time that mDNS gets before the log and other devices are told that there is no ledger."""
NO_LEDGER: Final = "no ledger was found, so sales stay queued and offline limits do not renew"
NO_LEDGER_REMEDY: Final = (
    "start the settlement service on this network, or enter its address in the office's Settings "
    "('tapmesh venue edit --ledger https://HOST:7443')"
)


class LedgerSearch:
    """Chooses the settlement services of `upstreams`. Until it has one, it stands in as the device's failed uplink.

    A gateway that has backends may be meant only for those, so it warns in its log but reports no fault.
    """

    reached = False

    def __init__(self, program: Program, upstreams: UpstreamManager, warn: Callable[[str], None]) -> None:
        self._program, self._device, self._upstreams, self._warn = program, program.device, upstreams, warn
        self._uses_mdns = program.options.mdns and program.options.network
        self._needs_ledger = not upstreams.addresses
        self._verified: dict[SettlementAddress, int] = {}
        """The serial of the service that was discovered at each address."""
        self._cache = LedgerAddressCache(self._device.identity.directory)
        self._warn_at: float | None = None
        """When the lack of a ledger is to be reported; None while there is one."""
        self._has_warned = False
        self._changing = trio.Lock()

    def remaining(self) -> int:
        """Count the money entries that no settlement service has acknowledged."""
        safe_seq = self._device.views.receipts.safe_seq
        return sum(max(0, one.head.seq - safe_seq(one.log_id)) for one in self._upstreams.money_heads())

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None:
        """Follow the venue configuration until cancelled."""
        if self._needs_ledger:
            self._device.alerts.add_source(self._alerts)
            self._device.faults.add_source(lambda: [Fault(FaultCode.NO_LEDGER)] if self._has_warned else [])
        configured = await self._use_configured()
        task_status.started()
        while True:
            async with trio.open_nursery() as nursery:
                if configured is None and self._uses_mdns:
                    nursery.start_soon(self._discover)
                while self._configured() == configured:
                    await self._drop_revoked()
                    self._warn_if_due()
                    await trio.sleep(POLL_S)
                nursery.cancel_scope.cancel()
            configured = await self._use_configured()

    def _configured(self) -> str | None:
        config = self._device.venue.document()
        return None if config is None else config.ledger

    async def _use_configured(self) -> str | None:
        configured, self._verified = self._configured(), {}
        await self._use([] if configured is None else [parse_upstream(configured)], "the venue configuration")
        return configured

    async def _discover(self) -> None:
        await discover_ledgers(
            self._device.identity,
            self._program.options.interface,
            self._on_verified,
            is_revoked=lambda serial: serial in self._device.trust.revocations,
            is_known=lambda address: address in self._verified,
            get_saved=self._addresses_to_retry,
        )

    def _addresses_to_retry(self) -> list[SettlementAddress]:
        """Return likely addresses of the services that this gateway does not reach: saved ones, and those of peers."""
        senders, revoked = self._upstreams.senders, self._device.trust.revocations
        reached = {self._upstreams.serial_at(address) for address, sender in senders.items() if sender.reached}
        of_peers = {
            SettlementAddress(address.host, LEDGER_PORT): device.serial
            for device in self._device.devices.all()
            if Role.SETTLEMENT in device.roles and device.serial not in reached
            for address in self._program.network.addresses_of(device.node)
        }
        likely = of_peers | self._cache.serials
        return [known for known, one in likely.items() if one not in reached and one not in revoked]

    async def _on_verified(self, address: SettlementAddress, serial: int) -> None:
        async with self._changing:
            await self._cache.add(address, serial)
            previous = [known for known in self._verified if self._serial_at(known) == serial]
            if all(self._upstreams.senders[known].last_error for known in previous):
                self._verified = {known: one for known, one in self._verified.items() if known not in previous}
                self._verified[address] = serial
                await self._use(list(self._verified), "mDNS")

    async def _drop_revoked(self) -> None:
        async with self._changing:
            revoked = [known for known in self._verified if self._serial_at(known) in self._device.trust.revocations]
            if revoked:
                self._verified = {known: one for known, one in self._verified.items() if known not in revoked}
                await self._use(list(self._verified), "mDNS")

    def _serial_at(self, address: SettlementAddress) -> int:
        """Another service may have taken over an address since it was discovered."""
        return self._upstreams.serial_at(address) or self._verified[address]

    async def _use(self, services: list[SettlementAddress], source: str) -> None:
        for service in services:
            if service not in self._upstreams.senders:
                self._program.emit("ledger", f"ledger at {service}, from {source}", address=str(service))
        await self._upstreams.set_services(services)
        if services:
            self._warn_at, self._has_warned = None, False
            with suppress(ValueError):
                self._device.uplinks.remove(self)
        elif self._warn_at is None:
            self._warn_at = trio.current_time() + (SEARCH_S if self._uses_mdns else 0.0)
            if self._needs_ledger:
                self._device.uplinks.append(self)

    def _warn_if_due(self) -> None:
        if self._warn_at is not None and not self._has_warned and trio.current_time() >= self._warn_at:
            self._has_warned = True
            if self._needs_ledger:
                self._warn(f"{NO_LEDGER}. To do: {NO_LEDGER_REMEDY}")
            else:
                self._warn(f"{BACKEND_ONLY_PROBLEM}. To do: {BACKEND_ONLY_REMEDY}")

    def _alerts(self) -> Iterator[Alert]:
        if self._warn_at is not None:
            yield Alert("no_ledger", NO_LEDGER, NO_LEDGER_REMEDY)
