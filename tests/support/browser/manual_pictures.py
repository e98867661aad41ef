"""The pictures of the manual's tasks, taken from the playable festival and its office."""

import base64
from io import BytesIO

from PIL import Image

from tests.support.browser.festival_pictures import visit
from tests.support.office import running_office
from tests.support.wording import Courier

BYTES_MAX = 60_000
OFFICE_SIZE = 1024, 640
OFFICE_PAGES = "adjustments closing devices lists lists/person payouts settings summary tickets traders".split()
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
        page = browser.open(f"{office.origin}/#{office.token}", 1280, 600)
        page.until("document.querySelector('#setup') && document.querySelector('#sync[data-age]')")
        save(page.call("Page.captureScreenshot")["data"], output / "office-checklist.png")


def picture_tasks(browser, output):
    def picture_phone(scene):
        if scene == "before walk Main Bar":
            visitor.phone.reads(Courier.GO_TO)
            picture_element(page, ":has(> iframe[title*=courier])", 520, output / "courier.png")

    def picture_office(name):
        page.until("document.querySelector('h1') && !document.querySelector('#working')")
        page.until("document.readyState === 'complete'")
        page.run("document.querySelector('#sample').remove()")  # A real event has no such notice.
        bottom = page.run("document.querySelector('main > :last-child').getBoundingClientRect().bottom")
        clip = {"x": 0, "y": 0, "width": OFFICE_SIZE[0], "height": min(bottom + 20, OFFICE_SIZE[1]), "scale": 1}
        save(page.call("Page.captureScreenshot", clip=clip)["data"], output / f"office-{name}.png")

    with visit(browser) as visitor:
        page, office = visitor.page, visitor.links()[0]
        picture_element(page, "iframe[title=Till]", 800, output / "register-top-up.png")
        visitor.look = picture_phone
        assert "Settlement" in visitor.play_guide()
        page.navigate(office)
        visitor.sees("#report .case")
        page.resize(*OFFICE_SIZE)
        origin = office.partition("#")[0]
        for path in OFFICE_PAGES:
            page.navigate(origin + path)
            picture_office(path.rpartition("/")[2])
        for name, (path, link) in LINKED_PAGES.items():
            if path:
                page.navigate(origin + path)
            visitor.sees(selector := f"main a[href*='{link}']")
            page.navigate(page.run(f"document.querySelector({selector!r}).href"))
            picture_office(name)
