"""The pictures of the manual's tasks, taken from the playable festival and its office."""

import base64
from io import BytesIO

from PIL import Image

from tests.support.browser.festival_pictures import open_for_picture, visit
from tests.support.browser.office import CASE_LINK
from tests.support.office import running_office
from tests.support.wording import Courier

BYTES_MAX = 60_000
OFFICE_SIZE = 1120, 700
"""Just wide enough for the sidebar."""
OFFICE_PAGES = (
    *("adjustments", "closing", "devices", "lists", "lists/person", "overview", "payouts", "sales", "settings"),
    *("summary", "tickets", "traders"),
)
LINKED_PAGES = {
    "case": ("cases", "/cases/show"),
    "wristband": (None, "/wristbands?"),
    "device": ("devices", "?device="),
}
"""By name, the page to open first, if any, and a part of the link to follow."""


def save(data, path):
    Image.open(BytesIO(base64.b64decode(data))).convert("RGB").quantize(128).save(path, optimize=True)
    assert path.stat().st_size <= BYTES_MAX, f"{path.name} takes {path.stat().st_size} bytes"


def picture_element(page, selector, width, path):
    box = page.run(f"document.querySelector({selector!r}).getBoundingClientRect().toJSON()")
    clip = {key: box[key] for key in ("x", "y", "width", "height")} | {"scale": width / box["width"]}
    save(page.call("Page.captureScreenshot", clip=clip)["data"], path)


def picture_checklist(browser, directory, output):
    with running_office(directory / "new-event") as office:
        office.submit(office.get("/"), "/create", name="Riverside Festival")
        office.confirm(
            office.submit(office.get("/lists"), "/lists/prices", list=b"product,price\nLager,5.50\nCola,4\n")
        )
        office.wait_for("/", "The ledger is running")
        page = browser.open(f"{office.origin}/#{office.token}", *OFFICE_SIZE)
        page.call("Emulation.setScrollbarsHidden", hidden=True)
        page.until("document.querySelector('#setup') && document.querySelector('#sync[data-age]')")
        save(page.call("Page.captureScreenshot")["data"], output / "office-checklist.png")


def picture_tasks(browser, output):
    def picture_phone(scene):
        if scene == "before walk Main Bar":
            visitor.phone.reads(Courier.GO_TO)
            picture_element(page, ":has(> iframe[title*=courier])", 520, output / "courier.png")

    with visit(browser) as visitor:
        page, office = visitor.page, visitor.links()[0]
        picture_element(page, "iframe[title=Till]", 800, output / "register-top-up.png")
        visitor.look = picture_phone
        assert "Settlement" in visitor.play_guide()
        page.navigate(office)
        visitor.sees(CASE_LINK)
        picture_office_pages(page, office.partition("#")[0], output)


def picture_office_pages(page, origin, output):
    """`page` is signed in to an office that has a case."""
    page.resize(*OFFICE_SIZE)
    for path in OFFICE_PAGES:
        open_for_picture(page, origin + path)
        save(page.screenshot(), output / f"office-{path.rpartition('/')[2]}.png")
    for name, (path, link) in LINKED_PAGES.items():
        if path:
            open_for_picture(page, origin + path)
        selector = f"main a[href*='{link}']"
        open_for_picture(page, page.run(f"document.querySelector({selector!r}).href"))
        save(page.screenshot(), output / f"office-{name}.png")
