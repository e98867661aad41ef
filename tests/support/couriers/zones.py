"""Running devices in separate zones, for tests of what a courier loads."""

from copy import replace
from random import Random

from mesh.core.chain import parse_genesis, split_batch, validate_batch
from mesh.core.issuance import issue_device
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.sale import Order, PaymentMethod, SaleBody, Tender, open_amount_line
from mesh.replication.events import BatchImported
from mesh.shell.identity.authority import open_authority
from tests.support.factory import LogWriter, Venue

BUDGET = 200_000
UNKNOWN_KIND = 999


def append_filler(log, body_bytes=166):
    """Append an entry that does not compress, so that it takes about `body_bytes` + 70 of a budget."""
    log.append(UNKNOWN_KIND, Random(log.head_id).randbytes(body_bytes))


def append_sale(log):
    """Append a sale of 5.00 whose random fields make it take about 180 bytes of a budget, like a festival's entries."""
    random = Random(log.head_id)
    order = Order(random.randbytes(32), 0, 0, 0, (open_amount_line(500),))
    tender = Tender(PaymentMethod.CARD, 500, random.randbytes(60))
    log.append(Kind.SALE, SaleBody(1, random.randbytes(16), order, (tender,)).encode())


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
        self, name, count, *, role=Role.READER, lane=Lane.MONEY, settled=True, body_bytes=166, device=None, **options
    ):
        """Return a log with `count` entries after its genesis, which `near` stores."""
        log = LogWriter(device or self._authors.enrol(name, role), lane, **options)
        self.grow(log, count, settled=settled, body_bytes=body_bytes)
        return log

    def grow(self, log, count, *, settled=True, body_bytes=166):
        for _ in range(count):
            if settled:
                append_filler(log, body_bytes)
            else:
                append_sale(log)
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
