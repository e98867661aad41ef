"""The printable poster for staff phones, with QR codes to join the bars' Wi-Fi and to open the courier page.

It also explains how to make a phone stay on a Wi-Fi without internet access, and rejoin it at the next bar.
"""

import html
from collections.abc import Mapping
from importlib.resources import files
from string import Template
from typing import Final

from mesh.errors import LocalError
from mesh.messages import _, render
from mesh.payments.service.program import ACCESS_POINT
from mesh.web.qr import qr_svg

_ESCAPED: Final = str.maketrans({character: f"\\{character}" for character in '\\;,":'})
_TEXTS: Final = {
    "heading": _("Courier: carry the sales on your phone"),
    "scan_once": _("Scan each code once with your phone's camera app, then keep the tab open."),
    "join_heading": _("Join the Wi-Fi"),
    "no_internet": _("This Wi-Fi has no internet. If your phone asks, choose to stay connected."),
    "android": _("On Android, also choose “Don't ask again” or “Always connect”, so that it rejoins at every bar."),
    "open_heading": _("Open the page"),
    "normal_tab": _("Use a normal tab. A private tab loses its data when you close it."),
    "mobile_data": _(
        "Leave mobile data on, unless the page cannot connect at a bar. If asked, allow access to nearby devices."
    ),
    "follow_heading": _("Follow the page"),
    "follow": _(
        "Stay here until the page tells you where to go, and keep it open when you get there. Nothing is transferred "
        "while the phone is locked. The Wi-Fi and the page are the same at every bar."
    ),
}


class BadAccessPointConfig(LocalError):
    """The hostapd.conf lacks the network name or the password."""


def render_poster(settings: str, catalogue: Mapping[str, str] | None = None, language: str = "en") -> str:
    """Return the poster's HTML for the text of a hostapd.conf, or raise :class:`BadAccessPointConfig`."""
    lines = [line.strip() for line in settings.splitlines()]
    values = dict(line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))
    name, password = values.get("ssid", ""), values.get("wpa_passphrase", "")
    if not name or not password:
        raise BadAccessPointConfig("expected a hostapd.conf with an ssid and a wpa_passphrase; no poster was made")
    address = f"http://{ACCESS_POINT[0]}"
    join = f"WIFI:T:WPA;S:{name.translate(_ESCAPED)};P:{password.translate(_ESCAPED)};;"
    page = Template(files(__package__).joinpath("poster.html").read_text("utf-8"))
    texts = _TEXTS | {
        "network": _("Network: {name}").format(name=name),
        "password": _("Password: {password}").format(password=password),
    }
    escaped = {key: html.escape(render(text, catalogue or {})) for key, text in texts.items()}
    return page.substitute(escaped, language=language, address=address, join=qr_svg(join), open=qr_svg(address))
