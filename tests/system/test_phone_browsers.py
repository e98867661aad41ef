"""The courier page in Chromium, Firefox and WebKit, also in a private tab and on a phone whose storage is full."""

import pytest

from tests.support.browser.webdriver import Firefox, WebKit
from tests.support.couriers.phones import PAGE, PHONE, bars, done_at, phone
from tests.support.processes.readers import stored_tap_ids
from tests.support.wording import Courier

__all__ = ["bars", "phone"]
pytestmark = pytest.mark.full

FILL_STORAGE = """(async () => {
  for (const size of [400000, 60000, 8000, 1000, 100]) {
    const noise = () => Uint8Array.from({ length: size }, () => Math.random() * 256);
    while (await tryWrite(table => table('about').put(noise(), ['filler', Math.random()])));
  }
})()"""
CHOOSE_FILE = """(() => {
  const files = new DataTransfer();
  files.items.add(new File(['beer;6\\n'], 'prices.csv'));
  element('#file').files = files.files;
  element('#file').dispatchEvent(new Event('change'));
})()"""


@pytest.fixture
def open_page(phone, require_program):
    def start(engine, preferences=()):
        inside = phone.host.namespace.inside
        if engine == "chromium":
            return phone.open()
        if engine == "firefox":
            page = phone.stack.enter_context(Firefox(inside)).open(require_program, phone.profile, preferences)
        else:
            page = phone.stack.enter_context(WebKit(inside)).open(require_program, phone.profile)
        page.size(*PHONE)
        page.navigate(PAGE)
        return page

    return start


def remarks(page):
    return page.run("element('#remark').textContent")


def top_up(bar):
    bar.present(bar.own_wristband)
    bar.pay("topup 20.00")


def until_carrying(page, amount, word=Courier.GO_TO_ANY_GATEWAY):
    text = "document.querySelector('#{}').textContent".format
    page.until(f"{text('word')} === {word!r} && {text('sum')} === {amount!r}")


@pytest.mark.parametrize("engine", [pytest.param("chromium", marks=pytest.mark.journey), "firefox", "webkit"])
def test_page_carries_sales_both_ways_and_keeps_its_messages(engine, open_page, bars, phone, tmp_path):
    north, south = bars
    top_up(north)
    phone.walk("north")
    page = open_page(engine, {"browser.privatebrowsing.autostart": True})
    until_carrying(page, "20.00")
    assert "private tab loses" in remarks(page)
    page.run(CHOOSE_FILE)
    page.until("fileNotice")
    north.pay("sale 6.50")
    until_carrying(page, "26.50")
    assert "prices.csv was not saved by this page" in remarks(page), "further exchanges leave the message in place"
    page.picture(tmp_path / "messages.png")

    top_up(south)
    for zone in ("south", "north"):
        phone.walk(zone)
        done_at(page, zone)
    assert north.paid <= stored_tap_ids(south) and south.paid <= stored_tap_ids(north)
    assert page.run("getAll('about', 'summary', venue).then(all => all.map(one => one.place))") == [
        "bar north",
        "bar south",
    ]
    assert page.run("[inMemory.size, failure]") == [0, ""]


@pytest.mark.parametrize("engine", ["chromium", "firefox"])
def test_full_phone_says_so_and_still_delivers(engine, open_page, bars, phone, tmp_path):
    north, south = bars
    top_up(north)
    phone.walk("north")
    page = open_page(engine, {"dom.quotaManager.temporaryStorage.fixedLimit": 3072})
    until_carrying(page, "20.00")
    if engine == "chromium":
        page.call("Storage.overrideQuotaForOrigin", origin=PAGE.rstrip("/"), quotaSize=1)
    for sales in range(1, 10):  # Firefox may regain some room, when it trims its database's write-ahead log.
        page.run(FILL_STORAGE)
        north.pay("sale 1.00")
        until_carrying(page, f"{20 + sales}.00")
        if "This phone is full" in remarks(page):
            break
    assert "This phone is full" in remarks(page)
    page.picture(tmp_path / "full.png")
    phone.walk("south")
    done_at(page, "south")
    assert north.paid <= stored_tap_ids(south)


def test_page_without_storage_carries_sales_in_memory_and_avoids_the_notch(open_page, bars, phone, tmp_path):
    north, south = bars
    top_up(north)
    phone.walk("north")
    page = open_page("chromium")
    page.call("Page.enable")
    page.call("Page.addScriptToEvaluateOnNewDocument", source="delete window.indexedDB")
    page.call("Page.navigate", url=PAGE)
    page.until("!hasStorage")
    until_carrying(page, "20.00")
    assert "cannot save data" in remarks(page)
    page.picture(tmp_path / "no-storage.png")
    phone.walk("south")
    done_at(page, "south")
    assert north.paid <= stored_tap_ids(south)

    page.resize(*reversed(PHONE))
    page.call("Emulation.setSafeAreaInsetsOverride", insets={"left": 59, "right": 59, "bottom": 21, "top": 0})
    page.until("element('#say').getBoundingClientRect().left >= 59")
    button = page.run("element('#load').getBoundingClientRect().toJSON()")
    assert button["right"] <= PHONE[1] - 59 and button["bottom"] <= PHONE[0] - 21
    page.picture(tmp_path / "notch.png")
