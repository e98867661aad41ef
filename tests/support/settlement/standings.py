"""Runs the publisher of standing updates in process, and reads what it has stored."""

import random

from gateway.settlement.standings import StandingPublisher
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.log_flags import is_standings_log
from mesh.payments.entries.fields import BODY
from mesh.payments.entries.standings import decode_standing_update
from mesh.payments.views.device_views import DeviceViews
from mesh.testing.virtual.authority import InMemorySigner
from reader.tap.venue_views import VenueViews


class Publisher:
    """One process of a settlement service. Each of a service's processes needs another `seed`."""

    def __init__(self, ledger, service, seed=0):
        self.ledger = ledger
        signer, random_bytes = InMemorySigner(service), random.Random(seed).randbytes
        self.inner = StandingPublisher(ledger, service.certificate, signer, random_bytes)

    def prepare(self):
        while self.inner.prepare():
            pass

    def publish(self, time_ms=0):
        """Return the number of rows."""
        self.prepare()
        return self.inner.publish(time_ms)


class StoredLog:
    """The entries of a standings log, with the attributes by which tests pass a `LogWriter` around."""

    def __init__(self, log_id):
        self.log_id, self.entries = log_id, []

    def updates(self):
        return [decode_standing_update(fields[BODY]) for fields in validate_batch(self.log_id, self.entries).fields[1:]]


def standings_logs(ledger, known=None):
    """Return a ledger's standings logs by id. Those in `known` are extended in place."""
    logs = {} if known is None else known
    for chain in ledger.chains():
        if is_standings_log(parse_genesis(chain.entries[0], ledger.root)):
            log = logs.setdefault(chain.log_id, StoredLog(chain.log_id))
            log.entries += chain.entries[len(log.entries) :]
    return logs


def bar_with_updates_only(ledger, rng):
    views, deliveries = DeviceViews(ledger.root), []
    for log in standings_logs(ledger).values():
        genesis = parse_genesis(log.entries[0], ledger.root)
        views.fold(validate_batch(log.log_id, log.entries[:1]), genesis, None)
        deliveries += [(validate_batch(log.log_id, [entry]), genesis) for entry in log.entries[1:]]
    for batch, genesis in rng.sample(deliveries * 2, 2 * len(deliveries)):
        views.fold(batch, genesis, None)
    return VenueViews(views, bytes.hex)
