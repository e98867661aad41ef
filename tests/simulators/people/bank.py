"""Ground truth for bank payouts: a bank that pays every line of every distinct file that it accepts.

This model imports nothing from the product. It reads the files as a bank would, and knows who holds each account.
"""

import csv
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from xml.etree import ElementTree as ET


@dataclass(slots=True)
class BankTransfer:
    run: str
    reference: str
    account: str
    cents: int
    is_returned: bool


@dataclass(slots=True)
class Bank:
    holders: dict[str, str] = field(default_factory=dict)
    """By account number. A transfer to any other account is returned."""
    transfers: list[BankTransfer] = field(default_factory=list)
    limits: dict[str, int] = field(default_factory=dict)
    """The most transfers that the organiser asked for, by run."""
    rejects_next: str = ""
    """`xml` or `csv`."""
    rejected: list[tuple[str, str]] = field(default_factory=list)
    _files: dict[bytes, tuple[str, bool]] = field(default_factory=dict)

    def submit(self, run: str, data: bytes) -> None:
        """Execute a file, unless it is empty or rejected, or exactly the same file was submitted before."""
        if data and data not in self._files:
            is_xml = data.startswith(b"<?xml")
            self._files[data] = run, is_xml
            if self.rejects_next == ("xml" if is_xml else "csv"):
                self.rejected.append((run, self.rejects_next))
                self.rejects_next = ""
                return
            for reference, account, amount in _read_xml(data) if is_xml else _read_csv(data):
                cents = int(Decimal(amount) * 100)
                self.transfers.append(BankTransfer(run, reference, account, cents, account not in self.holders))

    def irregularities(self, guests: set[str]) -> Iterator[str]:
        for one in self.transfers:
            if not one.is_returned and self.holders[one.account] not in guests:
                yield f"{self.holders[one.account]} received {one.cents / 100:.2f}"
        if len(set(self._files.values())) < len(self._files):
            yield "two exports of one run gave different files"
        for run, limit in self.limits.items():
            if (count := sum(one.run == run for one in self.transfers)) > limit:
                yield f"run {run} has {count} transfers, and the limit was {limit}"


def _read_xml(data: bytes) -> Iterator[tuple[str, str, str]]:
    for line in ET.fromstring(data).iterfind(".//{*}CdtTrfTxInf"):
        reference, account, amount = (line.findtext(f".//{{*}}{tag}", "") for tag in ("EndToEndId", "IBAN", "InstdAmt"))
        yield reference, account, amount


def _read_csv(data: bytes) -> Iterator[tuple[str, str, str]]:
    for row in csv.DictReader(data.decode("utf-8-sig").splitlines()):
        yield row["payment_id"].lstrip("'"), row["account"].lstrip("'"), row["amount"]
