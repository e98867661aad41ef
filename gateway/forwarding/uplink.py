"""A device's connection to the ledger: where it is, and whether to use it now (docs/spec/uplink.md).

Every address is a hint, and the handshake identifies the ledger. The *preferred* addresses are those in the device's
settings, or else the one in the venue configuration. While they do not all work, any other that does is used too.

A sale is settled only when every service that has acknowledged anything has it. Without a preferred address, a device
therefore forwards to all the services that it finds, and drops one only when it is revoked or appears elsewhere.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

import trio

from gateway.forwarding.replicator import Replicator
from gateway.forwarding.sender import AddressChosen, SenderNotice
from gateway.forwarding.settlement import create_client, open_sender
from gateway.forwarding.standby import Standby
from gateway.upstreams.address_cache import UNVERIFIED, LedgerAddressCache
from gateway.upstreams.discovery import discover_ledgers, with_interface_name
from gateway.upstreams.settlement import SettlementAddress, SettlementClient, parse_upstream
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.entries.rules import RULES_INITIAL
from mesh.payments.formats.ledger_address import LEDGER_PORT
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.running.device import Device
from mesh.payments.running.rules_version import announce_rules_version
from mesh.payments.running.site import REVIEW_S, STALL_S
from mesh.payments.running.upstreams import UpstreamHealth
from mesh.shell.net.network import Endpoint
from mesh.shell.system.alerts import Alert

_PROBE_PAUSE_S: Final = 2.0


@dataclass(frozen=True, slots=True)
class UplinkSettings:
    addresses: Sequence[SettlementAddress] = ()
    follows_hints: bool = True
    """False to use no other address."""
    is_designated: bool = False
    mdns: bool = False
    interface: str | None = None
    metered: bool = False


class Uplink:
    """Implements `mesh.ports.Uplink`. `addresses_of` returns the mesh addresses of a node."""

    def __init__(
        self,
        device: Device,
        settings: UplinkSettings,
        notify: Callable[[SettlementAddress, SenderNotice], None] = lambda address, notice: None,
        addresses_of: Callable[[str], Iterable[Endpoint]] = lambda node: (),
    ) -> None:
        self._device, self.settings, self._notify, self._addresses_of = device, settings, notify, addresses_of
        self.senders: dict[SettlementAddress, Replicator] = {}
        self.needs_ledger = False
        """True to report the lack of an address as a failed uplink."""
        self._demands = 0
        self.standby = Standby(device, trio.current_time(), is_designated=settings.is_designated)
        self._is_on_standby = False
        self._preferred: Sequence[SettlementAddress] = ()
        self._verified: dict[SettlementAddress, int] = {}
        """The addresses in use at which a service has identified itself, with its serial."""
        self._cache = LedgerAddressCache(device.identity.directory)
        self._scopes: dict[SettlementAddress, trio.CancelScope] = {}
        self._rules_versions: dict[SettlementAddress, int] = {}
        self._reviewing = trio.Lock()

    @property
    def reached(self) -> bool:
        """True if as many services are reached as are wanted, at whichever addresses."""
        return len(self._find_working()) >= max(1, len(self._preferred) or len(self.senders))

    @property
    def is_searching(self) -> bool:
        return not (self.senders or self._is_on_standby)

    @property
    def addresses(self) -> list[SettlementAddress]:
        """The addresses to report. A preferred one for which another stands in is only a warning."""
        return [address for address, sender in self.senders.items() if sender.reached or not self.reached]

    def remaining(self) -> int:
        """Count the entries to upload or, without a connection, the money entries that are not settled."""
        if self.senders and not self._find_substitute():
            return max(self.senders[address].remaining() for address in self.addresses)
        return self._device.site.count_unsettled()

    def _find_substitute(self) -> str:
        """Name the device through which entries settle while an ordinary device's own attempts fail, if any."""
        if self.settings.is_designated or not all(sender.last_error for sender in self.senders.values()):
            return ""
        site = self._device.site
        is_settling = site.progress.has_settled and trio.current_time() < site.progress.waiting_since_s + STALL_S
        return self.standby.other_path if is_settling or not site.count_unsettled() else ""

    def statuses(self) -> list[UpstreamHealth]:
        known = [*self._preferred, *reversed(self._cache.serials)]
        if self._is_on_standby and (known or self.settings.mdns):
            name = str(known[0]) if known else "the ledger"
            return [UpstreamHealth(name, False, self.remaining(), (), "", standby=self.standby.carrier)]
        if self.senders and (substitute := self._find_substitute()):
            address, sender = next(iter(self.senders.items()))
            return [UpstreamHealth(str(address), False, self.remaining(), (), sender.last_error, standby=substitute)]
        return [_describe(str(address), self.senders[address]) for address in self.addresses]

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None:
        """Carry or stand by until cancelled."""
        device = self._device
        device.alerts.add_source(self._alerts)
        device.faults.add_source(self._faults)
        async with trio.open_nursery() as self._nursery:
            await self.review()
            task_status.started()
            if self.settings.follows_hints:
                self._nursery.start_soon(self._keep_probing)
            if self.settings.follows_hints and self.settings.mdns:
                self._nursery.start_soon(self._discover)
            while True:
                await trio.sleep(REVIEW_S)
                await device.precedence.yield_to_tap()
                await self.review()

    @contextmanager
    def demanded(self) -> Iterator[None]:
        """Make each review in the block keep this device's own connection, whoever carries."""
        self._demands += 1
        try:
            yield
        finally:
            self._demands -= 1

    async def resend(self) -> None:
        """Resend everything, even from standby."""
        with self.demanded():
            await self.review()
        for sender in self.senders.values():
            sender.resend()

    async def review(self) -> None:
        """Start and stop senders, according to the addresses and the election."""
        async with self._reviewing:
            device, configured = self._device, self._configured()
            for address in configured:  # A device on standby has no other record of an address that was replaced.
                await self._cache.add(address, self._cache.serials.get(address, UNVERIFIED))
            for address, serial in (working := self._find_working()).items():
                self._verified[address] = serial
                if Role.SETTLEMENT not in device.certificate.roles:
                    await self._cache.add(address, serial)
            self._preferred = self.settings.addresses or configured
            served = {working.get(address) for address in self._preferred}
            for address, serial in list(self._verified.items()):
                is_replaced = serial in served or (bool(served) and None not in served)
                if serial in device.trust.revocations or (is_replaced and address not in self._preferred):
                    del self._verified[address]
            with device.views.changing:
                self.standby.update(trio.current_time(), is_working=self.reached)
            is_on_standby = self.standby.is_waiting and not self._is_indispensable()
            await self._use([] if is_on_standby else [*self._preferred, *self._verified])
            self._is_on_standby = is_on_standby
            for sender in self.senders.values() if device.certificate.roles == {Role.MANAGER} else ():
                sender.relays_statements = bool(device.node.links) and not self.standby.is_waiting
            device.uplinks[:] = [self] if self.senders or (self.is_searching and self.needs_ledger) else []

    def _configured(self) -> list[SettlementAddress]:
        config = self._device.venue.document() if self.settings.follows_hints else None
        return [parse_upstream(config.ledger)] if config is not None and config.ledger else []

    def _is_indispensable(self) -> bool:
        device, own = self._device, self._device.certificate
        if self._demands or any(sender.is_resending for sender in self.senders.values()):
            return True
        # The venue cannot adopt newer accounting rules until each gateway has asked the ledger.
        if (
            Role.GATEWAY in own.roles
            and not self._rules_versions
            and not rules_of(device.views.rules.known(own.serial)).is_latest
        ):
            return True
        # A heartbeat does not say which of several services its author reaches.
        services = (one.serial for one in device.devices.all() if Role.SETTLEMENT in one.roles)
        return self.settings.is_designated and sum(one not in device.trust.revocations for one in services) > 1

    async def _use(self, addresses: Sequence[SettlementAddress]) -> None:
        for address in addresses:
            if address not in self.senders:
                if address not in self.settings.addresses:
                    self._notify(address, AddressChosen())
                with trio.CancelScope(shield=True):  # The caller's cancellation must not leave half a sender.
                    await self._nursery.start(self._run_sender, address)
        for address in self.senders.keys() - set(addresses):
            self._scopes.pop(address).cancel()
            del self.senders[address]

    async def _run_sender(self, address: SettlementAddress, *, task_status: trio.TaskStatus[None]) -> None:
        hooks = partial(self._notify, address), partial(self._record_rules_version, address), self._get_deference_s
        with trio.CancelScope() as self._scopes[address]:
            async with open_sender(self._device, address, *hooks, metered=self.settings.metered) as sender:
                self.senders[address] = sender
                task_status.started()
                await trio.sleep_forever()

    def _get_deference_s(self) -> float:
        return 0.0 if self._demands else self.standby.deference_s

    async def _record_rules_version(self, address: SettlementAddress, rules: int) -> None:
        """Announce the newest accounting rules version that all of this device's settlement services support."""
        self._rules_versions[address] = rules
        newest = min(self._rules_versions.get(service, RULES_INITIAL) for service in self.addresses)
        if not rules_of(newest).is_initial:
            await announce_rules_version(self._device, newest)

    # -- Other addresses -------------------------------------------------------------------------------------------

    def _find_working(self) -> dict[SettlementAddress, int]:
        """Return the serial of the service at each address that works."""
        clients = ((address, sender.upstream) for address, sender in self.senders.items() if sender.reached)
        return {address: one.peer.serial for address, one in clients if isinstance(one, SettlementClient) and one.peer}

    def _wants_hints(self) -> bool:
        return not self._is_on_standby and (not self.reached or (self.settings.mdns and not self._preferred))

    async def _keep_probing(self) -> None:
        while True:
            await trio.sleep(_PROBE_PAUSE_S + self._get_deference_s() if self.senders else REVIEW_S)
            await self.probe()
            await trio.sleep(0 if self.senders else _PROBE_PAUSE_S)

    async def probe(self) -> None:
        """Try the configured and saved addresses, and the peers with the role, for services that are not reached."""
        device, needless = self._device, {*self._find_working().values(), *self._device.trust.revocations.serials()}
        services = (one for one in device.devices.all() if Role.SETTLEMENT in one.roles and self.settings.mdns)
        hints = {
            address: service.serial
            for service in services
            for peer in self._addresses_of(service.node)
            if (address := with_interface_name(SettlementAddress(peer.host, LEDGER_PORT)))
        }
        async with trio.open_nursery() as nursery:
            for address, serial in (hints | self._cache.serials).items():
                is_wanted = self._wants_hints() and not (self.reached and serial == UNVERIFIED)
                if is_wanted and address not in self.senders and serial not in needless:
                    nursery.start_soon(self._probe, address)

    async def _probe(self, address: SettlementAddress) -> None:
        with suppress(PeerError):
            await self._on_verified(address, await create_client(self._device, address).identify())

    async def _discover(self) -> None:
        while self._preferred and not any(sender.last_error for sender in self.senders.values()):  # noqa: ASYNC110
            await trio.sleep(REVIEW_S)
        await discover_ledgers(
            self._device.identity,
            self.settings.interface,
            self._on_verified,
            is_revoked=lambda serial: serial in self._device.trust.revocations,
            is_known=lambda address: address in self.senders or not self._wants_hints(),
        )

    async def _on_verified(self, address: SettlementAddress, serial: int) -> None:
        """Use an address, unless its service is in use at another one that has not failed."""
        await self._cache.add(address, serial)
        previous = [known for known, one in self._verified.items() if one == serial]
        if all(known in self.senders and self.senders[known].last_error for known in previous):
            self._verified = {known: one for known, one in self._verified.items() if one != serial} | {address: serial}
            await self.review()

    def _faults(self) -> list[Fault]:
        """The heartbeat reports a working uplink even then, so nothing else would tell the office."""
        is_blocked = any(sender.epochs is not None and sender.epochs.warning() for sender in self.senders.values())
        return [Fault(FaultCode.NOT_SETTLING)] if is_blocked else []

    def _alerts(self) -> Iterator[Alert]:
        for address, sender in self.senders.items():
            if sender.last_error and self.reached:
                text = f"the ledger is not reached at {address}, so this device uses {self.addresses[0]}"
                yield Alert("ledger_address", text, "Correct the address in the office's Settings, or in `upstream`")


def _describe(name: str, sender: Replicator) -> UpstreamHealth:
    refused = tuple(f"{log_id.hex()}: {reason}" for log_id, reason in sender.refused().items())
    downloader = sender.downloader
    to_download = None if downloader.page is None else downloader.planner.remaining(background=False)
    return UpstreamHealth(
        name, sender.reached, sender.remaining(), refused, sender.last_error, to_download, downloader.count_omitted()
    )
