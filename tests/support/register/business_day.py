"""The worked example of a register's business day."""

from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import DiscountReason, LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.entries.till import ClosingTotals, TillAction, TillBody
from mesh.payments.formats.currency import Currency
from mesh.payments.views.register.day import BusinessDay, add_entry, day_after
from mesh.payments.views.register.vat import net_amounts
from mesh.payments.views.register.z_report import ReportHeading
from tests.support.factory import LogWriter, Venue, Wristband

EUR = Currency("EUR", 2)
GOODS, OUT, BACK = LineKind.GOODS, LineKind.CUP_OUT, LineKind.CUP_BACK
BAND, CASH, CARD, GIVEN = PaymentMethod.WRISTBAND, PaymentMethod.CASH, PaymentMethod.CARD, PaymentMethod.GIVEN
HEADING = ReportHeading("B07 Main stage bar", lambda time_ms: "14:02", lambda number: f"C{number}" if number else "")


class Register:
    """One register's own log."""

    def __init__(self) -> None:
        self.venue = Venue()
        self.log = LogWriter(self.venue.device("B07", Role.READER, Role.TILL))
        self.number = 405

    def sell(
        self,
        cashier: int,
        *sold: tuple[LineKind, int, int, int | None, int, DiscountReason],
        by: dict[PaymentMethod, int],
    ) -> None:
        """Lines are kind, quantity, unit price, VAT rate, discount, reason."""
        self.number += 1
        gross = [quantity * unit - discount for _, quantity, unit, _, discount, _ in sold]
        net = net_amounts([(amount, rate) for amount, (_, _, _, rate, _, _) in zip(gross, sold, strict=True)])
        lines = [
            OrderLine(kind, 1, quantity, unit, discount, reason, rate, amount, net_minor)
            for (kind, quantity, unit, rate, discount, reason), amount, net_minor in zip(sold, gross, net, strict=True)
        ]
        tenders = tuple(Tender(kind, amount, b"") for kind, amount in by.items())
        body = SaleBody(self.number, bytes(16), Order(bytes(32), cashier, 0, 0, tuple(lines)), tenders)
        self.log.append(Kind.SALE, body.encode())

    def record_action(
        self, action: TillAction, amount_minor: int = 0, note: str = "", closing: ClosingTotals | None = None
    ) -> None:
        self.log.append(Kind.TILL, TillBody(action, 2, amount_minor, note, closing).encode())

    @property
    def entries(self) -> list[Entry]:
        return [decode_entry(data) for data in self.log.entries[1:]]


def goods(
    quantity: int, unit: int, rate: int, discount: int = 0, reason: DiscountReason = DiscountReason.NONE
) -> tuple[LineKind, int, int, int | None, int, DiscountReason]:
    return GOODS, quantity, unit, rate, discount, reason


def cups(kind: LineKind, quantity: int) -> tuple[LineKind, int, int, int | None, int, DiscountReason]:
    return kind, quantity, 100, None, 0, DiscountReason.NONE


def worked_example() -> tuple[Register, BusinessDay]:
    """Return register B07 and its open business day, which follows Z report 30."""
    register = Register()
    register.record_action(TillAction.FLOAT, 10_000)
    register.sell(1, goods(2, 650, 2000), cups(OUT, 2), by={BAND: 1500})
    register.sell(1, goods(1, 450, 2000), goods(1, 435, 1000), by={CASH: 885})
    register.sell(1, goods(1, 650, 2000), cups(OUT, 1), cups(BACK, -2), by={BAND: 550})
    Wristband(register.venue, 1).top_up(register.log, 2000)
    register.sell(2, goods(3, 320, 1000), cups(OUT, 3), by={BAND: 800, CARD: 460})
    register.sell(2, goods(2, 650, 2000, 650, DiscountReason.STAFF), cups(OUT, 2), by={CASH: 850})
    register.sell(2, goods(1, 650, 2000, 650, DiscountReason.GIFT), by={GIVEN: 0})
    register.sell(2, goods(-1, 435, 1000), by={CASH: -435})
    register.record_action(TillAction.TAKE_OUT, 5000, "To the safe")
    day = day_after(ClosingTotals(30, 1, 405, 0, 123_456, 124_656), 0)
    for entry in register.entries:
        assert add_entry(day, entry) is None
    return register, day
