"""`Node.status`, with real stores and TLS on loopback."""

import asyncio
import json
import shutil
import socket
import sys
from dataclasses import asdict

import pytest
import trio

from mesh.node import Authority, last_errors, open_node
from mesh.node.member import host_of
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST
from tests.support.payment_words import PAYMENT_WORDS

KIND = 1000


@pytest.fixture
def authority(tmp_path, caplog):
    authority = Authority.create(tmp_path / "authority", "Test")
    for name in "abc":
        authority.enrol(tmp_path / name, name)
    caplog.set_level("INFO", "mesh.node")
    yield authority
    assert [line for record in caplog.get_records("call") if PAYMENT_WORDS.search(line := record.getMessage())] == []


@pytest.fixture
def start(authority, tmp_path):
    return lambda name, *ports, **options: open_node(
        tmp_path / name, host=HOST, peers=[(HOST, port) for port in ports], **options
    )


@pytest.fixture
def port():
    """A port that refuses connections, and that only a node which asks for it can take."""
    if sys.platform != "linux":
        pytest.skip("only Linux lets a listener take a port that another socket has reserved")
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind((HOST, 0))
        yield reserved.getsockname()[1]


def sync_states(status):
    return [(peer.name, peer.in_sync) for peer in status.peers]


async def until(node, condition):
    with trio.move_on_after(DEADLINE_S):
        while not condition(status := node.status()):  # noqa: ASYNC110
            await trio.sleep(0.01)
    assert condition(status), status
    assert not PAYMENT_WORDS.search(str(status.errors))
    return status


async def until_error(node, source, text):
    return await until(node, lambda status: text in status.errors.get(source, ""))


def test_status_under_asyncio_counts_entries_and_quota_across_runs(start):
    async def run():
        async with start("a") as a:
            await a.append_many(KIND, [bytes(1000)] * 2)
            status = a.status()
        with pytest.raises(trio.ClosedResourceError):
            a.status()
        return status

    first, second = asyncio.run(run()), asyncio.run(run())
    assert (first.unconfirmed, first.runs_used, second.unconfirmed, second.runs_used) == (2, 1, 4, 2)
    assert 4000 < second.bytes_used == 2 * first.bytes_used < 5000 < second.bytes_allowed
    assert json.loads(json.dumps(asdict(second))).items() >= {"peers": [], "errors": {}, "revoked": False}.items()


@pytest.mark.full
@pytest.mark.parametrize("loss", ["revocation", "disk", "cache"])
async def test_confirmations_survive_restarts_until_they_are_in_doubt(start, authority, tmp_path, monkeypatch, loss):
    async with start("a") as a:
        await a.append_many(KIND, [b"1", b"2"])
        async with start("b", a.port):
            await until(a, lambda status: (status.unconfirmed, sync_states(status)) == (0, [("b", True)]))
        await until(a, lambda status: not status.peers)
        await a.append(KIND, b"3")
        assert a.status().unconfirmed == 1
    for _ in range(2):
        async with start("a") as a:
            assert a.status().unconfirmed == 1
    if loss == "cache":
        (tmp_path / "a/confirmed.json").write_text("[1")
    async with start("a") as a:
        if loss == "revocation":
            await authority.revoke("b", a)
        elif loss == "disk":
            for path in (tmp_path / "b").glob("replica.db*"):
                path.unlink()
            monkeypatch.setattr(type(host_of(a).links), "serve", lambda *_: None)
            async with start("b", a.port):
                await until(a, lambda status: sync_states(status) == [("b", False)])
        assert a.status().unconfirmed == 3


async def test_unreachable_peer_is_an_error_until_it_connects_by_any_route(start, port):
    async with start("a", port) as a:
        for returned in (start("b", port=port), start("b", a.port)):
            await until_error(a, f"peer {HOST}:{port}", "connection refused")
            async with returned:
                assert f"peer {HOST}:{port}" not in (await until(a, lambda status: status.peers)).errors


async def test_member_of_another_mesh_is_an_error_at_both_ends(start, tmp_path):
    Authority.create(tmp_path / "other", "Other").enrol(tmp_path / "stranger", "stranger")
    async with start("stranger") as stranger, start("a", stranger.port) as a:
        await until_error(a, f"peer {HOST}:{stranger.port}", "another mesh")
        await until_error(stranger, "peer unknown", "refused")


async def test_revoked_member_learns_of_it_and_remembers(start, authority):
    async with start("a") as a:
        await authority.revoke("b", a)
        async with start("b", a.port) as b:
            status = await until_error(b, f"peer {HOST}:{a.port}", "b was revoked")
            assert status.revoked and not status.peers and not a.status().revoked
    async with start("b") as b:
        assert b.status().revoked


async def test_copied_directory_is_an_error_at_both_copies(start, tmp_path):
    shutil.copytree(tmp_path / "a", tmp_path / "copy")
    async with start("a") as a, start("copy", a.port) as copy:
        for node in (a, copy):
            await until_error(node, "duplicate", "probably copied")


async def test_nearly_full_quota_is_an_error_until_the_member_is_revoked(start, authority, monkeypatch):
    monkeypatch.setattr("mesh.limits.QUOTA_MONEY_BYTES_MAX", 20_000)
    async with start("a") as a:
        async with start("b", a.port) as b:
            await b.append(KIND, bytes(16_000))
            assert (await until_error(b, "quota b", "80%")).bytes_allowed == 20_000
            await until_error(a, "quota b", "80%")
        await authority.revoke("b", a)
        assert "quota b" not in a.status().errors


async def test_flood_of_errors_is_bounded_and_expires_without_displacing_a_lasting_one(mock_clock):
    errors = last_errors.LastErrors()
    errors.report("forward", "x" * 10_000)
    for number in range(2 * last_errors.SOURCES_MAX):
        errors.report(f"peer {number}", "refused", expires=True)
    assert len(errors.by_source) == last_errors.SOURCES_MAX
    mock_clock.jump(last_errors.EXPIRY_S)
    assert errors.by_source == {"forward": "x" * last_errors.TEXT_CHARS_MAX}
