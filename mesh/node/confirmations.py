"""Remembers which of a member's entries its peers have confirmed, so that a restart without peers still knows."""

import json
from contextlib import suppress
from typing import Final

from mesh.errors import LocalError
from mesh.node.index import APPLICATION_LANE
from mesh.shell.devices.host import Host
from mesh.shell.system.files import read_file, replace_advisory_file

_FILE_BYTES_MAX: Final = 16 * 1024 * 1024


class Confirmations:
    """A cache: without its file, entries count as unconfirmed until a peer confirms them again."""

    def __init__(self, host: Host) -> None:
        self._node, self._path = host.node, host.identity.directory / "confirmed.json"
        self._saved: dict[str, tuple[int, int]] = {}
        """By log id, in hexadecimal: the highest confirmed seq, and the serial number of the peer."""
        self.reconnected: set[int] = set()
        """Peers that have connected in this run. They confirm everything anew, unless they have lost it."""
        with suppress(LocalError, ValueError, TypeError, AttributeError):
            saved = json.loads(read_file(self._path, bytes_max=_FILE_BYTES_MAX, meaning="confirmations"))
            self._saved = {log: (int(seq), int(peer)) for log, (seq, peer) in saved.items()}

    def count_unconfirmed(self) -> int:
        return self._survey()[0]

    def save(self) -> None:
        if (confirmed := self._survey()[1]) != self._saved:
            replace_advisory_file(self._path, json.dumps(confirmed).encode())

    def _survey(self) -> tuple[int, dict[str, tuple[int, int]]]:
        node, unconfirmed, confirmed = self._node, 0, {}
        for log in node.own_replicas():
            if node.frontier.logs[log.log_id].genesis.lane is not APPLICATION_LANE or log.log_id in node.untrusted_from:
                continue
            seq, peer = self._saved.get(log.log_id.hex(), (0, 0))
            if peer in self.reconnected or peer in node.revocations:
                seq = 0
            if log.kept_by_one > seq:
                seq, peer = log.kept_by_one, log.holders[0].serial
            if seq:
                confirmed[log.log_id.hex()] = seq, peer
            unconfirmed += max(0, log.head_seq - seq)
        return unconfirmed, confirmed
