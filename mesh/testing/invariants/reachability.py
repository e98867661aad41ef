"""The reachability check: trusted devices that can reach each other, directly or through others, converge.

Who can reach whom follows from the simulated network alone. The check knows nothing of zones, roles or links.
"""

from collections.abc import Iterator
from typing import Final

from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.world import World

MARKER_KIND: Final = 4712
"""An entry kind that no view reads."""


def write_markers(world: World) -> None:
    """Give each device something that only it has, even if it sells nothing."""
    for device in world.honest:
        if device.process is not None:
            device.process.append(Lane.CONTROL, MARKER_KIND, b"")


class ReachabilityProbe:
    """Expects each device to get everything that any device within its reach stores now."""

    def __init__(self, world: World) -> None:
        self._missing: dict[SimDevice, dict[tuple[bytes, Position], str]] = {}
        """The log heads that a device has yet to store, each with a device that has it."""
        for group in reachable_groups(world):
            heads = {head: device.name for device in group for head in _heads(device)}
            self._missing |= dict.fromkeys(group, heads)

    def problems(self) -> Iterator[str]:
        """Everything that the check is still waiting for; empty once it has passed."""
        for device, heads in self._missing.items():
            missing = self._missing[device] = {head: name for head, name in heads.items() if not _has(device, *head)}
            if missing:
                yield f"{device.name} can reach {min(missing.values())}, but lacks entries that it has"


def reachable_groups(world: World) -> Iterator[list[SimDevice]]:
    """Yield the connected components of the trusted devices that are running. The ledger relays like any machine."""
    network = world.network
    left = [device for device in world.honest if device.is_up and device.certificate.serial not in world.truth.revoked]
    online = {device for device in left if device.name in world.gateways and world.has_uplink(device)}
    while left:
        group = [left.pop()]
        for device in group:
            reached = [other for other in left if network.can_reach(device, other) or {device, other} <= online]
            left = [other for other in left if other not in reached]
            group += reached
        yield group


def _heads(device: SimDevice) -> Iterator[tuple[bytes, Position]]:
    assert device.process is not None
    return ((log_id, head) for log_id, log in device.process.node.frontier.logs.items() for head in log.heads())


def _has(device: SimDevice, log_id: bytes, head: Position) -> bool:
    log = None if device.process is None else device.process.node.frontier.logs.get(log_id)
    return log is not None and any(own.seq >= head.seq for own in log.heads())
