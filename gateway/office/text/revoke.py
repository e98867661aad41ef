"""The text of `tapmesh venue revoke`: the list of a device's entries, and the preview of a cutoff."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

from mesh.core.kinds import SELLING, Kind, Operation
from mesh.core.text import format_count, format_list
from mesh.errors import PeerError
from mesh.messages import render
from mesh.office.cutoff.effect import CutoffEffect, wristbands_of
from mesh.office.cutoff.history import HistoryEntry
from mesh.office.cutoff.plan import CutoffPlan, CutoffPosition, CutoffPreset, as_options, naming_entries
from mesh.office.cutoff.timeline import TimelineRow, build_timeline, cutoff_before
from mesh.office.revoke import DeviceRecord, RevocationPreview
from mesh.payments.entries.sale import decode_sale
from mesh.payments.entries.sold_out import decode_sold_out
from mesh.payments.entries.table import kind_name
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_block import decode_wristband_block
from mesh.payments.formatting.labels import (
    describe_device,
    format_entries,
    format_local_time,
    money_format,
    operation_label,
    total_label,
)
from mesh.payments.remedies import Caution, ListCases, Publish, ReleaseMoney, advise, option
from mesh.payments.views.membership.returns import may_have_mac_key
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.top_up_voids import is_top_up_void

type _Money = Callable[[int], str]
_ROWS_AROUND: Final = 10
_ITEMS_SHOWN_MAX: Final = 10
_KIND_NAMES: Final[dict[int, str]] = {
    Kind.BORNE: "reimbursement",
    Kind.CARRIED: "courier pickup",
    Kind.CATALOGUE: "price list",
    Kind.CARD_KEY: "MAC key for small chips",
    Kind.CHIP_KEY: "wristband key",
    Kind.DEVICE: "enrolment",
    Kind.END: "close or shutdown",
    Kind.KEPT_TOP_UP: "payment for an interrupted top-up",
    Kind.COMPLETED_TOP_UP: "completion of an interrupted top-up",
    Kind.RECEIPT: "acknowledgement",
    Kind.ACK_BATCH: "acknowledgement batch",
    Kind.REISSUE_OVERRIDE: "approval of a replacement",
    Kind.OVERRIDE: "use of the manager's PIN",
    Kind.SALE: "receipt",
    Kind.TILL: "drawer or sign-in",
    Kind.VENUE_CHANGE: "configuration change",
}


def timeline_lines(record: DeviceRecord, around_ms: int | None) -> Iterator[str]:
    """List the device's entries, or those near a time together with the last one before it."""
    rows, money = build_timeline(record.history), _money_format(record)
    if not rows:
        yield f"This office has no entries of {describe_device(record.device)}. Sync with 'tapmesh venue publish'."
        return
    yield f"Entries of {describe_device(record.device)}, in local time by the device's clock:"
    if around_ms is None:
        yield from (_row_line(row, money) for row in rows)
        return
    split = sum(row.time_ms < around_ms for row in rows)
    yield from (_row_line(row, money) for row in rows[max(0, split - _ROWS_AROUND) : split])
    yield f"  ---- {format_local_time(around_ms)} ----"
    yield from (_row_line(row, money) for row in rows[split : split + _ROWS_AROUND])
    cutoff = cutoff_before(rows, around_ms)
    if cutoff is None:
        yield "The order of the earlier entries is in doubt. See the notes in --list, and choose the last one to keep."
    else:
        option = cutoff.value if isinstance(cutoff, CutoffPreset) else cutoff
        yield f"To keep the entries before that time: --cut {option}"
    yield "A thief can set the clock. Check with the staff that the last entry to keep is theirs."


def _row_line(row: TimelineRow, money: _Money) -> str:
    notes = (
        (row.is_backdated, "clock was set back"),
        (row.is_forked, "after a fork"),
        (row.is_unlinked, "does not follow the previous log"),
    )
    suffix = "".join(f" [{text}]" for applies, text in notes if applies)
    return f"  {row.position!s:<19} {format_local_time(row.entry.time_ms)}  {_describe(row.entry, money)}{suffix}"


def _describe(entry: HistoryEntry, money: _Money) -> str:
    with suppress(PeerError):
        if entry.kind == Kind.TAP and (cards := wristbands_of(entry)):
            tap = decode_tap(entry.body)
            label = operation_label(tap.operation, is_void=is_top_up_void(tap))
            return f"{render(label, {})} {money(tap.amount_minor)}, wristband {wristband_number(cards[0])}"
        if entry.kind == Kind.SALE:
            sale = decode_sale(entry.body)
            return f"receipt {sale.number}, {money(sum(tender.amount_minor for tender in sale.tenders))}"
        if entry.kind == Kind.WRISTBAND_BLOCK:
            block = decode_wristband_block(entry.body)
            return f"{'unblock' if block.is_lifted else 'block'} of wristband {wristband_number(block.wristband)}"
        if entry.kind == Kind.SOLD_OUT:
            return "product sold out" if decode_sold_out(entry.body).is_sold_out else "product back on sale"
    return _kind(entry.kind)


class Heading(str):
    """A line that introduces the indented ones after it."""

    __slots__ = ()
    is_heading: Final = True


def preview_lines(preview: RevocationPreview) -> Iterator[str]:
    """Describe a planned cutoff and its effect. For an unchanged cutoff, there are only its warnings."""
    record, money = preview.record, _money_format(preview.record)
    if preview.is_new:
        yield Heading(f"Cutoff for {describe_device(record.device)}:")
        yield from (advise("  ", line) for line in _cutoff_lines(preview, money))
        yield Heading("Effect on the entries that this office has:")
        yield from (advise("  ", line) for line in _effect_lines(preview.effect, money))
        if not record.is_revoked:
            yield from _decline_lines(record)
    else:
        yield f"The cutoff for {describe_device(record.device)} stays as it is."
    yield from (advise(Caution("WARNING: "), line) for line in _warnings(preview.plan))


def _decline_lines(record: DeviceRecord) -> Iterator[str]:
    config, sells = record.config, record.device.roles & SELLING
    has_mac_key = (config is None or config.takes_small_chips) and may_have_mac_key(record.device, config)
    if not (sells or has_mac_key):
        yield "This device has no key to write wristbands, so readers accept them as before."
        return
    yield Heading("Guests who may be declined while this device is missing:")
    if sells:
        yield "  Those whose top-up or refund on it is after the cutoff, or has not synced."
        yield "  Those who last used it, if they need an online check or the next bar lacks one of their top-ups."
    if has_mac_key:
        yield "  Those with an NTAG21x wristband who spend a top-up that has not reached a disconnected bar."
    yield advise("If it turns up untouched, ", option("run 'tapmesh venue found'.", "mark it as found on its page."))


def found_lines(*, is_back: bool) -> Iterator[str]:
    """Describe the effect of marking a revoked device as found, or as missing again."""
    if not is_back:
        yield "Wristbands that its keys may have written will pay only up to the account that each bar knows."
        return
    yield "Readers will stop limiting the wristbands that its keys may have written."
    yield "It stays revoked. For its unsynced sales to count, load its disk and change the cutoff."
    yield Caution("WARNING: if anyone has used it or copied its disk, bars will accept their forged balances.")


def _cutoff_lines(preview: RevocationPreview, money: _Money) -> Iterator[str]:
    cutoff, history = preview.plan.cutoff, preview.record.history
    if not cutoff:
        yield "None of its entries stay valid."
    rows = build_timeline(history)
    valid = {entry.id for one, log in history.logs.items() if one in cutoff for entry in log.chain_to(cutoff[one].id)}
    for row in [row for row in rows if row.entry.id in valid][-1:]:
        yield f"Last valid entry:   {_row_line(row, money)}"
    for row in [row for row in rows if row.entry.id not in valid][:1]:
        yield f"First invalid entry:{_row_line(row, money)}"
    if cutoff:
        yield f"The cutoff keeps entries in {format_count(len(cutoff), 'log')}."
    if not rows or rows[-1].entry.id in valid:
        yield advise(
            "Entries that this office has not received yet will be invalid. To accept them later, ",
            option("sync with\n  'tapmesh venue publish' and move the cutoff", "change the cutoff on the Devices page"),
            option(". '--cut held'", ". Keeping everything"),
            " accepts all of them, including a thief's.",
        )
        yield "A revoked device cannot sync. If you have its disk, import its entries with 'tapmesh device load'."


def _effect_lines(effect: CutoffEffect, money: _Money) -> Iterator[str]:
    for label, kinds in (("Invalidated", effect.invalidated_kinds), ("Reinstated", effect.reinstated_kinds)):
        if kinds:
            yield f"{label} entries: {_summarise_kinds(kinds)}."
    for text, transactions in (("will no longer count", effect.invalidated), ("will count again", effect.reinstated)):
        if transactions:
            yield f"{_summarise_transactions(transactions, money)} {text}."
    if effect.approvals:
        reserved = [f"{wristband_number(one.card)} ({money(one.amount_minor)})" for one in effect.approvals]
        listed = format_list(reserved, _ITEMS_SHOWN_MAX)
        yield f"Still reserved for orders that this device may have completed: {listed}."
        yield advise("If it did not, release the money", ReleaseMoney().phrase(": see '{} --help'.", "."))
    changes = sorted(effect.balance_changes.items(), key=lambda item: (item[1], item[0]))
    if not changes:
        yield "No transaction that this office knows of is affected."
        return
    yield f"Wristbands affected: {len(changes)}."
    for verb, sign in (("fall", -1), ("rise", 1)):
        if amounts := sorted(((sign * change, card) for card, change in changes if sign * change > 0), reverse=True):
            items = [f"{wristband_number(card)} ({money(amount)})" for amount, card in amounts]
            listed = format_list(items, _ITEMS_SHOWN_MAX)
            yield f"Balances {verb} by {money(sum(amount for amount, _ in amounts))}: {listed}."
    for label, cards in (("Blocked", effect.blocked), ("No longer blocked", effect.unblocked)):
        if cards:
            yield f"{label}: {format_list([wristband_number(card) for card in cards], _ITEMS_SHOWN_MAX)}."
    if effect.uncorroborated:
        yield f"Of these, {_summarise_transactions(effect.uncorroborated, money)} are from before the cutoff."
        yield "They belong to double spends that no other device confirmed, so a thief may have forged them."
        cases = ListCases().phrase(": see '{}'.", ".")
        yield advise("If a clone made them, first resolve any case that is still open", cases)
    if any(tap.operation == Operation.SALE for tap in effect.invalidated):
        yield "The bar is still paid for these sales, from the suspense account. No wristband is charged."
        yield "If the device was stolen, the closing withholds a trader's sales after the cutoff."
    if any(tap.operation in {Operation.ISSUE, Operation.TOP_UP} for tap in effect.invalidated):
        yield "If a guest did pay for one of these top-ups, credit it with 'tapmesh cases credit-top-up'."


def _warnings(plan: CutoffPlan) -> Iterator[str]:
    sync = Publish().phrase("Sync with '{}', then repeat this command ", "Wait until the office has synced, then ")
    if plan.unstored:
        yield advise(
            f"this office lacks {format_entries(plan.unstored)} before the cutoff, so the effect shown is incomplete. "
            "A device accepts a log only once it has all entries up to the cutoff. ",
            sync,
            option("with the same --cut.", "try again."),
        )
    if plan.lacking:
        lacking = f"this office lacks at least {format_entries(plan.lacking)}, which will be invalid. "
        yield advise(lacking, sync, option("with --cut held.", "change the cutoff to keep everything."))
    if plan.forked:
        forked = f"{plan.forked} logs are valid only up to a fork or a bad signature."
        yield naming_entries(f"{forked} To keep more, use --cut LOG:SEQ", end=".")
    if plan.unordered:
        positions = [CutoffPosition(head.log_id.hex()[:12], head.seq) for head in plan.unordered[:_ITEMS_SHOWN_MAX]]
        yield naming_entries(
            "some invalid entries are dated before the cutoff, but nothing proves that they are older. A thief may "
            "have set the clock back. Only if the device was restored from a backup, check them with --list and add "
            f"{as_options(positions)}"
        )
    if plan.by_clock:
        yield naming_entries(
            f"{plan.by_clock} payment entries stay valid only because of their timestamps, which a thief can forge. "
            "Prefer a --cut that --list shows",
            end=".",
        )
    if plan.left_out:
        yield f"{plan.left_out} logs did not fit into the cutoff: none of their entries are valid."


def _money_format(record: DeviceRecord) -> _Money:
    """Fall back to minor units: a broken configuration must not block a revocation."""
    return money_format(None if record.config is None else record.config.currency)


def _summarise_kinds(counts: Mapping[int, int]) -> str:
    return ", ".join(f"{count} x {_kind(kind)}" for kind, count in sorted(counts.items()))


def _summarise_transactions(transactions: Sequence[Transaction], money: _Money) -> str:
    sums: dict[Operation, list[int]] = {}
    for transaction in {transaction.entry_id: transaction for transaction in transactions}.values():
        sums.setdefault(transaction.named_operation, []).append(transaction.amount_minor)  # A reissue has two sides.
    return ", ".join(
        f"{len(each)} x {render(total_label(one), {})} ({money(sum(each))})" for one, each in sorted(sums.items())
    )


def _kind(kind: int) -> str:
    return _KIND_NAMES.get(kind) or kind_name(kind).lower().replace("_", " ")
