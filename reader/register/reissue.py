"""The till commands `reissue` (move an account to a new wristband) and `correct` (restore a wristband's balance).

Both consider the records that have no entry of their own: those that appear in other taps and in earlier reissues, and
those that this till has read. Payments at a reader that is out of reach are therefore deducted, and taps that it
aborted are not (:mod:`mesh.payments.views.wristbands.balance`).

`reissue 3f9a-77c2 not 2` first appends a reimbursement for side 2 of a double spend (:mod:`reader.register.dispute`).
A power cut between the two steps loses nothing, and the command can be repeated.

Unless the old wristband was just tapped, the command ends in `code 7K2M0-XW4Q1`, or in `override` and a PIN
(:mod:`reader.register.ownership`).
"""

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from mesh.core.kinds import Kind, Lane, Operation
from mesh.errors import LocalError
from mesh.messages import Message, _, join, join_with_word, sentences, with_full_stop
from mesh.payments.entries.giveaway import Amounts, Giveaway
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.access_code import parse_credentials
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import Device
from mesh.payments.service.notice_text import author_name
from mesh.payments.views.missing_taps import wristband_source
from mesh.payments.views.night.liveness import bars_out_of_touch
from mesh.payments.views.night.stale_adjustments import stale_credit_minor
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.payouts import in_doubt_minor, paid_out_minor
from mesh.payments.views.wristbands.reissues import outgoing_reissues, record_after_reissue
from mesh.payments.views.wristbands.replacements import current_replacements
from mesh.payments.views.wristbands.statement import AccountStatement, records_replaced, wristband_statement
from mesh.payments.views.wristbands.witnesses import witnessing_taps
from mesh.values import replace
from reader.display import assistance
from reader.register.dispute import reimburse_side, reimbursement_text
from reader.register.ownership import AtCounter, Proof, check_manager_pin, clear_replacement
from reader.tap.commands import NewOrder
from reader.tap.events import Balance, Red
from reader.tap.venue_views import NO_CURRENCY, writer_name
from reader.wristbands.interrupted_credits import find_interrupted_credits
from reader.wristbands.replacement import withheld_minor
from reader.wristbands.statement import REISSUE_REASONS, side_lines

type LastPresented = Balance | Red | None
"""The screen for the wristband that was last presented to this till."""


_HELD_BACK: Final = _("{amount} is held back until a manager has checked the previous wristband")
_NUMBER: Final = re.compile(r".{0,9}|[0-9a-f]{10,16}")


class _ReissueRequest(NamedTuple):
    number: Sequence[str]
    side: str | None
    proof: Proof


class CannotReissue(LocalError):
    """The account cannot be moved or corrected now."""


def is_account_command(line: str) -> bool:
    return line.partition(" ")[0] in {"reissue", "correct"}


async def parse_account_command(
    line: str,
    device: Device,
    last: LastPresented,
    sighted: Callable[[bytes], Sequence[bytes]] = lambda card: (),
    authorise: Callable[[Amounts], Giveaway] = Giveaway,
    *,
    has_left: bool = False,
    is_offline: bool = False,
) -> NewOrder | None:
    """Return the order for a `reissue`, `correct` or `payout override` command, or None for any other line.

    `sighted` returns the records that this till has read from a wristband. `authorise` may refuse a reimbursement.
    :class:`AtCounter` describes `has_left` and `is_offline`.
    """
    match line.lower().split():
        case ["reissue", *words]:
            request = _parse_reissue(words)
            card = _select_wristband(request.number, device, last)
            _refuse_if_moved_twice(device, card)
            for top_up in find_interrupted_credits(device.views, card).certain:
                await device.append(Lane.CONTROL, Kind.COMPLETED_TOP_UP, top_up.encode())
            # A balance sync moves nothing, so it needs neither proof nor the ledger.
            if request.side is None and (sync := await _sync_replacement(device, card, sighted)):
                return sync
            dispute = () if request.side is None else ("not", request.side)
            command = " ".join(("reissue", *(request.number or [wristband_number(card)]), *dispute))
            counter = AtCounter(last, has_left, is_offline)
            clearance = await clear_replacement(device, card, request.proof, counter, command)
            is_recorded = request.side is not None and await reimburse_side(device, card, request.side, authorise)
            if request.side is not None and (sync := await _sync_replacement(device, card, sighted)):
                return sync
            order = await _reissue(device, card, sighted(card), is_dispute_recorded=is_recorded)
            return replace(
                order,
                is_overridden=clearance.is_overridden,
                lacks_proof=clearance.lacks_proof,
                is_owner_confirmed=clearance.is_owner_confirmed,
            )
        case ["payout", "override", *pin] | ["pay", "out", "override", *pin]:
            await check_manager_pin(device, "".join(pin))
            return NewOrder(Operation.PAYOUT, 0, is_overridden=True)
        case ["correct"]:
            if not isinstance(last, Balance) or not last.account.signed_record:
                raise CannotReissue(
                    _("tap the wristband without an order first, then sync its balance. Nothing was changed")
                )
            statement = await _statement(device, last.card, [last.account.signed_record, *sighted(last.card)])
            return _correct(device, last.card, last.account.signed_record[:RECORD_BYTES], statement)
        case _:
            return None


def _parse_reissue(words: list[str]) -> _ReissueRequest:
    """Parse `[NUMBER] [not SIDE] [code CODE | override PIN]`. The text of a QR code may replace number and code."""
    side, proof = None, Proof()
    if "not" in words[:-1]:
        index = words.index("not")
        words, side = [*words[:index], *words[index + 2 :]], words[index + 1]
    if (index := next((n for n, word in enumerate(words) if word in {"code", "override"}), len(words))) < len(words):
        secret = "".join(words[index + 1 :])
        words, proof = words[:index], Proof(code=secret) if words[index] == "code" else Proof(pin=secret)
    elif (credentials := parse_credentials("".join(words))) is not None:
        words, proof = [credentials[0]], Proof(code=credentials[1])
    if not _NUMBER.fullmatch("".join(words).replace("-", "")):  # The error must not repeat what may be a code.
        raise CannotReissue(_("check the wristband number and the access code. Nothing was changed"))
    return _ReissueRequest(words, side, proof)


def _select_wristband(number: Sequence[str], device: Device, last: LastPresented) -> bytes:
    """Find a wristband by number. Without one, use the last one presented, but only if it was unusable."""
    if number:
        return find_wristband("".join(number), device.cards.cards())
    is_unusable = isinstance(last, Red) and last.refusal.reason in REISSUE_REASONS
    if last is None or not is_unusable or last.card not in device.cards.cards():
        raise CannotReissue(_("enter the number of the wristband to replace, like 3f9a-77c2. Nothing was changed"))
    return last.card


async def _reissue(
    device: Device, card: bytes, sighted: Sequence[bytes], *, is_dispute_recorded: bool = False
) -> NewOrder:
    statement, number = await _statement(device, card, sighted), wristband_number(card)
    missing, currency = _missing_text(device, statement), _currency(device)
    held_minor = withheld_minor(device.views, card, statement)
    held = _HELD_BACK.format(amount=currency.format(held_minor)) if held_minor else ""
    if not (amount_minor := statement.movable_minor - held_minor):
        reason = held or _why_nothing_moves(device.cards.account(card)).format(number=number)
        outcome = _("The dispute was recorded") if is_dispute_recorded else _("Nothing was changed")
        raise CannotReissue(join(". ", (reason, missing, outcome)))
    sides = side_lines(device.cards, card, partial(author_name, device))
    reimbursed = reimbursement_text(device, card, currency)
    is_clone = device.cards.account(card).is_cloned
    choice = "" if reimbursed else assistance.choice_text(number, sides, currency, is_clone=is_clone)
    source = _("Tap a NEW wristband to give it the balance of {number}").format(number=number)
    note = with_full_stop(join(". ", (source, reimbursed, choice, missing, held)))
    return NewOrder(Operation.REISSUE, amount_minor, await _record_to_consume(device, card, statement), note=note)


async def _sync_replacement(device: Device, old: bytes, sighted: Callable[[bytes], Sequence[bytes]]) -> NewOrder | None:
    """Return the balance sync that puts late money on the guest's current wristband, whose account has it already."""
    current = current_replacements(device.cards, old)
    if len(current) != 1 or (await _statement(device, old, sighted(old))).movable_minor:
        return None
    (card,) = current
    statement = await _statement(device, card, sighted(card))
    if not statement.newest:
        return None
    # The chip may hold the record of an aborted tap, which the statement leaves out.
    records = [sealed[:RECORD_BYTES] for sealed in sighted(card)]
    newest = max([statement.newest, *records], key=lambda record: decode_record(record).seq)
    if statement.balance_minor <= decode_record(newest).balance:
        return None
    note = _("Tap the replacement, wristband {number}, to update its balance.").format(number=wristband_number(card))
    return replace(_correct(device, card, newest, statement), note=note)


def with_sync_warning(order: NewOrder, device: Device, now_s: float) -> NewOrder:
    """Add a warning to a replacement's prompt if some bars' sales may not have arrived."""
    if order.operation is not Operation.REISSUE or order.card:
        return order
    linked = {link.peer.serial for link in device.node.status(now_s).peers}
    if not (bars := bars_out_of_touch(device.views, device.certificate.serial, device.surroundings.unix_ms(), linked)):
        return order
    names = bars[0].name if len(bars) == 1 else f"{bars[0].name} (+{len(bars) - 1})"
    warning = _("No contact with {bars}: purchases there may be charged later.").format(bars=names)
    return replace(order, note=sentences(order.note, warning))


def _why_nothing_moves(account: WristbandAccount) -> Message:
    if in_doubt_minor(account.payouts):
        return _("ask a manager: a bank payout of wristband {number} is being checked")
    if paid_out_minor(account.payouts):
        return _("the balance of wristband {number} has been paid out to a bank account or donated")
    if outgoing_reissues(account):
        return _("the balance of wristband {number} has already been moved to another one")
    return _("wristband {number} has no balance to move")


def _refuse_if_moved_twice(device: Device, card: bytes) -> None:
    """Refuse if the money comes from an account that was reissued twice: the new wristband would be blocked too."""
    conflicts = device.cards.standing(card, bytes(32), bytes(8), bytes(16)).conflicts
    doubled = [conflict for conflict in conflicts if conflict.card != card]
    if doubled:
        tills = join_with_word(_("and"), sorted({author_name(device, tap.log_id) for tap in doubled[0].taps}))
        text = _(
            "ask a manager: the balance of wristband {number} came from {origin}, which was replaced twice, at "
            "{tills}, so both replacements are blocked. See 'tapmesh cases show {origin}'. Once the other one is "
            "unblocked, 'reissue {origin}' moves what is left. Nothing was changed"
        ).vary(
            on_page="ask a manager: the balance of wristband {number} came from {origin}, which was replaced twice, at "
            "{tills}. Nothing was changed"
        )
        raise CannotReissue(
            text.format(number=wristband_number(card), origin=wristband_number(doubled[0].card), tills=tills)
        )


async def _record_to_consume(device: Device, card: bytes, statement: AccountStatement) -> bytes:
    """Return the record that the reissue names: the one left by an earlier reissue, or else the newest known."""
    replaced = set[bytes]()
    for move in outgoing_reissues(device.cards.account(card)):
        tap = device.cards.ref(card, move)
        replaced.update(records_replaced(await device.read_entry(tap.log_id, tap.seq), tap))
    return min({record_after_reissue(record) for record in replaced} - replaced, default=statement.newest)


def _correct(device: Device, card: bytes, record: bytes, statement: AccountStatement) -> NewOrder:
    number = wristband_number(card)
    if statement.missing or stale_credit_minor(device.views, card, statement):
        reason = _("the balance of wristband {number} cannot be synced yet.").format(number=number)
        cause = (
            with_full_stop(_missing_text(device, statement)) if statement.missing else _("Please ask at the office.")
        )
        raise CannotReissue(sentences(reason, cause, _("Nothing was changed")))
    if statement.balance_minor <= decode_record(record).balance:
        raise CannotReissue(
            _("the balance of wristband {number} is already up to date. Nothing was changed").format(number=number)
        )
    return NewOrder(Operation.REISSUE, statement.balance_minor, record, card)


async def _statement(device: Device, card: bytes, sighted: Sequence[bytes]) -> AccountStatement:
    taps = [device.cards.ref(card, txn) for txn in witnessing_taps(device.cards, card)]
    entries = {(tap.log_id, tap.seq): await device.read_entry(tap.log_id, tap.seq) for tap in taps}
    source = wristband_source(device.views, lambda log_id, seq: entries.get((log_id, seq), ()))
    return wristband_statement(source, card, sighted)


def _missing_text(device: Device, statement: AccountStatement) -> str:
    return assistance.missing_text(statement.missing, partial(writer_name, device.views), _currency(device))


def _currency(device: Device) -> Currency:
    config = device.views.venue.document()
    return NO_CURRENCY if config is None else config.currency
