"""Commands and timeouts that end an armed order, so that no guest pays for another."""

import pytest

from mesh.core.kinds import Operation
from mesh.errors import LocalError
from reader.display.lines import fields, format_line
from reader.screen.command_parser import parse_command
from reader.tap.commands import NewOrder, VoidLastSale
from reader.tap.events import Cancel, NotServed, OrderTimedOut, Screen, Served, Show, TapNotice
from reader.tap.machine import ORDER_TIMEOUT_S
from reader.tap.phases import Armed, ConfirmingServed, Idle, Unfinished
from reader.wristbands.offline_limits import SettlementStatus
from tests.support.register.checkout import EUR, Counter, greens, notices
from tests.support.register.tap_scenarios import balance, scenario
from tests.support.wording import Effect


def render(screens: list[Screen]) -> str:
    return " ".join(format_line(screen, EUR) for screen in screens)


def advance(bar: Counter, seconds: float) -> None:
    bar.now_us += round(seconds * 1_000_000)


@pytest.mark.proves("C1")
@scenario
def test_any_command_ends_and_reports_the_armed_order(world, bar):
    for action in (Counter.mistype, Counter.void_last, Counter.cancel, Counter.served, Counter.not_served):
        bar.sale(900)
        text = render(action(bar))
        assert "EUR 9.00" in text
        assert "not charged" in text or Effect.NOTHING_CHARGED in text
        assert isinstance(bar.machine.phase, Idle)
        assert not greens(bar.hold(world.chip(2000)))


@pytest.mark.proves("C1")
@scenario
def test_second_order_replaces_the_first_and_says_so(world, bar):
    bar.sale(90)
    bar.sale(10)
    (_, armed) = bar.screens
    assert "replaces the sale of EUR 0.90, which was not charged" in format_line(armed, EUR)
    assert fields(armed)[1]["ended"] == {"tap_id": f"{1:032x}", "operation": "sale", "amount_minor": 90}
    [green] = greens(bar.hold(world.chip(2000)))
    assert green.intent.amount_minor == 10


@pytest.mark.proves("C1")
@scenario
def test_armed_order_times_out(world, bar):
    bar.sale(900)
    advance(bar, ORDER_TIMEOUT_S)
    assert greens(bar.hold(world.chip(2000))), "in time"
    bar.ring(Operation.TOP_UP, 5000)
    advance(bar, ORDER_TIMEOUT_S + 1)
    chip = world.chip(2000)
    assert notices(bar.hold(chip)) == [TapNotice.WAITED_TOO_LONG] and balance(bar, chip) == 2000
    bar.sale(900)
    assert notices(bar.happens(OrderTimedOut())) == [TapNotice.WAITED_TOO_LONG], (
        "the screen need not wait for a wristband"
    )


@scenario
def test_torn_tap_survives_timeouts_and_invalid_commands(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip, away_after_write=True)
    advance(bar, 100 * ORDER_TIMEOUT_S)
    for action in (Counter.mistype, Counter.void_last):
        assert "EUR 6.50 is not finished" in render(action(bar))
        assert isinstance(bar.machine.phase, Unfinished)
    bar.restart()
    [green] = greens(bar.hold(chip))
    assert green.balance_minor == 1350 == balance(bar, chip)


@scenario
def test_order_that_stays_after_another_one_ended_is_named(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip, away_after_write=True)
    bar.sale(500)
    screens = bar.hold(chip)
    assert greens(screens) and notices(screens) == [TapNotice.STILL_ARMED]
    assert "EUR 5.00 is still waiting" in render(screens)


@scenario
def test_invalid_command_ends_the_queued_order_but_keeps_the_confirmation(world, bar):
    other, chip = world.counter("bar B"), world.chip(2000)
    bar.sale(650)
    bar.hold(chip, away_after_write=True)
    other.sale(100)
    other.hold(chip)
    bar.sale(150)
    bar.hold(chip)
    output = render(bar.mistype())
    assert "EUR 1.50 was cancelled" in output and "EUR 6.50 is not finished" in output
    assert isinstance(bar.machine.phase, ConfirmingServed)
    bar.served()
    assert isinstance(bar.machine.phase, Idle)


@scenario
def test_answer_about_an_earlier_order_leaves_the_new_one_and_names_it(world, bar):
    bar.sale(650)
    bar.hold(world.chip(2000), killed_before=Show)
    bar.restart()
    bar.sale(300)
    assert notices(bar.served()) == [TapNotice.PAID_SEEN, TapNotice.STILL_ARMED]
    assert isinstance(bar.machine.phase, Armed)


@pytest.mark.proves("C1")
def test_void_cancels_an_armed_order_before_it_refunds_a_sale(world, bar):
    """The guest who paid the round before may be the one who orders again: he must not be given that money."""
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip)
    bar.sale(900)
    assert notices(bar.void_last()) == [TapNotice.CANCELLED]
    assert not greens(bar.hold(chip)) and balance(bar, chip) == 1350
    bar.void_last()
    assert notices(bar.void_last()) == [TapNotice.VOID_ARMED], "typed twice it is still one"
    assert greens(bar.hold(chip)) and balance(bar, chip) == 2000


@pytest.mark.proves("C1")
def test_order_that_waits_for_a_check_is_not_paid_by_the_next_guest(world, bar):
    chip, other = world.chip(2000), world.chip(2000)
    bar.backing = SettlementStatus(recent_taps=1000)
    bar.sale(650)
    assert notices(bar.hold(chip)) == [TapNotice.CHECK_NEEDED]
    bar.backing = SettlementStatus()
    assert notices(bar.hold(other)) == [TapNotice.NOT_THE_ONE_THAT_PAID]
    assert greens(bar.hold(chip)) and balance(bar, other) == 2000


def test_cancelled_order_that_may_be_on_the_wristband_is_not_called_uncharged(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip, away_after_write=True)
    output = render(bar.cancel())
    assert Effect.NOTHING_CHARGED not in output and "still shows it" in output and "correct" in output
    assert balance(bar, chip) == 2000


@pytest.mark.parametrize(
    ("typed", "command"),
    [
        ("Sale 6.50", NewOrder(Operation.SALE, 650)),
        ("SALE EUR 6,50", NewOrder(Operation.SALE, 650)),
        ("sale 6,50 €", NewOrder(Operation.SALE, 650)),
        ("\uff33\uff21\uff2c\uff25\u3000\uff16\uff0e\uff15", NewOrder(Operation.SALE, 650)),
        ("Top up 20,00", NewOrder(Operation.TOP_UP, 2000)),
        ("VOID", VoidLastSale()),
        ("Cancel", Cancel()),
        ("not served", NotServed()),
        ("Served", Served()),
    ],
)
def test_words_and_amounts_are_read_as_people_type_them(typed, command):
    assert parse_command(typed, EUR) == command


@pytest.mark.parametrize(
    ("typed", "why"),
    [
        ("sale 1.000", "is ambiguous"),
        ("sale 0", "more than zero"),
        ("sale", "enter an amount, like 12.50"),
        ("sail 5", r"'sail 5': type 'help' for a list$"),
    ],
)
def test_invalid_command_is_rejected_with_the_reason(typed, why):
    with pytest.raises(LocalError, match=why):
        parse_command(typed, EUR)
