"""The pictures of the manual's tasks, taken from the playable festival and its office."""

import base64
import time
from io import BytesIO
from urllib.parse import quote

from PIL import Image

from mesh.demo.festival.site import CUP, PRODUCTS
from mesh.demo.processes import WAIT_S_MAX
from tests.support.browser.festival import Frame, MousePage
from tests.support.browser.festival_pictures import open_for_picture, remove_sample_notices, visit
from tests.support.browser.office import CASE_LINK, REGISTER_LINK, OfficeUser
from tests.support.browser.touch_screen import Fingers
from tests.support.deadline import DEADLINE_S
from tests.support.office import running_office
from tests.support.wording import Button, Courier

BYTES_MAX = 60_000
CROWD_S = 30
OFFICE_WIDTH = 1120
"""Just wide enough for the sidebar."""
OFFICE_SIZE = OFFICE_WIDTH, 700
OFFICE_PAGES = (
    *("adjustments", "closing", "devices", "lists", "lists/person", "sales", "settings", "summary", "tickets"),
    "traders",
)
LINKED_PAGES = {
    "case": ("cases", "/cases/show"),
    "wristband": (None, "/wristbands?"),
    "device": ("devices", "?device="),
}
"""By name, the page to open first, if any, and a part of the link to follow."""
LAST_ELEMENTS = {
    "closing": ".closing-part + .closing-part .steps > li",
    "device": ".tasks",
    "wristband": "#lookup",
}
"""By name, the element down to which a picture extends, where the manual describes more than fits `OFFICE_SIZE`."""
CASH_IN_DRAWERS = {"Till": "200", "Main Bar": "150", "Beach Bar": "150"}


def save(data, path):
    image = Image.open(BytesIO(base64.b64decode(data))).convert("RGB")
    # Unlike the default method, this one keeps colours that cover few pixels, such as that of a green tick.
    image.quantize(64, Image.Quantize.MAXCOVERAGE, kmeans=1000).save(path, optimize=True)
    assert path.stat().st_size <= BYTES_MAX, f"{path.name} takes {path.stat().st_size} bytes"


def picture_element(page, selector, width, path):
    box = page.until(f"document.querySelector({selector!r}).getBoundingClientRect().toJSON()")
    clip = {key: box[key] for key in ("x", "y", "width", "height")} | {"scale": width / box["width"]}
    save(page.call("Page.captureScreenshot", clip=clip)["data"], path)


def extend_window(page, selector):
    """Make the window end just below the first element that matches."""
    bottom = page.run(f"document.querySelector({selector!r}).getBoundingClientRect().bottom")
    page.resize(OFFICE_WIDTH, round(bottom) + 12)


def picture_new_event(browser, directory, output):
    with running_office(directory / "new-event") as office:
        office.submit(office.get("/"), "/create", name="Riverside Festival")
        office.confirm(
            office.submit(office.get("/lists"), "/lists/prices", list=b"product,price\nLager,5.50\nCola,4\n")
        )
        office.wait_for("/", "The ledger is running")
        page = browser.open(f"{office.origin}/#{office.token}", *OFFICE_SIZE)
        page.call("Emulation.setScrollbarsHidden", hidden=True)
        page.call("Page.bringToFront")
        user = OfficeUser(page)
        user.see_element(REGISTER_LINK)
        user.see_step("devices", "done")
        extend_window(page, "#this-computer")
        save(page.screenshot(), output / "office-checklist.png")
        page.resize(OFFICE_WIDTH, 480)
        user.open("/backup")
        extend_window(page, ".tasks")
        save(page.screenshot(), output / "office-backup.png")
        page.resize(OFFICE_WIDTH, 480)
        user.open("/devices")
        user.submit("/devices/add", name="Main Bar 1", kind="bar")
        user.see_element(".slips")
        save(page.screenshot(), output / "office-join-code.png")
        page.navigate("about:blank")


def picture_rehearsal(browser, directory, output):
    rows = [f"{product.name},{product.price},{product.deposit}" for product in PRODUCTS]
    prices = "\n".join(["product,price,deposit", *rows, f"{CUP},2.00,"]).encode()
    with running_office(directory / "rehearsed-event") as office:
        office.submit(office.get("/"), "/create", name="Riverside Festival", keep_ledger=None, be_register=None)
        office.confirm(office.submit(office.get("/lists"), "/lists/prices", list=prices))
        office.submit(office.get("/rehearsal"), "/rehearsal/start")
        address = office.wait_for("/rehearsal", "Open the rehearsal", deadline_s=WAIT_S_MAX + DEADLINE_S).links[-2]
        page = browser.open(address, 1280, 800, kind=MousePage)
        page.call("Page.bringToFront")
        page.until("document.body.classList.contains('practice')")
        staff = Fingers(Frame(page, "Main Bar"))
        staff.touch("Lager")
        page.run("new Promise((done) => setTimeout(done, 400))")
        save(page.screenshot(), output / "rehearsal.png")
        page.navigate("about:blank")


def picture_outage(browser, output):
    """Cut the south off while the crowd is buying."""
    with visit(browser) as visitor:
        page, (office, dashboard, _) = visitor.page, visitor.links()
        visitor.switch("crowd", True)
        time.sleep(CROWD_S)
        visitor.switch("network south", False)
        page.resize(*OFFICE_SIZE)
        page.navigate(dashboard)
        visitor.sees(".map .silent")
        save(page.screenshot(), output / "dashboard.png")
        page.navigate(office)
        visitor.sees("#zones .cut-off")
        remove_sample_notices(page)
        save(page.screenshot(), output / "office-zones.png")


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
        picture_dispute(visitor, output)
        festival, origin = page.run("location.href"), office.partition("#")[0]
        page.navigate(office)
        visitor.sees(CASE_LINK)
        picture_office_pages(page, origin, output)
        page.resize(1280, 800)
        page.navigate(festival)
        visitor.wait_until_ready()
        close_registers(visitor)
        picture_closing(page, origin, output)


def picture_dispute(visitor, output):
    visitor.present("tap", "Blue", "Till")
    visitor.screen("Till").reads("No dispute")
    visitor.page.until("document.getAnimations().every((one) => one.effect.getTiming().iterations === Infinity)")
    picture_element(visitor.page, "iframe[title=Till]", 800, output / "register-dispute.png")


def close_registers(visitor):
    for name, cash in CASH_IN_DRAWERS.items():
        staff = visitor.screen(name)
        staff.touch(Button.MORE, Button.CASH_DRAWER, Button.COUNT_AND_CLOSE, *cash, "OK")
        staff.reads("That is as expected.")
        staff.touch(Button.END_SHIFT, "Continue")
        staff.choose("Close night 1")
        staff.reads("Night 1 is closed")


def picture_closing(page, origin, output):
    """Finish the event, whose registers have closed, and picture what follows from that."""
    user = OfficeUser(page)
    page.resize(*OFFICE_SIZE)
    open_for_picture(page, origin + "closing")
    user.see_step("bars", "done")
    user.submit("/closing/end")
    user.confirm()
    user.see("Connected")
    user.submit("/closing/settle")
    remove_sample_notices(page)
    save(page.screenshot(), output / "office-open-items.png")
    user.confirm()
    open_for_picture(page, origin + "payouts")
    user.see("Connected")
    remove_sample_notices(page)
    save(page.screenshot(), output / "office-payouts.png")
    user.open("/traders")
    user.submit("/traders/statements")
    user.open("/traders")
    statement = page.run("""fetch(document.querySelector('.trader a[href$=".html"]').href).then((r) => r.text())""")
    page.resize(900, 635)
    page.navigate(f"data:text/html;charset=utf-8,{quote(statement)}")
    page.until("location.protocol === 'data:' && document.readyState === 'complete'")
    save(page.screenshot(), output / "trader-statement.png")


def picture_office_pages(page, origin, output):
    """`page` is signed in to an office that has a case."""
    page.resize(*OFFICE_SIZE)
    for path in OFFICE_PAGES:
        open_for_picture(page, origin + path)
        picture_office_page(page, path.rpartition("/")[2], output)
    for name, (path, link) in LINKED_PAGES.items():
        if path:
            open_for_picture(page, origin + path)
        selector = f"main a[href*='{link}']"
        open_for_picture(page, page.run(f"document.querySelector({selector!r}).href"))
        picture_office_page(page, name, output)


def picture_office_page(page, name, output):
    if name in LAST_ELEMENTS:
        extend_window(page, LAST_ELEMENTS[name])
    save(page.screenshot(), output / f"office-{name}.png")
    page.resize(*OFFICE_SIZE)
