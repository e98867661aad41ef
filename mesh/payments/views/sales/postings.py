"""The accounts of the sales model, and the postings of one receipt or one movement of money.

Debits are positive and credits negative. The postings that one function returns sum to zero.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum, auto
from functools import lru_cache
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, OrderLine, SaleBody
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.till import TillAction
from mesh.payments.views.sales.allocation import split_lines


class SalesAccount(IntEnum):
    """An account of a register. The values are neither stored nor sent."""

    GOODS = auto()
    REFUNDS = auto()
    """Goods on a receipt that refunds an earlier one."""
    DEPOSITS_CHARGED = auto()
    DEPOSITS_RETURNED = auto()
    TIPS = auto()
    GIFTS = auto()
    """Discounts and goods given away, at their list price."""
    WAIVED = auto()
    """The contra account of `GIFTS`. Turnover contains only the amounts that were charged."""
    UNITEMISED = auto()
    """Wristband sales and voids without a receipt."""
    CREDITS = auto()
    """Amounts refunded to wristbands without a receipt, by the `refund` command."""
    UNPOSTED = auto()
    """Wristband payments on receipts whose taps are missing or invalid, and which the venue therefore does not owe."""
    TOP_UPS = auto()
    """Credited with top-ups, and debited with their voids."""
    CARD_REFUNDS_DUE = auto()
    """Credited when a top-up by bank card is voided, and debited when the guest has the money again."""
    PAYOUTS = auto()
    CASH_MOVEMENTS = auto()
    """Cash that staff put into the drawer or take out of it."""
    ROUNDING = auto()
    WRISTBANDS = auto()
    CARDS = auto()
    DRAWER = auto()
    VOUCHERS = auto()
    GIVEN = auto()
    TICKETS = auto()
    """Credit that guests paid to the ticket shop."""


PAYMENT_ACCOUNTS: Final[Mapping[PaymentMethod, SalesAccount]] = {
    PaymentMethod.WRISTBAND: SalesAccount.WRISTBANDS,
    PaymentMethod.CARD: SalesAccount.CARDS,
    PaymentMethod.CASH: SalesAccount.DRAWER,
    PaymentMethod.VOUCHER: SalesAccount.VOUCHERS,
    PaymentMethod.GIVEN: SalesAccount.GIVEN,
    PaymentMethod.TICKET: SalesAccount.TICKETS,
}
assert PAYMENT_ACCOUNTS.keys() == set(PaymentMethod), "every payment method needs an account"

_ACCOUNT_OF_LINE: Final[Mapping[LineKind, SalesAccount]] = {
    LineKind.GOODS: SalesAccount.GOODS,
    LineKind.CUP_OUT: SalesAccount.DEPOSITS_CHARGED,
    LineKind.CUP_BACK: SalesAccount.DEPOSITS_RETURNED,
    LineKind.TIP: SalesAccount.TIPS,
}
LINE_KINDS: Final[Mapping[SalesAccount, LineKind]] = {
    SalesAccount.REFUNDS: LineKind.GOODS,
    **{account: kind for kind, account in _ACCOUNT_OF_LINE.items()},
}
"""The accounts of receipt lines. Together they are credited with the sum of the receipts."""

CASH_IN_OPERATIONS: Final = frozenset({Operation.ISSUE, Operation.TOP_UP})
PAYMENT_OPERATIONS: Final[dict[int, tuple[SalesAccount, int, int]]] = {
    Operation.SALE: (SalesAccount.UNITEMISED, 1, 1),
    Operation.VOID: (SalesAccount.UNITEMISED, -1, 0),
    Operation.REFUND: (SalesAccount.CREDITS, -1, 1),
    Operation.DEPOSIT_RETURN: (SalesAccount.CREDITS, -1, 1),
}
"""The account, sign and quantity with which a tap is posted if it has no receipt."""
_CASH_MOVEMENT_SIGNS: Final = {TillAction.PUT_IN: 1, TillAction.TAKE_OUT: -1}


class Posting(NamedTuple):
    """A debit or credit. :class:`.views.sales.journal.JournalRecord` adds the register, shift, cashier and time."""

    account: SalesAccount
    amount_minor: int
    """VAT included."""
    method: PaymentMethod
    quantity: int = 0
    """The number of items, negative if they came back; or the number of taps."""
    net_minor: int | None = None
    """The amount without VAT, with the same sign. None if no VAT is stated."""
    rate: int | None = None
    """The VAT rate in hundredths of a percent."""
    catalogue: bytes = b""
    product: int = 0
    """The product's number in the price list with the digest `catalogue`; 0 for a typed amount."""
    reason: int = 0
    """A `DiscountReason` for `GIFTS`, and a `CreditReason` for `CREDITS`."""
    is_tender: bool = False
    """True for a payment on a receipt."""


type Postings = tuple[Posting, ...]


def sale_postings(sale: SaleBody, rounding_minor: int = 0) -> Postings:
    """Return the postings of a valid SALE entry. `rounding_minor` comes from its supplement."""
    payments = [(tender.kind, tender.amount_minor) for tender in sale.tenders]
    postings = receipt_postings(sale.order.catalogue, sale.order.lines, payments, is_refund=bool(sale.about))
    return postings + rounding_postings(rounding_minor)


def receipt_postings(
    catalogue: bytes, lines: Sequence[OrderLine], payments: Sequence[tuple[PaymentMethod, int]], *, is_refund: bool
) -> Postings:
    """Debit each payment, and credit each line once for each method that paid for it (spec/sales.md, "Postings")."""
    postings = [Posting(PAYMENT_ACCOUNTS[method], amount, method, is_tender=True) for method, amount in payments]
    for line, method, (quantity, gross, net) in split_lines(lines, payments):
        account = _ACCOUNT_OF_LINE[line.kind]
        if is_refund and account is SalesAccount.GOODS:
            account = SalesAccount.REFUNDS
        net_minor = None if net is None else -net
        postings.append(Posting(account, -gross, method, quantity, net_minor, line.rate, catalogue, line.product))
    return (*postings, *_discount_postings(catalogue, lines))


def _discount_postings(catalogue: bytes, lines: Sequence[OrderLine]) -> Iterator[Posting]:
    """Record each discount outside the turnover, which has only what was charged. Returning the item reverses it."""
    for line in lines:
        if not line.discount_minor:
            continue
        given_minor = line.discount_minor if line.quantity > 0 else -line.discount_minor
        for account, debit_minor in ((SalesAccount.GIFTS, given_minor), (SalesAccount.WAIVED, -given_minor)):
            yield Posting(
                account,
                debit_minor,
                PaymentMethod.GIVEN,
                quantity=line.quantity,
                rate=line.rate,
                catalogue=catalogue,
                product=line.product,
                reason=line.reason,
            )


def transfer(
    method: PaymentMethod, amount_minor: int, account: SalesAccount, quantity: int = 0, reason: int = 0
) -> Postings:
    """Debit the method's account and credit `account`. The amount is negative if the register gives money out."""
    debit = Posting(PAYMENT_ACCOUNTS[method], amount_minor, method)
    return debit, Posting(account, -amount_minor, method, quantity, reason=reason)


def rounding_postings(rounding_minor: int) -> Postings:
    """Return the postings for cash that the drawer gained or lost by rounding."""
    return transfer(PaymentMethod.CASH, rounding_minor, SalesAccount.ROUNDING) if rounding_minor else ()


@lru_cache(maxsize=1024)
def tap_postings(
    operation: int, amount_minor: int, supplement: Supplement | None, is_correction: bool = False
) -> Postings:
    """Return the postings of a tap without a receipt. A reissue has none. Cached, because a few amounts recur."""
    if operation in PAYMENT_OPERATIONS:
        account, sign, quantity = PAYMENT_OPERATIONS[operation]
        return transfer(PaymentMethod.WRISTBAND, sign * amount_minor, account, quantity)
    payment = supplement or Supplement(cashier=0)  # The default is cash, without rounding.
    if operation in CASH_IN_OPERATIONS:
        postings = transfer(payment.method, amount_minor, SalesAccount.TOP_UPS, quantity=1)
    elif operation == Operation.PAYOUT and is_correction:
        # The void of a top-up is signed as a payout, but reports state top-ups net of their voids.
        postings = transfer(payment.method, -amount_minor, SalesAccount.TOP_UPS, quantity=-1)
    elif operation == Operation.PAYOUT:
        postings = transfer(payment.method, -amount_minor, SalesAccount.PAYOUTS, quantity=1)
    else:
        return ()
    return postings + rounding_postings(payment.rounding_minor)


def till_postings(action: TillAction, amount_minor: int) -> Postings:
    """Return the postings of a TILL entry. Only cash that is put in or taken out has any."""
    sign = _CASH_MOVEMENT_SIGNS.get(action)
    return () if sign is None else transfer(PaymentMethod.CASH, sign * amount_minor, SalesAccount.CASH_MOVEMENTS)
