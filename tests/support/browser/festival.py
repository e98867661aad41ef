"""A page object for the playable festival."""

import json

from tests.support.browser.chromium import Page
from tests.support.browser.tab import BrowserError
from tests.support.browser.touch_screen import Fingers
from tests.support.wording import Button, Prompt

_RECORD_LIGHTS = """((faces, { dataset }) => {
  dataset.lights = "";
  new MutationObserver(() => { dataset.lights += faces.dataset.light }).observe(faces, { attributes: true });
})(document.querySelector(".faces"), document.body)"""


class MousePage(Page):
    def touch_at(self, x, y):
        self.call("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)
        for kind in ("mousePressed", "mouseReleased"):
            self.call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)


class Frame(Page):
    """The current document of the iframe with this title."""

    def __init__(self, page, title):
        self._page, self._element = page, f"document.querySelector({json.dumps(f'iframe[title={json.dumps(title)}]')})"

    def call(self, method, **parameters):
        origin = self._page.run(f"new URL({self._element}.src).origin")
        for child in self._page.call("Page.getFrameTree")["frameTree"].get("childFrames", ()):
            if child["frame"]["securityOrigin"] == origin:
                world = self._page.call("Page.createIsolatedWorld", frameId=child["frame"]["id"], worldName="test")
                return self._page.call(method, contextId=world["executionContextId"], **parameters)
        raise BrowserError("the frame has no context yet")

    def touch_at(self, x, y):
        box = self._page.run(f"{self._element}.getBoundingClientRect().toJSON()")
        scale = box["height"] / self.run("innerHeight")
        self._page.touch_at(box["x"] + x * scale, box["y"] + y * scale)


class Visitor:
    """Calls `look(name)` after each thing that a visitor would stop to look at."""

    def __init__(self, browser, address, size=(1280, 800), look=lambda name: None):
        self.page, self.look = browser.open(address, *size, kind=MousePage), look
        self.page.call("Page.bringToFront")
        self.page.watch_errors()
        self.wait_until_ready()

    def wait_until_ready(self):
        self.page.until("!document.querySelector('main').hidden")
        for name, words in {"Till": Button.TOP_UP, "Main Bar": "Pale ale", "Beach Bar": "Mojito"}.items():
            self.screen(name).reads(words)
        self.phone.reads("Main Bar")

    def screen(self, title):
        return Fingers(Frame(self.page, title))

    @property
    def phone(self):
        return Fingers(Frame(self.page, "The courier's phone"), connects=False)

    def click(self, control):
        selector = f'[data-control="{control}"]:not([aria-disabled=true])'
        self.sees(selector)
        self.page.touch(selector)

    def tab_to(self, selector):
        for _ in range(150):
            if self.page.run(f"document.activeElement.matches({selector!r})"):
                return
            self.page.press("Tab")
        raise BrowserError(f"Tab does not reach {selector}")

    def press(self, control):
        self.tab_to(f'[data-control="{control}"]')
        self.page.press("Enter")

    def is_on(self, control):
        return self.page.run(f"""document.querySelector('[data-control="{control}"]').ariaChecked === 'true'""")

    def switch(self, control, is_on):
        if self.is_on(control) != is_on:
            self.click(control)
        self.sees(f'[data-control="{control}"][aria-checked={json.dumps(is_on)}]:not([aria-disabled=true])')

    def take(self, wristband):
        self.page.touch(f".wristband:has([value='{wristband}'])")
        self.sees(f"[value='{wristband}']:checked")

    def present(self, how, wristband, register):
        """Use the control "tap" or "pull", and return the verdict."""
        self.take(wristband)
        self.click(f"{how} {register}")
        row = f".wristband[aria-busy=false]:has([value='{wristband}']) small"
        self.sees(row)
        return self.page.run(f"document.querySelector({row!r}).textContent").partition(" · ")[2]

    def finger(self, control):
        """Scroll to a control, and use it by touch instead of with the mouse."""
        selector = f'[data-control="{control}"]:not([aria-disabled=true])'
        self.sees(selector)
        self.page.run(f"document.querySelector({selector!r}).scrollIntoView({{block: 'center'}})")
        box = self.page.run(f"document.querySelector({selector!r}).getBoundingClientRect().toJSON()")
        Page.touch_at(self.page, box["x"] + box["width"] / 2, box["y"] + box["height"] / 2)

    def is_uncovered(self, selector):
        """Return True if the middle of an element is in the window, with nothing on top of it."""
        return self.page.run(f"""((one, box = one.getBoundingClientRect()) =>
          one.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2))
        )(document.querySelector({selector!r}))""")

    def links(self):
        """Return the addresses of the office, the dashboard and the guest page."""
        return self.page.run("[...document.querySelectorAll('nav a')].map((link) => link.href)")

    def sees(self, selector, words=""):
        self.page.until(f"document.querySelector({selector!r}).textContent.includes({json.dumps(words)})")

    def ticked(self):
        return self.page.run("[...document.querySelectorAll('[data-done=true]')].map((step) => step.textContent)")

    def follow(self, control, words=""):
        """Use a control once the guide highlights it."""
        self.sees(f'.next[data-control="{control}"]', words)
        self.look(f"before {control}")
        self.click(control)

    def order(self, register, *buttons):
        self.screen(register).touch(*buttons)
        self.screen(register).reads("then tap your wristband." if register == "Till" else f"{Prompt.TAP_WRISTBAND}.")

    def pay(self, register, buttons, wristband, light="green"):
        self.order(register, *buttons)
        frame = self.screen(register).page
        frame.run(_RECORD_LIGHTS)  # The demo's panels expire in real time.
        self.follow(f"tap {register}", wristband)
        self.look(f"{light} at {register}")
        frame.until(f"document.body.dataset.lights.includes({light!r})")

    def play_guide(self):
        """Top up 50.00, and buy for 9.00 and 6.50 at Main Bar and for 9.00 at Beach Bar. Yield each finished step."""
        self.pay("Till", ("50",), "Blue")
        yield "Top-up"
        self.pay("Main Bar", ("Lager", "Pretzel", Button.PAY), "Blue")
        yield "Sale"
        self.sees("[data-node='Beach Bar'] .slot[data-register='Main Bar'][data-here=true]")
        self.follow("network south")
        yield "Outage"
        self.follow("clone", "Blue")
        self.pay("Main Bar", ("Pale ale", Button.PAY), "Blue")
        self.pay("Beach Bar", ("Mojito", Button.PAY), "Blue clone")
        yield "Clone"
        self.follow("walk Beach Bar")
        self.sees("#case", "Caught offline at Beach Bar")
        self.follow("walk Main Bar")
        yield "Courier"
        self.pay("Beach Bar", ("Spritz", Button.PAY), "Blue clone", "red")
        yield "Decline"
        self.follow("network south")
        self.follow("resend")
        yield "Settlement"
