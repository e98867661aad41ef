"""The names of the devices that adjustments refer to. A device that died before its first sync has no log."""

from __future__ import annotations

from contextlib import suppress

from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.certificate import parse_device_certificate
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind
from mesh.core.log_flags import is_decision_log
from mesh.errors import PeerError


class DeviceNames:
    def __init__(self, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._rows, self._logs = rows, logs
        self._next_seq: dict[int, int] = {}
        self.by_serial: dict[int, str] = {}

    def update(self) -> None:
        """Read the logs' own certificates, and those that managers have published since the last call."""
        for log in self._logs.by_id.values():
            self.by_serial[log.certificate.serial] = log.certificate.name
            if is_decision_log(log.genesis):
                for _, data in self._rows.entries(log.number, self._next_seq.get(log.number, 0)):
                    entry = decode_entry(data)
                    self._next_seq[log.number] = entry.seq + 1
                    if entry.kind == Kind.DEVICE:
                        with suppress(PeerError):
                            device = parse_device_certificate(entry.body, self._logs.root)
                            self.by_serial[device.serial] = device.name
