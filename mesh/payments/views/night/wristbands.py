"""The balances, losses and gaps of all wristbands, by the rules that the ledger applies."""

from collections import Counter, defaultdict
from functools import cache, partial
from typing import NamedTuple

from msgspec import Struct, field

from mesh.core.certificate import DeviceCertificate
from mesh.errors import StorageError
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.fields import BODY
from mesh.payments.entries.tap_body import TapBody, decode_tap
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.losses import (
    LossAccount,
    WristbandLoss,
    explain_losses,
    suspense_transactions,
    untrusted_top_ups_minor,
)
from mesh.payments.views.wristbands.missing_writes import has_gaps, record_consumed, unexplained_reads
from mesh.payments.views.wristbands.overview import scan_wristbands
from mesh.payments.views.wristbands.payout_totals import PayoutTotals
from mesh.payments.views.wristbands.statement import unspent_allowances
from mesh.payments.views.wristbands.witnesses import WristbandSource


class AttributedLoss(NamedTuple):
    card: bytes
    loss: WristbandLoss
    devices: tuple[DeviceCertificate, ...]


class WristbandFindings(Struct):
    balance_minor: int
    """The sum of the positive balances, which the venue owes to its guests."""
    with_gaps: list[bytes]
    """The wristbands from which a tap or a till read a record that no stored tap wrote."""
    bank_payouts_minor: int
    donations_minor: int
    payouts: PayoutTotals
    untrusted_top_ups_minor: int = 0
    crew_allowances_minor: int = 0
    """The part of the balances that is unspent allowance."""
    expired: Counter[int] = field(default_factory=Counter)
    """The expired balances, by the Unix time in seconds at which they were signed."""
    irregular: set[bytes] = field(default_factory=set)
    """The wristbands that may have a tap which is not posted as it was signed."""
    not_emptied: set[bytes] = field(default_factory=set)
    """The wristbands that have a bank payout, in any state, and own money left."""
    replaced: list[bytes] = field(default_factory=list)
    """The wristbands whose balance was moved to another one."""
    losses: list[AttributedLoss] = field(default_factory=list)
    unposted: defaultdict[bytes, dict[bytes, int]] = field(default_factory=lambda: defaultdict(dict))
    """The seqs of the aborted, repeated and unfounded taps, by log id and entry id prefix."""

    def uncertain(self) -> set[bytes]:
        """Return the wristbands whose balance may differ from the posted one."""
        in_suspense = (card for card, loss, _ in self.losses if loss.account is LossAccount.SUSPENSE)
        return {*self.with_gaps, *self.replaced, *in_suspense}


class TapReader:
    """Looks up the logs and entries behind the transactions of the wristband view."""

    def __init__(self, holdings: Holdings) -> None:
        self._holdings = holdings
        self.log_ids = holdings.views.cards.log_ids()
        self.tap = cache(self._read)
        self.source = WristbandSource(holdings.views.cards, holdings.views.devices, self.tap)

    def is_revoked(self, log: int) -> bool:
        return self._holdings.views.trust.is_revoked(self.log_ids[log])

    def record_consumed(self, txn: Transaction) -> bytes:
        return record_consumed(self.tap(txn), txn)

    def _read(self, txn: Transaction) -> TapBody:
        log_id = self.log_ids[txn.log]
        for batch in self._holdings.batches(log_id, txn.seq, txn.seq):
            if batch.ids[0].startswith(txn.entry_id):
                return decode_tap(batch.fields[0][BODY])
        raise StorageError(f"entry {txn.seq} of log {log_id.hex()} cannot be read: run 'tapmesh log verify'")


def _examine_plain(views: DeviceViews) -> tuple[WristbandFindings, list[bytes]]:
    """Return the findings that need no account, and the wristbands that do."""
    paid_out, donations_minor = Counter[bytes](), 0
    payouts = PayoutTotals()
    for payout in views.cards.payouts.all():
        payouts.add(payout)
        paid_out[payout.body.card] += payout.debit_minor
        donations_minor += payout.debit_minor if payout.body.method is PayoutMethod.DONATION else 0
    deducted = paid_out.copy()
    expired = Counter[int]()
    for card, expiry in views.cards.scan_expiries():
        deducted[card] += expiry.amount_minor
        expired[expiry.time_ms // 1000] += expiry.amount_minor
    overview = scan_wristbands(views.tables, views.trust, deducted, views.money_rules())
    findings = WristbandFindings(
        overview.plain_minor,
        overview.plain_with_gaps,
        paid_out.total() - donations_minor,
        donations_minor,
        payouts,
        expired=expired,
    )
    findings.not_emptied = overview.plain_not_emptied.intersection(paid_out)
    findings.irregular = set(overview.others)
    return findings, overview.others


def examine_wristbands(holdings: Holdings, reader: TapReader) -> WristbandFindings:
    views, log_ids = holdings.views, reader.log_ids
    findings, others = _examine_plain(views)
    for card in others:
        account = views.cards.account(card)
        transactions = (*account.counted, *account.uncounted)
        in_suspense = suspense_transactions(account, set(filter(views.cards.is_aborted, account.uncounted)))
        findings.balance_minor += max(0, account.balance_minor)
        if account.payouts and account.balance_minor > 0:
            findings.not_emptied.add(card)
        findings.untrusted_top_ups_minor += untrusted_top_ups_minor(account, in_suspense, reader.is_revoked)
        for txn in set(account.uncounted).difference(in_suspense):
            if txn.operation != MOVED_AWAY:
                findings.unposted[log_ids[txn.log]][txn.entry_id] = txn.seq
        if any(unexplained_reads(transactions)):
            findings.with_gaps.append(card)
        if any(txn.operation == MOVED_AWAY for txn in transactions):
            findings.replaced.append(card)
        is_overdrawn = account.balance_minor < 0
        is_waiting = is_overdrawn and has_gaps(
            transactions,
            views.cards.given_up_by,
            reader.record_consumed,
            account.adjustments,
            partial(views.cards.aborted_writes, card),
        )
        for loss in explain_losses(account, in_suspense, reader.is_revoked, has_gaps=is_waiting):
            devices = tuple(holdings.geneses[log_ids[log]].certificate for log in loss.logs)
            findings.losses.append(AttributedLoss(card, loss, devices))
    findings.with_gaps += sorted(
        set(filter(views.cards.seen_records, views.cards.sightings.cards())) - {*findings.with_gaps}
    )
    if views.has_allowances():
        unspent = unspent_allowances(reader.source, views.cards.allowance_recipients())
        findings.crew_allowances_minor = unspent.total()
        findings.not_emptied -= {card for card in unspent if views.cards.account(card).balance_minor <= unspent[card]}
    return findings
