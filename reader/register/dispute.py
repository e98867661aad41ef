"""A guest says at the till which side of a double spend is not his, and the till signs that the venue bears it."""

from __future__ import annotations

from mesh.core.currency import Currency
from mesh.core.kinds import Kind, Lane, Role
from mesh.device.own_logs import EntryDraft
from mesh.entries.reimbursement import ReimbursementBody
from mesh.entries.tap_body import AbortBody
from mesh.entries.transaction import HASH_PREFIX_BYTES
from mesh.errors import LocalError
from mesh.shell.devices.device import Device
from mesh.shell.service.notice_text import author_name
from mesh.views.wristbands.account import Reimbursement
from mesh.views.wristbands.number import wristband_number
from mesh.views.wristbands.reimbursements import SpendBranch
from mesh.views.wristbands.reissues import outgoing_reissues
from reader.wristbands.statement import disputed_sides


class CannotReimburse(LocalError):
    """This till cannot say that the venue bears it; nothing was changed."""


async def reimburse_side(device: Device, card: bytes, named: str) -> None:
    """Sign that the venue bears what was paid on the side with this number; returns after the fsync.

    To name it again changes nothing. This till may name the other side instead, unless moved money would be lacking.
    """
    side = _named_side(device, card, named)
    document, account = device.views.venue.document(), device.cards.account(card)
    if Role.TILL not in device.certificate.roles or document is None:
        raise CannotReimburse("only a till that has the venue document can do that. Nothing was changed")
    said = _existing_reimbursement(device, card, side)
    if said is not None and said.tap_id == side.taps[0].tap_id:
        return
    left_minor = document.caps.copy_minor - sum(one.amount_minor for one in account.borne if one != said)
    amount_minor = min(side.took_minor, left_minor)
    drafts: list[EntryDraft] = []
    if said is not None:
        if outgoing_reissues(account) and amount_minor < said.amount_minor:
            raise CannotReimburse(
                f"the money of wristband {wristband_number(card)} was moved already, with all that the copy paid on the other "
                f"side. Nothing was changed"
            )
        drafts.append(_withdrawal(device, card, said))
    if amount_minor > 0:
        body = ReimbursementBody(card, side.consumed, side.taps[0].tap_id, amount_minor)
        drafts.append(EntryDraft(Lane.MONEY, Kind.BORNE, body.encode()))
    if drafts:
        await device.with_pen(lambda pen: pen.append_all(drafts))


def reimbursement_text(device: Device, card: bytes, currency: Currency) -> str:
    """What the venue bears for this wristband, and what only a manager can decide; empty where it is nothing."""
    account = device.cards.account(card)
    took_minor = {side.taps[0].tap_id: side.took_minor for side in disputed_sides(device.cards, card)}
    borne_minor = sum(one.amount_minor for one in account.borne)
    over_minor = sum(max(0, took_minor.get(one.tap_id, 0) - one.amount_minor) for one in account.borne)
    if not borne_minor:
        return ""
    said = f"The venue bears {currency.format(borne_minor)} of it, which a copy paid"
    if over_minor:
        said += f". The copy paid {currency.format(over_minor)} more, above what a till may decide: ask a manager"
    return said


def _named_side(device: Device, card: bytes, named: str) -> SpendBranch:
    found, number = disputed_sides(device.cards, card), wristband_number(card)
    if not found:
        raise CannotReimburse(
            f"no double spend of wristband {number} is known here, so the venue bears nothing. 'reissue {number}' "
            f"moves what is left; about what the guest did not pay, a manager decides. Nothing was changed"
        )
    if not named.isdecimal() or not 1 <= int(named) <= len(found):
        raise CannotReimburse(
            f"{named!r} is none of the numbers on the screen, 1 to {len(found)}: type 'reissue {number} not 1' if what "
            f"stands beside 1 was not paid by the guest. Nothing was changed"
        )
    return found[int(named) - 1]


def _existing_reimbursement(device: Device, card: bytes, side: SpendBranch) -> Reimbursement | None:
    """What a till has said already of this double spend."""
    begins = {one.taps[0].tap_id for one in disputed_sides(device.cards, card) if one.consumed == side.consumed}
    return next((one for one in device.cards.account(card).borne if one.tap_id in begins), None)


def _withdrawal(device: Device, card: bytes, said: Reimbursement) -> EntryDraft:
    number, log_id = wristband_number(card), device.cards.log_ids()[said.log]
    if log_id not in device.own_logs:
        raise CannotReimburse(
            f"{author_name(device, log_id)} was told already that the other side is not the guest's. 'reissue "
            f"{number}' moves his money; if that was wrong, a manager decides. Nothing was changed"
        )
    body = AbortBody(said.entry_id, said.entry_id + bytes(HASH_PREFIX_BYTES))
    return EntryDraft(Lane.MONEY, Kind.ABORT, body.encode())
