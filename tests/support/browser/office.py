"""A page object for the office, which its user operates with the keyboard alone.

Journeys name routes, form actions, fields and steps, which outlast a new wording or layout. Only this module knows how
the navigation leads to a page, and which element shows a state.
"""

import json
from contextlib import contextmanager
from functools import partial

from gateway.office.navigation import ENTRIES
from tests.support.browser.keyboard import Keyboard, open_tab

ENTRY_ROUTES = {tab.route: entry.route for entry in ENTRIES for tab in entry.tabs}
"""The route of the organiser's navigation entry for each tab."""

CONTROL = 2
LOCKED = "#locked"
NIGHT_REPORT = "#report #verdict"
CASE_LINK = '#problems a[href^="/cases/show"]'
NO_PROBLEMS = "#problems:not(:has(> ol))"
NIGHT_IS_COMPLETE = "#night-state .complete"
CHECKLIST = "#setup"
RESULT = ".notice[role=status]"
ADVICE = ".cause, .remedy, .remedy-button, #devices td p, [data-light=amber]"
REGISTER_LINK = "#hosted a[target]"
UNPAIRED = "#unpaired"
PAIRING_CODE = "#confirmation"
HOME_BY_ROLE = {"viewer": "#sales-by-hour", "help_desk": "#lookup", "manager": NIGHT_REPORT}


def link_to(route):
    """Return a selector for the links to a route, with any query or fragment."""
    return f'a:is([href="{route}"], [href^="{route}?"], [href^="{route}#"])'


def navigation_entry(route):
    return f"#menu {link_to(route)}"


def form_for(action):
    return f'form[action="{action}"]'


@contextmanager
def open_office_user(engine, find_program, profile, downloads):
    with open_tab(engine, find_program, profile, downloads) as tab:
        yield OfficeUser(tab)


class OfficeUser(Keyboard):
    def sign_in(self, address):
        """Open the address that the office printed."""
        self.tab.navigate(address)
        self.see_element(f"#sync, {form_for('/create')}")

    def open(self, route):
        """Go to a page through the navigation."""
        self.go(navigation_entry(ENTRY_ROUTES[route]))
        if route != ENTRY_ROUTES[route]:
            self.go(f".tabs {link_to(route)}")

    def follow(self, route, naming=""):
        """Follow a link in the page's content."""
        self.go(f"#content {link_to(route)}", naming)

    def fill(self, action, /, **fields):
        """Fill in a form by field name. Bytes are uploaded, and a radio button or checkbox is named by its value."""
        for name, value in fields.items():
            field = f'{form_for(action)} [name="{name}"]'
            self.tab.until(f"document.querySelector({field!r}) !== null")
            match self.tab.run(f"document.querySelector({field!r}).type"):
                case "file":
                    self.choose_file(field, value.decode())
                case "radio":
                    self.pick(field, f'[value="{value}"]')
                case "checkbox":
                    self.tick(f'{field}[value="{value}"]')
                case _:
                    self.type(field, value)

    def add_products(self, *rows):
        """Enter rows into the price list's table, with Tab between their cells and Enter after each."""
        self.focus("#new-product")
        for row in rows:
            for key in "\t".join(row):
                self.tab.press("Tab" if key == "\t" else key)
            self.tab.press("Enter")

    def paste(self, selector, text):
        """Paste into a field through Chromium's clipboard."""
        press = partial(self.tab.call, "Input.dispatchKeyEvent", type="keyDown", modifiers=CONTROL)
        self.tab.run("document.body.append(window.copied = document.createElement('textarea'))")
        # A text area would turn CRLF into LF.
        self.tab.run(f"""copied.value = "x"; copied.select(); copied.focus();
            copied.oncopy = (event) => (event.clipboardData.setData("text/plain", {json.dumps(text)}), false)""")
        press(key="c", commands=["copy"])
        self.tab.run(f"copied.remove(); document.querySelector({selector!r}).focus(); document.activeElement.select()")
        press(key="v", commands=["paste"])

    def would_be_asked(self):
        """Return True if the browser would ask before it leaves the page."""
        return not self.tab.run("dispatchEvent(new Event('beforeunload', { cancelable: true }))")

    def toggle(self, action, name, naming=""):
        """Tick or clear a checkbox."""
        self.tick(f'{form_for(action)} [name="{name}"]', naming)

    def choose(self, action, name, naming):
        """Select a radio button whose value the test cannot know."""
        self.pick(f'{form_for(action)} [name="{name}"]', naming=naming)

    def submit(self, action, /, **fields):
        """Fill in the form that has this action and these fields, and press its main button."""
        self.fill(action, **fields)
        has_fields = "".join(f':has([name="{name}"])' for name in fields)
        self.go(f"{form_for(action)}{has_fields} button:not([name], [type=button])")

    def confirm(self, **fields):
        self.submit("/confirm", **fields)

    def see_step(self, name, status):
        """Wait until a step of the checklist or the closing has a status, such as "next" or "done"."""
        self.see_element(f"#{name}-status.step-{status}")

    def has_next_step(self):
        return self.tab.run("document.querySelector('.step-next') !== null")

    def take_step(self, name):
        """Follow the link beside a step."""
        self.go(f"#{name}-actions > a")

    def advice(self):
        """Return every cause, remedy and amber light on the page."""
        return self.tab.run(f"[...document.querySelectorAll({ADVICE!r})].map((element) => element.textContent)")
