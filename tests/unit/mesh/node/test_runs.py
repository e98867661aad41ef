"""Members with many runs: chained geneses, signed quotas and chained revocations."""

import random
import shutil
from copy import replace

import pytest
import trio

from mesh import limits
from mesh.core.certificate import BadBinding, parse_device_certificate
from mesh.core.chain import BadGenesis, Genesis, KnownHead, encode_genesis, parse_genesis
from mesh.core.entry import NO_PREV, Position, sign_entry
from mesh.core.issuance import issue_device
from mesh.core.kinds import Kind
from mesh.core.lineage import log_number, log_order
from mesh.core.quota import MIB, Quota
from mesh.core.revocation import Revocations, RevocationStatement
from mesh.errors import LocalError
from mesh.node import APPLICATION_KINDS, Authority, Cursor, Entry, Retraction, Revocation, open_node
from mesh.node.cutoff import compress_cutoff
from mesh.node.directories import mark_directory
from mesh.node.index import APPLICATION_LANE
from mesh.node.member import host_of
from mesh.shell.identity.authority import create_authority, open_authority
from mesh.shell.identity.keys import load_identity
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST
from tests.support.runs import sign_runs

KIND = APPLICATION_KINDS[0]


@pytest.fixture
def authority(request, tmp_path):
    directory = tmp_path / "authority"
    if getattr(request, "param", "") == "released":
        create_authority(directory, "Test")
        mark_directory(directory, "authority")
    else:
        Authority.create(directory, "Test")
    authority = Authority(directory)
    for name in "abc":
        authority.enrol(tmp_path / name, name)
    return authority


@pytest.fixture
def start(authority, tmp_path):
    return lambda name, *peers: open_node(tmp_path / name, host=HOST, peers=[(HOST, peer.port) for peer in peers])


@pytest.fixture
def short_statements(monkeypatch):
    for module in ("node.authority", "node.cutoff", "core.revocation"):
        monkeypatch.setattr(f"mesh.{module}.REVOCATION_CUT_LOGS_MAX", 6)


async def entries(node, cursor=None):
    return [event async for event in node.read(cursor) if isinstance(event, Entry)]


async def numbers(node, cursor=None):
    return sorted(int(entry.body) for entry in await entries(node, cursor))


async def receive(node, count):
    with trio.fail_after(DEADLINE_S):
        events = node.follow()
        return [await anext(events) for _ in range(count)]


def geneses(node):
    return sorted((log.genesis for log in host_of(node).node.frontier.logs.values()), key=log_order)


def deliver(node, runs):
    for run in runs:
        host_of(node).post(run)


async def copy_revocation(tmp_path, node):
    await host_of(node).apply_revocation(open_authority(tmp_path / "authority").revocations()[-1].body)


@pytest.mark.parametrize(
    ("authority", "heads"), [("new", [0, 1, 1, 1]), ("released", [0, 1, 2, 3])], indirect=["authority"]
)
async def test_genesis_lists_one_predecessor_only_in_a_new_mesh(start, heads):
    for _ in heads:
        async with start("a") as a:
            await a.append(KIND, b"")
            stored = geneses(a)
    assert [(log_number(genesis), len(genesis.known_heads)) for genesis in stored] == list(enumerate(heads))


@pytest.mark.parametrize("authority", ["new", "released"], indirect=True)
async def test_restored_member_follows_the_logs_that_peers_return(start, tmp_path):
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    for _ in range(3):
        async with start("a") as a:
            lost = await a.append(KIND, b"lost")
    async with start("a") as a, start("b", a) as b:
        await receive(b, 3)
    async with start("backup") as a:
        offline = await a.append(KIND, b"offline")
        async with start("b", a):
            await receive(a, 4)
        later = await a.append(KIND, b"later")
        assert {head.id for head in geneses(a)[-1].known_heads} >= {lost.id, offline.id}
    async with start("backup") as a:
        last = await a.append(KIND, b"last")
        assert (await entries(a))[-3:] == [lost, later, last]


async def test_running_copy_cannot_make_every_append_open_a_log(start, tmp_path):
    async with start("a") as a:
        log_ids = set()
        for run in list(sign_runs(tmp_path / "a", 36))[::3]:
            deliver(a, [run])
            log_ids.add((await a.append(KIND, b"")).log_id)
        assert len(log_ids) == 9


async def test_every_node_applies_the_quota_that_the_authority_signed(start, tmp_path):
    authority = Authority.create(tmp_path / "other", "Other", quota_runs=7, quota_bytes=5 * MIB)
    authority.enrol(tmp_path / "small", "small", quota_runs=2)
    authority.enrol(tmp_path / "peer", "peer")
    for _ in range(2):
        async with start("small") as small:
            await small.append(KIND, b"")
            await small.append(KIND, b"")
    async with start("small") as small, start("peer", small) as peer:
        with pytest.raises(LocalError, match="quota of 2 runs"):
            await small.append(KIND, b"")
        with pytest.raises(LocalError, match="quota"):
            await peer.append_many(KIND, [bytes(MIB // 32)] * 160)
        await receive(peer, 4)
        usages = [usage for usage in host_of(peer).node.quotas.all() if usage.lane is APPLICATION_LANE]
        assert [usage.quota for usage in usages] == [Quota(7, 5 * MIB), Quota(2, 5 * MIB)]


@pytest.mark.parametrize(
    "quota", [{"quota_runs": 0}, {"quota_runs": True}, {"quota_bytes": 1e9}, {"quota_bytes": 9}, {"quota_bytes": 2**64}]
)
def test_invalid_quota_creates_nothing(authority, tmp_path, quota):
    for call in (Authority.create, authority.enrol):
        with pytest.raises((TypeError, ValueError), match=next(iter(quota))):
            call(tmp_path / "new", "new", **quota)
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize("authority", ["released"], indirect=True)
def test_released_mesh_has_a_fixed_quota(authority, tmp_path):
    with pytest.raises(LocalError, match="fixed"):
        authority.enrol(tmp_path / "new", "new", quota_runs=600)


def test_release_that_ignores_the_quota_can_neither_join_nor_enrol(authority, tmp_path):
    registry, member = open_authority(tmp_path / "authority"), load_identity(tmp_path / "a").certificate
    old_view = replace(registry.root, quota=None)
    with pytest.raises(BadBinding, match="version 2"):
        parse_device_certificate(member.der, old_view)
    keys = {"link_key": member.link_key, "log_key": member.log_key}
    issued = issue_device(registry.key, old_view, name="old", roles=member.roles, serial=1, **keys)
    with pytest.raises(BadBinding, match="older release"):
        parse_device_certificate(issued.der, registry.root)


def test_genesis_in_a_new_mesh_is_small(authority, tmp_path):
    identity, heads = load_identity(tmp_path / "a"), [KnownHead(bytes(16), 1, bytes(32))] * 17
    body = encode_genesis(identity.certificate.der, bytes(16), APPLICATION_LANE, heads)
    entry = sign_entry(
        lambda _: bytes(64), log_id=b"", seq=0, prev=NO_PREV, time_ms=0, kind=int(Kind.GENESIS), body=body
    )
    with pytest.raises(BadGenesis, match="at most 16"):
        parse_genesis(entry, identity.root)


@pytest.mark.full
async def test_revocation_keeps_more_logs_than_it_can_list(authority, start, tmp_path):
    count = limits.REVOCATION_CUT_LOGS_MAX + 20
    runs, cursor = list(sign_runs(tmp_path / "a", count + 1)), Cursor()
    async with start("b") as b:
        deliver(b, runs[:count])
        await entries(b, cursor)
        await authority.revoke("a", b)
        deliver(b, runs[count:])
        assert not [event async for event in b.read(cursor) if isinstance(event, Entry | Retraction)]
    async with start("b") as b:
        assert await numbers(b) == list(range(count))
        assert await authority.accept_entries("a", b) == 1
        assert await numbers(b) == list(range(count + 1))


@pytest.mark.usefixtures("short_statements")
async def test_lost_log_is_not_kept_and_does_not_hide_earlier_ones(authority, start, tmp_path):
    runs = list(sign_runs(tmp_path / "a", 20))
    async with start("b") as b:
        deliver(b, runs[:9] + runs[10:])
        await authority.revoke("a", b)
        deliver(b, runs[9:10])
        assert await numbers(b) == [*range(9), *range(10, 20)]


@pytest.mark.usefixtures("short_statements")
async def test_node_delivers_earlier_logs_when_the_missing_link_arrives(authority, start, tmp_path):
    runs, cursor = list(sign_runs(tmp_path / "a", 20)), Cursor()
    async with start("b") as b, start("c") as c:
        deliver(b, runs)
        await authority.revoke("a", b)
        await copy_revocation(tmp_path, c)
        deliver(c, runs[:10] + runs[11:19])
        assert await numbers(c, cursor) == [*range(7), *range(11, 19)]
        deliver(c, runs[10:11])
        assert await numbers(c, cursor) == [7, 8, 9, 10]


@pytest.mark.usefixtures("short_statements")
async def test_chain_is_admitted_after_a_thief_has_filled_the_quota(authority, start, tmp_path):
    authority.enrol(tmp_path / "d", "d", quota_runs=20)
    runs = list(sign_runs(tmp_path / "d", 20))
    async with start("b") as b, start("c") as c:
        deliver(b, runs)
        await authority.revoke("d", b)
        deliver(c, sign_runs(tmp_path / "d", 21, time_ms=1))
        await copy_revocation(tmp_path, c)
        deliver(c, runs)
        for run in reversed(runs):
            assert host_of(c).node.would_store(run.run.log_id, Position(1, run.run.tip_id))
            deliver(c, [run])
        assert await entries(c) == await entries(b)


@pytest.mark.usefixtures("short_statements")
async def test_keep_is_exact_or_refused(authority, start, tmp_path):
    async with start("b") as b, start("c") as c:
        deliver(b, sign_runs(tmp_path / "a", 20))
        written = await entries(b)
        for node, keep, reason in ((b, written[::2], "too many gaps"), (c, written, "lacks 20")):
            with pytest.raises(LocalError, match=reason):
                await authority.revoke("a", node, keep=keep)
        assert [event async for event in b.read()] == written
        for keep in (written[2:8] + written[11:18], written[:1], written):
            await authority.revoke("a", b, keep=keep)
            assert await entries(b) == keep


@pytest.mark.usefixtures("short_statements")
async def test_fresh_peer_gets_the_revocation_and_then_the_kept_runs_in_order(authority, start, tmp_path):
    async with start("b") as b:
        deliver(b, sign_runs(tmp_path / "a", 30))
        keep = (await entries(b))[5:25]
        await authority.revoke("a", b, keep=keep)
        async with start("c", b) as c:
            first, *rest = await receive(c, 21)
    assert isinstance(first, Revocation) and rest == keep


@pytest.mark.usefixtures("short_statements")
async def test_forwarder_does_not_retract_kept_runs_while_the_chain_arrives(authority, start, tmp_path):
    runs, sent = list(sign_runs(tmp_path / "a", 21)), []

    async def send(events):
        if not sent:
            deliver(c, runs[10:])
        sent.extend(events)
        if Retraction("a", runs[20].run.log_id, 1) in sent:
            scope.cancel()

    async with start("b") as b, start("c") as c:
        deliver(b, runs[:20])
        await authority.revoke("a", b)
        await copy_revocation(tmp_path, c)
        deliver(c, runs[:10])
        with trio.fail_after(DEADLINE_S), trio.CancelScope() as scope:
            await c.forward("server", send)
    assert sum(isinstance(event, Retraction) and event.from_seq == 1 for event in sent) == 1


def test_chained_cutoff_is_exact_for_any_history_and_arrival_order(authority, tmp_path, monkeypatch):
    """Geneses list lost logs, earlier heads and other branches, as they do after restores and thefts."""
    monkeypatch.setattr("mesh.core.revocation.REVOCATION_CUT_LOGS_MAX", 20)
    author = load_identity(tmp_path / "a").certificate
    positions = [(2, b"head")] * 20 + [(1, b"earlier"), (2, b"other branch"), (3, b"later")]
    for rng in map(random.Random, range(30)):
        logs = {}
        for number in range(30):
            earlier = [*logs][-1:] + rng.sample([*logs], int(number % 4 == 3))
            heads = tuple(KnownHead(log_id, *rng.choice(positions)) for log_id in earlier)
            logs[bytes([number])] = Genesis(author, bytes([number]), APPLICATION_LANE, heads, b"")
        cutoff = {log_id: Position(*rng.choice(positions)) for log_id in rng.sample([*logs], 27)}
        statement = RevocationStatement(author.serial, 1, compress_cutoff(cutoff, logs), b"", is_chained=True)
        assert len(statement.cut) <= 20
        revocations = Revocations([statement])
        for arrived in rng.sample([*logs], len(logs)):
            revocations.link(arrived, logs[arrived])
            kept = {log_id: cut for log_id in logs for cut in revocations.cuts(author.serial, log_id) if cut}
            assert kept.items() <= cutoff.items()
        assert kept == cutoff


@pytest.mark.soak
async def test_member_survives_10000_runs(authority, start, tmp_path):
    """Each opening writes 500 logs: opening the node for every log would take hours."""
    written = []
    for _ in range(20):
        async with start("a") as a:
            for _ in range(500):
                written.append(await a.append(KIND, b"21.5"))
                await host_of(a).with_pen(lambda writer: writer.finish(APPLICATION_LANE))
    assert len({entry.log_id for entry in written}) == len(written)
    assert sum(path.stat().st_size for path in (tmp_path / "a").rglob("*")) < 5000 * len(written)
    async with start("a") as a, start("b", a) as b:
        await receive(b, len(written))
        await authority.revoke("a", b)
        assert await entries(b) == written
