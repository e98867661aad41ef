"""Find the devices whose software cannot read acknowledgement batches, from the geneses of their logs.

Each genesis says whether its author reads batches (:mod:`mesh.core.log_flags`), and lists the device's earlier logs. A
device is *outdated* while it has a log without that flag that none of its other logs lists. An upgrade or a downgrade
therefore shows with the device's next log, whatever the clocks say. A device without a log has never run.
"""

from collections.abc import Container, Mapping
from itertools import islice

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis
from mesh.core.log_flags import LogFlag, has_flag
from mesh.replication.frontier import LogState


class UpgradeTracker:
    """Follows a node's logs, a mapping that only grows, and the serials of the `revoked` devices."""

    def __init__(self, logs: Mapping[bytes, LogState], revoked: Container[int]) -> None:
        self._logs, self._revoked = logs, revoked
        self._logs_seen = 0
        self._listed: dict[int, set[bytes]] = {}
        """By device serial: the logs that its geneses list."""
        self._latest_unflagged: dict[int, dict[bytes, DeviceCertificate]] = {}
        """By device serial: its unflagged logs that are not listed, with their author."""

    def outdated(self) -> list[DeviceCertificate]:
        """Return the unrevoked outdated devices, ordered by name."""
        if self._logs_seen < len(self._logs):
            for log_id, log in islice(self._logs.items(), self._logs_seen, None):
                self._add(log_id, log.genesis)
            self._logs_seen = len(self._logs)
        devices = (next(iter(logs.values())) for logs in self._latest_unflagged.values() if logs)
        unrevoked = (device for device in devices if device.serial not in self._revoked)
        return sorted(unrevoked, key=lambda device: (device.name, device.serial))

    def _add(self, log_id: bytes, genesis: Genesis) -> None:
        serial = genesis.certificate.serial
        listed, unflagged = self._listed.setdefault(serial, set()), self._latest_unflagged.setdefault(serial, {})
        if not has_flag(genesis, LogFlag.READS_ACK_BATCHES) and log_id not in listed:
            unflagged[log_id] = genesis.certificate
        for head in genesis.known_heads:
            listed.add(head.log_id)
            unflagged.pop(head.log_id, None)
