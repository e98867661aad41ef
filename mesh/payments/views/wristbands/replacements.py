"""Follow reissues between a guest's wristbands, and find what the old ones hold back from the new ones.

:mod:`.views.wristbands.replaced_account` computes the amounts for one old wristband (spec/money.md, "Replacements").
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import disputed_gaps_cost_minor, hidden_sales_cost_minor
from mesh.payments.views.wristbands.cancelled_credits import cancelled_on_chip_minor
from mesh.payments.views.wristbands.late_purchases import deducted_by_ledger, find_late_purchases
from mesh.payments.views.wristbands.refunds import lapsed_refunds_minor
from mesh.payments.views.wristbands.reimbursements import reimbursed_minor
from mesh.payments.views.wristbands.reissues import disposed_minor, latest_review, outgoing_reissues, transferred_minor
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.witnesses import Wristbands
from mesh.values import replace


class PreviousWristband(NamedTuple):
    replacement: bytes
    """The wristband that directly replaced it."""
    replaced: ReplacedAccount


def assess_replaced(cards: Wristbands, card: bytes, account: WristbandAccount | None = None) -> ReplacedAccount | None:
    """Return None unless the wristband was replaced. Pass `account` to preview a decision."""
    account = account or cards.account(card)
    reissues = outgoing_reissues(account)
    if not reissues or not rules_of(cards.rules()).has_adjustments:
        return None
    refused = rejected_reissues(account)
    kept: dict[bytes, int] = {}
    rejected: dict[bytes, int] = {}
    for new in replacements(cards, card, reissues):
        balances = [cards.account(successor).balance_minor for successor in with_successors(cards, [new], card)]
        # A charge states its total, so its limit includes what was paid back already.
        paid_back_minor = transferred_minor(account, new)
        if new in replacements(cards, card, refused):
            rejected[new] = max(0, paid_back_minor + sum(balances))
        else:
            kept[new] = paid_back_minor + sum(max(0, balance) for balance in balances)
    replaced_ms, first_reissue = _first_reissue(cards, card, account)
    purchases = find_late_purchases(cards, card, account, first_reissue, replaced_ms)
    moved_to_rejected_minor = sum(reissue.amount_minor for reissue in refused)
    replaced = ReplacedAccount(
        card=card,
        account=account,
        replaced_ms=replaced_ms,
        purchases=tuple(sorted(purchases, key=lambda purchase: purchase.time_ms or 0)),
        kept=kept,
        rejected=rejected,
        duplicated_minor=max(0, moved_to_rejected_minor - sum(rejected.values())),
        deducted=deducted_by_ledger(cards, card, account, first_reissue),
    )
    if not replaced.shortfall_minor:  # Lapsed credits only explain an overdraft, and registers assess at every tap.
        return replaced
    lapsed_minor = cancelled_on_chip_minor(cards, card, account) + _withdrawn_carry_minor(cards, card)
    if rules_of(cards.rules()).charges_cancelled_credits:
        lapsed_minor += lapsed_refunds_minor(account)
    return replace(replaced, lapsed_minor=lapsed_minor)


def _first_reissue(cards: Wristbands, card: bytes, account: WristbandAccount) -> tuple[int, Transaction]:
    """Return the time of the reissue that replaced a wristband, and that reissue."""
    reissues, refused = outgoing_reissues(account), rejected_reissues(account)
    accepted = [reissue for reissue in reissues if reissue not in refused]
    return min((cards.time_ms(card, reissue), reissue) for reissue in accepted or reissues)


def _withdrawn_carry_minor(cards: Wristbands, card: bytes) -> int:
    """Return the most that late debits of earlier wristbands can have taken from what they carried over to this one.

    Suppose that a late top-up of 50.00 follows the guest from A to B, and that a till moves all of it to C. If a
    purchase of 45.00 with A then arrives, only 5.00 is carried over. B is overdrawn, although it has bought nothing.
    """
    if not rules_of(cards.rules()).charges_withdrawn_carry_over:
        return 0
    debits_minor = 0
    for old in set(with_predecessors(cards, card)) - {card}:
        account = cards.own_account(old)
        if outgoing_reissues(account):
            replaced_ms, reissue = _first_reissue(cards, old, account)
            purchases = find_late_purchases(cards, old, account, reissue, replaced_ms)
            debits_minor += sum(purchase.amount_minor for purchase in purchases)
            debits_minor += disposed_minor(account, despite_cases=True)
    return debits_minor


def held_back_minor(cards: Wristbands, card: bytes) -> int:
    """Return how much of this wristband's money must not be paid out or reissued. It may exceed the balance."""
    held_back = Counter[bytes]()
    for old, (new, replaced) in reversed(previous_wristbands(cards, card).items()):
        # A hold follows the money: it passes on as far as the balance that stayed behind does not cover it.
        left_behind_minor = max(0, replaced.account.balance_minor)
        inherited_minor = max(0, held_back[old] - left_behind_minor)
        held_back[new] += replaced.undecided_minor + inherited_minor
    return held_back[card]


def guests_cap_minor(cards: Wristbands, card: bytes, cap_minor: int, *, with_undecided: bool = True) -> int:
    """Return what the guest's other wristbands have left of the cap on copies, so that no replacement renews it.

    An earlier wristband has the first claim on it, even before it is decided, unless `with_undecided` is False.
    """
    earlier = set(with_predecessors(cards, card))
    chain = {*earlier, *with_successors(cards, [card], b"")}
    cap_minor -= sum(hidden_sales_cost_minor(cards.account(member)) for member in chain)
    for other in chain - {card}:
        cap_minor -= reimbursed_minor(cards.account(other)) + disputed_gaps_cost_minor(cards.account(other))
        replaced = assess_replaced(cards, other)
        has_first_claim = with_undecided and other in earlier
        if replaced is not None and (has_first_claim or latest_review(replaced.account) is not None):
            cap_minor -= replaced.shortfall_minor - max(replaced.own_shortfall_minor, replaced.charged_minor)
    return max(cap_minor, reimbursed_minor(cards.account(card)))


def paid_again(cards: Wristbands, card: bytes) -> dict[bytes, int]:
    """Return the replacements to which a till on older rules moved money that was carried over and used already.

    Such a till sees a late credit on the old wristband, and reissues it again. That undoes the carry-over, and
    overdraws the first replacement if the guest has used the credit. Each repeat is listed with the whole amount.
    """
    reissues = outgoing_reissues(cards.account(card))
    virtual_records = set(map(cards.virtual_record, reissues))
    repeats = [reissue for reissue in reissues if reissue.consumed in virtual_records]
    if not rules_of(cards.rules()).carries_over or not repeats:
        return {}
    first_replacements = replacements(cards, card, set(reissues).difference(repeats))
    successors = with_successors(cards, first_replacements, card)
    overdraft_minor = sum(max(0, -cards.account(successor).balance_minor) for successor in successors)
    moved_again_minor = sum(reissue.amount_minor for reissue in repeats)
    paid_twice_minor = min(moved_again_minor, overdraft_minor)
    if not paid_twice_minor:
        return {}
    return dict.fromkeys(replacements(cards, card, repeats), paid_twice_minor)


def previous_wristbands(cards: Wristbands, card: bytes) -> dict[bytes, PreviousWristband]:
    """Return the guest's previous wristbands by id, newest first. A rejected replacement has none."""
    pending = [card]
    chain: dict[bytes, PreviousWristband] = {}
    while pending:
        new = pending.pop()
        for old in sorted(cards.replaced_by_reissue(new) - {card, *chain}):
            replaced = assess_replaced(cards, old)
            if replaced is not None and new in replaced.kept:
                chain[old] = PreviousWristband(new, replaced)
                pending.append(old)
    return chain


def rejected_reissues(account: WristbandAccount) -> list[Transaction]:
    """Return the reissues whose wristbands stay blocked because a manager unblocked another one."""
    unblocks = (signed.body for signed in account.decisions if signed.body.action is CaseAction.UNBLOCK)
    rejected = {record for decision in unblocks for record in decision.disputed}
    return [reissue for reissue in outgoing_reissues(account) if reissue.written in rejected]


def replacements(cards: Wristbands, card: bytes, reissues: Collection[Transaction]) -> list[bytes]:
    """Return the ids of the wristbands that these reissues of `card` wrote."""
    taps = cards.taps(card) if reissues else ()
    return sorted({decode_record(written).card for txn, written in taps if txn in reissues})


def with_successors(cards: Wristbands, first: Iterable[bytes], origin: bytes) -> dict[bytes, bytes]:
    """Map these replacements of `origin`, and then theirs, to the wristband that each replaced."""
    found: dict[bytes, bytes] = {}
    pending = [(new, origin) for new in first]
    while pending:
        new, old = pending.pop(0)
        if new != origin and new not in found:
            found[new] = old
            pending += [(newer, new) for newer in replacements(cards, new, outgoing_reissues(cards.account(new)))]
    return found


def current_replacements(cards: Wristbands, card: bytes) -> list[bytes]:
    """Return the wristbands at the end of this one's chain of reissues. Only a double reissue leaves several."""
    account = cards.account(card)
    accepted = set(outgoing_reissues(account)).difference(rejected_reissues(account))
    successors = with_successors(cards, replacements(cards, card, accepted), card)
    return [new for new in successors if new not in successors.values()]


def with_predecessors(cards: Wristbands, card: bytes) -> Iterator[bytes]:
    """Yield a wristband, and all that a reissue, valid or not, has moved to it."""
    pending = [card]
    seen = {card}
    while pending:
        member = pending.pop()
        yield member
        earlier = cards.replaced_by_reissue(member) - seen
        seen |= earlier
        pending += earlier
