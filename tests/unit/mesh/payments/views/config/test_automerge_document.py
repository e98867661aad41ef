"""Reading, validating and editing the configuration's fields."""

from copy import replace
from unittest.mock import Mock

import pytest
from automerge.core import ROOT, Document, ObjType, ScalarType

from mesh.core.kinds import Role
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, VENUE_NAME_CHARS_MAX, ZONE_CHARS_MAX, ZONES_MAX
from mesh.payments.entries.automerge_change import parse_change
from mesh.payments.views.config import automerge_document as config
from mesh.payments.views.config.automerge_document import BadConfig, BadEdit, ConfigEdit, UnreadableChange, make_change
from mesh.payments.views.config.document import VenueConfigView
from tests.support.rules import make_config

LOG_A, LOG_B = b"A" * 16, b"B" * 16
FIELDS = make_config(zones=("north", "south"), event=b"2031", card_id_key=b"k" * 16)
FIRST = config.make_initial_change(LOG_A, FIELDS)


def unchecked_change(edit):
    """Create an unvalidated change on top of the initial configuration."""
    document = Document.load(FIRST)
    document.set_actor(LOG_B)
    heads = document.get_heads()
    with document.transaction() as transaction:
        edit(transaction)
    return document.get_changes(heads)[0].raw_bytes


def load_fields(changes):
    return config.read_fields(config.load(changes))


def fields_after(edit):
    return load_fields([FIRST, unchecked_change(edit)])


def put(key, kind, value):
    return lambda transaction: transaction.put(ROOT, key, kind, value)


# -- Reading -------------------------------------------------------------------------------------------------------


def test_initial_change_round_trip():
    assert load_fields([FIRST]) == FIELDS
    change = parse_change(FIRST)
    assert (change.actor, change.seq, change.start_op, change.operations) == (LOG_A, 1, 1, 10)
    document = config.load([FIRST])
    found = document.get(ROOT, "zones")
    assert found is not None and found[0] == ObjType.Map
    for zone in FIELDS.zones:
        marked = document.get(found[1], zone)
        assert marked is not None and marked[0] == (ScalarType.Boolean, True)


VALID = [
    ("name", ScalarType.Str, "x"),
    ("name", ScalarType.Str, "é" * VENUE_NAME_CHARS_MAX),
    ("currency", ScalarType.Str, "JPY"),
    ("exponent", ScalarType.Int, 0),
    ("exponent", ScalarType.Int, 4),
    ("per_tap_cap_minor", ScalarType.Int, 1),
    ("per_tap_cap_minor", ScalarType.Int, AMOUNT_MINOR_MAX),
    ("per_tap_cap_minor", ScalarType.Uint, 900),
    ("event", ScalarType.Bytes, bytes(4)),
    ("card_id_key", ScalarType.Bytes, bytes(16)),
]
INVALID = [
    ("name", ScalarType.Str, ""),
    ("name", ScalarType.Str, "x" * (VENUE_NAME_CHARS_MAX + 1)),
    ("name", ScalarType.Str, "two\nlines"),
    ("name", ScalarType.Bytes, b"bytes"),
    ("currency", ScalarType.Str, "EURO"),
    ("currency", ScalarType.Str, "eur"),
    ("currency", ScalarType.Int, 978),
    ("exponent", ScalarType.Int, -1),
    ("exponent", ScalarType.Int, 5),
    ("exponent", ScalarType.Boolean, True),
    ("exponent", ScalarType.Str, "2"),
    *(("per_tap_cap_minor", ScalarType.Int, value) for value in (-1, 0, 2**40)),
    ("per_tap_cap_minor", ScalarType.Int, AMOUNT_MINOR_MAX + 1),
    ("per_tap_cap_minor", ScalarType.Boolean, True),
    ("event", ScalarType.Bytes, bytes(3)),
    ("event", ScalarType.Bytes, bytes(5)),
    ("event", ScalarType.Str, "2031"),
    ("card_id_key", ScalarType.Bytes, bytes(15)),
    ("card_id_key", ScalarType.Bytes, bytes(17)),
    ("card_id_key", ScalarType.Str, "k" * 16),
    ("card_id_key", ScalarType.Null, None),
]


@pytest.mark.parametrize(("key", "kind", "value"), VALID)
def test_boundary_values_are_accepted(key, kind, value):
    fields = replace(FIELDS, **{key: value})
    assert fields_after(put(key, kind, value)) == fields
    config.check_fields(fields)
    assert load_fields([config.make_initial_change(LOG_A, fields)]) == fields


@pytest.mark.parametrize(("key", "kind", "value"), INVALID)
def test_invalid_values_are_rejected_on_reading_and_on_creation(key, kind, value):
    with pytest.raises(BadConfig, match=f"field '{key}' is missing or invalid"):
        fields_after(put(key, kind, value))
    fields = replace(FIELDS, **{key: value})
    for check in (config.check_fields, lambda fields: config.make_initial_change(LOG_A, fields)):
        with pytest.raises(BadEdit) as caught:
            check(fields)
        assert str(caught.value) == f"venue configuration field {key!r} cannot be {value!r}"


@pytest.mark.parametrize("key", ["name", "currency", "exponent", "per_tap_cap_minor", "event", "card_id_key", "zones"])
def test_deleted_field_or_empty_container_is_missing(key):
    for edit in (
        lambda transaction: transaction.delete(ROOT, key),
        lambda transaction: transaction.put_object(ROOT, key, ObjType.Map),
        lambda transaction: transaction.put_object(ROOT, key, ObjType.List),
    ):
        with pytest.raises(BadConfig, match="zones are missing" if key == "zones" else f"field '{key}' is missing"):
            fields_after(edit)


def zones_of(*zones):
    def edit(transaction):
        zone_map = transaction.put_object(ROOT, "zones", ObjType.Map)
        for zone in zones:
            transaction.put(zone_map, zone, ScalarType.Boolean, True)

    return edit


def test_zones_are_sorted_and_bounded():
    assert fields_after(zones_of("b", "a", "c")).zones == ("a", "b", "c")
    names = [f"{number:02}" for number in range(ZONES_MAX)]
    assert fields_after(zones_of(*names)).zones == tuple(names)
    for zones in ([], [*names, "one more"], ["good", "bad\n"], ["bad\n", "good"]):
        with pytest.raises(BadConfig, match="zones are missing or invalid"):
            fields_after(zones_of(*zones))


def test_non_ascii_zones_have_backward_compatible_keys():
    """Older versions read only the keys, which must be 1 to 32 printable ASCII characters."""
    names = (
        "S\u00fcdb\u00fchne",
        "north",
        "\u0627\u0644\u0645\u0633\u0631\u062d",
        "\u821e" * ZONE_CHARS_MAX,
        "\U0001f3aa Tent",
    )
    changes = [config.make_initial_change(LOG_A, replace(FIELDS, zones=names))]
    document = config.load(changes)
    assert config.read_fields(document).zones == tuple(sorted(names))
    found = document.get(ROOT, "zones")
    assert found is not None
    keys = document.keys(found[1])
    assert len(keys) == len(names)
    for key in keys:
        assert 1 <= len(key) <= 32 and key.isascii() and key.isprintable() and key == key.strip()
    changes.append(make_change(changes, LOG_B, ConfigEdit(zones_removed=names[:1])))
    assert load_fields(changes).zones == tuple(sorted(names[1:]))


def test_name_that_belongs_to_another_zone_is_ignored():
    def edit(transaction):
        zones = transaction.put_object(ROOT, "zones", ObjType.Map)
        transaction.put(zones, "Sudbuhne", ScalarType.Str, "S\u00fcdb\u00fchne")
        transaction.put(zones, "north", ScalarType.Str, "S\u00fcdb\u00fchne")
        transaction.put(zones, "south", ScalarType.Int, 7)

    assert fields_after(edit).zones == ("S\u00fcdb\u00fchne", "north", "south")


@pytest.mark.parametrize(
    ("key", "problem", "repair"),
    [
        ("per_tap_cap_minor", "'per_tap_cap_minor' is missing", ConfigEdit(per_tap_cap_minor=5000)),
        ("zones", "zones are missing", ConfigEdit(zones_added=FIELDS.zones)),
    ],
)
def test_view_reports_an_invalid_field_until_a_manager_corrects_it(key, problem, repair):
    view = VenueConfigView()
    view.fold(LOG_A, 1, b"first", {Role.MANAGER}, FIRST)
    view.fold(LOG_B, 1, b"invalid", {Role.MANAGER}, unchecked_change(put(key, ScalarType.Str, "5000")))
    assert view.document() is None and problem in view.problem()
    view.fold(LOG_A, 2, b"repair", {Role.MANAGER}, make_change(view.changes(), LOG_A, repair))
    assert getattr(view.document(), key) == getattr(FIELDS, key)


def test_zone_names_must_be_printable_normalised_and_trimmed():
    for zone in ("n", "north stage", "z" * ZONE_CHARS_MAX, "~!", "n\u00f6rth", "\u821e\u53f0", "\U0001f3aa"):
        assert config.is_zone_name(zone)
    for zone in ("", "z" * (ZONE_CHARS_MAX + 1), "no\u0308rth", "no\nrth", " north", "north ", "\x7f", 7, None):
        assert not config.is_zone_name(zone)


def test_loading_is_all_or_nothing():
    cap = make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=700))
    assert load_fields([FIRST, cap]).per_tap_cap_minor == 700
    orphan = make_change([FIRST, cap], LOG_B, ConfigEdit(name="Lakeside"))
    with pytest.raises(UnreadableChange, match="cannot apply a change: "):
        config.load([FIRST, orphan])
    with pytest.raises(UnreadableChange, match="dropped a change"):
        config.load([FIRST, cap, cap])
    with pytest.raises(UnreadableChange, match="cannot apply a change: "):
        config.load([FIRST, b"garbage that is no chunk"])


# -- Library exceptions --------------------------------------------------------------------------------------------


class PanicException(BaseException):
    """Stand-in for the exception that a Rust panic raises."""


@pytest.mark.parametrize("error", [Exception("invalid data"), PanicException("invalid data")])
def test_library_errors_become_unreadable_change(error):
    with pytest.raises(UnreadableChange) as caught:
        config._guarded(Mock(side_effect=error))
    assert str(caught.value) == "Automerge cannot apply a change: invalid data"
    assert caught.value.__cause__ is error


@pytest.mark.parametrize("error", [KeyboardInterrupt(), ValueError("a mistake of ours"), SystemExit(1)])
def test_other_exceptions_propagate(error):
    with pytest.raises(type(error)) as caught:
        config._guarded(Mock(side_effect=error))
    assert caught.value is error
    assert config._guarded(lambda: 7) == 7


# -- Editing -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("edit", "changed"),
    [
        (ConfigEdit(name="Lakeside"), {"name": "Lakeside"}),
        (ConfigEdit(currency="JPY"), {"currency": "JPY"}),
        (ConfigEdit(exponent=0), {"exponent": 0}),
        (ConfigEdit(per_tap_cap_minor=1), {"per_tap_cap_minor": 1}),
        (ConfigEdit(event=b"2032"), {"event": b"2032"}),
        (ConfigEdit(card_id_key=b"l" * 16), {"card_id_key": b"l" * 16}),
        (ConfigEdit(zones_added=("west", "east")), {"zones": ("east", "north", "south", "west")}),
        (ConfigEdit(zones_removed=("south",)), {"zones": ("north",)}),
        (ConfigEdit(zones_added=("west",), zones_removed=("north",)), {"zones": ("south", "west")}),
        (ConfigEdit(name="Lakeside", zones_added=("west",)), {"name": "Lakeside", "zones": ("north", "south", "west")}),
    ],
)
def test_edit_changes_only_the_given_fields(edit, changed):
    raw = make_change([FIRST], LOG_B, edit)
    assert load_fields([FIRST, raw]) == replace(FIELDS, **changed)
    change, first = parse_change(raw), parse_change(FIRST)
    assert (change.actor, change.seq, change.dependencies) == (LOG_B, 1, (first.hash,))
    assert change.start_op == first.max_op + 1
    assert change.operations == len(changed) + (
        len(edit.zones_added) + len(edit.zones_removed) - 1 if "zones" in changed else 0
    )


def edit_error(edit, actor=LOG_B, changes=(FIRST,)):
    with pytest.raises(BadEdit) as error:
        make_change(changes, actor, edit)
    return str(error.value)


@pytest.mark.parametrize("actor", [b"", b"B" * 15, b"B" * 17])
def test_the_actor_of_a_change_is_the_id_of_its_log(actor):
    assert edit_error(ConfigEdit(name="Lakeside"), actor) == "the actor of a change must be the 16-byte id of its log"


def test_empty_or_invalid_edit_is_rejected():
    assert edit_error(ConfigEdit(per_tap_cap_minor=0)) == (
        "the edit was not made: venue configuration field 'per_tap_cap_minor' is missing or invalid: "
        "a manager must correct it"
    )
    assert edit_error(ConfigEdit(zones_removed=("north", "south"))).startswith(
        "the edit was not made: the venue configuration's zones"
    )
    assert edit_error(ConfigEdit(name="Riverside"), changes=()).startswith(
        "the edit was not made: venue configuration field"
    )
    assert "'name'" in edit_error(ConfigEdit(name=""))
    assert edit_error(ConfigEdit()) == "the edit changes nothing; no change was made"
    with pytest.raises(BadEdit):
        config.make_initial_change(LOG_A, replace(FIELDS, zones=()))


@pytest.mark.parametrize("zones", [("bad\n",), ("good", ""), ("", "good")])
def test_error_names_the_invalid_zone(zones):
    bad = next(zone for zone in zones if not config.is_zone_name(zone))
    message = f"invalid zone name {bad!r}: it must have 1 to 32 printable characters"
    assert edit_error(ConfigEdit(zones_added=zones)) == message
    with pytest.raises(BadEdit) as error:
        config.check_fields(replace(FIELDS, zones=zones))
    assert str(error.value) == message


def test_oversized_edit_is_rejected():
    message = "the edit is too large: split it into several smaller ones"
    spare = ENTRY_BODY_BYTES_MAX - len(unchecked_change(put("card_id_key", ScalarType.Bytes, bytes(20_000)))) + 20_000
    assert len(unchecked_change(put("card_id_key", ScalarType.Bytes, bytes(spare)))) == ENTRY_BODY_BYTES_MAX
    assert edit_error(ConfigEdit(card_id_key=bytes(spare + 1))) == message
    assert edit_error(ConfigEdit(card_id_key=bytes(spare))).startswith("the edit was not made")
    zones = tuple(f"{number:04}" for number in range(2048))
    assert edit_error(ConfigEdit(zones_added=zones)).startswith(
        "the edit was not made: the venue configuration's zones"
    )


def test_key_for_small_chips_may_be_missing_and_has_sixteen_bytes():
    assert fields_after(put("card_mac_key", ScalarType.Bytes, bytes(16))) == replace(FIELDS, card_mac_key=bytes(16))
    assert load_fields([config.make_initial_change(LOG_A, FIELDS)]).card_mac_key is None
    for kind, value in ((ScalarType.Bytes, bytes(15)), (ScalarType.Str, "k" * 16)):
        with pytest.raises(BadConfig, match="card_mac_key"):
            fields_after(put("card_mac_key", kind, value))
    with pytest.raises(BadEdit, match="must have 16 bytes"):
        config.check_fields(replace(FIELDS, card_mac_key=bytes(17)))
