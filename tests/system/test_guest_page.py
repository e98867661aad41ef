"""A guest claims a balance in Chromium, through the nginx configuration in deploy/, on the real program."""

import ssl
from contextlib import ExitStack, closing
from http.client import HTTPSConnection

import pytest

from gateway.guest_page.attempts import FAILURES_IN_A_BURST
from mesh.office.payouts.claim import without_corrected
from mesh.office.payouts.guest_page import GuestPageClient, claim_key
from mesh.payments.formats.access_code import access_link
from tests.support.browser.chromium import Chromium
from tests.support.browser.forms import Visitor
from tests.support.deadline import DEADLINE_S
from tests.support.guest_page import IBAN, OTHER_IBAN, GuestEvent, create_office
from tests.support.network.nginx import start_nginx
from tests.support.processes.commands import GUEST_PAGE
from tests.support.processes.deployment import LISTEN, port_of
from tests.support.processes.programs import Program, eventually, run_ok
from tests.support.wording import ClaimStatus


def request(port, method, path, body=None, **headers):
    connection = HTTPSConnection("127.0.0.1", port, timeout=DEADLINE_S, context=ssl.create_default_context())
    with closing(connection):
        connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        return connection.getresponse().status


@pytest.mark.journey
def test_guest_scans_claims_and_corrects_and_the_office_fetches(tmp_path, require_program, monkeypatch):
    with ExitStack() as stack:
        event = stack.enter_context(GuestEvent(tmp_path, create_office(tmp_path / "event")))
        settings, proxy = tmp_path / "guest-page.json", tmp_path / "nginx"
        run_ok(GUEST_PAGE, "settings", "--venue", event.office, "--out", settings)
        paths = ("--settings", settings, "--ledger", event.ledger_address, "--dir", tmp_path / "page")
        program = stack.enter_context(Program(GUEST_PAGE, "run", *paths, *LISTEN, "--json"))
        port = start_nginx(stack, require_program("nginx"), proxy, page_port=port_of(program))
        monkeypatch.setenv("SSL_CERT_FILE", str(proxy / "tls.pem"))
        address = f"https://127.0.0.1:{port}/"
        link = access_link(address, event.settings.access_key, event.band.card)
        options = ("--ignore-certificate-errors", "--accept-lang=en")
        browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile", *options))

        phone = Visitor(browser.open(link, 390, 844))
        phone.sees("2 × Beer 0.4")
        for account in (OTHER_IBAN, IBAN):
            phone.click("#claim button", name="Jörg Müßig", account=account)
            phone.sees("Check your details")
            phone.click("[value=confirm]")
            phone.sees(ClaimStatus.RECEIVED)
        phone.do("location.reload()")
        phone.sees("Change your claim")

        office = GuestPageClient(event.authority, address)
        claims = [claim_key(event.authority).open(sealed) for _, sealed in office.fetch_claims()]
        (claim,) = without_corrected(claims)
        assert (len(claims), claim.payee.name, claim.payee.account) == (2, "Jörg Müßig", IBAN)

        friend = event.issue(2, 800)
        event.release(event.pay(claim, 3700))

        def shows_payout():
            phone.do("location.reload()")
            phone.sees("Beer 0.4")
            return ClaimStatus.SENT in phone.page.run("document.body.innerText")

        eventually(shows_payout)
        phone.click("nav [lang=de]")
        phone.sees("Überweisung veranlasst")
        phone.do(f"location.hash = {access_link(None, event.settings.access_key, friend.card)!r}")
        phone.sees("Guthaben zurückerhalten")
        assert phone.page.run("document.getElementById('balance').innerText") == "8.00"
        assert office.erase_claims([claim.id]) == 2

        guesses = (request(port, "POST", "/", "code=0", x_forwarded_for=f"192.0.2.{n}") for n in range(250))
        assert next(n for n, status in enumerate(guesses) if status == 429) >= FAILURES_IN_A_BURST
        code = link.rpartition("-")[2]
        assert request(port, "GET", f"/%23{code}?{code}", referer=link) == 302
        assert request(port, "POST", f"/?{code}", content_length="20000") == 413
        program.process.terminate()
        assert program.wait() == 0
        assert request(port, "GET", f"/?{code}") == 502
        eventually(lambda: " GET 502 " in (proxy / "tapmesh-guest-page.log").read_text("utf-8"))
        logs = "".join(path.read_text("utf-8") for path in proxy.glob("*.log")) + program.stderr.read()
    assert not [secret for secret in (code, IBAN, event.band.card.hex()) if secret in logs]
