"""Detect two machines that run with one device identity, as after copying an SD card.

Every process draws a random instance id and sends it after the TLS handshake. Each of these shows a duplicate:

* A peer has this device's certificate and another instance id. With the same id, the device dialled itself.
* A peer's earlier instance returns after a later one was seen. After a restart the earlier one never returns.
* A peer ends our link because another instance of this device connected. After a restart nobody is left to read that.
"""

import secrets
from collections import deque
from collections.abc import Callable
from typing import Final

import trio

from mesh.advice import Advice
from mesh.core.certificate import DeviceCertificate
from mesh.shell.net.tls import INSTANCE_BYTES
from mesh.shell.system.alerts import Alert

DUPLICATE_WARNING_S: Final = 600.0
"""A warning ends this long after the last evidence."""
INSTANCES_PER_DEVICE_MAX: Final = 64


def duplicate_alert(name: str, evidence: str, *, is_own: bool) -> Alert:
    """Return the warning that the device `name` runs twice. It blocks only the affected device."""
    return Alert(
        "duplicate",
        f"two machines run with the same identity, {name} ({evidence}): its SD card or directory was probably copied. "
        f"{Advice.DUPLICATE_EFFECT.text()}",
        Advice.DUPLICATE.text(),
        blocking=is_own,
    )


class DuplicateDetector:
    """The instances that one process has seen, and the resulting warnings."""

    def __init__(
        self,
        own: DeviceCertificate,
        report: Callable[[str], None],
        random_bytes: Callable[[int], bytes] = secrets.token_bytes,
    ) -> None:
        self.instance = random_bytes(INSTANCE_BYTES)
        self._own, self._report = own, report
        self._instances: dict[int, deque[bytes]] = {}
        """By serial number, the most recent last."""
        self._warnings: dict[int, tuple[float, Alert]] = {}
        """By serial number, with the time of expiry."""

    def connected(self, peer: DeviceCertificate, instance: bytes) -> None:
        """Record an authenticated peer."""
        if instance == self.instance:
            return
        if peer.serial == self._own.serial:
            self._warn(peer, "detected by this device")
            return
        seen = self._instances.setdefault(peer.serial, deque(maxlen=INSTANCES_PER_DEVICE_MAX))
        if instance in seen:
            if instance != seen[-1]:
                self._warn(peer, "both connect to this device")
            seen.remove(instance)
        seen.append(instance)

    def on_reported(self, peer: DeviceCertificate) -> None:
        """Record that a peer ended its link because another instance of this device connected."""
        self._warn(self._own, f"reported by {peer.name}")

    def alerts(self) -> list[Alert]:
        """Return the current warnings."""
        return [alert for until, alert in self._warnings.values() if trio.current_time() < until]

    def _warn(self, device: DeviceCertificate, evidence: str) -> None:
        alert = duplicate_alert(device.name, evidence, is_own=device.serial == self._own.serial)
        now, earlier = trio.current_time(), self._warnings.get(device.serial)
        self._warnings[device.serial] = now + DUPLICATE_WARNING_S, alert
        if earlier is None or earlier[0] <= now:
            self._report(f"{alert.text}; {alert.todo}")
