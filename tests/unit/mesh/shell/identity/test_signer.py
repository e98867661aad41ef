"""No caller, thread, copy or child process can make a key sign two entries with one seq."""

import ast
import copy
import pickle
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from nacl.signing import VerifyKey

from mesh.core import signing
from mesh.core.entry import (
    ENTRY_VERSION,
    LOG_ID_BYTES,
    NO_PREV,
    SIGNATURE_BYTES,
    SIGNATURE_DOMAIN,
    BadField,
    decode_entry,
    encode_payload,
    entry_id,
    verify_signature,
)
from mesh.core.kinds import Kind
from mesh.errors import LocalError
from mesh.limits import ENTRY_BODY_BYTES_MAX, LOGS_PER_SIGNER_MAX
from mesh.shell.identity.keys import FileKey
from mesh.shell.identity.signers import KeyFailed, LogSigner
from tests.support.wording import Effect

TREE = Path(__file__).resolve().parents[5]
SALE, GENESIS = int(Kind.TAP), int(Kind.GENESIS)


class TokenGone(LocalError):
    """The key is no longer usable."""


class WatchedKey:
    """A real key that records every message, and can fail after signing it."""

    def __init__(self):
        self._key = FileKey(bytes(32))
        self.public_key = self._key.public_key
        self.signed: list[bytes] = []
        self.fails = False
        self.answer: bytes | None = None

    def sign(self, message):
        self.signed.append(message)
        if self.fails:
            raise TokenGone("gone")
        return self._key.sign(message) if self.answer is None else self.answer

    @property
    def entries_at(self):
        """The signature count per (log id, seq). Genesis entries have no log id and are omitted."""
        counts: Counter[tuple[bytes, int]] = Counter()
        for message in self.signed:
            if message.startswith(SIGNATURE_DOMAIN):
                entry = decode_entry(message[len(SIGNATURE_DOMAIN) :] + bytes(SIGNATURE_BYTES))
                if entry.seq:
                    counts[entry.log_id, entry.seq] += 1
        return counts


class Caller:
    """A signer's client, which collects the signed entries by log."""

    def __init__(self, signer):
        self.signer = signer
        self.logs: dict[bytes, list[bytes]] = {}
        self.starts = 0

    def open(self, nonce=b""):
        entry = self.signer.sign_entry(log_id=b"", seq=0, prev=NO_PREV, time_ms=0, kind=GENESIS, body=nonce)
        log_id = entry_id(entry)[:LOG_ID_BYTES]
        self.logs[log_id] = [entry]
        return log_id

    def append(self, log_id, body=b""):
        log = self.logs[log_id]
        entry = self.ask(log_id, len(log), entry_id(log[-1]), body)
        log.append(entry)
        return entry

    def ask(self, log_id, seq, prev, body=b"", kind=SALE):
        return self.signer.sign_entry(log_id=log_id, seq=seq, prev=prev, time_ms=1, kind=kind, body=body)


@pytest.fixture
def key():
    return WatchedKey()


@pytest.fixture
def caller(key):
    return Caller(LogSigner(key))


@pytest.mark.proves("S1.11", "S1.21")
def test_entries_of_a_log_are_signed_one_after_the_other(caller, key):
    log_id = caller.open()
    entries = [caller.append(log_id, bytes([number])) for number in range(3)]
    for seq, entry in enumerate(entries, 1):
        verify_signature(entry, key.public_key)
        assert (decode_entry(entry).log_id, decode_entry(entry).seq) == (log_id, seq)
    assert caller.signer.next_seq(log_id) == 4


def test_each_log_has_its_own_seq(caller):
    money, control = caller.open(b"money"), caller.open(b"control")
    for log_id in (money, money, control):
        caller.append(log_id)
    assert (caller.signer.next_seq(money), caller.signer.next_seq(control)) == (3, 2)


# -- Refusals ----------------------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.3", "B2")
@pytest.mark.parametrize("seq", [1, 2, 3])
def test_seq_that_was_signed_is_never_signed_again(caller, key, seq):
    log_id = caller.open()
    for _ in range(3):
        caller.append(log_id)
    prev = entry_id(caller.logs[log_id][seq - 1])
    before = len(key.signed)
    with pytest.raises(
        signing.SeqAlreadySigned, match=rf"untrusted.*{Effect.NOTHING_SIGNED}.*Restart the program"
    ) as refused:
        caller.ask(log_id, seq, prev, b"another sale")
    assert len(key.signed) == before and f"seq {seq} " in str(refused.value)
    caller.append(log_id)


@pytest.mark.parametrize(
    ("signed", "seq", "body", "kind", "error", "message"),
    [
        (1, 1, b"a sale", SALE, signing.SeqAlreadySigned, None),
        (0, 2, b"", SALE, signing.SeqSkipped, None),
        (1, 2, b"", SALE, signing.NotTheLastEntry, "all later entries would be invalid"),
        (0, 1, b"", GENESIS, signing.NoGenesis, None),
        (0, 1, bytes(ENTRY_BODY_BYTES_MAX + 1), SALE, BadField, None),
    ],
    ids=["identical entry", "skipped seq", "stale parent", "second genesis", "oversized body"],
)
def test_refused_entry_consumes_no_seq(caller, *, signed, seq, body, kind, error, message):
    log_id = caller.open()
    for _ in range(signed):
        caller.append(log_id, b"a sale")
    with pytest.raises(error, match=message):
        caller.ask(log_id, seq, entry_id(caller.logs[log_id][0]), body, kind)
    assert decode_entry(caller.append(log_id)).seq == signed + 1


@pytest.mark.proves("S1.3")
def test_log_of_an_earlier_start_is_never_continued(caller, key):
    """A restored backup, a second process or a copied directory has the key but not the signer's state."""
    log_id = caller.open()
    caller.append(log_id)
    restarted = Caller(LogSigner(key))
    assert restarted.signer.next_seq(log_id) is None
    with pytest.raises(signing.NotOurLog, match="did not open"):
        restarted.ask(log_id, 2, entry_id(caller.logs[log_id][1]))
    restarted.append(restarted.open(b"a new log"))


@pytest.mark.parametrize(
    "deviation", [{"kind": SALE}, {"prev": b"\x01" * 32}, {"log_id": bytes(16)}], ids=["kind", "prev", "log id"]
)
def test_entry_0_must_be_a_genesis(caller, key, deviation):
    fields = {"log_id": b"", "seq": 0, "prev": NO_PREV, "time_ms": 0, "kind": GENESIS, "body": b"", **deviation}
    with pytest.raises((signing.NoGenesis, BadField)):
        caller.signer.sign_entry(**fields)
    assert key.signed == []


def test_number_of_open_logs_is_limited(caller):
    for number in range(LOGS_PER_SIGNER_MAX):
        caller.open(number.to_bytes(2, "big"))
    with pytest.raises(signing.TooManyOpenLogs):
        caller.open(b"one more")


# -- Key failures ------------------------------------------------------------------------------------------------------


def test_failed_signing_closes_the_log(caller, key):
    log_id = caller.open()
    key.fails = True
    with pytest.raises(TokenGone):
        caller.append(log_id)
    key.fails = False
    assert caller.signer.next_seq(log_id) is None
    with pytest.raises(signing.NotOurLog):
        caller.append(log_id)
    caller.append(caller.open(b"a new log"))


@pytest.mark.parametrize("answer", [b"", bytes(SIGNATURE_BYTES - 1), bytes(SIGNATURE_BYTES + 1)], ids=len)
def test_malformed_signature_is_rejected(caller, key, answer):
    log_id = caller.open()
    key.answer = answer
    with pytest.raises(KeyFailed, match=Effect.NOTHING_SIGNED.lower()):
        caller.append(log_id)
    with pytest.raises(KeyFailed, match=Effect.NOTHING_SIGNED.lower()):
        caller.signer.sign(signing.Domain.CARD, b"a record")


# -- Signed statements -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("domain", list(signing.Domain))
def test_statement_is_signed_under_its_domain(caller, key, domain):
    signature = caller.signer.sign(domain, b"message")
    VerifyKey(key.public_key).verify(domain.value + b"message", signature)


@pytest.mark.proves("S1.3")
@pytest.mark.parametrize(
    ("domain", "message"),
    [
        (SIGNATURE_DOMAIN, b"payload"),
        (b"", SIGNATURE_DOMAIN + b"payload"),
        (SIGNATURE_DOMAIN[:4], SIGNATURE_DOMAIN[4:] + b"payload"),
        (b"tapmesh/card/1", b"record"),
        ("CARD", b"record"),
        (None, b"record"),
    ],
)
def test_entry_cannot_be_signed_as_a_statement(caller, key, domain, message):
    with pytest.raises(signing.NotAStatement, match=Effect.NOTHING_SIGNED):
        caller.signer.sign(domain, message)
    assert key.signed == []


def test_no_domain_is_a_prefix_of_another():
    domains = [SIGNATURE_DOMAIN, *(domain.value for domain in signing.Domain)]
    pairs = [(first, other) for first in domains for other in domains if first is not other]
    assert len(set(domains)) == len(domains) and not any(other.startswith(first) for first, other in pairs)


# -- Arbitrary callers -------------------------------------------------------------------------------------------------

BODIES = st.binary(max_size=2)
CALLS = st.one_of(
    st.tuples(st.just("open"), BODIES),
    st.tuples(st.just("append"), BODIES),
    st.tuples(st.just("ask"), st.integers(0, 5), st.integers(0, 5), BODIES, st.sampled_from([SALE, GENESIS])),
    st.tuples(st.just("elsewhere"), st.integers(0, 3), BODIES),
    st.tuples(st.just("sign"), st.sampled_from([*signing.Domain, SIGNATURE_DOMAIN, b""]), st.integers(1, 5), BODIES),
    st.tuples(st.just("fails"), st.booleans()),
    st.tuples(st.just("restart")),
)


def call(caller, key, step, log_id):
    log = caller.logs.get(log_id, [bytes(100)])
    match step:
        case ("open", bytes(body)):
            # The genesis nonce differs between starts; within one start, the signer must reject a repeat.
            caller.open(bytes([caller.starts]) + body)
        case ("append", bytes(body)):
            caller.append(log_id, body)
        case ("ask", int(seq), int(parent), bytes(body), int(kind)):
            prev = entry_id(log[min(parent, len(log) - 1)]) if parent else NO_PREV
            caller.ask(log_id if seq else b"", seq, prev, body, kind)
        case ("elsewhere", int(seq), bytes(body)):
            caller.ask(bytes([seq]) * 16, seq + 1, entry_id(log[-1]), body)
        case ("sign", domain, int(seq), bytes(body)):
            prev = entry_id(log[-1])
            entry = encode_payload(log_id=bytes(16), seq=seq, prev=prev, time_ms=0, kind=SALE, body=body)
            message = entry if domain != b"" else SIGNATURE_DOMAIN + entry
            caller.signer.sign(domain, message)
        case ("fails", bool(fails)):
            key.fails = fails
        case _:
            caller.signer = LogSigner(key)
            caller.starts += 1


def test_same_genesis_opens_no_log_a_second_time(caller, key):
    log_id = caller.open(b"nonce")
    caller.append(log_id)
    with pytest.raises(signing.SeqAlreadySigned, match="again with the same genesis"):
        caller.signer.sign_entry(log_id=b"", seq=0, prev=NO_PREV, time_ms=0, kind=GENESIS, body=b"nonce")
    assert caller.signer.next_seq(log_id) == 2
    caller.append(log_id)
    assert all(times == 1 for (_, seq), times in key.entries_at.items() if seq)


@pytest.mark.proves("S1.3", "B2")
@example(steps=[(("open", b""), 0), (("append", b""), 1), (("open", b""), 0), (("append", b""), 1)])
@given(steps=st.lists(st.tuples(CALLS, st.integers(0, 2)), max_size=40))
def test_no_sequence_of_calls_makes_this_key_sign_a_fork(steps):
    """The oracle is the key itself: every message it ever signed, also those whose signature was never returned."""
    key = WatchedKey()
    caller = Caller(LogSigner(key))
    caller.open(b"first log")
    for step, which in steps:
        logs = list(caller.logs)
        with suppress(signing.RefusedToSign, BadField, TokenGone):
            call(caller, key, step, logs[which % len(logs)])
        assert all(times == 1 for times in key.entries_at.values()), key.entries_at
        assert {log_id for log_id, _ in key.entries_at} <= caller.logs.keys(), "an entry was signed as something else"


def test_concurrent_requests_sign_a_seq_once(caller, key):
    log_id = caller.open()
    prev = entry_id(caller.logs[log_id][0])
    barrier = threading.Barrier(8)
    outcomes: list[str] = []

    def ask(number):
        barrier.wait()
        try:
            caller.ask(log_id, 1, prev, bytes([number]))
            outcomes.append("signed")
        except signing.SeqAlreadySigned:
            outcomes.append("refused")

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(ask, range(8)))
    assert sorted(outcomes) == ["refused"] * 7 + ["signed"]
    assert key.entries_at == {(log_id, 1): 1}


def test_signer_cannot_be_copied(caller):
    for duplicate in (copy.copy, copy.deepcopy, pickle.dumps):
        with pytest.raises(TypeError, match="cannot be copied"):
            duplicate(caller.signer)


FORKING = """
import os
from mesh.core.signing import Domain
from mesh.shell.identity.keys import FileKey
from mesh.shell.identity.signers import LogSigner, SignerUsedAfterFork

signer = LogSigner(FileKey(bytes(32)))
genesis = dict(log_id=b"", seq=0, prev=bytes(32), time_ms=0, kind=0, body=b"")
child = os.fork()
refused = 0
for ask in (lambda: signer.sign_entry(**genesis), lambda: signer.sign(Domain.CARD, b"record")):
    try:
        ask()
    except SignerUsedAfterFork:
        refused += 1
if child == 0:
    os._exit(refused)
print(refused, os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"""


def test_forked_child_cannot_sign():
    # In a process of its own: pytest's has threads, and those do not survive a fork.
    result = subprocess.run([sys.executable, "-c", FORKING], cwd=TREE, capture_output=True, text=True, check=True)
    assert result.stdout.split() == ["0", "2"]


ENTRY_SIGNING = {"sign_entry", "SIGNATURE_DOMAIN"}
MAY_SIGN = {"mesh/core/entry.py", "mesh/core/signing.py"}
GENERATED = ("mesh/bench/", "mesh/testing/")
"""Packages that sign only with generated keys."""


def importers(names):
    """Files of the product that import one of these names from mesh.core.entry."""
    for package in ("mesh", "reader", "gateway"):
        for path in sorted((TREE / package).rglob("*.py")):
            for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
                if not isinstance(node, ast.ImportFrom) or node.module != "mesh.core.entry":
                    continue
                if names & {alias.name for alias in node.names}:
                    yield path.relative_to(TREE).as_posix()


@pytest.mark.full
def test_nothing_in_the_product_signs_entries_but_the_signer():
    assert {path for path in importers(ENTRY_SIGNING) if not path.startswith(GENERATED)} <= MAY_SIGN
    assert ENTRY_VERSION == 1, "a new version of the entry needs its domain here too"
