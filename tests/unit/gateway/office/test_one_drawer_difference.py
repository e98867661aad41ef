"""Every page and command states the same expected cash and difference for a shift.

Register  Shift  What                                                 Expected  Counted  Z report's difference
Till      Z 1    a top-up of 200.00                                     200.00   200.00       0.00
Till      Z 2    Bob keeps 15.00                                        115.00   115.00      15.00
Till      Z 3    Cat answers "kept" for 45.00, and has taken nothing    145.00   100.00       0.00
Till      Z 4    Bob's top-up is committed; so is Dan's own of 5.00     105.00   105.00     -15.00
Bar A     Open   a manager posts a top-up of 80.00 that never synced    180.00
"""

import json

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.entries.till import TillAction
from mesh.payments.views.reports.drawer_reading import read_drawers
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.factory import LogWriter
from tests.support.histories.adjustments import adjust, fill
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.register.money_log import RegisterLog
from tests.support.settlement.refund_event import RefundEvent
from tests.support.settlement.report_text import section
from tests.support.wording import Figure

BOB, CAT, DAN = STAFF = Cashier(1, "Bob", bytes(16)), Cashier(2, "<b>Cat", bytes(16)), Cashier(3, "Dan", bytes(16))
SHIFTS = [
    ["Bar A", "Open", "180.00", "not yet"],
    ["Till", "Z 1", "200.00", "200.00", "0.00"],
    ["Till", "Z 2", "115.00", "115.00", "0.00"],
    ["Till", "Z 3", "145.00", "100.00", "-45.00"],
    ["Till", "Z 4", "105.00", "105.00", "0.00"],
]
INCOMPLETE = 6
FALSE_ANSWER = "the expected cash includes 45.00 that <b>Cat reported as kept"
CORRECTED = "expected cash is EUR 145.00, and its difference is EUR -45.00"


def drawer_of(event, register):
    drawer = RegisterLog(event.venue)
    drawer.log = register.log
    return drawer


def keep(event, cashier, amount_minor):
    torn = UnfinishedTap(cashier.number.to_bytes(16), Operation.TOP_UP, amount_minor, event.guest.card)
    event.till.log.append(Kind.KEPT_TOP_UP, KeptTopUp(torn, PaymentMethod.CASH, cashier=cashier.number).encode())
    return torn


def play_shifts(event):
    drawer = drawer_of(event, event.till)
    drawer.count(200_00)
    drawer.till(TillAction.FLOAT, 100_00)
    earlier = keep(event, BOB, 15_00)
    drawer.count(115_00)
    drawer.till(TillAction.FLOAT, 100_00)
    keep(event, CAT, 45_00)
    drawer.count(100_00)
    drawer.till(TillAction.FLOAT, 100_00)
    for torn in (earlier, keep(event, DAN, 5_00)):
        event.guest.tap(event.till.log, Operation.TOP_UP, torn.amount_minor, tap_id=torn.tap_id)
    drawer.count(105_00)


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("mesh.office.publishing._FIRST_S", 0)
        event = RefundEvent(tmp_path_factory.mktemp("drawers"))
    event.office.append(Kind.STAFF, StaffList(bytes(16), STAFF).encode())
    play_shifts(event)
    truck, own = event.bars
    drawer_of(event, truck).till(TillAction.FLOAT, 100_00)
    lost = event.guest.top_up(LogWriter(truck.device, number=99), 80_00)
    event.guest.sell(own.log, 1_00)
    fill(event.office, [lost], serial=truck.serial, night=1, wristband_minor=80_00, top_ups_minor=80_00)
    event.deliver()
    event.upload()
    return event


@pytest.fixture(scope="module")
def browser(event):
    with running_office(event.home, shared=True) as browser:
        browser.wait_for("/sales", Figure.SALES)
        yield browser


def test_night(event):
    text = tapmesh("night", "--dir", event.ledger, code=INCOMPLETE)
    _, *rows = section(text.replace("EUR ", "").replace(" + unknown", ""), "Cash drawers")
    assert sorted(rows) == SHIFTS


def test_show(event):
    text = tapmesh("settlement", "show", "--dir", event.ledger)
    _, *rows = section(text, "Drawer counts")
    assert [[*row[:2], *row[3:]] for row in rows if row[1:]] == SHIFTS
    adjusted, _, false, ended = (row[0] for row in rows if not row[1:])
    assert adjusted == "Bar A, open shift: managers' adjustments change the expected cash by 80.00."
    assert false.startswith(f"Till, Z 3: {FALSE_ANSWER}")
    assert ended.startswith("Till, Z 4: the expected cash excludes 15.00 that Bob reported as kept earlier")
    assert [row[-1] for row in section(text, "Expected cash per drawer")] == ["Expected", "80.00", "265.00", "345.00"]


def test_json_has_the_drawers_and_its_released_keys_still_follow_the_z_reports(event):
    shown = json.loads(tapmesh("settlement", "show", "--dir", event.ledger, "--json"))
    assert shown["drawers"] == json.loads(tapmesh("night", "--dir", event.ledger, "--json", code=INCOMPLETE))["drawers"]
    _, till = shown["cash"]
    assert [shift["difference_minor"] for shift in till["shifts"] if shift["z"]] == [0, 15_00, 0, -15_00]


@pytest.mark.parametrize("source", ["ledger", "event/manager"])
def test_report(event, source):
    report = "report", event.directory / source, "--of", "Till"
    text = tapmesh(*report)
    differences = [row[-1] for row in section(text, "Receipts by shift")[1:] if row[1:]]
    assert differences == ["0.00", "0.00", "-45.00", "0.00", "-45.00"]
    assert f"Z 3: {FALSE_ANSWER}" in text
    z_report = " ".join(tapmesh(*report, "--z", "3").split())
    assert "DIFFERENCE 0.00" in z_report and CORRECTED in z_report


@pytest.mark.parametrize("is_kept", [False, True])
@pytest.mark.parametrize("is_adjusted", [False, True])
def test_report_reads_only_what_a_till_needs_and_says_the_same(tmp_path, monkeypatch, is_kept, is_adjusted):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    event = RefundEvent(tmp_path)
    drawer = drawer_of(event, event.till)
    drawer.count(200_00)
    drawer.till(TillAction.FLOAT, 100_00)
    aborted = event.guest.clone().top_up(event.till.log, 30_00)
    event.till.log.abort(aborted.tap_id, aborted.written)
    if is_kept:
        keep(event, CAT, 45_00)
    drawer.count(165_00 if is_kept else 120_00)
    for register in (event.bar, event.till) if is_adjusted else (event.bar,):
        amounts = {"wristband_minor": 20_00, "top_ups_minor": 20_00}
        subject = register.serial.to_bytes(20)[-16:]
        adjust(event.office, Reason.CORRECTION, subject, card=event.guest.card, serial=register.serial, **amounts)
    event.deliver()
    event.upload()

    def report(*options):
        return tapmesh("report", event.directory / "event/manager", *options)

    with monkeypatch.context() as patch:
        patch.setattr("mesh.commands.report._choose_drawer_reader", lambda *_, **__: read_drawers)
        complete = {options: report(*options) for options in [(), ("--of", "Till"), ("--of", "Till", "--z", "2")]}
    assert {options: report(*options) for options in complete} == complete
    text = complete["--of", "Till"]
    assert ("reported as kept" in text, "managers' adjustments" in text) == (is_kept, is_adjusted)

    if not is_adjusted:
        monkeypatch.delattr("mesh.payments.views.reports.drawer_reading.examine_wristbands")
        if not is_kept:
            monkeypatch.delattr("mesh.commands.report.read_surviving_state")
        assert report("--of", "Till") == text


def test_sales_page(browser):
    text = browser.get("/sales").text
    assert [shift for shift in SHIFTS if " ".join(shift).removesuffix(" not yet") not in text] == []


def test_cashiers_page_names_who_is_short(event, browser):
    number = wristband_number(event.guest.card)
    rows = f"of the shift <b>Cat Till Z 3 {number} 45.00 -45.00 Bob Till Z 2 {number} 15.00 0.00 The shift"
    assert rows in browser.get("/sales/cashiers").text


def test_z_report_stays_as_signed_and_is_explained(event, browser):
    first, short = (browser.get(f"/sales/z-report?register={event.till.serial}&z={z}").text for z in (1, 3))
    assert "expected cash" not in first
    assert CORRECTED in short and "EUR 45.00 that <b>Cat reported as kept" in short
    assert "Expected 100.00 Counted 100.00 DIFFERENCE 0.00" in short


def test_viewer_learns_of_kept_cash_but_not_of_its_wristband(event, browser):
    with browser.paired("Anna", "viewer") as viewer:
        pages = dict(viewer.walk("/sales"))
    assert "<b>Cat Till Z 3 45.00 -45.00" in pages["/sales/cashiers?night="].text
    assert "kept for an interrupted top-up." in pages[f"/sales/z-report?register={event.till.serial}&z=3"].text
    names = wristband_number(event.guest.card), event.guest.card.hex()
    assert [address for address, page in pages.items() for name in names if name.encode() in page.body] == []


def test_summary_has_a_kept_top_up_that_no_close_lists(event):
    assert json.loads(tapmesh("settlement", "summary", "--dir", event.ledger, "--json"))["interrupted_minor"] == 45_00


def test_kept_top_up_that_is_committed_between_two_shifts_counts_once(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    event = RefundEvent(tmp_path)
    drawer = drawer_of(event, event.till)
    drawer.count(200_00)
    drawer.till(TillAction.FLOAT, 100_00)
    torn = keep(event, DAN, 25_00)
    drawer.count(125_00)
    event.guest.tap(event.till.log, Operation.TOP_UP, torn.amount_minor, tap_id=torn.tap_id)
    drawer.till(TillAction.FLOAT, 125_00)
    drawer.count(125_00)
    event.deliver()
    event.upload()

    text = tapmesh("settlement", "show", "--dir", event.ledger)
    assert section(text, "Expected cash per drawer")[-1][-1] == "225.00"
    assert "opening difference" not in text
    balances = json.loads(tapmesh("settlement", "journal", "--dir", event.ledger, "--json"))["balances_minor"]
    assert (balances["Cash"], balances.get("Unverified money", 0)) == (225_00, 0)
