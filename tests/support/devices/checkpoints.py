"""Histories that touch every saved view, and real devices that take checkpoints of them on a virtual clock."""

from copy import replace

import trio
import trio.testing

from mesh.core.chain import parse_genesis
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.payments.entries.backend import (
    BackendProgress,
)
from mesh.payments.entries.clocks import ClockOffset, encode_clocks
from mesh.payments.entries.courier_pickup import Pickup, encode_pickup
from mesh.payments.entries.health import Fault, Health
from mesh.payments.entries.heartbeat import ContactType, Heartbeat, PastContact
from mesh.payments.entries.latency_body import Measure, TapTimes, summarise_taps
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST, encode_rules
from mesh.payments.entries.sale import Order, SaleBody, Tender, open_amount_line
from mesh.payments.entries.standings import Standing, StandingState, StandingUpdate
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    AcknowledgementBatch,
    sign_acknowledgement_batch,
)
from mesh.payments.formats.fiscal_mark import sign_mark
from mesh.payments.formats.offline_limits import Caps
from mesh.payments.formats.online_check import CheckResponse, CheckVerdict, sign_check_response
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from mesh.payments.views.register.voucher_number import make_voucher_number
from mesh.replication.events import BatchImported
from mesh.shell.system.runtime import Runtime
from tests.support.factory import LogWriter
from tests.support.fiscal.acknowledgements import mark_about
from tests.support.histories.wristbands import BARS, VENUE
from tests.support.rules import make_config

MANAGER = VENUE.device("manager", Role.MANAGER)
GATEWAY = VENUE.device("gateway", Role.GATEWAY)
SERVICE = VENUE.device("settlement", Role.SETTLEMENT)
OBSERVER = VENUE.device("observer", Role.READER)
VOUCHER = make_voucher_number(bytes(32), 500, 1).encode()
CHECKED = (bytes(8), bytes(32))
STANDING_CARDS = [bytes([number]) * 8 for number in range(3)]
NO_CASH = Caps(0, 0, 0, 0, 0)
SAVE_S = 10
"""Virtual time in which a checkpoint that is due gets written."""


async def _inline(work, *, limiter=None):
    await trio.lowlevel.checkpoint()
    return work()


def runtime(checkpoint_entries=1, **options):
    """Return a runtime without threads, so that a virtual clock advances only when all work is done."""
    return Runtime(in_thread=_inline, checkpoint_entries=checkpoint_entries, **options)


def run_virtually(function, *arguments):
    return trio.run(function, *arguments, clock=trio.testing.MockClock(autojump_threshold=0))


def deliver(device, log, batch):
    device.post(BatchImported(parse_genesis(log.entries[0], device.root), batch))


def office_log(revocations):
    """Return a manager's log that creates the venue, revokes devices and then enables the newest accounting rules."""
    log = LogWriter(MANAGER, Lane.CONTROL)
    first = make_initial_change(log.log_id, make_config(per_tap_cap_minor=9000, rules=RULES_INITIAL))
    log.append(Kind.VENUE_CHANGE, first)
    for body in revocations:
        log.append(Kind.REVOCATION, body)
    log.append(Kind.VENUE_CHANGE, make_change([first], log.log_id, ConfigEdit(rules=RULES_LATEST)))
    return log


def gateway_log(money_logs):
    """Return a gateway's log with two rounds of the settlement service's statements, and a phone's pickup."""
    log, der = LogWriter(GATEWAY, Lane.CONTROL), SERVICE.certificate.der
    log.append(Kind.RULES, encode_rules(RULES_LATEST))
    heads = sorted({one.log_id: one.head_seq for one in money_logs}.items())
    log.append(Kind.CARRIED, encode_pickup(Pickup(bytes(8), tuple(heads))))
    for turn in (1, 2):
        acknowledged = tuple(AcknowledgedHead(log_id, seq * turn // 3, None) for log_id, seq in heads)
        batch = AcknowledgementBatch(acknowledged, bytes(16), der)
        log.append(Kind.ACK_BATCH, sign_acknowledgement_batch(SERVICE.sign, batch))
        response = CheckResponse(*CHECKED, CheckVerdict.ALLOWED, 100 * turn, turn, der)
        log.append(Kind.CHECK_ANSWER, sign_check_response(SERVICE.sign, response))
        log.append(Kind.FISCAL_MARK, sign_mark(SERVICE.sign, replace(mark_about(BARS[0]), receipt=turn), der))
    return log


def standings_log():
    """Return the settlement service's log, whose second update lowers one standing and clears another."""
    log = LogWriter(SERVICE, Lane.CONTROL, flags=LogFlag.READS_ACK_BATCHES | LogFlag.STANDINGS)
    first = (Standing(seq=5, record=b"r5", spent=(b"gap!",)), Standing(StandingState.HELD), Standing(seq=1))
    for number, standings in enumerate([first, (Standing(seq=3, record=b"r3"), Standing())], 1):
        rows = [card + standing.encode() for card, standing in zip(STANDING_CARDS, standings, strict=False)]
        log.append(Kind.STANDINGS, StandingUpdate(number, rows).encode())
    return log


def telemetry_log():
    """Return a bar's log of heartbeats and latency reports."""
    log = LogWriter(BARS[0], Lane.TELEMETRY, number=98)
    for turn in (1, 2, 3):
        contacts = (PastContact(ContactType.LOST, b"peer", turn), PastContact(ContactType.PHONE, bytes([turn]) * 8, 0))
        log.append(Kind.HEALTH, Health(turn, "", (Fault("disk_low", turn),)).encode())
        log.append(Kind.BACKEND_PROGRESS, BackendProgress(b"shop", "shop", heads={turn.to_bytes(6): turn}).encode())
        log.append(Kind.CLOCKS, encode_clocks([ClockOffset(b"peer", 60 * turn, 0)]))
        log.append(Kind.HEARTBEAT, Heartbeat(10 * turn, "north", contacts=contacts).encode())
        log.append(Kind.LATENCY, summarise_taps([TapTimes(bytes(16), {Measure.TOTAL: 1000 * turn})]).encode())
    return log


def voucher_logs():
    """Return the logs of two bars that accepted the same voucher."""
    logs = [LogWriter(bar, number=99) for bar in BARS[:2]]
    for log in logs:
        order = Order(b"", 0, 0, 0, (open_amount_line(500),))
        log.append(Kind.SALE, SaleBody(1, log.log_id, order, (Tender(PaymentMethod.VOUCHER, 500, VOUCHER),)).encode())
    return logs


def observe(device):
    """Return what the node and the views answer, without local numbers."""
    views, cards, logs = device.views, device.cards, sorted(device.node.frontier.logs)

    def wristband(card):
        account = cards.account(card)
        return (
            account.balance_minor,
            [cards.ref(card, txn) for txn in account.counted],
            cards.standing(card, bytes(32), bytes(8), bytes(16)),
            sorted(sorted(cards.given_up_by(txn.written)) for txn, _ in cards.taps(card)),
        )

    while views.receipts.verify_next():
        pass
    return {
        "frontier": (device.node.frontier.digest(), device.entries_held, dict(device.node.untrusted_from)),
        "quotas": [
            (set(usage.logs), set(usage.used_logs), usage.size_bytes)
            for usage in device.node.quotas.all()
            if usage.logs
        ],
        "trust": [views.trust.log_trust(log_id) for log_id in logs],
        "transactions": cards.digest(),
        "wristbands": {card: wristband(card) for card in cards.cards()},
        "conflicts": cards.all_conflicts(),
        "rejected": cards.refused(),
        "till totals": views.cash.beyond(NO_CASH, 0),
        "vouchers": views.vouchers.uses(VOUCHER),
        "configuration": views.venue.document(),
        "rules": views.rules.known(GATEWAY.certificate.serial),
        "acknowledged": [views.receipts.safe_seq(log_id) for log_id in logs],
        "check": views.checks.answer(*CHECKED),
        "standings": [views.standings.of(card) for card in STANDING_CARDS],
        "fiscal": views.fiscal_marks.newest(BARS[0].certificate.serial),
        "carried": views.carried.carrying(views.receipts.safe_seq),
        "phone visits": sorted(views.carried.visits()),
        "backends": list(views.backends.reports()),
        "health": views.health.of(BARS[0].certificate.serial),
        "heartbeats": {log.log_id: log for log in views.heartbeats.logs()},
        "tap durations": views.tap_durations.bins_by_device(),
        "bars": views.open_bars.open_bars(views.devices.all(), ()),
    }
