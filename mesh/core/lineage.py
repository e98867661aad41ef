"""The order of one author's logs.

A register or gateway lists all its earlier logs in each genesis, which takes quadratic space. A *chained* genesis lists
only the heads that no other genesis lists, usually one, and its nonce has the log's number. An office's manager writes
those, and so do the members of a chained mesh, who have one chain for each lane.
"""

from collections.abc import Iterable

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis, KnownHead
from mesh.core.kinds import Lane, Role
from mesh.core.log_flags import stated_log_number
from mesh.limits import CHAINED_HEADS_MAX


def is_office(device: DeviceCertificate) -> bool:
    """Return True for a manager without other roles. It signs no taps, whose aborts rest on a full list of logs."""
    return device.roles == {Role.MANAGER}


def unlisted_heads(heads: Iterable[KnownHead], geneses: Iterable[Genesis]) -> list[KnownHead]:
    """Return the heads that none of `geneses` lists, in their order."""
    listed = {head.id for genesis in geneses for head in genesis.known_heads}
    return [head for head in heads if head.id not in listed]


def is_successor(genesis: Genesis, log_id: bytes, earlier: Genesis) -> bool:
    """Return True if the author had the log `log_id`, which begins with `earlier`, when it signed `genesis`."""
    if (number := stated_log_number(genesis)) is not None:
        return number > log_number(earlier)
    return any(head.log_id == log_id for head in genesis.known_heads)


def log_number(genesis: Genesis) -> int:
    """Return a number that exceeds that of every log that the author knew when it opened this one.

    A genesis that states no number lists all those logs, up to `KNOWN_HEADS_MAX`.
    """
    stated = stated_log_number(genesis)
    return len(genesis.known_heads) if stated is None else stated


def log_order(genesis: Genesis) -> tuple[int, int, bytes]:
    """Return the key that sorts one author's logs, oldest first, whichever of them are missing.

    The clock only breaks ties, which arise when the author is restored from a backup.
    """
    return log_number(genesis), genesis.time_ms, genesis.nonce


class Lineage:
    """A member's own logs, including those that peers have returned. One thread may record while another asks."""

    def __init__(self, *, is_chained: bool) -> None:
        self._is_chained = is_chained
        self._logs: dict[bytes, tuple[Genesis, KnownHead]] = {}
        self._newest: dict[Lane, Genesis] = {}
        self.next_number = 0

    def record(self, genesis: Genesis, head: KnownHead) -> None:
        self.next_number = max(self.next_number, log_number(genesis) + 1)
        self._newest[genesis.lane] = max(genesis, self._newest.get(genesis.lane, genesis), key=log_order)
        self._logs[head.log_id] = genesis, head

    def is_newest(self, log_id: bytes) -> bool:
        """Return True if a recorded log is the last of its lane."""
        genesis, _ = self._logs[log_id]
        return genesis == self._newest[genesis.lane]

    def predecessors(self, lane: Lane) -> list[KnownHead]:
        """Return the heads for a new genesis, oldest first. Any that do not fit are left to the next one."""
        logs = sorted(self._logs.copy().values(), key=lambda log: log_order(log[0]))
        if not self._is_chained:
            return [head for _, head in logs]
        heads = (head for genesis, head in logs if genesis.lane is lane)
        return unlisted_heads(heads, (genesis for genesis, _ in logs))[-CHAINED_HEADS_MAX:]
