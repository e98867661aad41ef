"""Opens the dashboard in a browser, and waits for its headline."""

import json

PHONE, DESKTOP = (390, 844), (1280, 800)
HEADLINE = "[...document.querySelectorAll('h1')].filter((h) => h.checkVisibility()).map((h) => h.textContent).join()"
HIDDEN_PROBLEMS = """[...document.querySelectorAll('#problems > ol > li > p')].filter((p) => {
    const box = p.getBoundingClientRect();
    return !box.height || box.bottom > innerHeight || box.right > innerWidth;
}).map((p) => p.textContent)"""


def open_page(browser, address, size=DESKTOP):
    page = browser.open(address, *size)
    page.call("Page.bringToFront")
    return page


def wait_for_headline(page, text):
    page.until(f"{HEADLINE} === {json.dumps(text)}")
