"""A venue with a cloned wristband and two managers, as logs that devices and ledgers can be built from."""

from copy import replace

from gateway.settlement_api import OfferedBatch
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.wristbands.cases import find_cases
from mesh.payments.views.wristbands.resolution import draft_decision
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import make_config

VENUE = Venue()
TILL = VENUE.device("Till", Role.TILL)
BARS = [VENUE.device(f"Bar {name}", Role.READER) for name in "ABC"]
MANAGERS = [VENUE.device(name, Role.MANAGER) for name in ("office", "deputy")]


class Replica:
    """The part of `Holdings` that cases need, over whole logs."""

    def __init__(self, logs):
        self.views, self._logs = DeviceViews(VENUE.root), {log.log_id: log for log in logs}
        self.geneses = {log.log_id: parse_genesis(log.entries[0], VENUE.root) for log in logs}
        for log in logs:
            batch = validate_batch(log.log_id, log.entries)
            self.views.fold(batch, self.geneses[log.log_id], None)
            for *_, kind, body in batch.fields:
                if kind == Kind.REVOCATION:
                    self.views.cards.revoke(parse_revocation(body, VENUE.root))
        self.source = HeldCases(self)

    def held_seq(self, log_id):
        return self._logs[log_id].head_seq

    def batches(self, log_id, first_seq, last_seq):
        if entries := self._logs[log_id].entries[first_seq : last_seq + 1]:
            yield validate_batch(log_id, entries)

    def cases(self):
        return find_cases(self.source)

    def account(self, band):
        return self.views.cards.account(band.card)

    def standing(self, band):
        return self.views.cards.standing(band.card, record_hash(band.sealed), band.record.parent, bytes(16))

    def accepts(self, band):
        """Return True if the logs give a reader no reason to decline this chip."""
        standing = self.standing(band)
        reasons = (standing.consumed_by, standing.sibling, standing.replaced_by, standing.is_rejected_copy)
        return not standing.conflicts and not any(reasons)


class ClonedWristband:
    """EUR 50.00. The guest paid 10.00 at Bar A (`own`), and a clone paid 30.00 at Bar B (`stolen`)."""

    def __init__(self, cap_minor=15000, rules=RULES_LATEST):
        self.office, self.deputy = (LogWriter(manager, Lane.CONTROL) for manager in MANAGERS)
        limits = ConfiguredLimits(copy_cap_minor=cap_minor)
        event = VENUE.root.venue_id[:4]
        fields = make_config(event=event, limits=limits, rules=rules)
        self._changes = [make_initial_change(self.office.log_id, fields)]
        self.office.append(Kind.VENUE_CHANGE, self._changes[0])
        self.till, self.bar_a, self.bar_b, self.bar_c = map(LogWriter, (TILL, *BARS))
        self.logs = [self.office, self.deputy, self.till, self.bar_a, self.bar_b, self.bar_c]
        self.band = Wristband(VENUE, 1)
        self.band.issue(self.till, 5000)
        self.copy, self.spare = self.band.clone(), self.band.clone()
        self.own, self.stolen = self.band.sell(self.bar_a, 1000), self.copy.sell(self.bar_b, 3000)

    def replica(self, *, without=()):
        return Replica([log for log in self.logs if log not in without])

    def edit(self, **changes):
        self._changes.append(make_change(self._changes, self.office.log_id, ConfigEdit(**changes)))
        self.office.append(Kind.VENUE_CHANGE, self._changes[-1])

    def draft(self, action, tap, *, without=()):
        """Draft a decision about the case that the tap is in, keeping its branch."""
        replica, written = self.replica(without=without), record_hash(tap.written)[:16]
        case, kept = next(
            (case, branch) for case in replica.cases() for branch in case.branches if branch.first_record == written
        )
        return draft_decision(replica.source, case, action, kept, replica.views.venue.document())

    def decide(self, action, tap, *, by=None, without=(), **changes):
        decision = replace(self.draft(action, tap, without=without).decision, **changes)
        (by or self.office).append(decision.kind, decision.encode())

    def reimburse(self, tap, amount_minor):
        consumed = record_hash(tap.witness[:RECORD_BYTES])[:16]
        self.till.append(Kind.BORNE, ReimbursementBody(self.band.card, consumed, tap.tap_id, amount_minor).encode())


def uploads(logs):
    return [OfferedBatch(*run) for log in logs for run in log.runs()]
