"""Provisioning in the mock fiscal API: accounts, relations, states and modes."""

from typing import Final

import pytest

from gateway.fiscal_trial.initial_state import TrialKey
from gateway.fiscal_trial.resources import set_system_mode
from tests.support.fiscal.sample_records import ANCHOR, RECEIPT, with_field
from tests.unit.gateway.fiscal_trial.client import assert_error, transaction

ADDRESS: Final = {
    "line": {"type": "STREET_NUMBER", "street": "Rue Haute", "number": "2"},
    "code": "69001",
    "city": "Lyon",
    "country": "FR",
}
UNIT: Final = {"type": "UNIT", "name": "Second festival"}
TAXPAYER: Final = {"type": "COMPANY", "name": {"legal": "Fête SAS", "trade": "Fête"}, "address": ADDRESS}
COMMISSIONED: Final = {"state": "COMMISSIONED"}


def branch(taxpayer_id):
    return {"type": "BRANCH", "taxpayer": {"id": taxpayer_id}, "name": "Main stage", "address": ADDRESS}


def provision(client):
    """Create a taxpayer, a location and a system without commissioning them, and return their ids."""
    taxpayer = client.ok("POST", "/taxpayers", TAXPAYER)["id"]
    location = client.ok("POST", "/locations", branch(taxpayer))["id"]
    device = {**client.state.resources[client.system].fields, "location": {"id": location}}
    client.system = client.ok("POST", "/systems", device)["id"]
    return {"taxpayers": taxpayer, "locations": location, "systems": client.system}


def test_group_manages_units_and_units_see_only_their_own_resources(client):
    (other_taxpayer,) = client.listed("/taxpayers")
    assert_error(client.send("POST", "/organizations", UNIT), 405, "needs the GROUP's token")
    client.sign_in(client.group)
    assert_error(client.send("POST", "/taxpayers", TAXPAYER), 405, "needs a unit's token")
    assert_error(client.post(client.intention()), 405, "needs a unit's token")
    unit = client.ok("POST", "/organizations", UNIT)["id"]
    subject = {"type": "API_KEY", "name": "bar-7"}
    assert_error(client.send("POST", "/subjects", {**subject, "name": "Bar 7"}), 400, "lower-case")
    created = client.send("POST", "/subjects", subject, x_scope_identifier=unit)
    assert created.headers["x-scope-identifier"] == unit
    key = TrialKey(**created.body["content"]["credentials"])
    assert [item["credentials"] for item in client.listed("/subjects", x_scope_identifier=unit)] == [{"key": key.key}]
    client.sign_in(key)
    assert client.send("GET", "/locations").body == {"results": []}
    assert_error(client.send("POST", "/locations", branch(other_taxpayer["id"])), 422, "in /taxpayers is visible")
    assert_error(client.post(client.intention()), 405, "in /systems is visible")


def test_subject_without_a_scope_belongs_to_the_group(client):
    client.sign_in(client.group)
    subject = client.ok("POST", "/subjects", {"type": "API_KEY", "name": "unscoped"})
    client.sign_in(TrialKey(**subject["credentials"]))
    assert_error(client.send("POST", "/taxpayers", TAXPAYER), 405, "needs a unit's token")


def test_provisioning_requests_are_validated(client):
    assert_error(client.send("POST", "/taxpayers", with_field(TAXPAYER, "address", None)), 400, "address is missing")
    french = {"type": "FR", "tax_id_number": "123", "credentials": {"type": "SELF_ATTESTATION"}}
    response = client.send("POST", "/taxpayers", {**TAXPAYER, "fiscalization": french})
    assert_error(response, 400, "tax_id_number must be a SIREN")
    response = client.send("PATCH", f"/systems/{client.system}", {"software": {"name": "a"}})
    assert_error(response, 400, "software.version is missing")


def test_commissioning_is_ordered_and_decommissioning_is_permanent(client):
    path = {collection: f"/{collection}/{id_}" for collection, id_ in provision(client).items()}
    assert_error(client.post(client.intention()), 405, "is ACQUIRED")
    assert_error(client.send("PATCH", path["systems"], {"mode": "OPERATIVE"}), 422, "ACQUIRED cannot be OPERATIVE")
    assert_error(client.send("PATCH", path["systems"], COMMISSIONED), 422, "/locations first")
    assert_error(client.send("PATCH", path["locations"], COMMISSIONED), 422, "/taxpayers first")
    for resource in path.values():
        assert client.ok("GET", resource)["mode"] == "INACTIVE"
        assert client.ok("PATCH", resource, COMMISSIONED)["mode"] == "OPERATIVE"
    client.begin_sale()
    assert_error(client.send("PATCH", path["systems"], {"state": "ACQUIRED"}), 422, "cannot return")
    client.ok("PATCH", path["systems"], {"state": "DECOMMISSIONED"})
    assert_error(client.send("PATCH", path["systems"], COMMISSIONED), 422, "decommissioning is permanent")
    assert_error(client.post(client.intention()), 405, "is DECOMMISSIONED")


def test_suspended_system_answers_405_and_the_refusal_stays_under_its_key(client):
    path, key, sale = f"/systems/{client.system}", client.new_key(), client.begin_sale()
    client.ok("PATCH", path, {"mode": "SUSPENDED"})
    assert client.ok("PATCH", path, COMMISSIONED)["mode"] == "SUSPENDED"
    assert_error(client.post(transaction(sale, RECEIPT), x_idempotency_key=key), 405, "SUSPENDED")
    client.state = set_system_mode(client.state, "OPERATIVE")
    assert_error(client.post(transaction(sale, RECEIPT), x_idempotency_key=key), 405, "SUSPENDED")
    client.ok("POST", "/records", transaction(sale, RECEIPT))


@pytest.mark.parametrize(
    ("mode", "system", "message"),
    [("ASLEEP", "", "must be one of"), ("INACTIVE", "", "cannot be INACTIVE"), ("SUSPENDED", "7", "not commissioned")],
)
def test_invalid_mode_command_is_explained(client, mode, system, message):
    with pytest.raises(ValueError, match=message):
        set_system_mode(client.state, mode, system)


def test_patch_replaces_fields_and_merges_metadata(client):
    path, software = f"/systems/{client.system}", {"name": "tapmesh", "version": "2"}
    client.ok("PATCH", path, {"software": software}, metadata={"register": "B07", "note": "new"})
    client.ok("PATCH", path, {}, metadata={"note": ""})
    body = client.send("GET", path).body
    assert (body["content"]["software"], body["metadata"]) == (software, {"register": "B07"})
    assert_error(client.send("PATCH", path, {}, metadata=dict.fromkeys("abcdefghijklmnopqrst", "1")), 422, "at most 20")
    assert_error(client.send("PATCH", path, {"location": {"id": ANCHOR}}), 422, "in /locations is visible")


def test_lists_are_filtered_by_ancestor_and_include_the_head_office(client):
    ids = provision(client)
    locations = client.listed(f"/locations?taxpayer_id={ids['taxpayers']}")
    assert {item["type"]: item["name"] for item in locations} == {
        "BRANCH": "Main stage",
        "HEAD_OFFICE": TAXPAYER["name"],
    }
    for query in (f"taxpayer_id={ids['taxpayers']}", f"location_id={ids['locations']}"):
        assert [item["id"] for item in client.listed(f"/systems?{query}")] == [ids["systems"]]
    assert len(client.listed("/systems")) == 2


def test_resources_have_the_fields_that_the_server_adds(client):
    added = {
        "taxpayers": {"country", "locations"},
        "locations": {"systems"},
        "systems": {"journal", "compliance", "records", "vat_rates", "vat_exemptions"},
    }
    for collection, id_ in provision(client).items():
        assert set(client.ok("GET", f"/{collection}/{id_}")) > {"id", "type", "state", "mode", *added[collection]}
