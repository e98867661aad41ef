"""List the open approvals that the office knows of, and release them as a manager."""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import LocalError
from mesh.office.manager import open_manager
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.approval import Approval
from mesh.payments.remedies import Refusal, ShowDevices
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.completeness import awaited_devices, measure_nights
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.ticket_tills import lost_tills
from mesh.payments.views.wristbands.number import find_wristband
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, find_device, open_authority


@dataclass(frozen=True, slots=True)
class OpenApproval:
    approval: Approval
    device_name: str
    lost_till: DeviceCertificate | None
    """The till that reserved it, if that will never say what it did. A thief's payout would not count."""


def find_open_approvals(
    views: DeviceViews, number: str | None = None, *, only: Collection[bytes] | None = None
) -> list[OpenApproval]:
    """Return those of the wristband with this number, of `only` these ids, or of all. Raises `NoSuchWristband`."""
    if number is not None:
        only = [find_wristband(number, views.cards.cards())]
    if only is None:
        approvals = views.approvals.all_open()
    else:
        approvals = [approval for card in only for approval in views.approvals.open(card)]
    tills = lost_tills(views) if approvals else []
    return [
        OpenApproval(approval, _device_name(views, approval), _find_lost_till(views, tills, approval))
        for approval in approvals
    ]


def find_released_approvals(views: DeviceViews, only: Collection[bytes] | None = None) -> list[OpenApproval]:
    """Return the lost tills' approvals that were released, although their taps may have been made."""
    tills = lost_tills(views)
    return [
        OpenApproval(approval, _device_name(views, approval), _find_lost_till(views, tills, approval))
        for approval in views.approvals.released_unused({key_id(till.log_key) for till in tills})
        if only is None or approval.card in only
    ]


def _find_lost_till(
    views: DeviceViews, tills: Iterable[DeviceCertificate], approval: Approval
) -> DeviceCertificate | None:
    till = next((till for till in tills if key_id(till.log_key) == approval.device), None)
    return None if till is None or views.returns.is_missing(till.serial) else till


def may_be_paid_out(holdings: Holdings, reserved: OpenApproval) -> bool:
    """Return True if a till may have paid it out in cash just before it died, having reserved the whole balance."""
    return reserved.lost_till is not None and _fits_payout(holdings, reserved.approval)


def awaits_payout(holdings: Holdings, reserved: OpenApproval) -> bool:
    """Return True if `may_be_paid_out` would be true once its till is written off, which has not closed and synced."""
    approval = reserved.approval
    if reserved.lost_till is not None or not _fits_payout(holdings, approval):
        return False
    awaited = awaited_devices(measure_nights(holdings, find_nights(holdings.views)))
    devices = (progress.part.device for progress in awaited)
    return any(Role.TILL in device.roles and key_id(device.log_key) == approval.device for device in devices)


def _fits_payout(holdings: Holdings, approval: Approval) -> bool:
    if approval.is_reissue:
        return False
    return assess_payable(holdings.views, approval.card, entry_reader(holdings)).amount_minor == approval.amount_minor


def _device_name(views: DeviceViews, approval: Approval) -> str:
    return " or ".join(device.name for device in views.devices.sealing(approval.device)) or approval.device.hex()


async def list_approvals(venue: Path) -> list[OpenApproval]:
    async with open_manager(venue) as device:
        return find_open_approvals(device.views)


async def release_approvals(
    venue: Path,
    number: str | None,
    device_name: str | None = None,
    *,
    review: Callable[[Sequence[OpenApproval]], None] = lambda found: None,
) -> list[OpenApproval]:
    """Sign a release of each open approval of a wristband or a device, and return them. Raises `LocalError`."""
    async with open_manager(venue) as device:
        if device.certificate.serial in device.trust.revocations:
            raise LocalError(f"{device.certificate.name} is revoked, so other devices will not accept its release")
        found = find_open_approvals(device.views, number)
        if device_name is not None:
            named = find_device(open_authority(venue / AUTHORITY_DIRECTORY), device_name)
            if not named:
                raise Refusal(
                    f"no device is named {device_name!r}", ShowDevices().phrase(". '{}' lists the devices", "")
                )
            found = [one for one in found if one.approval.device in {key_id(holder.log_key) for holder in named}]
        if found:
            review(found)
        for one in found:
            await device.append(Lane.CONTROL, Kind.APPROVAL_RELEASE, one.approval.encode_release())
        return found
