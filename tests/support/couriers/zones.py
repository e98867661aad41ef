"""Running devices in separate zones, for tests of what a courier loads."""

from dataclasses import replace

from mesh.core.chain import parse_genesis, split_batch, validate_batch
from mesh.core.issuance import issue_device
from mesh.core.kinds import Kind, Lane, Role
from mesh.replication.events import BatchImported
from mesh.shell.identity.authority import open_authority
from tests.support.couriers.site import CASH_SALE
from tests.support.factory import LogWriter, Venue

BUDGET = 200_000
UNKNOWN_KIND = 999


class Authors:
    """Issues an office's certificates for devices that do not run."""

    def __init__(self, office):
        self._authority, self._keys = open_authority(office.directory / "authority"), Venue()

    def enrol(self, name, role, **changes):
        author = self._keys.device(name, role)
        fields = {key: getattr(author.certificate, key) for key in ("name", "link_key", "log_key", "roles", "serial")}
        return replace(author, certificate=issue_device(self._authority.key, self._authority.root, **fields | changes))


class Site:
    """Running devices in separate zones, and authors whose logs a test writes."""

    def __init__(self, office, places):
        self.near, self.far, self.third = places
        self.settled = {}
        self._authors = Authors(office)
        for place in places:
            place.device.views.receipts.safe_seq = lambda log_id: self.settled.get(log_id, -1)

    def log(
        self, name, count, *, role=Role.READER, lane=Lane.MONEY, settled=True, body=bytes(100), device=None, **options
    ):
        """Return a log with `count` entries after its genesis, which `near` stores."""
        log = LogWriter(device or self._authors.enrol(name, role), lane, **options)
        self.grow(log, count, settled=settled, body=body)
        return log

    def grow(self, log, count, *, settled=True, body=bytes(100)):
        for _ in range(count):
            log.append(*((UNKNOWN_KIND, body) if settled else (Kind.SALE, CASH_SALE)))
        if settled:
            self.settled[log.log_id] = log.head_seq
        store(self.near, log, log.head_seq - count)


def store(place, log, first_seq=0):
    genesis = parse_genesis(log.entries[0], place.device.root)
    for log_id, count, blob in log.runs(first_seq):
        place.device.post(BatchImported(genesis, validate_batch(log_id, split_batch(count, blob))))


def has_entry(place, log, seq):
    known = place.device.node.frontier.logs.get(log.log_id)
    return known is not None and any(branch.from_seq <= seq <= branch.head.seq for branch in known.branches.values())
