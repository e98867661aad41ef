"""Draft a manager's decisions about devices and about the end of the event (docs/spec/night.md)."""

from itertools import islice

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Kind
from mesh.limits import KNOWN_HEADS_MAX
from mesh.payments.entries.night import EVERY_NIGHT, WriteOffBody
from mesh.payments.entries.night_mark import SignOff, SignOffType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.record import DeviceRecord, merge_heads


def draft_sign_off(
    views: DeviceViews,
    device: DeviceCertificate,
    sign_off_type: SignOffType,
    night: int | None = None,
    reason: str = "",
) -> SignOff:
    """Return a decision that covers all that is known here of the device, up to `night` or else the newest."""
    nights = find_nights(views)
    night = night or nights[-1].number
    if sign_off_type is SignOffType.RETIRED or not device.roles & SELLING:
        return SignOff(sign_off_type, device.serial, night, {}, reason)
    parts = filter(None, (one.part_of(device.serial) for one in nights[:night]))
    heads = merge_heads(head for part in parts for head in part.known.items())
    record = DeviceRecord(views, device, ())
    for log_id in heads.keys() & record.stated.keys():  # The ledger may have more than the devices do.
        views.receipts.verify(log_id)
        heads[log_id] = max(heads[log_id], views.receipts.safe_seq(log_id))
    if sign_off_type is SignOffType.LOST:
        heads |= record.control_heads()
    elif (part := nights[night - 1].part_of(device.serial)) is not None:
        heads |= dict.fromkeys(part.reopenings, 0)
    return SignOff(sign_off_type, device.serial, night, dict(islice(heads.items(), KNOWN_HEADS_MAX)), reason)


def sign_off_entries(sign_off: SignOff) -> list[tuple[Kind, bytes]]:
    """Return the control entries to commit together. Earlier releases read only the WRITE_OFF."""
    entries = [(Kind.SIGN_OFF, sign_off.encode())]
    if sign_off.type is not SignOffType.RETIRED:
        night = EVERY_NIGHT if sign_off.type is SignOffType.LOST else sign_off.night
        entries.append((Kind.WRITE_OFF, WriteOffBody(sign_off.serial, night, sign_off.reason).encode()))
    return entries
