"""Fuzz targets: one for each function that parses untrusted bytes.

The invariant: **any input either round-trips to the same bytes or raises `PeerError`, in bounded time and memory.**
Time is counted in executed lines and memory in allocated bytes, so the bounds are machine-independent. Native library
code is bounded only by its allocations.

A fuzzer cannot guess hashes or signatures, so the targets in `tests.fuzz.signed` add valid ones.
"""

from collections.abc import Callable
from copy import replace
from dataclasses import dataclass
from datetime import date
from typing import Final

from gateway import download_api
from gateway.settlement_api import (
    BatchResult,
    BatchStatus,
    HeadsResponse,
    LogHeads,
    OfferedBatch,
    StatementPage,
    SuccessionRequest,
    UploadResponse,
    decode_batch_request,
    decode_heads,
    decode_statement_page,
    decode_succession_request,
    decode_upload,
    decode_upload_response,
    encode_batch_request,
    encode_heads,
    encode_statement_page,
    encode_succession_request,
    encode_upload,
    encode_upload_response,
)
from mesh.core.batch_compression import compress_batch, decompress_batch
from mesh.core.certificate import decode_binding, encode_binding, parse_device_certificate, parse_venue_root
from mesh.core.chain import KnownHead, encode_batch, encode_genesis, parse_genesis, split_batch, validate_batch
from mesh.core.codec import decode, decode_array, encode
from mesh.core.enrolment import (
    encode_bootstrap_bundle,
    make_request,
    make_response,
    parse_bootstrap_bundle,
    parse_request,
    parse_response,
)
from mesh.core.entry import LOG_ID_BYTES, SIGNATURE_BYTES, Entry, Position, decode_entry, entry_id
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import Operation, Role
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, FRAME_BYTES_MAX
from mesh.payments.entries import bank_payout, trader
from mesh.payments.entries.aborted_credit import decode_aborted_credit, encode_aborted_credit
from mesh.payments.entries.aborted_write import AbortedWrite, decode_aborted_write
from mesh.payments.entries.adjustment import Adjustment, decode_adjustment
from mesh.payments.entries.allowance_notice import NOTICE_BODY, decode_allowance_notice
from mesh.payments.entries.backend import (
    BackendProgress,
    BackendRequest,
    RejectedEvent,
    decode_backend_progress,
    decode_backend_request,
)
from mesh.payments.entries.card_refund import CardRefund, RefundState, decode_card_refund
from mesh.payments.entries.case_decision import CaseAction, CaseDecision, decode_case_decision, decode_case_ruling
from mesh.payments.entries.clocks import ClockOffset, decode_clocks, encode_clocks
from mesh.payments.entries.completed_top_up import CompletedTopUp, decode_completed_top_up
from mesh.payments.entries.confirmation import decode_confirmation, encode_confirmation
from mesh.payments.entries.device_return import DeviceReturn, decode_device_return
from mesh.payments.entries.end import EndBody, UnfinishedDeposits, UnfinishedTap, decode_deposits, decode_end
from mesh.payments.entries.giveaway import Giveaway, GiveawayReason, decode_giveaway
from mesh.payments.entries.health import Fault, Health, decode_health
from mesh.payments.entries.heartbeat import ContactType, Heartbeat, PastContact, PeerLink, UplinkState, decode_heartbeat
from mesh.payments.entries.kept_top_up import KeptTopUp, decode_kept_top_up
from mesh.payments.entries.manager_adjustment import (
    MANAGER_REFUND,
    GapExtent,
    ManagerAdjustment,
    Purchase,
    Reason,
    decode_manager_adjustment,
)
from mesh.payments.entries.metered import METERED_BODY, decode_metered
from mesh.payments.entries.night_mark import (
    NightEvent,
    NightMark,
    SignOff,
    SignOffType,
    decode_night_mark,
    decode_sign_off,
)
from mesh.payments.entries.override import Override, Waived, decode_override
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.receipt_print import PrintBody, decode_print
from mesh.payments.entries.reimbursement import ReimbursementBody, decode_reimbursement
from mesh.payments.entries.reissue_override import ReissueOverride, decode_reissue_override
from mesh.payments.entries.release import UNSTATED, Release, ReleaseReport, decode_release_report
from mesh.payments.entries.rules import RULES_LATEST, decode_rules, encode_rules
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender, decode_sale, open_amount_line
from mesh.payments.entries.sighting import decode_sighting, encode_sighting
from mesh.payments.entries.staff import decode_supervisors
from mesh.payments.entries.standings import Standing, StandingUpdate, decode_standing, decode_standing_update
from mesh.payments.entries.stock import Delivery, decode_delivery
from mesh.payments.entries.stock_count import DeviceMark, StockCount, decode_count
from mesh.payments.entries.takings import CashAndCard, ReceivedTakings, TillNight, decode_takings
from mesh.payments.entries.tap_body import decode_abort, decode_tap
from mesh.payments.entries.ticket import (
    TicketList,
    TicketLoad,
    decode_ticket_ack,
    decode_ticket_list,
    decode_ticket_load,
    encode_ticket_ack,
)
from mesh.payments.entries.top_up_credit import TopUpCredit, decode_top_up_credit
from mesh.payments.entries.unattributed import Unattributed, decode_unattributed
from mesh.payments.entries.wristband_block import WristbandBlock, decode_wristband_block
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.acknowledgement import (
    Acknowledgement,
    decode_acknowledgement,
    encode_origin,
    peek_head,
    sign_acknowledgement,
)
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    AcknowledgementBatch,
    decode_acknowledgement_batch,
    sign_acknowledgement_batch,
)
from mesh.payments.formats.approval import Approval, decode_release
from mesh.payments.formats.fiscal_mark import Begun, FiscalState, decode_mark, sign_mark
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import (
    CheckRequest,
    CheckResponse,
    CheckVerdict,
    decode_check_request,
    decode_check_response,
    sign_check_response,
)
from mesh.payments.formats.succession import sign_succession, verify_succession
from mesh.payments.views.wristbands.evidence import make_proof, verify_proof
from mesh.replication.messages import decode_message, encode_message
from mesh.replication.priority import Priority
from reader.bank_cards import caisse_ap
from tests.support.fiscal.acknowledgements import RECORD, mark_about
from tests.vectors.fiscal_marks import OUTAGE
from tests.vectors.make import BAR_A, SETTLEMENT, TILL, VENUE, World, messages

WORLD: Final = World()
A, B = WORLD.bar_a.entries, WORLD.bar_b.entries
LOG_ID: Final = WORLD.bar_a.log_id
RECEIPT: Final = sign_acknowledgement(
    SETTLEMENT.sign,
    Acknowledgement(LOG_ID, 3, A[3][:32], 4, 650, 4, 1, (A[1][:32],), bytes(16), SETTLEMENT.certificate.der),
)
ACK_BATCH: Final = sign_acknowledgement_batch(
    SETTLEMENT.sign,
    AcknowledgementBatch(
        (AcknowledgedHead(bytes(16), 300, None), AcknowledgedHead(LOG_ID, 3, 650)),
        bytes(16),
        SETTLEMENT.certificate.der,
    ),
)
CHECK_ANSWER: Final = sign_check_response(
    SETTLEMENT.sign, CheckResponse(bytes(8), bytes(32), CheckVerdict.ALLOWED, 650, 9, SETTLEMENT.certificate.der)
)
FISCAL_MARK: Final = sign_mark(
    SETTLEMENT.sign,
    replace(mark_about(BAR_A), state=FiscalState.OUTAGE, begun=Begun(RECORD, 6), outage=OUTAGE),
    SETTLEMENT.certificate.der,
)
SUCCESSION: Final = sign_succession(SETTLEMENT.sign, b"c" * 16, [b"a" * 16, b"b" * 16], SETTLEMENT.certificate.der)
REQUEST: Final = make_request(
    "bar A",
    BAR_A.certificate.link_key,
    BAR_A.certificate.log_key,
    sign_link=lambda domain, message: BAR_A.link_key.sign(domain.value + message),
    sign_log=BAR_A.sign,
)
STARTER_RUN: Final = encode([WORLD.earlier.log_id, 1, encode_batch(WORLD.earlier.entries)])
HEARTBEAT = Heartbeat(
    21,
    "north",
    -3,
    (PeerLink(b"peer", 2),),
    (PastContact(ContactType.LOST, b"lost", 4), PastContact(ContactType.PHONE, bytes(8), 9)),
    UplinkState(30, 12),
)
DECISION: Final = CaseDecision(
    bytes(8), bytes(16), 1, CaseAction.UNBLOCK, b"k" * 16, 1, 650, 15000, frozenset({b"a" * 16, b"b" * 16})
)
END: Final = EndBody(KnownHead(bytes(16), 3, bytes(32)), (UnfinishedTap(bytes(16), Operation.SALE, 650, bytes(8)),))
ORDER: Final = Order(
    bytes(32),
    1,
    2,
    1_780_000_000_000,
    (open_amount_line(650), OrderLine(LineKind.CUP_BACK, 7, -2, 100, 0, 0, 2000, -200, -167)),
)
SALE: Final = SaleBody(406, bytes(16), ORDER, (Tender(PaymentMethod.WRISTBAND, 450, bytes(16)),), bytes(16), 3)
CARD_REQUEST: Final = caisse_ap.PaymentRequest(650, "978").fields()
CASE: Final = make_proof(VENUE.root, [(A[0], A[1]), (B[0], B[1])]).data


@dataclass(frozen=True)
class Target:
    """A parser under test. `reread` decodes and re-encodes its input, and may raise only `PeerError`."""

    reread: Callable[[bytes], bytes]
    valid: tuple[bytes, ...]
    """Valid seed inputs."""
    bytes_max: int = 4096
    """Longest input that the fuzzer tries."""
    steps_base: int = 4_000
    steps_per_byte: int = 40
    memory_base: int = 256 * 1024
    memory_per_byte: int = 256
    share: int = 4
    """Relative share of the input budget. Slow targets get less."""


def check(target: Target, data: bytes) -> None:
    """Check the round-trip invariant, without measuring cost."""
    try:
        again = target.reread(data)
    except PeerError:
        return
    assert again == data, f"parsed, but encodes to {again.hex()}"


def _read_standings(data):
    """Further fields are ignored, so they are copied."""
    update = decode_standing_update(data)
    for row in update.rows:
        decode_standing(row[8:])
    return encode([update.number, update.rows, *decode_array(data, bytes_max=len(data))[2:]])


def _read_stock_count(data):
    count = decode_count(data)
    assert decode_count(count.encode()).encode() == count.encode()
    return data


def _read_release_report(data):
    """Further fields and leading zeros are ignored, so only what was understood must survive a round trip."""
    report = decode_release_report(data)
    assert decode_release_report(report.encode()) == report
    return data


def _read_override(data):
    """Further fields are ignored, so they are copied."""
    known = decode_array(decode_override(data).encode(), bytes_max=len(data))
    return encode([*known, *decode_array(data, bytes_max=len(data))[len(known) :]])


def _read_kept_top_up(data):
    """Further fields are ignored, so they are copied."""
    known = decode_array(decode_kept_top_up(data).encode(), bytes_max=len(data))
    return encode([*known, *decode_array(data, bytes_max=len(data))[len(known) :]])


def _read_completed_top_up(data):
    """Further fields are ignored, so they are copied."""
    known = decode_array(decode_completed_top_up(data).encode(), bytes_max=len(data))
    return encode([*known, *decode_array(data, bytes_max=len(data))[len(known) :]])


def entry_bytes(entry: Entry) -> bytes:
    """Re-encode an entry from its fields."""
    log_id = entry.log_id if entry.seq else b""
    payload = encode([1, log_id, entry.seq, entry.prev, entry.time_ms, entry.kind, entry.body])
    return payload + entry.data[-SIGNATURE_BYTES:]


def reread_run(data: bytes) -> bytes:
    """The first byte is the claimed entry count."""
    entries = split_batch(data[0] if data else 0, data[1:])
    log_id = entry_id(entries[0])[:LOG_ID_BYTES] if decode_entry(entries[0]).seq == 0 else LOG_ID
    run = validate_batch(log_id, entries)
    for entry, fields in zip(run.entries, run.fields, strict=True):
        assert encode(list(fields)) == entry[:-SIGNATURE_BYTES]
    return bytes([len(run.ids)]) + encode_batch(run.entries)


def reread_compressed_batch(data: bytes) -> bytes:
    """Zstandard has many frames for one content, so it is the entries that must survive another round."""
    entries = decompress_batch(LOG_ID, data)
    validate_batch(LOG_ID, entries)
    assert decompress_batch(LOG_ID, compress_batch(_MONEY_GENESIS, entries)) == entries
    return data


def reread_genesis(data: bytes) -> bytes:
    genesis = parse_genesis(data, VENUE.root)
    entry = decode_entry(data)
    body = encode_genesis(genesis.certificate.der, genesis.nonce, genesis.lane, genesis.known_heads)
    assert body == entry.body
    return entry_bytes(entry)


def reread_case(data: bytes) -> bytes:
    case = verify_proof(data, VENUE.root)
    assert len(case.taps) >= 2
    return encode(decode(data, bytes_max=len(data)))


def reread_receipt(data: bytes) -> bytes:
    peek_head(data, encode_origin(bytes(16), SETTLEMENT.certificate.der))  # Accepts any input.
    ack = decode_acknowledgement(data)
    assert peek_head(data, encode_origin(ack.store_epoch, ack.certificate)) == (ack.log_id, ack.head_seq)
    return sign_acknowledgement(lambda *_: data[-SIGNATURE_BYTES:], ack)


def reread_ack_batch(data: bytes) -> bytes:
    return sign_acknowledgement_batch(lambda *_: data[-SIGNATURE_BYTES:], decode_acknowledgement_batch(data))


def reread_check_answer(data: bytes) -> bytes:
    return sign_check_response(lambda *_: data[-SIGNATURE_BYTES:], decode_check_response(data))


def reread_fiscal_mark(data: bytes) -> bytes:
    mark, certificate = decode_mark(data)
    return sign_mark(lambda *_: data[-SIGNATURE_BYTES:], mark, certificate)


def reread_succession(data):
    found = verify_succession(data, VENUE.root)
    return sign_succession(SETTLEMENT.sign, found.epoch, found.superseded, found.signer.der)


def reread_request(data: bytes) -> bytes:
    request = parse_request(data)
    proofs = decode(data, bytes_max=len(data))
    assert isinstance(proofs, list)
    return encode([1, request.name, request.link_key, request.log_key, *proofs[4:]])


def reread_answer(data: bytes) -> bytes:
    certificate = BAR_A.certificate
    answer = parse_response(data, certificate.link_key, certificate.log_key)
    return make_response(answer.root, answer.certificate, answer.starter)


def reread_binding(data: bytes) -> bytes:
    """Unknown roles of later versions are ignored, so only known roles round-trip."""
    log_key, roles = decode_binding(data)
    if encode_binding(log_key, roles) == data:
        return data
    shape = decode(data, bytes_max=len(data))
    assert isinstance(shape, list) and isinstance(shape[2], list)
    assert {role.value for role in roles} < set(shape[2])
    return encode(shape)


def reread_settlement_answer(data: bytes) -> bytes:
    """The first byte is the number of uploaded batches."""
    return data[:1] + encode_upload_response(decode_upload_response(data[1:], data[0] if data else 0))


def reread_card_terminal(data: bytes) -> bytes:
    """Feed the message in two fragments."""
    reader = caisse_ap.MessageReader()
    reader.feed(data[: len(data) // 2])
    reader.feed(data[len(data) // 2 :])
    if not reader.may_be_complete:
        raise PeerError("it breaks off")
    return b"".join(map(caisse_ap.encode_message, reader.messages))


_MONEY_GENESIS: Final = parse_genesis(A[0], VENUE.root)
PLAIN: Final = {
    "value": Target(
        lambda data: encode(decode(data, bytes_max=FRAME_BYTES_MAX)),
        (encode([1, b"a", "b", None, [True]]), encode([-1, 2**63, [[[[[[[]]]]]]], "\U0010ffff", b"\x00" * 300])),
    ),
    "entry": Target(lambda data: entry_bytes(decode_entry(data)), tuple(A)),
    "run": Target(reread_run, (bytes([3]) + encode_batch(A[1:4]), bytes([len(A)]) + encode_batch(A))),
    "compressed batch": Target(
        reread_compressed_batch,
        (compress_batch(_MONEY_GENESIS, A[1:2]), compress_batch(_MONEY_GENESIS, A)),
        memory_base=8 * BATCH_BYTES_MAX,
    ),
    "genesis": Target(reread_genesis, (A[0], WORLD.earlier.entries[0])),
    "message": Target(
        lambda data: encode_message(decode_message(data))[4:],
        tuple(encode_message(message)[4:] for _, message in messages(WORLD)),
    ),
    "fork proof": Target(
        lambda data: check_fork_proof(data, VENUE.root).body,
        (encode([A[0], *sorted((A[3], WORLD.fork.entries[3]), key=entry_id)]),),
    ),
    "tap": Target(
        lambda data: decode_tap(data).encode(),
        (decode_entry(A[1]).body, WORLD.band.propose(TILL, Operation.TOP_UP, 5).encode()),
        bytes_max=1024,
    ),
    "abort": Target(lambda data: decode_abort(data).encode(), (decode_entry(A[2]).body,), bytes_max=256),
    "borne": Target(
        lambda data: decode_reimbursement(data).encode(),
        (ReimbursementBody(b"c" * 8, b"r" * 16, b"t" * 16, 200).encode(),),
        bytes_max=256,
    ),
    "end": Target(lambda data: decode_end(data).encode(), (END.encode(), EndBody(None, ()).encode()), bytes_max=512),
    "case decision": Target(lambda data: decode_case_decision(data).encode(), (DECISION.encode(),), bytes_max=512),
    "case ruling": Target(
        lambda data: decode_case_ruling(data).encode(), (replace(DECISION, own=DECISION.seen).encode(),), bytes_max=512
    ),
    "sighting": Target(
        lambda data: encode_sighting(decode_sighting(data)), (encode_sighting(WORLD.band.sealed),), bytes_max=128
    ),
    "aborted credit": Target(
        lambda data: encode_aborted_credit(decode_aborted_credit(data)),
        (encode_aborted_credit(bytes(8)),),
        bytes_max=32,
    ),
    "aborted write": Target(
        lambda data: decode_aborted_write(data) and data,  # It ignores further fields.
        (AbortedWrite(WORLD.band.sealed[:42], -500).encode(),),
        bytes_max=64,
    ),
    "adjustment": Target(
        lambda data: decode_adjustment(data).encode(),
        (Adjustment(bytes(16), 5000).encode(), Adjustment(reason=3).encode()),
        bytes_max=48,
    ),
    "card refund": Target(
        lambda data: decode_card_refund(data).encode(),
        tuple(CardRefund(bytes(16), state, 3000, 7, b"77").encode() for state in RefundState),
        bytes_max=64,
    ),
    "wristband block": Target(
        lambda data: decode_wristband_block(data).encode(), (WristbandBlock(bytes(8), 7).encode(),), bytes_max=48
    ),
    "standings": Target(
        _read_standings,
        (StandingUpdate(7, [bytes(8) + Standing(seq=3, record=b"r3", spent=(b"gap!",)).encode()]).encode(),),
        bytes_max=96,
    ),
    "device return": Target(
        lambda data: decode_device_return(data).encode(), (DeviceReturn(7, 1, True).encode(),), bytes_max=48
    ),
    "ticket list": Target(
        lambda data: decode_ticket_list(data).encode(),
        (TicketList(1, False, {bytes(16): 5000, bytes(range(16)): 0}, {bytes(16): bytes(range(16))}).encode(),),
        bytes_max=128,
    ),
    "ticket load": Target(
        lambda data: decode_ticket_load(data).encode(),
        (TicketLoad(bytes(16), 0, -5000, bytes(8), bytes(16), bytes(16), 1).encode(),),
        bytes_max=96,
    ),
    "ticket ack": Target(
        lambda data: encode_ticket_ack(decode_ticket_ack(data)),
        (encode_ticket_ack({bytes(8): frozenset({bytes(16)}), bytes(range(8)): frozenset()}),),
        bytes_max=96,
    ),
    "giveaway": Target(
        lambda data: decode_giveaway(data).encode(),
        (Giveaway({GiveawayReason.GIFT: 650, GiveawayReason.DEPOSIT_RETURN: 200}, 1, 2, bytes(16)).encode(),),
        bytes_max=96,
    ),
    "supervisors": Target(
        lambda data: encode([(named := decode_supervisors(data))[0], sorted(named[1])]),
        (encode([bytes(32), [2, 7]]),),
        bytes_max=64,
    ),
    "reissue override": Target(
        lambda data: decode_reissue_override(data).encode(),
        (ReissueOverride(bytes(8), 3000, 7).encode(),),
        bytes_max=48,
    ),
    "override": Target(
        _read_override,
        (Override(bytes(16), Operation.PAYOUT, bytes(8), 3000, 7, Waived.LEDGER).encode(),),
        bytes_max=96,
    ),
    "kept top-up": Target(
        _read_kept_top_up,
        (KeptTopUp(UnfinishedTap(bytes(16), Operation.TOP_UP, 2002, bytes(8)), PaymentMethod.CASH, -2, 7).encode(),),
        bytes_max=96,
    ),
    "completed top-up": Target(
        _read_completed_top_up, (CompletedTopUp(bytes(16), bytes(8), 2002, 7, 2, "Gate").encode(),), bytes_max=96
    ),
    "manager adjustment": Target(
        lambda data: decode_manager_adjustment(data).encode(),
        (
            ManagerAdjustment(
                reason=Reason.MISSING_TAPS,
                subject=bytes(16),
                card=bytes(8),
                serial=7,
                gap=GapExtent(2, 4, (bytes(16),)),
            ).encode(),
            ManagerAdjustment(reason=Reason.CORRECTION, subject=bytes(16), trader="Tacos", trader_minor=-5).encode(),
        ),
        bytes_max=256,
    ),
    "manager refund": Target(
        lambda data: MANAGER_REFUND.decode(data).encode(),
        (
            ManagerAdjustment(
                reason=Reason.REFUND,
                subject=bytes(16),
                card=bytes(8),
                wristband_minor=5,
                sales_minor=-5,
                purchase=Purchase((bytes(16),), 200, ((1900, 450), (None, 100))),
            ).encode(),
        ),
        bytes_max=256,
    ),
    "top-up credit": Target(
        lambda data: decode_top_up_credit(data).encode(),
        (TopUpCredit(bytes(8), b"till", 5000, 2, 1).encode(),),
        bytes_max=64,
    ),
    "bank payout": Target(
        lambda data: bank_payout.decode_bank_payout(data).encode(),
        (
            bank_payout.BankPayout(
                bytes(16), bytes(16), bytes(8), 1250, bank_payout.PayoutMethod.TRANSFER, bytes(32), (bytes(16),)
            ).encode(),
        ),
        bytes_max=192,
    ),
    "payout release": Target(
        lambda data: bank_payout.decode_payout_release(data).encode(),
        (
            bank_payout.PayoutRelease(
                bytes(16), 1, b"terms", bytes(32), 2, (bank_payout.PayoutRef(bytes(8), bytes(16)),)
            ).encode(),
        ),
        bytes_max=192,
    ),
    "payout reversal": Target(
        lambda data: bank_payout.decode_payout_reversal(data).encode(),
        (bank_payout.PayoutReversal(bytes(8), bytes(16), bank_payout.ReversalReason.RETURNED).encode(),),
        bytes_max=48,
    ),
    "payout correction": Target(
        lambda data: bank_payout.decode_payout_correction(data).encode(),
        tuple(
            bank_payout.PayoutCorrection(bytes(8), bytes(16), 1, reason).encode()
            for reason in (None, bank_payout.ReversalReason.RETURNED)
        ),
        bytes_max=48,
    ),
    "confirmation": Target(
        lambda data: encode_confirmation(decode_confirmation(data)),
        (encode_confirmation({b"barA": [1, 2**63], b"barB": [7]}),),
        bytes_max=256,
    ),
    "clocks": Target(
        lambda data: encode_clocks(decode_clocks(data)),
        (encode_clocks([ClockOffset(b"", 10_800, 0), ClockOffset(b"barA", -9, 30)]),),
        bytes_max=256,
    ),
    "backend progress": Target(
        lambda data: decode_backend_progress(data).encode(),
        (
            BackendProgress(
                b"shop", "shop.example", rejected=(RejectedEvent(bytes(6), "sale", 1, "Bar", -5),), heads={bytes(6): 7}
            ).encode(),
        ),
    ),
    "backend request": Target(
        lambda data: decode_backend_request(data).encode(),
        (BackendRequest(b"shop", "remove", 1, (bytes(6),)).encode(),),
    ),
    "takings": Target(
        lambda data: decode_takings(data).encode(),
        (ReceivedTakings(TillNight(7, 2), 1000, CashAndCard(-500, 8000), CashAndCard(9100)).encode(),),
        bytes_max=128,
    ),
    "unfinished deposits": Target(
        lambda data: decode_deposits(data) and data,  # It ignores further fields.
        (UnfinishedDeposits(bytes(16), 600).encode(),),
        bytes_max=64,
    ),
    "unattributed": Target(
        lambda data: decode_unattributed(data) and data,  # It ignores further fields.
        (Unattributed(TillNight(7, 2), 1000, 5000).encode(),),
        bytes_max=128,
    ),
    "health": Target(
        lambda data: decode_health(data).encode(),
        (Health(3, "/var/lib/tapmesh/gateway", (Fault("dead_letters", 2, "shop.example"),)).encode(),),
        bytes_max=256,
    ),
    "night mark": Target(
        lambda data: decode_night_mark(data).encode(), (NightMark(NightEvent.CLOSED, 2).encode(),), bytes_max=32
    ),
    "sign-off": Target(
        lambda data: decode_sign_off(data).encode(),
        (SignOff(SignOffType.LOST, 7, 2, {bytes(16): 9, b"1" * 16: 0}, "fell into the lake").encode(),),
        bytes_max=256,
    ),
    "trader": Target(
        lambda data: trader.decode_assignment(data).encode(),
        (trader.Assignment(2, "Crêpes", trader.Commission(1250, 1900), range(1, 3), frozenset({7, 300})).encode(),),
        bytes_max=256,
    ),
    "trader payment": Target(
        lambda data: trader.decode_payment(data).encode(),
        (trader.Payment("Crêpes", date(2031, 7, 5), -1500, 1).encode(),),
        bytes_max=128,
    ),
    "trader statement": Target(
        lambda data: trader.decode_issued_statement(data).encode(),
        (trader.IssuedStatement(3, "Crêpes", 1, date(2031, 7, 5), 2, bytes(32), trader.Amounts(950, -7)).encode(),),
        bytes_max=256,
    ),
    "heartbeat": Target(lambda data: decode_heartbeat(data).encode(), (HEARTBEAT.encode(),), bytes_max=512),
    "sale": Target(lambda data: decode_sale(data).encode(), (SALE.encode(),), bytes_max=1024),
    "print": Target(
        lambda data: decode_print(data).encode(), (PrintBody(bytes(16), 412, 1, 7).encode(),), bytes_max=64
    ),
    "stock": Target(
        lambda data: decode_delivery(data).encode(),
        (Delivery({("Bar A", 1): 24, ("Bar A", 300): 1, ("K\u00e4sebar", 1): -24}, 2).encode(),),
        bytes_max=512,
    ),
    "stock count": Target(
        _read_stock_count,
        (StockCount(9, {("Main", 1): 70}, {"One": "Main"}, {7: DeviceMark(9, bytes(16), 3, 8)}, frozenset()).encode(),),
        bytes_max=512,
    ),
    "release": Target(_read_release_report, (ReleaseReport(Release(0, 8), {bytes(4): UNSTATED}).encode(),)),
    "metered": Target(decode_metered, (METERED_BODY,), bytes_max=64),
    "allowance notice": Target(decode_allowance_notice, (NOTICE_BODY,), bytes_max=64),
    "rules": Target(lambda data: encode_rules(decode_rules(data)), (encode_rules(RULES_LATEST),), bytes_max=64),
    "card record": Target(lambda data: decode_record(data).encode(), (WORLD.band.sealed[:RECORD_BYTES],), bytes_max=64),
    "receipt": Target(reread_receipt, (RECEIPT,)),
    "ack batch": Target(reread_ack_batch, (ACK_BATCH,)),
    "ack batch request": Target(
        lambda data: encode_batch_request(decode_batch_request(data)), (encode_batch_request([bytes(16), LOG_ID]),)
    ),
    "check request": Target(
        lambda data: decode_check_request(data).encode(), (CheckRequest(bytes(8), bytes(32), Limit.TAPS).encode(),)
    ),
    "approval release": Target(
        lambda data: decode_release(data).encode_release(),
        (Approval(bytes(8), bytes(16), bytes(4), bytes(4), 0, 650).encode_release(),),
    ),
    "check answer": Target(reread_check_answer, (CHECK_ANSWER,)),
    "fiscal mark": Target(reread_fiscal_mark, (FISCAL_MARK,)),
    "succession": Target(reread_succession, (SUCCESSION,)),
    "succession request": Target(
        lambda data: encode_succession_request(decode_succession_request(data)),
        (encode_succession_request(SuccessionRequest((bytes(16),), (SUCCESSION,), (RECEIPT,))),),
    ),
    "case": Target(reread_case, (CASE,)),
    "card terminal": Target(
        reread_card_terminal,
        (
            caisse_ap.encode_message(CARD_REQUEST | {"AE": "10", "AA": "############1234", "AC": "123456"}),
            caisse_ap.encode_message({"CZ": "0300", "AE": "01", "AF": "11", "CB": ""}),
        ),
        bytes_max=512,
    ),
    "device certificate": Target(
        lambda data: parse_device_certificate(data, VENUE.root).der,
        tuple(device.certificate.der for device in (BAR_A, TILL, SETTLEMENT)),
    ),
    "venue root": Target(lambda data: parse_venue_root(data).der, (VENUE.root.der,)),
    "binding": Target(
        reread_binding,
        (
            encode_binding(bytes(32), frozenset({Role.READER, Role.TILL})),
            encode([1, bytes(32), ["reader", "waiter-of-2040"]]),
        ),
        bytes_max=512,
    ),
    "request": Target(reread_request, (REQUEST,), bytes_max=512),
    "answer": Target(reread_answer, (make_response(VENUE.root, BAR_A.certificate, (STARTER_RUN,)),)),
    "starter": Target(
        lambda data: encode_bootstrap_bundle(parse_bootstrap_bundle(data)),
        (encode_bootstrap_bundle((STARTER_RUN, b"")),),
    ),
    "settlement runs": Target(
        lambda data: encode_upload(decode_upload(data)),
        (encode_upload([OfferedBatch(LOG_ID, 2, encode_batch(A[:2]))]),),
    ),
    "settlement answer": Target(
        reread_settlement_answer,
        (
            b"\x02"
            + encode_upload_response(
                UploadResponse(
                    bytes(16),
                    (BatchResult(BatchStatus.ACCEPTED, 3, 1, 1), BatchResult(BatchStatus.REFUSED, sentence="no")),
                    (RECEIPT,),
                )
            ),
            b"\x01"
            + encode_upload_response(UploadResponse(bytes(16), (BatchResult(BatchStatus.NEED, need_from=7),), ())),
        ),
    ),
    "settlement heads": Target(
        lambda data: encode_heads(decode_heads(data)),
        (encode_heads(HeadsResponse(bytes(16), (LogHeads(LOG_ID, (Position(3, A[3][:32]),)),))),),
    ),
    "settlement changes": Target(
        lambda data: download_api.encode_changes(download_api.decode_changes(data)),
        (
            download_api.encode_changes(
                download_api.ChangePage(
                    bytes(16),
                    bytes(8),
                    9,
                    True,
                    2,
                    (download_api.LogChange(LOG_ID, (Position(3, A[3][:32]),), 9, Priority.MONEY, False),),
                )
            ),
        ),
    ),
    "settlement download request": Target(
        lambda data: download_api.encode_download_request(download_api.decode_download_request(data)),
        (
            download_api.encode_download_request(
                download_api.DownloadRequest(
                    8192, [download_api.WantedRange(LOG_ID, Position(3, A[3][:32]), (Position(1, A[1][:32]),))]
                )
            ),
        ),
    ),
    "settlement receipts": Target(
        lambda data: encode_statement_page(decode_statement_page(data)),
        (encode_statement_page(StatementPage(bytes(16), 9, True, (RECEIPT,))),),
    ),
}
