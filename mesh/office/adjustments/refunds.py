"""Draft a manager's refund of a purchase, at the expense of whoever sold it (spec/adjustments.md, "Refunds")."""

import hashlib
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress

from mesh.core.codec import encode
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.office.adjustments.manual import REPEATED, check_balance, parse_amount
from mesh.office.adjustments.plan import AdjustmentPlan, CannotAdjust, make_plan
from mesh.office.payouts.planning import event_config
from mesh.office.sign_off import check_reason
from mesh.office.traders.book import TraderBook
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Purchase, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_REFUNDS
from mesh.payments.entries.sale import LineKind, SaleBody, decode_sale
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.remedies import is_caution, option
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.sales.allocation import allocate_tenders
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.workplaces import with_bar
from mesh.payments.views.wristbands.cases import branch_name
from mesh.payments.views.wristbands.movements import Activity, Movement, account_history
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.refunds import deposits_and_tips_minor, refundable_minor
from mesh.payments.views.wristbands.resolution import require_decision_rules
from mesh.values import replace


def refundable_amounts(holdings: Holdings, card: bytes) -> dict[str, int]:
    """Return what can be refunded of each purchase of a wristband, by the name of its first tap."""
    return {branch_name(sale.taps[0].written): amount_minor for sale, _, amount_minor in _purchases(holdings, card)}


def plan_purchase_refund(
    holdings: Holdings, wristband: str, tap: str, amount: str | None = None, note: str = "", version: str = ""
) -> AdjustmentPlan:
    """Refund the purchase that a tap paid for: by default, all that is left of it.

    A request counts once, however many offices repeat it. A page tells its requests apart by the `version` of the
    account that it showed.
    """
    views = holdings.views
    config = event_config(views)
    require_decision_rules(config, RULES_REFUNDS)
    check_reason(note)
    card = find_wristband(wristband, views.cards.known_cards())
    sale, purchase, left_minor = _find_purchase(holdings, card, tap)
    if not left_minor:
        raise CannotAdjust(
            "nothing is left to refund: this purchase was refunded, voided or disputed, or had only deposits and tips"
        )
    amount_minor = left_minor if amount is None else parse_amount(holdings, amount)
    request = encode([purchase.taps[0], None if amount is None else amount_minor, note, version])
    subject = hashlib.sha256(request).digest()[:HASH_PREFIX_BYTES]
    if any(body.subject == subject and body.wristband_minor for body, *_ in views.cards.account(card).adjustments):
        return make_plan(views, [], notes=[REPEATED])
    if amount_minor > left_minor:
        raise CannotAdjust(f"at most {config.currency.format(left_minor)} of this purchase can be refunded")

    log_id = views.cards.log_id(sale.taps[0])
    register = holdings.geneses[log_id].certificate
    bar = views.venue.bars().stated(holdings.geneses[log_id])
    nights = find_nights(views)
    draft = ManagerAdjustment(
        reason=Reason.REFUND,
        subject=subject,
        card=card,
        wristband_minor=amount_minor,
        serial=register.serial,
        sales_minor=-amount_minor,
        night=NightIndex(nights).night_of(log_id, sale.taps[0].seq),
        note=note,
        purchase=purchase,
    )
    seller = TraderBook.read(holdings).holder(register.serial, draft.night, current_night(nights).number, bar)
    origin = f"from {seller or 'the organiser'}, for a purchase at {bar or register.name}"
    holders, money = holders_of(views.cards, card), config.currency.format
    # A finder's purchase overdraws a replaced wristband, and only what exceeds that debt follows the guest.
    debts = {holder: -minor for holder in holders if (minor := views.cards.account(holder).balance_minor) < 0}
    gain_minor = max(0, amount_minor - sum(debts.values()))
    debt = f"cancels a debt on wristband {wristband_number(next(iter(debts), card))}"
    notes = list(filter(is_caution, check_balance(holdings, card, amount_minor)))
    if gain_minor:
        rest = f"; the other {money(amount_minor - gain_minor)} {debt}" if debts else ""
        summary = f"Wristband {wristband_number(holders[-1])} gets {money(gain_minor)} back {origin}{rest}."
        notes.insert(0, _how_to_collect(holdings))
    else:
        summary = f"The refund of {money(amount_minor)} {origin}, {debt}, so the guest gets nothing to spend."
    return replace(make_plan(views, [with_bar(views, register, draft, bar)], notes=notes), summary=summary)


def _how_to_collect(holdings: Holdings) -> str:
    if holdings.views.closes.last_night() is None:
        return "To spend it, the guest taps at a till that has synced, and staff touch Sync balance."
    return "The next payout run includes it if the guest has made a claim, even one that has been paid."


def _find_purchase(holdings: Holdings, card: bytes, name: str) -> tuple[Movement, Purchase, int]:
    for sale, purchase, left_minor in _purchases(holdings, card):
        if name.strip().lower() in map(branch_name, purchase.taps):
            return sale, purchase, left_minor
    number = wristband_number(card)
    raise CannotAdjust(
        f"wristband {number} has no valid purchase {name!r} whose receipt has synced",
        option(f". 'tapmesh cases history {number}' lists its taps"),
    )


def _purchases(holdings: Holdings, card: bytes) -> Iterator[tuple[Movement, Purchase, int]]:
    """Yield each purchase with its refundable amount. Only a receipt tells goods from deposits."""
    source = HeldCases(holdings)
    account, _, movements = account_history(source, card)
    itemised = [movement for movement in movements if movement.receipt and movement.receipt.tenders]
    for sale in itemised:
        if sale.activity is not Activity.PURCHASE:
            continue
        tap_ids = {tap.tap_id for tap in sale.taps}
        voids = [other for other in itemised if other.taps[0].voided in tap_ids]
        purchase = _describe_purchase(sale, voids, _most_still_paid(source, sale))
        left_minor = refundable_minor(account, purchase, source.genesis(sale.taps[0].log).certificate.serial)
        is_refundable = purchase.goods and account.disputed.isdisjoint(purchase.taps)
        yield sale, purchase, left_minor if is_refundable else 0


def _describe_purchase(sale: Movement, voids: Sequence[Movement], still_paid_minor_max: int) -> Purchase:
    goods = Counter[int | None]()
    paid_minor = 0
    for movement in (sale, *voids):
        goods.update(_goods_by_rate(movement))
        paid_minor -= movement.delta_minor
    returned_otherwise_minor = max(0, paid_minor - still_paid_minor_max)
    # `refundable_minor` deducts these, whether or not the office knew of the void.
    paid_minor += deposits_and_tips_minor(tap for void in voids for tap in void.taps)
    kept = tuple((rate, gross_minor) for rate, gross_minor in goods.items() if gross_minor > 0)
    excluded_minor = max(0, paid_minor - goods.total()) + returned_otherwise_minor
    return Purchase(tuple(tap.written for tap in sale.taps), excluded_minor, kept)


def _most_still_paid(source: HeldCases, sale: Movement) -> int:
    """Return how much of this wristband's payment the register's refunds can have left, however they were paid.

    A register refunds the last payment first. If D paid 14.00 and then C 13.00, refunds of 18.00 leave D with 9.00.
    That holds even if D was absent, so that its 5.00 went back in cash, and its account shows no void.
    """
    assert sale.receipt is not None
    if not sale.is_part_payment and len(sale.taps) == 1:
        return -sale.delta_minor  # Its refunds cannot begin without this wristband.
    tenders, tap_ids = sale.receipt.tenders, {tap.tap_id for tap in sale.taps}
    position = next(index for index, tender in enumerate(tenders) if tender.reference in tap_ids)
    # All cash counts as paid with the last of it, and vouchers as paid first.
    has_later_cash = any(tender.kind is PaymentMethod.CASH for tender in tenders[position:])
    earlier = [tender for tender in tenders[:position] if not (has_later_cash and tender.kind is PaymentMethod.CASH)]
    earlier += (tender for tender in tenders[position:] if tender.kind is PaymentMethod.VOUCHER)
    receipts = (sale.receipt, *_find_refunds(source, sale.taps[0], sale.receipt.nonce))
    unrefunded_minor = sum(tender.amount_minor for receipt in receipts for tender in receipt.tenders)
    return max(0, unrefunded_minor - sum(tender.amount_minor for tender in earlier))


def _find_refunds(source: HeldCases, tap: Transaction, nonce: bytes) -> Iterator[SaleBody]:
    """Yield the receipts with which the register of `tap` has refunded the sale with this nonce."""
    holdings, register = source.holdings, source.genesis(tap.log).certificate
    for log_id, genesis in holdings.geneses.items():
        if genesis.certificate.serial != register.serial or genesis.lane is not Lane.MONEY:
            continue
        batches = holdings.batches(log_id, 1, holdings.held_seq(log_id))
        for entry in (decode_entry(data) for batch in batches for data in batch.entries if nonce in data):
            with suppress(PeerError):  # A quarantined entry is stored too.
                if entry.kind == Kind.SALE and (receipt := decode_sale(entry.body)).about == nonce:
                    yield receipt


def _goods_by_rate(movement: Movement) -> Counter[int | None]:
    """Return this wristband's share of a receipt's goods.

    Vouchers pay for goods first. The other payments follow last first, which is how a register would refund them.
    """
    assert movement.receipt is not None
    lines = movement.receipt.order.lines
    first, *later = sorted(movement.receipt.tenders, key=lambda tender: tender.kind is PaymentMethod.VOUCHER)
    tenders = [first, *reversed(later)]
    table = allocate_tenders([line.gross_minor for line in lines], [tender.amount_minor for tender in tenders])
    tap_ids = {tap.tap_id for tap in movement.taps}
    goods = Counter[int | None]()
    for line, row in zip(lines, table, strict=True):
        for tender, share_minor in zip(tenders, row, strict=True):
            if line.kind is LineKind.GOODS and tender.reference in tap_ids:
                goods[line.rate] += share_minor
    return goods
