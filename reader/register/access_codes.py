"""A wristband's access code at the register: showing it to its guest, and checking it before a replacement.

The code is a password for the balance, so it is never part of a reply's `text` or `fields`, which are logged.
"""

from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.messages import _, sentences, with_full_stop
from mesh.payments.formats.access_code import access_code, access_link, derive_access_key, is_access_code
from mesh.payments.running.device import Device
from mesh.payments.views.wristbands.number import wristband_number
from mesh.web.qr import qr_svg, qr_text
from reader.display.panel_parts import Light, Panel
from reader.orders.operations import OPERATIONS, TOP_UPS
from reader.register.drawer import RegisterError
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


def check_access_code(device: Device, card: bytes, code: str) -> None:
    """Raise `RegisterError` unless this is the wristband's code."""
    if not is_access_code(_access_key(device), card, code):
        text = _("check the access code: it is wrong for wristband {number}. Nothing was changed")
        raise RegisterError(text.format(number=wristband_number(card)))
