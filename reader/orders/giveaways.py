"""The value that an order or a tap gives away. The same amounts are authorised before it, and recorded with it."""

from collections import Counter
from collections.abc import Sequence

from mesh.core.kinds import Kind, Lane, Operation
from mesh.device.own_logs import EntryDraft
from mesh.payments.entries.adjustment import Adjustment
from mesh.payments.entries.giveaway import Amounts, Giveaway, GiveawayReason
from mesh.payments.entries.sale import DiscountReason, OrderLine
from mesh.payments.entries.supplement import Supplement
from mesh.payments.views.giveaways.deposits import net_deposits_minor
from reader.orders.intent import Basket, Intent
from reader.orders.operations import CREW_ALLOWANCE
from reader.orders.order import CheckoutOrder


def giveaway_of(source: CheckoutOrder | Basket | Intent) -> Giveaway:
    """Return the giveaway, which usually has no amounts. A tap that pays for an order has that of the whole order."""
    if isinstance(source, CheckoutOrder):
        amounts = (_refund_amounts if source.about else _sale_amounts)(source.content.lines)
        return Giveaway(amounts, source.content.cashier, source.supervisor, source.nonce)
    if source.order is not None:
        return giveaway_of(source.order)
    staff = source if isinstance(source, Basket) else source.supplement or Supplement(0)
    return Giveaway(_tap_amounts(source), staff.cashier, staff.supervisor, source.tap_id)


def giveaway_drafts(giveaway: Giveaway) -> list[EntryDraft]:
    return [EntryDraft(Lane.MONEY, Kind.GIVEAWAY, giveaway.encode())] if giveaway.amounts else []


def _tap_amounts(tap: Basket | Intent) -> Amounts:
    if tap.info is CREW_ALLOWANCE:
        return {}  # It always needs a supervisor, so it uses up no cashier's limit.
    if tap.operation is Operation.REFUND and tap.amount_minor:
        return {GiveawayReason[(tap.adjustment or Adjustment()).credit_reason.name]: tap.amount_minor}
    if tap.operation is Operation.PAYOUT and tap.adjustment is not None and tap.amount_minor:
        return {GiveawayReason.TOP_UP_VOID: tap.amount_minor}
    return {}


def _sale_amounts(lines: Sequence[OrderLine]) -> Amounts:
    """Exchanging a cup gives nothing away, so only returned deposits beyond those charged count."""
    amounts = Counter({GiveawayReason.DEPOSIT_RETURN: -net_deposits_minor(lines)})
    for line in lines:
        if line.reason:
            amounts[GiveawayReason[DiscountReason(line.reason).name]] += line.discount_minor
    return +amounts


def _refund_amounts(lines: Sequence[OrderLine]) -> Amounts:
    """A refund reverses the discounts and the returned deposits of its lines."""
    repaid_minor = max(0, net_deposits_minor(lines))
    refunded_minor = repaid_minor - sum(line.gross_minor for line in lines)
    reversed_minor = repaid_minor + sum(line.discount_minor for line in lines)
    return +Counter({GiveawayReason.REFUND: refunded_minor, GiveawayReason.REVERSAL: reversed_minor})
