"""`tapmesh fiscal setup`: its requests, and reruns after failures, changes and moves."""

import json
import shutil
from copy import replace

import pytest
import trio

from gateway.fiscal import service, setup
from gateway.fiscal.company import EXAMPLE
from gateway.fiscal.setup import PREEXISTING_SYSTEMS
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.version import VERSION
from tests.support.factory import Venue
from tests.support.fiscal.account import Account, PowerCut
from tests.support.fiscal.company import CERTIFIED, RELEASED

TWO_BARS = EXAMPLE.replace('["Bar A"]', '["Bar A", "Bar B"]')
SITE = EXAMPLE[EXAMPLE.index("[[location]]") : EXAMPLE.index("# Values")]


@pytest.fixture
def account(tmp_path, monkeypatch):
    return Account(tmp_path, monkeypatch)


def preexisting(account):
    with account.outbox() as outbox:
        return set(json.loads(outbox.fact(PREEXISTING_SYSTEMS) or "[]"))


def stored_systems(account):
    with account.outbox() as outbox:
        return outbox.systems()


def change(account, resource, **changes):
    resources = {**account.state.resources, resource.id: replace(resource, **changes)}
    account.state = replace(account.state, resources=resources)


def cut_power(account, request, command):
    account.faults[len(account.requests) + request] = "cut"
    with pytest.RaisesGroup(PowerCut):
        command()


@pytest.mark.parametrize("company", [EXAMPLE, CERTIFIED], ids=["self-attested", "certified"])
def test_every_request_is_accepted_and_a_rerun_changes_nothing(account, company):
    account.set_up(company)
    (taxpayer,), (system,) = account.resources("taxpayers"), account.resources("systems")
    assert taxpayer.fields["fiscalization"]["fiscal_year_date"] == "01-01"
    assert (system.mode, system.fields["software"]["version"]) == ("OPERATIVE", VERSION)
    assert set(account.statuses) == {200} and not preexisting(account)
    account.requests.clear()
    account.set_up(company)
    assert {request for request in account.requests if not request.startswith("GET")} == {"POST /tokens"}


def test_all_problems_are_reported_before_anything_is_sent(account):
    account.key.write_text("only a key\n")
    said = account.set_up(RELEASED.replace("00010", "00011"), fails=True)
    for problem in ("[company]: address is missing", "1: address is missing", "not a valid SIRET", "two lines"):
        assert problem in said
    assert not account.requests and not (account.machine / "fiscal").exists()


def test_wrong_key_is_named(account):
    account.key.write_text("key\nsecret\n")
    assert "does not accept the key" in account.set_up(fails=True)


@pytest.mark.full
@pytest.mark.parametrize("is_second_machine", [False, True])
def test_setup_completes_after_a_power_cut_at_any_request(account, monkeypatch, is_second_machine):
    def prepare(name):
        fresh = Account(account.directory / name, monkeypatch)
        if is_second_machine:
            fresh.set_up(TWO_BARS)
            fresh.replace_machine()
            fresh.requests.clear()
        return fresh

    reference = prepare("reference")
    reference.set_up(TWO_BARS)
    for request in range(len(reference.requests)):
        interrupted = prepare(f"cut {request}")
        cut_power(interrupted, request, lambda: interrupted.set_up(TWO_BARS))  # noqa: B023
        interrupted.set_up(TWO_BARS)
        assert interrupted.counts() == [1, 1, 1, 2]
        ids = {system.id for system in interrupted.resources("systems") if system.mode == "OPERATIVE"}
        assert {system.id for system in stored_systems(interrupted)} == ids
        assert not is_second_machine or preexisting(interrupted) == ids


def test_lost_responses_create_no_duplicates(account):
    account.faults = dict.fromkeys(range(3, 100, 3), "lost")
    account.set_up(TWO_BARS)
    assert account.counts() == [1, 1, 1, 2] and not preexisting(account)


@pytest.mark.parametrize("is_second_machine", [False, True])
def test_changed_names_and_addresses_are_updated(account, is_second_machine):
    account.set_up()
    if is_second_machine:
        account.replace_machine()
    changed = TWO_BARS.replace("Riverside", "Lakeside").replace("Lyon", "Bron").replace("Main site", "Park")
    account.set_up(changed.replace("00010", "00028"))
    assert account.counts() == [1, 1, 1, 2]
    unit, taxpayer, location = (
        account.resources(name)[0].fields for name in ("organizations", "taxpayers", "locations")
    )
    assert unit["name"] == taxpayer["name"]["trade"] == "Lakeside"
    assert taxpayer["address"]["city"] == location["address"]["city"] == "Bron"
    assert (location["name"], location["label"]) == ("Park", "12345678200028")
    assert len(preexisting(account)) == is_second_machine


def test_register_moves_to_another_location_with_the_same_siret(account):
    account.set_up(TWO_BARS)
    account.set_up(EXAMPLE.replace(SITE, SITE.replace("Main site", "Camp").replace("Bar A", "Bar B") + SITE))
    names = {location.id: location.fields["name"] for location in account.resources("locations")}
    assert [names[system.fields["location"]["id"]] for system in account.resources("systems")] == ["Main site", "Camp"]


def test_second_event_of_a_company_leaves_the_first_alone(account):
    account.set_up()
    account.venue = Venue("Winter market")
    account.replace_machine()
    account.set_up(EXAMPLE.replace("Main site", "Winter hall"))
    assert account.counts() == [1, 1, 2, 2] and not preexisting(account)


def test_another_company_cannot_take_over_the_systems(account):
    account.set_up()
    account.requests.clear()
    other = EXAMPLE.replace("123 456 782", "356 000 000").replace("00010", "00048")
    assert "belong to 123456782" in account.set_up(other, fails=True) and not account.requests


def test_revoked_key_is_replaced(account):
    account.set_up()
    setup.key_path(account.machine).write_text("revoked\nsecret\n")
    account.set_up()
    assert account.counts() == [1, 1, 1, 1] and len(account.resources("subjects")) == 2


def test_rerun_refreshes_rates_but_not_the_chain(account):
    account.set_up()
    (system,) = stored_systems(account)
    advanced = replace(system, chain=replace(system.chain, last_ms=7))
    with account.outbox() as outbox:
        outbox.keep_system(replace(advanced, rates="{}"))
    account.set_up()
    assert stored_systems(account) == [advanced]


def test_probed_settings_survive_unless_the_file_sets_them(account):
    account.set_up(EXAMPLE + "late_after_s = 5")
    with account.outbox() as outbox:
        probed = {"replay_hash": "hmac", "replay_base64": "url", "late_after_s": "5", "obsolete": "ignored"}
        outbox.keep_fact(service.SETTINGS, json.dumps(probed))
    assert "replay_base64 from 'url' to 'standard'" in account.set_up(EXAMPLE + 'replay_base64 = "standard"')
    assert (
        account.settings().items() >= {"replay_hash": "hmac", "replay_base64": "standard", "late_after_s": "60"}.items()
    )


def test_successor_of_an_unknown_decommissioned_system_counts_as_preexisting(account):
    account.set_up()
    change(account, account.resources("systems")[0], state="DECOMMISSIONED")
    account.replace_machine()
    account.set_up()
    (system,) = stored_systems(account)
    assert system.generation == 1 and preexisting(account) == {system.id}


@pytest.mark.parametrize("last_request", ["PATCH", "POST /systems"])
def test_interrupted_reset_completes_even_if_setup_runs_in_between(account, last_request):
    account.set_up()
    SqliteLedger(account.machine / DATABASE_FILE, account.venue.root).close()
    state, account.requests = account.state, []
    shutil.copytree(account.machine, account.directory / "before")
    account.run("reset", "Bar A")
    request = next(index for index, request in enumerate(account.requests) if request.startswith(last_request))
    account.state, account.machine = state, account.directory / "before"

    cut_power(account, request, lambda: account.run("reset", "Bar A"))
    assert "fiscal reset" in account.set_up()
    account.run("reset", "Bar A")
    assert [system.state for system in account.resources("systems")] == ["DECOMMISSIONED", "COMMISSIONED"]
    assert [system.is_decommissioned for system in stored_systems(account)] == [True, False]


def test_upgrade_is_declared_once(account, monkeypatch):
    account.set_up()
    monkeypatch.setattr(setup, "VERSION", "99.0")
    account.requests.clear()
    with account.outbox() as outbox:
        for _ in range(2):
            trio.run(setup.declare_version, service.load_client_factory(outbox, account.machine).client(), outbox)
    (system,) = account.resources("systems")
    assert system.fields["software"]["version"] == "99.0"
    assert account.requests == ["POST /tokens", "GET /systems", f"PATCH /systems/{system.id}"]


@pytest.mark.full
def test_two_hundred_registers_need_few_listings(account):
    company = EXAMPLE.replace('["Bar A"]', json.dumps([f"Bar {number}" for number in range(200)]))
    account.set_up(company)
    account.replace_machine()
    account.set_up(company)
    assert account.counts() == [1, 1, 1, 200] and len(preexisting(account)) == 200
    assert account.requests.count("GET /systems") <= 8
