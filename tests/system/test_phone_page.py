"""The courier page's instructions in Chromium. The page is loaded from files, and each test sets its state."""

import json

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.courier_page import LOG, SALES, STATES, errand, open_courier_page, show_state, stop
from tests.support.browser.layout import wrong
from tests.support.wording import Courier

pytestmark = pytest.mark.full
HAS_UPDATE, LACKS_UPDATE = (f"{LOG}.0.{last}.{'0' * 16}\n" for last in (7, 6))
LONG_NAME = "Campsite behind the second stage"
IS_CUT_OFF = """[...document.querySelectorAll('.word, .say, .rows')].some((one) => one.scrollWidth > one.clientWidth)
  || element('.say').scrollHeight > element('.say').clientHeight + 2"""


@pytest.fixture(scope="module")
def browser(tmp_path_factory, require_program):
    with Chromium(require_program("chromium"), tmp_path_factory.mktemp("profile")) as started:
        yield started


@pytest.fixture
def page(browser, tmp_path):
    return open_courier_page(browser, tmp_path)


def arrive(page, place, zone, summary, *, waited_ms=60_000, **device):
    page.run(f"""(async () => {{
      here = {json.dumps({"place": place, "zone": zone, "can_seal": True, **device})};
      visit = {{ isSynced: true, changedAt: performance.now() - {waited_ms} }};
      await storeSummary(here, {json.dumps(summary)});
      await setErrands(errands);
    }})()""")


def shown(page, picture):
    page.run("render()")
    page.picture(picture)
    assert not page.run(IS_CUT_OFF)
    return page.run("['#word', '#sum', '#say'].map((part) => element(part).textContent)")


def later_stops(page):
    return page.run("[...document.querySelectorAll('#errands td:first-child')].map((cell) => cell.textContent)")


def test_page_names_every_stop_and_keeps_the_money_in_view(page, tmp_path):
    stops = {"zone": LONG_NAME}, {"zone": "<b>lake</b>"}, {"zone": "main", "bar": "Food Truck"}
    page.run(f"setErrands({json.dumps([errand(*stops), errand(stops[0], name='b', kind='decision')])})")
    page.run(f"carried.set('sales', {json.dumps(SALES)})")
    word, amount, say = shown(page, tmp_path / "three-stops.png")
    assert (word, amount) == (f"{Courier.GO_TO} {LONG_NAME}", "29.50")
    assert say.endswith("Urgent: 2 updates.")
    assert later_stops(page) == ["<b>lake</b>", "Food Truck", "a gateway"]


def test_page_keeps_the_devices_order_between_zones_and_after_a_reload(page, tmp_path):
    picture = tmp_path / "route.png"
    stops = [
        stop("main", "sales", "Main Bar"),
        stop("forest", "overdue", access_points=["Tent", "Truck"]),
        stop("lake", "waiting", wait_ms=600_000),
    ]
    page.run(f"adoptDirections({json.dumps({'stops': stops})}, 'Server')")
    page.run("route = null; openVenue(venue)")
    page.run(f"carried.set('sales', {json.dumps(SALES)})")
    assert shown(page, picture)[:2] == [f"{Courier.GO_TO} Main Bar", "29.50"]
    assert later_stops(page) == ["forest", "lake"]

    page.run("carried.get('sales').gate = true")
    assert shown(page, tmp_path / "overdue.png")[2] == (
        "Take this phone to Tent or Truck in zone forest, and keep this page open. Overdue: no contact for 52 min."
    )
    page.run("element('#skip').click()")
    assert shown(page, picture)[0] == "Delivered"
    assert page.run("recentVisits().map(({ zone, outcome }) => [zone, outcome])") == [["forest", "skipped"]]
    page.run("route.plannedAt -= 600000")
    assert shown(page, picture)[0] == f"{Courier.GO_TO} lake"
    page.run("route.visits[0].at -= SKIP_MS")
    assert shown(page, picture)[0] == f"{Courier.GO_TO} forest"


def test_page_leaves_a_gateway_that_is_off_for_a_zone_whose_time_has_come(page, tmp_path):
    stops = [stop("forest", "waiting", wait_ms=300_000), stop(None, "sales")]
    page.run(f"adoptDirections({json.dumps({'stops': stops})}, 'Main Bar')")
    page.run(f"carried.set('sales', {json.dumps(SALES)})")
    assert shown(page, tmp_path / "gateway.png")[0] == Courier.GO_TO_ANY_GATEWAY
    page.run("route.plannedAt -= 300000")
    assert shown(page, tmp_path / "zone.png")[:2] == [f"{Courier.GO_TO} forest", "29.50"]
    assert later_stops(page) == ["a gateway"]


@pytest.mark.parametrize(("language", "headline"), [("en", Courier.ARRIVED), ("de", "ANGEKOMMEN"), ("fr", "ARRIVÉ")])
def test_no_state_is_clipped_in_any_language(browser, tmp_path, language, headline):
    page, found = open_courier_page(browser, tmp_path, language), []
    show_state(page, "arrived")
    assert page.run("[document.documentElement.lang, element('#word').textContent]") == [language, headline]
    for size in ((390, 844), (390, 700), (800, 480)):
        page.resize(*size)
        for name in STATES:
            show_state(page, name)
            found += [f"{size}, {name}: {one}" for one in wrong(page, ".rows, #remark, #help, #place")]
    assert not found, "\n".join(found)


def test_stop_is_crossed_off_only_by_a_bar_that_has_the_update(page, tmp_path):
    page.run(f"setErrands({json.dumps([errand({'zone': 'forest'})])})")
    arrive(page, "Forest Gateway", "forest", HAS_UPDATE, sells=False, waited_ms=0)
    assert shown(page, tmp_path / "waiting.png")[0] == "Syncing: stay here"
    arrive(page, "Forest Gateway", "forest", HAS_UPDATE, sells=False)
    assert shown(page, tmp_path / "to-a-bar.png")[0] == f"{Courier.GO_TO} forest"
    arrive(page, "Forest Bar", "forest", LACKS_UPDATE, sells=True)
    word, _, say = shown(page, tmp_path / "go-back.png")
    assert word == "GO BACK" and "back to Main Gate" in say
    arrive(page, "Forest Bar", "forest", HAS_UPDATE, sells=True)
    page.run("visit.unconfirmed = [{ bar: 'Spare 1' }]")
    assert shown(page, tmp_path / "unconfirmed.png")[0] == Courier.NOTHING_TO_CARRY
    assert "Spare 1" in page.run("element('#remark').textContent")


def test_device_cancels_an_errand_only_if_it_has_the_update(page):
    page.run(f"setErrands({json.dumps([errand({'zone': 'forest'})])})")
    for summary, left in ((None, 1), ({"text": LACKS_UPDATE}, 1), ({"text": HAS_UPDATE}, 0)):
        assert page.run(f"adoptErrands([], 'Gate', {json.dumps(summary)}, []).then(() => errands.length)") == left


def test_errands_move_with_a_file_and_malformed_ones_are_ignored(page):
    listed = [errand({"zone": "forest"})]
    page.run(f"setErrands({json.dumps(listed)})")
    assert page.run("pack().then((file) => setErrands([]).then(() => load(file))).then(() => errands)") == listed
    assert page.run("importErrands([{ id: 'b', entries: 7 }, null]).then(loadErrands).then(() => errands)") == listed


def test_page_names_the_gateways_and_remembers_them(page, tmp_path):
    arrive(page, "Forest Bar", "forest", "")
    page.run(f"carried.set('sales', {json.dumps(SALES)})")
    gate, other = {"name": "<b>{zone}</b>", "zone": "main"}, {"name": LONG_NAME, "zone": None}
    for gateways, headline, places in (
        ([], "A GATEWAY", "the gateway"),
        ([gate], "<b>{zone}</b>", "<b>{zone}</b> in zone main"),
        ([other], "A GATEWAY", LONG_NAME),
        ([gate, other], "A GATEWAY", f"<b>{{zone}}</b> in zone main or {LONG_NAME}"),
    ):
        page.run(f"onPlan({json.dumps({'gateways': gateways, 'safe': [], 'partly_safe': {}, 'want': [], 'drop': []})})")
        word, _, say = shown(page, tmp_path / "gateways.png")
        assert word == f"{Courier.GO_TO} {headline}" and say.startswith(f"Take this phone to {places},")
        assert page.run("get('about', 'event')")["gateways"] == gateways


def test_lists_go_after_blocks_and_sales_and_not_for_ever(page, tmp_path):
    prices, picture = errand({"zone": "forest"}, name="p", kind="prices"), tmp_path / "lists.png"

    def adopt(urgent, lists):
        page.run(f"adoptErrands(...{json.dumps([urgent, 'Gate', {'text': HAS_UPDATE}, lists])})")
        return shown(page, picture)[0]

    arrive(page, "Main Bar", "main", HAS_UPDATE)
    page.run(f"carried.set('sales', {json.dumps(SALES)})")
    assert adopt([errand({"zone": "lake"})], [prices]) == f"{Courier.GO_TO} lake"
    assert adopt([], [prices]) == Courier.GO_TO_ANY_GATEWAY
    page.run("carried.get('sales').gate = true")
    assert adopt([], [prices]) == f"{Courier.GO_TO} forest"
    assert shown(page, picture)[2].endswith("To deliver: new prices.")
    page.run("errands[0].expires -= LIST_ERRAND_MS")
    assert adopt([], [prices]) == "Delivered"
    assert "may not have reached forest" in page.run("element('#remark').textContent")


def test_sales_go_over_mobile_data_before_any_stop_that_is_not_urgent(page, tmp_path):
    show_state(page, "to the gateway")
    page.run(f"route.stops = {json.dumps([stop('lake', 'no_contact')])}")
    assert shown(page, tmp_path / "walk.png")[0] == f"{Courier.GO_TO} lake"
    assert page.run("uplinkTask = { error: {} }; currentStatus().word") == "LEAVE THIS WI-FI"


def test_phone_takes_the_confirmation_of_a_list_to_the_gateway(page, tmp_path):
    show_state(page, "lists delivered")
    page.run("about.gateways = [{ name: 'Main Gate' }]")
    assert shown(page, tmp_path / "back.png")[0] == f"{Courier.GO_TO} Main Gate"
    assert page.run("uplinkTask = { hasConnected: true }; currentStatus().word") == Courier.NOTHING_TO_CARRY


def test_mobile_data_replaces_only_the_walks_that_it_saves(page):
    headlines = {
        "mobile data question": "ANSWER BELOW",
        "relay lost": "No connection",
        "relaying": "CONNECTED",
        "relaying with a stop": f"{Courier.GO_TO} lake",
        "sending": "Sending",
        "one network at a time": "LEAVE THIS WI-FI",
        "no signal": Courier.GO_TO_ANY_GATEWAY,
        "pass refused": Courier.GO_TO_ANY_GATEWAY,
        "ledger down": Courier.GO_TO_ANY_GATEWAY,
    }
    for state, headline in headlines.items():
        show_state(page, state)
        assert page.run("element('#word').textContent") == headline, state


def test_chunk_that_is_never_stored_stops_using_mobile_data(page):
    def left_out_after(*names):
        page.run(f"refusals.record({json.dumps([[name] for name in names])})")
        return page.run("[...refusals.current()]")

    page.run("performance.now = () => 0; globalThis.refusals = new Refusals()")
    assert left_out_after("stored.1.5.a", "refused.1.5.b") == []
    assert left_out_after("stored.6.7.c", "refused.1.6.d") == ["refused.1.6.d"]
    assert left_out_after() == ["refused.1.6.d"]
    page.run("performance.now = () => REFUSAL_RETRY_MS")
    assert left_out_after() == []
