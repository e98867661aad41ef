"""An event after which no wristband's payout equals the balance on its chip, each for another reason."""

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.office.payouts.claims import open_claims
from mesh.office.venue import read_config
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.ticket import CreditPart, TicketList
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.entries.wristband_record import key_id, record_hash
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.formats.online_check import CheckResponse, CheckVerdict, sign_check_response
from mesh.payments.formats.tap_labels import ALLOWANCE, with_prefix
from mesh.payments.formats.ticket_code import ticket_id
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.devices.replicas import store_logs
from tests.support.factory import Wristband
from tests.support.guest_page import BEER, FISH, IBAN, GuestEvent, create_office
from tests.support.histories.tickets import Load, TicketScene
from tests.support.payout_desk import Desk


class UnevenEvent(GuestEvent):
    """Each of `bands` was issued with 50.00. All are claimed, except for those named "unclaimed"."""

    def __init__(self, directory):
        super().__init__(directory, create_office(directory / "event"))
        self.desk, self.bands = Desk(self), {}
        self.service = self.venue.device("Ledger", Role.SETTLEMENT)
        self.open(self.service, Lane.CONTROL)
        self._trade()
        self._replace()
        self._load_ticket_twice()
        self._reserve()
        self._import_claims()
        self._pay_and_adjust()
        (self.office / "manager" / REPLICA_FILE).unlink()
        self.desk.receive_logs()

    def _new(self, name):
        self.bands[name] = self.issue(10 + len(self.bands), 5000)
        return self.bands[name]

    def _trade(self):
        limits = ConfiguredLimits(bar_returns_cap_minor=1000)
        self.manager.append(
            Kind.VENUE_CHANGE, make_change(self._changes, self.manager.log_id, ConfigEdit(limits=limits))
        )
        self._new("excess return").tap(self.bar, Operation.DEPOSIT_RETURN, 1200)

        self._new("crew").tap(self.till, Operation.REFUND, 3000, tap_id=with_prefix(bytes(16), ALLOWANCE))
        self.order(self.bands["crew"], (BEER, 2))

        silent_bar = self.open(self.venue.device("Beach bar", Role.READER))
        self.logs.remove(silent_bar)
        self.open(silent_bar.device, Lane.CONTROL)
        self._new("missing taps").sell(silent_bar, 700)
        self.order(self.bands["missing taps"], (BEER, 1))

        clone = self._new("cloned").clone()
        self.order(self.bands["cloned"], (BEER, 1))
        self.order(clone, (FISH, 1))

        for name in ("lost", "lost and unclaimed"):
            block = WristbandBlock(self._new(name).card, blocked_ms=self.bar.time_ms)
            self.manager.append(Kind.WRISTBAND_BLOCK, block.encode())
        for name in ("paid", "returned", "expired", "corrected", "unclaimed"):
            self._new(name)

    def _replace(self):
        """The till does not know of the guest's last beer."""
        old = self._new("replaced")
        self.till.time_ms = self.bar.time_ms + 60_000
        self.bands["replacement"] = Wristband(self.venue, 99)
        self.bands["replacement"].reissue(self.till, old, old.balance)
        self.order(old, (BEER, 1))

    def _load_ticket_twice(self):
        ticket = ticket_id(read_config(self.office).card_id_key, "k3Xw9-scanned-twice")
        self.manager.append(Kind.TICKET_LIST, TicketList(1, False, {ticket: 3000}).encode())
        for band in (self.band, self._new("duplicate credit")):
            self.till.time_ms += 60_000
            tap = band.propose(self.till.device, Operation.TOP_UP, 3000)
            TicketScene.announce(load := Load(band, self.till, CreditPart(ticket, 0), tap), 3000)
            TicketScene.commit(load)

    def _reserve(self):
        band = self._new("reserved")
        approval = Approval(
            band.card, record_hash(band.sealed)[:16], key_id(self.till.device.public_key), bytes(4), 0, 900
        )
        response = CheckResponse(
            band.card, approval.subject, CheckVerdict.ALLOWED, 5000, 1, self.service.certificate.der
        )
        gateway = self.open(self.venue.device("Gateway", Role.GATEWAY), Lane.CONTROL)
        gateway.append(Kind.CHECK_ANSWER, sign_check_response(self.service.sign, response))

    def _import_claims(self):
        store_logs(self.office / "manager", *self.logs)
        rows = (f"{band.card.hex()},Guest,{IBAN}" for name, band in self.bands.items() if "unclaimed" not in name)
        (path := self.directory / "claims.csv").write_text("\n".join(["wristband,name,iban", *rows]), "utf-8")
        self.desk.run("import", path)

    def _pay_and_adjust(self):
        with open_claims(self.office) as claims:
            by_wristband = {stored.claim.wristband: stored.claim for stored in claims.store.load()}
        paid, returned = (self.pay(by_wristband[self.bands[name].card], 5000) for name in ("paid", "returned"))
        self.release(paid)
        self.release(returned)
        self.reverse(returned)
        for name, reason, amount_minor in (
            ("paid", Reason.CORRECTION, 300),
            ("corrected", Reason.CORRECTION, -800),
            ("expired", Reason.EXPIRY, -5000),
        ):
            card = self.bands[name].card
            adjustment = ManagerAdjustment(reason=reason, subject=bytes(16), card=card, wristband_minor=amount_minor)
            self.manager.append(Kind.MANAGER_ADJUSTMENT, adjustment.encode())
