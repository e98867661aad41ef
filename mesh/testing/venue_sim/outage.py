"""An evening without the ledger: its outage, and the heartbeats and sites by which devices notice it.

Each process runs the production `Site` and heartbeat schedule. Only gateways have an uplink, so nobody takes over.
"""

from pathlib import Path
from typing import Final

from mesh.core.kinds import Kind, Lane
from mesh.payments.device.heartbeat_schedule import HeartbeatSchedule
from mesh.payments.entries.heartbeat import Heartbeat, PeerLink, UplinkState
from mesh.payments.entries.metered import METERED_BODY
from mesh.payments.entries.release import encode_release_report
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.running.site import REVIEW_S
from mesh.testing.scenario import OutageConfig
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World

LAPTOP_SHARE: Final = 0.5
"""In these runs, the first gateway goes off with the ledger. In the others, it runs without a path to it."""


class LedgerOutage:
    """Takes the ledger away. It returns as it was, or from a backup, or only when the faults are healed."""

    def __init__(self, world: World, config: OutageConfig) -> None:
        self._world = world
        self._backup: Path | None = None
        self._reporters: dict[str, _Reporter] = {}
        clock, rng = world.clock, world.make_rng("outage")
        zone = next(zone for zone in world.scenario.zones if zone.gateways)
        self._laptop = world.devices[f"gateway {zone.name} 1"] if rng.random() < LAPTOP_SHARE else None
        if rng.random() < config.absent:
            begins_s, ends_s = 0.0, world.scenario.duration_s
        else:
            begins_s = rng.uniform(*config.begins_s)
            ends_s = min(begins_s + rng.uniform(*config.lasts_s), world.scenario.duration_s)
            if rng.random() < config.restored:
                clock.at(rng.uniform(0, begins_s), self._back_up)
        clock.at(begins_s, self._begin)
        clock.at(ends_s, self._end)
        clock.after(REVIEW_S, self._review)

    def _back_up(self) -> None:
        self._backup = self._world.settlement.back_up()

    def _begin(self) -> None:
        self._world.fired["ledger_lost"] += 1
        self._world.is_ledger_off = True
        if self._laptop is not None:
            self._laptop.switch_off()

    def _end(self) -> None:
        self._world.is_ledger_off = False
        if self._backup is not None:
            self._world.fired["ledger_restored"] += 1
            self._world.settlement.replace_ledger(self._backup)
            self._world.settlement.start()
        if self._laptop is not None:
            self._laptop.boot()

    def _review(self) -> None:
        if self._world.is_healed:  # Logs that keep growing would never converge.
            return
        for device in self._world.honest:
            process = device.process
            if process is None or process.site is None:
                continue
            process.site.review(self._world.clock.now)
            if device is self._world.office:
                continue
            if device.name not in self._reporters or self._reporters[device.name].process is not process:
                self._reporters[device.name] = _Reporter(process, len(self._world.devices))
            self._reporters[device.name].poll()
        self._world.clock.after(REVIEW_S, self._review)


class _Reporter:
    """Writes one process's heartbeats, like `HeartbeatWriter`, but without contacts and clocks."""

    def __init__(self, process: SimProcess, devices: int) -> None:
        self.process, self._devices = process, devices
        usage = process.node.quotas.usage(process.certificate, Lane.TELEMETRY)
        self._schedule = HeartbeatSchedule(usage, process.world.clock.now, is_metered=process.is_metered)
        self._has_written = False
        self._linked: set[bytes] = set()
        self._uplink: UplinkState | None = None

    def poll(self) -> None:
        process, now_s = self.process, self.process.world.clock.now
        assert process.site is not None
        linked = {key_id(peer.log_key) for peer in process.node.links.values()}
        uplink = next((UplinkState(None if own.reached else 0, 0) for own in process.uplinks), None)
        has_new_path = not process.site.carriers.isdisjoint(linked - self._linked) or (linked and not self._linked)
        has_changed = bool(has_new_path or self._linked - linked or uplink != self._uplink)
        has_reconnected = uplink != self._uplink and any(own.reached for own in process.uplinks)
        self._schedule.set_changed(has_changed, now_s, has_reconnected=has_reconnected)
        if now_s >= self._schedule.due_s:
            if not self._has_written:
                process.append(Lane.TELEMETRY, Kind.RELEASE, encode_release_report({}))
                if process.is_metered:
                    process.append(Lane.TELEMETRY, Kind.METERED, METERED_BODY)
            self._has_written, self._linked, self._uplink = True, linked, uplink
            links = tuple(PeerLink(peer, 0) for peer in sorted(linked))
            next_s = self._schedule.advance(self._devices, now_s)
            heartbeat = Heartbeat(next_s, process.node.zone, links=links, uplink=uplink)
            process.append(Lane.TELEMETRY, Kind.HEARTBEAT, heartbeat.encode())
