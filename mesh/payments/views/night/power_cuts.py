"""Find the devices that stayed off after their zone's power cut, when no neighbour was left to report a lost link."""

from collections.abc import Iterator, Mapping
from typing import Final

from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.liveness import GRACE_MS, Liveness
from mesh.payments.views.night.nights import current_night, find_nights

BOOT_MS: Final = 60_000
"""How much later than its neighbours a device may start."""


def find_dark_devices(views: DeviceViews, liveness: Liveness, zones: Mapping[int, str]) -> set[int]:
    """Return the devices, of those in `zones`, whose network has restarted and run for `BOOT_MS` without them."""
    restarts_ms: dict[int, int] = {}
    for log in sorted(liveness.logs, key=lambda log: log.genesis.time_ms):
        started_ms = liveness.local_ms(log.device.serial, log.genesis.time_ms)
        if started_ms is not None and log.signed_ms - log.genesis.time_ms >= BOOT_MS:
            restarts_ms[log.device.serial] = started_ms

    def is_dark(serial: int) -> bool:
        if (heard_ms := liveness.of(serial).heard_ms) is None:
            return False
        restarted = {other for other, started_ms in restarts_ms.items() if heard_ms <= started_ms + GRACE_MS}
        return bool(restarted) and not restarted.isdisjoint(_last_network(serial, liveness, zones))

    dark = set(filter(is_dark, zones))
    bars = current_night(find_nights(views)).devices if dark else ()
    return dark - {bar.device.serial for bar in bars if bar.close or not bar.has_opened}


def _last_network(serial: int, liveness: Liveness, zones: Mapping[int, str]) -> Iterator[int]:
    """Yield the devices of its zone to which a device was last linked, directly or through others."""
    seen, pending = {serial}, [serial]
    while pending:
        log = liveness.newest.get(current := pending.pop())
        if log is not None:
            peers = [liveness.serial_of(link.peer) for link in log.newest.links]
        else:  # It writes no heartbeats.
            peers = [witness[0].serial] if (witness := liveness.of(current).last_peer) else []
        for peer in peers:
            if peer is not None and peer not in seen and zones.get(peer) == zones[serial]:
                seen.add(peer)
                pending.append(peer)
                yield peer
