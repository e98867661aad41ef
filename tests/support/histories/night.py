"""Random evenings with receipts and drawers, and their division into nights."""

from collections import Counter
from types import SimpleNamespace

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import Order, SaleBody, Tender
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.till import ClosingTotals, TillAction, TillBody
from tests.support.choices import SCRIPTED
from tests.support.factory import LogWriter
from tests.support.histories.ledger import Evening as LedgerEvening
from tests.support.register.money_log import by_tap, cash, line


class Evening(LedgerEvening):
    """Adds receipts, drawers, repeated and malformed entries, and a revocation."""

    def __init__(self, seed):
        super().__init__(seed)
        rng, self._z = self.rng, Counter()
        self.revocations, self.office = [], LogWriter(self.venue.device("office", Role.MANAGER), Lane.CONTROL)
        if seed == SCRIPTED:
            self._spend_unfunded_credit()
            return
        steps = [self.receipt] * 4 + [self.drawer] * 2 + [self.card_top_up, self.repeat, self.spoil, self.stray_void]
        for _ in range(rng.randint(10, 40)):
            rng.choice([*steps, self.sell, self.take_back])(rng.choice(self.bands), rng.choice(self.bars))
        if seed % 2:
            log = rng.choice([*self.tills, *self.bars[1:]])
            self._revoke(log, rng.randint(0, log.head_seq))

    def _revoke(self, log, cutoff):
        self.revocations.append(self.venue.revocation(log.device, (log, cutoff)))
        self.office.append(Kind.REVOCATION, self.revocations[-1])

    def _spend_unfunded_credit(self):
        """Guests spend top-ups from a bar, which may not make any, and from a till after its cutoff."""
        bar, stolen_till = self.bars[0], self.tills[1]
        self._revoke(stolen_till, stolen_till.head_seq)
        for log in (bar, stolen_till):
            band = self.new_wristband()
            band.tap(log, Operation.TOP_UP, 900)
            band.sell(bar, band.balance)

    def receipt(self, band, bar):
        rng = self.rng
        tenders = [rng.choice([cash(rng.randint(-5, 9) * 100), Tender(PaymentMethod.CARD, 250, b"ok")])]
        if rng.random() < 0.4:
            tenders.insert(0, by_tap(band.sell(bar, min(band.balance, 100))))
        if rng.random() < 0.3:
            bar.append(Kind.SUPPLEMENT, Supplement(0, rounding_minor=rng.randint(-2, 2)).encode())
        order = Order(b"", 0, 0, 0, (line(sum(tender.amount_minor for tender in tenders) + (rng.random() < 0.1)),))
        self.last_sale = bar, SaleBody(bar.head_seq + 1, rng.randbytes(16), order, tuple(tenders)).encode()
        bar.append(Kind.SALE, self.last_sale[1])

    def repeat(self, band, bar):
        self.receipt(band, bar)
        bar.append(Kind.SALE, self.last_sale[1])
        bar.append(Kind.TAP, band.sell(bar, min(band.balance, 100)).encode())

    def drawer(self, band, bar):
        log, action, closing = self.rng.choice([bar, *self.tills]), self.rng.choice(list(TillAction)), None
        if action is TillAction.CLOSE:
            self._z[log] += 1
            closing = ClosingTotals(self._z[log], 0, 0, 0, 0, 0)
        if self.rng.random() < 0.2:
            log.append(Kind.SUPPLEMENT, Supplement(0, excess_minor=7).encode())
        log.append(Kind.TILL, TillBody(action, 0, self.rng.randint(1, 9) * 1000, closing=closing).encode())

    def card_top_up(self, band, bar):
        self.tills[0].append(Kind.SUPPLEMENT, Supplement(0, PaymentMethod.CARD).encode())
        band.top_up(self.tills[0], 700)

    def spoil(self, band, bar):
        band.clone().tap(bar, Operation.TOP_UP, 900)
        bar.append(self.rng.choice([Kind.TAP, Kind.SALE, Kind.TILL, Kind.SUPPLEMENT]), b"\x83\x02")

    def stray_void(self, band, bar):
        band.tap(bar, Operation.VOID, 100, about=bytes(16))


def split_at_random(held, rng):
    """Return three nights, with two arbitrary boundaries in every log."""
    cuts = {log_id: [0, *sorted(rng.choices(range(1, 15), k=2)), ENTRY_SEQ_MAX] for log_id in held.geneses}
    return [
        SimpleNamespace(
            number=number,
            is_corrections=number == 3,
            devices=(),
            spans={log_id: range(*seqs[number - 1 : number + 1]) for log_id, seqs in cuts.items()},
        )
        for number in (1, 2, 3)
    ]
