"""An event in which a manager refunds purchases."""

from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind
from mesh.office.adjustments.refunds import refundable_amounts
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import Order, SaleBody, Tender
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.wristbands.cases import branch_name
from tests.support.factory import Wristband
from tests.support.settlement.mishap import Mishap


class RefundEvent(Mishap):
    """Tacos has Bar A, and the organiser Bar B. Both sync."""

    def __init__(self, directory, **options):
        super().__init__(directory, **options)
        self.late.clear()
        self.bar = self.bars[0]

    def buy(self, *lines, payments=None):
        """Sign a receipt that these wristbands or methods pay, and return its taps."""
        taps = []
        tenders = []
        for payer, minor in payments or [(self.guest, sum(line.gross_minor for line in lines))]:
            if isinstance(payer, Wristband):
                taps.append(payer.sell(self.bar.log, minor))
                tenders.append(Tender(PaymentMethod.WRISTBAND, minor, taps[-1].tap_id))
            else:
                tenders.append(Tender(payer, minor, b""))
        self.bar.log.append(Kind.SALE, SaleBody(1, taps[0].tap_id, Order(b"", 0, 0, 0, lines), tuple(tenders)).encode())
        return taps

    def refund(self, tap, *words, code=0):
        return self.command("adjust", "refund", self.number, name_of(tap), *words, code=code)

    def offered(self, band):
        self.deliver()
        with open_holdings(self.home / "manager") as holdings:
            return list(refundable_amounts(holdings, band.card).values())

    def journal(self):
        self.upload()
        with open_holdings(self.ledger) as holdings:
            report = night_report(holdings, self.clock_ms)
            assert sum(report.money_places().values()) == sum(report.money_sources().values())
            return read_journal(holdings, []).balances()


def name_of(tap):
    return branch_name(record_hash(tap.written[:RECORD_BYTES]))
