"""What `status`, `doctor` and the console say on a device that has verified its own revocation."""

from __future__ import annotations

import shlex
from collections.abc import Container
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING
from mesh.shell.system.alerts import Alert

REVOKED_CODE: Final = "revoked"


def revocation_alerts(certificate: DeviceCertificate, revoked: Container[int], directory: Path) -> list[Alert]:
    """Return a blocking warning if the device is revoked, and otherwise nothing."""
    if certificate.serial not in revoked:
        return []
    effect = ", and it takes no payments" if certificate.roles & SELLING else ""
    text = f"{certificate.name} was revoked by the office: peers refuse it{effect}. Its entries are kept"
    todo = (
        f"to hand them in, stop this program, copy {shlex.quote(str(directory.absolute()))} to the office or another "
        "trusted device, and run 'tapmesh device load DIRECTORY' there. A replacement needs new keys and another name"
    )
    return [Alert(REVOKED_CODE, text, todo, blocking=True)]
