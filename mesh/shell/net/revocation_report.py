"""A peer's report that this device was revoked (docs/spec/revocation.md, "Links").

The report is not signed by the venue's root key, and a stolen device could send it. So it only warns.
"""

from typing import Final

import trio

from mesh.advice import Advice
from mesh.core.certificate import DeviceCertificate
from mesh.shell.system.alerts import Alert

WARNING_S: Final = 3600.0
"""How long the warning lasts after the latest report."""


class RevocationReport:
    def __init__(self) -> None:
        self._peer_name = ""
        self._expires_at = float("-inf")

    def on_reported(self, peer: DeviceCertificate) -> None:
        self._peer_name, self._expires_at = peer.name, trio.current_time() + WARNING_S

    def alerts(self) -> list[Alert]:
        if trio.current_time() >= self._expires_at:
            return []
        text = f"{self._peer_name} reports that this device was revoked. If so, whatever it now records is invalid"
        return [Alert("reported_revoked", text, Advice.REPORTED_REVOKED.text())]
