"""Which versions of the lists and settings each device has confirmed to the office over a direct connection."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.shell.devices.device import Device
from mesh.shell.system.files import replace_advisory_file
from mesh.views.device_views import DeviceViews

CONFIRMATIONS_FILE: Final = "confirmed-lists.json"


def list_versions(views: DeviceViews) -> dict[str, str]:
    """Return an identifier of the current version of everything that has been published, by its label."""
    prices, staff, config = views.catalogue.current(), views.staff.current(), views.venue.document()
    deliveries = b"".join(sorted(delivery.encode() for delivery in views.stock.deliveries()))
    digests = {
        "Prices": prices and prices.digest,
        "Staff": staff and staff.digest,
        "Stock": deliveries and hashlib.sha256(deliveries).digest(),
        "Settings": config and config.digest,
    }
    return {label: digest.hex() for label, digest in digests.items() if digest}


class ListConfirmations:
    """The file is only a cache: without it, devices count as unconfirmed until they are reached again."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / CONFIRMATIONS_FILE
        self._versions: dict[str, dict[str, str]] = {}
        with suppress(OSError, ValueError):
            self._versions = json.loads(self._path.read_bytes())

    def record(self, manager: Device, holders: Iterable[DeviceCertificate]) -> None:
        """Note that `holders` store the manager's current lists."""
        with manager.views.changing:
            versions = list_versions(manager.views)
        updated = self._versions | {holder.fingerprint: versions for holder in holders}
        if updated != self._versions:
            self._versions = updated
            with suppress(OSError):
                replace_advisory_file(self._path, json.dumps(updated).encode())

    def lacking(self, device: DeviceCertificate, versions: Mapping[str, str]) -> list[str]:
        confirmed = self._versions.get(device.fingerprint, {})
        return [label for label, version in versions.items() if confirmed.get(label) != version]
