"""The mock fiscal API as a process: HTTP responses and fault injection on loopback."""

import http.client
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.fiscal_trial.replay import replay_hash
from gateway.fiscal_trial.settings import ReplayBase64, ReplayHash
from tests.support.deadline import DEADLINE_S
from tests.support.processes.deployment import HOST
from tests.support.processes.programs import Program, run

TRIAL = "gateway.fiscal_trial.__main__:fiscal_trial"
Answer = tuple[int, dict[str, Any], http.client.HTTPResponse]


class Trial(Program):
    """The server with a venue of one system, and a client that is signed in."""

    def __init__(self, *options: str | Path) -> None:
        super().__init__(TRIAL, "--port", "0", "--json", "--systems", "1", *options)
        self.began = self.until("listening")
        self.keys = 0
        self.token = ""
        self.sign_in()

    def sign_in(self) -> None:
        content = {"type": "API_KEY", **self.began["unit"]}
        self.token = self.ask("/tokens", content)[1]["authentication"]["bearer"]

    def begin(self, path: str, content: Any, key: str = "", **more: str) -> http.client.HTTPConnection:
        """Send a request without waiting for the response."""
        self.keys += 1
        connection = http.client.HTTPConnection(HOST, self.began["port"], timeout=DEADLINE_S)
        headers = {
            "X-Api-Version": "2026-06-01",
            "X-Idempotency-Key": key or f"5a8b1c00-0000-4000-8000-{self.keys:012x}",
            "Authorization": f"Bearer {self.token}",
            **{name.replace("_", "-"): value for name, value in more.items()},
        }
        connection.request("POST" if content else "GET", path, content and json.dumps({"content": content}), headers)
        return connection

    def ask(self, path: str, content: Any = None, key: str = "", **more: str) -> Answer:
        """Status, `content` and the whole response."""
        connection = self.begin(path, content, key, **more)
        try:
            response = connection.getresponse()
            return response.status, json.loads(response.read()).get("content", {}), response
        finally:
            connection.close()

    def sale(self, key: str = "") -> Answer:
        """Start a sale."""
        return self.ask("/records", self.intention(), key)

    def intention(self) -> dict[str, Any]:
        return {"type": "INTENTION", "system": {"id": self.began["systems"][0]}, "operation": {"type": "TRANSACTION"}}

    def does(self, trouble: str) -> None:
        assert self.request(trouble, "does")["trouble"] == trouble.replace("well", "")

    def held(self) -> int:
        """Records in its journal."""
        (system,) = self.request("journal", "journal")["systems"]
        assert system["is_unbroken"]
        return len(system["records"])


KEY = "5a8b1c00-0000-4000-8000-ffffffffffff"


@pytest.fixture(scope="module")
def shared() -> Iterator[Trial]:
    with Trial("--set", "tokens_per_minute=1000") as started:
        yield started


@pytest.fixture
def trial(shared: Trial) -> Trial:
    """A shared server. Each test must clear its faults and reset the clock."""
    return shared


@pytest.mark.full
def test_answers_carry_a_trace_and_refusals_name_the_rule(trial: Trial) -> None:
    status, content, response = trial.sale()
    assert (status, content["state"], content["mode"]) == (200, "ACCEPTED", "PROCESSING")
    assert response.headers["X-Trace-Identifier"] and response.headers["X-Api-Version"] == "2026-06-01"
    assert response.headers["X-Idempotency-Replayed"] == "false"
    status, content, _ = trial.sale(key="1")
    assert (status, content["code"]) == (400, "E_BAD_REQUEST") and "x-idempotency-key" in content["message"]


def test_record_made_offline_is_replayed_after_the_last_one_made_online(trial: Trial) -> None:
    _, online, _ = trial.sale()
    trial.type("clock +0s")
    operation = {
        "type": "REPLAY",
        "recorded_at": trial.until("clock")["now"],
        "record": {"id": online["id"]},
        "seed": online["journal"]["signature"],
        "content": trial.intention(),
    }
    content = {**trial.intention(), "operation": operation}
    made = replay_hash(content, ReplayHash.WHOLE_CONTENT, ReplayBase64.STANDARD)
    wrong = trial.ask("/records", content, x_replay_hash=made[::-1], x_replay_remaining="0")
    assert wrong[0] == 422 and "X-Replay-Hash" in wrong[1]["message"]
    status, replayed, _ = trial.ask("/records", content, x_replay_hash=made, x_replay_remaining="0")
    assert (status, replayed["journal"]["record"]) == (200, {"id": online["id"]})


@pytest.mark.parametrize(
    ("trouble", "status", "retry_after"),
    [("refuse 500", 500, None), ("refuse 503", 503, "1"), ("busy 7", 429, "7"), ("down 9", 503, "9")],
)
def test_fault_applies_once_or_until_cleared(trial: Trial, trouble: str, status: int, retry_after: str | None) -> None:
    held = trial.held()
    trial.does(trouble)
    refused, _, response = trial.sale()
    assert (refused, response.headers["Retry-After"]) == (status, retry_after)
    assert trial.sale()[0] == 200
    trial.does(f"always {trouble}")
    assert [trial.sale()[0] for _ in range(3)] == [status] * 3
    trial.does("well")
    assert trial.sale()[0] == 200
    assert trial.held() == held + 2


def test_retry_after_a_truncated_response_returns_the_same_response(trial: Trial) -> None:
    _, _, response = trial.sale()
    whole = int(response.headers["Content-Length"])
    for number, cut in enumerate((0, 1, 40, whole, whole + 100)):
        held, key = trial.held(), f"5a8b1c00-0000-4000-8001-{number:012x}"
        trial.does(f"drop {cut}")
        connection = trial.begin("/records", trial.intention(), key)
        got = b""
        while more := connection.sock.recv(65_536):
            got += more
        connection.close()
        assert len(got) == cut
        status, _, again = trial.sale(key)
        assert (status, again.headers["X-Idempotency-Replayed"]) == (200, "true")
        assert trial.held() == held + 1


def test_disconnect_before_processing_records_nothing(trial: Trial) -> None:
    held = trial.held()
    trial.does("drop-before")
    with pytest.raises(http.client.RemoteDisconnected):
        trial.sale()
    assert trial.held() == held


def test_stalled_request_runs_until_its_client_hangs_up(trial: Trial) -> None:
    held = trial.held()
    trial.does("stall")
    connection = trial.begin("/records", trial.intention(), KEY)
    assert trial.until("waits")["key"] == KEY
    assert trial.sale(KEY)[0] == 409
    assert trial.held() == held
    connection.close()
    while trial.until("answered")["trouble"] != "stall":
        pass
    assert trial.sale(KEY)[2].headers["X-Idempotency-Replayed"] == "true"
    assert trial.held() == held + 1


def test_delayed_response_arrives(trial: Trial) -> None:
    trial.does("slow 1")
    assert trial.sale()[0] == 200


def test_rejection_with_status_200_declares_nothing(trial: Trial) -> None:
    held = trial.held()
    trial.does("means-no")
    trial.sign_in()
    status, content, _ = trial.sale()
    assert (status, content["state"], content["logs"][0]["severity"]) == (200, "REJECTED", "ERROR")
    assert trial.held() == held


def test_records_containing_a_text_are_refused_until_cleared(trial: Trial) -> None:
    event = {**trial.intention(), "operation": {"type": "EVENT", "code": "1", "description": "bad apple"}}
    trial.does("reject-containing bad apple")
    rejected = trial.ask("/records", event)[1]
    assert (rejected["state"], trial.sale()[1]["state"]) == ("REJECTED", "ACCEPTED")
    assert json.loads(trial.ask(f"/records/{rejected['id']}?operation")[1]["operation"]) == event["operation"]
    trial.does("well")
    trial.does("refuse-containing bad apple")
    assert (trial.ask("/records", event)[0], trial.sale()[0]) == (400, 200)
    trial.does("well")
    assert trial.ask("/records", event)[1]["state"] == "COMPLETED"


def test_system_is_suspended_and_resumed_by_command(trial: Trial) -> None:
    (system,) = trial.began["systems"]
    trial.request(f"mode SUSPENDED {system}", "mode")
    assert (trial.sale()[0], trial.ask(f"/systems/{system}")[1]["mode"]) == (405, "SUSPENDED")
    trial.request("mode OPERATIVE", "mode")
    assert trial.sale()[0] == 200


def test_advancing_the_clock_expires_the_token(trial: Trial) -> None:
    trial.request("clock +25h", "clock")
    assert trial.sale()[0] == 401
    trial.sign_in()
    assert trial.sale()[0] == 200
    trial.request("clock now", "clock")


@pytest.mark.full
def test_invalid_commands_are_reported(trial: Trial) -> None:
    assert "one of whole_content" in trial.request("set replay_hash none", "misunderstood")["why"]
    assert trial.request("set replay_hash operation", "set")["value"] == "operation"
    trial.type("set replay_hash whole_content")
    trial.request("dance", "help")
    for options in (["--set", "colour=red"], ["--clock", "soon"], ["--does", "dance"], ["--journal", "/dev/null/a"]):
        assert run(TRIAL, *options).returncode == 2


@pytest.mark.full
def test_journal_file_has_what_was_sent_and_no_token(tmp_path: Path) -> None:
    file = tmp_path / "journal"
    with Trial("--journal", file, "--does", "means-no") as trial:
        assert trial.sale()[1]["state"] == "REJECTED"
        trial.sale(KEY)
        (_, line) = file.read_text(encoding="utf-8").splitlines()
        entry = json.loads(line)
        assert json.loads(entry["sent"])["content"] == trial.intention()
        assert entry["headers"]["x-idempotency-key"] == KEY and trial.token not in line
