"""Reimbursement of a clone's purchases: the guest disputes one side of a double spend, and a till signs it off."""

from collections import Counter
from collections.abc import Callable

from mesh.core.kinds import Kind, Lane, Role
from mesh.device.own_logs import EntryDraft
from mesh.errors import LocalError
from mesh.messages import _, join
from mesh.payments.entries.giveaway import Amounts, Giveaway, GiveawayReason
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import Device
from mesh.payments.service.notice_text import author_name
from mesh.payments.views.wristbands.account import Reimbursement, WristbandAccount
from mesh.payments.views.wristbands.decisions import covering_decisions
from mesh.payments.views.wristbands.disputes import disputable_taps
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.reimbursements import (
    SpendBranch,
    cap_left_minor,
    credits_for,
    reimbursable_minor,
)
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.values import replace
from reader.orders.giveaways import giveaway_drafts
from reader.wristbands.statement import disputed_sides


class CannotReimburse(LocalError):
    """The reimbursement was refused, and nothing was changed."""


async def reimburse_side(
    device: Device, card: bytes, side_number: str, authorise: Callable[[Amounts], Giveaway]
) -> bool:
    """Durably append a reimbursement for the numbered side, and return True if that changed anything.

    This is idempotent. The same till may switch to the other side, unless that would reduce money already reissued.
    """
    side = _named_side(device, card, side_number)
    document, account = device.views.venue.document(), device.cards.account(card)
    if Role.TILL not in device.certificate.roles or document is None:
        raise CannotReimburse(_("only a till with the venue configuration can do that. Nothing was changed"))
    if _is_credited_by_manager(device, card, side):
        return False
    existing = _existing_reimbursement(account, side)
    if existing is not None and any(tap.tap_id == existing.tap_id for tap in side.taps):
        return False
    left_minor = cap_left_minor(account, side.consumed, document.caps.copy_minor)
    amount_minor = min(_spent_minor(account, side), left_minor)
    drafts: list[EntryDraft] = []
    if existing is not None:
        if outgoing_reissues(account) and amount_minor < existing.amount_minor:
            raise CannotReimburse(
                _(
                    "the balance of wristband {number} has already been moved, with a reimbursement for the other "
                    "purchases. Nothing was changed"
                ).format(number=wristband_number(card))
            )
        drafts.append(_withdrawal(device, card, existing))
    if amount_minor > 0:
        body = ReimbursementBody(card, side.consumed, side.taps[0].tap_id, amount_minor)
        drafts.append(EntryDraft(Lane.MONEY, Kind.BORNE, body.encode()))
    if drafts:
        withdrawn_minor = 0 if existing is None else existing.amount_minor
        amounts = Counter({GiveawayReason.REIMBURSEMENT: amount_minor, GiveawayReason.REVERSAL: withdrawn_minor})
        drafts[:0] = giveaway_drafts(authorise(+amounts))
        await device.with_pen(lambda writer: writer.append_all(drafts))
    return bool(drafts)


def _spent_minor(account: WristbandAccount, side: SpendBranch) -> int:
    return reimbursable_minor(account, disputable_taps(account, side.consumed, side.taps))


def reimbursement_text(device: Device, card: bytes, currency: Currency) -> str:
    """Describe the wristband's reimbursements and any excess over the till's cap. Empty if there are none."""
    account = device.cards.account(card)
    grants = [grant for grant in account.borne if not grant.is_top_up]
    named = {(grant.consumed, grant.tap_id) for grant in grants}
    sides = [
        side
        for side in disputed_sides(device.cards, card)
        if any((side.consumed, tap.tap_id) in named for tap in side.taps)
    ]
    total_minor = sum(grant.amount_minor for grant in grants)
    own = {record for signed in account.decisions for record in signed.body.own}
    sides = [replace(side, taps=tuple(tap for tap in side.taps if tap.written not in own)) for side in sides]
    excess_minor = max(0, sum(_spent_minor(account, side) for side in sides) - total_minor)
    if not total_minor:
        return ""
    text = _("This includes {amount} reimbursed by the venue for the copy's purchases").format(
        amount=currency.format(total_minor)
    )
    excess = _("Another {amount} is above the reimbursement cap: a manager can raise the cap and credit it")
    return join(". ", (text, excess.format(amount=currency.format(excess_minor)) if excess_minor else ""))


def _named_side(device: Device, card: bytes, side_number: str) -> SpendBranch:
    sides, number = disputed_sides(device.cards, card), wristband_number(card)
    if not sides:
        text = _(
            "no copy of wristband {number} has been detected, so there is nothing to dispute. 'reissue {number}' "
            "moves the remaining balance. A manager can credit purchases that the guest did not make: see 'tapmesh "
            "cases history {number}'. Nothing was changed"
        ).vary(
            on_page="no copy of wristband {number} has been detected. Replace it without a dispute, or ask a manager. "
            "Nothing was changed"
        )
        raise CannotReimburse(text.format(number=number))
    if not side_number.isdecimal() or not 1 <= int(side_number) <= len(sides):
        raise CannotReimburse(
            _(
                "{side_number} is not in the list (1 to {count}). To dispute the purchases numbered 1, type 'reissue "
                "{number} not 1'. Nothing was changed"
            )
            .vary(on_page="the list has changed. Tap the wristband again. Nothing was changed")
            .format(side_number=repr(side_number), count=len(sides), number=number)
        )
    return sides[int(side_number) - 1]


def _is_credited_by_manager(device: Device, card: bytes, side: SpendBranch) -> bool:
    """Return True if a manager has credited this side. Raise if the manager decided otherwise."""
    account = device.cards.account(card)
    conflict = next(conflict for conflict in account.conflicts if conflict.consumed == side.consumed)
    decisions = [signed.body for signed in covering_decisions(account, conflict)]
    if decisions and not any(one.kept and side.taps[0].written in one.seen for one in decisions):
        text = _(
            "a manager has decided not to reimburse these purchases: see 'tapmesh cases show {number}'. 'reissue "
            "{number}' moves the remaining balance. Nothing was changed"
        ).vary(
            on_page="a manager has decided not to reimburse these purchases. Replace wristband {number} without a "
            "dispute. Nothing was changed"
        )
        raise CannotReimburse(text.format(number=wristband_number(card)))
    return bool(decisions)


def _existing_reimbursement(account: WristbandAccount, side: SpendBranch) -> Reimbursement | None:
    """Find a till's reimbursement for any side of the same double spend."""
    decided = {signed.entry_id for signed in account.decisions}
    return next((grant for grant in credits_for(account, side.consumed) if grant.entry_id not in decided), None)


def _withdrawal(device: Device, card: bytes, existing: Reimbursement) -> EntryDraft:
    """Build the ABORT entry for an earlier reimbursement, which only its author may sign."""
    number, log_id = wristband_number(card), device.cards.log_ids()[existing.log]
    if log_id not in device.history:
        text = _(
            "the other purchases were already disputed at {device}. 'reissue {number}' moves the balance. If that "
            "dispute was a mistake, a manager can resolve the case: see 'tapmesh cases show {number}'. Nothing was "
            "changed"
        ).vary(
            on_page="the other purchases were already disputed at {device}. Replace wristband {number} without a "
            "dispute, or ask a manager. Nothing was changed"
        )
        raise CannotReimburse(text.format(device=author_name(device, log_id), number=number))
    body = AbortBody(existing.entry_id, existing.entry_id + bytes(HASH_PREFIX_BYTES))
    return EntryDraft(Lane.MONEY, Kind.ABORT, body.encode())
