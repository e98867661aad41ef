"""Permissions at registers that run the production program on virtual time."""

import ast
import inspect
import re

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.entries.giveaway import GiveawayReason
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.service.night import read_night
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.payments.views.config.bars import Bar, Bars, Placement
from reader.chips.image import blank_image
from reader.payments.table import HANDLERS_BY_COMMAND
from reader.register import access_codes, commands, reissue
from reader.register.fiscal_deadline import CLOCK_WAS_WRONG
from reader.register.permissions import Need, find_permission
from reader.screen import command_parser, night_commands, staff_input
from tests.property.evening.staffed_till import ANNA, BERT, CLEO, Till, play, warnings
from tests.property.evening.venue import until
from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.support.manager_pin import PIN
from tests.support.wording import ShiftNotice

MOVES_NO_MONEY = {"sign", "signin", "signout", "report", "close"}
"""Add a command here only if anyone who passes an unattended register may give it."""


def spellings(patterns):
    """Return the texts that the leading literals of a `case [...]` match."""
    literals = (
        [node.value.value for node in ast.walk(patterns[0]) if isinstance(node, ast.MatchValue)] if patterns else []
    )
    return [f"{word} {rest}".strip() for word in literals for rest in spellings(patterns[1:]) or [""]]


def has_sequence(pattern):
    return any(isinstance(node, ast.MatchSequence) for node in ast.walk(pattern))


def every_command():
    """Collect the commands from their parsers, so that a new one appears here by itself."""
    found = {*command_parser._FIXED_COMMANDS, *night_commands._VERBS, *access_codes.COMMANDS, CLOCK_WAS_WRONG}
    found |= {staff_input.SAME_AGAIN, "void topup", "correct topup"}
    found |= {handler.prompt for handler in HANDLERS_BY_COMMAND.values() if handler.prompt}
    for module in (command_parser, commands, reissue, staff_input, night_commands):
        for node in ast.walk(ast.parse(inspect.getsource(module))):
            if isinstance(node, ast.MatchSequence) and not has_sequence(node.patterns[0]):
                found.update(spellings(node.patterns))
    assert {"take out", "payout override", "top-up", "back", "sign in", "not-kept"} <= found
    return sorted(found)


@pytest.mark.parametrize("command", every_command())
def test_every_command_has_a_rule(command):
    permission = find_permission(command)
    assert permission is not None
    assert permission.need is Need.CASHIER or command.split()[0] in MOVES_NO_MONEY


def totals(report):
    return {(one.cashier, one.reason): (one.amount_minor, one.approved_minor) for one in report.giveaways}


def test_nothing_moves_without_a_cashier(tmp_path):
    async def scene(till):
        await till.do("order fries", "cash", "order soup", "cash 1", "sign out")
        for command in (*every_command(), "1" * 20, "print 1 z", f"approve {BERT} refund", "ＲＥＦＵＮＤ"):
            if command.split()[0] not in MOVES_NO_MONEY:
                await till.refuses(f"{command} 1", ShiftNotice.NOBODY_SIGNED_IN)

    play(tmp_path, scene)


def test_every_way_of_giving_value_away_needs_a_supervisor_and_is_reported(tmp_path):
    reasons = ("overcharged", "undelivered", "goodwill", "other")
    ways = [
        ((), "correct topup 90", ["tap"]),
        (("topup 5", "tap"), "void topup", ["tap"]),
        (("order 2 fries", "cash"), "back 1 1 fries", ["cash"]),
        (("order soup", "tap"), "void", ["tap"]),
        ((), "refund 1", ["tap"]),
        *(((), f"refund 2 {reason}", ["tap"]) for reason in reasons),
        *(((), f"order soup, {reason}", []) for reason in ("gift", "artist", "spilled")),
        ((), "same", []),
        ((), "order fries, staff", ["cash 1", "tap"]),
        ((), "cancel last", ["tap", "cash"]),
        (("order beer, 1 cup back", "cash"), "order 3 cup back", ["cash"]),
        (("count 1", f"sign in {ANNA}", "float 500"), "order soup, 1 cup back", ["tap"]),
        ((), "take out 300 safe", []),
    ]

    async def scene(till):
        for before, command, after in ways:
            await till.do(*before)
            await till.refuses(command)
            await till.do(f"approve {BERT}", *after)
        await till.refuses(f"approve {BERT}", "nothing is waiting")

    report = read_night(play(tmp_path, scene, limit_minor=0))
    given = {"top_up_void": 1500, "refund": 441 + 517 + 200, "unstated": 100, **dict.fromkeys(reasons, 200)}
    given |= {"gift": 517, "artist": 517, "spilled": 1034, "staff": 241, "reversal": -241}
    given |= {"deposit_return": 800, "cash_out": 30_000}
    assert totals(report) == {("Anna", reason): (minor, minor) for reason, minor in given.items()}
    assert {*given, "before_float", "reimbursement"} == {reason.name.lower() for reason in GiveawayReason}
    assert {one.supervisors for one in report.giveaways} == {("Bert",)} and not warnings(report)


def test_limit_follows_the_cashier_through_registers_shifts_and_restarts_until_the_next_night(tmp_path):
    async def scene(till):
        await till.do("refund 15 goodwill", "cancel", "refund 15 goodwill", "tap", f"approve {BERT} take out 400")
        await till.do("count 200")
        await till.host.cut_power()
        await till.refuses("topup 1", ShiftNotice.NOBODY_SIGNED_IN)
        other = Till(till.venue, 1)
        for one in (till, other):
            await one.do(f"sign in {ANNA}")
            await one.refuses("refund 5.01")
        await other.do("refund 5", "tap", f"sign in {CLEO}", "refund 20", "tap", f"sign in {BERT}", "refund 99", "tap")
        await till.refuses("order sticker, gift")
        await till.do(BERT, "close")
        await till.refuses("open", ShiftNotice.NOBODY_SIGNED_IN)
        await till.do(f"sign in {ANNA}", "float 200", "refund 20 goodwill", "tap")

    office = play(tmp_path, scene)
    first, second = read_night(office, 1), read_night(office, 2)
    assert warnings(first) == [
        "Bert is over the limit with EUR 99.00 at Bar B: Credit without a reason EUR 99.00. Bert approved EUR 99.00.",
        (
            "Anna is over the limit with EUR 21.02 at Bar A, Bar B: Credit (goodwill) EUR 15.00; "
            "Credit without a reason EUR 5.00; On the house EUR 1.02. Bert approved EUR 1.02."
        ),
    ]
    printed = " ".join(CliRunner().invoke(main, ["report", str(office), "--of=Bar A", "--night=1"]).output.split())
    assert "Anna On the house 1 1.02 1.02 by Bert Anna Cash out 1 400.00 400.00 by Bert Total 416.02" in printed
    assert totals(second) == {("Anna", "goodwill"): (2000, 0)} and not warnings(second)


def test_signing_out_cancels_the_cashiers_unpaid_order(tmp_path):
    async def scene(till):
        for order, end in (("topup 20", "sign out"), ("order soup", "count 600"), ("payout", "close")):
            await till.do(f"sign in {ANNA}", order, f"sign in {CLEO}", end)
            assert [screen.event for screen in await till.host.present(till.band)] == ["balance"]

    play(tmp_path, scene)


@pytest.mark.parametrize(
    ("steps", "difference"),
    [
        (["count 130"], None),
        (["count 630"], 0),
        (["float 100", "count 130"], None),
        (["float 130", "count 130"], 0),
        (["float 130", "count 125"], -500),
    ],
)
def test_typed_top_up_is_judged_only_against_a_stated_float(tmp_path, steps, difference):
    async def scene(till):
        await till.do("count 600", f"sign in {ANNA}", "topup 30", "tap", *steps[:-1])
        z_report, *_ = await till.host.type(steps[-1])
        assert z_report.fields["drawer"]["difference_minor"] == difference
        assert ("DIFFERENCE" in z_report.text) == (difference is not None)
        assert ("no opening float" in z_report.text) == (steps == ["count 130"])

    report = read_night(play(tmp_path, scene))
    assert [drawer.difference_minor for drawer in report.drawers] == [0, difference]
    assert not report.giveaways


def test_deposits_have_their_own_limit(tmp_path):
    async def scene(till):
        await till.refuses("order 11 cup back")
        await till.do(*["order 10 cup back", "cash"] * 5, "order 9 beer, 9 cup back", "cash", "refund 20", "tap")
        await till.refuses("order 1 cup back")

    play(tmp_path, scene)


def test_a_bar_takes_back_what_any_of_its_registers_sold_on_an_earlier_night(tmp_path):
    async def scene(till):
        bars = Bars((Bar("Main"),), (Placement(1, "Bar A", "Main"), Placement(1, "Bar B", "Main")))
        office = till.venue.office.device
        change = make_change(office.venue.changes(), await office.open_lane(Lane.CONTROL), ConfigEdit(bars=bars))
        await office.append(Lane.CONTROL, Kind.VENUE_CHANGE, change)
        await until(lambda: all(host.device.bar for host in till.venue.registers))
        await till.do("order 90 beer", "cash", "count 1", "close")
        other = Till(till.venue, 1)
        await other.do(f"sign in {CLEO}", "close", f"sign in {CLEO}", "float 500")
        await other.host.cut_power()
        await other.do("order 90 cup back", "cash")
        await other.refuses("order 11 cup back")

    report = read_night(play(tmp_path, scene, rules=RULES_LATEST), 2)
    assert totals(report) == {("Cleo", "deposit_return"): (18_000, 0)}
    assert not {"large_giveaways", "unsold_returns"} & {problem.code for problem in report.problems}


def test_a_return_desk_needs_one_approval_for_each_cashiers_shift(tmp_path):
    async def scene(till):
        await till.do(f"approve {BERT} order 9 soup, 1 cup back, gift", "cash")
        await till.refuses("order 30 cup back")
        await till.do(BERT, "cash")
        await till.host.cut_power()
        await till.refuses("order 30 cup back")
        await till.do(BERT, "cash")
        await till.do("order 40 cup back", "cash", "order 20 cup back", "tap")
        await till.refuses("order soup, 1 cup back, gift")
        await till.do(f"sign in {CLEO}")
        await till.refuses("order 30 cup back")
        await till.do("count 1", f"sign in {ANNA}", "float 100")
        await till.refuses("order 1 cup back")

    (warning,) = warnings(read_night(play(tmp_path, scene, rules=RULES_LATEST)))
    assert "Deposit" not in warning


def test_the_cap_counts_every_way_to_return_a_cup_and_no_sale_raises_it(tmp_path):
    async def scene(till):
        await till.do("order beer, 1 cup back", "cash", "order 9 beer", "cash")
        await till.do("order 1 cup back", "cash", "void", "cash", "order 1 cup back", "tap")
        await till.do("order soup, 1 cup back", "card", "charged", "order 1 cup back")
        await till.host.present(till.band, TearPoint.READING_BACK)
        await till.do("cancel")
        await till.refuses("order 1 cup back", "EUR 0.00 left")
        await till.do("tap")
        await till.host.cut_power()
        for line in ("order soup, 1 cup back", f"approve {BERT} order 1 cup back", "back 1 1 cup"):
            await till.refuses(line, "EUR 0.00 left")
        await till.do("back 2 1 cup", "cash", "order beer", "cash", "void", "cash", "order beer, 1 cup back", "cash")
        await Till(till.venue, 1).do(f"sign in {CLEO}", "close")
        await till.do("count 1", "close", f"sign in {ANNA}", "float 100", "order 4 cup back", "cash")

    office = play(tmp_path, scene, 9000, rules=RULES_LATEST, limits=ConfiguredLimits(bar_returns_cap_minor=800))
    assert "excess_returns" not in {problem.code for problem in read_night(office).problems}


@pytest.mark.parametrize(
    ("has_seller_closed", "accepted_minor", "expected"), [(False, 0, []), (True, 399, [400]), (True, 400, [])]
)
def test_more_cups_than_were_sold_are_reported_once_all_sales_are_known(
    tmp_path, has_seller_closed, accepted_minor, expected
):
    async def scene(till):
        seller = Till(till.venue, 1)
        await seller.do(f"sign in {CLEO}", "float 1", "order beer", "cash")
        await till.do("order 3 cup back", "tap", "count 1", "close")
        if has_seller_closed:
            await seller.do("count 1", "close")

    report = read_night(play(tmp_path, scene, rules=RULES_LATEST, extra_returns_minor=accepted_minor))
    assert [problem.amount_minor for problem in report.problems if problem.code == "unsold_returns"] == expected


def test_a_large_excess_of_cups_is_reported_without_blame_while_sales_may_be_missing(tmp_path):
    async def scene(till):
        await Till(till.venue, 1).do(f"sign in {CLEO}", "float 1", "order beer", "cash")
        await till.do(f"approve {BERT} order 90 cup back", "cash", *["order 90 cup back", "cash"] * 5)
        await till.do("count 1", "close")

    report = read_night(play(tmp_path, scene, rules=RULES_LATEST))
    (problem,) = (problem for problem in report.problems if problem.code == "unsold_returns")
    assert "Sales may be missing from Bar B" in problem.text and "Bar A" not in problem.text


def test_unfinished_giveaways_count_and_keep_their_approval_across_a_power_cut(tmp_path):
    async def scene(till):
        await till.do("refund 20 goodwill")
        await till.refuses("take out 1")
        await till.host.present(till.band, TearPoint.READING_BACK)
        await till.do("cancel")
        await till.refuses("refund 20 goodwill")
        await till.do("tap", f"approve {BERT} refund 30 other")
        await till.host.present(till.band, TearPoint.READING_BACK)
        await till.host.cut_power()
        await till.do("tap", f"approve {BERT} order fries, staff", "cash 1")
        await till.host.cut_power()
        await till.do("cash")

    report = read_night(play(tmp_path, scene))
    assert list(totals(report).values()) == [(2000, 0), (3000, 3000), (241, 241)]


def test_approval_covers_only_the_amount_that_was_shown(tmp_path):
    async def scene(till):
        assert "EUR 44.10" in await till.refuses("order 10 fries, gift")
        office = till.venue.office.device
        dearer = Catalogue((Product(3, "Fries", "", 800, 1900),), (office.views.catalogue.current().digest,))
        await office.append(Lane.CONTROL, Kind.CATALOGUE, dearer.encode())
        await till.venue.synchronise()
        assert "EUR 80.00" in await till.refuses(f"approve {BERT}")

    play(tmp_path, scene)


@pytest.mark.parametrize("later_amount", [4, 30, 45])
def test_approval_does_not_void_a_later_sale(tmp_path, later_amount):
    async def scene(till):
        await till.do("sale 30", "cash", f"sale {later_amount}")
        await till.host.present(till.band, TearPoint.READING_BACK)
        await till.do("sale 1", "cancel")
        assert "EUR 30.00" in await till.refuses("void")
        await till.do("tap")
        await till.refuses(f"approve {BERT}", "no longer the last")

    play(tmp_path, scene)


def test_approval_does_not_correct_a_later_top_up(tmp_path):
    async def scene(till):
        await till.do("topup 20")
        await till.host.present(guest := EmulatedWristband("other", blank_image(b"\7" * 8)), TearPoint.READING_BACK)
        await till.do("cancel", "kept")
        assert "EUR 50.00" in await till.refuses("correct topup 50")
        await till.host.present(guest)
        await till.refuses(f"approve {BERT}", "no longer the last")

    play(tmp_path, scene)


def test_refused_order_ends_the_one_before_it(tmp_path):
    async def scene(till):
        for order in ("order fries", "topup 20", "payout"):
            for refused in (
                "refund 60 goodwill",
                "order 9 soup, gift",
                "back 19",
                "approve 0000 refund 60",
                "approve void",
            ):
                await till.do(order)
                assert "cancelled" in await till.refuses(refused, "")
                assert [screen.event for screen in await till.host.present(till.band)] == ["balance"]
        await till.do("order fries")
        await till.refuses("take out 300")
        assert [screen.event for screen in await till.host.present(till.band)] == ["green"]

    play(tmp_path, scene)


def test_new_pin_signs_its_owner_out(tmp_path):
    async def scene(till):
        names = ("Anna", "Bert", "Cleo")
        await till.do(f"sign in {BERT}")
        await till.venue.publish_staff(names, ("Bert",), Anna="1111")
        await till.do("refund 30", "cancel")
        await till.host.cut_power()
        await till.venue.publish_staff(names, ("Bert",), Bert="2222")
        (screen,) = await till.host.type("refund 30")
        assert ShiftNotice.NOBODY_SIGNED_IN in screen.text
        await till.do("sign in 2222", "refund 30", "tap")

    play(tmp_path, scene)


def test_order_of_a_cashier_who_is_removed_is_cancelled(tmp_path):
    async def scene(till):
        await till.do("refund 10 goodwill")
        await till.venue.publish_staff(("Bert", "Cleo"), ("Bert",))
        await trio.sleep(2 * staff_input.STAFF_POLL_S)
        assert [screen.event for screen in await till.host.present(till.band)] == ["amber", "balance"]

    play(tmp_path, scene)


def test_typed_sign_in_from_before_the_column_approves_nothing(tmp_path):
    async def scene(till):
        await till.do(f"sign in {BERT}")
        await till.venue.publish_staff(("Anna", "Bert"), ("Bert",), Bert="2222")
        await till.refuses("refund 400 goodwill")

    play(tmp_path, scene, supervisors=None)


def test_mistyped_command_does_not_repeat_a_pin(tmp_path):
    async def scene(till):
        for line in (f"aprove {BERT}", f"approve{BERT}", f"approve-{BERT}", f"sing in {BERT}", BERT):
            assert BERT not in await till.refuses(line, "unknown command")
        for command in ("refund 60", "order beer,", "back 1", "take out 5 safe"):
            assert BERT not in await till.refuses(f"{command} approve {BERT}", "does not belong there")

    play(tmp_path, scene)


def test_cash_does_not_complete_an_order_that_is_being_cancelled(tmp_path):
    async def scene(till):
        await till.do("sale 80", "part 30", "tap", "cancel")
        (screen,) = await till.host.type("cash")
        assert "tap the wristband that paid" in screen.text
        await till.do("wristband")
        assert [screen.event for screen in await till.host.type("cash")] == ["paid"]

    play(tmp_path, scene)


def test_wrong_pins_are_delayed_despite_right_ones_and_restarts(tmp_path):
    async def scene(till):
        await till.refuses("sign in 0000", "wrong PIN")
        await till.refuses(f"approve {CLEO} refund 50", "not a supervisor's PIN")
        for delay_s in (5, 10, 20):
            await till.do(f"sign in {ANNA}")
            await till.refuses("approve 0001 refund 50", "not a supervisor's PIN")
            await till.refuses(f"approve {BERT} refund 50", f"wait {delay_s} s")
            await trio.sleep(delay_s)
        await till.refuses("sign in 0002", "wrong PIN")
        await till.host.cut_power()
        for line in (f"sign in {BERT}", "payout override 12345678"):
            await till.refuses(line, "too many wrong PINs")
        await till.do("order fries", "cash")
        assert not [line for line in till.venue.transcript if re.match(rf"[^>]*: .*\b{BERT}\b", line)]

    play(tmp_path, scene)


def test_typed_commands_keep_their_released_rules_without_the_column(tmp_path):
    async def scene(till):
        await till.do(
            "refund 150 goodwill", "tap", f"payout override {PIN}", "tap", "count 350", "close", "order fries, gift"
        )
        await till.do("sign out", "topup 5", "tap")
        await till.refuses("order fries", ShiftNotice.NOBODY_SIGNED_IN)
        for _ in range(5):
            await till.refuses("sign in 0000", "wrong PIN:")

    (warning,) = warnings(read_night(play(tmp_path, scene, supervisors=None)))
    assert warning.startswith("Anna is over the limit with EUR 154.41")
