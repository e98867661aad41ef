"""A price list that LibreOffice Calc saved, from the preview to a sale in the ledger."""

import csv
import json
import subprocess
from urllib.request import urlopen

import pytest

from tests.support.deadline import DEADLINE_S
from tests.support.processes.commands import CATALOGUE, SETTLEMENT
from tests.support.processes.deployment import (
    Reader,
    create_office,
    enrol,
    peer_option,
    port_of,
    publish_list,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import eventually, run_ok

PRICES = """Product,Price,VAT,Bars,Supplier
Crêpe,4.5,10,bar a / food + drinks,Marie
Beer,6.5,20,All,Brewery
Fries,4,10,Food + Drinks,
"""


@pytest.mark.full
@pytest.mark.proves("S3.1")
def test_a_workbook_is_previewed_published_sold_and_settled(tmp_path, stack, require_program):
    (tmp_path / "prices.csv").write_text(PRICES, encoding="utf-8")
    calc = (require_program("soffice"), f"-env:UserInstallation={(tmp_path / 'profile').as_uri()}", "--headless")
    conversion = ("--infilter=CSV:44,34,76,1,,1033", "--convert-to", "xlsx", "prices.csv")
    subprocess.run([*calc, *conversion], cwd=tmp_path, check=True, capture_output=True, timeout=DEADLINE_S)
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, "product,price,vat\nBeer,6.00,20\n")
    bar = Reader(enrol(office, "Bar A", "reader"), stack)
    enrol(office, "Food + Drinks", "reader")
    ledger, gate = enrol(office, "Settlement", "settlement"), enrol(office, "Gate", "gateway")
    service = stack.enter_context(start_settlement(ledger))
    gateway = stack.enter_context(start_gateway(gate, port_of(service)))
    bar.start(peer_option(gateway), "--screen", "0", nfc=False)
    bar.request("float 100")

    publish = ("publish", tmp_path / "prices.xlsx", "--venue", office, "--no-mdns", peer_option(bar.program))
    preview = run_ok(CATALOGUE, *publish, "--dry-run")
    assert "new: Crêpe, EUR 4.50; VAT 10 %; bars Bar A, Food + Drinks" in preview
    assert "Beer: EUR 6.50, was EUR 6.00" in preview and "supplier" in preview.lower() and "WARNING" not in preview
    bar.request("order beer")
    assert bar.request("cash", "paid")["amount_minor"] == 600

    published = run_ok(CATALOGUE, *publish)
    assert published.startswith(preview.partition("Dry run")[0]) and "Published to Bar A" in published
    with urlopen(f"http://127.0.0.1:{bar.program.first('screen')['port']}/prices") as response:
        assert [product[1] for product in json.load(response)["products"]] == ["Crêpe", "Beer"]
    bar.request("order 2 crêpe, beer")
    assert bar.request("cash", "paid")["amount_minor"] == 1550

    def has_both_sales():
        export = tmp_path / "takings.csv"
        export.unlink(missing_ok=True)
        run_ok(SETTLEMENT, "takings", "--dir", ledger, "--products", export)
        with export.open(encoding="utf-8-sig", newline="") as file:
            amounts = {row["product"]: row["amount"] for row in csv.DictReader(file)}
        return (amounts.get("Beer"), amounts.get("Crêpe")) == ("12.50", "9.00")

    eventually(has_both_sales)
