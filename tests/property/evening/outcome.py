"""The stores that an evening left, the ledger of their entries, and the independent program's audit of them."""

import csv
import ssl
from contextlib import closing
from datetime import datetime
from io import StringIO

from click.testing import CliRunner

from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.cli import main
from mesh.core.chain import encode_batch
from mesh.core.kinds import Role
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from tests.property.evening.tally import cents, line_totals, local_hour
from tests.support.settlement.auditor import AUDITOR

BATCH_ENTRIES = 50


class Outcome:
    def __init__(self, evening, ledgers):
        venue = evening.venue
        self.stations, self.tally, self.cancellations = evening.stations, evening.tally, evening.cancellations
        self.root, self.office = venue.authority.root, venue.office.directory
        self.logs = {}
        """The entries that the devices signed, by log id."""
        for host in (venue.office, *venue.registers):
            with closing(BatchStore(host.directory / OWN_FILE, Durability.PROCESS, read_only=True)) as store:
                for log in store.logs():
                    self.logs[log.log_id] = [entry for batch in store.runs(log.log_id) for entry in batch]
        self.ledger = self.office.with_name("settlement")
        venue.authority.device("settlement", Role.SETTLEMENT).write_directory(self.ledger)
        with ledgers.open(self.ledger, self.root) as ledger:
            for result in ledger.accept([OfferedBatch(*batch) for batch in self.batches()]):
                assert result.code is BatchStatus.ACCEPTED and not result.set_aside, result
        entries = [entry for entries in self.logs.values() for entry in entries]
        self.audit = AUDITOR.audit(ssl.DER_cert_to_PEM_cert(self.root.der).encode(), entries)

    def batches(self):
        for log_id, entries in self.logs.items():
            for start in range(0, len(entries), BATCH_ENTRIES):
                batch = entries[start : start + BATCH_ENTRIES]
                yield log_id, len(batch), encode_batch(batch)

    def audited_lines(self, key):
        """Sum the audit's lines by `key(device, posting)`. Unlike a receipt, it says which method paid for a line."""
        return line_totals(
            (key(device, line), line.quantity, -line.amount, -line.vat)
            for device, register in self.audit.registers.items()
            for line in register.postings
            if line.product is not None
        )

    def export(self, *arguments):
        """Run a command whose last argument is the option for a CSV file, and return the file's rows."""
        path = self.ledger / "export.csv"
        path.unlink(missing_ok=True)
        tapmesh(*arguments, path)
        rows = list(csv.DictReader(StringIO(path.read_text(encoding="utf-8-sig"))))
        for row in rows:  # The evening ends with its registers still open.
            assert row.pop("provisional").startswith("waiting for ")
        return rows


def tapmesh(*arguments):
    result = CliRunner().invoke(main, list(map(str, arguments)), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def csv_amounts(row):
    return int(row["number"]), cents(row["amount"]), cents(row["VAT"] or "0")


def product_label(line):
    return "tip" if line.account == "tips" else line.product or "typed amounts"


def hour_of(timestamp):
    return local_hour(1000 * int(datetime.fromisoformat(timestamp).timestamp()))
