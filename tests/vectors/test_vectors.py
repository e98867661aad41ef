"""The committed vectors match their generator, and the code accepts or rejects each as specified."""

import json
import ssl
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

import pytest

import mesh.core.batch_compression
import mesh.core.certificate
import mesh.core.chain
import mesh.core.codec
import mesh.core.entry
import mesh.core.fork
import mesh.core.revocation
import mesh.courier.parcels
import mesh.errors
import mesh.payments.entries.receipt_print
import mesh.payments.formats.acknowledgement_batch
import mesh.payments.formats.fiscal_mark
import mesh.payments.formats.online_check
import mesh.payments.formats.settlement_signature
import mesh.payments.formats.succession
import mesh.payments.views.wristbands.evidence
import mesh.replication.contacts
import mesh.replication.events
import mesh.replication.messages
from mesh.core.bundle_key import key_id
from mesh.core.certificate import parse_venue_root
from mesh.core.chain import Genesis, first_bad_signature, parse_genesis, split_batch, validate_batch, verify_tip
from mesh.core.entry import LOG_ID_BYTES, decode_entry, entry_id, verify_signature
from mesh.core.fork import check_fork_proof
from mesh.core.revocation import parse_revocation
from mesh.courier.parcels import decrypt_chunk, encrypt_chunk, parse_chunk_name
from mesh.errors import PeerError
from mesh.payments.entries.receipt_print import PrintBody, decode_print
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.tap_validation import TapRejection, ValidTap, author_of, read_tap
from mesh.payments.formats.acknowledgement_batch import verify_acknowledgement_batch
from mesh.payments.formats.fiscal_mark import verify_mark
from mesh.payments.formats.online_check import decode_check_request, verify_check_response
from mesh.payments.formats.succession import verify_succession
from mesh.payments.views.wristbands.evidence import verify_proof
from mesh.replication.messages import decode_message, encode_message
from tests.support.rules import make_wristbands_view
from tests.vectors.make import DIRECTORY, make

FILES: Final = (
    "entry.json",
    "run.json",
    "fork_proof.json",
    "wire.json",
    "digest.json",
    "case.json",
    "revocation.json",
    "tap.json",
    "check.json",
    "fiscal_mark.json",
    "succession.json",
    "print.json",
    "ack_batch.json",
    "parcel.json",
)
CHECKER: Final = Path(__file__).parents[2] / "tools/audit/double_spend/run.py"
VECTORS: Final[dict[str, Any]] = {
    name: json.loads((DIRECTORY / name).read_text(encoding="utf-8")) for name in FILES if (DIRECTORY / name).exists()
}
ERRORS: Final[dict[str, type[PeerError]]] = {
    name: error
    for module in (
        mesh.core.batch_compression,
        mesh.core.certificate,
        mesh.core.chain,
        mesh.payments.formats.online_check,
        mesh.payments.formats.fiscal_mark,
        mesh.core.codec,
        mesh.core.entry,
        mesh.core.fork,
        mesh.replication.contacts,
        mesh.replication.messages,
        mesh.core.revocation,
        mesh.payments.formats.settlement_signature,
        mesh.courier.parcels,
        mesh.payments.formats.succession,
        mesh.payments.formats.acknowledgement_batch,
        mesh.payments.entries.receipt_print,
        mesh.errors,
        mesh.payments.views.wristbands.evidence,
    )
    for name, error in vars(module).items()
    if isinstance(error, type) and issubclass(error, PeerError)
} | {"NoCase": mesh.payments.views.wristbands.evidence.InvalidProof}  # The vectors keep its released name.


def rejects(file: str) -> pytest.MarkDecorator:
    cases = VECTORS[file]["must_reject"]
    return pytest.mark.parametrize("vector", cases, ids=[case["name"] for case in cases])


def refused(vector: dict[str, Any]) -> pytest.RaisesExc[PeerError]:
    return pytest.raises(ERRORS[vector["error"]])


def test_committed_files_are_what_the_script_makes() -> None:
    made = make()
    assert set(made) == set(FILES)
    for name, content in made.items():
        assert (DIRECTORY / name).read_text(encoding="utf-8") == content, f"run python -m tests.vectors.make ({name})"


@pytest.mark.proves("S1.12")
@pytest.mark.parametrize("vector", VECTORS["entry.json"]["valid"], ids=lambda vector: f"kind {vector['kind']}")
def test_entry_reads_as_the_vector_says(vector: dict[str, Any]) -> None:
    entry = decode_entry(bytes.fromhex(vector["entry"]))
    assert {
        "entry": entry.data.hex(),
        "id": entry.id.hex(),
        "log_id": entry.log_id.hex(),
        "seq": entry.seq,
        "prev": entry.prev.hex(),
        "time_ms": entry.time_ms,
        "kind": entry.kind,
        "body": entry.body.hex(),
    } == vector


@rejects("entry.json")
def test_entry_is_refused(vector: dict[str, str]) -> None:
    with refused(vector):
        decode_entry(bytes.fromhex(vector["entry"]))


def take_in(file: dict[str, Any], count: int, blob: bytes) -> mesh.core.chain.EntryBatch:
    """Validate a batch as a node does. A batch that starts with a genesis defines its own log and key."""
    entries = split_batch(count, blob)
    log_id, key = bytes.fromhex(file["log_id"]), bytes.fromhex(file["log_key"])
    if decode_entry(entries[0]).seq == 0:
        log_id = entry_id(entries[0])[:LOG_ID_BYTES]
        key = parse_genesis(entries[0], parse_venue_root(bytes.fromhex(file["root"]))).certificate.log_key
        verify_signature(entries[0], key)
    run = validate_batch(log_id, entries)
    verify_tip(run, key)
    return run


@pytest.mark.proves("M2")
@pytest.mark.proves("S1.11")
@pytest.mark.parametrize("vector", VECTORS["run.json"]["valid"], ids=lambda vector: str(vector["name"]))
def test_valid_batch_is_accepted(vector: dict[str, Any]) -> None:
    file = VECTORS["run.json"]
    run = take_in(file, vector["count"], bytes.fromhex(vector["blob"]))
    assert (run.first_seq, run.tip_id.hex()) == (vector["first_seq"], vector["tip_id"])
    bad = first_bad_signature(run, bytes.fromhex(file["log_key"]))
    assert bad == (1 if vector["name"] == "bad signature below a good one" else None)


@pytest.mark.proves("M2")
@rejects("run.json")
def test_invalid_batch_is_refused(vector: dict[str, Any]) -> None:
    with refused(vector):
        take_in(VECTORS["run.json"], vector["count"], bytes.fromhex(vector["blob"]))


@pytest.mark.proves("B2")
def test_fork_proof_convicts_from_the_venue_root_alone() -> None:
    file = VECTORS["fork_proof.json"]
    for vector in file["valid"]:
        proof = check_fork_proof(bytes.fromhex(vector["body"]), parse_venue_root(bytes.fromhex(file["root"])))
        assert (proof.log_id.hex(), proof.seq) == (vector["log_id"], vector["seq"])


@rejects("fork_proof.json")
def test_fork_proof_is_refused(vector: dict[str, str]) -> None:
    with refused(vector):
        check_fork_proof(
            bytes.fromhex(vector["body"]), parse_venue_root(bytes.fromhex(VECTORS["fork_proof.json"]["root"]))
        )


@pytest.mark.parametrize("vector", VECTORS["wire.json"]["valid"], ids=lambda vector: str(vector["name"]))
def test_message_survives_a_round_trip(vector: dict[str, str]) -> None:
    frame = bytes.fromhex(vector["frame"])
    assert int.from_bytes(frame[:4], "big") == len(frame) - 4
    assert encode_message(decode_message(frame[4:])) == frame


@rejects("wire.json")
def test_message_is_refused(vector: dict[str, str]) -> None:
    with refused(vector):
        decode_message(bytes.fromhex(vector["content"]))


@pytest.mark.proves("B1")
def test_case_is_checked_from_the_venue_root_alone() -> None:
    file = VECTORS["case.json"]
    for vector in file["valid"]:
        case = verify_proof(bytes.fromhex(vector["case"]), parse_venue_root(bytes.fromhex(file["root"])))
        assert case.card.hex() == file["card"]
        assert sorted(witness.device.name for witness in case.taps) == vector["devices"]
        assert sorted(witness.tap.fact.amount_minor for witness in case.taps) == sorted(vector["amounts_minor"])


@rejects("case.json")
def test_invalid_double_spend_proof_is_refused(vector: dict[str, str]) -> None:
    with refused(vector):
        verify_proof(bytes.fromhex(vector["case"]), parse_venue_root(bytes.fromhex(VECTORS["case.json"]["root"])))


@pytest.mark.proves("B1")
def test_a_checker_without_our_code_refuses_a_tap_in_a_log_that_is_not_for_money(tmp_path: Path) -> None:
    file = VECTORS["case.json"]
    (misplaced,) = (one["case"] for one in file["must_reject"] if "not for money" in one["name"])
    (tmp_path / "venue.pem").write_text(ssl.DER_cert_to_PEM_cert(bytes.fromhex(file["root"])), encoding="ascii")
    said = []
    for case in (file["valid"][0]["case"], misplaced):
        (tmp_path / "case.cbor").write_bytes(bytes.fromhex(case))
        command = [sys.executable, str(CHECKER), str(tmp_path / "case.cbor"), str(tmp_path / "venue.pem")]
        said.append(subprocess.run(command, capture_output=True, text=True, check=False).stdout)
    assert said[0].startswith("HOLDS: ")
    assert said[1] == "REFUSED: a tap is valid only in a money log\n"


TAPS: Final = VECTORS["tap.json"]


def _genesis_of(device: str) -> Genesis:
    parsed = [
        parse_genesis(bytes.fromhex(log[0]), parse_venue_root(bytes.fromhex(TAPS["root"]))) for log in TAPS["logs"]
    ]
    return next(genesis for genesis in parsed if genesis.certificate.name == device)


def _read_tap(vector: dict[str, Any]) -> ValidTap | TapRejection:
    author = author_of(_genesis_of(vector["device"]).certificate)
    return read_tap(bytes.fromhex(vector["body"]), author, entry_id=bytes(32), log=0, seq=1)


@pytest.mark.parametrize("vector", TAPS["valid"], ids=lambda vector: vector["operation"])
def test_tap_reads_as_the_vector_says(vector: dict[str, Any]) -> None:
    tap = decode_tap(bytes.fromhex(vector["body"]))
    assert tap.encode().hex() == vector["body"]
    said = (tap.tap_id.hex(), tap.operation.name.lower(), tap.amount_minor, tap.about.hex())
    assert said == tuple(vector[name] for name in ("tap_id", "operation", "amount_minor", "about"))
    assert isinstance(_read_tap(vector), ValidTap)


@pytest.mark.parametrize("vector", TAPS["counts_for_nothing"], ids=lambda vector: vector["name"])
def test_tap_counts_for_nothing(vector: dict[str, Any]) -> None:
    assert isinstance(_read_tap(vector), TapRejection)


def test_a_wristbands_life_comes_to_the_balances_of_the_vector() -> None:
    view = make_wristbands_view()
    for log in TAPS["logs"]:
        entries = [bytes.fromhex(entry) for entry in log]
        run = validate_batch(entry_id(entries[0])[:16], entries)
        view.open_log(run.log_id, parse_genesis(entries[0], parse_venue_root(bytes.fromhex(TAPS["root"]))))
        view.fold(run)
    assert {card.hex(): view.account(card).balance_minor for card in view.cards()} == TAPS["balances_minor"]
    assert not view.refused() and not view.all_conflicts()
    assert all(not view.account(card).uncounted for card in view.cards())


@pytest.mark.parametrize("vector", VECTORS["revocation.json"]["valid"], ids=lambda vector: vector["name"])
def test_statement_reads_as_the_vector_says(vector: dict[str, Any]) -> None:
    root = parse_venue_root(bytes.fromhex(VECTORS["revocation.json"]["root"]))
    statement = parse_revocation(bytes.fromhex(vector["statement"]), root)
    assert (str(statement.serial), statement.number) == (vector["serial"], vector["number"])
    cut = [[log_id.hex(), place.seq, place.id.hex()] for log_id, place in sorted(statement.cut.items())]
    assert cut == vector["cut"]


@rejects("revocation.json")
def test_statement_is_refused(vector: dict[str, str]) -> None:
    root = parse_venue_root(bytes.fromhex(VECTORS["revocation.json"]["root"]))
    with refused(vector):
        parse_revocation(bytes.fromhex(vector["statement"]), root)


@pytest.mark.parametrize("vector", VECTORS["check.json"]["valid"], ids=lambda vector: vector["name"])
def test_answer_to_a_check_reads_as_the_vector_says(vector: dict[str, Any]) -> None:
    root = parse_venue_root(bytes.fromhex(VECTORS["check.json"]["root"]))
    answer = verify_check_response(bytes.fromhex(vector["answer"]), root).answer
    assert (answer.card.hex(), answer.record_hash.hex()) == (vector["card"], vector["record"])
    assert (answer.verdict, answer.allowed_minor, answer.entries) == tuple(vector["says"])


@rejects("check.json")
def test_answer_to_a_check_is_refused(vector: dict[str, Any]) -> None:
    root = parse_venue_root(bytes.fromhex(VECTORS["check.json"]["root"]))
    with refused(vector):
        verify_check_response(bytes.fromhex(vector["answer"]), root)


def test_question_reads_as_the_vector_says() -> None:
    for vector in VECTORS["check.json"]["questions"]:
        request = decode_check_request(bytes.fromhex(vector["question"]))
        assert (request.card.hex(), request.record_hash.hex()) == (vector["card"], vector["record"])
        assert request.limit == vector["limit"]
    for vector in VECTORS["check.json"]["no_questions"]:
        with refused(vector):
            decode_check_request(bytes.fromhex(vector["question"]))


@pytest.mark.parametrize("vector", VECTORS["fiscal_mark.json"]["valid"], ids=lambda vector: vector["name"])
def test_fiscal_mark_reads_as_the_vector_says(vector: dict[str, Any]) -> None:
    root = parse_venue_root(bytes.fromhex(VECTORS["fiscal_mark.json"]["root"]))
    mark = verify_mark(bytes.fromhex(vector["mark"]), root).mark
    assert [str(mark.register), list(mark.place)] == [vector["register"], vector["place"]]
    assert (mark.log_id.hex(), mark.seq, mark.state.name) == (vector["log"], vector["seq"], vector["state"])


@rejects("fiscal_mark.json")
def test_fiscal_mark_is_refused(vector: dict[str, Any]) -> None:
    root = parse_venue_root(bytes.fromhex(VECTORS["fiscal_mark.json"]["root"]))
    with refused(vector):
        verify_mark(bytes.fromhex(vector["mark"]), root)


@pytest.mark.parametrize("vector", VECTORS["succession.json"]["valid"], ids=lambda vector: vector["name"])
def test_succession_matches_its_vector(vector):
    root = parse_venue_root(bytes.fromhex(VECTORS["succession.json"]["root"]))
    succession = verify_succession(bytes.fromhex(vector["succession"]), root)
    assert succession.epoch.hex() == vector["epoch"]
    assert [epoch.hex() for epoch in succession.superseded] == vector["superseded"]


@rejects("succession.json")
def test_succession_is_refused(vector):
    root = parse_venue_root(bytes.fromhex(VECTORS["succession.json"]["root"]))
    with refused(vector):
        verify_succession(bytes.fromhex(vector["succession"]), root)


@pytest.mark.parametrize("vector", VECTORS["ack_batch.json"]["valid"], ids=lambda vector: vector["name"])
def test_acknowledgement_batch_matches_its_vector(vector):
    root = parse_venue_root(bytes.fromhex(VECTORS["ack_batch.json"]["root"]))
    batch = verify_acknowledgement_batch(bytes.fromhex(vector["batch"]), root).batch
    assert batch.store_epoch.hex() == vector["epoch"]
    assert [[log_id.hex(), seq, total] for log_id, seq, total in batch.heads] == vector["heads"]


@rejects("ack_batch.json")
def test_acknowledgement_batch_is_refused(vector):
    root = parse_venue_root(bytes.fromhex(VECTORS["ack_batch.json"]["root"]))
    with refused(vector):
        verify_acknowledgement_batch(bytes.fromhex(vector["batch"]), root)


@pytest.mark.parametrize("vector", VECTORS["print.json"]["valid"], ids=lambda vector: vector["name"])
def test_print_matches_its_vector(vector):
    body = PrintBody(bytes.fromhex(vector["sale"]), vector["receipt"], vector["copy"], vector["cashier"])
    assert decode_print(bytes.fromhex(vector["body"])) == body
    assert body.encode().hex() == vector["body"]


@rejects("print.json")
def test_print_is_refused(vector):
    with refused(vector):
        decode_print(bytes.fromhex(vector["body"]))


def _unseal(name: str, parcel: str) -> mesh.replication.events.BatchImported:
    file = VECTORS["parcel.json"]
    key = bytes.fromhex(file["key"])
    root = parse_venue_root(bytes.fromhex(file["root"]))
    return decrypt_chunk(parse_chunk_name(name), bytes.fromhex(parcel), {key_id(key): key}, root)


@pytest.mark.parametrize("vector", VECTORS["parcel.json"]["valid"], ids=lambda vector: vector["form"])
def test_parcel_opens_to_its_entries_and_so_does_a_new_one(vector: dict[str, Any]) -> None:
    file, opened = VECTORS["parcel.json"], _unseal(vector["name"], vector["parcel"])
    assert opened.genesis.entry.hex() == vector["genesis"]
    assert [entry.hex() for entry in opened.run.entries] == vector["entries"]
    made = encrypt_chunk(
        parse_chunk_name(vector["name"]),
        opened.genesis,
        opened.run.entries,
        key=bytes.fromhex(file["key"]),
        nonce=bytes(24),
        venue_id=parse_venue_root(bytes.fromhex(file["root"])).venue_id,
    )
    assert _unseal(vector["name"], made.hex()) == opened


@rejects("parcel.json")
def test_parcel_is_refused(vector: dict[str, str]) -> None:
    with refused(vector):
        _unseal(vector["parcel_name"], vector["parcel"])
