"""What people look for when a night is closed: cash by till, bars still open, caps, what the venue bears of copies.

Read from the books and from the entries of tills; nothing here changes anything.
"""

from __future__ import annotations

from collections import defaultdict

from gateway.settlement.accounts import WristbandAccounts
from gateway.settlement.ledger import CASH_OPERATIONS, SALES_OPERATIONS, Account
from gateway.settlement.logs import LedgerLogs
from gateway.settlement.results import DeviceSales, PostedReimbursement, ReusedVoucher, TillCash, VoucherSale
from gateway.settlement.rows import LedgerRows
from mesh.core.entry import decode_entry
from mesh.core.kinds import SELLING, Kind, Lane, Operation, Role
from mesh.entries.tap_body import decode_taps
from mesh.entries.tap_validation import validate_taps
from mesh.views.membership.devices import DevicesView
from mesh.views.monitoring.open_bars import OpenBar, OpenBarsView
from mesh.views.monitoring.shutdowns import ShutdownsView
from mesh.views.register.voucher_number import group_digits
from mesh.views.register.vouchers import VOUCHER_TENDER_PREFIX, VouchersView
from mesh.views.wristbands.caps import CapViolation, TillTotalsView


def cash_by_till(rows: LedgerRows, logs: LedgerLogs) -> list[TillCash]:
    """What each device took for top-ups and paid out, by name. Together it is the account "top-up cash"."""
    devices = {log.number: log.certificate for log in logs.by_id.values()}
    taken_minor: defaultdict[int, int] = defaultdict(int)
    paid_out_minor: defaultdict[int, int] = defaultdict(int)
    for log, operation, amount_minor in rows.posted(Account.TOP_UP_CASH, CASH_OPERATIONS):
        if operation == Operation.PAYOUT:
            paid_out_minor[devices[log].serial] += abs(amount_minor)
        else:
            taken_minor[devices[log].serial] += amount_minor
    names = {device.serial: device.name for device in devices.values()}
    serials = sorted(taken_minor.keys() | paid_out_minor.keys(), key=lambda serial: (names[serial], serial))
    return [TillCash(names[serial], serial, taken_minor[serial], paid_out_minor[serial]) for serial in serials]


def sold_by_device(rows: LedgerRows, logs: LedgerLogs) -> list[DeviceSales]:
    """What each device sold and gave back, by name. Together it is the account "venue sales"."""
    devices = {log.number: log.certificate for log in logs.by_id.values()}
    names: dict[int, str] = {}
    sold_minor: defaultdict[int, int] = defaultdict(int)
    back_minor: defaultdict[int, int] = defaultdict(int)
    for log, operation, amount_minor in rows.posted(Account.VENUE_SALES, SALES_OPERATIONS):
        device = devices[log]
        names[device.serial] = device.name
        (sold_minor if operation == Operation.SALE else back_minor)[device.serial] += abs(amount_minor)
    return [
        DeviceSales(name, serial, sold_minor[serial], back_minor[serial])
        for serial, name in sorted(names.items(), key=lambda one: (one[1], one[0]))
    ]


def exceeded_caps(rows: LedgerRows, logs: LedgerLogs) -> list[CapViolation]:
    """The devices that signed more top-ups or payouts than the venue document allows; none where there is none."""
    document = logs.document.document()
    if document is None:
        return []
    cash = TillTotalsView()
    for log in logs.by_id.values():
        if log.lane is Lane.MONEY and Role.TILL in log.certificate.roles:
            entries = [decode_entry(data) for _, data in rows.entries(log.number)]
            taps = [entry for entry in entries if entry.kind == Kind.TAP]
            decoded = decode_taps([entry.body for entry in taps])
            cash.open_log(log.log_id, log.certificate)
            cash.fold(log.log_id, [entry.id for entry in taps], decoded, validate_taps(decoded, log.context.author))
    return cash.beyond(document.caps, document.limits.period)


def open_bars(rows: LedgerRows, logs: LedgerLogs) -> list[OpenBar]:
    """The selling devices that did not close: what they sold since they were last heard of may be on them only."""
    devices, ends, bars = DevicesView(logs.root), ShutdownsView(), OpenBarsView()
    for log in logs.by_id.values():
        roles = log.certificate.roles
        devices.add(log.certificate)
        ends.open_log(log.log_id, log.genesis)
        if roles & SELLING:
            last = max((head.position for head in log.heads), key=lambda position: position.seq)
            newest = dict(rows.entries(log.number, last.seq, last.seq))[last.id]
            first_ms, last_ms = (decode_entry(data).time_ms for data in (log.genesis.entry, newest))
            bars.hear(log.log_id, log.genesis, first_ms, last_ms)
        if log.lane is Lane.CONTROL and (roles & SELLING or Role.MANAGER in roles):
            for identifier, data in rows.entries(log.number):
                entry = decode_entry(data)
                if entry.kind == Kind.END:
                    ends.fold(log.log_id, entry.seq, identifier, log.certificate, entry.body)
                elif entry.kind == Kind.DEVICE and Role.MANAGER in roles:
                    devices.fold(entry.body)
    ended = {one.device.serial for one in ends.ended(logs.trust.counts)}
    return bars.open_bars(devices.all(), ended | set(logs.trust.revocations.serials()))


def list_reimbursements(books: WristbandAccounts, logs: LedgerLogs, limit: int) -> list[PostedReimbursement]:
    """What tills gave back to owners of copied wristbands, by wristband."""
    names = {log.number: log.certificate.name for log in logs.by_id.values()}
    found = []
    for card, claims in books.claims():
        account, consumed = books.account(card), {claim.entry_id: claim.consumed for claim in claims}
        for one in sorted(account.borne):
            began = (consumed[one.entry_id], one.tap_id)
            bought = next(fact for fact in account.counted if (fact.consumed, fact.tap_id) == began)
            till, bar = logs.contexts[one.log].log_id, names[bought.log]
            found.append(
                PostedReimbursement(card, one.amount_minor, names[one.log], till, one.seq, bar, bought.amount_minor)
            )
    return found[:limit]


def vouchers_used_twice(rows: LedgerRows, logs: LedgerLogs) -> list[ReusedVoucher]:
    """Vouchers that paid more than one sale, by number."""
    vouchers = VouchersView(logs.trust)
    names = {log.log_id: log.certificate.name for log in logs.by_id.values()}
    for log in logs.by_id.values():
        for identifier, data in rows.entries(log.number) if log.lane is Lane.MONEY else ():
            if (
                VOUCHER_TENDER_PREFIX in data
                and (entry := decode_entry(data)).kind == Kind.SALE
                and log.certificate.roles & SELLING
            ):
                vouchers.add(log.log_id, entry.seq, identifier, entry.time_ms, entry.body)
    return [
        ReusedVoucher(
            group_digits(number.decode()),
            tuple(VoucherSale(names[use.log_id], use.receipt, use.amount_minor, use.time_ms) for use in uses),
        )
        for number, uses in vouchers.used_twice().items()
    ]
