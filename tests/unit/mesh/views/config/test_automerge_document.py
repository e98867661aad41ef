"""Reading, validating and editing the configuration's fields."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

import pytest
from automerge._automerge import Transaction
from automerge.core import ROOT, Document, ObjType, ScalarType

from mesh.entries.automerge_change import parse_change
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, VENUE_NAME_CHARS_MAX, ZONE_CHARS_MAX, ZONES_MAX
from mesh.views.config.automerge_document import (
    BadConfig,
    BadEdit,
    ConfigEdit,
    ConfigFields,
    UnreadableChange,
    _guarded,
    check_fields,
    is_zone_name,
    load,
    make_change,
    make_initial_change,
    read_fields,
)

LOG_A, LOG_B = b"A" * 16, b"B" * 16
FIELDS: Final = ConfigFields("Riverside", "EUR", 2, ("north", "south"), 5000, b"2031", b"k" * 16)
FIRST: Final = make_initial_change(LOG_A, FIELDS)


def made(edit: Callable[[Transaction], object]) -> bytes:
    """Create an unvalidated change on top of the initial configuration."""
    document = Document.load(FIRST)
    document.set_actor(LOG_B)
    heads = document.get_heads()
    with document.transaction() as transaction:
        edit(transaction)
    raw: bytes = document.get_changes(heads)[0].raw_bytes
    return raw


def fields_after(edit: Callable[[Transaction], object]) -> ConfigFields:
    return read_fields(load([FIRST, made(edit)]))


def put(key: str, kind: ScalarType, value: Any) -> Callable[[Transaction], object]:
    return lambda transaction: transaction.put(ROOT, key, kind, value)


# -- Reading -------------------------------------------------------------------------------------------------------


def test_first_document_is_read_back_field_by_field_and_is_its_authors() -> None:
    raw = make_initial_change(LOG_A, FIELDS)
    assert read_fields(load([raw])) == FIELDS
    change = parse_change(raw)
    assert (change.actor, change.seq, change.start_op, change.operations) == (LOG_A, 1, 1, 9)
    document = load([raw])
    found = document.get(ROOT, "zones")
    assert found is not None and found[0] == ObjType.Map
    for zone in FIELDS.zones:
        marked = document.get(found[1], zone)
        assert marked is not None and marked[0] == (ScalarType.Boolean, True)


GOOD: Final[list[tuple[str, ScalarType, Any]]] = [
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
BAD: Final[list[tuple[str, ScalarType, Any]]] = [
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
    ("per_tap_cap_minor", ScalarType.Int, 0),
    ("per_tap_cap_minor", ScalarType.Int, AMOUNT_MINOR_MAX + 1),
    ("per_tap_cap_minor", ScalarType.Boolean, True),
    ("event", ScalarType.Bytes, bytes(3)),
    ("event", ScalarType.Bytes, bytes(5)),
    ("event", ScalarType.Str, "2031"),
    ("card_id_key", ScalarType.Bytes, bytes(15)),
    ("card_id_key", ScalarType.Bytes, bytes(17)),
    ("card_id_key", ScalarType.Str, "k" * 16),
]


@pytest.mark.parametrize(("key", "kind", "value"), GOOD)
def test_values_at_the_end_of_their_range_are_read(key: str, kind: ScalarType, value: Any) -> None:
    changed: dict[str, Any] = {key: value}
    assert fields_after(put(key, kind, value)) == replace(FIELDS, **changed)
    check_fields(replace(FIELDS, **changed))
    assert read_fields(load([make_initial_change(LOG_A, replace(FIELDS, **changed))])) == replace(FIELDS, **changed)


@pytest.mark.parametrize(("key", "kind", "value"), BAD)
def test_invalid_values_are_rejected_on_reading_and_on_creation(key: str, kind: ScalarType, value: Any) -> None:
    with pytest.raises(BadConfig, match=f"field '{key}' is missing or invalid"):
        fields_after(put(key, kind, value))
    changed: dict[str, Any] = {key: value}
    for check in (check_fields, lambda fields: make_initial_change(LOG_A, fields)):
        with pytest.raises(BadEdit) as refused:
            check(replace(FIELDS, **changed))
        assert str(refused.value) == f"venue configuration field {key!r} cannot be {value!r}"


@pytest.mark.parametrize("key", ["name", "currency", "exponent", "per_tap_cap_minor", "event", "card_id_key"])
def test_field_that_was_taken_away_or_made_a_list_is_missing(key: str) -> None:
    for edit in (
        lambda transaction: transaction.delete(ROOT, key),
        lambda transaction: transaction.put_object(ROOT, key, ObjType.Map),
        lambda transaction: transaction.put_object(ROOT, key, ObjType.List),
    ):
        with pytest.raises(BadConfig, match=f"field '{key}' is missing"):
            fields_after(edit)


def zones_of(*zones: str) -> Callable[[Transaction], object]:
    def edit(transaction: Transaction) -> None:
        made_here = transaction.put_object(ROOT, "zones", ObjType.Map)
        for zone in zones:
            transaction.put(made_here, zone, ScalarType.Boolean, True)

    return edit


def test_zones_are_read_in_order_up_to_their_number() -> None:
    assert fields_after(zones_of("b", "a", "c")).zones == ("a", "b", "c")
    most = [f"{number:02}" for number in range(ZONES_MAX)]
    assert fields_after(zones_of(*most)).zones == tuple(most)
    for zones in ([], [*most, "one more"], ["good", "bad\n"], ["bad\n", "good"]):
        with pytest.raises(BadConfig, match="zones are missing or invalid"):
            fields_after(zones_of(*zones))


def test_zone_in_any_script_has_a_key_that_earlier_versions_take() -> None:
    """They read the keys alone, and refuse a document whose keys are not 1 to 32 printable ASCII characters."""
    called = (
        "S\u00fcdb\u00fchne",
        "north",
        "\u0627\u0644\u0645\u0633\u0631\u062d",
        "\u821e" * ZONE_CHARS_MAX,
        "\U0001f3aa Tent",
    )
    changes = [make_initial_change(LOG_A, replace(FIELDS, zones=called))]
    document = load(changes)
    assert read_fields(document).zones == tuple(sorted(called))
    found = document.get(ROOT, "zones")
    assert found is not None
    keys = document.keys(found[1])
    assert len(keys) == len(called)
    for key in keys:
        assert 1 <= len(key) <= 32 and key.isascii() and key.isprintable() and key == key.strip()
    changes.append(make_change(changes, LOG_B, ConfigEdit(zones_removed=called[:1])))
    assert read_fields(load(changes)).zones == tuple(sorted(called[1:]))


def test_name_that_belongs_to_another_zone_is_ignored() -> None:
    def edit(transaction: Transaction) -> None:
        zones = transaction.put_object(ROOT, "zones", ObjType.Map)
        transaction.put(zones, "Sudbuhne", ScalarType.Str, "S\u00fcdb\u00fchne")
        transaction.put(zones, "north", ScalarType.Str, "S\u00fcdb\u00fchne")
        transaction.put(zones, "south", ScalarType.Int, 7)

    assert fields_after(edit).zones == ("S\u00fcdb\u00fchne", "north", "south")


@pytest.mark.parametrize(
    "edit",
    [
        put("zones", ScalarType.Str, "north"),
        lambda transaction: transaction.delete(ROOT, "zones"),
        lambda transaction: transaction.put_object(ROOT, "zones", ObjType.List),
    ],
)
def test_zones_of_another_shape_are_missing(edit: Callable[[Transaction], object]) -> None:
    with pytest.raises(BadConfig, match="zones are missing"):
        fields_after(edit)


@pytest.mark.parametrize(
    "zone", ["n", "north stage", "z" * ZONE_CHARS_MAX, "~!", "n\u00f6rth", "\u821e\u53f0", "\U0001f3aa"]
)
def test_zone_names_are_printable_in_any_script(zone: str) -> None:
    assert is_zone_name(zone)


@pytest.mark.parametrize(
    "zone", ["", "z" * (ZONE_CHARS_MAX + 1), "no\u0308rth", "no\nrth", " north", "north ", "\x7f", 7, None]
)
def test_what_cannot_be_announced_or_shown_is_no_zone_name(zone: object) -> None:
    assert not is_zone_name(zone)


def test_changes_are_loaded_all_of_them_or_not_at_all() -> None:
    cap = make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=700))
    assert read_fields(load([FIRST, cap])).per_tap_cap_minor == 700
    orphan = make_change([FIRST, cap], LOG_B, ConfigEdit(name="Lakeside"))
    with pytest.raises(UnreadableChange, match="cannot apply a change: "):
        load([FIRST, orphan])
    with pytest.raises(UnreadableChange, match="dropped a change"):
        load([FIRST, cap, cap])
    with pytest.raises(UnreadableChange, match="cannot apply a change: "):
        load([FIRST, b"garbage that is no chunk"])


# -- What the library raises ---------------------------------------------------------------------------------------


class PanicException(BaseException):
    """Named as the library names a panic."""


def raising(error: BaseException) -> Callable[[], None]:
    def call() -> None:
        raise error

    return call


@pytest.mark.parametrize("error", [Exception("bytes it dislikes"), PanicException("bytes it dislikes")])
def test_what_the_library_raises_is_an_unreadable_change(error: BaseException) -> None:
    with pytest.raises(UnreadableChange) as caught:
        _guarded(raising(error))
    assert str(caught.value) == "Automerge cannot apply a change: bytes it dislikes"
    assert caught.value.__cause__ is error


@pytest.mark.parametrize("error", [KeyboardInterrupt(), ValueError("a mistake of ours"), SystemExit(1)])
def test_nothing_else_is_hidden_as_an_unreadable_change(error: BaseException) -> None:
    with pytest.raises(type(error)) as caught:
        _guarded(raising(error))
    assert caught.value is error
    assert _guarded(lambda: 7) == 7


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
def test_edit_changes_what_it_names_and_leaves_the_rest(edit: ConfigEdit, changed: dict[str, Any]) -> None:
    raw = make_change([FIRST], LOG_B, edit)
    assert read_fields(load([FIRST, raw])) == replace(FIELDS, **changed)
    change, first = parse_change(raw), parse_change(FIRST)
    assert (change.actor, change.seq, change.dependencies) == (LOG_B, 1, (first.hash,))
    assert change.start_op == first.max_op + 1
    assert change.operations == len(changed) + (
        len(edit.zones_added) + len(edit.zones_removed) - 1 if "zones" in changed else 0
    )


def test_two_managers_who_add_zones_at_once_both_keep_theirs() -> None:
    changes = [
        make_change([FIRST], name * 16, ConfigEdit(zones_added=(zone,)))
        for name, zone in ((b"B", "east"), (b"C", "west"))
    ]
    assert read_fields(load([FIRST, *changes])).zones == ("east", "north", "south", "west")
    cure = made(put("zones", ScalarType.Str, "broken"))
    fixed = make_change([FIRST, cure], b"D" * 16, ConfigEdit(zones_added=("north",)))
    assert read_fields(load([FIRST, cure, fixed])).zones == ("north",)


def refused(edit: ConfigEdit, actor: bytes = LOG_B, changes: tuple[bytes, ...] = (FIRST,)) -> str:
    with pytest.raises(BadEdit) as error:
        make_change(changes, actor, edit)
    return str(error.value)


@pytest.mark.parametrize("actor", [b"", b"B" * 15, b"B" * 17])
def test_the_actor_of_a_change_is_the_id_of_its_log(actor: bytes) -> None:
    assert refused(ConfigEdit(name="Lakeside"), actor) == "the actor of a change must be the 16-byte id of its log"


def test_edit_that_changes_nothing_is_not_made() -> None:
    assert refused(ConfigEdit()) == "the edit changes nothing; no change was made"


def test_edit_that_leaves_no_readable_document_is_not_made_and_says_why() -> None:
    assert refused(ConfigEdit(per_tap_cap_minor=0)) == (
        "the edit was not made: venue configuration field 'per_tap_cap_minor' is missing or invalid: "
        "a manager must correct it"
    )
    assert refused(ConfigEdit(zones_removed=("north", "south"))).startswith(
        "the edit was not made: the venue configuration's zones"
    )
    assert refused(ConfigEdit(name="Riverside"), changes=()).startswith(
        "the edit was not made: venue configuration field"
    )


@pytest.mark.parametrize("zones", [("bad\n",), ("good", ""), ("", "good")])
def test_error_names_the_invalid_zone(zones: tuple[str, ...]) -> None:
    bad = next(zone for zone in zones if not is_zone_name(zone))
    said = f"invalid zone name {bad!r}: it must have 1 to 32 printable characters"
    assert refused(ConfigEdit(zones_added=zones)) == said
    with pytest.raises(BadEdit) as error:
        check_fields(replace(FIELDS, zones=zones))
    assert str(error.value) == said


def test_edit_larger_than_an_entry_is_to_be_made_in_several() -> None:
    said = "the edit does not fit into one entry: make several smaller ones"
    spare = ENTRY_BODY_BYTES_MAX - len(made(put("card_id_key", ScalarType.Bytes, bytes(20_000)))) + 20_000
    assert len(made(put("card_id_key", ScalarType.Bytes, bytes(spare)))) == ENTRY_BODY_BYTES_MAX
    assert refused(ConfigEdit(card_id_key=bytes(spare + 1))) == said
    assert refused(ConfigEdit(card_id_key=bytes(spare))).startswith("the edit was not made")
    zones = tuple(f"{number:04}" for number in range(2048))
    assert refused(ConfigEdit(zones_added=zones)).startswith("the edit was not made: the venue configuration's zones")


def test_key_for_small_chips_may_be_missing_and_has_sixteen_bytes() -> None:
    assert fields_after(put("card_mac_key", ScalarType.Bytes, bytes(16))) == replace(FIELDS, card_mac_key=bytes(16))
    assert read_fields(load([make_initial_change(LOG_A, FIELDS)])).card_mac_key is None
    for kind, value in ((ScalarType.Bytes, bytes(15)), (ScalarType.Str, "k" * 16)):
        with pytest.raises(BadConfig, match="card_mac_key"):
            fields_after(put("card_mac_key", kind, value))
    with pytest.raises(BadEdit, match="must have 16 bytes"):
        check_fields(replace(FIELDS, card_mac_key=bytes(17)))
