"""Edits that lose an Automerge conflict are found, for every field."""

import secrets
from unittest.mock import Mock

import pytest

from gateway.office.text.office_warnings import merge_lines
from mesh.core.kinds import Role
from mesh.payments.entries.automerge_change import parse_change
from mesh.payments.formats.offline_limits import BOUNDS, ConfiguredLimits
from mesh.payments.views.config import history
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from mesh.payments.views.config.document import VenueConfigView
from mesh.payments.views.config.history import ReplacedValue, field_values, lost_edits
from tests.support.rules import make_config

BASE = [make_initial_change(b"a" * 16, make_config(zones=("north", "south"), event=b"even"))]


def edited(changes, *edits):
    for edit in edits:
        changes = [*changes, make_change(changes, secrets.token_bytes(16), edit)]
    return changes


def merged(*histories):
    return list(dict.fromkeys(change for changes in histories for change in changes))


def setting(field, value):
    return ConfigEdit(limits=ConfiguredLimits(**{field: value})) if field in BOUNDS else ConfigEdit(**{field: value})


def test_later_edits_add_no_loads_to_the_search_for_lost_ones(monkeypatch):
    forked = merged(edited(BASE, ConfigEdit(name="A")), edited(BASE, ConfigEdit(name="B")))
    later = edited(forked, *(ConfigEdit(per_tap_cap_minor=cap) for cap in range(1, 20)))
    monkeypatch.setattr(history, "load", load := Mock(wraps=history.load))
    (lost,), loads = lost_edits(forked), load.call_count
    assert lost_edits(later) == [lost] and load.call_count == 2 * loads


def printed(changes, before):
    view = VenueConfigView()
    for change in map(parse_change, changes):
        view.fold(change.actor, 1, change.hash, {Role.MANAGER}, change.raw)
    return "\n".join(merge_lines(view, before))


@pytest.mark.parametrize(
    ("field", "values"),
    [
        *((field, (2, 3)) for field in (*BOUNDS, "per_tap_cap_minor", "rules")),
        ("name", ("A", "B")),
        ("card_mac_key", (b"1" * 16, b"2" * 16)),
    ],
)
def test_lost_edit_is_reported_until_the_field_is_set_to_either_value(field, values):
    changes = merged(*(edited(BASE, setting(field, value)) for value in values))
    winner = field_values(changes)[field]
    (loser,) = set(values) - {winner}
    assert lost_edits(changes) == [ReplacedValue(field, loser, winner)]
    assert lost_edits(edited(changes, ConfigEdit(zones_added=("east",)))) == lost_edits(changes)
    for value in values:
        assert lost_edits(edited(changes, setting(field, value))) == []


def test_sequential_equal_and_unrelated_edits_are_no_conflict():
    first = edited(BASE, ConfigEdit(per_tap_cap_minor=1), ConfigEdit(per_tap_cap_minor=2))
    second = edited(BASE, ConfigEdit(per_tap_cap_minor=2, zones_removed=("south",), fiscal="fr"))
    assert lost_edits(first) == lost_edits(merged(first, second)) == []
    assert "--fiscal is now 'fr' (was 'none')" in printed(merged(first, second), first)


def test_switch_is_reported_in_words():
    assert "'venue keys on' is now set (was not set)" in printed(edited(BASE, ConfigEdit(keyed_wristbands=1)), BASE)


def test_edit_that_loses_to_a_change_and_its_reversal_is_reported():
    first = edited(
        BASE, ConfigEdit(fiscal="fr", zones_removed=("south",)), ConfigEdit(fiscal="none", zones_added=("south",))
    )
    second = edited(BASE, ConfigEdit(fiscal="fr", zones_removed=("south",)))
    changes = merged(first, second)
    assert lost_edits(changes) == [ReplacedValue("fiscal", "fr", "none"), ReplacedValue("zone south", None, "south")]
    assert lost_edits(edited(changes, ConfigEdit(fiscal="none"))) == []


def test_conflicting_keys_are_not_printed():
    text = printed(merged(*(edited(BASE, ConfigEdit(card_mac_key=key * 16)) for key in (b"1", b"2"))), BASE)
    assert "CONFLICT" in text
    assert not any(map(str.isdigit, text))


def test_merge_that_leaves_no_zone_is_reported():
    changes = merged(*(edited(BASE, ConfigEdit(zones_removed=(zone,))) for zone in ("north", "south")))
    assert "zones are missing" in printed(changes, BASE)
    assert lost_edits(edited(changes, ConfigEdit(zones_added=("north",)))) == []
