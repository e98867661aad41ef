"""The fiscal agent and the mock fiscal API as real processes, with one register."""

import json
from collections.abc import Iterator, Sequence
from contextlib import closing
from copy import replace
from pathlib import Path
from typing import Any, Final

import pytest

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.kinds import Kind, Lane, Role
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.support.factory import LogWriter, Venue
from tests.support.fiscal.sales import BEERS, PRICES, sold
from tests.support.processes.commands import TAPMESH
from tests.support.processes.programs import Program, run, run_ok

FISCAL: Final = "gateway.fiscal.cli:fiscal"
TRIAL: Final = "gateway.fiscal_trial.__main__:fiscal_trial"
HOUR_MS: Final = 3_600_000
COMPANY: Final = """
[company]
legal_name = "Riverside Festival SAS"
trade_name = "Riverside"
siren = "123456782"
fiscal_year_ends = "12-31"
address = { number = "12", street = "quai de Saône", postcode = "69002", city = "Lyon" }
proof = "SELF_ATTESTATION"
[[location]]
name = "Main site"
siret = "12345678200010"
address = { number = "12", street = "quai de Saône", postcode = "69002", city = "Lyon" }
registers = ["Bar A"]
"""


def is_acknowledged(bar):
    logs = json.loads(run_ok(TAPMESH, "status", bar, "--json"))["own"]["logs"]
    return all(log["receipt_seq"] == log["head_seq"] for log in logs if log["lane"] == "MONEY")


class World:
    """A settlement directory, one register and the mock API."""

    def __init__(self, directory: Path, *options: str) -> None:
        self.directory = directory
        self.venue = Venue()
        self.settlement = self.venue.device("settlement", Role.SETTLEMENT).write_directory(directory / "settlement")
        manager = LogWriter(self.venue.device("office", Role.MANAGER), Lane.CONTROL)
        manager.append(Kind.CATALOGUE, PRICES.encode())
        self.bar = LogWriter(self.venue.device("Bar A", Role.READER))
        self.sold = 0
        self.ledger = self.settlement / DATABASE_FILE
        self.trial = Program(TRIAL, "--port", "0", "--json", "--set", "tokens_per_minute=1000", *options)
        began = self.trial.until("listening")
        self.api = f"http://127.0.0.1:{began['port']}"
        self.key = directory / "account.key"
        self.key.touch(mode=0o600)
        self.key.write_text(f"{began['group']['key']}\n{began['group']['secret']}\n")
        (directory / "company.toml").write_text(COMPANY)
        self.arrives(manager)

    def arrives(self, *logs: LogWriter) -> None:
        """Deliver new entries to the ledger, as a gateway would."""
        with closing(SqliteLedger(self.ledger, self.venue.root)) as ledger:
            for log in logs:
                outcomes = ledger.accept([OfferedBatch(*one) for one in log.runs()])
                assert {one.code for one in outcomes} == {BatchStatus.ACCEPTED}

    def sells(self, sales: int, hours_ago: float = 0.0, lines: Sequence[Any] = BEERS) -> None:
        for _ in range(sales):
            self.sold += 1
            self.bar.time_ms = SYSTEM_RUNTIME.unix_ms() - int(hours_ago * HOUR_MS)
            body = replace(sold(*lines), number=self.sold, nonce=self.sold.to_bytes(16, "big"))
            order = replace(body.order, begun_ms=self.bar.time_ms - 10_000)
            self.bar.append(Kind.SALE, replace(body, order=order).encode())
        self.arrives(self.bar)

    def does(self, *words: str | Path, fails: bool = False) -> str:
        """Run a command and return its output."""
        done = run(FISCAL, *words)
        assert bool(done.returncode) == fails, (done.stdout, done.stderr)
        return done.stderr if fails else done.stdout

    def set_up(self, settlement: Path | None = None, *, fails: bool = False) -> str:
        where = ("--dir", settlement or self.settlement, "--api", self.api, "--key", self.key)
        return self.does("setup", self.directory / "company.toml", *where, fails=fails)

    def agent(self, *options: str | Path, directory: Path | None = None) -> Program:
        where = ("--dir", directory or self.settlement, "--json")
        return Program(FISCAL, "run", *where, *options)

    def journal(self) -> dict[str, Any]:
        return self.trial.request("journal", "journal")["systems"][-1]

    def is_whole(self) -> None:
        """Every sale once, in order, in an unbroken chain."""
        journal = self.journal()
        assert journal["is_unbroken"] and not journal["open_intentions"] and not journal["still_to_replay"]
        numbers = [one["number"] for one in journal["records"] if one["operation"] == "RECEIPT"]
        assert [int(one.rpartition("-")[2]) for one in numbers] == list(range(1, self.sold + 1))

    def finishes(self, agent: Program) -> None:
        """Wait until the agent has declared all sales."""
        while (line := agent.until("declared"))["receipt"] < self.sold:
            assert line["register"] == "Bar A"


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    made = World(tmp_path)
    with made.trial:
        yield made
