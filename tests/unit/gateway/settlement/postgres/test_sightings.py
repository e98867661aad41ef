"""A sale that only a till's sighting shows, and the adjustment that posts it, in the reports of a PostgreSQL ledger."""

import csv
import json

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.sighting import encode_sighting
from tests.support.histories.adjustments import fill
from tests.support.histories.clone_case import uploads
from tests.support.night.closing import tapmesh
from tests.support.settlement.stores import PostgresLedgers
from tests.support.settlement.trader_event import TraderEvent


@pytest.mark.full
def test_sighted_sale_counts_once_when_posted_and_when_it_arrives(tmp_path, database_address):
    event, file = TraderEvent(tmp_path, "A"), tmp_path / "balances.csv"
    (dead,) = event.bars

    def figures(without):
        """Restart the ledger and upload. Return the missing sales, and the CSV's unposted amount."""
        with PostgresLedgers(database_address).open(event.ledger, event.venue.root) as ledger:
            ledger.accept(uploads([log for log in event.logs if log not in without]))
        tapmesh("settlement", "verify", "--dir", event.ledger)
        summary = json.loads(tapmesh("settlement", "summary", "--dir", event.ledger, "--json"))
        tapmesh("settlement", "takings", event.ledger, "--wristbands", file)
        (row,) = csv.DictReader(file.read_text("utf-8-sig").splitlines())
        file.unlink()
        assert (summary["difference_minor"], summary["owed_to_guests_minor"], row["left"]) == (0, 19_300, "193.00")
        return summary["missing_sales_minor"], row.get("unposted")

    sale = event.guest.sell(dead.log, 700)
    event.till.open_log(Lane.CONTROL).append(Kind.SIGHTING, encode_sighting(event.guest.sealed))
    assert figures(without=dead.logs) == (700, "-7.00")
    fill(event.office, [sale], wristband_minor=-700, sales_minor=700, serial=dead.serial)
    assert figures(without=dead.logs) == figures(without=()) == (0, None)
