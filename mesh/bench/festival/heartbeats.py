"""The heartbeats of the generated devices, on the schedule of real ones."""

import heapq
from collections.abc import Collection, Sequence
from typing import Final

from mesh.bench.authors import Author
from mesh.bench.festival.journal import Journal
from mesh.bench.festival.layout import MAIN_ZONE
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.quota import Usage, quota_of
from mesh.payments.device.heartbeat_schedule import HeartbeatSchedule
from mesh.payments.entries.heartbeat import Heartbeat, PeerLink, UplinkState
from mesh.payments.entries.release import encode_release_report

_PEERS: Final = 5


class Heartbeats:
    """The heartbeats of one day, whose processes start when this is created. Nobody links to the `lost`."""

    def __init__(self, journal: Journal, devices: Sequence[Author], lost: Collection[Author] = ()) -> None:
        self._journal, self._devices, self._lost = journal, devices, lost
        self._schedules = [HeartbeatSchedule(_no_usage(device), journal.time_ms / 1000) for device in devices]
        self._due = sorted((schedule.due_s, index) for index, schedule in enumerate(self._schedules))
        self._started = set[int]()

    def write_due(self) -> None:
        now_s = self._journal.time_ms / 1000
        while self._due[0][0] <= now_s:
            index = self._due[0][1]
            self.write(index, self._schedules[index].advance(len(self._devices), now_s))
            heapq.heapreplace(self._due, (self._schedules[index].due_s, index))

    def write(self, index: int, next_s: int) -> None:
        """Write a heartbeat of the device at `index`, which promises the next one within `next_s`."""
        device, others = self._devices[index], (*self._devices[index + 1 :], *self._devices[:index])
        heartbeat = Heartbeat(
            next_s,
            MAIN_ZONE,
            links=tuple(PeerLink(peer.key_id, 0) for peer in others[:_PEERS] if peer not in self._lost),
            uplink=UplinkState(None, 0) if Role.GATEWAY in device.certificate.roles else None,
        )
        release = [] if index in self._started else [(Kind.RELEASE, encode_release_report({}))]
        self._started.add(index)
        self._journal.commit(device, Lane.TELEMETRY, *release, (Kind.HEARTBEAT, heartbeat.encode()))


def _no_usage(device: Author) -> Usage:
    return Usage(device.certificate, Lane.TELEMETRY, quota_of(device.certificate.roles, Lane.TELEMETRY))
