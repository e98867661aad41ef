"""APPROVAL_RELEASE: an approval will not be used, so the money that it reserved is available again."""

from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.approval import Approval, decode_release


def may_release(author: DeviceCertificate, approval: Approval) -> bool:
    """Return True for a manager and for the device that asked.

    Revocation makes no difference: it would otherwise reserve the money of guests who left long ago.
    """
    return Role.MANAGER in author.roles or key_id(author.log_key) == approval.device


def _validate(body: bytes, author: DeviceCertificate) -> str | None:
    if may_release(author, decode_release(body)):
        return None
    return "only a manager can release another device's approval"


def _show(approval: Approval) -> dict[str, DisplayValue]:
    return {
        "card": approval.card.hex(),
        "record": approval.record.hex(),
        "device": approval.device.hex(),
        "amount_minor": approval.amount_minor,
    }


APPROVAL_RELEASE: Final = EntryDefinition(
    Kind.APPROVAL_RELEASE, Lane.CONTROL, decode_release, _show, SELLING | {Role.MANAGER}, _validate
)
