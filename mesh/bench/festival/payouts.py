"""Measures a payout run with the real programs, on a generated festival in which every second wristband is claimed."""

import json
import re
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import trio
from stdnum import iban

from mesh.bench.festival.layout import FestivalSize
from mesh.bench.festival.organiser import Organiser, open_organiser
from mesh.bench.festival.programs import InvalidMeasurement
from mesh.bench.festival.run import Report, prepare_festival
from mesh.bench.machine import describe_machine
from mesh.core.text import format_count
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.holdings import entry_reader
from mesh.payments.views.payable import assess_payable

SALES_PER_CLAIM: Final = 10
_RESULT_KEYS: Final = {"import 1": "payouts import", "run --sign": "payouts run --sign", "export": "payouts export"}
_PAYER: Final = ("--name", "Riverside", "--iban", "DE89370400440532013000")
_TRANSFER: Final = re.compile(r">([0-9]+)\.([0-9]{2})</InstdAmt>.*?<IBAN>(\w+)<")


def measure_payouts(
    claims: int, readers: int, keep: Path | None, report: Report, max_transfers: int | None = None
) -> dict[str, Any]:
    """Return the usage of each command. The festival is generated under `keep`, unless it is there."""
    with TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        size = FestivalSize(claims * SALES_PER_CLAIM, readers, has_ended=True)
        stores = prepare_festival(keep or Path(scratch), size, report)

        async def measure() -> dict[str, Any]:
            async with open_organiser(stores, Path(scratch), report) as organiser:
                await organiser.end_event()
                await pay_claims(organiser, claims, max_transfers)
            return {key: organiser.usages[name] for key, name in _RESULT_KEYS.items()}

        return {"claims": claims, "commands": trio.run(measure), "machine": describe_machine()}


async def pay_claims(organiser: Organiser, claims: int, max_transfers: int | None = None) -> None:
    """Import, sign and export the claims, and compare the bank files with the balances."""
    directory = organiser.directory
    path = directory.path / "claims.csv"
    expected = await trio.to_thread.run_sync(_write_claims, organiser.manager, claims, path)
    await organiser.run("payouts", "import", str(path), f"--venue={directory.office}", measured_as="payouts import")
    limit = () if max_transfers is None else ("--max-transfers", str(max_transfers), "--all")
    await organiser.run_connected("payouts", "run", "--sign", *limit, measured_as="payouts run --sign")
    out = ("--all", "--ledger", organiser.ledger, "--out", str(directory.path), "--json")
    options = *out, *_PAYER, "--earlier-runs=none"  # The office is a copy.
    exported = json.loads(await organiser.run_connected("payouts", "export", *options, measured_as="payouts export"))
    files = [_TRANSFER.findall(await trio.Path(run["files"][0]).read_text("ascii")) for run in exported["runs"]]
    paid = sorted((account, int(euros + cents)) for file in files for euros, cents, account in file)
    if paid != sorted(expected) or max(map(len, files)) > (max_transfers or claims):
        raise InvalidMeasurement("the bank files do not pay every claim its balance once, within the limit")
    organiser.report(f"paid {len(paid):,} claims in {format_count(len(files), 'file')}")


def _write_claims(manager: Path, claims: int, path: Path) -> list[tuple[str, int]]:
    """Write a list of wristbands that can be paid, and return the account and balance of each."""
    with open_holdings(manager) as holdings:
        cards = holdings.views.cards
        read_entry = entry_reader(holdings)
        assessed = (assess_payable(holdings.views, card, read_entry) for card in sorted(cards.cards()))
        chosen = list(
            islice((payable.card for payable in assessed if payable.amount_minor and not payable.holds), claims)
        )
        balances = [cards.account(card).balance_minor for card in chosen]
    accounts = (f"37040044{number:010}" for number in range(len(chosen)))
    ibans = [f"DE{iban.calc_check_digits(f'DE00{account}')}{account}" for account in accounts]
    rows = [f"{card.hex()},Jörg Müßig,{account}" for card, account in zip(chosen, ibans, strict=True)]
    path.write_text("\n".join(["wristband,name,iban", *rows]), "utf-8")
    return list(zip(ibans, balances, strict=True))
