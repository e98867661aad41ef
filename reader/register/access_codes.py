"""A wristband's access code at the register: showing it to its guest, and checking it before a replacement.

The code is a password for the balance, so it is never part of a reply's `text` or `fields`, which are logged.
"""

import hmac
from functools import partial
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.messages import _, sentences, with_full_stop
from mesh.payments.formats.access_code import access_code, access_link, derive_access_key, is_access_code
from mesh.payments.running.device import Device
from mesh.payments.views.config.override_pin import is_override_pin, replacement_pin
from mesh.payments.views.wristbands.number import wristband_number
from mesh.web.qr import qr_svg, qr_text
from reader.display.panel_parts import Light, Panel
from reader.orders.operations import OPERATIONS, TOP_UPS
from reader.register.drawer import RegisterError, WrongPin
from reader.register.permissions import PinNeeded
from reader.register.reply import SHEET_S, RegisterReply
from reader.tap.events import Balance, Green, Red, Screen
from reader.wristbands.authorisation import DeclineReason

COMMANDS: Final = frozenset({"code", "access code"})


class GuestAccess(NamedTuple):
    """What a guest needs for the guest page."""

    number: str
    code: str
    link: str
    """The text of the QR code."""
    page: str
    """The guest page's address, or an empty string."""

    @property
    def caption(self) -> str:
        return _("Wristband {number}, access code {code}").format(number=self.number, code=self.code)


class Proof(NamedTuple):
    """What staff have entered to show that a wristband is the guest's."""

    code: str = ""
    manager_pin: str = ""


def guest_access(device: Device, card: bytes) -> GuestAccess:
    """Derive a wristband's access code, or raise `RegisterError` if this device cannot."""
    key, config = _access_key(device), device.venue.document()
    page = "" if config is None else config.guest_page or ""
    return GuestAccess(wristband_number(card), access_code(key, card), access_link(page, key, card), page)


def _access_key(device: Device) -> bytes:
    config = device.venue.document()
    if config is not None and not config.has_access_codes:
        raise RegisterError(_("this event has no access codes, because an older version created it. Ask at the office"))
    if config is None or (card_mac_key := device.views.card_mac_key(config)) is None:
        raise RegisterError(_("connect this reader to another device: it has not received the key for access codes"))
    return derive_access_key(card_mac_key)


def show_access_code(device: Device, shown: Screen | None) -> RegisterReply:
    """Show the code of the wristband whose balance is on the screen. A blank or suspect wristband gets none."""
    _access_key(device)
    if device.certificate.serial in device.trust.revocations:
        raise RegisterError(_("this device is revoked"))
    match shown:
        case Balance(card=card, account=account) if account.signed_record:
            access = guest_access(device, card)
        case Red(card=card, basket=None, refusal=refusal) if refusal.reason is DeclineReason.PAID_OUT:
            access = guest_access(device, card)
        case Balance():
            raise RegisterError(_("this wristband has no access code yet: top it up first"))
        case Red(basket=None):
            raise RegisterError(_("send the guest to the office: the code of a declined wristband is not shown"))
        case _:
            raise RegisterError(_("tap the wristband without an order first, then ask for its access code"))
    panel = _code_panel(access, _("ACCESS CODE"), _("Photograph this code, and keep it secret."))
    text = f"The access code of wristband {access.number} is shown on the screen or terminal, and is not logged."
    secret = f"{qr_text(access.link)}{access.caption}"
    return RegisterReply("access_code", text, panel, SHEET_S, {"wristband": access.number}, secret=secret)


def guest_link_panel(device: Device, result: Green) -> Panel | None:
    """Return the guest page's QR code after a first top-up or a replacement, unless wristbands have printed codes."""
    config, tap = device.venue.document(), result.intent
    is_first = tap.operation in TOP_UPS and tap.amount_minor == result.balance_minor
    is_new = is_first or tap.info is OPERATIONS[Operation.REISSUE]
    if not is_new or config is None or not config.guest_page or config.printed_codes:
        return None
    try:
        access = guest_access(device, tap.card)
    except RegisterError:
        return None
    return _code_panel(access, _("GUEST PAGE"), _("Scan this to get your balance back later, and keep it secret."))


def _code_panel(access: GuestAccess, title: str, advice: str) -> Panel:
    staff = sentences(with_full_stop(access.caption), advice)
    return Panel(Light.PLAIN, title, attendee=advice, staff=staff, qr=qr_svg(access.link))


async def check_proof(device: Device, card: bytes, proof: Proof) -> bool:
    """Raise `RegisterError` unless the wristband may be replaced. Return True if only a manager's PIN allows it.

    A code that is given is checked even where the venue does not require one.
    """
    config, number = device.venue.document(), wristband_number(card)
    if proof.code:
        if not is_access_code(_access_key(device), card, proof.code):
            raise RegisterError(
                _("check the access code: it is wrong for wristband {number}. Nothing was changed").format(
                    number=number
                )
            )
        return False
    if config is None or not config.reissue_needs_code:
        return False
    if not proof.manager_pin:
        text = _(
            "ask the guest for the access code, and type 'reissue {number} code' and the code. Without it, a manager "
            "can type 'reissue {number} override' and the manager's PIN. Nothing was changed"
        ).vary(on_page="try again, and enter the access code of wristband {number}. Nothing was changed")
        raise RegisterError(text.format(number=number))
    await check_manager_pin(device, proof.manager_pin)
    return True


async def check_owner(device: Device, card: bytes, pin: str, command: str) -> bool:
    """Like :func:`check_proof`, for a lost wristband, whose finder may have its code. `command` takes the PIN."""
    config = device.venue.document()
    owners_pins = None
    # The help desk must not be able to avoid a required access code by blocking the wristband.
    if config is not None and not config.reissue_needs_code:
        blocks = device.views.blocks.in_force(card, device.cards)
        owners_pins = [replacement_pin(config.card_id_key, card, block.blocked_ms) for block in blocks]
    if not pin:
        title = _("Manager's PIN") if owners_pins is None else _("Replacement PIN from the help desk")
        text = _(
            "this wristband was reported lost: the help desk must confirm its owner. Then type '{command}' and the "
            "PIN. Nothing was changed"
        ).vary(on_page="this wristband was reported lost: the help desk must confirm its owner. Nothing was changed")
        raise PinNeeded(text.format(command=command), command, title)
    if owners_pins is None:
        await check_manager_pin(device, pin)
        return True
    if not any(hmac.compare_digest(pin.encode(), expected.encode()) for expected in owners_pins):
        raise WrongPin(_("wrong replacement PIN: send the guest to the help desk. Nothing was changed"))
    return False


async def check_manager_pin(device: Device, pin: str) -> None:
    """Raise `RegisterError` unless this is the event's manager's PIN."""
    config = device.venue.document()
    if config is None or not config.override_pin:
        raise RegisterError(_("ask at the office: this event has no manager's PIN. Nothing was changed"))
    if not await device.surroundings.in_thread(partial(is_override_pin, config.override_pin, pin)):
        raise WrongPin(_("wrong manager's PIN. Nothing was changed"))
