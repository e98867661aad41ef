"""The equivocation guard and signature domains."""

import hashlib

import pytest

from mesh.core import signing
from mesh.core.chain import KnownHead, validate_batch
from mesh.core.entry import BadField, encode_payload
from mesh.core.kinds import Kind
from mesh.errors import LocalError
from mesh.limits import ENTRY_SEQ_MAX, LOGS_PER_SIGNER_MAX
from tests.support.wording import Effect

SALE, GENESIS = int(Kind.TAP), int(Kind.GENESIS)
NO_PREV = bytes(32)
OURS = b"tapmesh/entry/1"


class KeyGone(LocalError):
    """A simulated key failure."""


class Key:
    """A fake key that records its inputs."""

    def __init__(self):
        self.asked = []
        self.gone = False

    def sign(self, message):
        self.asked.append(message)
        if self.gone:
            raise KeyGone("gone")
        return hashlib.sha512(message).digest()


class Signer:
    """A guard with a fake key."""

    def __init__(self):
        self.key = Key()
        self.memory = signing.EquivocationGuard()

    def sign(self, **fields):
        asked = {"log_id": b"", "seq": 0, "prev": NO_PREV, "time_ms": 1, "kind": SALE, "body": b""}
        return self.memory.sign_next(self.key.sign, **(asked | fields))

    def open(self, body=b""):
        """A new log: its id, and the id of its genesis."""
        identifier = id_of(self.sign(kind=GENESIS, body=body))
        return identifier[:16], identifier

    def refuses(self, error, match, **fields):
        """Assert a refusal that never reaches the key."""
        before = list(self.key.asked)
        with pytest.raises(error, match=match):
            self.sign(**fields)
        assert self.key.asked == before


def id_of(entry):
    return hashlib.sha256(entry).digest()


@pytest.fixture
def signer():
    return Signer()


def test_entry_is_its_payload_and_the_keys_signature_over_domain_and_payload(signer):
    log_id, genesis_id = signer.open(b"nonce")
    genesis = encode_payload(log_id=b"", seq=0, prev=NO_PREV, time_ms=1, kind=GENESIS, body=b"nonce")
    entry = signer.sign(log_id=log_id, seq=1, prev=genesis_id, time_ms=77, kind=SALE, body=b"beer")
    payload = encode_payload(log_id=log_id, seq=1, prev=genesis_id, time_ms=77, kind=SALE, body=b"beer")
    assert signer.key.asked == [OURS + genesis, OURS + payload]
    assert entry == payload + hashlib.sha512(OURS + payload).digest()


def test_next_seq_is_the_one_after_the_entry_signed_last(signer):
    log_id, last = signer.open()
    assert signer.memory.next_seq(log_id) == 1
    for seq in (1, 2, 3):
        last = id_of(signer.sign(log_id=log_id, seq=seq, prev=last))
        assert signer.memory.next_seq(log_id) == seq + 1
    assert signer.memory.next_seq(b"\x00" * 16) is None
    assert signer.memory.next_seq(b"") is None
    assert signer.memory.next_seq(last[:16]) is None


def test_logs_are_remembered_apart(signer):
    (money, money_id), (control, control_id) = signer.open(b"money"), signer.open(b"control")
    signer.sign(log_id=money, seq=1, prev=money_id)
    assert (signer.memory.next_seq(money), signer.memory.next_seq(control)) == (2, 1)
    signer.refuses(signing.NotTheLastEntry, "not the last signed", log_id=control, seq=1, prev=money_id)
    signer.sign(log_id=control, seq=1, prev=control_id)
    assert (signer.memory.next_seq(money), signer.memory.next_seq(control)) == (2, 2)


@pytest.mark.proves("S1.11")
def test_seq_is_the_next_one_and_neither_lower_nor_higher(signer):
    log_id, genesis_id = signer.open()
    first = id_of(signer.sign(log_id=log_id, seq=1, prev=genesis_id))
    second = id_of(signer.sign(log_id=log_id, seq=2, prev=first))
    for seq, prev in ((1, genesis_id), (2, first), (2, second)):
        signer.refuses(
            signing.SeqAlreadySigned,
            f"seq {seq} of log {log_id.hex()} again, after seq 2",
            log_id=log_id,
            seq=seq,
            prev=prev,
        )
    for seq in (4, 5, ENTRY_SEQ_MAX):
        signer.refuses(
            signing.SeqSkipped,
            f"seq {seq} of log {log_id.hex()} right after seq 2",
            log_id=log_id,
            seq=seq,
            prev=second,
        )
    assert signer.memory.next_seq(log_id) == 3
    signer.sign(log_id=log_id, seq=3, prev=second)


def test_prev_must_be_the_last_signed_entry(signer):
    log_id, genesis_id = signer.open()
    first = id_of(signer.sign(log_id=log_id, seq=1, prev=genesis_id))
    for prev in (genesis_id, NO_PREV, first[:-1] + bytes([first[-1] ^ 1])):
        signer.refuses(signing.NotTheLastEntry, "not the last signed", log_id=log_id, seq=2, prev=prev)
    assert signer.memory.next_seq(log_id) == 2


def test_log_opened_elsewhere_cannot_be_continued(signer):
    elsewhere, genesis_id = Signer().open(b"earlier start")
    signer.open()
    signer.refuses(signing.NotOurLog, elsewhere.hex(), log_id=elsewhere, seq=1, prev=genesis_id)


def test_genesis_must_be_entry_zero(signer):
    signer.refuses(signing.NoGenesis, "does not open a log", kind=SALE)
    signer.refuses(signing.NoGenesis, "does not open a log", kind=GENESIS, prev=b"\x01" * 32)
    log_id, genesis_id = signer.open()
    signer.refuses(signing.NoGenesis, "genesis at seq 1", log_id=log_id, seq=1, prev=genesis_id, kind=GENESIS)
    signer.sign(log_id=log_id, seq=1, prev=genesis_id)


def test_most_dangerous_fault_is_reported(signer):
    log_id, genesis_id = signer.open()
    signer.sign(log_id=log_id, seq=1, prev=genesis_id)
    signer.refuses(signing.SeqAlreadySigned, "again", log_id=log_id, seq=1, prev=NO_PREV, kind=GENESIS)
    signer.refuses(signing.SeqSkipped, "right after", log_id=log_id, seq=3, prev=NO_PREV, kind=GENESIS)
    signer.refuses(signing.NotTheLastEntry, "not the last signed", log_id=log_id, seq=2, prev=NO_PREV, kind=GENESIS)


@pytest.mark.parametrize("fields", [{"seq": -1}, {"log_id": b"\x01"}, {"kind": 2**16}, {"time_ms": -1}, {"prev": b""}])
def test_entry_that_could_not_exist_is_refused_and_changes_nothing(signer, fields):
    log_id, genesis_id = signer.open()
    before = list(signer.key.asked)
    with pytest.raises(BadField):
        signer.sign(**({"log_id": log_id, "seq": 1, "prev": genesis_id} | fields))
    assert signer.key.asked == before
    assert signer.memory.next_seq(log_id) == 1


def test_open_logs_limit(signer):
    opened = [signer.open(number.to_bytes(2, "big")) for number in range(LOGS_PER_SIGNER_MAX)]
    assert len({log_id for log_id, _ in opened}) == LOGS_PER_SIGNER_MAX
    signer.refuses(signing.TooManyOpenLogs, str(LOGS_PER_SIGNER_MAX), kind=GENESIS, body=b"one more")
    last_id, last_genesis = opened[-1]
    signer.sign(log_id=last_id, seq=1, prev=last_genesis)


def test_signing_failure_closes_only_that_log(signer):
    (broken, broken_id), (whole, whole_id) = signer.open(b"broken"), signer.open(b"whole")
    signer.key.gone = True
    with pytest.raises(KeyGone):
        signer.sign(log_id=broken, seq=1, prev=broken_id)
    with pytest.raises(KeyGone):
        signer.sign(kind=GENESIS, body=b"never opened")
    signer.key.gone = False
    assert (signer.memory.next_seq(broken), signer.memory.next_seq(whole)) == (None, 1)
    signer.refuses(signing.NotOurLog, broken.hex(), log_id=broken, seq=1, prev=broken_id)
    signer.sign(log_id=whole, seq=1, prev=whole_id)


@pytest.mark.parametrize(
    ("domain", "begins"),
    [
        (signing.Domain.CARD, b"tapmesh/card/1"),
        (signing.Domain.RECEIPT, b"tapmesh/receipt/1"),
        (signing.Domain.REQUEST, b"tapmesh/request/1"),
    ],
)
def test_statement_begins_with_its_domain(domain, begins):
    assert signing.encode_statement(domain, b"message") == begins + b"message"
    assert signing.encode_statement(domain, b"") == begins


@pytest.mark.parametrize("domain", [b"tapmesh/entry/1", b"tapmesh/card/1", "CARD", None, b"", signing.Domain])
def test_only_a_domain_is_a_domain(domain):
    with pytest.raises(signing.NotAStatement, match="not a known signature domain"):
        signing.encode_statement(domain, b"message")


@pytest.mark.parametrize(
    ("error", "fields"), [(signing.NotOurLog, {"log_id": bytes(16), "seq": 1}), (signing.NoGenesis, {"kind": SALE})]
)
def test_refusal_explains_its_consequences(signer, error, fields):
    signer.refuses(error, f"{Effect.NOTHING_SIGNED}, and earlier signatures remain valid", **fields)


def test_batch_is_the_chain_that_a_peer_decodes_and_spends_all_its_seqs(signer):
    log_id, genesis_id = signer.open()
    contents = [(SALE + number % 2, bytes(number)) for number in range(30)]
    batch = signer.memory.sign_batch(signer.key.sign, KnownHead(log_id, 0, genesis_id), 77, contents)
    assert batch == validate_batch(log_id, batch.entries)
    assert (batch.prev, [(kind, body) for *_, kind, body in batch.fields]) == (genesis_id, contents)
    assert signer.key.asked[1:] == [OURS + entry[:-64] for entry in batch.entries]
    signer.refuses(signing.SeqAlreadySigned, "seq 30", log_id=log_id, seq=30, prev=batch.ids[-2])
    signer.sign(log_id=log_id, seq=31, prev=batch.tip_id)


@pytest.mark.parametrize(("last", "error"), [((GENESIS, b""), signing.NoGenesis), ((SALE, "text"), BadField)])
def test_batch_with_a_refused_entry_signs_nothing(signer, last, error):
    log_id, genesis_id = signer.open()
    with pytest.raises(error):
        signer.memory.sign_batch(signer.key.sign, KnownHead(log_id, 0, genesis_id), 1, [(SALE, b""), last])
    assert (len(signer.key.asked), signer.memory.next_seq(log_id)) == (1, 1)


def test_key_that_fails_within_a_batch_closes_the_log(signer):
    def sign_once(message):
        signature, signer.key.gone = signer.key.sign(message), True
        return signature

    log_id, genesis_id = signer.open()
    with pytest.raises(KeyGone):
        signer.memory.sign_batch(sign_once, KnownHead(log_id, 0, genesis_id), 1, [(SALE, b"")] * 2)
    assert signer.memory.next_seq(log_id) is None
