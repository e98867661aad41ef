"""The input of the night report, from logs in memory."""

from random import Random

from mesh.core.chain import parse_genesis
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    AcknowledgementBatch,
    sign_acknowledgement_batch,
)
from mesh.payments.formats.currency import Currency
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.money import EventMoney
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.wording import Wording
from tests.support.devices.saved_tables import save
from tests.support.factory import LogWriter
from tests.support.replication.network import runs_of


class HeldLogs:
    """Implements `Holdings`. With a seed, short batches are folded in random order, some twice, between checkpoints."""

    def __init__(self, venue, logs, *, role=Role.MANAGER, seed=None, revocations=(), contested=()):
        self.certificate = venue.device("observer", role).certificate
        self.views = DeviceViews(venue.root)
        self.geneses = {log.log_id: parse_genesis(log.entries[0], venue.root) for log in logs}
        self.entries_read = 0
        self._logs = logs
        for log_id, genesis in self.geneses.items():
            self.views.open_log(log_id, genesis)
        batches, rng = [batch for log in logs for batch in runs_of(log)], Random(seed)
        if seed is not None:
            batches = [batch for log in logs for batch in runs_of(log, length=rng.randint(1, 6))]
            batches += [batch for log in logs for batch in runs_of(log, length=3) if rng.random() < 0.1]
            batches.sort(key=lambda batch: batch.first_seq + rng.choice((0, 0, 0, 0, 20)))
        for batch in batches:
            self.views.fold(batch, self.geneses[batch.log_id], None)
            if rng.random() < 0.1:
                save(self.views.tables)
        for log_id, seq in contested:
            self.views.contest(log_id, self.geneses[log_id], seq)
        for body in revocations:
            self.views.cards.revoke(parse_revocation(body, venue.root))

    def held_seq(self, log_id):
        return max((log.head_seq for log in self._logs if log.log_id == log_id), default=-1)

    def settled_seq(self, log_id):
        return self.views.receipts.safe_seq(log_id)

    def batches(self, log_id, first_seq, last_seq):
        for log in (log for log in self._logs if log.log_id == log_id):
            for batch in runs_of(log, first_seq, last_seq):
                self.entries_read += len(batch.ids)
                yield batch

    def money(self, night=None, cases=()):
        nights = find_nights(self.views)
        return EventMoney(self, nights, cases, Wording(Currency("EUR", 2), 0)).section(night or len(nights))


def acknowledgements(venue, *heads):
    """Return a gateway's log that acknowledges each (log, seq, sum of its sales)."""
    service, log = venue.device("ledger", Role.SETTLEMENT), LogWriter(venue.device("gate", Role.GATEWAY), Lane.CONTROL)
    listed = tuple(sorted(AcknowledgedHead(one.log_id, seq, sum_minor) for one, seq, sum_minor in heads))
    batch = AcknowledgementBatch(listed, bytes(16), service.certificate.der)
    log.append(Kind.ACK_BATCH, sign_acknowledgement_batch(service.sign, batch))
    return log
