"""The proof that a till needs before it replaces a wristband, and the PINs (spec/tap.md, "Proof for a replacement").

| The guest has | Proves ownership | Also if reported lost | Stands in for the ledger |
|---|---|---|---|
| the number, which screens show to anybody | no | no | no |
| the old chip, or its access code | yes | no: a finder has both | no |
| the help desk's PIN, which needs a block | yes | yes | no |
| the manager's PIN | yes | yes | yes |
"""

import hmac
from functools import partial
from typing import Final, NamedTuple

from mesh.core.kinds import Operation, Role
from mesh.messages import _, join
from mesh.office.location import is_stall_directory
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.running.device import Device
from mesh.payments.views.config.override_pin import is_override_pin, replacement_pin
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from reader.register.access_codes import check_access_code
from reader.register.drawer import RegisterError, WrongPin
from reader.register.permissions import PinNeeded
from reader.tap.events import Balance, Red
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.offline_limits import Doubt
from reader.wristbands.statement import REISSUE_REASONS

MANAGERS_PIN: Final = _("Manager's PIN")
_MANAGERS_PIN_FOR_LOST: Final = _("Reported lost: manager's PIN")
_HELP_DESKS_PIN: Final = _("Replacement PIN from the help desk")
_OWNERS_CHIP: Final = REISSUE_REASONS - {DeclineReason.REPLACED}
"""The declines of a chip that still proves ownership. The owner of a replaced one has given it up as lost."""


class AtCounter(NamedTuple):
    """What the till knows of the guest in front of it, and of its own connection."""

    last: Balance | Red | None = None
    """The screen for the wristband that was last presented."""
    has_left: bool = False
    """True if that was too long ago, or if the till has shown anything since."""
    is_offline: bool = False


class Proof(NamedTuple):
    """What staff have entered to show that a wristband is the guest's."""

    code: str = ""
    pin: str = ""


class Clearance(NamedTuple):
    """The fields of the same names for :class:`reader.tap.commands.NewOrder`."""

    is_overridden: bool = False
    lacks_proof: bool = False
    is_owner_confirmed: bool = False


async def clear_replacement(device: Device, card: bytes, proof: Proof, counter: AtCounter, command: str) -> Clearance:
    """Raise `RegisterError` unless the wristband may be replaced. `command` is the order without its proof."""
    config, blocks = device.venue.document(), device.views.blocks.in_force(card, device.cards)
    is_stall = is_stall_directory(device.identity.directory)
    if counter.is_offline and not is_stall and _is_unsettled_override(device, card):
        text = _(
            "try again when this till is online: this wristband is itself a replacement that was made offline. "
            "Nothing was changed"
        )
        raise RegisterError(text)
    is_proven = not blocks and _is_chip_presented(card, counter)
    if proof.code and not blocks:
        check_access_code(device, card, proof.code)
        is_proven = True
    elif proof.pin:
        from_desk = [replacement_pin(config.card_id_key, card, one.blocked_ms) for one in blocks] if config else []
        is_proven = any(hmac.compare_digest(proof.pin.encode(), pin.encode()) for pin in from_desk)
        if not is_proven:
            refusal = _refuse_pin(is_lost=bool(blocks), needs_manager=counter.is_offline and not is_stall)
            await check_manager_pin(device, proof.pin, refusal, is_lost=bool(blocks))
            has_proof = _was_declined_for_pin(card, counter) or (not blocks and _is_chip_presented(card, counter))
            # A manager who vouches for the owner also answers a block that this till has yet to hear of.
            is_vouched_for = bool(blocks) or not has_proof
            return Clearance(is_overridden=True, lacks_proof=not has_proof, is_owner_confirmed=is_vouched_for)

    if counter.is_offline and not is_stall:  # Ask now: a dispute would be recorded, and then the tap declined.
        raise _ask_for_managers_pin(command, is_lost=bool(blocks) and not is_proven)
    if blocks and not is_proven:
        raise _ask_for_help_desk(command)
    is_exempt = is_stall and config is not None and not config.override_pin
    if not is_proven and not is_exempt:
        raise _ask_for_proof(card, command)
    return Clearance(is_owner_confirmed=bool(blocks))


def _is_unsettled_override(device: Device, card: bytes) -> bool:
    """Return True if a PIN moved the balance here, and the ledger lacks that. Each further move could be spent too."""
    views, cards = device.views, device.cards
    if not any(Role.SETTLEMENT in other.roles for other in views.devices.all()):
        return False  # No acknowledgement would ever come.
    unapproved, is_settled = views.overrides.unapproved(), views.receipts.covers
    moves = (tap for old in cards.replaced_by_reissue(card) for tap in outgoing_reissues(cards.account(old)))
    by_pin = (tap for tap in moves if (cards.log_id(tap), tap.tap_id) in unapproved)
    return not all(is_settled(cards.log_id(tap), tap.seq) for tap in by_pin)


def _is_chip_presented(card: bytes, counter: AtCounter) -> bool:
    last = counter.last
    if last is None or counter.has_left or last.card != card:
        return False
    return isinstance(last, Balance) or last.refusal.reason in _OWNERS_CHIP


def _was_declined_for_pin(card: bytes, counter: AtCounter) -> bool:
    """Return True if the PIN repeats a replacement that had its proof, and lacked only the ledger's approval."""
    match counter.last:
        case Red(basket=basket, refusal=refusal) if basket is not None and basket.operation is Operation.REISSUE:
            return refusal.cause is Doubt.UNAPPROVED and decode_record(basket.about).card == card
        case _:
            return False


async def check_manager_pin(
    device: Device, pin: str, refusal: WrongPin | None = None, *, is_lost: bool = False
) -> None:
    """Raise `RegisterError` unless this is the event's manager's PIN. `refusal` is the error for a wrong one."""
    config = device.venue.document()
    stored = None if config is None else config.override_pin
    if stored:
        is_right = await device.surroundings.in_thread(partial(is_override_pin, stored, pin))
        if is_right:
            return
    if not stored and not is_lost:
        raise RegisterError(_("sync this till with the office: it has no manager's PIN yet. Nothing was changed"))
    raise refusal or WrongPin(_("wrong manager's PIN. Nothing was changed"))


def _refuse_pin(*, is_lost: bool, needs_manager: bool) -> WrongPin:
    """Return the error for a replacement's wrong PIN. Without the block, a till cannot recognise the help desk's."""
    if is_lost and not needs_manager:
        text = _("wrong replacement PIN: send the guest to the help desk. Nothing was changed")
        return WrongPin(text, _HELP_DESKS_PIN)
    text = _("wrong manager's PIN. The help desk's PIN does not work here: ask a manager. Nothing was changed")
    return WrongPin(text, _MANAGERS_PIN_FOR_LOST if is_lost else MANAGERS_PIN)


def _ask_for_managers_pin(command: str, *, is_lost: bool) -> PinNeeded:
    text = _(
        "this till is offline: a manager must confirm the owner, and type '{command} override' and the manager's PIN. "
        "The office shows it under Wristbands. Nothing was changed"
    ).vary(
        on_page="this till is offline: a manager must confirm the owner, and enter the manager's PIN. The office "
        "shows it under Wristbands. Nothing was changed"
    )
    title = _MANAGERS_PIN_FOR_LOST if is_lost else MANAGERS_PIN
    warning = _("This wristband was reported lost") if is_lost else ""
    return PinNeeded(join(". ", (text.format(command=command), warning)), f"{command} override", title)


def _ask_for_help_desk(command: str) -> PinNeeded:
    text = _(
        "this wristband was reported lost: the help desk must confirm its owner. Then type '{command}' and the "
        "PIN. Nothing was changed"
    ).vary(on_page="this wristband was reported lost: the help desk must confirm its owner. Nothing was changed")
    verb = f"{command} override"
    return PinNeeded(text.format(command=verb), verb, _HELP_DESKS_PIN)


def _ask_for_proof(card: bytes, command: str) -> PinNeeded:
    text = _(
        "ask the guest for proof: tap wristband {number} and try again, or type '{command} code' and its access code. "
        "Without either, type '{command} override' and the PIN of the help desk or the manager. Nothing was changed"
    ).vary(on_page="ask the guest for wristband {number} or its access code, or send them to the help desk")
    return PinNeeded(text.format(number=wristband_number(card), command=command), command)
