"""Measures a payout run with the real programs, on a generated festival in which every second wristband is claimed."""

from __future__ import annotations

import json
import re
import shutil
from dataclasses import asdict
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import trio
from stdnum import iban

from mesh.bench.festival.layout import DeviceName, FestivalDirectory, FestivalSize
from mesh.bench.festival.programs import InvalidMeasurement, open_programs, peer_option, run_command
from mesh.bench.festival.run import Report, prepare_festival
from mesh.bench.machine import describe_machine
from mesh.core.kinds import SELLING
from mesh.core.text import format_count
from mesh.demo.event import LOOPBACK
from mesh.office.registry_recovery import confirm_moved
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.holdings import entry_reader
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.payable import assess_payable
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.storage.store import REPLICA_FILE

SALES_PER_CLAIM: Final = 10
_PAYER: Final = ("--name", "Riverside", "--iban", "DE89370400440532013000")
_TRANSFER: Final = re.compile(r">([0-9]+)\.([0-9]{2})</InstdAmt>.*?<IBAN>(\w+)<")


def measure_payouts(
    claims: int, readers: int, keep: Path | None, report: Report, max_transfers: int | None = None
) -> dict[str, Any]:
    """Return the usage of each command. The festival is generated under `keep`, unless it is there."""
    with TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        stores = prepare_festival(keep or Path(scratch), FestivalSize(claims * SALES_PER_CLAIM, readers), report)
        copy = stores.copy_to(Path(scratch, "copy"), DeviceName.GATEWAY, DeviceName.SETTLEMENT)
        shutil.copytree(stores.office, copy.office)
        confirm_moved(copy.office)
        # An office that has followed the festival.
        shutil.copy(copy.device(DeviceName.GATEWAY) / REPLICA_FILE, copy.office / MANAGER_DIRECTORY)
        commands = trio.run(_measure, copy, claims, max_transfers, report)
        return {"claims": claims, "commands": commands, "machine": describe_machine()}


async def _measure(
    directory: FestivalDirectory, claims: int, max_transfers: int | None, report: Report
) -> dict[str, Any]:
    report("starting the ledger and the gateway")
    async with open_programs(directory) as programs:
        settlement = await programs.settlement()
        gateway = await programs.gateway(settlement, "--listen", f"{LOOPBACK}:0")
        ledger, peer = (await settlement.first("ready"))["address"], await peer_option(gateway)
        return await trio.to_thread.run_sync(_Office(directory, peer, report).pay, claims, max_transfers, ledger)


class _Office:
    def __init__(self, directory: FestivalDirectory, peer: str, report: Report) -> None:
        self._directory, self._report = directory, report
        self._network = ("--no-mdns", "--interface", LOOPBACK, peer)
        self._usages: dict[str, Any] = {}

    def pay(self, claims: int, max_transfers: int | None, ledger: str) -> dict[str, Any]:
        self._end_event()
        rows, expected = self._draw_claims(claims)
        path = self._directory.path / "claims.csv"
        path.write_text("\n".join(["wristband,name,iban", *rows]), "utf-8")
        self._run("payouts", "import", str(path), measured_as="import 1")
        limit = () if max_transfers is None else ("--max-transfers", str(max_transfers), "--all")
        self._run("payouts", "run", "--sign", *limit, *self._network, measured_as="run --sign")
        out = ("--all", "--ledger", ledger, "--out", str(self._directory.path), "--json")
        options = *out, *_PAYER, "--earlier-runs=none"  # The office is a copy.
        exported = json.loads(self._run("payouts", "export", *options, *self._network, measured_as="export"))
        files = [_TRANSFER.findall(Path(run["files"][0]).read_text("ascii")) for run in exported["runs"]]
        paid = sorted((account, int(euros + cents)) for file in files for euros, cents, account in file)
        if paid != sorted(expected) or max(map(len, files)) > (max_transfers or claims):
            raise InvalidMeasurement("the bank files do not pay every claim its balance once, within the limit")
        self._report(f"paid {len(paid):,} claims in {format_count(len(files), 'file')}")
        return self._usages

    def _end_event(self) -> None:
        """The generated festival is still selling in its last night."""
        self._run("venue", "publish", *self._network)
        devices = open_authority(self._directory.office / AUTHORITY_DIRECTORY).active_devices()
        names = [device.name for device in devices if device.roles & SELLING]
        with open_holdings(self._directory.office / MANAGER_DIRECTORY) as holdings:
            nights = current_night(find_nights(holdings.views)).number
        self._run("night", "write-off", *names, *self._network)
        self._run("night", "end-event", "--night", str(nights), *self._network)

    def _draw_claims(self, claims: int) -> tuple[list[str], list[tuple[str, int]]]:
        """Return the rows for wristbands that can be paid, and the account and balance of each."""
        with open_holdings(self._directory.office / MANAGER_DIRECTORY) as holdings:
            cards, read_entry = holdings.views.cards, entry_reader(holdings)
            assessed = (assess_payable(holdings.views, card, read_entry) for card in sorted(cards.cards()))
            chosen = [one.card for one in islice((x for x in assessed if x.amount_minor and not x.holds), claims)]
            balances = [cards.account(card).balance_minor for card in chosen]
        accounts = (f"37040044{number:010}" for number in range(len(chosen)))
        ibans = [f"DE{iban.calc_check_digits(f'DE00{account}')}{account}" for account in accounts]
        rows = [f"{card.hex()},Jörg Müßig,{one}" for card, one in zip(chosen, ibans, strict=True)]
        return rows, list(zip(ibans, balances, strict=True))

    def _run(self, *arguments: str, measured_as: str | None = None) -> str:
        self._report(f"running '{' '.join(arguments[:2])}'")
        usage, result = run_command(*arguments, "--venue", str(self._directory.office))
        if result.returncode:
            raise InvalidMeasurement(f"'{' '.join(arguments[:2])}' failed: {result.stderr}")
        if measured_as is not None:
            self._usages[measured_as] = asdict(usage)
        return result.stdout
