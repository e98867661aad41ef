"""The pictures of a shift, taken while a real reader is operated as docs/bar-staff.html says."""

import base64
from contextlib import ExitStack

from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import CATALOGUE, STAFF
from tests.support.processes.deployment import Reader, create_office, enrol, publish_list
from tests.support.wording import Button, Headline, Prompt, ShiftNotice

PRICES = "product;price\nBeer;5.50\nCider;6.00\nWine;6.50\nWater;3.00\nCola;4.50\nFries;4.50\n"
WIDTH, HEIGHT = 800, 480
BYTES_MAX = 60_000
_STAFF_HALF = """(() => {
  const card = document.querySelector(".card").getBoundingClientRect();
  return { x: card.x, y: card.bottom - 270, width: card.width, height: 270 };
})()"""


class Photographer(Fingers):
    def __init__(self, page, output):
        super().__init__(page)
        self._output = output

    def picture(self, name, *, is_result=False):
        """Save the whole screen or, for a result, the half of the panel that faces the staff."""
        area = self.page.run(_STAFF_HALF) if is_result else {"x": 0, "y": 0, "width": WIDTH, "height": HEIGHT}
        self.page.run("new Promise((done) => setTimeout(done, 400))")  # Transitions end.
        self.page.call("Page.bringToFront")
        data = base64.b64decode(self.page.call("Page.captureScreenshot", clip={**area, "scale": 1})["data"])
        assert len(data) <= BYTES_MAX, f"{name} takes {len(data)} bytes"
        (self._output / f"{name}.png").write_bytes(data)


def picture_staff_page(browser, directory, output):
    office = create_office(directory / "staff-event")
    publish_list(office, CATALOGUE, PRICES)
    publish_list(office, STAFF, "name,pin\nAnna,4711\n")
    with ExitStack() as stack:
        bar = Reader(enrol(office, "Forest bar", "reader", "till"), stack)
        address = bar.start("--screen=0", "--card-terminal=by hand").first("screen")["address"]
        staff = Photographer(browser.open(address, WIDTH, HEIGHT), output)
        _start_shift(staff)
        bar.tap("topup 30")
        _sell(staff, bar)
        _void(staff, bar)
        _close(staff)


def _start_shift(staff):
    staff.reads(Prompt.ENTER_PIN)
    staff.type("4711")
    staff.touch(Button.SIGN_IN)
    staff.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))
    staff.touch(Button.MORE, "Screen", "Light", Button.BACK, Button.BACK)  # The light theme prints best.
    staff.touch(Button.MORE, Button.CASH_DRAWER, "Open drawer")
    staff.type("100")
    staff.touch("OK")
    staff.reads("100.00")


def _sell(staff, bar):
    staff.sees("plain", Headline.READY)
    staff.touch("Beer", "Beer", "Fries")
    staff.picture("staff-order")
    staff.touch(Button.PAY)
    staff.sees("plain", Headline.TO_PAY)
    staff.picture("staff-to-pay", is_result=True)
    bar.present()
    staff.sees("green", Headline.PAID)
    staff.picture("staff-paid", is_result=True)
    bar.remove_wristband()

    staff.touch("3×", "Cider", Button.PAY)
    staff.sees("plain", Headline.TO_PAY)
    bar.present()
    staff.sees("red", Headline.DECLINED)
    staff.picture("staff-declined", is_result=True)
    bar.wristband.kill()
    staff.choose(Button.CANCEL)
    staff.choose("Discard")

    staff.touch("Wine", Button.PAY)
    staff.sees("plain", Headline.TO_PAY)
    bar.present("band", "--tear-after", "50")
    staff.sees("amber", Headline.TAP_AGAIN)
    staff.picture("staff-tap-again", is_result=True)
    bar.wristband.wait()
    bar.present()
    staff.sees("green", Headline.PAID)
    bar.wristband.kill()


def _void(staff, bar):
    staff.sees("plain", Headline.READY)
    staff.touch(Button.MORE, Button.VOID_LAST_SALE)
    staff.sees("plain", Headline.REFUND)
    bar.present()
    staff.sees("green", Headline.REFUNDED)
    bar.wristband.kill()


def _close(staff):
    staff.sees("plain", Headline.READY)
    staff.touch(Button.MORE, Button.CASH_DRAWER, Button.COUNT_AND_CLOSE)
    staff.type("130")
    staff.touch("OK")
    staff.reads("That is as expected.")
    staff.picture("register-count")
    staff.touch(Button.END_SHIFT, "Continue")
    staff.choose("Close night 1")
    staff.sees("plain", Headline.NIGHT_CLOSED)
