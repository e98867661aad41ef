"""The page in a real browser at common display sizes: no clipped text, finger-sized buttons, and input handling."""

import itertools
import json
from collections.abc import Callable, Iterator
from copy import replace
from pathlib import Path
from typing import Final

import pytest

from mesh.core.kinds import Operation, Role
from mesh.messages import _, capitalise, sentences, with_full_stop
from mesh.payments.entries.catalogue import Product
from mesh.replication.backlog import Backlog
from mesh.web.qr import qr_svg
from reader.display.panel_parts import Choice, Light, Panel
from reader.display.panels import steady_panel
from reader.display.translation import load_translator, parse_translation
from reader.messages import NOT_CHARGED, type_or_touch
from reader.orders.intent import Basket
from reader.payments.abilities import ALL_ABILITIES, Abilities
from reader.register.reply import TAKE_A_PHOTO
from reader.screen.command_parser import parse_command
from reader.screen.outcomes import Outcome
from reader.screen.page_protocol import RegisterInfo, encode_missed
from reader.tap import events
from reader.tap.phases import Idle
from reader.tap.state import TapState
from tests.support.browser.chromium import Chromium
from tests.support.browser.layout import wrong
from tests.support.browser.scripted_page import EUR, StillPage, still_page
from tests.support.browser.touch_screen import TOUCH_GUARD_MS, Fingers
from tests.support.register.checkout import World, reds
from tests.support.register.orders import shown
from tests.support.register.price_lists import OFTEN, products
from tests.support.wording import Button, Headline, Prompt

GERMAN: Final = Path(__file__).parents[4] / "deploy" / "texts"
SIZES: Final = ((800, 480), (1024, 600), (1280, 800), (768, 1024), (360, 640))
SELLS: Final = (Choice.SALE, Choice.TOP_UP, Choice.REFUND, Choice.VOID)
WAYS: Final = ("cash", "card", "part", Choice.CANCEL)
ASKED: Final = capitalise(
    _("the {order} was charged earlier. Was the guest served?").format(
        order=_("sale of {amount}").format(amount="EUR 6.50")
    )
)
LEFT: Final = _("Your balance: {amount}").format(amount="EUR 14.50")
SERVE: Final = _(Prompt.SERVE).format(items="2 Beer 0.4, 1 Fries")
LOCKED: Final = sentences(
    _(f"{Prompt.DO_NOT_SERVE}."),
    NOT_CHARGED,
    "This wristband is locked, because a copy of it was used: EUR 1.00 at Forest "
    "bar at 21:40, EUR 2.00 at Beach bar at 21:52.",
)
PAID: Final = _("Paid so far: {payments}.").format(payments="EUR 6.50")
NUMBER: Final = _("Wristband {number}").format(number="3f9a-77c2")
RECEIPT: Final = _("RECEIPT {number}").format(number=412)
LINES: Final = (("22:31", "Forest bar", "−6.50", "14.50"), ("", "Lakeside terrace", "−5.50", "21.00")) * 2
PANELS: Final = (
    Panel(Light.PLAIN, _(Headline.READY), "", _("Tap your wristband to see your balance."), "", SELLS),
    Panel(Light.PLAIN, _(Headline.TO_PAY), "EUR 122.50", _(f"{Prompt.TAP_WRISTBAND}."), "2 Beer 0.4, 1 Fries", WAYS),
    Panel(Light.GREEN, _(Headline.PAID), "EUR 122.50", LEFT, SERVE, SELLS),
    Panel(Light.RED, _(Headline.DECLINED), "EUR 18.50", NOT_CHARGED, LOCKED, (*WAYS, "wristband", *SELLS)),
    Panel(Light.PLAIN, _(Headline.STILL_TO_PAY), "EUR 12.00", "Another wristband.", PAID, WAYS, progress=(650, 1850)),
    Panel(Light.AMBER, _("SERVED?"), "EUR 6.50", _("One moment, please."), ASKED, (Choice.SERVED, Choice.NOT_SERVED)),
    Panel(Light.PLAIN, _(Headline.BALANCE), "EUR 14.50", "On your wristband.", NUMBER, SELLS, table=LINES),
    Panel(Light.PLAIN, RECEIPT, "", "", TAKE_A_PHOTO, SELLS, qr=qr_svg("x" * 100), receipt=f"{'-' * 32}\n" * 24),
)


@pytest.fixture(scope="module")
def browser(require_program: Callable[[str], str], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Chromium]:
    with Chromium(require_program("chromium"), tmp_path_factory.mktemp("profile")) as started:
        yield started


def faults(still: StillPage, many: int) -> Iterator[str]:
    """One evening at the size that the page has now."""
    staff = Fingers(still.page)
    for panel in PANELS:
        still.says(panel, None if panel.light is Light.PLAIN and not panel.table else 9)
        yield from (f"{panel.title}: {one}" for one in wrong(still.page))
    still.says(PANELS[0])
    if many:
        staff.touch("Radler 0.4", "Beer 0.4", "Beer 0.4", "Cup back")
        yield from (f"an order: {one}" for one in wrong(still.page))
    staff.touch(Button.MORE)
    yield from (f"more: {one}" for one in wrong(still.page))
    staff.touch(Button.TOP_UP)
    staff.type("20")
    yield from (f"an amount: {one}" for one in wrong(still.page))
    report = "\n".join(["Wristbands   " + "1234.50" * 4] * 30)
    still.says(Panel(Light.PLAIN, "REPORT", sheet=report, choices=SELLS), 9)
    yield from (f"a report: {one}" for one in wrong(still.page))
    staff.touch(Button.BACK, Button.BACK, Button.BACK)


@pytest.mark.parametrize(
    "many", [0, 300, pytest.param(8, marks=pytest.mark.soak), pytest.param(60, marks=pytest.mark.soak)]
)
@pytest.mark.full
def test_no_text_is_cut_and_every_button_has_room_for_a_finger(browser, many):
    found = []
    with still_page(browser, products(many) if many else (), often=OFTEN) as still:
        for width, height in SIZES:
            still.resize(width, height)
            still.page.run("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
            found += [f"{width}x{height}, {one}" for one in faults(still, many)]
    assert not found, "\n".join(found)


@pytest.mark.parametrize("many", [0, 8])
@pytest.mark.full
def test_german_text_is_not_clipped(browser, many):
    german = load_translator("german.toml", GERMAN)
    about = RegisterInfo("Forest bar", 22 * 60 + 47, False, 41250, "Anna", False, (*SELLS, Choice.ISSUE), WAYS[:2])
    about = replace(about, has_staff=True, tablets=True, is_test=True, list="01" * 8, left={1: 10, 2: 0})
    found = []
    with still_page(browser, products(many) if many else (), about, texts=german) as still:
        staff = Fingers(still.page)
        for width, height in ((800, 480), (360, 640)):
            still.resize(width, height)
            still.page.run("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
            for panel in PANELS:
                still.says(panel, None if panel.light is Light.PLAIN and not panel.table else 9)
                found += [f"{width}x{height}, {panel.title}: {one}" for one in wrong(still.page)]
            still.says(PANELS[0])
            for menu in ("Armbänder", "Kasse", "Anzeige"):
                staff.touch("Mehr")
                found += [f"{width}x{height}, Mehr: {one}" for one in wrong(still.page)]
                staff.touch(menu)
                found += [f"{width}x{height}, {menu}: {one}" for one in wrong(still.page)]
                staff.touch("Zurück", "Zurück")
    assert not found, "\n".join(found)


@pytest.mark.full
def test_key_shows_the_stock_and_still_sells_at_zero(browser):
    left = {1: 10, 2: 0, 4: 3}
    about = RegisterInfo("Bar 1", 22 * 60 + 47, True, 0, "", False, SELLS, (), list="01" * 8, is_test=True, left=left)
    with still_page(browser, products(8), about) as still:
        staff = Fingers(still.page)
        for width, height in SIZES:
            still.resize(width, height)
            still.page.run("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
            assert not wrong(still.page)
        staff.reads("TEST")
        shown: list[str] = still.page.run("[...document.querySelectorAll('.key i')].map((one) => one.textContent)")
        assert [one for one in shown if one] == ["10 left", "0 left", "3 left"]
        staff.touch("Radler 0.4", Button.PAY)
        assert still.said == [f"order @{'01' * 8}~1367 1 #2"]
        assert not wrong(still.page)


@pytest.mark.full
@pytest.mark.parametrize(
    ("has_network", "lacks_ledger", "shown"),
    [(True, False, []), (True, True, ["No ledger"]), (False, False, ["Offline"])],
)
def test_status_line_tells_no_ledger_from_no_network(browser, has_network, lacks_ledger, shown):
    about = RegisterInfo("Forest bar", 22 * 60 + 47, has_network, 41250, "Anna", False, SELLS, WAYS[:2])
    found = []
    with still_page(browser, about=replace(about, lacks_ledger=lacks_ledger)) as still:
        for width, height in SIZES:
            still.resize(width, height)
            still.says(PANELS[0])
            visible = "[...document.querySelectorAll('.alone')].filter((label) => label.offsetWidth)"
            assert still.page.run(f"{visible}.map((label) => label.textContent)") == shown
            found += [f"{width}x{height}, {problem}" for problem in wrong(still.page)]
    assert not found, "\n".join(found)


@pytest.mark.full
def test_courier_deadline_is_shown_during_a_sale(browser):
    about = RegisterInfo("Forest bar", 22 * 60 + 47, False, 41250, "", False, SELLS, WAYS[:2], courier_by="05:54")
    found = []
    with still_page(browser, about=about) as still:
        for width, height in SIZES:
            still.resize(width, height)
            for panel in PANELS[:3]:
                still.says(panel)
                assert Fingers(still.page).text(".due") == "Sync by 05:54"
                found += [f"{width}x{height}, {one}" for one in wrong(still.page)]
    assert not found, "\n".join(found)


@pytest.mark.full
@pytest.mark.parametrize(("many", "has_network"), [(0, True), (8, True), (8, False)])
def test_catch_up_progress_fits_into_the_status_line(browser, many, has_network):
    about = RegisterInfo("Forest bar", 22 * 60 + 47, has_network, 0 if has_network else 41250, "", False, SELLS, ())
    about = replace(about, list="01" * 8, is_test=True, catch_up_percent=42)
    idle = steady_panel(TapState(Idle(), ()), EUR, Abilities(), backlog=Backlog(58_000, 100_000, is_stalled=True))
    found = []
    with still_page(browser, products(many) if many else (), about) as still:
        for width, height in (*SIZES, (390, 844)):
            still.resize(width, height)
            for panel in (idle, *PANELS[1:3]):
                still.says(panel)
                shown = "[...document.querySelectorAll('.catch-up, progress')].filter((one) => one.offsetWidth)"
                texts = still.page.run(f"{shown}.map((one) => one.value ?? one.textContent)")
                assert texts == (["Catching up: 42%", 42] if has_network else [42])
                found += [f"{width}x{height}, {one}" for one in wrong(still.page)]
    assert not found, "\n".join(found)


TOTALS_IN_VIEW = """[...document.querySelectorAll(".card .sum")].filter((sum) => sum.offsetParent).map((sum) => {
  const range = document.createRange();
  range.selectNodeContents(sum);
  const { left, right } = range.getBoundingClientRect(), { top, bottom } = sum.getBoundingClientRect();
  const corners = [[left + 2, top + 2], [right - 2, bottom - 2]];
  return corners.every(([x, y]) => document.elementFromPoint(x, y) === sum) ? sum.textContent : "hidden";
})"""


@pytest.mark.full
@pytest.mark.parametrize("stands", ["across", "beside"])
def test_total_is_visible_at_every_order_length_size_and_zoom(browser, stands):
    sizes = ((390, 844), (800, 480), (1024, 768), (360, 640), (844, 390))
    items = ", ".join(f"12 {product.name}" for product in products(40))
    panels = (
        Panel(Light.PLAIN, Headline.TO_PAY, "EUR 1234.50", f"{Prompt.TAP_WRISTBAND}.", items, WAYS),
        Panel(
            Light.PLAIN, Headline.STILL_TO_PAY, "EUR 1234.50", "Another wristband.", items, WAYS, progress=(650, 1850)
        ),
        Panel(Light.RED, Headline.DECLINED, "EUR 1234.50", NOT_CHARGED, LOCKED, (*WAYS, "wristband")),
        Panel(Light.GREEN, Headline.PAID, "EUR 1234.50", LEFT, items, SELLS),
    )
    with still_page(browser, products(11), look={"stands": stands}) as still:
        Fingers(still.page).touch(*(product.name for product in products(11)[:-1]))
        total = Fingers(still.page).text(".sell .go span:last-child")
        for (width, height), zoom in itertools.product(sizes, (1, 1.5, 2, 3)):
            still.resize(round(width / zoom), round(height / zoom))
            still.page.next_frame()
            for panel in (PANELS[0], *panels):
                still.says(panel, change_minor=4150)
                expected = total if panel is PANELS[0] else "1234.50"
                assert set(still.page.run(TOTALS_IN_VIEW)) == {expected}, (width, height, zoom, panel.title)


@pytest.mark.full
def test_cash_offers_the_exact_amount_and_the_likely_notes(browser):
    offers = {
        "2.50": ["5", "10", "20", "50"],
        "10.00": ["20", "50", "100", "200"],
        "23.50": ["25", "30", "40", "50"],
        "65.00": ["70", "80", "100", "200"],
    }
    with still_page(browser, products(8)) as still:
        for due, notes in offers.items():
            still.says(Panel(Light.PLAIN, Headline.TO_PAY, f"EUR {due}", choices=WAYS))
            shown = still.page.run("[...document.querySelectorAll('.tenders button')].map((one) => one.textContent)")
            assert shown == [due, *notes]
        Fingers(still.page).choose("100")
        assert still.said == ["cash 100.00"]


@pytest.mark.full
def test_wrong_clock_is_named_and_the_usual_price_holds(browser):
    beer = replace(products(1)[0], deposit=0, hours=((22 * 60, 23 * 60, 100),))
    about = RegisterInfo("Bar 1", 22 * 60 + 47, True, 0, "", False, SELLS, (), list="01" * 8, clock_is_wrong=True)
    with still_page(browser, [beer], about) as still:
        staff = Fingers(still.page)
        staff.touch(beer.name)
        staff.reads("The clock is wrong")
        assert staff.text(".guest .sum") == "5.50"
        staff.touch(Button.PAY)
        assert still.said == [f"order @{'01' * 8} 1 #1"]


@pytest.mark.full
def test_first_page_returns_after_each_sale(browser):
    with still_page(browser, products(300), often=OFTEN) as still:
        staff = Fingers(still.page)
        first_page = staff.text(".keys")
        staff.touch("Wine", "10×", "Red wine 0.2", "Rosé 0.2", Button.PAY)
        assert still.said == [f"order @{'01' * 8}~1367 10 #16, 1 #17"]
        assert staff.text(".keys") == first_page


@pytest.mark.full
def test_a_touch_is_answered_without_asking_the_reader(browser):
    """How soon is measured by experiments/015_screen/touches.py."""
    with still_page(browser, products(300), often=OFTEN) as still:
        answered = still.page.run("""(() => {
            const key = document.querySelector(".key");
            key.dispatchEvent(new PointerEvent("pointerdown", { bubbles: true }));
            return key.querySelector("b").textContent;
        })()""")
        assert answered == "1" and still.said == []


@pytest.mark.full
def test_missed_order_is_resent_and_rejected_order_is_restored(browser):
    with still_page(browser, products(8)) as still:
        staff = Fingers(still.page)
        staff.touch("Radler 0.4", Button.PAY)
        [said] = still.said
        still.says(Panel(Light.PLAIN, Headline.BALANCE, "EUR 3.00", choices=SELLS), 5)
        still.receive(encode_missed(1))
        still.answers(Outcome.UNPAID)
        assert still.said == [said]
        still.says(Panel(Light.PLAIN, "NOTICE", staff="It is not sold any more.", choices=SELLS, is_rejection=True), 5)
        still.answers(Outcome.UNPAID)
        staff.touch(Button.PAY)
        assert still.said == [said]
        still.says(Panel(Light.PLAIN, Headline.TO_PAY, "EUR 7.50", choices=WAYS))
        still.answers(Outcome.OPEN)
        assert not staff.text(".sell .go span:last-child"), "the reader has it"


@pytest.mark.full
def test_a_top_up_does_not_end_the_order_that_a_guest_is_about_to_pay(browser):
    with still_page(browser, products(8)) as still:
        staff = Fingers(still.page)
        still.says(Panel(Light.PLAIN, Headline.TO_PAY, "EUR 7.50", choices=WAYS))
        staff.touch(Button.MORE, Button.TOP_UP)
        staff.type("20")
        staff.touch("OK", "Top up 20.00")
        staff.reads("Finish the current payment first")
        assert still.said == []
        still.says(Panel(Light.GREEN, Headline.PAID, "EUR 7.50", choices=SELLS), 4)
        staff.touch("Top up 20.00")
        assert still.said == ["topup 20.00"]


@pytest.mark.full
@pytest.mark.parametrize("many", [0, 8])
def test_top_up_and_its_receipt_fit_with_their_buttons(browser, many):
    green = Panel(Light.GREEN, Headline.TOPPED_UP, "EUR 120.00", LEFT, f"Paid by card: take no cash. {NUMBER}", SELLS)
    receipt = replace(PANELS[-1], title="TOP-UP RECEIPT", staff=NUMBER, offers=(("Print", "print topup"),))
    with still_page(browser, products(many) if many else ()) as still:
        for size, (panel, button) in itertools.product(SIZES, ((green, "Receipt"), (receipt, "Print"))):
            still.resize(*size)
            still.says(panel, 9, is_top_up=True)
            still.page.next_frame()  # The buttons that a receipt has covered are laid out just before they are painted.
            assert button in Fingers(still.page).text(".actions") and not wrong(still.page), (size, panel.title)


@pytest.mark.full
def test_top_up_above_the_set_amount_asks_once(browser):
    about = RegisterInfo("Till", 22 * 60 + 47, True, 0, "", False, SELLS, (), large_top_up_minor=10_000)
    with still_page(browser, about=about, size=(800, 480)) as still:
        staff = Fingers(still.page)
        for path, command in (([Button.TOP_UP], "topup"), ([Button.WRISTBANDS, "New wristband"], "issue")):
            staff.touch(Button.MORE, *path)
            staff.type("1000")
            staff.touch("OK", "Change amount")
            staff.type("100")
            staff.touch("OK", Button.MORE, *path)
            staff.type("100.01")
            staff.touch("OK")
            staff.reads("100.01 is a large top-up")
            assert still.said == [f"{command} 100.00"] and not wrong(still.page)
            staff.touch("Yes, top up 100.01")
            assert still.said == [f"{command} 100.01"]
        staff.type("500")
        staff.touch("Sale")
        assert still.said == ["sale 500.00"]


@pytest.mark.full
@pytest.mark.parametrize(("button", "command"), [(Button.TOP_UP, "topup"), ("Sale", "sale")])
def test_a_till_that_also_sells_without_a_price_list_names_both_uses_of_an_amount(browser, button, command):
    with still_page(browser, size=(800, 480)) as still:
        staff = Fingers(still.page)
        staff.reads(Button.TOP_UP)
        staff.type("20")
        assert Button.PAY not in staff.text(".sell") and not wrong(still.page)
        staff.touch(button)
        assert still.said == [f"{command} 20.00"]


@pytest.mark.full
def test_a_voucher_is_typed_or_scanned_and_no_amount_is_left_of_it(browser):
    number, asks = "6500-0482-9301-6529-5926", ("voucher", "cash", Choice.CANCEL)
    for many in (0, 8):
        with still_page(browser, products(many) if many else ()) as still:
            staff = Fingers(still.page)
            still.resize(800, 480)
            still.says(Panel(Light.PLAIN, Headline.TO_PAY, "EUR 6.50", choices=(*WAYS, "voucher number")))
            staff.touch(Button.MORE, "Voucher")
            staff.type(number.replace("-", ""))
            assert staff.text(".typed") == number and not wrong(still.page)
            staff.touch("OK")
            press = "(key) => document.body.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true }))"
            still.page.run(f"{json.dumps([*number, 'Enter'])}.forEach({press})")
            assert still.said == [f"voucher {number.replace('-', '')}", f"scan {number} {number}"]
            instruction = with_full_stop(capitalise(type_or_touch("type 'voucher'", "Voucher")))
            still.says(Panel(Light.AMBER, "VOUCHER", "EUR 6.50", "It is worth more.", instruction, asks))
            assert staff.text(".staff .say") == "Touch Voucher."
            staff.choose("Voucher")
            assert still.said == ["voucher"]
            still.says(PANELS[0])
            assert staff.text(".sell .go span:last-child") == ""


@pytest.mark.full
def test_page_messages_keep_their_values_and_special_characters(browser):
    toml = """
        "{0} only here" = '`nur` ${hier} 5%: {0}'
        "Cash" = 'B"ar'
    """
    with still_page(browser, texts=parse_translation(toml, "de.toml")) as still:
        staff = Fingers(still.page)
        assert staff.text(".here") == "`nur` ${hier} 5%: 412.50"
        still.says(Panel(Light.PLAIN, Headline.TO_PAY, "EUR 6.50", choices=("cash", Choice.CANCEL)))
        staff.choose('B"ar')
        staff.choose("6.50")
        assert still.said == ["cash 6.50"]


@pytest.mark.full
def test_double_touch_on_cash_chooses_no_banknote(browser):
    with still_page(browser) as still:
        still.says(Panel(Light.PLAIN, Headline.TO_PAY, "EUR 6.50", choices=("cash", Choice.CANCEL)))
        still.page.run(f"new Promise((done) => setTimeout(done, {TOUCH_GUARD_MS}))")
        still.page.run("for (const _ of [1, 2]) document.querySelector('.card .actions > button').click()")
        Fingers(still.page).reads("Other")
        assert still.said == []


@pytest.mark.full
def test_choice_is_made_once_although_the_panel_changes_before_the_touch(browser):
    with still_page(browser) as still:
        panels = [Panel(Light.PLAIN, Headline.TO_PAY, amount, choices=(Choice.CANCEL,)) for amount in ("6.50", "7.00")]
        still.says(panels.pop())

        class Interrupted(Fingers):
            def _wait_out_guard(self):
                super()._wait_out_guard()
                if panels:
                    still.says(panels.pop())

        Interrupted(still.page).choose("Cancel")
        assert still.said == ["cancel"]


def test_dedicated_till_opens_on_its_presets(browser):
    about = RegisterInfo("Till", 22 * 60 + 47, False, 0, "", False, (Choice.TOP_UP,), ("cash",))
    with still_page(browser, about=about) as still:
        for size in SIZES:
            still.resize(*size)
            assert not wrong(still.page), size
        Fingers(still.page).touch("20")
        assert still.said == ["topup 20.00"]
        assert still.page.run("document.querySelectorAll('.top-ups :disabled').length") == 5


@pytest.mark.full
def test_long_words_stay_whole_and_five_categories_have_tabs(browser):
    categories = ("Bier", "Alkoholfrei", "Wein & Sekt", "Longdrinks", "Heißgetränke")
    long = {
        4: "Johannisbeerschorle",
        5: "Apfelschorle",
        8: "Weißweinschorle",
        14: "Donaudampfschifffahrtskapitänsgedeck",
    }
    menu = [Product(n + 1, long.get(n, f"Helles {n}"), categories[n % 5], 350, None) for n in range(18)]
    broken = """[...document.querySelectorAll('.keys span')].flatMap(({ firstChild: text }) =>
        [...text.data.matchAll(/\\S+/g)].filter(({ 0: word, index }) => {
          const range = new Range();
          range.setStart(text, index);
          range.setEnd(text, index + word.length);
          return range.getClientRects().length > 1;
        }).map(([word]) => word))"""
    with still_page(browser, menu, size=(800, 480)) as still:
        staff = Fingers(still.page)
        staff.reads("Helles 11")  # The twelfth favourite needs no second page.
        for tab in ("Popular", *categories):
            staff.touch(tab)
            assert not still.page.run(broken) and not wrong(still.page)
        staff.touch(long[14], Button.PAY)
        assert still.said == [f"order @{'01' * 8}~1367 1 #15"]


@pytest.mark.full
def test_a_declined_top_up_that_a_card_has_paid_offers_the_button_that_it_names(browser):
    till = World().counter("till", Role.TILL)
    till.happens(events.Arm(Basket(Operation.TOP_UP, 2000, bytes(16))))
    for line in ("card", "charged"):
        till.happens(parse_command(line, EUR))
    damaged = till.world.chip(500)
    damaged.slots = [b"\x01" * len(slot) for slot in damaged.slots]
    (declined,) = reds(till.hold(damaged))
    choices = steady_panel(till.machine, EUR, ALL_ABILITIES).choices
    with still_page(browser, size=(800, 480)) as still:
        still.says(replace(shown(declined), choices=choices), 8)
        staff = Fingers(still.page)
        staff.reads("touch Wristband")
        staff.choose("Wristband")
        assert still.said == ["wristband"]


@pytest.mark.full
@pytest.mark.parametrize("stands", ["across", "beside"])
@pytest.mark.parametrize("count", [2, 7])
def test_the_parts_of_the_amount_fit(browser, stands, count):
    labels = ("Items", "Tip", "Amount", "Deposit", "Deposit back", "Discount", "Paid")
    breakdown, choices = tuple((label, "12.50") for label in labels[:count]), ("cash", "card", "part", "cancel")
    panel = Panel(
        Light.PLAIN, "TO PAY", "EUR 87.50", "Tap your wristband.", "2 Gin, 1 Beer", choices, breakdown=breakdown
    )
    with still_page(browser, products(8), look={"stands": stands}) as still:
        for width, height in SIZES:
            still.resize(width, height)
            still.says(panel)
            Fingers(still.page).reads("Tip 12.50")
            assert not wrong(still.page), (width, height)
