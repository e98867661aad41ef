"""The account details and reissue options that a till shows for an unusable wristband."""

import json

import pytest

from mesh.core.kinds import Role
from mesh.payments.views.wristbands.number import wristband_number
from reader.display import lines
from reader.display.panels import transient_panel
from reader.wristbands.authorisation import DeclineReason
from tests.support.register.assistance import copied, refused
from tests.support.register.checkout import EUR


@pytest.mark.proves("C3")
def test_till_shows_the_balance_and_both_branches_of_a_double_spend(world):
    chip = copied(world)
    red, number = refused(world.counter("till"), chip), wristband_number(chip.card)
    assert red.refusal.reason is DeclineReason.HELD
    rows = lines.format_line(red, EUR).splitlines()[1:]
    assert rows[0].strip().startswith(f"Wristband {number}: account balance EUR 13.00. This wristband was copied")
    assert [line.split("  ")[-1] for line in rows[1:3]] == ["EUR 1.00 at bar A", "EUR 2.00 at bar B, EUR 4.00 at bar B"]
    assert "'reissue not 1'" in rows[3]
    event, fields = lines.fields(red)
    assert (event, fields["wristband"], fields["account_minor"]) == ("objection", number, 1300)
    assert fields["offers"] == [f"reissue {number} not 1", f"reissue {number} not 2", f"reissue {number}"]
    sides = json.loads(json.dumps(fields["sides"]))
    assert [[line["change_minor"] for line in side] for side in sides] == [[-100], [-200, -400]]


def test_panel_has_a_button_for_each_option(world):
    chip = copied(world)
    number = wristband_number(chip.card)
    shown = transient_panel(refused(world.counter("till"), chip), EUR)
    assert shown is not None and shown[0].offers == (
        ("Dispute EUR 1.00 at bar A", f"reissue {number} not 1"),
        ("Dispute EUR 6.00 at bar B", f"reissue {number} not 2"),
        ("No dispute: move EUR 13.00 to a new wristband", f"reissue {number}"),
    )


def test_outdated_wristband_offers_a_plain_reissue(world):
    chip = world.chip(2000)
    older, till = chip.clone(), world.counter("till")
    till.sale(650)
    till.hold(chip)
    red = refused(till, older)
    assert red.refusal.reason is DeclineReason.OLDER_STATE
    assert lines.fields(red)[1]["offers"] == [f"reissue {wristband_number(chip.card)}"]
    assert "Move EUR 13.50 to a new wristband: type 'reissue'." in lines.format_line(red, EUR)


def test_overwritten_wristband_offers_a_plain_reissue(world):
    chip, till = world.chip(2000), world.counter("till")
    chip.slots[:] = [b"\x07" * len(slot) for slot in chip.slots]
    red = refused(till, chip)
    assert red.refusal.reason is DeclineReason.UNREADABLE
    assert lines.fields(red)[1]["offers"] == [f"reissue {wristband_number(chip.card)}"]


def test_reader_without_the_till_role_offers_no_reissue(world):
    chip = copied(world)
    red = refused(world.counter("bar C", Role.READER), chip)
    fields = lines.fields(red)[1]
    assert fields["wristband"] == wristband_number(chip.card) and "offers" not in fields
    assert "\n" not in lines.format_line(red, EUR)
