"""Revocations, forks and entries converge regardless of order, route and partitions.

The oracle does not use the views. It follows `prev` back from each cutoff through the raw entries, and passes the valid
ones to the reference model in `card_evenings.py`.
"""

import hashlib
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from pathlib import Path

import cbor2
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.reports.report import ledger_report
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.chain import EntryBatch, encode_batch, parse_genesis
from mesh.core.entry import Position, entry_id
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation, sign_revocation
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.replication.trust import TrustView
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.histories.revocations import CONTROL, Revocation, revocations, statement
from tests.support.histories.wristbands import (
    DEVICES,
    VENUE,
    Distrust,
    Evening,
    Expected,
    assert_as_expected,
    draw_deliveries,
    evenings,
    expect,
)
from tests.support.replication.network import MemoryHost, World, runs_of
from tests.support.rules import config_log, make_wristbands_view
from tests.support.tiers import costly_examples

Trusted = Callable[[bytes, LogWriter], bool]


# -- The oracle ----------------------------------------------------------------------------------------------------


def trusted_by(revocations: Sequence[Revocation], stored: Iterable[bytes], contested: dict[bytes, int]) -> Trusted:
    """Reimplement docs/spec/revocation.md over a set of stored entries."""
    entries = {hashlib.sha256(data).digest(): cbor2.loads(data[:-64]) for data in stored}
    highest: dict[int, int] = defaultdict(int)
    for revocation in revocations:
        serial = revocation.device.certificate.serial
        highest[serial] = max(highest[serial], revocation.number)
    allowed: dict[int, set[bytes]] = {}
    for revocation in revocations:
        serial = revocation.device.certificate.serial
        if revocation.number == highest[serial]:
            chain = ancestors(revocation, entries)
            allowed[serial] = allowed[serial] & chain if serial in allowed else chain

    def trusted(data: bytes, log: LogWriter) -> bool:
        serial = log.device.certificate.serial
        if serial in allowed:
            return hashlib.sha256(data).digest() in allowed[serial]
        return int(cbor2.loads(data[:-64])[2]) < contested.get(log.log_id, 2**32)

    return trusted


def ancestors(statement: Revocation, entries: dict[bytes, list[object]]) -> set[bytes]:
    """Return the ids of the revoked device's stored entries at or before a cutoff."""
    found: set[bytes] = set()
    for log_id, (seq, identifier) in statement.cut.items():
        at = identifier
        while at in entries:
            _, named, its_seq, prev, *_ = entries[at]
            if (named or at[:16]) != log_id or (at == identifier and its_seq != seq):
                break
            found.add(at)
            assert isinstance(prev, bytes)
            at = prev
    return found


# -- Generated revocations ------------------------------------------------------------------------------------------


def arrive(
    view: WristbandsView, piece: EntryBatch | Distrust | Revocation, genesis_of: dict[bytes, bytes]
) -> list[bytes]:
    match piece:
        case Revocation(body=body):
            return view.revoke(parse_revocation(body, VENUE.root))
        case Distrust(log_id, seq):
            view.open_log(log_id, parse_genesis(genesis_of[log_id], VENUE.root))
            return view.contest(log_id, seq)
        case EntryBatch():
            view.open_log(piece.log_id, parse_genesis(genesis_of[piece.log_id], VENUE.root))
            return view.fold(piece)


def trimmed(evening: Evening, stored: set[bytes]) -> list[LogWriter]:
    """Filter the logs to their stored entries, always keeping the genesis."""
    found = []
    for log in evening.logs:
        other = log.fork()
        other.entries = [log.entries[0], *(entry for entry in log.entries[1:] if entry in stored)]
        found.append(other)
    return found


@pytest.mark.proves("M7")
@pytest.mark.proves("B2")
@settings(max_examples=costly_examples(200))
@given(st.data())
@pytest.mark.full
def test_statements_forks_and_entries_in_any_order_come_to_what_the_rules_say(data: st.DataObject) -> None:
    evening = data.draw(evenings())
    statements = data.draw(revocations(evening))
    arriving: list[EntryBatch | Distrust | Revocation] = [*draw_deliveries(evening, data), *statements]
    arriving = data.draw(st.permutations([*arriving, *data.draw(st.lists(st.sampled_from(arriving), max_size=3))]))
    stop = data.draw(st.integers(0, len(arriving)))
    genesis_of = {log.log_id: log.entries[0] for log in evening.logs}
    view, reported = make_wristbands_view(rules=RULES_INITIAL), list[bytes]()  # The version that `expect` models.
    for part in (arriving[:stop], arriving):
        for piece in part:
            reported += arrive(view, piece, genesis_of)
        stored = {entry for piece in part if isinstance(piece, EntryBatch) for entry in piece.entries}
        contested = {piece.log_id: piece.seq for piece in part if isinstance(piece, Distrust)}
        trusted = trusted_by([piece for piece in part if isinstance(piece, Revocation)], stored, contested)
        logs = trimmed(evening, stored)
        expected = expect(logs, contested, trusted)
        assert_as_expected(view, expected)
        assert_validity(view, logs, stored, trusted)
        assert set(expected.conflicts) <= set(reported)
    for card in set(reported):
        # A wristband is reported again only for a new double spend, so each report needs at least one new tap.
        account = view.account(card)
        assert reported.count(card) < len(account.counted) + len(account.uncounted)


@pytest.mark.proves("M4", "M7")
@settings(max_examples=costly_examples(200))
@given(st.data())
@pytest.mark.full
def test_every_double_spend_is_reported_as_soon_as_it_is_provable(data: st.DataObject) -> None:
    """A device builds a proof only on a report, from the conflicts that the view has then."""
    evening = data.draw(evenings())
    arriving = data.draw(st.permutations([*draw_deliveries(evening, data), *data.draw(revocations(evening))]))
    genesis_of = {log.log_id: log.entries[0] for log in evening.logs}
    view = make_wristbands_view()

    def provable(wristbands):
        return {(conflict.card, conflict.consumed) for card in wristbands for conflict in view.conflicts(card)}

    proven = set()
    for piece in arriving:
        proven |= provable(arrive(view, piece, genesis_of))
        assert provable(view.cards()) <= proven


def assert_validity(view: WristbandsView, logs: Sequence[LogWriter], stored: set[bytes], trusted: Trusted) -> None:
    """Compare the validity of every stored entry, of any kind, with the oracle."""
    for log in logs:
        for data in set(log.entries) & stored:
            seq, identifier = cbor2.loads(data[:-64])[2], entry_id(data)
            assert view.trust.counts(log.log_id, seq, identifier) == trusted(data, log)


@pytest.mark.proves("B2")
@given(st.data())
def test_only_ancestors_of_the_cutoff_are_valid_in_a_forked_log(
    data: st.DataObject,
) -> None:
    """One log without taps has many forks and a random cutoff, and is only partly stored."""
    device = DEVICES[1]
    branches = [LogWriter(device, number=77)]
    for number in range(data.draw(st.integers(2, 10))):
        branch = data.draw(st.sampled_from(branches))
        if data.draw(st.booleans()):
            branch = branch.fork(data.draw(st.integers(1, len(branch.entries))))
            branches.append(branch)
        branch.append(999, bytes([number]))
    log_id = branches[0].log_id
    cut_branch = data.draw(st.sampled_from(branches))
    seq = data.draw(st.integers(0, cut_branch.head_seq))
    statements = statement(device, 1, {log_id: (seq, cut_branch.ids[seq])})
    arriving: list[EntryBatch | Revocation] = [statements]
    for branch in branches:
        arriving += runs_of(branch, length=data.draw(st.integers(1, 3)))
    arriving = data.draw(st.permutations(arriving))
    trust = TrustView()
    trust.open_log(log_id, device.certificate.serial)
    stored: set[bytes] = set()
    for piece in arriving:
        if isinstance(piece, Revocation):
            trust.revoke(parse_revocation(piece.body, VENUE.root))
        else:
            trust.fold(piece)
            stored.update(piece.entries)
        if device.certificate.serial in trust.revocations:
            trusted = trusted_by([statements], stored, {})
            for entry in stored:
                place = cbor2.loads(entry[:-64])[2]
                assert trust.counts(log_id, place, entry_id(entry)) == trusted(entry, branches[0])


# -- Settlement ----------------------------------------------------------------------------------------------------


def books(ledgers, batches):
    with tempfile.TemporaryDirectory() as directory:
        with ledgers.open(Path(directory), VENUE.root) as ledger:
            for batch in batches:
                assert all(o.code is not BatchStatus.REFUSED for o in ledger.accept(list(batch)))
            before = ledger_report(ledger)
        with ledgers.open(Path(directory), VENUE.root) as ledger:
            assert ledger_report(ledger) == before, "a restart changed the books"
    return {**before, "epoch": ""}


@pytest.mark.proves("M7")
@settings(max_examples=costly_examples(60))
@given(st.data())
@pytest.mark.full
def test_settlement_comes_to_the_same_books_in_any_order_and_to_those_of_the_readers(ledgers, data):
    evening = data.draw(evenings())
    statements = data.draw(revocations(evening))
    office = LogWriter(CONTROL, Lane.CONTROL)
    for one in statements:
        office.append(Kind.REVOCATION, one.body)
    logs = [config_log(VENUE, RULES_INITIAL), office, *evening.logs]  # The version that `expect` models.
    runs = [
        OfferedBatch(r.log_id, len(r.entries), encode_batch(r.entries)) for log in logs for r in runs_of(log, length=3)
    ]
    shuffled = data.draw(st.permutations(runs))
    first = books(ledgers, [runs])
    assert books(ledgers, [shuffled[: len(shuffled) // 2], shuffled, runs, shuffled]) == first
    stored = {entry for log in evening.logs for entry in log.entries}
    contested = visible_forks(evening)
    expected = expect(evening.logs, contested, trusted_by(statements, stored, contested))
    assert first["balanced"]
    accounts = first["accounts"]
    assert isinstance(accounts, dict)
    assert accounts[Account.CARD_LIABILITY.name.lower()] == -sum(max(0, b) for b in expected.balances.values())
    at_risk = at_risk_by_wristband(first)
    assert at_risk.keys() == expected.at_risk.keys()
    assert all(0 <= at_risk[card] <= disputed for card, disputed in expected.at_risk.items())
    taps = {frozenset((bytes.fromhex(tap["log"]), tap["seq"]) for tap in one["taps"]) for one in first["conflicts"]}
    assert taps == set().union(*expected.conflicts.values())


def visible_forks(evening):
    """Return the forks that have two entries. A branch from the head of a log that ends there merely continues it."""
    entries_at = defaultdict(set)
    for log in evening.logs:
        for seq, entry in enumerate(log.entries):
            entries_at[log.log_id, seq].add(entry)
    return {log_id: seq for log_id, seq in evening.contested.items() if len(entries_at[log_id, seq]) > 1}


def at_risk_by_wristband(report):
    at_risk = defaultdict(int)
    for conflict in report["conflicts"]:
        at_risk[bytes.fromhex(conflict["card"])] += conflict["at_risk_minor"]
    return dict(at_risk)


# -- The mesh ------------------------------------------------------------------------------------------------------


@pytest.mark.proves("M7")
@pytest.mark.proves("B2")
@settings(max_examples=costly_examples(60))
@given(seed=st.integers(0, 2**32))
@example(seed=196)  # Only a link reveals its double spend, and version 1 has no links.
@pytest.mark.parametrize("rules", [RULES_LATEST, RULES_INITIAL])
@pytest.mark.full
def test_partitioned_mesh_that_hears_statements_at_different_times_comes_to_one_result(rules: int, seed: int) -> None:
    """A reader sells, forks and is revoked during a partition. Other nodes keep relaying its entries."""
    venue = Venue("Partition")
    world = World(seed)
    rng = world.random
    office, till, *bars = (
        venue.device("office", Role.MANAGER),
        venue.device("till", Role.TILL),
        *(venue.device(f"bar {number}", Role.READER) for number in range(2)),
    )
    gone = venue.device("gone", Role.READER)
    hosts = [world.join(device) for device in (office, till, *bars)]
    for host in hosts:
        host.cards = make_wristbands_view(rules=rules)
    thief = world.join(gone)
    control = hosts[0].open_log(Lane.CONTROL)
    credits_, sales = hosts[1].open_log(), [host.open_log() for host in hosts[2:]]
    stolen = thief.open_log()
    bands = [Wristband(venue, number) for number in range(3)]
    for band in bands:
        band.issue(credits_, 5000)
    hosts[1].own(credits_, 1)
    statements: list[Revocation] = []
    for step in range(rng.randint(6, 14)):
        disturb(world, hosts, thief)
        band = rng.choice(bands)
        match rng.choice("sell sell steal steal clone revoke".split()):
            case "sell":
                number = rng.randrange(2)
                band.sell(sales[number], 100 + step)
                hosts[2 + number].own(sales[number], sales[number].head_seq)
            case "steal":
                band.sell(stolen, 10 + step)
                thief.own(stolen, stolen.head_seq)
            case "clone":
                bands.append(band.clone())
            case _:
                seq = rng.randint(0, stolen.head_seq)
                cut = {} if rng.random() < 0.2 else {stolen.log_id: (seq, stolen.ids[seq])}
                positions = {log_id: Position(*place) for log_id, place in cut.items()}
                serial, number = gone.certificate.serial, len(statements) + 1
                body = sign_revocation(venue._key.sign, serial=serial, number=number, cut=positions)
                statements.append(Revocation(gone, number, cut, body))
                hosts[0].append(control, Kind.REVOCATION, body)
    for one, other in pairwise(hosts):
        world.connect(one, other)
    world.heal()
    logs = [credits_, *sales, stolen]
    for host in hosts:
        assert host.store.everything() == hosts[0].store.everything()
        assert outcome(host) == outcome(hosts[0])
        if rules == RULES_INITIAL:  # The version that `expect` models.
            assert_host(host, logs, statements, gone)


def outcome(host):
    """Return a host's balances, and the wristbands that have a double spend."""
    balances = {card: host.cards.account(card).balance_minor for card in host.cards.cards()}
    return balances, {conflict.card for conflict in host.cards.all_conflicts()}


def disturb(world: World, hosts: list[MemoryHost], thief: MemoryHost) -> None:
    rng = world.random
    world.run(rng.randint(0, 30))
    if rng.random() < 0.5:
        world.connect(*rng.sample([*hosts, thief], 2))
    if rng.random() < 0.2 and world.ends:
        world.cut(rng.choice(world.ends))


def assert_host(host: MemoryHost, logs: list[LogWriter], statements: list[Revocation], gone: EnrolledDevice) -> None:
    stored = host.store.everything()
    trusted = trusted_by(statements, stored, {})
    known = []
    for log in logs:
        other = log.fork()
        other.entries = [log.entries[0], *(entry for entry in log.entries[1:] if entry in stored)]
        known.append(other)
    expected: Expected = expect(known, {}, trusted)
    assert outcome(host) == (expected.balances, set(expected.conflicts))
    if statements:
        assert gone.certificate.serial not in {peer.serial for peer in host.node.links.values()}
        assert len(host.revoked) >= 1
