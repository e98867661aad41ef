"""List the open approvals that the office knows of, and release them as a manager."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from mesh.core.approval import Approval
from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError
from mesh.shell.office.authority import open_manager
from mesh.views.device_views import DeviceViews
from mesh.views.wristbands.number import find_wristband


@dataclass(frozen=True, slots=True)
class OpenApproval:
    approval: Approval
    device_name: str


def find_open_approvals(views: DeviceViews, number: str | None = None) -> list[OpenApproval]:
    """Return those of the wristband with this number, or of all. Raises `NoSuchWristband`."""
    if number is None:
        approvals = views.approvals.all_open()
    else:
        approvals = views.approvals.open(find_wristband(number, views.cards.cards()))
    return [OpenApproval(approval, _device_name(views, approval)) for approval in approvals]


def _device_name(views: DeviceViews, approval: Approval) -> str:
    return " or ".join(device.name for device in views.devices.sealing(approval.device)) or approval.device.hex()


async def list_approvals(venue: Path) -> list[OpenApproval]:
    async with open_manager(venue) as device:
        return find_open_approvals(device.views)


async def release_approvals(venue: Path, number: str) -> list[OpenApproval]:
    """Sign a release of each open approval of a wristband, and return them. Raises `LocalError`."""
    async with open_manager(venue) as device:
        if device.certificate.serial in device.trust.revocations:
            raise LocalError(f"{device.certificate.name} is revoked, so other devices will not accept its release")
        found = find_open_approvals(device.views, number)
        for one in found:
            await device.append(Lane.CONTROL, Kind.APPROVAL_RELEASE, one.approval.encode_release())
        return found
