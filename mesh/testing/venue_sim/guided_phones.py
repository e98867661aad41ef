"""Simulated couriers who do only what the page says. Devices direct them with the production rules.

A courier stays until the page names a stop, and skips one where nothing answers. Directions rest on heartbeats and
confirmations, so the devices write those too, on a simplified schedule.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence
from typing import Final

from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.courier.exchange import VisitPlan
from mesh.courier.messages import Outcome, Visit
from mesh.payments.courier.directions import Direction, Dispatcher, survey_venue, unsettled_authors
from mesh.payments.device.heartbeat_schedule import FIRST_DELAY_S
from mesh.payments.entries.confirmation import encode_confirmation
from mesh.payments.entries.heartbeat import Heartbeat, PeerLink, UplinkState
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdate
from mesh.payments.views.night.network import Observer
from mesh.testing.venue_sim.phones import PhoneEnvironment, SimChunkServer, SimPhone
from mesh.testing.venue_sim.process import SimProcess

HEARTBEAT_S: Final = 60
REPLAN_S: Final = 15.0


class SimDirections:
    """The devices' side, like `PhoneServer` and the tasks that write telemetry."""

    def __init__(self, world: PhoneEnvironment) -> None:
        self._world = world
        self._dispatchers: defaultdict[SimProcess, Dispatcher] = defaultdict(Dispatcher)
        world.clock.after(FIRST_DELAY_S, self._write_heartbeats)

    def direct(
        self, process: SimProcess, phone: bytes, visits: Sequence[Visit], unsettled: Collection[int]
    ) -> tuple[list[Direction], Outcome]:
        own = process.certificate.serial
        linked = {peer.serial for peer in process.node.links.values()}
        observer = Observer(own, process.wall_ms(), linked, self._is_carrier(process))
        updates = _confirm_updates(process)
        survey = survey_venue(
            process.views,
            observer,
            visits,
            peer_zones={own: process.node.zone},
            updates=updates,
            holders={own, *linked},
        )
        return self._dispatchers[process].direct(phone, survey, unsettled), survey.outcome(unsettled)

    def _is_carrier(self, process: SimProcess) -> bool:
        return Role.GATEWAY in process.certificate.roles and self._world.has_uplink(self._world.devices[process.name])

    def _write_heartbeats(self) -> None:
        for process in (device.process for device in self._world.honest if device.process is not None):
            links = tuple(PeerLink(key_id(peer.log_key), 0) for peer in process.node.links.values())
            uplink = UplinkState(None, 0) if self._is_carrier(process) else None
            heartbeat = Heartbeat(HEARTBEAT_S, process.node.zone, links=links, uplink=uplink)
            process.append(Lane.TELEMETRY, Kind.HEARTBEAT, heartbeat.encode())
        if not self._world.is_healed:  # Logs that keep growing would never converge.
            self._world.clock.after(HEARTBEAT_S, self._write_heartbeats)


def _confirm_updates(process: SimProcess) -> list[UrgentUpdate]:
    """Confirm all updates for a device and its peers, and return the urgent ones."""
    views = process.views
    urgent = views.urgent_updates.all()
    ids = {update.id for update in (*urgent, *views.list_updates.current())}
    bars = [key_id(bar.log_key) for bar in (process.certificate, *process.node.links.values()) if bar.roles & SELLING]
    if new := views.confirmations.unconfirmed(ids, bars):
        process.append(Lane.TELEMETRY, Kind.CONFIRMATION, encode_confirmation(new))
    return urgent


class GuidedPhone(SimPhone):
    def __init__(
        self, world: PhoneEnvironment, name: str, servers: dict[str, SimChunkServer], directions: SimDirections
    ) -> None:
        super().__init__(world, name, servers)
        self._directions = directions
        self._stops: list[tuple[Direction, float]] = []
        """The last device's list, with the time from which each is shown."""
        self._target: Direction | None = None
        """The stop to which the courier was sent, until a device answers."""
        self._visits: dict[tuple[str, str | None], tuple[Outcome, float]] = {}

    def _follow_plan(self, session: int, server: SimChunkServer, plan: VisitPlan) -> None:
        now_s = self._clock.now
        process = server.process
        visits = [
            Visit(zone, bar, int(1000 * (now_s - at_s)), outcome)
            for (zone, bar), (outcome, at_s) in self._visits.items()
        ]
        unsettled = unsettled_authors(server.snapshot(), self._chunks, plan)
        stops, outcome = self._directions.direct(process, self.name.encode(), visits, unsettled)
        self._stops = [(stop, now_s + (stop.ready_ms - process.wall_ms()) / 1000) for stop in stops]
        self._visits[self._zone, process.name] = outcome, now_s
        self._target = None
        super()._follow_plan(session, server, plan)

    def _leave(self) -> None:
        now_s = self._clock.now
        if self._target is not None:
            self._skip(self._target)
        stop = next((stop for stop, ready_s in self._stops if ready_s <= now_s), None)
        if stop is not None and not (self._uploads or self._downloads):
            self._target = stop
            self._world.fired[f"phone_sent_{stop.reason}"] += 1
            self._walk_to(stop.zone or self._find_gateway_zone())
        elif stop is None and (self._server is None or self._arrived_at is None):
            super()._leave()  # The page asks for any bar's Wi-Fi.
        else:
            self._state = b""
            self._clock.after(REPLAN_S, self._leave)

    def _skip(self, target: Direction) -> None:
        self._world.fired["phone_skipped"] += 1
        self._visits[target.zone or "", target.bar] = Outcome.SKIPPED, self._clock.now
        self._stops = [(stop, ready_s) for stop, ready_s in self._stops if stop.place != target.place]
        self._target = None

    def _find_gateway_zone(self) -> str:
        """Return where staff take a phone that says only "GO TO A GATEWAY"."""
        return next((zone.name for zone in self._world.scenario.zones if zone.gateways), self._zone)
