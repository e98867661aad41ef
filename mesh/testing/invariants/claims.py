"""The claims-true invariant: what registers say and take during an outage is compared with the real network.

The truth is the simulator's own: which devices are on, which can reach each other, and whether the ledger answers.
"""

import math
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.device.connection import Connection
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.releases import NEEDS_UPDATE
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.terms import DeviceState
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.holdings import ProcessHoldings
from mesh.testing.venue_sim.limit_oracle import offline_ceiling_minor, offline_taps_max
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from reader.orders.intent import Intent
from reader.tap.events import Green, Red, Screen

AUDIT_S: Final = 1.0
REPORT_S: Final = 20.0
_ABSENCES: Final = frozenset({"silent", "gateway_silent", "entries_missing", "missing_taps"})
"""The night report's problems that blame a device for what has not arrived."""
NOTICE_S: Final = 45.0
"""The time in which a device must notice that it has lost or regained the ledger."""
BLIP_S: Final = 8.0
"""A device that has lacked the ledger for less than this, in all, within `NOTICE_S` twice over, raises no alarm."""


@dataclass(slots=True)
class _Reach:
    """What one process could really reach."""

    has_ledger: bool = False
    has_peers: bool = False
    changed_at_s: float = math.inf
    """When either last changed."""
    links: frozenset[int] = frozenset()
    relinked_at_s: float = -math.inf
    """When a connection last broke or was made."""
    lacked_ledger_at_s: deque[float] = field(default_factory=lambda: deque(maxlen=round(BLIP_S / AUDIT_S)))
    """The latest audits at which it had no path."""


class ClaimsProbe:
    """Records each false claim in the ground truth, and counts the true ones, until the faults are healed."""

    def __init__(self, world: World) -> None:
        self._world, self._clock = world, world.clock
        self._reach: dict[SimProcess, _Reach] = {}
        self._courier_zones = {zone.name for zone in world.scenario.zones if zone.courier_minutes}
        world.screen_observers.append(self._on_screen)
        self._clock.after(AUDIT_S, self._audit)
        self._clock.after(REPORT_S, self._read_reports)

    # -- The connection --------------------------------------------------------------------------------------------

    def _audit(self) -> None:
        if self._world.is_healed:
            return
        for device in self._world.honest:
            if device.sells and (process := device.process) is not None and process.site is not None:
                self._observe(device, process)
                self._world.truth.false_claims.update(self._check_connection(device, process, process.site.connection))
        self._clock.after(AUDIT_S, self._audit)

    def _observe(self, device: SimDevice, process: SimProcess) -> None:
        world, reach = self._world, self._reach.setdefault(process, _Reach())
        if reach.links != process.links.keys():
            reach.links, reach.relinked_at_s = frozenset(process.links), self._clock.now
        peers = [peer for peer in world.honest if peer is not device and peer.is_up]
        peers = [peer for peer in peers if world.network.can_reach(device, peer)]
        has_ledger = any(peer.name in world.gateways and world.has_uplink(peer) for peer in peers)
        if (has_ledger, bool(peers)) != (reach.has_ledger, reach.has_peers) or reach.changed_at_s == math.inf:
            reach.has_ledger, reach.has_peers, reach.changed_at_s = has_ledger, bool(peers), self._clock.now
        if not has_ledger:
            reach.lacked_ledger_at_s.append(self._clock.now)

    def _expected_connection(self, device: SimDevice, process: SimProcess) -> Connection | None:
        """Return what the device must say by now, or None while it still has time to notice a change."""
        reach = self._reach.get(process, _Reach())
        if self._world.is_healed or self._clock.now < max(reach.changed_at_s + NOTICE_S, reach.relinked_at_s + BLIP_S):
            return None
        if reach.has_ledger:
            return Connection.ONLINE
        if not reach.has_peers:
            return Connection.NO_NETWORK
        return Connection.COURIER if device.zone in self._courier_zones else Connection.NO_LEDGER

    def _check_connection(self, device: SimDevice, process: SimProcess, claimed: Connection) -> Iterator[str]:
        expected = self._expected_connection(device, process)
        if expected is not None:
            self._world.fired[f"expected_{expected.value}"] += 1
            if claimed is not expected:
                yield f"{device.name} said {claimed.value} instead of {expected.value}"
        lacked_at_s = self._reach[process].lacked_ledger_at_s
        had_outage = len(lacked_at_s) == lacked_at_s.maxlen and lacked_at_s[0] > self._clock.now - 2 * NOTICE_S
        if claimed is Connection.NO_LEDGER and not had_outage:
            yield f"{device.name} raised an alarm, although it lacked the ledger for under {BLIP_S:g} s"

    # -- A metered bar's night report ------------------------------------------------------------------------------

    def _read_reports(self) -> None:
        if self._world.is_healed:
            return
        for device in self._world.honest:
            if device.sells and device.process is not None and device.process.is_metered:
                self._world.fired["metered_report"] += 1
                self._world.truth.false_claims.update(self._check_report(device, _report_of(device.process)))
        self._clock.after(REPORT_S, self._read_reports)

    def _check_report(self, bar: SimDevice, report: NightReport) -> Iterator[str]:
        """The bar does not download what other sites write, so it can know neither their faults nor their totals."""
        world = self._world
        elsewhere = {other.name for other in world.honest if not world.network.can_reach(bar, other)}
        elsewhere -= {other.name for other in world.honest if other.zone == bar.zone}
        for register in report.devices:
            if register.state is DeviceState.SILENT and register.name in elsewhere:
                yield f"{bar.name} called {register.name} silent, although it does not download its entries"
            elif register.state is DeviceState.UNKNOWN and world.devices[register.name].zone == bar.zone:
                yield f"{bar.name} did not judge {register.name}, which is at its own site"
        for problem in report.problems:
            if problem.code == NEEDS_UPDATE:
                yield f"{bar.name} asked to update {problem.subject}, although all devices run one release"
            if problem.code in _ABSENCES and problem.subject.partition(" and ")[0] in elsewhere:
                yield f"{bar.name} reported {problem.code} of {problem.subject}, whose entries it does not download"

    # -- Top-ups and declines --------------------------------------------------------------------------------------

    def _on_screen(self, device: SimDevice, screen: Screen) -> None:
        match screen:
            case Green(intent=intent) if intent.operation is Operation.TOP_UP:
                self._world.truth.false_claims.update(self._check_top_up(device, intent))
            case Red(basket=basket, refusal=refusal):
                if basket is not None and basket.operation is Operation.TOP_UP and refusal.cause is not None:
                    self._world.fired["top_up_declined"] += 1
                self._world.truth.false_claims.update(self._check_decline(device, screen))
            case _:
                pass

    def _check_top_up(self, till: SimDevice, intent: Intent) -> Iterator[str]:
        """The guest's older money is spent first, so the limits must admit a sale of one cent more than that."""
        assert till.process is not None and till.checkout is not None
        presented = till.checkout.presented
        is_cut_off = self._expected_connection(till, till.process) in {Connection.NO_LEDGER, Connection.NO_NETWORK}
        if not is_cut_off or presented is None or presented.record is None or intent.tap_id in self._world.truth.paid:
            return
        written, limits = decode_record(intent.written[:RECORD_BYTES]), self._world.scenario.limits
        older_minor = written.balance - intent.amount_minor - presented.settlement.deducted_minor
        is_within_ceiling = written.offline_spent + older_minor < offline_ceiling_minor(limits)
        if not is_within_ceiling or written.seq - written.allowance_seq >= offline_taps_max(limits):
            yield f"{till.name} took a top-up of {intent.amount_minor} of which nothing could be spent without a ledger"

    def _check_decline(self, bar: SimDevice, decline: Red) -> Iterator[str]:
        """A sale is said to be above the spending limit only if the chip's counter or the known debits make it so."""
        assert bar.checkout is not None
        presented, basket = bar.checkout.presented, decline.basket
        if decline.refusal.cause is not Limit.CEILING or basket is None or basket.operation is not Operation.SALE:
            return
        assert presented is not None and presented.record is not None
        torn_minor = sum(intent.amount_minor for intent in bar.checkout.machine.torn_intents)
        spent_minor = max(presented.record.offline_spent, presented.settlement.unsettled_minor + torn_minor)
        if spent_minor + basket.amount_minor <= offline_ceiling_minor(self._world.scenario.limits):
            yield f"{bar.name} blamed the spending limit for {basket.amount_minor}, after only {spent_minor} was spent"


def _report_of(process: SimProcess) -> NightReport:
    """Make the report of `tapmesh night`, with the part of a running program's status that it reads."""
    in_sync = {"they_lack": {"entries": 0}, "we_lack": {"entries": 0}}
    links = process.node.links
    peers = [
        {"serial": str(peer.serial), "zone": process.node.zone_of(link), **in_sync} for link, peer in links.items()
    ]
    live = {"serial": str(process.certificate.serial), "zone": process.node.zone, "metered": True, "peers": peers}
    return night_report(ProcessHoldings(process), process.wall_ms(), live)
