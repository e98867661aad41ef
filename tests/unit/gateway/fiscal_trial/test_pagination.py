"""Lists of the mock fiscal API: order, page size, tokens and filters."""

import pytest

from gateway.fiscal_trial.settings import ListOrder
from tests.support.fiscal.sample_records import SYSTEM
from tests.unit.gateway.fiscal_trial.client import Client, assert_error


@pytest.mark.parametrize("order", ListOrder)
def test_pages_have_ten_records_by_default_and_survive_insertions(order):
    client = Client(list_order=order)
    ids = [client.begin_sale() for _ in range(12)]
    first = client.send("GET", f"/records?system_id={client.system}").body
    assert (len(first["results"]), first["pagination"]["limit"]) == (10, 10)
    added = client.begin_sale()
    last = client.send("GET", first["pagination"]["next"]).body
    assert "pagination" not in last
    listed = [item["content"]["id"] for item in first["results"] + last["results"]]
    assert listed == ([*ids, added] if order is ListOrder.OLDEST_FIRST else ids[::-1])


def test_token_must_be_escaped(client):
    client.sell("B07-1")
    token = client.send("GET", "/records?limit=1").body["pagination"]["token"]
    assert_error(client.send("GET", f"/records?token={token}"), 400, "query.token must be padded base64")


def test_records_are_filtered_by_system_and_type():
    client = Client(systems=2)
    sold = {}
    for system in client.state.chains:
        client.system = system
        sold[system] = client.sell("B07-1")["id"]
    assert len(client.listed("/records?limit=3")) == 4
    for system, receipt in sold.items():
        query = f"system_id={system}&type=TRANSACTION::RECEIPT,TRANSACTION::CORRECTION"
        assert [item["id"] for item in client.listed(f"/records?{query}")] == [receipt]
    assert client.listed(f"/records?system_id={SYSTEM}") == client.listed("/files") == []
