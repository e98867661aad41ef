"""A ledger in words: what `tapmesh settlement show` prints, line by line."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Final

from gateway.settlement.audit import REBUILD_NEEDED
from gateway.settlement.ledger import Account
from gateway.settlement.report import LISTED_MAX, suspect_device_warning
from gateway.settlement.results import LedgerTotals, MissingTaps, PostedReimbursement, ReusedVoucher
from gateway.settlement.venue_ledger import VenueLedger
from mesh.limits import ACCUSATIONS_PER_READER_MAX
from mesh.shell.service.status_text import format_duration
from mesh.views.config.document import VenueConfig
from mesh.views.monitoring.open_bars import OpenBar
from mesh.views.wristbands.caps import describe_cap_violation
from mesh.views.wristbands.number import wristband_number

_BALANCES_SHOWN: Final = 5


def format_ledger(store: VenueLedger, now_ms: int) -> Iterator[str]:
    """Totals and cash first, then what somebody should look at."""
    if not store.is_up_to_date:
        yield f"Note: {REBUILD_NEEDED}. Until then this is what the earlier version booked:"
    yield from _totals_lines(store.totals())
    document = store.document()
    yield from _sales_lines(store, document)
    yield from _cash_lines(store, document)
    yield from _balance_lines(store, document)
    yield from _open_bar_lines(store.open_bars(), now_ms)
    if document is not None:
        for one in store.beyond_caps():
            yield describe_cap_violation(one, document.currency)
    for missing in store.missing_taps(LISTED_MAX):
        yield _missing_taps_line(missing, _money_formatter(document))
    yield from _reimbursement_lines(store.borne_by_venue(LISTED_MAX), document)
    for voucher in store.vouchers_used_twice():
        yield _reused_voucher_line(voucher, _money_formatter(document))
    for conflict in store.conflicts(100):
        places = " and ".join(f"{tap.author} ({tap.amount_minor})" for tap in conflict.taps)
        yield f"conflict: card {conflict.card.hex()}, {places}; at risk {conflict.at_risk_minor}"
    for device in store.named_devices(LISTED_MAX):
        if device.alone > ACCUSATIONS_PER_READER_MAX:
            yield suspect_device_warning(device)
    for usage in store.quotas.limited():
        advice = "It has been revoked" if usage.device.serial in store.revoked_serials() else usage.advice()
        yield f"quota: {usage.problem()}. {advice}"
    for log in store.contested_logs(100):
        yield f"contested: {log.author}, log {log.log_id.hex()} from seq {log.from_seq}, {log.heads} heads"
    for revoked in store.revoked_logs(100):
        end = "nothing of it counts" if revoked.counted_to is None else f"counts to seq {revoked.counted_to}"
        yield f"revoked: {revoked.author}, log {revoked.log_id.hex()}, {end}; the rest is in suspense"
    for entry in store.set_aside(100):
        yield f"set aside: {entry.author}, log {entry.log_id.hex()} seq {entry.seq}: {entry.reason}"


def _totals_lines(totals: LedgerTotals) -> Iterator[str]:
    yield f"{totals.entries} entries of {totals.logs} logs, {totals.verified} signatures checked"
    yield f"{totals.taps} taps of {totals.cards} cards; amounts in minor units, debits positive:"
    for account in Account:
        yield f"  {account.name.lower().replace('_', ' '):<16} {totals.accounts[account]:>14}"
    yield "the books balance" if totals.balanced else "THE BOOKS DO NOT BALANCE: run 'tapmesh settlement verify'"


def _money_formatter(document: VenueConfig | None) -> Callable[[int], str]:
    """Amounts in the event's currency; where no venue document has come here yet, in its minor unit."""
    return str if document is None else document.currency.format


def _sales_lines(store: VenueLedger, document: VenueConfig | None) -> Iterator[str]:
    money = _money_formatter(document)
    devices = store.sold_by_device()
    if devices:
        yield "what each bar sold, and is to be paid for:"
    for one in devices:
        back = f" ({money(one.sold_minor)} sold, {money(one.back_minor)} given back)" if one.back_minor else ""
        yield f"  {one.name}: {money(one.owed_minor)}{back}"


def _balance_lines(store: VenueLedger, document: VenueConfig | None) -> Iterator[str]:
    money, most = _money_formatter(document), store.left_on_wristbands(_BALANCES_SHOWN)
    if most:
        named = ", ".join(f"{wristband_number(card)} {money(left)}" for card, left in most)
        yield f"most is left on these wristbands ('tapmesh settlement takings' lists all): {named}"


def _cash_lines(store: VenueLedger, document: VenueConfig | None) -> Iterator[str]:
    money = _money_formatter(document)
    tills = store.cash_by_till()
    if tills:
        unit = "" if document is not None else ", in minor units"
        yield f"cash that should be in each box, beside the change that it began with{unit}:"
    for till in tills:
        taken, paid_out = money(till.taken_minor), money(till.paid_out_minor)
        yield f"  {till.name}: {money(till.box_minor)} ({taken} taken, {paid_out} paid out)"


def _open_bar_lines(bars: list[OpenBar], now_ms: int) -> Iterator[str]:
    if bars:
        yield "not closed; what these sold since they were last heard of may be on them only:"
    for bar in bars:
        heard = "never" if bar.heard_ms is None else f"{format_duration(max(0, now_ms - bar.heard_ms) / 1000)} ago"
        yield f"  {bar.device.name}, last heard of: {heard}"
    for bar in bars:
        if bar.runs_twice:
            yield f"TWO MACHINES RUN AS {bar.device.name}: stop the copy, and keep both directories"


def _missing_taps_line(missing: MissingTaps, money: Callable[[int], str]) -> str:
    by = missing.device or "a device that is not known here"
    unclear = f", and {missing.unclear} of unknown amount" if missing.unclear else ""
    taps = "1 tap" if missing.taps == 1 else f"{missing.taps} taps"
    return (
        f"not in the books: {taps} whose entries have not come here, {money(missing.spent_minor)} spent and "
        f"{money(missing.put_on_minor)} put on{unclear}. Wristbands show them, and that {by} was the last to write"
    )


def _reused_voucher_line(voucher: ReusedVoucher, money: Callable[[int], str]) -> str:
    sales = ", ".join(f"{money(one.amount_minor)} at {one.device}, receipt {one.receipt}" for one in voucher.sales)
    return f"voucher {voucher.number} was used {len(voucher.sales)} times, and each of these sales stands: {sales}"


def _reimbursement_lines(borne: list[PostedReimbursement], document: VenueConfig | None) -> Iterator[str]:
    money = _money_formatter(document)
    of_card: defaultdict[bytes, int] = defaultdict(int)
    for one in borne:
        of_card[one.card] += one.amount_minor
        yield (
            f"borne by the venue: {money(one.amount_minor)} for wristband {wristband_number(one.card)}, by {one.till}: a copy "
            f"of it bought for {money(one.bought_minor)} at {one.bar}"
        )
    for card, amount_minor in of_card.items():
        if document is not None and amount_minor > document.caps.copy_minor:
            tills = ", ".join(sorted({one.till for one in borne if one.card == card}))
            yield (
                f"look at {tills}: the venue bears {money(amount_minor)} for wristband {wristband_number(card)}, and at most "
                f"{money(document.caps.copy_minor)} is allowed for one"
            )
