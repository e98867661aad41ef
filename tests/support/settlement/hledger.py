"""Imports an exported journal into hledger, with the rules file of the manual."""

import csv
import os
import re
import subprocess
from decimal import Decimal
from pathlib import Path

MANUAL = Path(__file__).parents[3] / "docs/guide/accounts.md"


def hledger_balances(journal, *query):
    """Return the accounts that are not zero, in cents. hledger fails on a transaction that does not balance."""
    (rules,) = re.findall(r"```\n(skip .*?)```", MANUAL.read_text("utf-8"), re.DOTALL)
    journal.with_suffix(".csv.rules").write_text(rules, "utf-8")
    command = ["hledger", "-f", journal, "balance", "--no-total", "-O", "csv", *query]
    printed = subprocess.check_output(command, encoding="utf-8", env=os.environ | {"LC_ALL": "C.UTF-8"})
    _, *rows = csv.reader(printed.splitlines())
    return {account: int(Decimal(amount.removesuffix(" EUR")) * 100) for account, amount in rows}
