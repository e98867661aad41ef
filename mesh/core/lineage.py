"""The order of one author's logs.

A register or gateway lists all its earlier logs in each genesis, which takes quadratic space. A *chained* genesis lists
only the heads that no other genesis lists, usually one, and its nonce has the log's number. An office's manager writes
those, and so do the members of a chained mesh, who have one chain for each lane.
"""

from enum import Enum, auto

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis, KnownHead, parse_genesis
from mesh.core.kinds import Lane, Role
from mesh.core.log_flags import stated_log_number
from mesh.limits import CHAINED_HEADS_MAX

type LogOrder = tuple[int, int, bytes]


def is_office(device: DeviceCertificate) -> bool:
    """Return True for a manager without other roles. It signs no taps, whose aborts rest on a full list of logs."""
    return device.roles == {Role.MANAGER}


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


def log_order(genesis: Genesis) -> LogOrder:
    """Return the key that sorts one author's logs, oldest first, whichever of them are missing.

    The clock only breaks ties, which arise when the author is restored from a backup.
    """
    return log_number(genesis), genesis.time_ms, genesis.nonce


class Listing(Enum):
    """The heads that a new genesis lists."""

    ALL = auto()
    UNLISTED = auto()
    """Those that no genesis lists, which makes one chain."""
    UNLISTED_IN_LANE = auto()
    """Likewise with one chain for each lane."""


class Lineage:
    """An author's own logs, including those that peers have returned. It numbers and links the next one."""

    def __init__(self, root: VenueRoot, listing: Listing) -> None:
        self._root, self._listing = root, listing
        self._logs: dict[bytes, tuple[Genesis, KnownHead]] = {}
        self._listed_ids: set[bytes] = set()
        self._newest: dict[Lane, LogOrder] = {}

    @property
    def next_number(self) -> int:
        return max((number + 1 for number, _, _ in self._newest.values()), default=0)

    def record(self, genesis: Genesis, head: KnownHead) -> None:
        """Add a log, or advance its head."""
        if (known := self._logs.get(head.log_id)) is None:
            order = log_order(genesis)
            self._newest[genesis.lane] = max(order, self._newest.get(genesis.lane, order))
            self._listed_ids.update(listed.id for listed in genesis.known_heads)
        if known is None or known[1].seq <= head.seq:
            self._logs[head.log_id] = genesis, head

    def record_batch(self, batch: EntryBatch) -> None:
        """Record a batch that begins a log, or continues a recorded one."""
        genesis = self._logs[batch.log_id][0] if batch.first_seq else parse_genesis(batch.entries[0], self._root)
        self.record(genesis, KnownHead(batch.log_id, batch.last_seq, batch.tip_id))

    def is_newest(self, log_id: bytes) -> bool:
        """Return True if a recorded log is the last of its lane."""
        genesis, _ = self._logs[log_id]
        return log_order(genesis) == self._newest[genesis.lane]

    def predecessors(self, lane: Lane) -> list[KnownHead]:
        """Return the heads for a new genesis, oldest first. Any that do not fit are left to the next one."""
        logs = list(self._logs.values())
        if self._listing is not Listing.ALL:
            logs = [(genesis, head) for genesis, head in logs if head.id not in self._listed_ids]
        if self._listing is Listing.UNLISTED_IN_LANE:
            logs = [(genesis, head) for genesis, head in logs if genesis.lane is lane]
        heads = [head for _, head in sorted(logs, key=lambda log: log_order(log[0]))]
        return heads if self._listing is Listing.ALL else heads[-CHAINED_HEADS_MAX:]


def office_lineage(device: DeviceCertificate, root: VenueRoot) -> Lineage | None:
    """Return an empty lineage for an office's manager, and None for any other device of a venue."""
    return Lineage(root, Listing.UNLISTED) if is_office(device) else None
