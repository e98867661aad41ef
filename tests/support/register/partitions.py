"""Real checkouts, each with its own views, and a real ledger. Entries move only when a test says so.

::

    site = Site(tmp_path)
    a, b = site.reader("A"), site.reader("B")
    chip = site.top_up(a, 50_000)       # settled, and known everywhere
    b.is_online = False
    assert b.pay(chip.clone(), 5000)
    site.sync(a)                        # with the gateway, which forwards to the ledger
"""

from contextlib import ExitStack
from copy import replace

from gateway.settlement.api.service import build_batch, sign_decision
from gateway.settlement_api import OfferedBatch
from mesh.core.chain import encode_batch, parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.device.connection import Connection
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.acknowledgement_batch import sign_acknowledgement_batch
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.device_views import DeviceViews
from reader.orders.intent import SalesState
from reader.tap.checkout import Checkout
from reader.tap.events import Arm, TapNotice
from reader.tap.phases import Armed
from reader.tap.ports import ReaderIdentity
from reader.tap.venue_views import VenueViews
from reader.wristbands.offline_limits import Doubt
from tests.support.factory import LogWriter
from tests.support.register.checkout import Counter, World, greens, notices, reds
from tests.support.rules import config_log
from tests.support.settlement.standings import Publisher, standings_logs
from tests.support.settlement.stores import SqliteLedgers


class Replica:
    """The views of one device, and how many entries of each log it has."""

    def __init__(self, site, own_logs=()):
        self.site, self.counts = site, {}
        self.views = DeviceViews(site.root, own_logs={log.log_id for log in own_logs})
        self.receive(site.config, len(site.config.entries))

    def receive(self, log, count):
        known = self.counts.get(log, 0)
        if count > known:
            genesis = parse_genesis(log.entries[0], self.site.root)
            self.views.fold(validate_batch(log.log_id, log.entries[known:count]), genesis, None)
            self.counts[log] = count

    def append(self, log, kind, body):
        log.append(kind, body)
        self.receive(log, len(log.entries))

    def pull(self, other, lanes=tuple(Lane)):
        for log, count in other.counts.items():
            if parse_genesis(log.entries[0], self.site.root).lane in lanes:
                self.receive(log, count)


class Gateway(Replica):
    def __init__(self, site, name):
        super().__init__(site)
        self.log = LogWriter(site.world.venue.device(name, Role.GATEWAY), Lane.CONTROL)

    def forward(self):
        """Upload everything, and publish the ledger's responses, acknowledgements and standing updates."""
        ledger, service = self.site.ledger, self.site.service
        for log, count in self.counts.items():
            batches = (log.entries[first : min(count, first + 256)] for first in range(0, count, 256))
            ledger.accept([OfferedBatch(log.log_id, len(entries), encode_batch(entries)) for entries in batches])
        for check in ledger.answered(0, 9999).questions:
            if not self.views.checks.holds(response := sign_decision(service.sign, check, service.certificate.der)):
                self.append(self.log, Kind.CHECK_ANSWER, response)
        self.publish_acknowledgements()
        if self.site.publishes_standings and self.site.publisher.publish():
            standings_logs(ledger, self.site.standings_logs)
        for log in self.site.standings_logs.values():
            self.receive(log, len(log.entries))

    def publish_acknowledgements(self):
        ledger, service = self.site.ledger, self.site.service
        batch = build_batch(ledger, [log.log_id for log in self.counts], service.certificate.der)
        self.append(self.log, Kind.ACK_BATCH, sign_acknowledgement_batch(service.sign, batch))


class Site:
    """A per-tap cap of 50.00, and so an offline ceiling of 150.00 unless `limits` say otherwise."""

    publishes_standings = True
    """False for the settlement service of a release without standing updates."""

    def __init__(self, directory, ledgers=None, rules=RULES_LATEST, **limits):
        self.world = World()
        self.config = config_log(self.world.venue, rules, limits=ConfiguredLimits(**limits))
        self.world.terms = replace(self.world.terms, stated=ConfiguredLimits(**limits))
        self.root, self._directory, self._ledgers = self.world.venue.root, directory, ledgers or SqliteLedgers()
        self.service = self.world.venue.device("settlement", Role.SETTLEMENT)
        self._stack, self._starts, self.standings_logs = ExitStack(), 0, {}
        self.restart_ledger()
        self.gateway = Gateway(self, "gateway")
        self.readers = []
        self.office = LogWriter(self.world.venue.device("site office", Role.MANAGER), Lane.CONTROL)

    def publish(self, kind, body):
        self.gateway.append(self.office, kind, body)
        self.sync()

    def revoke(self, device, *cutoff):
        """Revoke a device, and tell every reader."""
        body = self.world.venue.revocation(device, *cutoff)
        self.publish(Kind.DEVICE, device.certificate.der)
        self.publish(Kind.REVOCATION, body)
        for reader in self.readers:
            reader.view.revoke(parse_revocation(body, self.root))

    def reader(self, name, *roles):
        self.readers.append(Reader(self, name, *roles))
        return self.readers[-1]

    def restart_ledger(self, *, is_lost=False):
        self.close()
        if is_lost:
            self._directory /= "new"
            self._directory.mkdir()
        self.ledger = self._stack.enter_context(self._ledgers.open(self._directory, self.root))
        self._starts += 1
        self.publisher = Publisher(self.ledger, self.service, self._starts)

    def close(self):
        self._stack.close()

    def sync(self, *readers):
        """Connect these readers to their gateways. The default is all that are online."""
        readers = readers or [reader for reader in self.readers if reader.is_online]
        for reader in readers:
            reader.gateway.pull(reader.replica)
        for gateway in dict.fromkeys(reader.gateway for reader in readers):
            gateway.forward()
        for reader in readers:
            reader.replica.pull(reader.gateway)

    def top_up(self, till, amount_minor, *, is_small=False):
        chip = self.world.chip(0, is_small=is_small)
        assert till.perform(chip, Operation.TOP_UP, amount_minor)
        self.sync()
        return chip


class Reader(Counter):
    """A reader that is also a till, unless it is given its roles."""

    is_metered = is_stall = False
    connection = Connection.ONLINE
    has_manager = True
    """True if a manager enters the PIN when the till asks for it."""

    def __init__(self, site, name, *roles):
        device = site.world.device(name, *(roles or (Role.READER, Role.TILL)))
        log, self.control = LogWriter(device), LogWriter(device, Lane.CONTROL)
        self.site, self.gateway, self.is_online = site, site.gateway, True
        self.replica = Replica(site, [log, self.control])
        super().__init__(site.world, device, log, self.replica.views.cards)

    def restart(self, last_sale=None):
        views = self.replica.views
        venue = VenueViews(
            views,
            bytes.hex,
            lambda: self.now_us,
            lambda: self.is_online,
            is_metered=self.is_metered,
            is_stall=self.is_stall,
            connection=lambda: self.connection,
        )
        venue.terms, venue.keys_by_id = lambda: self.world.terms, self.world.keys_by_id
        identity = ReaderIdentity(self.signer.certificate, self.signer, views.trust)
        sales = SalesState(last_sale=last_sale, partial=self.half, approvals=views.approvals.own_outstanding())
        self._counter = Checkout(venue, identity, lambda: self.now_us, list(self.stored.values()), sales)
        return self._all()

    def fold(self, first):
        self.replica.receive(self.log, len(self.log.entries))

    def _keep(self, work):
        super()._keep(work)
        for draft in work.entries:
            if draft.lane is Lane.CONTROL:
                self.replica.append(self.control, draft.kind, draft.body)

    def wait(self, seconds=0):
        self.now_us += seconds * 1_000_000
        return self.tick()

    def perform(self, chip, operation, amount_minor=0, about=b""):
        """Serve a guest who waits for an online check. Return the amount of the tap, or 0 if it was declined."""
        self.ring(operation, amount_minor, about)
        screens = self._serve(chip)
        if self.has_manager and (asked := [red for red in reds(screens) if red.refusal.cause is Doubt.UNAPPROVED]):
            self.happens(Arm(replace(asked[0].basket, is_overridden=True)))
            screens = self._serve(chip)
        return sum(green.intent.amount_minor for green in greens(screens))

    def _serve(self, chip):
        screens = self.hold(chip)
        if TapNotice.BALANCE_SYNCED in notices(screens):
            screens = self.hold(chip)
        for _ in range(2):  # A replacement whose amount falls is checked again.
            if TapNotice.CHECK_NEEDED not in notices(screens):
                break
            self.site.sync(self)
            self.wait(1)
            screens = self.hold(chip)
        if isinstance(self.machine.phase, Armed):
            self.cancel()
        return screens

    def pay(self, chip, amount_minor):
        return self.perform(chip, Operation.SALE, amount_minor)

    def pay_out(self, chip):
        return self.perform(chip, Operation.PAYOUT)

    def reissue(self, old, new):
        """Move the account that this till knows of."""
        newest = self.view.taps(old.card)[-1][1]
        return self.perform(new, Operation.REISSUE, self.view.account(old.card).balance_minor, newest)
