"""Rehearse, from the office's page to a sale in Chromium."""

import pytest

from mesh.demo.event import root_certificate
from mesh.demo.processes import WAIT_S_MAX
from tests.support.browser.chromium import Chromium
from tests.support.browser.festival import Visitor
from tests.support.deadline import DEADLINE_S
from tests.support.office import running_office
from tests.support.processes.commands import TAPMESH
from tests.support.processes.programs import eventually, run_ok
from tests.support.wording import Button

pytestmark = pytest.mark.full

PRICES = b"product,price,bars\nRamen,900,\nSake,600,\nSake,700,Garden\nGyoza,500,Stage\n"


class Trainee(Visitor):
    def wait_until_ready(self):
        self.page.until("!document.querySelector('main').hidden")
        self.screen("Main Bar").reads("Ramen")


def test_rehearsal_has_the_events_prices_but_not_its_keys_or_money(require_program, tmp_path, monkeypatch):
    venue = tmp_path / "event"
    run_ok(TAPMESH, "venue", "init", venue, "--name=Matsuri", "--currency=JPY", "--zone=main", "--per-tap-cap=5000")
    with Chromium(require_program("chromium"), tmp_path / "profile") as chromium, running_office(venue) as office:
        monkeypatch.setenv("TMPDIR", str(tmp_path))
        assert "/lists/product" in office.get("/rehearsal").links
        office.confirm(office.submit(office.get("/lists"), "/lists/prices", list=PRICES))
        office.submit(office.get("/rehearsal"), "/rehearsal/start", bar="Garden")
        page = office.wait_for("/rehearsal", "Open the rehearsal", deadline_s=WAIT_S_MAX + DEADLINE_S)

        trainee = Trainee(chromium, page.links[-1])
        trainee.sees("h1", "Rehearsal")
        assert trainee.is_uncovered("#rehearsal")
        assert "Gyoza" not in trainee.screen("Main Bar").page.run("document.body.innerText")
        trainee.pay("Till", ("5000",), "Blue")
        trainee.pay("Main Bar", ("Ramen", "Sake", Button.PAY), "Blue")
        trainee.sees("#sales", "JPY 1600")

        (site,) = tmp_path.glob("tapmesh-demo-*")
        assert root_certificate(site).read_bytes() != office.get("/venue.pem").body
        assert "No register has joined yet" in office.get("/").text
        assert "/rehearsal/start" in dict(office.submit(page, "/rehearsal/stop").forms)
        eventually(lambda: not site.exists())
