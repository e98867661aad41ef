"""Transient and steady panels during taps, without a browser."""

import re
from dataclasses import dataclass, field

import pytest
import trio.testing
from rich.console import Console

from mesh.core.kinds import Operation, Role
from mesh.errors import LocalError
from mesh.payments.views.wristbands.number import wristband_number
from mesh.replication.backlog import Backlog
from reader.display.lines import format_line
from reader.display.notices import notice_style
from reader.display.panel_parts import RARE_CHOICES, Choice, Light, Panel, ScreenState, Sound, order_choices
from reader.display.panels import transient_panel
from reader.payments.abilities import Abilities
from reader.screen.command_parser import parse_command
from reader.screen.live import PAINT_S_MAX, LiveScreen
from reader.screen.terminal_view import draw
from reader.tap.commands import NewOrder
from reader.tap.events import Amber, CommitEntry, Screen, Show
from reader.tap.venue_views import NO_CURRENCY
from tests.support.register.checkout import EUR, Counter, World
from tests.support.register.tap_scenarios import ALL_NOTICES
from tests.support.wording import Effect, Headline, Prompt

BAR = Abilities(frozenset({Role.READER}))
ORDERS = order_choices(Abilities())


@dataclass
class Bar:
    """A bar's counter with a screen, and a clock that tests move."""

    counter: Counter
    seconds: float = 100.0
    painted: list[tuple[bytes, int]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.live = LiveScreen(
            lambda: self.counter.machine,
            lambda: EUR,
            Abilities,
            lambda: round(self.seconds * 1_000_000),
            lambda tap_id, at_us: self.painted.append((tap_id, at_us)),
        )

    def show(self, screens: list[Screen]) -> ScreenState:
        for screen in screens:
            self.live.show(screen, {})
        return self.live.current()

    def later(self, seconds: float) -> Panel:
        self.seconds += seconds
        return self.live.current().panel


@pytest.fixture
def bar(world: World) -> Bar:
    return Bar(world.counter("Bar A"))


def enter_order(bar: Bar, amount_minor: int, operation: Operation = Operation.SALE) -> Panel:
    before = len(bar.counter.screens)
    bar.counter.ring(operation, amount_minor)
    return bar.show(bar.counter.screens[before:]).panel


def test_order_waits_with_its_amount_until_it_is_cancelled(bar):
    prompt = enter_order(bar, 650)
    assert (prompt.light, prompt.title, prompt.amount) == (Light.PLAIN, Headline.TO_PAY, "EUR 6.50")
    assert prompt.choices == (Choice.CANCEL,)
    assert bar.later(3600) == prompt
    cancelled = bar.show(bar.counter.cancel()).panel
    assert (cancelled.title, cancelled.attendee) == ("CANCELLED", f"{Effect.NOTHING_CHARGED}.")
    assert bar.later(6).choices == ORDERS


@pytest.mark.proves("S2.17")
def test_paid_is_green_with_a_shape_a_word_and_a_tone_and_gives_way_to_the_next_order(world, bar):
    enter_order(bar, 650)
    shown = bar.show(bar.counter.hold(world.chip(2000)))
    assert (shown.panel.light, shown.panel.title, shown.sound) == (Light.GREEN, Headline.PAID, Sound.PAID)
    assert (shown.panel.amount, shown.panel.attendee) == ("EUR 6.50", "Your balance: EUR 13.50")
    offered = (*ORDERS, Choice.VOID, Choice.RECEIPT)
    assert shown.panel.choices == offered, "it can be taken back, or the next order rung up, while green"
    after = bar.later(5)
    assert (after.light, after.title) == (Light.PLAIN, Headline.READY)
    assert bar.live.current().last == f"{Headline.PAID} EUR 6.50"


@pytest.mark.proves("S2.17")
def test_declined_is_red_with_a_reason_for_both_and_another_tone(world, bar):
    enter_order(bar, 3000)
    shown = bar.show(bar.counter.hold(world.chip(2000)))
    assert (shown.panel.light, shown.panel.title, shown.sound) == (Light.RED, Headline.DECLINED, Sound.DECLINED)
    reason = f"Not enough balance: has EUR 20.00, needs EUR 30.00. {Effect.NOTHING_CHARGED}."
    assert (shown.panel.amount, shown.panel.attendee) == ("EUR 30.00", reason)
    assert shown.panel.staff == f"{Prompt.DO_NOT_SERVE}. {reason}"


def test_torn_tap_asks_for_the_same_wristband_until_it_is_held_again(world, bar):
    chip = world.chip(2000)
    enter_order(bar, 650)
    shown = bar.show(bar.counter.hold(chip, torn_after=50))
    assert (shown.panel.light, shown.panel.title, shown.sound) == (Light.AMBER, Headline.TAP_AGAIN, Sound.HOLD_AGAIN)
    other = bar.show(bar.counter.hold(world.chip(2000))).panel
    assert (other.title, other.choices) == ("WRONG WRISTBAND", (Choice.CANCEL,))
    assert bar.later(60) == shown.panel, "what is unfinished stays on the screen"
    assert bar.show(bar.counter.hold(chip)).panel.title == Headline.PAID


def test_paid_before_a_restart_stays_until_somebody_says_served(world, bar):
    enter_order(bar, 650)
    bar.counter.hold(world.chip(2000), killed_before=Show)
    paid = bar.show(bar.counter.restart()).panel
    assert (paid.light, paid.title, paid.amount) == (Light.AMBER, "PAID: SERVE", "EUR 6.50")
    assert paid.choices == (Choice.SERVED, *ORDERS) and "paid before the restart" in paid.staff
    assert enter_order(bar, 300).title == Headline.TO_PAY
    bar.show(bar.counter.cancel())
    assert bar.later(60) == paid
    bar.show(bar.counter.served())
    assert bar.later(60).title == Headline.READY


@pytest.mark.parametrize(("operation", "title"), [(Operation.SALE, "SERVED?"), (Operation.TOP_UP, "CASH HANDED OVER?")])
def test_wristband_used_since_asks_staff_about_the_goods_or_the_cash(world, bar, operation, title):
    chip, elsewhere = world.chip(2000), world.counter("Bar B")
    enter_order(bar, 650, operation)
    bar.counter.hold(chip, killed_before=CommitEntry)
    elsewhere.sale(100)
    elsewhere.hold(chip)
    bar.show(bar.counter.restart())
    prompt = bar.show(bar.counter.hold(chip)).panel
    assert (prompt.light, prompt.title, prompt.choices) == (Light.AMBER, title, (Choice.SERVED, Choice.NOT_SERVED))
    assert ("served?" in prompt.staff) is (operation is Operation.SALE)
    if operation is Operation.SALE:
        assert bar.show(bar.counter.not_served()).panel.title == Headline.REFUNDED


def test_cancel_that_came_too_late_does_not_hide_that_it_was_paid(world, bar):
    enter_order(bar, 650)
    bar.show(bar.counter.hold(world.chip(2000)))
    bar.live.show_foreign_tag("A phone is on the reader")
    assert bar.show(bar.counter.cancel()).panel.title == Headline.PAID
    bar.seconds += 5
    assert bar.show(bar.counter.cancel()).panel.title == "NO ORDER"


def test_chip_that_cannot_be_read_is_visibly_declined_and_leaves_the_order_open(world, bar):
    enter_order(bar, 650)
    bar.live.show_foreign_tag("this wristband is a copy")
    panel, sound = bar.live.current().panel, bar.live.current().sound
    assert (panel.light, panel.title, panel.amount, sound) == (Light.RED, "NOT ACCEPTED", "EUR 6.50", Sound.DECLINED)
    assert panel.staff == f"This wristband is a copy. {Effect.NOTHING_CHARGED}."
    assert bar.show(bar.counter.hold(world.chip(2000))).panel.title == Headline.PAID


def test_wristband_without_an_order_shows_its_balance(world, bar):
    shown = bar.show(bar.counter.hold(world.chip(2000)))
    assert (shown.panel.title, shown.panel.amount, shown.sound) == (Headline.BALANCE, "EUR 20.00", None)


def test_till_offers_what_its_role_allows_and_a_bar_only_sells():
    assert order_choices(Abilities(frozenset({Role.READER}))) == (Choice.SALE,)
    assert set(order_choices(Abilities(frozenset({Role.TILL})))) == {Choice.TOP_UP, *RARE_CHOICES}
    assert order_choices(Abilities(frozenset({Role.COURIER, Role.MANAGER}))) == ()


def test_new_wristband_is_issued_with_what_was_typed_or_with_nothing():
    assert parse_command("issue", EUR) == parse_command("issue 0", EUR) == NewOrder(Operation.ISSUE, 0)
    assert parse_command("issue 20", EUR) == NewOrder(Operation.ISSUE, 2000)
    with pytest.raises(LocalError, match="'20 now' is not an amount"):
        parse_command("issue 20 now", EUR)


def test_correction_is_for_the_wristband_that_was_looked_at(bar):
    chip = bar.counter.world.chip()
    bar.counter.ring(Operation.REISSUE, 2000, max(chip.slots)[:42], chip.card)
    prompt = bar.live.current().panel
    assert (prompt.title, prompt.amount) == ("SYNC BALANCE", "EUR 20.00") and "same wristband" in prompt.staff


def test_terminal_lists_till_commands_if_there_is_room(world):
    machine = world.counter("till").machine
    live = LiveScreen(lambda: machine, lambda: EUR, Abilities, lambda: 0)
    console = Console(force_terminal=True, color_system=None, width=80)
    for height, listed in ((22, True), (12, False)):
        drawn = draw(console, live.current(), 80, height)
        rows = re.split(r"\x1b\[\d+;1H", drawn)[1:]
        assert len(rows) == height and "sale 6.50   topup 20.00" in rows[-1]
        assert ("refund 3.00   payout   correct   issue   reissue 3f9a-77c2" in rows[-2]) is listed


@pytest.mark.parametrize("is_stalled", [False, True])
def test_reader_that_is_far_behind_shows_progress_instead_of_ready_and_takes_orders(world, is_stalled):
    machine, backlog = world.counter("bar").machine, Backlog(58_000, 100_000, is_stalled)
    live = LiveScreen(lambda: machine, lambda: EUR, lambda: BAR, lambda: 0, backlog=lambda: backlog)
    panel = live.current().panel
    assert (panel.light, panel.title, panel.choices) == (Light.PLAIN, "CATCHING UP", (Choice.SALE,))
    assert panel.staff.startswith("You can sell.") and ("network" in panel.staff) is is_stalled
    console = Console(force_terminal=True, color_system=None, width=80)
    for height in (22, 8):
        rows = re.split(r"\x1b\[\d+;1H", draw(console, live.current(), 80, height))[1:]
        assert len(rows) == height and rows[-2].startswith(" catching up 42% █")
    backlog = None
    assert live.current().panel.title == Headline.READY


def test_refund_done_before_a_restart_is_not_to_be_served(world, bar):
    enter_order(bar, 150, Operation.REFUND)
    bar.counter.hold(world.chip(2000), killed_before=Show)
    done = bar.show(bar.counter.restart()).panel
    assert (done.title, done.amount) == ("ALREADY DONE", "EUR 1.50") and "Do not repeat" in done.staff


def test_new_wristband_with_nothing_on_it_is_shown_without_an_amount(world, bar):
    assert (enter_order(bar, 0, Operation.ISSUE).title, bar.live.current().panel.amount) == ("NEW WRISTBAND", "")
    shown = bar.show(bar.counter.hold(world.chip(0)))
    assert (shown.panel.title, shown.panel.amount) == ("READY TO USE", "")
    bar.later(5)
    assert bar.live.current().last == "READY TO USE"


@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.ISSUE])
def test_top_up_shows_the_wristband_number_and_offers_its_screen_a_receipt(world, bar, operation):
    bar.live.payments.operator = "own"
    enter_order(bar, 2000, operation)
    screens = bar.counter.hold(world.chip(500 if operation is Operation.TOP_UP else 0))
    number = wristband_number(screens[-1].intent.card)
    assert bar.show(screens).panel.staff == f"Wristband {number}" and number in format_line(screens[-1], EUR)
    bar.later(60)
    assert [bar.live.current(screen).checkout.has_top_up_receipt for screen in ("own", "other")] == [True, False]
    enter_order(bar, 650)
    assert bar.show(bar.counter.hold(world.chip(2000))).panel.staff == "Serve."
    assert not bar.live.current("own").checkout.has_top_up_receipt


def test_device_without_a_venue_document_says_so_and_offers_no_order(bar):
    live = LiveScreen(lambda: bar.counter.machine, lambda: NO_CURRENCY, Abilities, lambda: 0)
    assert live.current().panel.title == "NOT READY" and live.current().panel.choices == ()


@pytest.mark.parametrize("notice", ALL_NOTICES, ids=lambda notice: notice.value)
def test_every_notice_has_words_of_its_own(notice):
    assert notice_style(notice).staff
    shown = transient_panel(Amber(notice, b"t", Operation.SALE, 650), EUR)
    assert shown is None or (shown[0].title and "{" not in shown[0].staff)


def test_paint_is_reported_once_for_the_displayed_tap(world, bar):
    enter_order(bar, 650)
    armed = bar.live.number
    shown = bar.show(bar.counter.hold(world.chip(2000)))
    bar.seconds += 0.012
    for number, ago_us in ((armed, 0), (shown.number, 4000), (shown.number, 0)):
        bar.live.on_painted(number, ago_us)
    assert bar.painted == [(bar.counter.taps[-1], 100_008_000)]


def test_paint_time_is_clamped_to_the_display_time(world, bar):
    enter_order(bar, 650)
    shown = bar.show(bar.counter.hold(world.chip(2000)))
    bar.live.on_painted(shown.number, 10**12)
    assert bar.painted[0][1] == 100_000_000


async def test_wait_painted_waits_only_for_pages_that_report_paints(world, bar, autojump_clock):
    enter_order(bar, 650)
    shown = bar.show(bar.counter.hold(world.chip(2000)))
    began = trio.current_time()
    await bar.live.wait_painted()
    assert trio.current_time() == began, "no page looks"
    page, terminal = bar.live.follow(reports_paint=True), bar.live.follow()
    await anext(page)
    await anext(terminal)
    await bar.live.wait_painted()
    assert trio.current_time() == began + PAINT_S_MAX, "a page in the background paints nothing"
    async with trio.open_nursery() as nursery:
        nursery.start_soon(bar.live.wait_painted)
        await trio.testing.wait_all_tasks_blocked()
        bar.live.on_painted(shown.number, 0)
    await bar.live.wait_painted()
    assert trio.current_time() == began + PAINT_S_MAX
    await page.aclose()
    await terminal.aclose()


async def test_slow_viewer_gets_only_the_current_state(world, bar):
    viewer = bar.live.follow()
    assert (await anext(viewer)).panel.title == Headline.READY
    for amount in (100, 200, 300):
        enter_order(bar, amount)
        bar.show(bar.counter.hold(world.chip(2000)))
    shown = await anext(viewer)
    assert (shown.panel.title, shown.panel.amount) == (Headline.PAID, "EUR 3.00")
    await viewer.aclose()


def test_follow_up_comes_after_the_result_on_the_guests_screens_and_yields_to_the_next_order(world, bar):
    asked, panel = [], Panel(Light.PLAIN, "GUEST PAGE")
    bar.live.follow_up = lambda result: asked.append(result) or panel
    for screen in ("tablet", "till"):
        bar.live.payments.operator = screen
        enter_order(bar, 650)
        bar.show(bar.counter.hold(world.chip(2000)))
    assert bar.live.current("till").panel.title == Headline.PAID and not asked
    bar.later(5)
    assert [bar.live.current(screen).panel.title for screen in ("till", "tablet", "facing")] == [
        "GUEST PAGE",
        Headline.READY,
        "GUEST PAGE",
    ]
    assert len(asked) == 1
    bar.later(30)
    assert bar.live.current("till").panel.title == Headline.READY
    bar.seconds -= 30
    enter_order(bar, 100)
    assert bar.live.current("till").panel.title == Headline.TO_PAY
