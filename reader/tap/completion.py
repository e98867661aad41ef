"""A till completes an interrupted top-up instead of giving a second credit (spec/tap.md, "Completion").

Suppose that Gate has kept 50.00 for a torn top-up, and the guest complains at Desk, where staff enter a credit without
receipt. The tap logs that Gate's top-up is completed, which credits the account. The wristband is then read again, and
gets a balance sync in place of the credit. Staff who meant another credit enter it once more.
"""

from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _, join_with_word
from mesh.payments.entries.completed_top_up import CompletedTopUp
from reader.orders.intent import Basket, Intent
from reader.orders.operations import CREDIT
from reader.tap.phases import Armed, Idle
from reader.tap.state import TapContext, TapState
from reader.tap.torn_credits import resolve_with_logs
from reader.wristbands.authorisation import DeclineReason, PresentedWristband, TapRefusal
from reader.wristbands.interrupted_credits import InterruptedCredits
from reader.wristbands.torn_tap import TornTapVerdict

ADDED_INSTEAD: Final = _("An interrupted payment was added instead: {payment}. If yours is a new one, enter it again.")
ASK_OFFICE: Final = _("Send the guest to the office, which credits an interrupted top-up or refund of {amount}.")
ISSUE_FIRST: Final = _("Issue this wristband without an amount, then use Sync balance: its top-up is in the account.")
SYNC_LATER: Final = _("An interrupted top-up is in the account. If the wristband lacks it, use Sync balance later.")


def find_completions(state: TapState, presented: PresentedWristband, context: TapContext) -> list[CompletedTopUp]:
    """Return the top-ups to complete before this wristband is served. Its open intent here is resolved first."""
    phase = state.phase
    own = (resolve_with_logs(torn, presented, context) for torn in state.torn_intents if torn.card == presented.card)
    if not isinstance(phase, Idle | Armed) or any(verdict is not TornTapVerdict.UNCLEAR for verdict in own):
        return []
    if isinstance(phase, Armed) and _may_repeat(phase.basket):
        return context.interrupted_credits(presented.card).due
    if isinstance(phase, Idle) or phase.basket.operation is Operation.PAYOUT:
        return context.interrupted_credits(presented.card).certain
    return []


def instead_of(basket: Basket, presented: PresentedWristband, context: TapContext) -> Basket | TapRefusal | None:
    """Return the balance sync or the refusal that replaces an order which may repeat an interrupted credit."""
    if not _may_repeat(basket) or context.terms is None:
        return None
    known, record = context.interrupted_credits(presented.card), presented.record
    if basket.info is CREDIT and (open_minor := _open_minor(known)):
        return _refusal(ASK_OFFICE.format(amount=context.terms.currency.format(open_minor)))
    if not known.credited or presented.settlement.has_stale_correction():
        return None
    if record is None:
        return _refusal(ISSUE_FIRST)
    # Credits in missing writes are netted against the completed top-ups, since one may be another till's sync.
    if (account_minor := presented.settlement.movable_minor()) > record.balance:
        return Basket(Operation.REISSUE, account_minor, basket.tap_id, about=record.encode(), card=presented.card)
    if basket.info is CREDIT and presented.settlement.exact_minor() is None:
        return _refusal(SYNC_LATER)
    return None


def describe_sync(sync: Basket, presented: PresentedWristband, context: TapContext) -> str:
    """Name the payments that a sync from :func:`instead_of` adds. Earlier syncs may have delivered the others."""
    assert presented.record is not None and context.terms is not None
    money, added_minor = context.terms.currency.format, sync.amount_minor - presented.record.balance
    credited = context.interrupted_credits(presented.card).credited.values()
    payments = [(one.tap.amount_minor, one.till.name) for one in credited]
    conjunction = _("and")
    if sum(minor for minor, _till in payments) != added_minor:
        payments, conjunction = sorted({one for one in payments if one[0] == added_minor}), _("or")
    named = (_("{amount} at {device}").format(amount=money(minor), device=till) for minor, till in payments)
    return ADDED_INSTEAD.format(payment=join_with_word(conjunction, named) or money(added_minor))


def describe_kept(top_up: Intent, context: TapContext) -> str:
    """Name this till's kept top-up, which an order of the same amount has found on the wristband."""
    assert context.terms is not None
    return ADDED_INSTEAD.format(payment=context.terms.currency.format(top_up.amount_minor))


def _may_repeat(basket: Basket) -> bool:
    """Any other top-up states that it was paid, whatever its amount. If it was not, the drawer shows that."""
    return basket.info is CREDIT or basket.resumes_top_up


def _open_minor(known: InterruptedCredits) -> int:
    return known.undecided_minor + sum(top_up.amount_minor for top_up in known.due)


def _refusal(text: str) -> TapRefusal:
    status = _("Nothing was changed.")
    return TapRefusal(DeclineReason.NOT_WRITTEN, text, _("One moment, please."), charge_status=status)
