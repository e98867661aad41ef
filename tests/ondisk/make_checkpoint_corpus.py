"""Write the missing files of `checkpoint_corpus/`: `python -m tests.ondisk.make_checkpoint_corpus`.

To cover a new entry kind, table or rule, add a function that returns histories to `SOURCES`, and commit its file.
"""

import gzip
from contextlib import closing
from datetime import date
from pathlib import Path
from tempfile import TemporaryDirectory

import cbor2
from hypothesis import Phase, given, settings

from mesh.core.bundle_key import BOX_BYTES, KeyName, encode_sealed_keys
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.entries.aborted_credit import encode_aborted_credit
from mesh.payments.entries.aborted_write import AbortedWrite
from mesh.payments.entries.adjustment import Adjustment, CreditReason
from mesh.payments.entries.allowance_notice import NOTICE_BODY
from mesh.payments.entries.backend import (
    BackendRequest,
)
from mesh.payments.entries.bank_payout import ReversalReason
from mesh.payments.entries.card_refund import CardRefund, RefundState
from mesh.payments.entries.case_decision import CaseAction, CaseDecision
from mesh.payments.entries.completed_top_up import CompletedTopUp
from mesh.payments.entries.confirmation import encode_confirmation
from mesh.payments.entries.device_return import DeviceReturn
from mesh.payments.entries.end import EndBody, UnfinishedDeposits, UnfinishedTap
from mesh.payments.entries.giveaway import Giveaway, GiveawayReason
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Purchase, Reason
from mesh.payments.entries.metered import METERED_BODY
from mesh.payments.entries.night_mark import FirstNight
from mesh.payments.entries.override import Override, Waived
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.reissue_override import ReissueOverride
from mesh.payments.entries.release import UNSTATED, Release, ReleaseReport
from mesh.payments.entries.sighting import encode_sighting
from mesh.payments.entries.sold_out import SoldOutSwitch
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.entries.stock_count import DeviceMark, StockCount
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.takings import CashAndCard, ReceivedTakings
from mesh.payments.entries.ticket import TicketList
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.entries.trader import Amounts, Assignment, Commission, IssuedStatement, Payment
from mesh.payments.entries.unattributed import Unattributed
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.entries.wristband_record import RECORD_BYTES, key_id, record_hash
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckResponse, CheckVerdict, sign_check_response
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from tests.ondisk.checkpoint_format import CORPUS
from tests.support.devices import checkpoints
from tests.support.factory import LogWriter, Wristband
from tests.support.histories import clone_case
from tests.support.histories.adjustments import adjust
from tests.support.histories.payouts import PayoutScene
from tests.support.histories.tickets import FIRST, SECOND, TicketScene
from tests.support.histories.wristbands import BARS, TILL, VENUE, evenings
from tests.support.night import event as night_event
from tests.support.processes.event import unpack_event

UNKNOWN_KIND = 999


def as_history(venue, logs):
    return venue.root.der, [log.entries for log in logs]


def released_events():
    """Return the logs that the real programs of released versions wrote."""
    histories = []
    for name in ("68aeeda", "68aeeda-miscounted", "73e99c44", "73e99c44-disputed"):
        with TemporaryDirectory() as scratch, unpack_event(name, Path(scratch)):
            chains = {}
            for path in sorted([*Path(scratch).rglob(OWN_FILE), *Path(scratch).rglob(REPLICA_FILE)]):
                with closing(BatchStore(path, Durability.PROCESS, read_only=True)) as store:
                    for log in store.logs():
                        entries = [entry for batch in store.runs(log.log_id) for entry in batch]
                        chains[log.log_id] = max(entries, chains.get(log.log_id, []), key=len)
            histories.append((read_device_certificates(Path(scratch, "gateway"))[0].der, list(chains.values())))
    return histories


def wristband_histories():
    """Return random histories with clones, voids, reissues, aborts, invalid taps and forks."""
    histories = []

    @given(evenings())
    @settings(max_examples=120, derandomize=True, database=None, deadline=None, phases=[Phase.generate])
    def collect(evening):
        histories.append(as_history(VENUE, evening.logs))

    collect()
    return sorted(histories, key=lambda history: sum(map(len, history[1])))[-30:]


def nights():
    """Return two nights, with a bar that closes both and one that is written off."""
    event = night_event.Event()
    closing_bar, lost_bar = night_event.Bar(event, "A"), night_event.Bar(event, "B")
    lost_bar.sell()
    for night in (1, 2):
        closing_bar.sell()
        closing_bar.close()
        if night == 1:
            event.write_off(lost_bar, night)
            event.archive(night)
            closing_bar.open()
    closing_bar.stop()
    return [as_history(event.venue, event.logs)]


def incidents():
    """Return a history with a clone, a torn top-up, a reissue, approvals, a fork and a revocation."""
    till, first, second = LogWriter(TILL), LogWriter(BARS[0]), LogWriter(BARS[1])
    cloned, torn, lost, replacement = (Wristband(VENUE, number) for number in range(4))
    for band in (cloned, torn, lost):
        band.issue(till, 5000)
    consumed = record_hash(cloned.sealed)[:16]
    cloned.clone().sell(second, 300)
    cloned.sell(first, 650)
    top_up = torn.clone().top_up(till, 1000)
    till.abort(top_up.tap_id, top_up.written)
    till.append(Kind.ABORTED_CREDIT, encode_aborted_credit(torn.card))
    replacement.reissue(till, lost, lost.balance)
    replacement.void(first, replacement.sell(first, 200))
    for _ in range(150):  # More than a page of entry ids, and than two runs of totals.
        replacement.sell(first, 1)
    rival = second.fork()
    torn.sell(second, 100)
    torn.sell(rival, 200)

    office = checkpoints.office_log([VENUE.revocation(BARS[0], (first, 100))])
    taps = frozenset({second.ids[1][:16], bytes(16)})
    ruling = CaseDecision(cloned.card, consumed, 1, CaseAction.UNBLOCK, first.ids[1][:16], 1, 300, 5000, taps, taps)
    office.append(ruling.kind, ruling.encode())
    office.append(Kind.TOP_UP_CREDIT, TopUpCredit(torn.card, key_id(TILL.public_key), 1000, 1, 1).encode())
    office.append(
        Kind.FORK_PROOF, prove_fork(second.entries[0], second.entries[-1], rival.entries[-1], VENUE.root).body
    )
    office.append(UNKNOWN_KIND, b"")
    requests, gateway = LogWriter(TILL, Lane.CONTROL), checkpoints.gateway_log([till, first])
    _approve_payouts(replacement, requests, gateway)
    sign, certificate = checkpoints.SERVICE.sign, checkpoints.SERVICE.certificate.der
    for log in (till, first):
        count = len(log.entries)
        fields = (log.log_id, log.head_seq, log.head_id, count, 0, count, 0, (), bytes(16), certificate)
        gateway.append(Kind.RECEIPT, sign_acknowledgement(sign, Acknowledgement(*fields)))
    telemetry = checkpoints.telemetry_log()
    telemetry.append(Kind.CONFIRMATION, encode_confirmation({key_id(BARS[0].public_key): [1, 2]}))
    logs = [till, requests, first, second, rival, *checkpoints.voucher_logs(), office, gateway, telemetry]
    return [as_history(VENUE, logs)]


def _approve_payouts(band, requests, gateway):
    """Request and grant two approvals, and release the second."""
    service = checkpoints.SERVICE
    for attempt in (0, 1):
        approval = Approval(band.card, record_hash(band.sealed)[:16], key_id(TILL.public_key), bytes(4), attempt, 900)
        requests.append(Kind.CHECK_REQUEST, CheckRequest(band.card, approval.subject, next(iter(Limit))).encode())
        response = CheckResponse(band.card, approval.subject, CheckVerdict.ALLOWED, 900, 1, service.certificate.der)
        gateway.append(Kind.CHECK_ANSWER, sign_check_response(service.sign, response))
    requests.append(Kind.APPROVAL_RELEASE, approval.encode_release())


def adjustments():
    """Return a till's partial void of a top-up by card, and a credit without a receipt."""
    till, band, by_card = LogWriter(TILL), Wristband(VENUE, 0), Supplement(0, PaymentMethod.CARD).encode()
    till.append(Kind.SUPPLEMENT, by_card)
    top_up = band.top_up(till, 50_000)
    till.append(Kind.ADJUSTMENT, Adjustment(top_up.tap_id, 5000).encode())
    till.append(Kind.SUPPLEMENT, by_card)
    band.tap(till, Operation.PAYOUT, 45_000)
    till.append(Kind.ADJUSTMENT, Adjustment(reason=CreditReason.GOODWILL).encode())
    till.append(Kind.SUPPLEMENT, Supplement(0).encode())
    band.tap(till, Operation.REFUND, 500)
    return [as_history(VENUE, [LogWriter(BARS[0]), till])]


def chip_keys():
    """Return a manager's log with a wristband key."""
    office, boxes = checkpoints.office_log([]), {TILL.certificate.serial: bytes(BOX_BYTES)}
    office.append(Kind.CHIP_KEY, encode_sealed_keys(KeyName(1, bytes(16)), boxes))
    return [as_history(VENUE, [LogWriter(TILL), office])]


def reissue_overrides():
    """Return a till's log with a manager's override."""
    till = LogWriter(TILL)
    till.append(Kind.REISSUE_OVERRIDE, ReissueOverride(bytes(8), 3000, 7).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), till])]


def kept_top_ups():
    till = LogWriter(TILL)
    tap = UnfinishedTap(bytes(16), Operation.TOP_UP, 2000, bytes(8))
    till.append(Kind.KEPT_TOP_UP, KeptTopUp(tap, PaymentMethod.CASH).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), till])]


def overrides():
    till = LogWriter(TILL)
    till.append(Kind.OVERRIDE, Override(bytes(16), Operation.PAYOUT, bytes(8), 3000, 7, Waived.LEDGER).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), till])]


def completed_top_ups():
    till, control, band = LogWriter(TILL), LogWriter(TILL, Lane.CONTROL), Wristband(VENUE, 0)
    band.issue(till, 1000)
    tap = UnfinishedTap(bytes(16), Operation.TOP_UP, 2000, band.card)
    till.append(Kind.KEPT_TOP_UP, KeptTopUp(tap, PaymentMethod.CASH).encode())
    control.append(Kind.COMPLETED_TOP_UP, CompletedTopUp(tap.tap_id, band.card, 2000, TILL.certificate.serial).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), till, control, checkpoints.office_log([])])]


def aborted_writes():
    till, bar, band = LogWriter(TILL), LogWriter(BARS[0]), Wristband(VENUE, 0)
    band.issue(till, 1000)
    sale = band.propose(bar.device, Operation.SALE, 300)
    bar.append(Kind.ABORTED_WRITE, AbortedWrite(sale.written[:RECORD_BYTES], -300).encode())
    bar.abort(sale.tap_id, sale.written)
    return [as_history(VENUE, [bar, till])]


def unfinished_deposits():
    bar, tap = LogWriter(BARS[0], Lane.CONTROL), UnfinishedTap(bytes(16), Operation.REFUND, 150, bytes(8))
    bar.append(Kind.UNFINISHED_DEPOSITS, UnfinishedDeposits(tap.tap_id, 600).encode())
    bar.append(Kind.END, EndBody(None, (tap,)).encode())
    return [as_history(VENUE, [LogWriter(TILL), bar])]


def stock_counts():
    office, marks = checkpoints.office_log([]), {BARS[0].certificate.serial: DeviceMark(900)}
    office.append(Kind.STOCK_COUNT, StockCount(1000, {("bar", 1): 70}, {}, marks, frozenset()).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), office])]


def unattributed_money():
    office = checkpoints.office_log([])
    office.append(Kind.UNATTRIBUTED, Unattributed(None, 1000, 5000).encode())
    return [as_history(VENUE, [LogWriter(TILL), office])]


def giveaways():
    """Return a staff list with a supervisor, and a till's giveaways, of which one is malformed."""
    till, office = LogWriter(TILL), checkpoints.office_log([])
    staff = StaffList(bytes(16), (Cashier(2, "Ben", bytes(16)),), supervisors=frozenset({2}))
    office.append(Kind.SUPERVISORS, staff.encode_supervisors())
    office.append(Kind.STAFF, staff.encode())
    till.append(Kind.GIVEAWAY, Giveaway({GiveawayReason.GIFT: 650}, 1, 2, bytes(16)).encode())
    till.append(Kind.GIVEAWAY, Giveaway({GiveawayReason.CASH_OUT: 900}, 1).encode())
    till.append(Kind.GIVEAWAY, Giveaway({}).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), till, office])]


def card_refunds():
    """Return a till's refund to a card that was made, and one that is still due."""
    till = LogWriter(TILL)
    for void, state in ((1, RefundState.DUE), (1, RefundState.REFUNDED), (2, RefundState.DUE)):
        till.append(Kind.CARD_REFUND, CardRefund(void.to_bytes(16), state, 3000, 7, b"77").encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), till])]


def manager_refunds():
    office = checkpoints.office_log([])
    purchase = Purchase((bytes(16),), 200, ((1900, 450),))
    amounts = {"wristband_minor": 450, "sales_minor": -450}
    refund = ManagerAdjustment(reason=Reason.REFUND, subject=bytes(16), card=bytes(8), purchase=purchase, **amounts)
    office.append(refund.kind, refund.encode())
    return [as_history(VENUE, [LogWriter(TILL), office])]


def bank_payouts():
    """Return a transfer that was released, returned and paid again."""
    scene = PayoutScene()
    scene.release(payout := scene.pay(scene.guest))
    scene.reverse(payout, ReversalReason.RETURNED)
    scene.pay(scene.guest, by=scene.deputy)
    return [as_history(clone_case.VENUE, scene.logs)]


def payout_corrections():
    """Return a transfer that was recorded as returned by mistake."""
    scene = PayoutScene()
    scene.release(payout := scene.pay(scene.guest))
    scene.reverse(payout, ReversalReason.RETURNED)
    scene.correct_payout(payout, 1)
    return [as_history(clone_case.VENUE, scene.logs)]


def sightings():
    scene = PayoutScene()
    control = LogWriter(scene.till.device, Lane.CONTROL)
    control.append(Kind.SIGHTING, encode_sighting(scene.guest.sealed))
    return [as_history(clone_case.VENUE, [*scene.logs, control])]


def manager_adjustments():
    scene = PayoutScene()
    for one in (
        ManagerAdjustment(reason=Reason.PAID_BY_HAND, subject=bytes(16), card=scene.guest.card, wristband_minor=-100),
        ManagerAdjustment(reason=Reason.CORRECTION, subject=bytes(16), trader="Marie", trader_minor=500),
    ):
        scene.office.append(Kind.MANAGER_ADJUSTMENT, one.encode())
    return [as_history(clone_case.VENUE, scene.logs)]


def wristband_blocks():
    office = checkpoints.office_log([])
    office.append(Kind.WRISTBAND_BLOCK, WristbandBlock(bytes(8), 7).encode())
    return [as_history(VENUE, [LogWriter(TILL), office])]


def sold_out_switches():
    office = checkpoints.office_log([])
    for number, is_sold_out in ((1, True), (2, False)):
        office.append(Kind.SOLD_OUT, SoldOutSwitch(7, number, is_sold_out).encode())
    return [as_history(VENUE, [LogWriter(TILL), office])]


def standings():
    return [as_history(VENUE, [LogWriter(TILL), checkpoints.office_log([]), checkpoints.standings_log()])]


def device_returns():
    office = checkpoints.office_log([VENUE.revocation(BARS[1])])
    office.append(Kind.DEVICE_RETURN, DeviceReturn(BARS[1].certificate.serial, 1, True).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), office])]


def first_nights():
    office = checkpoints.office_log([])
    office.append(Kind.FIRST_NIGHT, FirstNight(BARS[0].certificate.serial, 2).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), office])]


def traders():
    """Return a manager's records about a trader."""
    office, day = checkpoints.office_log([]), date(2031, 7, 5)
    bars = frozenset({BARS[0].certificate.serial})
    office.append(Kind.TRADER, Assignment(1, "Marie", Commission(1000), range(1, 3), bars).encode())
    office.append(Kind.TRADER_PAYMENT, Payment("Marie", day, 500).encode())
    office.append(Kind.TRADER_STATEMENT, IssuedStatement(1, "Marie", 0, day, 0, bytes(32), Amounts()).encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), office])]


def adjusted_statements():
    office = checkpoints.office_log([])
    issued = IssuedStatement(1, "Marie", 0, date(2031, 7, 5), 0, bytes(32), Amounts(corrections=500))
    office.append(issued.kind, issued.encode())
    return [as_history(VENUE, [LogWriter(BARS[0]), office])]


def tickets():
    scene = TicketScene()
    scene.publish({FIRST: 5000, SECOND: 2000})
    scene.load(FIRST, scene.gates[0])
    scene.load(FIRST, scene.gates[1])
    scene.void(scene.load(SECOND, scene.gates[0]))
    scene.publish({SECOND: 0}, is_withdrawal=True)
    scene.office.append(Kind.TICKET_LIST, TicketList(3, False, {}, {FIRST: bytes(16)}).encode())
    scene.acknowledge(scene.gates[0])
    return [as_history(scene.venue, scene.logs)]


def deposit_returns():
    scene = clone_case.ClonedWristband()
    scene.band.tap(scene.bar_c, Operation.DEPOSIT_RETURN, 200)
    return [as_history(clone_case.VENUE, scene.logs)]


def backends():
    office = checkpoints.office_log([])
    office.append(Kind.BACKEND_REQUEST, BackendRequest(b"shop", "retry", 1).encode())
    return [as_history(VENUE, [LogWriter(TILL), office, checkpoints.telemetry_log()])]


def takings():
    office = checkpoints.office_log([])
    office.append(Kind.TAKINGS, ReceivedTakings(None, 1000, CashAndCard(500, 80), CashAndCard(580)).encode())
    return [as_history(VENUE, [LogWriter(TILL), office])]


def allowance_notices():
    till = LogWriter(TILL, Lane.CONTROL)
    till.append(Kind.ALLOWANCE_NOTICE, NOTICE_BODY)
    return [as_history(VENUE, [LogWriter(TILL), till])]


def metered_processes():
    bar = LogWriter(BARS[0], Lane.TELEMETRY)
    bar.append(Kind.METERED, METERED_BODY)
    bar.append(Kind.HEARTBEAT, Heartbeat(40, "forest").encode())
    return [as_history(VENUE, [LogWriter(TILL), bar])]


def reported_releases():
    bar = LogWriter(BARS[0], Lane.TELEMETRY)
    bar.append(Kind.RELEASE, ReleaseReport(Release(0, 8), {bytes(4): UNSTATED}).encode())
    bar.append(Kind.HEARTBEAT, Heartbeat(40, "forest").encode())
    return [as_history(VENUE, [LogWriter(TILL), bar])]


def expiries():
    scene = clone_case.ClonedWristband()
    for number, amount_minor in enumerate((-500, -200), 1):
        adjust(
            scene.office, Reason.EXPIRY, bytes(16), card=scene.band.card, wristband_minor=amount_minor, number=number
        )
    return [as_history(clone_case.VENUE, scene.logs)]


SOURCES = (
    released_events,
    wristband_histories,
    nights,
    incidents,
    adjustments,
    card_refunds,
    reissue_overrides,
    giveaways,
    first_nights,
    chip_keys,
    device_returns,
    wristband_blocks,
    sightings,
    manager_adjustments,
    manager_refunds,
    bank_payouts,
    payout_corrections,
    traders,
    adjusted_statements,
    tickets,
    deposit_returns,
    backends,
    allowance_notices,
    takings,
    expiries,
    standings,
    kept_top_ups,
    metered_processes,
    reported_releases,
    overrides,
    completed_top_ups,
    aborted_writes,
    unfinished_deposits,
    stock_counts,
    unattributed_money,
    sold_out_switches,
)

if __name__ == "__main__":
    for source in SOURCES:
        if not (file := CORPUS / f"{source.__name__}.cbor.gz").exists():
            file.write_bytes(gzip.compress(cbor2.dumps(source()), mtime=0))
