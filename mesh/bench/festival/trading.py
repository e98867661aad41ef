"""The entries that bars and tills write: top-ups, sales, voids, aborted taps, other sales and latency reports."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from mesh.bench.authors import Author, Draft
from mesh.bench.festival.drawers import Drawers
from mesh.bench.festival.journal import Journal
from mesh.bench.festival.venue import CUP, PRODUCTS, Venue
from mesh.core.kinds import Kind, Lane, Operation
from mesh.limits import LATENCY_ENTRY_S_MAX, LATENCY_TAPS_PER_ENTRY
from mesh.payments.entries.latency_body import Measure, TapTimes, summarise_taps
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import NONCE_BYTES, ON_SITE, LineKind, Order, OrderLine, SaleBody, Tender, derive_tap_id
from mesh.payments.entries.tap_body import TAP_ID_BYTES, AbortBody, TapBody
from mesh.payments.entries.wristband_record import (
    NO_PARENT,
    RECORD_BYTES,
    RECORD_SIGNATURE_DOMAIN,
    WristbandRecord,
    record_hash,
)
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.views.register.vat import net_amounts
from mesh.payments.views.register.voucher_number import make_voucher_number
from mesh.payments.views.wristbands.evidence import make_proof
from mesh.values import replace
from reader.chips.image import blank_image
from reader.payments.refunds import negate_line

TOP_UP_MINOR: Final = 7000
BALANCE_MINOR_MIN: Final = 2200
"""A guest tops up below this balance, which covers the most expensive order."""
VOUCHER_MINOR: Final = 2500
_BASKETS: Final = 500
_CUP_SHARE: Final = 0.1
"""The share of orders that include a deposit, and also of those that return one."""
_TIMED: Final = tuple(measure for measure in Measure if measure not in {Measure.REFUSED, Measure.UNFINISHED})


class Wristband(NamedTuple):
    """A wristband's state. `sealed` is its signed record, or empty if it is blank."""

    serial: bytes
    card: bytes
    seq: int = 0
    balance_minor: int = 0
    sealed: bytes = b""


class Trading:
    """Writes transactions to the journal. Each method that taps a wristband returns its new state."""

    def __init__(self, venue: Venue, journal: Journal) -> None:
        self._venue, self._journal, self._rng = venue, journal, journal.rng
        self._baskets = [self._basket() for _ in range(_BASKETS)]
        self._latency = _LatencyReports(journal)
        self.drawers = Drawers(journal)
        self.sales_minor = 0

    def blank_wristband(self) -> Wristband:
        serial = self._rng.randbytes(8)
        return Wristband(serial, card_id(self._venue.config.card_id_key, blank_image(serial).uid, serial))

    def fund(self, wristband: Wristband) -> Wristband:
        """Issue or top up the wristband at any till, unless it can pay for any order."""
        if wristband.balance_minor >= BALANCE_MINOR_MIN:
            return wristband
        operation = Operation.TOP_UP if wristband.sealed else Operation.ISSUE
        till, tap_id = self._rng.choice(self._venue.tills), self._rng.randbytes(TAP_ID_BYTES)
        self.drawers.add_cash(till, TOP_UP_MINOR)
        return self._tap(till, wristband, operation, TOP_UP_MINOR, tap_id)

    def replace_wristband(self, lost: Wristband) -> Wristband:
        """Move the balance to a new wristband at any till."""
        till = self._rng.choice(self._venue.tills)
        tap_id = self._rng.randbytes(TAP_ID_BYTES)
        record = lost.sealed[:RECORD_BYTES]
        return self._tap(till, self.blank_wristband(), Operation.REISSUE, lost.balance_minor, tap_id, about=record)

    def sell(self, bar: Author, wristband: Wristband) -> Wristband:
        return self._charge(bar, wristband, self._sale(bar, self._rng.choice(self._baskets)))

    def sell_and_void(self, bar: Author, wristband: Wristband) -> Wristband:
        sale = self._sale(bar, self._rng.choice(self._baskets))
        wristband = self._charge(bar, wristband, sale)
        refund = replace(self._sale(bar, tuple(map(negate_line, sale.order.lines))), about=sale.nonce)
        (paid,), (refunded,) = sale.tenders, refund.tenders
        draft = Kind.SALE, refund.encode()
        return self._tap(
            bar, wristband, Operation.VOID, paid.amount_minor, refunded.reference, draft, about=paid.reference
        )

    def spend_twice(self, bars: Sequence[Author], wristband: Wristband) -> Wristband:
        """Charge the same record at each bar. The last one notices, and publishes the proof."""
        evidence, spent = [], wristband
        for bar in bars:
            spent = self.sell(bar, wristband)
            log = bar.money_log
            assert log is not None
            *_, tap, _receipt = log.last_commit
            evidence.append((log.genesis, tap))
        self._journal.commit(bars[-1], Lane.CONTROL, (Kind.DOUBLE_SPEND, make_proof(self._venue.root, evidence).data))
        return spent

    def sell_for_voucher(self, bar: Author) -> None:
        sale = self._sale(bar, self._rng.choice(self._baskets))
        number = make_voucher_number(self._venue.voucher_key, VOUCHER_MINOR, self._rng.randrange(10**10))
        tender = Tender(PaymentMethod.VOUCHER, sale.tenders[0].amount_minor, number.encode())
        self._journal.commit(bar, Lane.MONEY, (Kind.SALE, replace(sale, tenders=(tender,)).encode()))

    def sell_for_cash(self, bar: Author) -> None:
        sale = self._sale(bar, self._rng.choice(self._baskets))
        tender = Tender(PaymentMethod.CASH, sale.tenders[0].amount_minor, b"")
        self.drawers.add_cash(bar, tender.amount_minor)
        self._journal.commit(bar, Lane.MONEY, (Kind.SALE, replace(sale, tenders=(tender,)).encode()))

    def abort_tap(self, bar: Author, wristband: Wristband) -> None:
        """Abort a tap whose wristband was removed before the write."""
        unwritten = self._next_record(bar, wristband, -PRODUCTS[0].price_minor).encode()
        body = AbortBody(self._rng.randbytes(TAP_ID_BYTES), record_hash(unwritten))
        self._journal.commit(bar, Lane.MONEY, (Kind.ABORT, body.encode()))

    def _basket(self) -> tuple[OrderLine, ...]:
        products = self._rng.sample(PRODUCTS, self._rng.choice((1, 1, 2, 3)))
        items = [(LineKind.GOODS, product, 1) for product in products]
        cups = ((LineKind.CUP_OUT, CUP, 1), (LineKind.CUP_BACK, CUP, -1))
        items += [cup for cup in cups if self._rng.random() < _CUP_SHARE]
        nets = net_amounts([(quantity * item.price_minor, item.rate) for _, item, quantity in items])
        return tuple(
            OrderLine(kind, item.number, quantity, item.price_minor, 0, 0, item.rate, quantity * item.price_minor, net)
            for (kind, item, quantity), net in zip(items, nets, strict=True)
        )

    def _sale(self, bar: Author, lines: tuple[OrderLine, ...]) -> SaleBody:
        """Return the bar's next receipt, paid in full by one tap."""
        nonce = self._rng.randbytes(NONCE_BYTES)
        order = Order(self._venue.catalogue_digest, 0, ON_SITE, self._journal.time_ms, lines)
        tender = Tender(
            PaymentMethod.WRISTBAND, sum(line.gross_minor for line in lines), derive_tap_id(nonce, order, 0)
        )
        return SaleBody(self.drawers.add_receipt(bar, tender.amount_minor), nonce, order, (tender,))

    def _charge(self, bar: Author, wristband: Wristband, sale: SaleBody) -> Wristband:
        (paid,) = sale.tenders
        return self._tap(bar, wristband, Operation.SALE, paid.amount_minor, paid.reference, (Kind.SALE, sale.encode()))

    def _tap(
        self,
        author: Author,
        wristband: Wristband,
        operation: Operation,
        amount_minor: int,
        tap_id: bytes,
        *receipt: Draft,
        about: bytes = b"",
    ) -> Wristband:
        change_minor = -amount_minor if operation is Operation.SALE else amount_minor
        record = self._next_record(author, wristband, change_minor)
        encoded = record.encode()
        sealed = encoded + author.key.sign(RECORD_SIGNATURE_DOMAIN + encoded)
        body = TapBody(tap_id, operation, amount_minor, wristband.sealed, sealed, self._venue.config.digest, about)
        log = self._journal.commit(author, Lane.MONEY, (Kind.TAP, body.encode()), *receipt)
        if receipt:
            log.sales_minor -= change_minor
            self.sales_minor -= change_minor
        self._latency.count_tap(author)
        return Wristband(wristband.serial, wristband.card, record.seq, record.balance, sealed)

    def _next_record(self, author: Author, wristband: Wristband, change_minor: int) -> WristbandRecord:
        """Return the following record. The previous one is settled, so every tap renews the offline limits."""
        return WristbandRecord(
            card=wristband.card,
            event=self._venue.config.event,
            seq=wristband.seq + 1,
            balance=wristband.balance_minor + change_minor,
            offline_spent=max(0, -change_minor),
            allowance_seq=max(1, wristband.seq),
            period=0,
            reader=author.key_id,
            parent=record_hash(wristband.sealed)[: len(NO_PARENT)] if wristband.sealed else NO_PARENT,
        )


class _LatencyReports:
    """Writes LATENCY entries as often as a reader that has been running for a while."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._pending: dict[Author, tuple[int, int]] = {}
        """By reader: the number of unreported taps, and the time of the first."""
        self._bodies: dict[int, bytes] = {}

    def count_tap(self, author: Author) -> None:
        now_ms = self._journal.time_ms
        taps, since_ms = self._pending.get(author, (0, now_ms))
        if taps == LATENCY_TAPS_PER_ENTRY or now_ms - since_ms > 1000 * LATENCY_ENTRY_S_MAX:
            self._journal.commit(author, Lane.TELEMETRY, (Kind.LATENCY, self._body(taps)))
            taps, since_ms = 0, now_ms
        self._pending[author] = taps + 1, since_ms

    def _body(self, taps: int) -> bytes:
        if taps not in self._bodies:
            rng = self._journal.rng
            timings = ({int(measure): int(rng.lognormvariate(7, 0.2)) for measure in _TIMED} for _ in range(taps))
            self._bodies[taps] = summarise_taps(TapTimes(bytes(TAP_ID_BYTES), timing) for timing in timings).encode()
        return self._bodies[taps]
