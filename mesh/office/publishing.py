"""A publishing round: the manager's device syncs with every device that it can find, and records which confirmed.

The overlay links it to a few devices per zone, so it then dials the other devices that discovery reported.
"""

import math
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from itertools import batched
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Lane, Role
from mesh.limits import BATCH_ENTRIES_MAX, DIALS_MAX, HANDSHAKE_S_MAX
from mesh.payments.running.device import Device
from mesh.payments.running.key_distribution import distribute_missing_keys
from mesh.replication.anti_entropy import QUARANTINE_PAUSE_S
from mesh.replication.barrier import POLL_S, Barrier
from mesh.replication.priority import Priority, priority_of
from mesh.replication.progress import PeerProgress
from mesh.shell.net.discovery_events import PeerFound
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.values import replace

_FIRST_S: Final = 10.0
"""Timeout for the first device; discovery takes two or three seconds."""
_NEXT_S: Final = 3.0
"""Timeout for each further device."""
_DIRECT_S: Final = 5.0
"""Timeout for a device whose address is known."""
_SLOW_LINK_S: Final = 60.0
"""Timeout for a device that is connected."""
_BACKLOG_S: Final = 2.0
"""After this long, a device that is far behind confirms as soon as it has the manager's logs and the control logs."""
_STALL_S: Final = 4 * QUARANTINE_PAUSE_S
"""Timeout for progress of a peer that is downloading from the manager."""


def own_version(manager: Device) -> int:
    """Return a number that rises with each control entry of the manager. It is cheap enough to poll."""
    return manager.usage(Lane.CONTROL).size_bytes


async def restore_settings(network: Network, settings: NetworkSettings) -> None:
    """Return to the usual peers and discovery, if a round has dialled others."""
    if network.settings != settings:
        network.settings = settings
        await network.move(network.device.node.zone)


class PublishingRound:
    """Takes over the manager's running `network`. The serial numbers in `retired` are not expected to answer."""

    def __init__(self, device: Device, network: Network, retired: Collection[int]) -> None:
        self.reached: dict[str, DeviceCertificate] = {}
        """Devices that confirmed holding the manager's entries, by node name."""
        self.undelivered = 0
        """Entries of other devices, such as those loaded from a disk, that no peer has confirmed."""
        self.discovered: dict[str, PeerFound] = {}
        """The latest announcement of each node."""
        self._remembered: dict[str, PeerFound] = {}
        self._network = network
        self._device = device
        self._retired = retired
        self._barriers: dict[int, tuple[DeviceCertificate, object, Barrier]] = {}
        """By link: the peer, the version that it is to confirm, and the barrier for that."""
        self._confirmed_versions: dict[str, object] = {}
        self._lacks_multicast = False
        self._attempts = Counter[str]()
        network.on_found = lambda peer: self.discovered.update({peer.node: peer})

    @property
    def was_in_sync(self) -> bool:
        """True if the manager received all entries of at least one device, which each confirmation implies."""
        return bool(self.reached)

    async def run(self) -> None:
        """Visit every device. If cancelled, the results so far remain valid."""
        await self._collect(_FIRST_S, _NEXT_S, is_done=lambda: False)
        # Where mDNS works, a remembered device that it does not announce is switched off, and not worth waiting for.
        self._lacks_multicast = self._network.settings.mdns and not all(map(self._network.is_announced, self.reached))
        self._add_remembered()
        await self._hand_over()
        # Each device is tried at every address that it announces, and at least twice.
        while pending := [peer for peer in self._pending() if self._attempts[peer.node] < max(2, len(peer.addresses))]:
            for peers in batched(pending, DIALS_MAX):
                await self._dial(peers)
                self._add_remembered()

    def _add_remembered(self) -> None:
        """Let saved and shared addresses stand in for announcements. Each device that is visited shares more."""
        for node in (device.node for device in self._expected()) if self._lacks_multicast else ():
            if node not in self._remembered and (addresses := self._network.addresses_of(node)):
                hosts = tuple(address.host for address in addresses if address.port == addresses[0].port)
                self._remembered[node] = PeerFound(node, hosts, addresses[0].port, "", node)

    async def _hand_over(self) -> None:
        """Stay until one peer has caught up, or none makes progress. The office may have the only copy of a sale."""
        fewest, now = math.inf, trio.current_time
        with trio.CancelScope() as stalled:
            while peers := self._device.node.sync_status(now()).peers:
                self.undelivered = min(map(self._count_undelivered, peers))
                if not self.undelivered:
                    break
                if self.undelivered < fewest:
                    fewest, stalled.deadline = self.undelivered, now() + _STALL_S
                await trio.sleep(10 * POLL_S)
        if fewest < math.inf:
            await self._collect(_NEXT_S, _NEXT_S, is_done=lambda: False)

    def _count_undelivered(self, peer: PeerProgress) -> int:
        """Ignore a small lag, which live sales cause, and entries after a cutoff, which the peer may refuse."""
        node, lag = self._device.node, peer.they_lack.entries
        count = lag if lag > BATCH_ENTRIES_MAX and not peer.in_step else 0
        for log_id, seqs in peer.unconfirmed_quarantined:
            cutoffs = node.quotas.cutoffs(node.frontier.logs[log_id].genesis.certificate, log_id)
            count += len(range(seqs.start, min(seqs.stop, max((cutoff.seq + 1 for cutoff in cutoffs), default=0))))
        return count

    def unreached(self) -> list[DeviceCertificate]:
        """Return the devices in service that did not confirm."""
        return [device for device in self._expected() if device.node not in self.reached]

    def _expected(self) -> list[DeviceCertificate]:
        """A settlement service is not expected: it is outside the mesh, and hears from gateways."""
        excluded = {self._device.certificate.serial, *self._retired, *self._device.trust.revocations.serials()}
        return [
            device
            for device in self._device.devices.all()
            if device.serial not in excluded and device.roles - {Role.SETTLEMENT}
        ]

    def _pending(self) -> list[PeerFound]:
        """Return the discovered devices to dial. A few may be unknown: a restored office has not heard of all."""
        known = {device.node for device in self._device.devices.all()}
        unknown = [node for node in self.discovered if node not in known][:DIALS_MAX]
        nodes = [*(device.node for device in self._expected()), *unknown]
        found = self._remembered | self.discovered
        return [found[node] for node in nodes if node in found and not self._is_current(node)]

    def _is_current(self, node: str) -> bool:
        """A device that confirmed before another office's edit arrived, or a key was repaired, is visited again."""
        return node in self.reached and self._confirmed_versions[node] == self._version()

    def _version(self) -> object:
        """Identify what there is to publish: the venue configuration and the manager's own entries."""
        document = self._device.venue.document()
        return None if document is None else document.digest, own_version(self._device)

    async def _dial(self, batch: Sequence[PeerFound]) -> None:
        peers = tuple(
            Endpoint(peer.addresses[self._attempts[peer.node] % len(peer.addresses)], peer.port) for peer in batch
        )
        self._attempts.update(peer.node for peer in batch)
        # Without discovery, only this batch is dialled.
        self._network.settings = replace(self._network.settings, peers=peers, mdns=False)
        await self._network.move(self._device.node.zone)
        await self._collect(_DIRECT_S, _DIRECT_S, is_done=lambda: all(self._is_current(peer.node) for peer in batch))

    async def _collect(self, first_s: float, next_s: float, *, is_done: Callable[[], bool]) -> None:
        """Record confirmations until `is_done`, or until no device is about to confirm and no download is under way."""
        confirmed: set[str] = set()
        progress_at = trio.current_time()
        deadline = progress_at + first_s
        while not is_done() or self._device.node.pending_logs:
            stored = self._device.entries_held
            with trio.move_on_at(deadline) as waiting:
                node = await self._next_confirmation()
            if waiting.cancelled_caught:
                is_downloading = (
                    self._device.node.pending_logs or self._device.node.sync_status(deadline).coming.entries
                )
                if self._device.entries_held != stored and is_downloading:
                    progress_at = trio.current_time()
                elif not self._has_slow_peer(trio.current_time() - progress_at):
                    return
            elif node in confirmed:
                continue
            else:
                confirmed.add(node)
                progress_at = trio.current_time()
                # What the peer knew may show that the bundle key has to be repaired.
                await distribute_missing_keys(self._device)
            deadline = trio.current_time() + next_s

    def _has_slow_peer(self, waited_s: float) -> bool:
        """Return True if a device has answered, and may yet confirm."""
        links = self._network.links.values()
        if any(link.closing is None and not self._is_current(link.peer.node) for link in links):
            return waited_s < _SLOW_LINK_S
        return self._network.outbound_handshakes > 0 and waited_s < HANDSHAKE_S_MAX

    async def _next_confirmation(self) -> str:
        while True:
            node = self._poll_barriers(trio.current_time())
            self._device.tick_if_due()
            if node is not None:
                return node
            await trio.sleep(POLL_S)

    def _poll_barriers(self, now: float) -> str | None:
        """Record and return a device that has newly confirmed, if any."""
        node, current = self._device.node, self._version()
        for link, peer in node.links.items():
            if link not in self._barriers and self._confirmed_versions.get(peer.node) != current:
                self._barriers[link] = peer, current, Barrier(node.waits.surveyor, link, now)
        for link, (peer, version, barrier) in list(self._barriers.items()):
            if barrier.poll(now) if now < barrier.started_at + _BACKLOG_S else barrier.poll(now, self._is_essential):
                del self._barriers[link]
                self.reached[peer.node], self._confirmed_versions[peer.node] = peer, version
                return peer.node
            if not barrier.is_connected:
                del self._barriers[link]
        return None

    def _is_essential(self, log_id: bytes) -> bool:
        frontier = self._device.node.frontier
        return log_id in self._device.own_logs or priority_of(frontier, frontier.logs[log_id]) is Priority.CONTROL
