"""`tapmesh report` covers every payment method."""

import csv

import pytest
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PAYMENT_METHODS
from mesh.payments.entries.sale import Order, SaleBody, Tender, open_amount_line
from mesh.payments.views.config.automerge_document import make_initial_change
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue
from tests.support.rules import make_config


@pytest.mark.parametrize("method", PAYMENT_METHODS, ids=lambda method: method.name)
def test_payment_method_appears_in_the_table_and_the_csv(tmp_path, method):
    venue, label = Venue(), PAYMENT_LABELS[method].lower()
    office = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    config = make_config("Field", zones=("field",))
    office.append(Kind.VENUE_CHANGE, make_initial_change(office.log_id, config))
    bar, order = LogWriter(venue.device("Bar A", Role.READER)), Order(b"", 0, 0, 0, (open_amount_line(650),))
    bar.append(Kind.SALE, SaleBody(1, bytes(16), order, (Tender(method, 650, bytes(16)),)).encode())
    directory = bar.device.write_directory(tmp_path / "bar")
    store_logs(directory, office, bar)

    result = CliRunner().invoke(main, ["report", str(directory), "--csv", str(tmp_path / "sales.csv")])
    assert result.exit_code == 0, result.output
    headings, day = result.stdout.lower().splitlines()[4:6]
    assert day[: headings.index(label) + len(label)].endswith(" 6.50"), "columns are right-aligned"
    (row,) = csv.DictReader((tmp_path / "sales.csv").read_text(encoding="utf-8-sig").splitlines())
    assert label in row.values() and row["amount"] == "6.50"
