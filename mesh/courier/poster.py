"""The printable poster for staff phones, with QR codes to join the bars' Wi-Fi and to open the courier page.

It also explains how to stop a phone from leaving a Wi-Fi without internet access, or from preferring mobile data.
"""

from __future__ import annotations

import html
from importlib.resources import files
from string import Template
from typing import Final

from mesh.errors import LocalError
from mesh.shell.service.program import ACCESS_POINT
from mesh.web.qr import qr_svg

_ESCAPED: Final = str.maketrans({character: f"\\{character}" for character in '\\;,":'})


class BadAccessPointConfig(LocalError):
    """The hostapd.conf lacks the network name or the password."""


def render_poster(settings: str) -> str:
    """Return the poster's HTML for the text of a hostapd.conf, or raise :class:`BadAccessPointConfig`."""
    lines = [line.strip() for line in settings.splitlines()]
    values = dict(line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))
    name, password = values.get("ssid", ""), values.get("wpa_passphrase", "")
    if not name or not password:
        raise BadAccessPointConfig("this is not a hostapd.conf with an ssid and a wpa_passphrase; no poster was made")
    address = f"http://{ACCESS_POINT[0]}"
    join = f"WIFI:T:WPA;S:{name.translate(_ESCAPED)};P:{password.translate(_ESCAPED)};;"
    page = Template(files(__package__).joinpath("poster.html").read_text("utf-8"))
    texts = {"name": html.escape(name), "password": html.escape(password), "address": address}
    return page.substitute(texts, join=qr_svg(join), open=qr_svg(address))
