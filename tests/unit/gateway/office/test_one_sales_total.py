"""Every page, chart, command, export and VAT table states the same sales, with the credits apart from them.

Tacos has Bar A, and the organiser Bar B. The expected totals are the sums of these columns:

Night  Where  What                                     Sales  Credits
1      Till   an allowance                                      60.00
1      Bar A  a beer, its cup and a tip                 9.50
1      Bar A  fries by voucher                          4.35
1      Bar A  fries, of which a manager refunds 1.00    3.35
1      Bar A  a credit for goodwill                              1.50
1      Bar B  a beer in cash, and fries by card        10.85
1      Bar B  a sale without a receipt                 10.00
1      Bar B  a sale that is voided                     0.00
1      Bar B  a cashier takes a cup back               -2.00
1      Bar B  a credit without reason or cashier                 5.00
2      Till   an allowance of 30.00, 20.00 voided               10.00
2      Bar B  a beer                                    6.50
2      Bar B  a lost sale, which a manager posts        7.00
"""

import csv
import json
import re
from decimal import Decimal
from typing import NamedTuple

import pytest

from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.entries.adjustment import Adjustment, CreditReason
from mesh.payments.entries.allowance_notice import NOTICE_BODY
from mesh.payments.entries.supplement import Supplement
from mesh.payments.formats.tap_labels import ALLOWANCE, with_prefix
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.adjustments import fill
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.settlement.refund_event import RefundEvent, name_of
from tests.support.settlement.report_text import section
from tests.support.settlement.trader_event import BEER, CARD, CASH, CUP, CUP_BACK, FRIES, TIP, VOUCHER
from tests.support.wording import Figure


class Period(NamedTuple):
    night: str
    sales: str
    credits: str

    @property
    def options(self):
        return ("--night", self.night) if self.night else ()


EVENT, FIRST, SECOND = PERIODS = (
    Period("", "49.55", "76.50"),
    Period("1", "36.05", "66.50"),
    Period("2", "13.50", "10.00"),
)
BY_WRISTBAND, OWED_TO_GUESTS, UNSPENT = "34.35", "182.00", "60.15"
NOT_INCLUDED = "Credits and allowances, not included"
each_period = pytest.mark.parametrize("period", PERIODS, ids=["event", "night 1", "night 2"])


def credit(band, log, amount_minor, reason):
    log.append(Kind.ADJUSTMENT, Adjustment(reason=reason).encode())
    log.append(Kind.SUPPLEMENT, Supplement(0).encode())
    tap_id = with_prefix(amount_minor.to_bytes(16), ALLOWANCE) if reason is CreditReason.CREW else None
    band.tap(log, Operation.REFUND, amount_minor, tap_id=tap_id)


def play_first_night(event, volunteer):
    (truck, own), guest = event.bars, event.guest
    credit(volunteer, event.till.log, 60_00, CreditReason.CREW)
    truck.order(guest, BEER, CUP, TIP)
    truck.order(VOUCHER, FRIES)
    (fries,) = event.buy(FRIES, payments=[(volunteer, 4_35)])
    event.command("adjust", "refund", wristband_number(volunteer.card), name_of(fries), "1")
    credit(guest, truck.log, 1_50, CreditReason.GOODWILL)
    own.order(CASH, BEER)
    own.order(CARD, FRIES)
    guest.sell(own.log, 10_00)
    guest.void(own.log, guest.sell(own.log, 3_00))
    own.log.append(Kind.SUPPLEMENT, Supplement(cashier=1).encode())
    own.order(guest, CUP_BACK)
    guest.tap(own.log, Operation.REFUND, 5_00)


def play_second_night(event, volunteer):
    _, own = event.bars
    credit(volunteer, event.till.log, 30_00, CreditReason.CREW)
    own.order(volunteer, BEER)
    parties = "--from", f"wristband:{wristband_number(volunteer.card)}", "--to", "bar:Till"
    event.command("adjust", "correct", "20", *parties, "--note", "too much")
    lost = event.guest.sell(LogWriter(own.device, number=99), 7_00)
    event.guest.top_up(event.till.log, 0)
    fill(event.office, [lost], serial=own.serial, night=2, wristband_minor=-7_00, sales_minor=7_00)


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("mesh.office.publishing._FIRST_S", 0)
        event = RefundEvent(tmp_path_factory.mktemp("sales"))
        event.till.open_log(Lane.CONTROL).append(Kind.ALLOWANCE_NOTICE, NOTICE_BODY)
        (volunteer := Wristband(event.venue, 2)).issue(event.till.log)
        play_first_night(event, volunteer)
        for register in (event.till, *event.bars):
            register.next_night()
        play_second_night(event, volunteer)
    for register in (event.till, *event.bars):
        register.close()
    event.deliver()
    event.upload()
    return event


@pytest.fixture(scope="module")
def browser(event):
    with running_office(event.home) as browser:
        browser.wait_for("/sales", Figure.SALES)
        yield browser


def added(amounts):
    return f"{sum(Decimal(amount.removeprefix('EUR ')) for amount in amounts):.2f}"


def euros(*amounts_minor):
    return tuple(f"{minor / 100:.2f}" for minor in amounts_minor)


def table(text, title):
    """Return the cells of a section's rows, by their labels."""
    return {label: cells for label, *cells in section(text, title)}


@each_period
def test_pages_and_chart(browser, period):
    page = browser.get(f"/sales?night={period.night}")
    assert f"{Figure.SALES} EUR {period.sales} " in page.text
    assert f"Credits and allowances EUR {period.credits} " in page.text
    assert page.text.count(f"Total {period.sales}") == 2, "by payment method, and by seller and VAT rate"
    columns = re.findall(r"<title>[^<]*: (EUR \S+)</title></rect>", page.html)
    adjustments = re.findall(r"Adjustments (-?\d+\.\d\d)", page.text)  # They have no time.
    assert added(columns + adjustments) == period.sales
    assert f"deposits and tips is EUR {period.sales}" in browser.get(f"/sales/cashiers?night={period.night}").text


def test_overview_and_closing(browser):
    overview, closing = browser.get("/").text, browser.get("/closing").text
    assert f"{Figure.SALES} {SECOND.sales}" in overview
    assert f"Credits and allowances {SECOND.credits}" in overview
    assert f"On wristbands {OWED_TO_GUESTS}" in overview
    assert f"Total Ledger {SECOND.sales}" in overview and "In no zone" not in overview
    assert (
        added(re.findall(r"(\S+\d) (?:at bars only|on phones|at the gateway|in the ledger)", overview)) == EVENT.sales
    )
    assert f"{OWED_TO_GUESTS} {Figure.ON_WRISTBANDS}" in overview and f"{UNSPENT} unspent allowances" in overview
    assert f"{FIRST.sales} 200.00 {FIRST.credits}" in closing and f"{SECOND.sales} 0.00 {SECOND.credits}" in closing


def test_traders_are_shown_no_second_total_and_the_credits_apart(event, browser):
    owed = f"Total -37.80 Credits and allowances, already deducted {EVENT.credits}"  # 34.35 + 4.35 - 76.50
    assert owed in browser.submit(browser.get("/traders"), "/traders/due").text
    assert owed in " ".join(tapmesh("traders", "list", event.ledger).split())


@each_period
def test_takings(event, period):
    text = tapmesh("settlement", "takings", event.ledger, *period.options)
    assert table(text, "Total sales") == {Figure.SALES: [period.sales], NOT_INCLUDED: [period.credits]}
    products = table(text, "By product")
    assert (products["Total"][0], products[NOT_INCLUDED]) == (period.sales, [period.credits])
    by_bar = dict(zip(table(text, "By bar")["Bar or till"], table(text, "By bar")["Total"], strict=True))
    assert by_bar["Credits"] == period.credits
    assert not re.search(r"(?m)^  Total .* -\d", text.partition("Missing taps")[0])


def test_vat_tables_of_the_takings(event):
    text = tapmesh("settlement", "takings", event.ledger)
    sellers = [table(text, f"Seller: {name}") for name in ("Organiser", "Tacos")]
    assert [(rows["Total"][0], *rows[NOT_INCLUDED]) for rows in sellers] == [("34.35", "75.00"), ("15.20", "1.50")]
    rates = table(tapmesh("settlement", "takings", event.ledger, *SECOND.options), "By VAT rate")  # Tacos sold nothing.
    assert (rates["Total"][0], rates[NOT_INCLUDED]) == (SECOND.sales, [SECOND.credits])
    assert rates["No VAT stated"][0] == "7.00"


@each_period
def test_exports_of_the_takings(event, period, tmp_path):
    files = {option: tmp_path / f"{option}.csv" for option in ("csv", "products", "sellers")}
    options = [word for option, path in files.items() for word in (f"--{option}", path)]
    fields = json.loads(tapmesh("settlement", "takings", event.ledger, "--json", *period.options, *options))
    hours, products, sellers = (list(csv.DictReader(x.read_text("utf-8-sig").splitlines())) for x in files.values())
    assert euros(fields["total"]["turnover_minor"], fields["total"]["credits_minor"]) == period[1:]
    assert added(row["sales, deposits and tips"] for row in hours) == period.sales
    assert added(row["credits and allowances"] for row in hours) == period.credits
    assert list(hours[0])[-2:] == ["sales, deposits and tips", "credits and allowances"]  # No released column moves.
    assert {row.get("night", "") for row in hours} == {period.night}
    for rows, name, amount in ((products, "product", "amount"), (sellers, "item", "gross")):
        assert added(row[amount] for row in rows if "receipt" not in row[name]) == period.sales
        assert added(row[amount] for row in rows if "receipt" in row[name]) == f"-{period.credits}"


def test_show_and_summary(event):
    shown, summary = (tapmesh("settlement", command, "--dir", event.ledger) for command in ("show", "summary"))
    assert table(shown, "Total sales") == {Figure.SALES: [EVENT.sales], NOT_INCLUDED: [EVENT.credits]}
    money, uses = table(shown, "Wristband money"), table(summary, "Where it went")
    assert money["- Wristband sales less refunds"] == uses["Wristband sales less refunds"] == [BY_WRISTBAND]
    assert money["+ Credits and allowances"] == uses["- Credits and allowances"] == [EVENT.credits]
    assert money["= Owed to guests"] == uses["+ Owed to guests"] == [OWED_TO_GUESTS]
    assert uses["= Accounted for"] == ["200.00"]


def test_night(event):
    text = tapmesh("night", "--dir", event.ledger)
    places, sources = table(text, "Where the money is"), table(text, "Where it came from")
    assert added(cells[0] for label, cells in places.items() if label.startswith("Sales")) == EVENT.sales
    assert places["Owed to guests (on wristbands)"] == [f"EUR {OWED_TO_GUESTS}"]
    assert places["Unspent crew allowances"] == [f"EUR {UNSPENT}"]
    assert (sources["Credits and allowances"], sources["Total"]) == ([f"EUR {EVENT.credits}"], places["Total"])
    assert table(text, "Posted by managers") == {"Sales": ["EUR 6.00"], "Credits and allowances": ["EUR -20.00"]}
    nights = [(added(row[1:2]), added(row[3:])) for row in section(text, "Nights")[1:4]]
    assert nights == [FIRST[1:], SECOND[1:], EVENT[1:]]

    text = tapmesh("night", "--dir", event.ledger, *SECOND.options)
    assert table(text, "Sales less refunds")["Total"] == [f"EUR {SECOND.sales}"]
    assert table(text, "Credits in night") == {"Credits and allowances": [f"EUR {SECOND.credits}"]}


def test_json_has_the_total_and_its_released_keys_still_deduct_the_credits(event):
    shown, summary = (
        json.loads(tapmesh("settlement", x, "--dir", event.ledger, "--json")) for x in ("show", "summary")
    )
    nights = json.loads(tapmesh("night", "--dir", event.ledger, "--json"))["nights"]
    assert euros(shown["turnover_minor"], shown["credits_minor"]) == EVENT[1:]
    assert euros(summary["wristband_turnover_minor"], summary["credits_minor"]) == (BY_WRISTBAND, EVENT.credits)
    assert [euros(one["turnover_minor"], one["credits_minor"]) for one in nights] == [FIRST[1:], SECOND[1:]]
    assert shown["sales_minor"] == summary["sold_minor"] == 34_35 - 76_50
    assert [one["sales_minor"] for one in nights] == [36_05 - 66_50, 13_50 - 10_00]


def test_help_desk_finds_an_allowance(event, browser):
    found = json.loads(tapmesh("cases", "find", "--amount", "60", "--dir", event.home / "manager", "--json"))
    assert [(one["till"], one["is_allowance"]) for one in found["top_ups"]] == [("Till", True)]
    assert f"Till 60.00 {UNSPENT} crew allowance" in browser.get("/wristbands?amount=60").text
