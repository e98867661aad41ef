"""Decide which devices an observer cannot judge, because its site is metered (docs/spec/heartbeat.md). No I/O.

A metered site downloads neither the sales nor the heartbeats of other sites, so their silence and their missing entries
prove nothing. Those devices are *unknown*. Its own devices reach it over the local network, and are judged as usual.

The hard case is a device that is not heard. It belongs to the site if it has been linked to it since the site's devices
last started, or shares a zone with it. Earlier links prove nothing, because all boards are set up on one network. A
device that has since reached the ledger without being heard here has moved, whatever its links and its zone were.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Role
from mesh.core.zone import plain_zone
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.liveness import DEFAULT_PROMISE_S, GRACE_MS, Liveness
from mesh.payments.views.night.undelivered import locate_devices

_MOBILE_ROLES: Final = frozenset({Role.COURIER, Role.MANAGER})
_NEVER_METERED: Final = frozenset({Role.SETTLEMENT, Role.MANAGER})
"""The ledger has every entry. An office must be able to decide about every register, or no event could be finished."""


class Viewpoint(Struct, frozen=True):
    """What a device knows at first hand, besides its views."""

    device: DeviceCertificate
    is_metered: bool
    """Its own setting, if that is known. Its newest heartbeats state it too."""
    linked: Collection[int]
    zones: Mapping[int, str]
    """The zones that it and its peers announce now, by serial."""
    settled_seq: Callable[[bytes], int]
    """Returns the last seq of a log that the ledger is known to have."""


def find_unknown_devices(views: DeviceViews, liveness: Liveness, viewpoint: Viewpoint) -> frozenset[int]:
    """Return the serials of the devices outside the observer's site if that is metered, and otherwise none."""
    metered = {serial for serial, log in liveness.newest.items() if log.is_metered}
    if viewpoint.is_metered:
        metered.add(viewpoint.device.serial)
    if not metered or viewpoint.device.roles & _NEVER_METERED:
        return frozenset()
    survey = _SiteSurvey(views, liveness, viewpoint)
    site = survey.find_members(metered)
    if metered.isdisjoint(site) or any(map(survey.downloads_for_site, site - metered)):
        return frozenset()
    return frozenset(device.serial for device in views.devices.all()) - site


def find_unknown_registers(views: DeviceViews, unknown: Collection[int]) -> list[DeviceCertificate]:
    """Return the selling devices among the `unknown` serials. Without any, a metered site lacks no sale."""
    return [device for device in views.devices.all() if device.serial in unknown and device.roles & SELLING]


class _SiteSurvey:
    def __init__(self, views: DeviceViews, liveness: Liveness, viewpoint: Viewpoint) -> None:
        self._views = views
        self._liveness = liveness
        self._viewpoint = viewpoint
        self._mobile = {device.serial for device in views.devices.all() if device.roles & _MOBILE_ROLES}
        active = (log for serial, log in liveness.newest.items() if liveness.of(serial).is_active)
        self._linked = {*viewpoint.linked, *self._serials(link.peer for log in active for link in log.newest.links)}
        """The devices that have a link now."""

    def find_members(self, metered: Collection[int]) -> set[int]:
        """Return the devices of the observer's site, running or not."""
        site = {self._viewpoint.device.serial, *self._viewpoint.linked}
        # A courier or an office meets the devices of every site.
        pending = list(site - self._mobile)
        while pending:
            found = {peer for peer in self._peers(pending.pop()) - site if not self._has_moved(peer)}
            site |= found
            pending += found - self._mobile
        return site | {serial for serial in self._share_a_zone(site, metered) - site if not self._has_moved(serial)}

    def downloads_for_site(self, serial: int) -> bool:
        """Return True if a member without the setting has a working uplink, and so brings the whole event."""
        log = self._liveness.newest.get(serial)
        return log is not None and log.has_uplink and serial not in self._mobile and self._liveness.of(serial).is_active

    def _peers(self, serial: int) -> set[int]:
        """Return the devices to which a device has been linked since it last started."""
        log = self._liveness.newest.get(serial)
        if log is None:
            return set()
        return self._serials([*(link.peer for link in log.newest.links), *(contact.party for contact in log.contacts)])

    def _serials(self, parties: Iterable[bytes]) -> set[int]:
        return {serial for party in parties if (serial := self._liveness.serial_of(party)) is not None}

    def _share_a_zone(self, site: Collection[int], metered: Collection[int]) -> set[int]:
        located = locate_devices(self._views, self._viewpoint.zones)
        zones = {serial: plain_zone(zone) for serial, zone in located.items()}
        own_zones = {zones[serial] for serial in site if serial in zones}
        serials = {serial for serial, zone in zones.items() if zone in own_zones}
        config = self._views.venue.document()
        if config is None or len(config.zones) < 2:
            return serials.intersection(metered)  # Every site is in the only zone, but the others need not be metered.
        return serials

    def _has_moved(self, serial: int) -> bool:
        """Return True if the ledger has news of a device that would also have come over the local network."""
        if serial in self._linked:
            return False
        closes = self._views.closes
        money_logs = closes.money_logs(serial)
        if any(self._viewpoint.settled_seq(log_id) > closes.last_seq(log_id) for log_id in money_logs):
            return True
        # A metered site downloads control logs, whose timestamps are signs of life.
        evidence = self._liveness.of(serial)
        if evidence.heard_ms is None or evidence.has_wrong_clock:
            return False
        local_ms = [] if evidence.last_peer is None else [evidence.last_peer[1] + 1000 * DEFAULT_PROMISE_S]
        log = self._liveness.newest.get(serial)
        if log is not None and (signed_ms := self._liveness.local_ms(serial, log.signed_ms)) is not None:
            local_ms.append(signed_ms + 1000 * log.newest.next_s)
        if not local_ms:
            return not money_logs
        return evidence.heard_ms > max(local_ms) + GRACE_MS
