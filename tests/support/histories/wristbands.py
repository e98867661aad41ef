"""Random event histories ("evenings") and a reference model of the wristband view.

A history has issues, sales, clones, rollbacks, repeated taps, aborts, restarts, forks and unauthorised operations. Its
logs are delivered as shuffled, partly duplicated batches, which must not affect the view's result.

The model has rules version 1: the valid taps, on which all later versions build. The oracle for those versions is the
independent audit, which `tests/property/test_independent_audit.py` runs on the same histories.
"""

import hashlib
import struct
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from copy import replace
from dataclasses import dataclass, field
from itertools import permutations
from typing import Final

import cbor2
from hypothesis import strategies as st

from mesh.core.chain import EntryBatch, parse_genesis
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.views.wristbands.standing import Conflict, WristbandStatus
from mesh.payments.views.wristbands.view import WristbandsView
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of
from tests.support.rules import make_wristbands_view

VENUE: Final = Venue("Cards")
TILL: Final = VENUE.device("till", Role.TILL)
BARS: Final = [VENUE.device(f"bar {number}", Role.READER) for number in range(3)]
COURIER: Final = VENUE.device("courier", Role.COURIER)
DEVICES: Final = [TILL, *BARS, COURIER]
CREDITS: Final = {0, 1, 3, 4, 6}
NEEDS: Final = {**dict.fromkeys((0, 1, 4, 5, 6), Role.TILL), 2: Role.READER, 3: Role.READER}
RECORD: Final = struct.Struct(">B8s4sIIIIB4s8s")


# -- The oracle ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Tap:
    """A tap decoded without the production code."""

    log_id: bytes
    seq: int
    entry_id: bytes
    author: bytes
    tap_id: bytes
    card: bytes
    consumed: bytes
    written: bytes
    delta: int
    sold: int = 0
    """The voidable amount: nonzero only for a sale."""
    voids: bytes = b""
    """The tap id of the voided sale."""
    replaces: bytes = b""
    """The wristband whose account a reissue transferred to this one."""
    leaves: bool = False
    """True for the side of a reissue that debits the old wristband."""


@dataclass
class Expected:
    """The reference model's result."""

    balances: dict[bytes, int] = field(default_factory=dict)
    conflicts: dict[bytes, set[frozenset[tuple[bytes, int]]]] = field(default_factory=dict)
    at_risk: dict[bytes, int] = field(default_factory=dict)
    doubled: dict[bytes, set[frozenset[tuple[bytes, int]]]] = field(default_factory=dict)
    """Double spends inherited from an account that was reissued twice, by wristband."""
    apart: set[bytes] = field(default_factory=set)
    """Wristbands funded by an account that was reissued from two different records."""
    dead: set[bytes] = field(default_factory=set)


def read(entry: bytes, log: LogWriter) -> list[Tap]:
    """Reimplement mesh.payments.entries.tap_validation. Return one tap per affected wristband, or none if invalid."""
    _, _, seq, _, _, _, body = cbor2.loads(entry[:-64])
    try:
        tap_id, operation, amount, witness, written, _, *about = cbor2.loads(body)
    except cbor2.CBORDecodeError, ValueError, TypeError:
        return []
    certificate = log.device.certificate
    shape = {3: [16], 6: [42]}.get(operation, [])
    if NEEDS.get(operation) not in certificate.roles or [len(one) for one in about] != shape:
        return []
    _, card, event, record_seq, balance, _, _, _, reader, parent = RECORD.unpack(written[:42])
    consumed, before, seq_before = bytes(16), 0, 0
    if witness:
        _, card_before, event_before, seq_before, before, *_ = RECORD.unpack(witness[:42])
        consumed = hashlib.sha256(witness[:42]).digest()[:16]
        if (card_before, event_before) != (card, event):
            return []
    delta = amount if operation in CREDITS else -amount
    key_id = hashlib.sha256(certificate.log_key).digest()[:4]
    if (reader, parent, record_seq, balance) != (key_id, consumed[:8], seq_before + 1, before + delta):
        return []
    written_hash = hashlib.sha256(written[:42]).digest()[:16]
    tap = Tap(log.log_id, seq, hashlib.sha256(entry).digest(), key_id, tap_id, card, consumed, written_hash, delta)
    if operation == 6:
        return reissued(tap, about[0], event, witness)
    return [replace(tap, sold=amount if operation == 2 else 0, voids=about[0] if about else b"")]


def reissued(tap: Tap, replaced: bytes, event: bytes, witness: bytes) -> list[Tap]:
    old = replaced[1:9]
    if old == tap.card:
        return [replace(tap, delta=0)] if replaced == witness[:42] else []
    consumed = hashlib.sha256(replaced).digest()[:16]
    leaves = replace(tap, card=old, consumed=consumed, delta=-tap.delta, leaves=True)
    return [replace(tap, replaces=old), leaves] if replaced[9:13] == event else []


def expect(
    logs: Sequence[LogWriter], contested: dict[bytes, int], trusted: Callable[[bytes, LogWriter], bool] | None = None
) -> Expected:
    """Compute the expected state by brute force. `trusted`, if given, overrides `contested`."""
    entries = {entry: log for log in logs for entry in log.entries[1:]}
    if trusted is None:
        counts = {e: log for e, log in entries.items() if cbor2.loads(e[:-64])[2] < contested.get(log.log_id, 2**32)}
    else:
        counts = {entry: log for entry, log in entries.items() if trusted(entry, log)}
    taps = [tap for e, log in counts.items() for tap in taps_in(e, log)]
    aborts = [(log, cbor2.loads(e[:-64])) for e, log in counts.items() if cbor2.loads(e[:-64])[5] == 17]
    standing = [tap for tap in taps if not any(undoes(log, fields, tap, logs) for log, fields in aborts)]
    expected = Expected({tap.card: 0 for entry, log in entries.items() for tap in taps_in(entry, log)})
    posted: list[Tap] = []
    for tap in sorted(standing, key=lambda tap: (bool(tap.voids), tap.entry_id)):
        ours = [one for one in posted if (one.card, one.author) == (tap.card, tap.author)]
        sold = max((one.sold for one in ours if one.tap_id == tap.voids and one.delta == -one.sold), default=-1)
        if tap.voids and tap.delta + sum(one.delta for one in ours if one.voids == tap.voids) > sold:
            continue
        twice = any(
            other.card == tap.card
            and (
                (other.author, other.tap_id) == (tap.author, tap.tap_id)
                or (other.consumed, other.written) == (tap.consumed, tap.written)
            )
            for other in posted
        )
        if not twice:
            posted.append(tap)
            expected.balances[tap.card] += tap.delta
    for card in expected.balances:
        add_conflicts(card, [tap for tap in posted if tap.card == card], expected)
    expected.dead = {tap.card for tap in posted if tap.leaves}
    add_doubled(posted, expected)
    return expected


def add_doubled(posted: list[Tap], expected: Expected) -> None:
    """Block every wristband that descends, through any number of reissues, from an account reissued twice."""
    leaves = {(tap.log_id, tap.seq): tap for tap in posted if tap.leaves}
    moves = [tap for tap in posted if tap.replaces and (tap.log_id, tap.seq) in leaves]

    def ancestors(card: bytes, seen: frozenset[bytes]) -> set[Tap]:
        came = {tap for tap in moves if tap.card == card and tap.replaces not in seen}
        return came.union(*(ancestors(tap.replaces, seen | {tap.replaces}) for tap in came))

    for card in expected.balances:
        for tap in ancestors(card, frozenset({card})):
            left = {place for place, one in leaves.items() if one.card == tap.replaces}
            conflicts = {c for c in expected.conflicts.get(tap.replaces, ()) if (tap.log_id, tap.seq) in c}
            doubled = {conflict for conflict in conflicts if len(conflict & left) > 1}
            if doubled:
                expected.doubled[card] = expected.doubled.get(card, set()) | doubled
            if len({leaves[place].consumed for place in left}) > 1:
                expected.apart.add(card)


def taps_in(entry: bytes, log: LogWriter) -> list[Tap]:
    return read(entry, log) if cbor2.loads(entry[:-64])[5] == 16 else []


def undoes(log: LogWriter, fields: list[object], tap: Tap, logs: Sequence[LogWriter]) -> bool:
    """Return True if the abort has the tap's device and id, and follows it in the same log or a successor log."""
    raw = fields[6]
    if not isinstance(raw, bytes) or len(raw) != 52:
        return False
    body = cbor2.loads(raw)
    author = next(other for other in logs if other.log_id == tap.log_id).device
    if body[0] != tap.tap_id or author is not log.device:
        return False
    if log.log_id == tap.log_id:
        return int(fields[2]) > tap.seq  # type: ignore[call-overload, no-any-return]
    known = cbor2.loads(cbor2.loads(log.entries[0][:-64])[6])[3]
    return any(log_id == tap.log_id and seq >= tap.seq for log_id, seq, _ in known)


def add_conflicts(card: bytes, posted: list[Tap], expected: Expected) -> None:
    children: defaultdict[bytes, list[Tap]] = defaultdict(list)
    for tap in posted:
        children[tap.consumed].append(tap)

    def debits(tap: Tap, seen: frozenset[bytes]) -> int:
        below = () if tap.written in seen else children[tap.written]
        moved_on = {child for child in below if child.leaves}
        spent = sum(debits(child, seen | {tap.written}) for child in list(below) if child not in moved_on)
        return max(0, -tap.delta) + spent

    groups = [taps for taps in list(children.values()) if len(taps) > 1]
    if groups:
        expected.conflicts[card] = {frozenset((tap.log_id, tap.seq) for tap in taps) for taps in groups}
        totals = [[debits(tap, frozenset({tap.consumed})) for tap in taps] for taps in groups]
        expected.at_risk[card] = sum(sum(total) - min(total) for total in totals)


# -- Generated histories --------------------------------------------------------------------------------------------

HAPPENS: Final = (
    "sale sale sale clone roll_back top_up issue retap abort restart fork odd void void refund payout reissue reissue"
).split()


@dataclass
class Evening:
    """A history's logs. `contested` maps a log id to its first untrusted seq."""

    logs: list[LogWriter]
    contested: dict[bytes, int] = field(default_factory=dict)


@st.composite
def other_operation(
    draw: st.DrawFn,
    action: str,
    band: Wristband,
    bands: Sequence[Wristband],
    signed_taps: Sequence[tuple[TapBody, EnrolledDevice]],
    logs: dict[EnrolledDevice, LogWriter],
    device: EnrolledDevice,
) -> list[tuple[TapBody, EnrolledDevice]]:
    """Perform an operation other than a sale, whether or not the device's role allows it."""
    sales = [(tap, by) for tap, by in signed_taps if tap.operation in {2, 3}]
    lost = [one for one in bands if one.sealed]
    match action:
        case "top_up":
            return [(band.top_up(logs[device], draw(st.integers(0, 3000))), device)]
        case "void" if sales:
            tap, author = draw(st.sampled_from(sales))
            part = draw(st.sampled_from((tap.amount_minor, tap.amount_minor, tap.amount_minor // 2, 1)))
            by = draw(st.sampled_from((author, author, device)))
            payer = next((one for one in bands if one.sealed[1:9] == tap.written[1:9]), band)
            return [(draw(st.sampled_from((payer, payer, band))).void(logs[by], tap, part), by) for _ in range(2)]
        case "refund":
            return [(band.tap(logs[device], Operation.REFUND, draw(st.integers(0, 900))), device)]
        case "payout":
            return [(band.tap(logs[TILL], Operation.PAYOUT, band.balance), TILL)]
        case "reissue" if lost:
            old, by = draw(st.sampled_from(lost)), draw(st.sampled_from((TILL, device)))
            return [(band.reissue(logs[by], old, old.balance), by)]
        case _:
            return []


@st.composite
def evenings(draw: st.DrawFn) -> Evening:
    logs = {device: LogWriter(device, number=0) for device in DEVICES}
    all_logs = list(logs.values())
    bands = [Wristband(VENUE, number) for number in range(2)]
    shown: list[tuple[Wristband, bytes]] = [(band, b"") for band in bands]
    signed_taps: list[tuple[TapBody, EnrolledDevice]] = []
    evening = Evening(all_logs)
    for band in bands[: draw(st.integers(0, 2))]:
        signed_taps.append((band.issue(logs[TILL], 5000), TILL))
        shown.append((band, band.sealed))
    for _ in range(draw(st.integers(3, 14))):
        band = draw(st.sampled_from(bands))
        device = draw(st.sampled_from((*BARS, TILL, COURIER)))
        log = logs[device]
        match draw(st.sampled_from(HAPPENS)):
            case "issue":
                band.sealed = b""
                signed_taps.append((band.issue(log, draw(st.integers(0, 3000))), device))
            case "sale":
                signed_taps.append((band.sell(log, draw(st.integers(0, 900))), device))
            case "clone":
                bands.append(band.clone())
                spenders = draw(st.permutations((band, bands[-1])))
                bars = draw(st.permutations(BARS))
                signed_taps += [
                    (one.sell(logs[bar], 10 * len(signed_taps)), bar) for one, bar in zip(spenders, bars, strict=False)
                ]
            case "roll_back":
                band.sealed = draw(st.sampled_from([sealed for other, sealed in shown if other.card == band.card]))
            case "retap" if signed_taps:
                tap, author = draw(st.sampled_from(signed_taps))
                if draw(st.booleans()):
                    log.append(Kind.TAP, tap.encode())
                else:
                    band.tap(logs[author], Operation(tap.operation), 100, tap_id=tap.tap_id)
            case "abort" if signed_taps:
                tap, author = draw(st.sampled_from(signed_taps))
                draw(st.sampled_from((logs[author], log))).abort(tap.tap_id, tap.written)
            case "top_up" | "void" | "refund" | "payout" | "reissue" as action:
                signed_taps += draw(other_operation(action, band, bands, signed_taps, logs, device))
            case "restart":
                logs[device] = LogWriter(
                    device, number=len(all_logs), known=[one for one in all_logs if one.device is device]
                )
                all_logs.append(logs[device])
            case "fork" if len(log.entries) > 1 and log.log_id not in evening.contested:
                length = draw(st.integers(1, len(log.entries)))
                all_logs.append(log.fork(length))
                evening.contested[log.log_id] = length
                band.clone().sell(all_logs[-1], 50)
            case "odd":
                log.append(draw(st.sampled_from((Kind.TAP, Kind.ABORT, 999))), draw(st.binary(max_size=9)))
            case _:
                pass
        shown.append((band, band.sealed))
    return evening


@dataclass(frozen=True)
class Distrust:
    """A notice that a log is untrusted from `seq` onwards."""

    log_id: bytes
    seq: int


def draw_deliveries(evening: Evening, data: st.DataObject) -> list[EntryBatch | Distrust]:
    """Split a history into shuffled batches of random length, with duplicates."""
    found: list[EntryBatch | Distrust] = [Distrust(log_id, seq) for log_id, seq in evening.contested.items()]
    for log in evening.logs:
        found += runs_of(log, length=data.draw(st.integers(1, 4)))
    found += data.draw(st.lists(st.sampled_from(found), max_size=4))
    return data.draw(st.permutations(found))


def view_of(
    arrived: Iterable[EntryBatch | Distrust], logs: Sequence[LogWriter], rules: int = RULES_LATEST
) -> tuple[WristbandsView, list[bytes]]:
    view, reported = make_wristbands_view(rules=rules), list[bytes]()
    genesis_of = {log.log_id: log.entries[0] for log in logs}
    for piece in arrived:
        view.open_log(piece.log_id, parse_genesis(genesis_of[piece.log_id], VENUE.root))
        reported += reports(view, [piece])
    return view, reported


def reports(view: WristbandsView, arrived: Iterable[EntryBatch | Distrust]) -> list[bytes]:
    """Apply the deliveries and return the wristbands that the view reports as double-spent."""
    results = (view.contest(p.log_id, p.seq) if isinstance(p, Distrust) else view.fold(p) for p in arrived)
    return [card for cards in results for card in cards]


def places(conflict: Conflict) -> frozenset[tuple[bytes, int]]:
    return frozenset((tap.log_id, tap.seq) for tap in conflict.taps)


def assert_as_expected(view: WristbandsView, expected: Expected) -> None:
    assert {card: view.account(card).balance_minor for card in view.cards()} == expected.balances
    for card in view.cards():
        conflicts = view.conflicts(card)
        own = [conflict for conflict in conflicts if conflict.card == card]
        assert {places(conflict) for conflict in own} == expected.conflicts.get(card, set())
        assert {places(conflict) for conflict in conflicts if conflict.card != card} == expected.doubled.get(
            card, set()
        )
        assert sum(conflict.at_risk_minor for conflict in own) == expected.at_risk.get(card, 0)
        standing = view.standing(card, bytes(32), b"nothing!", bytes(16))
        is_held = card in expected.conflicts or card in expected.doubled or card in expected.apart
        assert standing.status is (WristbandStatus.HELD if is_held else WristbandStatus.OPEN)
        assert (standing.replaced_by is not None) == (card in expected.dead)
    assert {conflict.card for conflict in view.all_conflicts()} == set(expected.conflicts)


def every_order(
    *logs: LogWriter, contested: dict[bytes, int] | None = None, rules: int = RULES_LATEST
) -> Iterable[tuple[WristbandsView, list[bytes]]]:
    """Yield the view and its reports for each permutation of the logs' entries."""
    steps: list[EntryBatch | Distrust] = [run for log in logs for run in runs_of(log, 1, length=1)]
    steps += [Distrust(log_id, seq) for log_id, seq in (contested or {}).items()]
    assert len(steps) <= 6
    for order in permutations(steps):
        yield view_of(order, logs, rules)


def balance(view: WristbandsView, band: Wristband) -> int:
    return view.account(band.card).balance_minor
