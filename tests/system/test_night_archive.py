"""Archives and the ledger's reports with real programs: a gateway whose key is in a token, and a bar that dies."""

import json
from contextlib import ExitStack

import pytest

from tests.support.hardware.hsm import hsm  # noqa: F401  a fixture
from tests.support.night.commands import count_and_close, night, sell
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import (
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import eventually, run, run_ok


def enrol_with_token(office, name, uri):
    directory, answer = office.with_name(name), office.with_name("answer")
    run_ok(TAPMESH, "device", "request", "--dir", directory, "--name", name, "--signer", uri)
    request = ("--request", directory / "request.cbor", "--out", answer)
    run_ok(TAPMESH, "venue", "enrol", name, "--role", "gateway", "--venue", office, *request)
    run_ok(TAPMESH, "device", "accept", answer, "--dir", directory)
    return directory


@pytest.mark.full
def test_archive_is_complete_once_the_dead_reader_has_returned(tmp_path, hsm):  # noqa: F811
    office = create_office(tmp_path / "event")
    ledger, gate = enrol(office, "Ledger", "settlement"), enrol_with_token(office, "Gate", hsm.uri)

    def close(directory, name, *flags):
        run_ok(TAPMESH, "night", "close", directory, "--out", tmp_path / name, *flags)
        return json.loads(run_ok(TAPMESH, "night", "verify", tmp_path / name, "--root", gate / "root.pem", "--json"))

    def show():
        return run_ok(TAPMESH, "settlement", "show", "--dir", ledger)

    with ExitStack() as stack:
        a, b = (Reader(enrol(office, name, "reader"), stack) for name in ("Bar A", "Bar B"))
        load_bootstrap_bundle(office, gate, a.directory, b.directory)
        gateway = stack.enter_context(start_gateway(gate, port_of(stack.enter_context(start_settlement(ledger)))))
        b.start(nfc=False)
        sell(b, "7")
        b.program.kill()
        a.start(peer_option(gateway), nfc=False)
        sell(a, "5")
        count_and_close(a, "105")
        eventually(lambda: night(gate)["verdict"] == "1 of 2 registers is accounted for")
        eventually(lambda: "Gate Running" in (text := " ".join(show().split())) and "(not closed: Bar B)" in text)
        status = json.loads(run_ok(TAPMESH, "status", ledger, "--json"))
        assert [one["serial"] for one in status["settlement"]["contacts"]] == [night(gate)["observer"]["serial"]]

        refusal = run(TAPMESH, "night", "close", gate, "--out", tmp_path / "refused.zip")
        assert refusal.returncode == 2 and "Bar B" in refusal.stderr
        first = close(gate, "first.zip", "--incomplete")
        assert (first["is_complete"], first["report"]["money"]["in_ledger_minor"]) == (False, 500)
        assert first["report"]["observer"]["is_running"] and first["report"]["gateways"][0]["presence"]["is_active"]

        b.start(peer_option(gateway), nfc=False).until("closed")
        for directory in (gate, ledger):
            assert night(directory, "--wait", "40")["is_complete"]
            again = close(directory, f"{directory.name}.zip")
            assert (again["is_complete"], again["report"]["money"]["in_ledger_minor"]) == (True, 1200)
        assert "provisional" not in show()
