"""Carry a replaced wristband's balance over to its replacement (spec/money.md, "Carry-over").

A reissue moves the balance that its till knew of. Whatever the old account gains or loses later follows the guest:

* A positive balance is carried over, unless the history has a gap, which may hide the purchases that spent it.
* An overdraft is carried over as far as the office caused it. Purchases may be a finder's, so a manager decides about
  those (:mod:`mesh.payments.views.wristbands.replaced_account`).
* If the old account has a case, a manager also decides about an overdraft from the office's adjustments. It has one if
  a late purchase consumed the same record as the reissue.

For example, a till moves 150.00. A late top-up of 50.00 raises the replacement to 200.00, and a correction of -45.00
would lower it to 105.00. A late purchase of 45.00 would leave it at 150.00, and the old account at -45.00. With both
the correction and a purchase that opens a case, nothing is carried over, and the old account has -90.00.

Nothing is signed for this: like the rest of an account, it depends only on the set of entries.
"""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import decode_record, record_hash
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import CarryOver, WristbandAccount
from mesh.payments.views.wristbands.adjustments import settled_records
from mesh.payments.views.wristbands.balance import compute_balance
from mesh.payments.views.wristbands.reissues import office_overdraft_minor, outgoing_reissues
from mesh.payments.views.wristbands.replacements import (
    previous_wristbands,
    rejected_reissues,
    replacements,
    with_predecessors,
)
from mesh.payments.views.wristbands.witnesses import Wristbands
from mesh.values import replace


class _Route(NamedTuple):
    """Where an old wristband's balance goes."""

    replacement: bytes
    reissue: Transaction


def has_reissue(transactions: Iterable[Transaction]) -> bool:
    return any(txn.operation in {Operation.REISSUE, MOVED_AWAY} for txn in transactions)


def carry_over(cards: Wristbands, card: bytes) -> WristbandAccount:
    """Return a wristband's account with what its reissues carry in and out."""
    account = cards.own_account(card)
    if rules_of(cards.rules()).carries_over and has_reissue(account.counted):
        return apply_carry(cards, card)
    return account


def apply_carry(cards: Wristbands, card: bytes) -> WristbandAccount:
    """Like :func:`carry_over`, whatever the event's rules are."""
    accounts = {member: cards.own_account(member) for member in with_predecessors(cards, card)}
    routes: dict[bytes, _Route] = {}
    for old, account in accounts.items():
        if route := _find_route(cards, old, account):
            routes[old] = route
    # A wristband is ready to pass its balance on once it has received from all that it replaces.
    awaited = Counter(route.replacement for route in routes.values())
    ready = [old for old in routes if not awaited[old]]
    for old in ready:  # The list grows. Wristbands that replace each other in a circle never become ready.
        new, reissue = routes[old]
        amount_minor = _carried_minor(cards, old, accounts[old], new)
        accounts[old] = _add(accounts[old], CarryOver(reissue, new, -amount_minor))
        if new in accounts:
            arrival = reissue._replace(operation=Operation.REISSUE)
            accounts[new] = _add(accounts[new], CarryOver(arrival, old, amount_minor))
        awaited[new] -= 1
        if new in routes and not awaited[new]:
            ready.append(new)
    return accounts[card]


def inherits_from(cards: Wristbands, card: bytes, old: bytes) -> bool:
    """Return True if credits to the wristband `old` follow the guest to this one."""
    return rules_of(cards.rules()).carries_over and old in previous_wristbands(cards, card)


def inherited_accounts(cards: Wristbands, card: bytes) -> list[WristbandAccount]:
    """Return a wristband's account, and those whose balances follow the guest to it."""
    previous = previous_wristbands(cards, card) if rules_of(cards.rules()).carries_over else ()
    return [cards.account(member) for member in (card, *previous)]


def without_carry_over(account: WristbandAccount) -> WristbandAccount:
    carried_minor = sum(carried.amount_minor for carried in account.carried)
    return replace(account, balance_minor=account.balance_minor - carried_minor, carried=())


def _add(account: WristbandAccount, carried: CarryOver) -> WristbandAccount:
    if not carried.amount_minor:
        return account
    balance_minor = account.balance_minor + carried.amount_minor
    return replace(account, balance_minor=balance_minor, carried=(*account.carried, carried))


def _find_route(cards: Wristbands, card: bytes, account: WristbandAccount) -> _Route | None:
    """Return the first reissue that no manager has rejected, and that is valid on the new wristband too."""
    reissues = outgoing_reissues(account)
    rejected = rejected_reissues(account)
    virtual_records = set(map(cards.virtual_record, reissues))
    # A till consumes a virtual record if it knows of an earlier reissue, so those come last.
    for reissue in sorted(reissues, key=lambda txn: (txn.consumed in virtual_records, txn.entry_id)):
        (new,) = replacements(cards, card, [reissue])
        if reissue in rejected:
            continue
        if any(txn.entry_id == reissue.entry_id for txn in cards.own_account(new).counted):
            return _Route(new, reissue)
    return None


def _carried_minor(cards: Wristbands, card: bytes, account: WristbandAccount, new: bytes) -> int:
    """Return what the old wristband `card` adds to its replacement: negative for an overdraft."""
    if account.balance_minor <= 0:
        return -office_overdraft_minor(account)
    if has_gap(cards, card, account):
        return 0  # Missing taps may have spent the balance.
    return max(0, compute_balance(cards, card, account=account, into=new).available_minor)


def has_gap(cards: Wristbands, card: bytes, account: WristbandAccount) -> bool:
    """Return True if a valid tap consumed a record that no trusted tap, abort, adjustment or reissue explains."""
    fills = [signed.body for signed in account.adjustments if signed.body.gap is not None]
    known = {BLANK, *settled_records(account), *(fill.subject for fill in fills)}
    known.update(record_hash(record)[:HASH_PREFIX_BYTES] for record in cards.trusted_records(card))
    known.update(map(cards.virtual_record, outgoing_reissues(account)))
    for txn, written in cards.taps(card):
        if txn.operation == MOVED_AWAY:
            continue  # It wrote the new wristband, which has another counter.
        consumed_seq = decode_record(written).seq - 1
        if any(fill.covers(txn.consumed, consumed_seq) for fill in fills):
            known.add(txn.consumed)
    return any(txn.consumed not in known and not cards.given_up_by(txn.consumed) for txn in account.counted)
