"""Measures a payout run with the real programs, on a generated festival in which every second wristband is claimed."""

from __future__ import annotations

import json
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
from mesh.demo.event import LOOPBACK
from mesh.limits import TABLE_ROWS_MAX
from mesh.office.payouts.planning import entry_reader
from mesh.office.registry_recovery import confirm_moved
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.service.night import open_holdings
from mesh.shell.storage.store import REPLICA_FILE
from mesh.views.night.nights import current_night, find_nights
from mesh.views.payable import assess_payable

SALES_PER_CLAIM: Final = 10
_DEBTOR: Final = ("--name", "Riverside", "--iban", "DE89370400440532013000")


def measure_payouts(claims: int, readers: int, keep: Path | None, report: Report) -> dict[str, Any]:
    """Return the usage of each command. The festival is generated under `keep`, unless it is there."""
    with TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        stores = prepare_festival(keep or Path(scratch), FestivalSize(claims * SALES_PER_CLAIM, readers), report)
        copy = stores.copy_to(Path(scratch, "copy"), DeviceName.GATEWAY, DeviceName.SETTLEMENT)
        shutil.copytree(stores.office, copy.office)
        confirm_moved(copy.office)
        # An office that has followed the festival.
        shutil.copy(copy.device(DeviceName.GATEWAY) / REPLICA_FILE, copy.office / MANAGER_DIRECTORY)
        return {"claims": claims, "commands": trio.run(_measure, copy, claims, report), "machine": describe_machine()}


async def _measure(directory: FestivalDirectory, claims: int, report: Report) -> dict[str, Any]:
    report("starting the ledger and the gateway")
    async with open_programs(directory) as programs:
        settlement = await programs.settlement()
        gateway = await programs.gateway(settlement, "--listen", f"{LOOPBACK}:0")
        ledger, peer = (await settlement.first("ready"))["address"], await peer_option(gateway)
        return await trio.to_thread.run_sync(_Office(directory, peer, report).pay, claims, ledger)


class _Office:
    def __init__(self, directory: FestivalDirectory, peer: str, report: Report) -> None:
        self._directory, self._report = directory, report
        self._network = ("--no-mdns", "--interface", LOOPBACK, peer)
        self._usages: dict[str, Any] = {}

    def pay(self, claims: int, ledger: str) -> dict[str, Any]:
        self._end_event()
        rows, expected_minor = self._draw_claims(claims)
        step = TABLE_ROWS_MAX - 1
        for number, first in enumerate(range(0, claims, step), 1):
            path = self._directory.path / f"claims-{number}.csv"
            path.write_text("\n".join(["wristband,name,iban", *rows[first : first + step]]), "utf-8")
            self._run("payouts", "import", str(path), measured_as=f"import {number}")
        self._run("payouts", "run", "--sign", *self._network, measured_as="run --sign")
        out = ("--ledger", ledger, "--out", str(self._directory.path), "--json")
        options = *out, *_DEBTOR, "--earlier-runs=none"  # The office is a copy.
        exported = self._run("payouts", "export", *options, *self._network, measured_as="export")
        xml = Path(json.loads(exported)["files"][0]).read_text("ascii")
        totals = f"<NbOfTxs>{claims}</NbOfTxs><CtrlSum>{expected_minor // 100}.{expected_minor % 100:02}</CtrlSum>"
        if totals not in xml or xml.count("<CdtTrfTxInf>") != claims:
            raise InvalidMeasurement("the bank file does not pay every claim its balance")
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

    def _draw_claims(self, claims: int) -> tuple[list[str], int]:
        """Return the rows for wristbands that can be paid, and the sum of their balances."""
        with open_holdings(self._directory.office / MANAGER_DIRECTORY) as holdings:
            cards, read_entry = holdings.views.cards, entry_reader(holdings)
            assessed = (assess_payable(holdings.views, card, read_entry) for card in sorted(cards.cards()))
            chosen = [one.card for one in islice((x for x in assessed if x.amount_minor and not x.holds), claims)]
            expected_minor = sum(cards.account(card).balance_minor for card in chosen)
        accounts = (f"37040044{number:010}" for number in range(len(chosen)))
        ibans = (f"DE{iban.calc_check_digits(f'DE00{account}')}{account}" for account in accounts)
        return [f"{card.hex()},Jörg Müßig,{one}" for card, one in zip(chosen, ibans, strict=True)], expected_minor

    def _run(self, *arguments: str, measured_as: str | None = None) -> str:
        self._report(f"running '{' '.join(arguments[:2])}'")
        usage, result = run_command(*arguments, "--venue", str(self._directory.office))
        if result.returncode:
            raise InvalidMeasurement(f"'{' '.join(arguments[:2])}' failed: {result.stderr}")
        if measured_as is not None:
            self._usages[measured_as] = asdict(usage)
        return result.stdout
