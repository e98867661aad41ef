"""`tapmesh fiscal` end to end: the real agent and ledger against the mock API on loopback."""

import json
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from gateway.fiscal.outbox import open_outbox_read_only
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement.storage.fiscal_connection import FISCAL_ACKS_FILE
from mesh.core.kinds import Role
from tests.support.factory import LogWriter
from tests.support.fiscal.processes import COMPANY, FISCAL, World, world
from tests.support.fiscal.simulation import FISH
from tests.support.processes.programs import run

__all__ = ["world"]  # Fixtures.


@pytest.mark.journey
def test_sales_of_23_hours_are_declared_and_so_is_the_outage(world: World) -> None:
    world.set_up()
    with world.agent() as agent:
        agent.until("phase")
        for hours in (23, 12, 1):
            world.sells(2, hours)
        world.finishes(agent)
        agent.until("phase")
        world.sells(1)
        world.finishes(agent)
        assert "1 sales" not in world.does("status", "--dir", world.settlement)
    world.is_whole()
    events = [one["operation"] for one in world.journal()["records"]].count("EVENT")
    assert events >= 2, "the beginning, and the end of the outage"


@pytest.mark.parametrize(
    "trouble",
    ["refuse 500", "refuse 501", "refuse 401", "refuse 409", "busy 1", "down 1", "stall", "drop 0", "drop 100",
     "drop-before", "slow 300"],
)  # fmt: skip
@pytest.mark.full
def test_whatever_the_api_does_nothing_is_lost_or_sent_twice(shared: World, trouble: str) -> None:
    with shared.agent("--patience", "2") as agent:
        agent.until("ready")
        shared.trial.request(trouble, "does")
        shared.sells(2)
        shared.finishes(agent)
    shared.is_whole()


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    made = World(tmp_path_factory.mktemp("fiscal"))
    with made.trial:
        made.set_up()
        yield made


@pytest.mark.full
def test_temporary_refusals_are_retried_without_a_restart(shared: World) -> None:
    with shared.agent() as agent:
        shared.sells(1)
        shared.finishes(agent)  # It has a token now.
        for trouble in ("refuse 422", "refuse 405", "refuse 403"):
            shared.trial.request(trouble, "does")
            shared.sells(1)
            shared.finishes(agent)
        shared.trial.request("mode SUSPENDED", "mode")
        shared.sells(1)
        assert "SUSPENDED" in agent.until("trouble")["text"]
        shared.trial.request("mode OPERATIVE", "mode")
        shared.finishes(agent)
    shared.is_whole()


@pytest.mark.full
def test_rejected_sale_is_reported_and_later_sales_continue(world: World) -> None:
    world.set_up()
    world.trial.request("reject-containing Fish", "does")
    world.sells(1, 2, FISH)
    world.sells(1)
    with world.agent() as agent:
        assert "receipt 1 was rejected: REJECTED: the record was refused" in agent.until("trouble")["text"]
        world.finishes(agent)
    replace_machine(world)
    with world.agent("--take-over") as agent:
        assert "receipt 1 was rejected" in agent.until("trouble")["text"]
    status = world.does("status", "--dir", world.settlement)
    assert "1 sales declared, 1 REJECTED" in status and "injected fault" in status
    world.trial.request("well", "does")
    with world.agent("--retry-rejected") as agent:
        assert agent.until("declared")["receipt"] == 1
    (status,) = json.loads(world.does("status", "--dir", world.settlement, "--json"))
    assert (status["declared"], status["rejected"], world.journal()["sales"]) == (2, [], 2)


@pytest.mark.full
def test_register_without_a_system_is_reported_when_it_begins_to_sell(world: World) -> None:
    world.set_up()
    world.bar = LogWriter(world.venue.device("Bar B", Role.READER))
    world.arrives(world.bar)
    with world.agent() as agent:
        agent.until("phase")
        world.sells(1)
        assert "Bar B has no system" in agent.until("note")["text"]


@pytest.mark.full
def test_agent_resumes_after_a_kill_at_any_step(shared: World) -> None:
    shared.sells(4, 2)
    for _ in range(12):
        with shared.agent() as agent:
            agent.until("declared", "phase")
        # The agent may have finished between that event and the kill. The next one would then report nothing.
        with open_outbox_read_only(shared.settlement) as outbox:
            if any(sale.receipt == shared.sold for sale in outbox.sales()):
                break
    with shared.agent() as agent:
        shared.sells(1)
        shared.finishes(agent)
    shared.is_whole()


def test_second_agent_is_refused(shared: World) -> None:
    with shared.agent() as agent:
        agent.until("ready")
        assert "Only one may" in shared.does("run", "--dir", shared.settlement, fails=True)


@pytest.mark.full
def test_setup_resumes_after_any_failure_without_duplicates(world: World) -> None:
    for trouble in ("refuse 422", "drop 0", "drop-before", "refuse 400"):
        world.trial.request(trouble, "does")
        options = ("--dir", world.settlement, "--api", world.api, "--key", world.key)
        run(FISCAL, "setup", world.directory / "company.toml", *options)
    assert "found: taxpayer" in world.set_up()
    assert (world.settlement / "fiscal" / "api-key").stat().st_mode & 0o777 == 0o600
    (world.directory / "company.toml").write_text(COMPANY.replace('"Bar A"]', '"Bar A", "Bar B"]'))
    world.set_up()
    world.trial.type("journal")
    assert len(world.trial.until("journal")["systems"]) == 2


def replace_machine(world: World, files: Sequence[str] = (DATABASE_FILE, FISCAL_ACKS_FILE)) -> None:
    """Set up a replacement machine, by default with all entries and acknowledgements."""
    directory = world.settlement.with_name(f"{world.settlement.name}+")
    other = world.venue.device(directory.name, Role.SETTLEMENT).write_directory(directory)
    for name in files:
        if (world.settlement / name).exists():
            (other / name).write_bytes((world.settlement / name).read_bytes())
    world.settlement, world.ledger = other, other / DATABASE_FILE
    world.set_up()


@pytest.mark.full
def test_takeover_requires_the_operators_confirmation(world: World) -> None:
    world.set_up()
    world.sells(3, 5)
    with world.agent() as agent:
        agent.until("declared")
    replace_machine(world)
    assert "--take-over" in world.does("run", "--dir", world.settlement, fails=True)
    world.sells(1)
    with world.agent("--take-over") as agent:
        world.finishes(agent)
    world.is_whole()


@pytest.mark.proves("S4.3")
@pytest.mark.full
def test_register_whose_sales_are_a_day_old_gets_a_new_system(world: World) -> None:
    world.set_up()
    world.sells(1, 30)
    world.sells(1)
    with world.agent() as agent:
        assert "fiscal reset" in agent.until("trouble")["text"]
    unsent = world.directory / "unsent.csv"
    options = "--dir", world.settlement, "--unsent", unsent, "--decimal-comma"
    assert "2 sales are left" in world.does("reset", "Bar A", *options)
    assert re.fullmatch(r"receipt;time;with VAT\n(\d;[^;]+;\d+,\d\d\n){2}", unsent.read_text())
    assert "2 left for the accountant" in world.does("status", "--dir", world.settlement)
    world.sells(1)
    with world.agent() as agent:
        world.finishes(agent)
    replace_machine(world)
    world.sells(1)
    with world.agent("--take-over") as agent:
        world.finishes(agent)
    replace_machine(world, [DATABASE_FILE])
    world.sells(1)
    with world.agent("--take-over") as agent:
        world.finishes(agent)
    assert world.journal()["sales"] == 3, "sales that were left to the accountant are never sent"
    assert "3 sales declared, 2 left for the accountant" in world.does("status", "--dir", world.settlement)


@pytest.mark.full
def test_reset_on_a_new_machine_lists_only_undeclared_sales(world: World) -> None:
    world.set_up()
    world.sells(3, 2)
    with world.agent() as agent:
        world.finishes(agent)
    for number in (4, 5):
        replace_machine(world)
        world.sells(1)
        listed = world.does("reset", "Bar A", "--dir", world.settlement)
        assert "1 sales are left" in listed and f"\n{number}," in listed
    world.sells(1)
    with world.agent() as agent:
        world.finishes(agent)
    assert [system["sales"] for system in world.trial.request("journal", "journal")["systems"]] == [3, 0, 1]


def test_export_is_checked_by_the_venues_certificate_alone(shared: World) -> None:
    shared.sells(1)
    with shared.agent() as agent:
        shared.finishes(agent)
    file = shared.directory / "night.zip"
    shared.does("export", file, "--dir", shared.settlement)
    said = shared.does("check", file, "--root", shared.settlement / "root.pem")
    assert f"{shared.sold} of {shared.sold} sales have an API response" in said
    secret = shared.key.read_text().split()[1].encode()
    assert secret not in file.read_bytes()


@pytest.mark.parametrize(
    "answers",
    [
        {},
        {
            "replay_hash": "record_then_seed",
            "replay_base64": "url",
            "replay_record": "resolved",
            "resolved_id": "record",
        },
        {"replay_hash": "operation", "resolved_id": "replayed_by", "old_anchor": "refused", "remaining": "exact"},
    ],
    ids=str,
)
@pytest.mark.full
def test_probe_detects_the_api_settings(tmp_path: Path, answers: dict[str, str]) -> None:
    world = World(tmp_path, *(word for name, value in answers.items() for word in ("--set", f"{name}={value}")))
    with world.trial:
        world.set_up()
        calls = tmp_path / "answers.jsonl"
        said = world.does("probe", "--dir", world.settlement, "--answers", calls)
        assert "Ask support" not in said, said
        assert all(json.loads(line)["question"] for line in calls.read_text().splitlines())
        world.sells(2, 3)
        with world.agent() as agent:
            world.finishes(agent)
        world.trial.type("journal")
        assert 2 in [one["sales"] for one in world.trial.until("journal")["systems"]]
