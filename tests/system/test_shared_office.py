"""The shared office in Chromium: a team on another machine, and its pages and the guest's at the size of a phone."""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from mesh.payments.formats.access_code import access_link
from tests.support.browser.axe import serious_findings
from tests.support.browser.chromium import Chromium
from tests.support.browser.forms import Visitor
from tests.support.browser.office import (
    HOME_BY_ROLE,
    PAIRING_CODE,
    UNPAIRED,
    form_for,
)
from tests.support.guest_page import IBAN, GuestEvent, create_office, serving
from tests.support.network.lan import lan, unavailable_reason
from tests.support.office import OfficeBrowser, running_office
from tests.support.prerequisites import unless_system
from tests.support.processes.commands import TAPMESH
from tests.support.team_event import TICKET, TeamEvent
from tests.support.wording import ClaimStatus

pytestmark = pytest.mark.full
OPTIONS = ("--ignore-certificate-errors", "--no-proxy-server", "--accept-lang=en")


class Phone(Visitor):
    def __init__(self, browser):
        super().__init__(browser.open("about:blank", 390, 844))

    def visit(self, address):
        self.do(f"location.href = {address!r}")

    def pair(self, laptop, name, role):
        self.visit(laptop.invite(name, role))
        self.sees_element(PAIRING_CODE)
        laptop.confirm_pairing(self.page.run("document.body.innerText"))
        self.sees_element(HOME_BY_ROLE[role])

    def inspect(self, picture):
        """Return what is wrong with the page, and keep a screenshot. A phone zooms out of a page that is too wide."""
        width = self.page.run("document.documentElement.scrollWidth")
        findings = serious_findings(self.page) + ([f"{width} px wide"] if width > 390 else [])
        self.page.picture(picture)
        return [f"{picture.stem}: {finding}" for finding in findings]


def test_help_desk_answers_while_a_manager_changes_a_price_and_the_laptop_backs_up(tmp_path, require_program):
    unless_system(has=not unavailable_reason(), lacking=unavailable_reason())
    with TeamEvent(tmp_path) as event, lan() as place, ExitStack() as stack:
        office, phones = place.host("office", "hall"), place.host("phones", "hall")

        def start():
            options = ("--venue", event.office, f"--share={office.address}:7471", "--no-mdns", "--json")
            program = stack.enter_context(office.program(TAPMESH, "office", *options))
            stack.enter_context(office.namespace.entered())
            return program, stack.enter_context(closing(OfficeBrowser(program.until("ready")["address"])))

        def open_phone(name):
            browser = Chromium(require_program("chromium"), tmp_path / name, *OPTIONS, inside=phones.namespace.inside)
            return Phone(stack.enter_context(browser))

        desk, manager = open_phone("desk"), open_phone("manager")
        program, laptop = start()
        desk.pair(laptop, "Hana", "help_desk")
        manager.pair(laptop, "Mia", "manager")
        manager.visit("/lists")
        manager.sees_element(form_for("/lists/menu"))
        manager.page.run("""document.querySelector('[aria-label="Price (EUR), Beer 0.4"]').value = '4.80'""")
        manager.do("document.getElementById('preview-prices').click()")
        manager.sees_element(f"{form_for('/confirm')} button")

        with ThreadPoolExecutor(1) as pool:
            backup = pool.submit(laptop.get, "/backup/download?no_ledger=on")
            manager.submit("/confirm")
            desk.submit("/wristbands", number=event.printed_code)
            desk.sees("2 × Beer 0.4")
            manager.sees_element('[aria-label="Price (EUR), Beer 0.4"][value="4.80"]')
        assert backup.result().body.startswith(b"age-encryption.org/v1")

        program.process.terminate()
        assert program.wait() == 0
        _, laptop = start()
        desk.submit("/wristbands", number=TICKET)
        desk.sees("EUR 21.00")
        assert re.search(r"Mia Manager The price list .*EUR 4\.80, was EUR 4\.50", laptop.get("/changes").text)
        assert "Hana no longer has access" in laptop.submit(laptop.get("/team"), "/team/remove").text
        desk.sees_element(UNPAIRED)


@pytest.mark.parametrize("role", ["viewer", "help_desk", "manager"])
def test_pages_fit_a_phone_and_are_accessible(tmp_path, require_program, role):
    with (
        TeamEvent(tmp_path) as event,
        running_office(event.office, shared=True) as laptop,
        Chromium(require_program("chromium"), tmp_path / "profile", *OPTIONS) as browser,
    ):
        links = [link for path in ("/sales/z-reports", "/devices") for link in laptop.get(path).links]
        details = [next(link for link in links if part in link) for part in ("z-report?", "show?")]
        sales = ["/sales", "/sales/cashiers", "/sales/giveaways", "/sales/z-reports"]
        searches = [f"/wristbands?{query}" for query in (f"number={TICKET}", "number=wrong", "till=Entrance")]
        pages = {
            "viewer": ["/overview", *sales, "/lists", "/devices", "/devices/bars", *details],
            "help_desk": ["/overview", *searches, "/cases", f"/cases/show?case={event.cloned_number}"],
            "manager": ["/lists", "/lists/person", "/changes"],
        }
        phone = Phone(browser)
        phone.visit(laptop.office.sharing.url)
        phone.sees_element(UNPAIRED)
        findings = phone.inspect(tmp_path / "unpaired.png")
        phone.pair(laptop, "Anna", role)
        # A part that is refreshed during the check would be judged without its styles.
        phone.page.call("Page.enable")
        phone.page.call("Page.addScriptToEvaluateOnNewDocument", source="fetch = () => new Promise(() => {})")
        for number, address in enumerate(pages[role]):
            phone.visit(address)
            phone.sees("Anna")
            findings += phone.inspect(tmp_path / f"{role}-{number}.png")
    assert findings == []


def test_guest_page_fits_a_phone_and_is_accessible(tmp_path, require_program):
    with (
        GuestEvent(tmp_path, create_office(tmp_path / "event")).open_page() as event,
        serving(event.server) as address,
        Chromium(require_program("chromium"), tmp_path / "profile", *OPTIONS) as browser,
    ):
        phone = Phone(browser)
        phone.visit(address)
        phone.sees("Riverside")
        findings = phone.inspect(tmp_path / "sign-in.png")
        phone.visit(access_link(address, event.settings.access_key, event.band.card))
        phone.sees("2 × Beer 0.4")
        findings += phone.inspect(tmp_path / "balance.png")
        phone.click("#claim button", name="Jörg Müßig", account=IBAN)
        phone.sees("Check your details")
        findings += phone.inspect(tmp_path / "check.png")
        phone.click("[value=confirm]")
        phone.sees(ClaimStatus.RECEIVED)
        findings += phone.inspect(tmp_path / "claimed.png")
    assert findings == []
