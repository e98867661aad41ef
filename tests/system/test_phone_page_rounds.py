"""The courier page's rounds over mobile data, in Chromium. Each test supplies the responses, and sets the clock."""

import json

import pytest

from mesh.version import VERSION
from tests.support.browser.chromium import Chromium
from tests.support.browser.courier_page import LOG, SALES, errand, open_courier_page, show_state

pytestmark = pytest.mark.full
RECORD_ROUNDS = """
  globalThis.requests = [];
  globalThis.responses = { bar: {}, ledger: {} };
  performance.now = () => 1e6;
  for (const [name, client] of Object.entries({ bar: barRounds, ledger: ledgerRounds })) {
    client.run = async (inventory, destinations, parcels) => {
      requests.push({ to: name, ...inventory, zones: destinations.length, uploads: parcels.length });
      const plan = { want: [], take: [], safe: [], partly_safe: {}, rejected: [], parcels: [] };
      return { ...plan, state: "a", forwards: true, place: "Server", ...responses[name] };
    };
  }
"""


@pytest.fixture(scope="module")
def browser(tmp_path_factory, require_program):
    with Chromium(require_program("chromium"), tmp_path_factory.mktemp("profile")) as started:
        yield started


@pytest.fixture
def page(browser, tmp_path):
    page = open_courier_page(browser, tmp_path)
    page.run(RECORD_ROUNDS)
    return page


def run_round(page, **responses):
    """Run one round of `task`, and return its request to the gateway, if any."""
    page.run(f"requests = []; responses = {{ bar: {{}}, ledger: {{}}, ...{json.dumps(responses)} }}; task.round()")
    return page.run("requests.find(({ to }) => to === 'ledger') ?? null")


def test_delivery_uploads_before_it_downloads(page):
    page.run(f"storeChunk({{ venue, ...{json.dumps(SALES)} }}, new ArrayBuffer(9))")
    page.run("storeSummary({ place: 'Tent', zone: 'forest' }, '')")
    page.run("mobileData.devices = [{ place: 'Tent', isCutOff: true }]; globalThis.task = new Delivery()")
    rounds = []
    for response in ({"want": [SALES["name"]]}, {}, {}):
        assert page.run("task.hasWork()")
        request = run_round(page, ledger=response)
        rounds.append((request["uploads"], request["zones"]))
    assert rounds == [(0, 0), (1, 0), (0, 1)]
    assert not page.run("task.hasWork()")

    later = SALES | {"name": f"{LOG}.6.9.{'0' * 16}"}
    page.run(f"storeChunk({{ venue, ...{json.dumps(later)} }}, new ArrayBuffer(9))")
    assert run_round(page)["zones"] == 0


@pytest.mark.parametrize(("release", "is_kept"), [("0.7.20261201.1", True), (VERSION.partition("+")[0], False)])
def test_chunk_that_a_device_calls_corrupt_is_kept_if_that_device_missed_an_upgrade(page, release, is_kept):
    page.run(f"storeChunk({{ venue, ...{json.dumps(SALES)} }}, new ArrayBuffer(9))")
    page.run(f"""
      here = {{ place: "Tent", page: "{release}+0" }};
      transfers = [{{ ...{json.dumps(SALES)}, direction: "upload" }}];
      runTransfers("upload", () => Promise.reject(Object.assign(new Error("malformed"), {{ status: 400 }})))
    """)
    assert page.run("[...carried.keys()]") == [SALES["name"]] * is_kept


def test_updates_and_newest_sales_are_uploaded_before_history(page):
    offers = {
        "settled history": {"rank": 5},
        "unsettled, stored without a rank": {"open": True},
        "newest sales": {"rank": 4},
        "standing updates": {"rank": 3},
        "revocation, stored without a rank": {"urgent": True},
    }
    names = [f"{LOG}.{seq}.{seq}.{'0' * 16}" for seq in range(len(offers))]
    for name, offer in zip(names, offers.values(), strict=True):
        page.run(f"storeOffer({json.dumps({'name': name, 'minor': 0} | offer)}, new ArrayBuffer(9), false)")
    page.run("globalThis.sent = []; send = async (method, path) => { sent.push(path); return new ArrayBuffer(0); }")
    page.run("here = { place: 'Tent', zone: 'forest' }; visit = { sent: new Set() }")
    plan = {"want": names, "take": [], "drop": [], "safe": [], "partly_safe": {}, "want_summaries": []}
    page.run(f"executePlan({json.dumps(plan)})")
    assert page.run("sent")[: len(names)] == [f"/parcel/{name}" for name in reversed(names)]


def test_round_size_follows_the_link(page):
    def sizes_at(bytes_per_s, count):
        step = f"size.record([['', {{ byteLength: size.bytes }}]], (1000 * size.bytes) / {bytes_per_s}), size.bytes"
        return [page.run(step) for _ in range(count)]

    page.run("globalThis.size = new RoundSize()")
    assert sizes_at(1e6, 4) == [24_000, 48_000, 96_000, 100_000]
    assert sizes_at(8000, 2) == [16_000, 16_000]
    assert sizes_at(100, 1) == [4000]
    assert sizes_at(1e6, 5)[-1] == 100_000
    assert page.run("size.record([], 50), size.bytes") == 12_000, "an idle link may have slowed down"


@pytest.mark.parametrize(("queued_ms", "size"), [(0, 4000), (5500, 24_000)], ids=["slow link", "busy gateway"])
def test_only_the_links_time_shrinks_a_round(page, queued_ms, size):
    page.run("""
      globalThis.task = new Relay();
      const respond = ledgerRounds.run;
      ledgerRounds.run = (...request) => { performance.now = () => 1e6 + 6000; return respond(...request); };
    """)
    run_round(page, ledger={"parcels": [["name", {"byteLength": 12_000}]], "queued_ms": queued_ms})
    assert page.run("task.roundSize.bytes") == size


def test_load_for_walking_waits_for_a_check_unless_the_relay_has_failed(page):
    page.run("globalThis.task = uplinkTask = new Relay()")
    for is_checking in (False, True):
        run_round(page, bar={"checking": is_checking})
        assert page.run("mustPostponePlan()") is is_checking
    assert page.run("task.error = new Error('away'); mustPostponePlan()") is False


def test_open_check_keeps_the_link_free_and_is_not_paced(page):
    page.run("globalThis.task = new Relay(); task.pacedUntil = 2e6")
    backlog = {"more": True}
    assert run_round(page, ledger=backlog)["round_bytes"] == 12_000
    assert not page.run("task.mayStartRound()")
    assert run_round(page, bar={"checking": True}, ledger=backlog)["round_bytes"] == 2000
    assert page.run("task.mayStartRound()")
    assert run_round(page, ledger=backlog)["round_bytes"] == 12_000


@pytest.mark.parametrize(("is_metered", "idle_ms"), [(True, 25_000), (False, 1000)])
def test_metered_relay_waits_to_be_woken(page, is_metered, idle_ms):
    page.run("globalThis.task = new Relay()")
    for state in "ab":
        assert run_round(page, ledger={"metered": is_metered, "state": state})
    assert page.run("task.idleMs") == idle_ms


def test_metered_bar_decides_only_about_its_own_errands(page):
    def adopt(*listed):
        summary = {"text": f"{LOG}.0.7.{'0' * 16}\n"}
        page.run(f"adoptErrands(...{json.dumps([listed, 'Tent', summary, [], True])})")
        return page.run("errands.map(({ id, stops }) => [id, stops.length]).sort()")

    page.run(f"setErrands({json.dumps([errand({'zone': 'lake'})])})")
    everywhere = {"zone": "lake"}, {"zone": "main"}
    assert adopt(errand(*everywhere), errand(*everywhere, name="b")) == [["a", 1], ["b", 2]]
    assert adopt() == [["a", 1]]


@pytest.mark.parametrize(
    ("state", "selector", "words"),
    [
        ("data use", "#uplink-text", "50 MB an hour"),
        ("metered data use", "#uplink-text", "3 MB an hour"),
        ("relaying", "#remark", "Auto-Lock"),
        ("one network at a time", "#remark", "Wi-Fi and mobile data at once"),
    ],
)
def test_page_says_what_relaying_needs(page, state, selector, words):
    show_state(page, state)
    assert words in page.run(f"element({selector!r}).textContent")
