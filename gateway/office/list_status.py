"""Which bars have the current lists, for list_status.html."""

from __future__ import annotations

from collections.abc import Collection

from gateway.office.confirmations import list_versions
from gateway.office.handlers import Visit
from mesh.dashboard.text import natural_order
from mesh.payments.views.device_views import DeviceViews
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority


def list_status(visit: Visit, views: DeviceViews) -> tuple[list[str], list[tuple[str, Collection[str]]]]:
    """Return the labels of the published lists, and each bar with those that it has not confirmed."""
    devices, versions = open_authority(visit.venue / AUTHORITY_DIRECTORY).active_devices(), list_versions(views)
    bars = [(bar.name, labels) for bar, labels in visit.office.sync.confirmations.lacking(views, devices).items()]
    return list(versions), sorted(bars, key=lambda bar: (not bar[1], natural_order(bar[0])))
