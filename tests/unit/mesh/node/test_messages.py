"""The library never speaks of payments, and the payment programs keep their advice. See also `test_status.py`."""

import ast
import os
import shutil
import socket
from string import Formatter

import pytest

from mesh.advice import Advice, use_advice
from mesh.commands.advice import PAYMENT_ADVICE
from mesh.errors import TapmeshError
from mesh.node import Authority, accept_approval, open_node, request_join
from mesh.replication.close_reasons import Cause
from mesh.shell.system.lock import lock_directory
from tests.support.library import HOST
from tests.support.paths import TREE
from tests.support.payment_words import PAYMENT_WORDS

UNREACHABLE = {
    "mesh.shell.identity.pkcs11": "a member's keys are files",
}


def runtime_nodes(node):
    """Walk a syntax tree without its docstrings and `TYPE_CHECKING` blocks."""
    match node:
        case ast.Expr(value=ast.Constant()) | ast.If(test=ast.Name(id="TYPE_CHECKING")):
            return
    yield node
    for child in ast.iter_child_nodes(node):
        yield from runtime_nodes(child)


def library_literals():
    """Yield the string literals of every module that the library can import, also on demand."""
    pending, seen = ["mesh.node"], set(UNREACHABLE)
    while pending:
        module = pending.pop()
        base = TREE.joinpath(*module.split("."))
        path = base / "__init__.py" if base.is_dir() else base.with_suffix(".py")
        if module in seen or not path.exists():
            continue
        seen.add(module)
        for node in runtime_nodes(ast.parse(path.read_text("utf-8"))):
            match node:
                case ast.Import(names=names):
                    pending += [alias.name for alias in names]
                case ast.ImportFrom(module=parent, names=names):
                    pending += [parent, *(f"{parent}.{alias.name}" for alias in names)]
                case ast.Constant(value=str(text)):
                    yield module, text


@pytest.mark.full
def test_no_literal_that_the_library_can_load_mentions_payments():
    # A single word is a key or a role in a stored format.
    found = {(module, text) for module, text in library_literals() if " " in text and PAYMENT_WORDS.search(text)}
    assert found == {("mesh.replication.close_reasons", Cause.REVOKED.text)}  # Peers compare it; it is never shown.


def test_payment_programs_have_their_own_advice_for_every_situation():
    assert PAYMENT_ADVICE.keys() == set(Advice)
    templates = {key: wording for key, wording in PAYMENT_ADVICE.items() if isinstance(wording, str)}
    with_values = {key for key, text in templates.items() if any(part[1] for part in Formatter().parse(text))}
    assert with_values == {Advice.OWN_STORE_DAMAGED, Advice.REPLICA_DAMAGED, Advice.PERMISSIONS}


@pytest.fixture
async def member(tmp_path):
    Authority.create(tmp_path / "authority", "Test").enrol(tmp_path / "a", "a")
    async with open_node(tmp_path / "a", host=HOST) as node:
        await node.append(1000, b"kept")
    return tmp_path / "a"


async def failure(directory, **options):
    with pytest.raises(TapmeshError) as raised:
        async with open_node(directory, host=HOST, **options):
            pass
    return str(raised.value).replace(str(directory), "DIR")


NEEDS_MODES = pytest.mark.skipif(os.name == "nt", reason="Windows has no modes")


def overwrite(path):
    path.write_bytes(b"lightning" * 500)


@pytest.mark.parametrize(
    ("file", "damage", "cause", "remedy"),
    [
        ("own.db", overwrite, "never replaced", "'tapmesh log ls --dir DIR'"),
        ("own.db", os.unlink, "missing or empty", "delete own.db.made"),
        ("replica.db", overwrite, "none of this device's own", "'tapmesh device set-aside --dir DIR'"),
        pytest.param("log.key", lambda path: path.chmod(0o644), "has mode 0644", "chmod 600", marks=NEEDS_MODES),
        ("device.pem", os.unlink, "no enrolled device", "'tapmesh device request'"),
        ("root.pem", overwrite, "not a valid certificate", "root certificate"),
    ],
)
async def test_damaged_directory_is_explained_to_each_audience(member, file, damage, cause, remedy):
    damage(member / file)
    with use_advice(PAYMENT_ADVICE):
        assert remedy in await failure(member)
    text = await failure(member)
    assert cause in text and not PAYMENT_WORDS.search(text)


async def test_advice_for_a_damaged_replica_works(member):
    overwrite(member / "replica.db")
    assert "Move it and its -wal and -shm files elsewhere" in await failure(member)
    for path in member.glob("replica.db*"):
        path.rename(member.parent / path.name)
    async with open_node(member, host=HOST) as node:
        assert [entry.body async for entry in node.read()] == [b"kept"]


async def test_busy_port_and_directory_are_explained_neutrally(member):
    with socket.create_server((HOST, 0)) as taken:
        texts = [await failure(member, port=taken.getsockname()[1])]
    with lock_directory(member):
        texts.append(await failure(member))
    assert all("is in use" in text and not PAYMENT_WORDS.search(text) for text in texts)


async def test_authority_errors_are_neutral(member, monkeypatch):
    directory = member.parent / "authority"
    monkeypatch.setattr(Authority, "_find", lambda *_: None)  # Another process takes the name after the first check.
    with pytest.raises(TapmeshError, match=r"already enrolled; choose another name$"):
        Authority(directory).enrol(member.parent / "again", "a")
    (directory / "root.key").unlink()
    with pytest.raises(TapmeshError, match=r"has no root key\. Restore the directory from a backup$"):
        Authority(directory)


@pytest.mark.parametrize(
    ("file", "source"),
    [("log.key", "link.key"), ("link.key", "log.key"), ("root.pem", "device.pem"), ("device.pem", "root.pem")],
)
async def test_wrong_key_or_certificate_is_named_with_a_remedy(member, file, source):
    shutil.copy(member / source, member / file)
    text = await failure(member)
    assert all(part in text for part in (file, "damaged", "Restore"))


async def test_damaged_grant_is_named_with_a_remedy_that_works(member):
    (grant,) = member.glob("*.grant")
    overwrite(grant)
    async with open_node(member, host=HOST) as node:
        with pytest.raises(TapmeshError, match="lacks the current encryption key"):
            await node.exchange(member.parent / "stick")
        assert "share_keys" in node.status().errors[f"file {grant}"]
        await Authority(member.parent / "authority").share_keys(node)
    grant.unlink()
    async with open_node(member, host=HOST) as node:
        assert (await node.exchange(member.parent / "stick")).exported == 1
        assert node.status().errors == {}


def test_own_fingerprint_is_not_blamed_on_the_approval(tmp_path):
    fingerprint = request_join(tmp_path / "a", "a", tmp_path)
    Authority.create(tmp_path / "authority", "Test").approve(tmp_path, fingerprint)
    with pytest.raises(TapmeshError, match="own fingerprint"):
        accept_approval(tmp_path / "a", tmp_path, fingerprint)
