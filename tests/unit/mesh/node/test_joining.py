"""Members join with a code or through a folder, and keep their private keys."""

import asyncio
import shutil
import socket
from contextlib import contextmanager
from copy import replace
from unittest.mock import patch

import pytest
import trio

from mesh.core.join_code import parse_code
from mesh.errors import LocalError, PeerError, StorageError
from mesh.node import Authority, accept_approval, approvals, join, joining, open_node, request_join
from mesh.node.directories import mark_directory
from mesh.node.keyring import MemberKeyring
from mesh.node.member import host_of
from mesh.shell.identity.authority import create_authority
from mesh.shell.identity.keys import load_identity, load_private_key
from mesh.shell.join.stream import JoinStream
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST, run_script, save_programs


@pytest.fixture
def authority(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("mesh.core.join_code._SCRYPT_COST", 2)
    monkeypatch.setattr("mesh.limits.JOIN_WRONG_CODE_PAUSE_S", 0)
    authority = Authority.create("authority", "Test")
    authority.enrol("valley", "valley")
    return authority


def invite(authority, name="hut", **options):
    return authority.invite(name, **{"host": HOST, "discover": False, "expires_s": DEADLINE_S, **options})


async def use(invitation, directory="hut", code=None):
    return await join(directory, code or invitation.code, address=(HOST, invitation.port))


async def revoke(authority, name):
    async with open_node("valley", host=HOST) as valley:
        await authority.revoke(name, valley)


async def assert_hut_is_member():
    """The hut writes first, so it must have the current keys from its approval alone."""
    async with open_node("hut", host=HOST) as hut, open_node("valley", host=HOST) as valley:
        entry = await hut.append(1000, b"arrived")
        await hut.exchange("stick")
        await valley.exchange("stick")
        assert entry in [event async for event in valley.read()]


@contextmanager
def interrupted_installation():
    with patch.object(approvals, "install_certificate", side_effect=StorageError), pytest.raises(StorageError):
        yield


@pytest.mark.parametrize("run", [trio.run, lambda main: asyncio.run(main())], ids=["trio", "asyncio"])
def test_code_works_once_and_ends_with_its_invitation(authority, run):
    async def main():
        with pytest.raises(KeyError):
            async with invite(authority) as withdrawn:
                raise KeyError
        with pytest.raises(TimeoutError, match="expired unused"):
            async with invite(authority, expires_s=0) as expired:
                pass
        async with invite(authority) as used:
            assert await use(used) == "hut"
        assert await use(used) == "hut"
        for invitation in (withdrawn, expired, used):
            with pytest.raises(LocalError, match="expired or been used"):
                await use(invitation, "other")
        await assert_hut_is_member()

    run(main)


def test_asyncio_cancellation_ends_both_sides(authority):
    async def main():
        with pytest.raises(TimeoutError, match=r"^$"):
            async with asyncio.timeout(None) as timeout, invite(authority) as invitation:
                timeout.reschedule(0)
        with pytest.raises(LocalError, match="found no invitation"):
            await use(invitation)
        with socket.create_server((HOST, 0)) as silent:
            silent.setblocking(False)
            task = asyncio.create_task(join("hut", invitation.code, address=silent.getsockname()))
            connection, _ = await asyncio.get_running_loop().sock_accept(silent)
            task.cancel()
            with connection, pytest.raises(asyncio.CancelledError):
                await task

    asyncio.run(main())


@pytest.mark.full
async def test_discovery_finds_each_of_two_invitations(authority, tmp_path):
    async with invite(authority, discover=True) as hut, invite(authority, "summit", discover=True) as summit:
        with pytest.raises(LocalError, match="does not exist yet"):  # Not in an exception group.
            await join(tmp_path, hut.code, interface=HOST)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lambda: join("hut", hut.code, interface=HOST))
            nursery.start_soon(lambda: join("summit", summit.code, interface=HOST))
    assert load_identity(tmp_path / "summit").certificate.name == "summit"


async def test_mistakes_leave_the_code_valid(authority):
    request_join("summit", "summit", "stick")
    async with invite(authority) as invitation:
        code = parse_code(invitation.code)
        with pytest.raises(LocalError, match="25 characters"):
            await use(invitation, code=invitation.code[1:])
        with pytest.raises(PeerError, match="the code is wrong"):
            await use(invitation, code=str(replace(code, secret=bytes(7))))
        with pytest.raises(LocalError, match="found no invitation"):
            await use(invitation, code=str(replace(code, pin=bytes(8))))
        with pytest.raises(LocalError, match="already enrolled"):
            await use(invitation, "valley")
        with pytest.raises(LocalError, match="has begun to join as 'summit'"):
            await use(invitation, "summit")
        with patch.object(joining, "_prepare_request"), pytest.raises(PeerError, match="is for 'hut'"):
            await use(invitation, "summit")
        with pytest.raises(LocalError, match="cannot listen"):
            async with invite(authority, "summit", port=invitation.port):
                pass
        await use(invitation, code=invitation.code.lower().replace("-", " "))


async def test_interrupted_join_resumes_only_with_the_approved_keys(authority):
    async with invite(authority) as invitation:
        with interrupted_installation():
            await use(invitation)
        with pytest.raises(PeerError, match="already used"):
            await use(invitation, "other")
        await use(invitation)
    await assert_hut_is_member()


async def test_name_can_be_invited_again_until_its_member_confirms(authority):
    with trio.CancelScope() as program:
        async with invite(authority) as invitation:
            with interrupted_installation():
                await use(invitation)
            program.cancel()
    async with invite(Authority("authority")) as invitation:
        with pytest.raises(PeerError, match="already enrolled"):
            await use(invitation, "other")
        await use(invitation)
    with pytest.raises(LocalError, match="'hut' is already enrolled"):
        async with invite(authority, "HUT"):
            pass


async def test_no_private_key_or_secret_is_transferred_after_a_rotation(authority, tmp_path):
    authority.enrol("lost", "lost")
    await revoke(authority, "lost")
    with patch.object(JoinStream, "send", autospec=True, side_effect=JoinStream.send) as send:
        async with invite(authority) as invitation:
            await use(invitation)
    authority.approve("stick", request_join("summit", "summit", "stick"))
    transferred = [call.args[1] for call in send.call_args_list]
    transferred += [path.read_bytes() for path in tmp_path.glob("stick/*")]
    async with open_node("hut", host=HOST) as hut:
        secrets = list(MemberKeyring(host_of(hut))._secrets().values())
        assert len(host_of(hut).node.revocations.serials()) == 1
    for path in tmp_path.glob("*/*.key"):
        secrets += [load_private_key(path).private_bytes_raw(), path.read_bytes().splitlines()[1]]
    assert (len(transferred), len(secrets)) == (5 + 2, 2 + 9 * 2)
    assert not [secret for secret in secrets if secret in b"".join(transferred)]
    await assert_hut_is_member()


@pytest.mark.parametrize("is_chained", [True, False])
async def test_each_step_through_a_folder_can_be_repeated(tmp_path, monkeypatch, is_chained):
    monkeypatch.chdir(tmp_path)
    if is_chained:
        Authority.create("authority", "Test")
    else:
        mark_directory(create_authority(tmp_path / "authority", "Test").directory, "authority")
    authority = Authority("authority")
    authority.enrol("valley", "valley")
    fingerprint = request_join("hut", "hut", "stick")
    assert request_join("hut", "hut", "stick") == fingerprint
    assert authority.approve("stick", fingerprint) == "hut"
    with interrupted_installation():
        accept_approval("hut", "stick", authority.fingerprint)
    for _ in range(2):
        authority.approve("stick", fingerprint.upper().replace(" ", "-"))
        accept_approval("hut", "stick", authority.fingerprint)
    assert len(list(tmp_path.glob("authority/issued/*"))) == 2
    await assert_hut_is_member()


async def test_member_gets_a_key_that_was_rotated_while_its_approval_travelled(authority):
    authority.enrol("lost", "lost")
    authority.approve("stick", request_join("hut", "hut", "stick"))
    await revoke(authority, "lost")
    accept_approval("hut", "stick", authority.fingerprint)
    async with open_node("hut", host=HOST) as hut, open_node("valley", host=HOST) as valley:
        entry = await valley.append(1000, b"after")
        await valley.exchange("stick")
        await hut.exchange("stick")
        assert entry in [event async for event in hut.read()]


async def test_revoked_member_is_not_approved_again(authority):
    fingerprint = request_join("hut", "hut", "stick")
    authority.approve("stick", fingerprint)
    await revoke(authority, "hut")
    with pytest.raises(LocalError, match="was revoked"):
        authority.approve("stick", fingerprint)


def test_wrong_requests_are_refused(authority, tmp_path):
    fingerprint = request_join("hut", "hut", "stick")
    (request,) = tmp_path.glob("stick/*")
    with pytest.raises(LocalError, match="has no request"):
        authority.approve("stick", "hut")
    with pytest.raises(LocalError, match="already enrolled"):
        authority.approve("stick", request_join("twin", "Valley", "stick"))
    with pytest.raises(LocalError, match="already enrolled"):
        request_join("valley", "valley", "stick")
    request_join("other", "hut", "stick")
    shutil.copy("other/request.cbor", request)
    with pytest.raises(PeerError, match="was replaced"):
        authority.approve("stick", fingerprint)
    request.write_bytes(b"")
    with pytest.raises(PeerError, match="is damaged"):
        authority.approve("stick", fingerprint)


def test_wrong_approvals_are_refused(authority, tmp_path):
    fingerprint = request_join("hut", "hut", "stick")
    authority.approve("stick", request_join("summit", "summit", "stick"))
    with pytest.raises(LocalError, match="the approval of 'hut' cannot be read"):
        accept_approval("hut", "stick", authority.fingerprint)
    next(tmp_path.glob("stick/*.approval")).rename(approvals.transfer_path("stick", fingerprint, ".approval"))
    with pytest.raises(PeerError, match="is for 'summit'"):
        accept_approval("hut", "stick", authority.fingerprint)
    foreign = Authority.create("foreign", "Test")
    foreign.approve("stick", fingerprint)
    with pytest.raises(PeerError, match="is not from the authority"):
        accept_approval("hut", "stick", authority.fingerprint)
    accept_approval("hut", "stick", foreign.fingerprint)
    authority.approve("stick", fingerprint)
    with pytest.raises(LocalError, match="already enrolled"):
        accept_approval("hut", "stick", authority.fingerprint)


@pytest.mark.full
def test_damage_anywhere_in_an_approval_is_refused(authority, tmp_path):
    authority.approve("stick", request_join("hut", "hut", "stick"))
    (path,) = tmp_path.glob("stick/*.approval")
    intact = path.read_bytes()
    for offset in range(len(intact)):
        damaged = bytearray(intact)
        damaged[offset] ^= 1
        path.write_bytes(damaged)
        with pytest.raises(PeerError, match="approved again"):
            accept_approval("hut", "stick", authority.fingerprint)


@pytest.mark.full
def test_programs_of_the_manual(authority, tmp_path):
    save_programs("docs/library/joining.md", tmp_path)
    for name, call, keyword in (("invite.py", "invite(sys.argv[1]", "host"), ("join.py", "sys.argv[1]", "interface")):
        text = (tmp_path / name).read_text()
        assert text.count(call) == 1
        (tmp_path / name).write_text(text.replace(call, f"{call}, {keyword}={HOST!r}"))
    with run_script(tmp_path, "-u", "invite.py", "hut") as inviter:
        code = inviter.process.stdout.readline().split()[-1]
        with run_script(tmp_path, "join.py", code) as member:
            member.expect("Joined as hut")
        inviter.expect("Joined")
