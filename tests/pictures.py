"""Regenerate the screenshots in docs/pictures: all with `make pictures`, or one part with `ARGS=staff`."""

import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from mesh.payments.formats.access_code import access_link
from reader.display.panel_parts import Choice, Light, Panel
from reader.screen.page_protocol import RegisterInfo
from tests.support.browser.chromium import Chromium
from tests.support.browser.festival_pictures import picture_crowd, picture_guide
from tests.support.browser.manual_pictures import picture_new_event, picture_outage, picture_rehearsal, picture_tasks
from tests.support.browser.scripted_page import still_page
from tests.support.browser.staff_pictures import picture_staff_page
from tests.support.browser.touch_screen import Fingers
from tests.support.guest_page import GuestEvent, create_office, serving
from tests.support.register.price_lists import OFTEN, products
from tests.support.wording import Headline, Prompt

OUTPUT: Final = Path(__file__).resolve().parents[1] / "docs" / "pictures"
BYTES_MAX: Final = 150_000
BROWSER_OPTIONS: Final = ("--autoplay-policy=no-user-gesture-required", "--disable-lcd-text")
CHOICES: Final = (Choice.SALE, Choice.TOP_UP, Choice.VOID)
PAYMENT_METHODS: Final = ("cash", "card")
ITEMS: Final = "2 Beer 0.4, 1 Water 0.5, 1 Fries"
SERVE: Final = Prompt.SERVE.format(items=ITEMS)
PAID: Final = Panel(Light.GREEN, Headline.PAID, "EUR 24.50", "Your balance: EUR 14.50", SERVE, CHOICES)
TO_PAY: Final = Panel(
    *(Light.PLAIN, Headline.TO_PAY, "EUR 24.50", f"{Prompt.TAP_WRISTBAND}.", f"{ITEMS}."),
    (*PAYMENT_METHODS, "part", Choice.CANCEL),
)
BALANCE: Final = Panel(
    *(Light.PLAIN, Headline.BALANCE, "EUR 14.50", "This is your balance.", "Wristband 3f9a-77c2", CHOICES),
    table=(
        ("22:31", "Forest bar", "−24.50", "14.50"),
        ("21:58", "Beach bar", "−9.00", "39.00"),
        ("21:57", "Beach bar", "+4.50", "48.00"),
        ("20:12", "Forest bar", "−6.50", "43.50"),
        ("18:03", "Till 2", "+50.00", "50.00"),
    ),
)
NEXT_ORDER: Final = ("Radler 0.4", "White spritzer 0.4", "White spritzer 0.4")
PICTURES: Final = (
    ("register-paid.png", PAID, (1280, 800), "dark", NEXT_ORDER),
    ("register-to-pay.png", TO_PAY, (800, 480), "light", ()),
    ("register-balance.png", BALANCE, (800, 480), "dark", ()),
)


def main(names: list[str]) -> None:
    parts: dict[str, Callable[[Chromium, Path], None]] = {
        "register": lambda browser, _: picture_register(browser),
        "staff": lambda browser, place: picture_staff_page(browser, place, OUTPUT),
        "guest-page": lambda browser, place: picture_guest_page(browser, place, OUTPUT / "guest-page.png"),
        "guide": lambda browser, _: picture_guide(browser, OUTPUT),
        "new-event": lambda browser, place: picture_new_event(browser, place, OUTPUT),
        "rehearsal": lambda browser, place: picture_rehearsal(browser, place, OUTPUT),
        "office": lambda browser, _: picture_tasks(browser, OUTPUT),
        "outage": lambda browser, _: picture_outage(browser, OUTPUT),
        "crowd": lambda browser, _: picture_crowd(browser, OUTPUT),
    }
    assert parts.keys() >= set(names), f"choose from {', '.join(parts)}"
    chromium = shutil.which("chromium")
    assert chromium is not None, "install Debian's chromium"
    OUTPUT.mkdir(exist_ok=True)
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as place,
        Chromium(chromium, Path(place) / "profile", *BROWSER_OPTIONS) as browser,
    ):
        for name in names or parts:
            parts[name](browser, Path(place))


def picture_register(browser: Chromium) -> None:
    about = RegisterInfo("Forest bar", 22 * 60 + 47, False, 41250, "", False, CHOICES, PAYMENT_METHODS, list="01" * 8)
    for name, panel, size, theme, touched in PICTURES:
        with still_page(browser, products(60), about, size, {"theme": theme}, OFTEN) as still:
            still.says(panel, 9)
            Fingers(still.page).touch(*touched)
            still.page.run("new Promise((done) => setTimeout(done, 400))")
            still.page.picture(OUTPUT / name)
        assert (OUTPUT / name).stat().st_size <= BYTES_MAX, f"{name} is too large for a README"


def picture_guest_page(browser: Chromium, directory: Path, path: Path) -> None:
    with GuestEvent(directory, create_office(directory / "event")) as event, serving(event.open_page().server) as url:
        page = browser.open(access_link(url, event.settings.access_key, event.band.card), 390, 880)
        page.until("document.getElementById('history') && document.readyState === 'complete'")
        page.picture(path)


if __name__ == "__main__":
    main(sys.argv[1:])
