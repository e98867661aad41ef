"""What each role can do on the shared listener, over TLS."""

import re
import threading
from contextlib import ExitStack, closing, contextmanager
from urllib.parse import urlsplit

import pytest
from click.testing import CliRunner

from gateway.office.access import FormTokens
from gateway.office.form_data import TEXT_BYTES_MAX
from gateway.office.handlers import Action, Done
from gateway.office.pages import ROUTES
from gateway.office.roles import ORGANISER
from mesh.cli import main
from mesh.errors import LocalError
from mesh.web.tls import server_context
from tests.support.backends.webhook import write_certificate
from tests.support.backups import open_archive, read_key_from_sheet
from tests.support.deadline import DEADLINE_S
from tests.support.guest_page import IBAN, OTHER_IBAN, create_office
from tests.support.manager_pin import manager_pin
from tests.support.menu import MenuTable
from tests.support.office import JARGON, OfficeBrowser, running_office
from tests.support.team_event import HOLDER, TICKET, UNUSED_TICKET, TeamEvent


def routes(method, paths):
    return {(method, path) for path in paths.split()}


VIEWER = routes("GET", "/sales /sales/csv /sales/cashiers /sales/giveaways /sales/z-reports /sales/z-report /sync")
VIEWER |= routes("GET", "/overview /lists /lists/prices.csv /devices /devices/bars /devices/show")
HELP_DESK = (
    VIEWER | routes("GET", "/ /wristbands /cases /cases/show /backends /job") | routes("POST", "/wristbands/block")
)
MANAGER = HELP_DESK | routes("GET", "/lists/person /lists/staff.csv /cases/proof /changes /wristbands/pin")
MANAGER |= routes("POST", "/wristbands/unblock /wristbands/release")
MANAGER |= routes("POST", "/lists/prices /lists/person /lists/staff /lists/stock")
MANAGER |= routes("POST", "/lists/menu /lists/sold-out /lists/delivery /lists/count")
MANAGER |= routes("GET", "/lists/delivery /lists/count")
MANAGER |= routes("POST", "/cases/resolve /cases/charge /wristbands/refund /backends/retry /backends/remove /confirm")
ALLOWED = {"viewer": VIEWER, "help_desk": HELP_DESK, "manager": MANAGER}


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    with TeamEvent(tmp_path_factory.mktemp("team")) as event:
        yield event


@pytest.fixture(scope="module")
def laptop(event):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("gateway.office.access.FormTokens.__init__", lambda self: setattr(self, "_key", "known"))
        with running_office(event.office, shared=True) as browser:
            browser.submit(browser.get("/devices"), "/devices/add", name="New bar", role="reader")
            yield browser


@pytest.fixture(scope="module")
def team(laptop):
    with ExitStack() as stack:
        yield {role: stack.enter_context(laptop.paired(role, role)) for role in ALLOWED}


def form_of(laptop, name):
    """Return a valid form token even for a role without forms, so that only the role can be the reason to refuse."""
    user = next((one for one in laptop.office.team.members.values() if one.name == name), ORGANISER)
    return {"_token": FormTokens().issue(user)}


def send(browser, method, path, form=None, **headers):
    headers["origin"] = browser.origin
    return browser.http.request(method, path, data=form, headers=headers, follow_redirects=False)


def admitted_routes(browser, form, **headers):
    """Try every path with both methods, and return those that are not refused."""
    paths = {*ROUTES.pages, *ROUTES.actions, "/job", "/confirm", "/added-later"}
    return {
        (method, path)
        for method in ("GET", "POST")
        for path in paths
        for response in [send(browser, method, path, form, **headers)]
        if response.status_code != 403 and response.headers.get("location") != "/sales"
    }


@pytest.mark.parametrize("role", ALLOWED)
@pytest.mark.full
def test_role_has_exactly_its_routes(laptop, team, role):
    assert admitted_routes(team[role], form_of(laptop, role)) == ALLOWED[role]


@pytest.mark.full
def test_browser_without_a_confirmed_pairing_has_no_route(laptop):
    with laptop.paired("Removed", "manager") as removed:
        form = form_of(laptop, "Removed")
        laptop.unpair("Removed")
        assert admitted_routes(removed, form) == set()
        assert "Riverside" not in removed.get("/").html
    address = laptop.invite("Waiting", "manager")
    with (
        closing(OfficeBrowser(address, laptop.office)) as first,
        closing(OfficeBrowser(address, laptop.office)) as late,
    ):
        assert "Confirmation code" in first.first_page.text and "already used" in late.first_page.text
        assert admitted_routes(first, form) == admitted_routes(late, form) == set()
        laptop.post("/team/cancel", form_of(laptop, ""))
        assert "Ask the organiser for a QR code" in first.get("/").text


def test_neither_listener_accepts_the_others_secrets(laptop, team):
    for browser, other in ((laptop, team["manager"]), (team["manager"], laptop)):
        cookie = "; ".join(map("=".join, other.http.cookies.items()))
        assert send(browser, "GET", "/sales", cookie=cookie).status_code == 403
    assert send(team["manager"], "POST", "/sign-in", {"token": laptop.token}, cookie="").status_code == 403
    assert send(team["manager"], "POST", "/lists/stock", form_of(laptop, "")).status_code == 403
    assert send(team["manager"], "GET", "/sales", host="office.example").status_code == 421


def test_paired_browser_that_scans_another_code_keeps_its_pairing(laptop, team):
    address, viewer = laptop.invite("Someone else", "manager"), team["viewer"]
    assert "already paired as viewer" in viewer.get(address).text
    assert "viewer (Viewer)" in viewer.post("/sign-in", {"token": address}).text
    assert address in laptop.get("/team").text
    laptop.post("/team/cancel", form_of(laptop, ""))


def test_team_page_warns_of_an_address_that_this_computer_lacks(laptop, monkeypatch):
    monkeypatch.setattr(laptop.office.sharing, "url", "https://203.0.113.10:7471/")
    assert "Nobody can reach" in laptop.get("/team").text


@pytest.mark.parametrize(
    ("option", "error"), [("--share=https://127.0.0.1:7471", "invalid address"), ("--tls-cert=a.pem", "needs --share")]
)
def test_wrong_options_are_usage_errors(option, error):
    result = CliRunner().invoke(main, ["office", "--interface=127.0.0.1", option])
    assert result.exit_code == 2 and error in result.output


def test_upload_without_the_role_is_refused_unread(team):
    response = send(team["viewer"], "POST", "/lists/prices", {"list": "x" * TEXT_BYTES_MAX})
    assert (response.status_code, response.headers["connection"]) == (403, "close")


@pytest.mark.parametrize("role", ALLOWED)
def test_pages_offer_only_the_roles_routes_and_show_no_command_or_secret(event, team, role):
    addresses = ["/"] if role == "viewer" else ["/", f"/wristbands?number={event.number}"]
    wristbands = [event.number, event.cloned_number, event.lost_number, event.replacement_number, event.band.card.hex()]
    hidden = [HOLDER, IBAN, *(wristbands if role == "viewer" else [])]
    for address, page in team[role].walk(*addresses):
        links = {link.partition("#")[0] for link in page.links} - {"", "/help/bar-staff.html"}  # It is public.
        offered = {("POST" if "_token" in fields else "GET", action) for action, fields in page.forms}
        assert page.status == 200 and offered | {("GET", urlsplit(link).path) for link in links} <= ALLOWED[role], (
            address
        )
        assert not re.search("tapmesh [a-z]", page.text) and not [one for one in hidden if one in page.html], address
        addresses.append(address)
    assert {"/sales/z-report", "/devices/show", "/lists"} <= {urlsplit(address).path for address in addresses}


@pytest.mark.parametrize(("role", "path"), [("viewer", "/sales"), ("help_desk", "/wristbands"), ("manager", "/")])
def test_role_opens_on_its_own_task(team, role, path):
    assert team[role].get("/").url.path == path


def test_help_desk_finds_a_wristband_by_number_printed_code_or_ticket(event, team):
    def find(text):
        return team["help_desk"].get(f"/wristbands?number={text}").text

    for text in map(find, (event.number.upper(), event.printed_code.lower(), TICKET)):
        assert f"Wristband {event.number} Balance EUR 21.00" in text and "2 × Beer 0.4" in text
        assert "received, and not paid yet" in text and "Reimburse" not in text
    assert re.search(
        "is blocked.* is held back.* not paid yet", find(event.cloned_number)
    ) and "is blocked" not in find(event.number)
    lost, replacement = find(event.lost_number), find(event.replacement_number)
    assert f"replaced by {event.replacement_number}" in lost and "so a claim may be a finder's" in lost
    assert f"It replaces {event.lost_number}" in replacement and "Claim: none" in replacement
    assert "A till can load EUR 15.00" in find(UNUSED_TICKET)
    assert "its wristband is unused" in find(event.unused_code)
    for unknown in (TICKET.upper(), "1001-4569-3807-1243-9006"):
        assert "No printed code or ticket matches" in find(unknown)


def test_only_its_owner_sees_or_confirms_a_job_and_the_change_names_them(laptop, team):
    with laptop.paired("<b>Mia", "manager") as mia:
        preview = mia.submit(mia.get("/lists/person"), "/lists/person", name="Zoe", pin="86420975")
        for other, name in ((laptop, ""), (team["manager"], "manager")):
            assert other.get(preview.url.raw_path.decode()).status == 410
            assert other.post("/confirm", preview.fields("/confirm") | form_of(laptop, name)).status == 410
        assert "Zoe" not in laptop.get("/changes").text
        done = mia.confirm(preview)
        assert "being published" in done.text and "being published" not in laptop.get(done.url.raw_path.decode()).text
        changes = laptop.get("/changes?search=mia").text
        assert re.search("<b>Mia Manager The staff list is being published .*Zoe.* <b>Mia is paired", changes)
        assert "86420975" not in changes and "is paired" not in mia.get("/changes").text


def test_list_of_changes_keeps_no_pin_or_bank_details(event, laptop):
    laptop.submit(laptop.get("/wristbands/pin"), "/wristbands/new-pin")
    pin = manager_pin(event.office)
    rows = f"wristband,name,iban\n{event.cloned_number},{HOLDER},{OTHER_IBAN}".encode()
    laptop.confirm(laptop.submit(laptop.get("/payouts"), "/payouts/import", list=rows))
    stored = (event.office / "changes.jsonl").read_text("utf-8")
    assert "/wristbands/new-pin" in stored and "/payouts/import" in stored and "New bar" in stored
    assert pin not in stored and HOLDER not in stored


@pytest.mark.full
def test_pages_say_who_gets_what_without_jargon(tmp_path):
    with TeamEvent(tmp_path) as event, running_office(event.office) as laptop:
        lost = f"/wristbands?number={event.lost_number}"
        preview = laptop.submit(laptop.get(lost), "/cases/resolve")
        sentence = (
            f"The guest of wristband {event.lost_number} gets EUR 4.50 back from the venue, "
            f"and ends up with EUR 20.00 on wristband {event.replacement_number}."
        )
        assert sentence in preview.text
        result = laptop.confirm(preview).text
        assert sentence in result and "no money left" not in result
        pages = {address: page.text for address, page in laptop.walk(lost, *ROUTES.pages)}
    assert sentence in pages["/changes"] and re.search(r"\d of \d registers", pages["/"])
    assert [address for address, text in pages.items() if JARGON.search(text)] == []


@pytest.mark.full
def test_manager_is_told_that_another_has_decided_the_case_meanwhile(tmp_path):
    with (
        TeamEvent(tmp_path) as event,
        running_office(event.office, shared=True) as laptop,
        laptop.paired("Mia", "manager") as mia,
    ):
        address = f"/cases/show?case={event.cloned_number}"
        first, second = re.findall(r'value="([0-9a-f]{6})"', mia.get(address).html)
        preview = mia.submit(mia.get(address), "/cases/resolve", keep=first)
        laptop.confirm(laptop.submit(laptop.get(address), "/cases/resolve", keep=second))
        assert "already been decided" not in preview.text and "already been decided" in mia.confirm(preview).text
        changes = mia.get(f"/changes?search={event.cloned_number}").text
        assert re.search(r"Organiser The guest of wristband \S+ gets EUR \S+ back from the venue, and ends up", changes)
        assert "is blocked" not in laptop.get(f"/wristbands?number={event.cloned_number}").text


@contextmanager
def long_job(laptop, monkeypatch, route):
    started, release = threading.Event(), threading.Event()

    def work(form):
        started.set()
        release.wait()
        return Done()

    monkeypatch.setitem(ROUTES.actions, route, Action("Working", work))
    send(laptop, "POST", route, form_of(laptop, ""))
    try:
        assert started.wait(DEADLINE_S)
        yield
    finally:
        release.set()


def test_slow_page_holds_up_none_that_needs_only_the_report(laptop, team):
    team["help_desk"].get("/sales")
    with laptop.office.loader.read(0):
        assert [team["help_desk"].get(path).status for path in ("/overview", "/sales", "/cases")] == [200] * 3


def test_job_that_changes_nothing_does_not_hold_up_a_manager(laptop, team, monkeypatch):
    manager = team["manager"]
    with long_job(laptop, monkeypatch, "/sales/balances"):
        preview = MenuTable(manager).add("Tea", "2.20").preview()
        assert "Tea 2.20" in manager.confirm(preview).text


def test_long_change_blocks_neither_the_help_desk_nor_a_removal_which_drops_waiting_jobs(
    event, laptop, team, monkeypatch
):
    ran = []
    monkeypatch.setitem(ROUTES.actions, "/lists/stock", Action("Testing", lambda form: ran.append(form.user) or Done()))
    with laptop.paired("Leaver", "manager") as leaver, long_job(laptop, monkeypatch, "/closing/archive"):
        assert send(leaver, "POST", "/lists/stock", form_of(laptop, "Leaver")).status_code == 303
        assert "EUR 21.00" in team["help_desk"].get(f"/wristbands?number={event.number}").text
        laptop.unpair("Leaver")
    laptop.post("/lists/stock", form_of(laptop, ""))
    assert ran == [ORGANISER]


def test_backup_has_no_pairing_but_has_the_changes(laptop, team):
    with open_archive(laptop.get("/backup/download?no_ledger=on").body, read_key_from_sheet(laptop)) as archive:
        names = archive.getnames()
    assert not [name for name in names if "team" in name or "office.pem" in name]
    assert "event/changes.jsonl" in names


def test_sharing_is_off_by_default_and_can_use_an_own_certificate(tmp_path):
    venue, certificate = create_office(tmp_path / "event")[0], tmp_path / "own.pem"
    with running_office(venue) as laptop:
        assert "The office is not shared" in laptop.get("/team").text
    write_certificate(certificate)
    tls = server_context(certificate, certificate)
    with running_office(venue, shared=True, tls=tls) as laptop, laptop.paired("Anna", "viewer", certificate) as anna:
        assert "Anna (Viewer)" in anna.get("/").text
    assert not (venue / "office.pem").exists()
    with pytest.raises(LocalError, match="lacks its unencrypted key"):
        server_context(certificate, venue / "authority/root.key")
