"""The task that signs a running program's heartbeats (docs/spec/heartbeat.md)."""

from typing import Final

import trio

from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.device.own_logs import EntryDraft
from mesh.limits import HEARTBEAT_CONTACTS_MAX, HEARTBEAT_INTERVAL_S_MAX, UPSTREAM_IDLE_S
from mesh.payments.device.clock_readings import has_moved
from mesh.payments.device.heartbeat_schedule import HeartbeatSchedule
from mesh.payments.device.neighbours import CLOCK_NOISE_MS
from mesh.payments.entries.clocks import ClockOffset, encode_clocks
from mesh.payments.entries.confirmation import encode_confirmation
from mesh.payments.entries.fields import UINT32_MAX
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.entries.heartbeat import RELAY_MARKER, ContactType, Heartbeat, PeerLink, UplinkState
from mesh.payments.entries.metered import METERED_BODY
from mesh.payments.entries.release import Release, encode_release_report
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.running.device import Device
from mesh.payments.views.config.own_settings import OwnSettings
from mesh.shell.storage.own_logs import LogWriter

POLL_S: Final = 0.5
SLOW_WRITE_S: Final = 1.0
"""The disk is slow if two heartbeats in a row take longer than this. A register has a stricter check of its own."""
_RELAYED_DEVICES_MAX: Final = 20
"""A relayed device keeps the interval of a venue this small, because only its silence can say that the phone left."""
_OFFICE_ROLES: Final = frozenset({Role.MANAGER, Role.SETTLEMENT})


class HeartbeatWriter:
    """Writes a heartbeat when one is due, or soon after the previous one has become misleading."""

    def __init__(self, device: Device, *, is_metered: bool = False, own_settings: OwnSettings | None = None) -> None:
        self._device = device
        self._is_metered, self._own_settings = is_metered, own_settings
        self._schedule = HeartbeatSchedule(device.usage(Lane.TELEMETRY), trio.current_time(), is_metered=is_metered)
        self._previous: Heartbeat | None = None
        self._previous_clocks: tuple[ClockOffset, ...] = ()
        self._previous_ledgers: dict[bytes, Release] = {}
        self._down_since_s: float | None = None
        self._slow_writes = 0
        if not device.certificate.roles & SELLING:
            device.faults.add_source(lambda: [Fault(FaultCode.DISK_SLOW)] if self._slow_writes >= 2 else [])

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            polled_s = trio.current_time()
            await trio.sleep_until(min(self._schedule.due_s, polled_s + POLL_S))
            await self._device.precedence.yield_to_tap()
            now_s = trio.current_time()
            self._track_outage(now_s)
            if (previous := self._previous) is not None:
                has_reconnected = self._has_uplink(now_s) and not previous.has_uplink
                self._schedule.set_changed(self._is_outdated(previous), now_s, has_reconnected=has_reconnected)
            if self._device.neighbours.has_phone_since(polled_s) and not self._device.site.is_relayed(now_s):
                self._schedule.on_phone(now_s)
            if now_s >= self._schedule.due_s:
                lags = await self._measure_lags()
                now_s = trio.current_time()
                self._track_outage(now_s)  # An uplink that has started meanwhile does not work yet.
                await self._write(self._compose(lags, now_s))

    def _track_outage(self, now_s: float) -> None:
        if all(uplink.reached for uplink in self._device.uplinks):
            self._down_since_s = None
        elif self._down_since_s is None:
            self._down_since_s = now_s

    def _is_outdated(self, previous: Heartbeat) -> bool:
        device = self._device
        linked = {key_id(peer.log_key) for peer in device.node.links.values()}
        return (
            device.neighbours.has_lost(linked)
            or any(contact.type is ContactType.LOST and contact.party in linked for contact in previous.contacts)
            or (bool(linked) and not previous.links)
            or self._has_uplink_changed(previous)
            or not device.site.carriers.isdisjoint(linked ^ {link.peer for link in previous.links})
            or previous.zone != device.node.zone
            or 1000 * abs(previous.skew_s - self._skew_s()) > 2 * CLOCK_NOISE_MS
            or has_moved(self._previous_clocks, self._clocks())
            or self._previous_ledgers != device.ledger_releases
        )

    def _has_uplink(self, now_s: float) -> bool:
        return self._device.site.is_relayed(now_s) or (bool(self._device.uplinks) and self._down_since_s is None)

    def _has_uplink_changed(self, previous: Heartbeat) -> bool:
        is_relayed = self._device.site.is_relayed(trio.current_time())
        if is_relayed or previous.is_relayed:
            return is_relayed != previous.is_relayed
        was_down = previous.uplink is not None and previous.uplink.down_s is not None
        return was_down != (self._down_since_s is not None) or (previous.uplink is None) == bool(self._device.uplinks)

    def _clocks(self) -> tuple[ClockOffset, ...]:
        return self._device.neighbours.clocks.offsets(self._device.surroundings.unix_ms(), trio.current_time())

    def _skew_s(self) -> int:
        return self._device.neighbours.skew_s(self._device.surroundings.unix_ms(), trio.current_time())

    async def _measure_lags(self) -> dict[bytes, int]:
        """Return the lag of each peer that is linked on return, by key id. Each takes a step of the event loop."""
        node, lags = self._device.node, dict[int, int]()
        while unmeasured := node.links.keys() - lags.keys():
            peer = node.peer_progress(min(unmeasured), trio.current_time())
            lags[peer.link] = min(UINT32_MAX, peer.they_lack.entries + peer.we_lack.entries)
            await self._device.precedence.end_step()
        return {key_id(peer.log_key): lags[link] for link, peer in node.links.items()}

    def _compose(self, lags: dict[bytes, int], now_s: float) -> Heartbeat:
        device = self._device
        on_site = [
            other
            for other in device.devices.all()
            if other.roles - _OFFICE_ROLES and other.serial not in device.trust.revocations
        ]
        contacts = device.neighbours.take_contacts(lags, now_s)
        devices = len(on_site)
        if device.site.is_relayed(now_s):
            devices = min(devices, _RELAYED_DEVICES_MAX)
            contacts = (*contacts, RELAY_MARKER)[-HEARTBEAT_CONTACTS_MAX:]
        uplink = self._uplink(now_s)
        # An idle uplink delays a heartbeat on its way to the ledger, and again from there to another site.
        uplinks = [log.device for log in device.views.heartbeats.logs() if log.newest.uplink]
        uplinks += [device.certificate] if uplink else []
        is_delayed = any(Role.SETTLEMENT not in author.roles for author in uplinks)
        next_s = self._schedule.advance(devices, now_s) + (2 * UPSTREAM_IDLE_S if is_delayed else 0)
        return Heartbeat(
            next_s=min(next_s, HEARTBEAT_INTERVAL_S_MAX),
            zone=device.node.zone,
            skew_s=self._skew_s(),
            links=tuple(map(PeerLink._make, lags.items())),
            contacts=contacts,
            uplink=uplink,
        )

    def _uplink(self, now_s: float) -> UplinkState | None:
        if self._device.site.is_relayed(now_s):
            return UplinkState(None, self._device.site.count_unsettled())
        if not self._device.uplinks:
            return None
        down_s = None if self._down_since_s is None else int(now_s - self._down_since_s)
        return UplinkState(down_s, max(uplink.remaining() for uplink in self._device.uplinks))

    async def _write(self, heartbeat: Heartbeat) -> None:
        clocks, ledgers, started_s = self._clocks(), dict(self._device.ledger_releases), trio.current_time()
        entries = [(Kind.CLOCKS, encode_clocks(clocks))] if has_moved((), clocks) else []
        if self._is_metered and self._previous is None:
            entries.insert(0, (Kind.METERED, METERED_BODY))
        # In the same commit, because a heartbeat without it shows an earlier release.
        if self._previous is None or ledgers != self._previous_ledgers:
            entries.insert(0, (Kind.RELEASE, encode_release_report(ledgers)))
        stated = self._own_settings if self._previous is None else None
        if await append_telemetry(self._device, *entries, (Kind.HEARTBEAT, heartbeat.encode()), stating=stated):
            self._previous, self._previous_clocks, self._previous_ledgers = heartbeat, clocks, ledgers
            self._slow_writes = self._slow_writes + 1 if trio.current_time() - started_s > SLOW_WRITE_S else 0


async def append_telemetry(device: Device, *entries: tuple[Kind, bytes], stating: OwnSettings | None = None) -> bool:
    """Append entries to the telemetry log. Return False instead if that would make a closed bar count as open."""
    was_shut_down = device.views.ends.has_ended(device.certificate.serial, device.trust.counts)

    def append(writer: LogWriter) -> bool:
        # A reader's directory is open in a program that does not sell.
        if was_shut_down and writer.head(Lane.CONTROL) is None:
            return False
        drafts = [EntryDraft(Lane.TELEMETRY, kind, body) for kind, body in entries]
        if stating is not None:
            ids = {key_id(device.certificate.log_key): [stating.confirmation_id(writer.open(Lane.TELEMETRY))]}
            drafts.insert(0, EntryDraft(Lane.TELEMETRY, Kind.CONFIRMATION, encode_confirmation(ids)))
        writer.append_all(drafts)
        return True

    await device.precedence.yield_to_tap()
    return await device.with_pen(append)
