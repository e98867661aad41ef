"""What a reader requires of its certificate and options."""

import click

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING
from mesh.errors import LocalError
from mesh.shell.net.network import Endpoint


def require_selling_role(certificate: DeviceCertificate) -> None:
    if not certificate.roles & SELLING:
        raise LocalError(
            f"{certificate.name} is not enrolled as a reader or till, so its charges would be invalid; nothing "
            "was started. Use a device with one of these roles"
        )


def require_screen_for_tablets(tablets: Endpoint | None, screen_port: int | None) -> None:
    if tablets is not None and screen_port is None:
        raise click.UsageError("--tablets needs --screen: tablets are paired on the bar's own screen")
