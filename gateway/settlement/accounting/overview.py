"""The devices that the ledger is waiting for, and the gateways that it depends on. No I/O."""

from collections.abc import Mapping
from typing import Final

from gateway.settlement.accounting.holdings import LedgerHoldings
from mesh.core.kinds import Role
from mesh.payments.views.monitoring.open_bars import OpenBar
from mesh.payments.views.night.liveness import Liveness
from mesh.payments.views.night.provisional import WaitReason, find_finality

_NO_DEVICE: Final = 0
"""The observer's serial. A ledger does not know its service, which has no heartbeats."""


class LedgerOverview:
    """A snapshot that reads only the control logs and both ends of the others."""

    def __init__(self, holdings: LedgerHoldings) -> None:
        holdings.fold_closes()
        holdings.fold_activity()
        self._views = views = holdings.views
        self.finality, self.renewals = find_finality(holdings), views.renewals
        self.heard_ms: dict[int, int] = {}
        """The time of each device's newest entry by its own clock, by serial."""
        for log_id, time_ms in holdings.last_ms.items():
            serial = holdings.geneses[log_id].certificate.serial
            self.heard_ms[serial] = max(time_ms, self.heard_ms.get(serial, 0))
        self.bars = views.open_bars.open_bars(views.devices.all(), views.trust.revocations)
        """All unrevoked selling devices, longest silent first."""
        self.gateways = [
            device
            for device in views.devices.all()
            if Role.GATEWAY in device.roles and device.serial not in views.trust.revocations
        ]

    def liveness(self, now_ms: int, contacts: Mapping[int, int]) -> Liveness:
        """Decide which devices are running. `contacts` has the time of each device's last request, by serial."""
        return Liveness(self._views, _NO_DEVICE, now_ms, None, self.heard_ms.items(), contacts.items())

    def unclosed_bars(self) -> list[OpenBar]:
        """Return the selling devices whose close a night is waiting for."""
        serials = {wait.device.serial for wait in self.finality.awaited if wait.reason is WaitReason.NOT_CLOSED}
        return [bar for bar in self.bars if bar.device.serial in serials]

    def unstopped_bars(self) -> list[OpenBar]:
        """Return the selling devices whose newest process has not shut down, even if it has closed its night."""
        stopped = {reader.device.serial for reader in self._views.ends.ended(self._views.trust.counts)}
        return [bar for bar in self.bars if bar.device.serial not in stopped]
