"""Whatever name one of the office's forms accepts, every page and download can show."""

import csv
import io
import random

import pytest

from gateway.office.pages import ROUTES
from mesh.core.device_name import plain_name
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.service.night import open_holdings
from tests.support.devices.office import add_to_registry
from tests.support.devices.replicas import store_logs
from tests.support.menu import MenuTable
from tests.support.office import running_office
from tests.support.register.money_log import line
from tests.support.settlement.trader_event import CASH, Stall, TraderEvent
from tests.support.tiers import seed_sweep

pytestmark = pytest.mark.full

KINDS = ("zone", "bar", "device", "trader", "product")
AWKWARD = (
    *"'\"/\\:=,;.#?&%+-@*|~()[]{}<>_`$!",
    *("..", "%2F", "%s", "{0}", "{{ 1 }}", "<b>", "&amp;", "--", "none", "None", "all", "Total", "0", "007", "1e3"),
    *(
        "ß",
        "İ",
        "ǅ",
        "ﬁ",
        "e\u0301",
        "舞台",
        "مسرح",
        "🍺",
        "👩\u200d🍳",
        "\u00a0",
        "  ",
        "\u202e",
        "\t",
        "\u2028",
        "x" * 28,
    ),
)
ORDINARY = ("Artists", "Village", "Main", "Süd", " ", "2")
SCRIPTED = ("Artists' Village", '=A/"B": <b>1', "none", "..", "舞台 #1?", "%s {0} 100%")
"""Each of these is tried for all kinds at once."""


def random_names(seed):
    chance = random.Random(seed)
    while True:
        yield "".join(chance.choice(chance.choice([AWKWARD, AWKWARD, ORDINARY])) for _ in range(chance.randint(1, 4)))


def enter(browser, kind, name):
    """Submit a name of this kind, and return True if the office accepts it."""
    result = MenuTable(browser).add(name, "4.35").preview() if kind == "product" else submit_form(browser, kind, name)
    if "/confirm" in dict(result.forms):
        result = browser.confirm(result)
    assert result.status < 500, (kind, name)
    return 'role="alert"' not in result.html


def submit_form(browser, kind, name):
    action, fields = {
        "zone": ("/settings/zones", {"zone": name}),
        "bar": ("/devices/bars", {"name": name, "new": "on"}),
        "device": ("/devices/add", {"name": name, "kind": "both", "zone": browser.office.config.zones[0]}),
        "trader": ("/traders/assign", {"trader": name, "bar": "Bar A"}),
    }[kind]
    token = browser.get("/settings").fields("/settings/zones")["_token"]
    return browser.post(action, {"_token": token, "_page": "/settings", **fields})


def sell(event, names):
    """Let a register with the device's name sell the product, at the bar, for the trader."""
    with open_holdings(event.home / "manager") as holdings:
        prices = holdings.views.catalogue.current()
    event.bars.append(stall := Stall(event, names["device"]))
    add_to_registry(event.home, stall.device)
    stall.work_for(names["bar"])
    for payer in (CASH, event.guest):
        stall.order(payer, line(435, product=prices.products[0].number), price_list=prices.digest)
    stall.open_log(Lane.TELEMETRY).append(Kind.HEARTBEAT, Heartbeat(10, names["zone"]).encode())
    store_logs(event.home / "manager", *stall.logs)


def as_shown(name):
    return " ".join(name.split())


def cells(download):
    """Return its texts, without the apostrophes that keep a spreadsheet from evaluating them."""
    rows = csv.reader(io.StringIO(download.body.decode("utf-8-sig")))
    return {as_shown(cell).lstrip("'") for row in rows for cell in row}


def check_pages(tmp_path, candidates):
    event, names = TraderEvent(tmp_path, bars="A"), {}
    event.bars[0].order(event.guest, line(650))
    store_logs(event.home / "manager", *event.till.logs, *event.bars[0].logs)
    with running_office(event.home) as browser:
        # Without their parameters, some routes are errors whatever the names are.
        routes = [route for route in sorted(ROUTES.pages) if browser.get(route).status == 200]
        for kind in KINDS:
            names[kind] = plain_name(next(name for name in candidates(kind) if enter(browser, kind, name)))
        page = browser.get("/devices")
        browser.submit(page, "/devices/withdraw", name=names["device"])
        for zone in set(browser.office.config.zones) - {names["zone"]}:
            browser.submit(browser.get("/settings"), "/settings/zones", zone=zone, was_zone=zone, remove="on")
    sell(event, names)
    with running_office(event.home) as browser:
        assert browser.office.config.zones == (names["zone"],)
        browser.submit(
            browser.get("/devices/bars"), "/devices/bars", name=names["bar"], new=None, register=names["device"]
        )
        page = browser.submit(browser.get("/traders"), "/traders/assign", trader=names["trader"], bar=names["bar"])
        page = browser.confirm(page)
        due = browser.submit(page, "/traders/due")
        statements = browser.submit(page, "/traders/statements")
        pages = dict(browser.walk(*routes)) | {"due": due}
    assert any(link.endswith(".zip") for link in statements.links), statements.text
    assert {address: page.text[-300:] for address, page in pages.items() if page.status != 200} == {}, names
    homes = {
        "zone": ["/settings", "/devices", "/overview"],
        "bar": ["/devices/bars", "/sales", "/traders"],
        "device": ["/devices", "/sales/z-reports"],
        "trader": ["/traders", "due"],
        "product": ["/sales"],
    }
    for kind, addresses in homes.items():
        for address in addresses:
            assert as_shown(names[kind]) in pages[address].text, (kind, address)
    assert as_shown(names["product"]).lstrip("'") in cells(pages["/lists/prices.csv"])
    assert as_shown(names["bar"]).lstrip("'") in cells(pages["/sales/csv"])


@pytest.mark.parametrize("name", SCRIPTED)
def test_pages_show_awkward_names(tmp_path, name):
    check_pages(tmp_path, lambda kind: [name, f"{name} {kind}"])


@pytest.mark.parametrize("seed", seed_sweep(range(100), quick=0, in_ci=4))
def test_pages_show_any_accepted_name(tmp_path, seed):
    names = random_names(seed)
    check_pages(tmp_path, lambda kind: (next(names) for _ in range(30)))
