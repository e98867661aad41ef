"""Random layouts of a venue's network, each of which lasts until the reachability check has its result."""

from collections.abc import Iterable, Iterator
from itertools import combinations
from typing import Final

from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.world import World

STAR_SHARE: Final = 0.2
CLIENT_ISOLATION_SHARE: Final = 0.15
ROAMING_SHARE: Final = 0.15


class Layouts:
    """Rearranges the network. A *site* is the physical place of a zone, with its access point and its uplink."""

    def __init__(self, world: World) -> None:
        self._world, self._network, self._rng = world, world.network, world.make_rng("layouts")
        self._sites = [zone.name for zone in world.scenario.zones]
        self._homes = {device: device.zone for device in world.honest if device.sells or device is world.office}
        self._gateways = [world.devices[name] for name in world.gateways]
        self._devices = [*self._homes, *self._gateways]

    def steps(self) -> Iterator[str]:
        """Make one change per iteration and describe it. The scenario's own layout is restored at the end."""
        for _ in range(self._world.scenario.layouts):
            yield self._start_as_star() if self._gateways and self._rng.random() < STAR_SHARE else self._rearrange()
            yield self._disrupt()
            self._restore()

    def _rearrange(self) -> str:
        network = self._network
        network.isolated_zones, network.uplinks_down = set(self._some(self._sites)), set(self._some(self._sites))
        roaming = self._some(self._homes, ROAMING_SHARE)
        for device in roaming:
            device.roam_to(self._rng.choice(self._sites))
        isolating = self._some(self._sites, CLIENT_ISOLATION_SHARE)
        for site in isolating:
            clients = [device.name for device in self._devices if device.zone == site]
            self._rng.shuffle(clients)
            network.blocked_pairs |= set(map(frozenset, combinations(clients[1:], 2)))  # The first has a cable.
        return _describe(
            off_the_backbone=network.isolated_zones,
            without_uplink=network.uplinks_down,
            client_isolation=isolating,
            roaming=[f"{device.name} at {device.zone}" for device in roaming],
            off=self._switch_off_gateways(),
        )

    def _start_as_star(self) -> str:
        """Set the event up on a network that never had multicast, with one gateway as everybody's static peer."""
        hub = self._rng.choice(self._gateways)
        self._network.has_multicast, self._network.isolated_zones = False, set()
        for device in self._devices:
            device.switch_off()
            device.saved_contacts = device.saved_hints = ()
            device.static_peers = () if device is hub else (hub.address,)
        for device in self._devices:
            device.boot()
        return f"no multicast, and {hub.name} as the static peer"

    def _disrupt(self) -> str:
        """Lose multicast, restart devices and switch gateways off. Addresses stay, or nobody could know them."""
        self._network.has_multicast = False
        restarted = self._some(self._devices, self._rng.choice((0.3, 1.0)))
        for device in restarted:
            device.restart()
        return "then no multicast; " + _describe(restarted=_names(restarted), off=self._switch_off_gateways())

    def _switch_off_gateways(self) -> list[str]:
        gateways = self._some(self._gateways, self._rng.choice((0.0, 0.4, 1.0)))
        for gateway in gateways:
            gateway.switch_off()
        return _names(gateways)

    def _restore(self) -> None:
        for device, site in self._homes.items():
            device.roam_to(site)
        for device in self._devices:
            device.static_peers = ()
            device.boot()
        self._world.heal()

    def _some[Item](self, items: Iterable[Item], share: float = 0.4) -> list[Item]:
        return [item for item in items if self._rng.random() < share]


def _names(devices: Iterable[SimDevice]) -> list[str]:
    return [device.name for device in devices]


def _describe(**changes: Iterable[str]) -> str:
    lists = {label.replace("_", " "): ", ".join(sorted(names)) for label, names in changes.items()}
    return "; ".join(f"{label}: {names}" for label, names in lists.items() if names) or "one network"
