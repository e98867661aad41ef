"""Which versions of the lists and settings each device has confirmed: to the office directly, or in a log."""

import hashlib
import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Role
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.running.device import Device
from mesh.payments.views.device_views import DeviceViews
from mesh.shell.system.files import replace_advisory_file

CONFIRMATIONS_FILE: Final = "confirmed-lists.json"


def list_versions(views: DeviceViews) -> dict[str, str]:
    """Return an identifier of the current version of everything that has been published, by its label."""
    prices, staff, config = views.catalogue.current(), views.staff.current(), views.venue.document()
    deliveries = [delivery.encode() for delivery in views.stock.deliveries()]
    counts = [count.encode() for count in views.stock.counts.trusted()]
    stock = b"".join(sorted(deliveries + counts))
    switches = b"".join(switch.entry_id for switch in views.sold_out.in_force())
    digests = {
        "Prices": prices and prices.digest,
        "Staff": staff and staff.digest,
        "Stock": stock and hashlib.sha256(stock).digest(),
        "Settings": config and (hashlib.sha256(config.digest + switches).digest() if switches else config.digest),
    }
    return {label: digest.hex() for label, digest in digests.items() if digest}


class ListConfirmations:
    """The file caches direct confirmations, which are the only ones from devices that log none."""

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

    def record_round(self, manager: Device, reached: Iterable[DeviceCertificate]) -> None:
        """Note the result of a publishing round. It says nothing about the entries of other managers."""
        if sum(Role.MANAGER in one.roles for one in manager.devices.all()) == 1:
            self.record(manager, reached)

    def lacking(self, views: DeviceViews, devices: Iterable[DeviceCertificate]) -> dict[DeviceCertificate, list[str]]:
        """Return each reader and till among `devices`, with the labels of the lists that it has not confirmed."""
        bars = {key_id(device.log_key): device for device in devices if device.roles & SELLING}
        versions, ids = list_versions(views), {one.type.title(): one.id for one in views.list_updates.current()}
        not_logged = views.confirmations.unconfirmed(set(ids.values()), bars)
        return {
            bar: [
                label
                for label, version in versions.items()
                if ids[label] in not_logged.get(key, ())
                and self._versions.get(bar.fingerprint, {}).get(label) != version
            ]
            for key, bar in bars.items()
        }
