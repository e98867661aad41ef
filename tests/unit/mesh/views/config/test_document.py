"""The configuration view converges in any order, and tolerates invalid and revoked changes."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import permutations
from typing import Final

import pytest
from automerge.core import ROOT, Document, ScalarType
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.currency import Currency
from mesh.core.entry import Position
from mesh.core.kinds import Role
from mesh.core.offline_limits import ConfiguredLimits
from mesh.core.revocation import RevocationStatement
from mesh.entries.automerge_change import BadChange, ChangeTooBig, parse_change
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.views.config.automerge_document import BadEdit, ConfigEdit, ConfigFields, make_change, make_initial_change
from mesh.views.config.causal_closure import ExclusionReason
from mesh.views.config.document import RefusedChange, StrandedChange, VenueConfig, VenueConfigView
from mesh.views.membership.trust import TrustView

MANAGER = frozenset({Role.MANAGER})
LOG_A, LOG_B, LOG_C = b"A" * 16, b"B" * 16, b"C" * 16
FIELDS = ConfigFields("Riverside", "EUR", 2, ("north", "south"), 5000, b"2031", b"k" * 16)
FIRST = make_initial_change(LOG_A, FIELDS)

Entry = tuple[bytes, int, bytes]
"""Log id, seq, body."""


def _entry_id(entry: Entry) -> bytes:
    return hashlib.sha256(repr(entry).encode()).digest()


def _view(entries: Sequence[Entry], roles: frozenset[Role] = MANAGER) -> VenueConfigView:
    view = VenueConfigView()
    for entry in entries:
        view.fold(entry[0], entry[1], _entry_id(entry), roles, entry[2])
    return view


def _document(view: VenueConfigView) -> VenueConfig:
    document = view.document()
    assert document is not None, view.problem()
    return document


def _number(value: int) -> bytes:
    """Unsigned LEB128; below 64 it is also the signed one."""
    encoded = b""
    while value > 0x7F:
        encoded += bytes([value & 0x7F | 0x80])
        value >>= 7
    return encoded + bytes([value])


def _chunk(content: bytes) -> bytes:
    framed = b"\x01" + _number(len(content)) + content
    return bytes.fromhex("856f4a83") + hashlib.sha256(framed).digest()[:4] + framed


def _handmade(
    *,
    actor: bytes = LOG_B,
    seq: int = 1,
    start_op: int = 1,
    dependencies: Sequence[bytes] = (),
    rows: int = 1,
    action: int = 1,
) -> bytes:
    """A change no honest library writes: `rows` times "put null under a", run-length coded."""
    run = _number(rows * 2 if rows >= 64 else rows)  # an even number of seven bits keeps the sign bit clear
    if rows == 1:
        run = b"\x7f"  # the canonical encoding of a single value is a literal, not a run
    columns = {
        0x15: run + b"\x01a",
        0x34: _number(rows * 2 if rows >= 64 else rows),
        0x42: run + _number(action),
        0x56: run + b"\x00",
        0x70: run + b"\x00",
    }
    header = _number(len(dependencies)) + b"".join(sorted(dependencies)) + _number(len(actor)) + actor
    header += _number(seq) + _number(start_op) + b"\x00\x00\x00"
    header += _number(len(columns)) + b"".join(_number(key) + _number(len(data)) for key, data in columns.items())
    return _chunk(header + b"".join(columns.values()))


def test_first_document_of_a_venue_is_read_back() -> None:
    document = _document(_view([(LOG_A, 1, FIRST)]))
    heads = hashlib.sha256(parse_change(FIRST).hash).digest()
    assert document == VenueConfig("Riverside", Currency("EUR", 2), ("north", "south"), 5000, b"2031", b"k" * 16, heads)


def test_envelope_agrees_with_the_library_that_wrote_it() -> None:
    changes = [FIRST, make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=1, zones_added=("east",)))]
    for theirs in Document.load(b"".join(changes)).get_changes([]):
        ours = parse_change(theirs.raw_bytes)
        assert (ours.hash, ours.actor, ours.seq, ours.start_op) == (
            theirs.hash,
            theirs.actor_id,
            theirs.seq,
            theirs.start_op,
        )
        assert (ours.max_op, ours.dependencies) == (theirs.max_op, tuple(theirs.deps))


def test_without_any_entry_there_is_no_document_and_it_says_so() -> None:
    view = VenueConfigView()
    assert view.document() is None
    assert view.problem() == "no venue configuration has been received yet"


def test_two_managers_who_add_zones_at_once_both_succeed() -> None:
    east = make_change([FIRST], LOG_B, ConfigEdit(zones_added=("east",)))
    west = make_change([FIRST], LOG_C, ConfigEdit(zones_added=("west",), zones_removed=("south",)))
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, east), (LOG_C, 1, west)])
    assert _document(view).zones == ("east", "north", "west")


def test_edit_of_a_merged_document_names_both_heads() -> None:
    east = make_change([FIRST], LOG_B, ConfigEdit(zones_added=("east",)))
    west = make_change([FIRST], LOG_C, ConfigEdit(zones_added=("west",)))
    merged = _view([(LOG_A, 1, FIRST), (LOG_B, 1, east), (LOG_C, 1, west)])
    cap = make_change(merged.changes(), b"D" * 16, ConfigEdit(per_tap_cap_minor=900))
    assert set(parse_change(cap).dependencies) == {parse_change(east).hash, parse_change(west).hash}


def _history() -> list[Entry]:
    """Two managers at once, one who edits twice, one who equivocates and one whose change is missing its parent."""
    east = make_change([FIRST], LOG_B, ConfigEdit(zones_added=("east",)))
    cap = make_change([FIRST, east], LOG_B, ConfigEdit(per_tap_cap_minor=700))
    west = make_change([FIRST], LOG_C, ConfigEdit(zones_added=("west",), per_tap_cap_minor=300))
    one, two = (make_change([FIRST], b"D" * 16, ConfigEdit(name=name)) for name in ("One", "Two"))
    lost = make_change([FIRST], b"E" * 16, ConfigEdit(name="Lost"))
    stranded = make_change([FIRST, lost], b"F" * 16, ConfigEdit(name="Stranded"))
    unreadable = _handmade(actor=b"G" * 16, action=60)
    pairs = [(LOG_A, FIRST), (LOG_B, east), (LOG_B, cap), (LOG_C, west), (b"D" * 16, one), (b"D" * 16, two)]
    pairs += [(b"F" * 16, stranded), (b"G" * 16, unreadable), (LOG_C, east), (LOG_B, b"garbage")]
    return [(log_id, seq, body) for seq, (log_id, body) in enumerate(pairs, 1)]


HISTORY = _history()
IN_ORDER = _view(HISTORY)


@pytest.mark.proves("M3")
@given(st.permutations(HISTORY), st.lists(st.sampled_from(HISTORY)), st.integers(0, len(HISTORY)))
def test_document_is_the_same_in_any_order_with_repeats_and_however_often_it_is_read(
    shuffled: list[Entry], repeats: list[Entry], read_after: int
) -> None:
    view = _view(shuffled[:read_after])
    view.document()
    for log_id, seq, body in [*shuffled[read_after:], *repeats]:
        view.fold(log_id, seq, _entry_id((log_id, seq, body)), MANAGER, body)
    assert view.document() == IN_ORDER.document()
    assert view.document() is not None
    assert view.stranded() == IN_ORDER.stranded()
    assert view.refused() == IN_ORDER.refused()


def test_every_entry_that_does_not_count_is_shown_with_its_reason() -> None:
    reasons = {(stranded.log_id[:1], stranded.why) for stranded in IN_ORDER.stranded()}
    assert reasons == {
        (b"D", ExclusionReason.CONTESTED),
        (b"F", ExclusionReason.MISSING),
        (b"G", ExclusionReason.UNREADABLE),
    }
    assert {refused.log_id[:1] for refused in IN_ORDER.refused()} == {b"B", b"C"}


def test_change_that_arrives_before_what_it_builds_on_is_stranded_until_then() -> None:
    cap = make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=700))
    view = _view([(LOG_B, 1, cap)])
    assert view.document() is None
    (stranded,) = view.stranded()
    assert (stranded.why, stranded.missing) == (ExclusionReason.MISSING, (parse_change(FIRST).hash,))
    view.fold(LOG_A, 1, b"first", MANAGER, FIRST)
    assert _document(view).per_tap_cap_minor == 700
    assert view.stranded() == ()


@pytest.mark.proves("M7")
def test_change_by_a_device_that_is_not_a_manager_is_invalid() -> None:
    cap = make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=1_000_000))
    view = _view([(LOG_A, 1, FIRST)])
    view.fold(LOG_B, 1, b"id", frozenset({Role.READER, Role.TILL}), cap)
    assert _document(view).per_tap_cap_minor == 5000
    assert [refused.reason for refused in view.refused()] == ["its author is not a manager"]


def test_change_that_speaks_for_another_author_is_refused() -> None:
    cap = make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=1_000_000))
    view = _view([(LOG_A, 1, FIRST), (LOG_C, 1, cap)])
    assert _document(view).per_tap_cap_minor == 5000
    assert "actor id" in view.refused()[0].reason


def test_whole_document_or_two_changes_in_one_entry_are_refused() -> None:
    document = Document.load(FIRST).save()
    cap = make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=700))
    for body in (document, FIRST + cap, FIRST + FIRST, b""):
        with pytest.raises(BadChange):
            parse_change(body)


def test_compressed_change_is_refused_before_it_is_inflated() -> None:
    document = Document(LOG_B)
    with document.transaction() as transaction:
        transaction.put(ROOT, "name", ScalarType.Str, "y" * 100_000)
    compressed = document.get_changes([])[0].bytes
    assert len(compressed) < ENTRY_BODY_BYTES_MAX
    with pytest.raises(BadChange, match="uncompressed"):
        parse_change(compressed)


def test_twenty_bytes_that_claim_a_billion_operations_are_refused_before_they_are_expanded() -> None:
    bomb = _handmade(rows=10**9)
    assert len(bomb) < 120
    with pytest.raises(ChangeTooBig):
        parse_change(bomb)


def test_handmade_change_is_otherwise_one_the_library_takes() -> None:
    view = _view([(LOG_B, 1, _handmade())])
    assert view.stranded() == ()
    assert view.problem() is not None


@pytest.mark.full
def test_no_corrupted_change_blocks_the_next_edit():
    edit = ConfigEdit(zones_added=("Süd", "x"), zones_removed=("north",), per_tap_cap_minor=77)
    raw = make_change([FIRST], LOG_B, edit)
    content = raw[11:]
    assert _chunk(content) == raw
    for at, byte in enumerate(content):
        for wrong in {0, 1, 2, (byte + 1) % 256, (byte - 1) % 256}:
            view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, _chunk(content[:at] + bytes([wrong]) + content[at + 1 :]))])
            with suppress(BadEdit):  # A well-formed change can leave an invalid field that this edit does not correct.
                repair = make_change(view.changes(), LOG_C, ConfigEdit(zones_added=("east",), per_tap_cap_minor=5))
                view.fold(LOG_C, 1, b"repair", MANAGER, repair)
            assert view.problem() or _document(view).per_tap_cap_minor == 5


@pytest.mark.parametrize("deviation", [{"seq": 2}, {"start_op": 2**31}, {"start_op": 5}])
def test_author_who_leaves_out_numbers_is_stranded_alone(deviation: dict[str, int]) -> None:
    greedy = _handmade(dependencies=[parse_change(FIRST).hash], **{"start_op": 10, **deviation})  # type: ignore[arg-type]
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, greedy)])
    assert [stranded.why for stranded in view.stranded()] == [ExclusionReason.OUT_OF_ORDER]
    assert _document(view).name == "Riverside"


def test_unreadable_change_takes_only_those_that_build_on_it_along() -> None:
    poison = _handmade(start_op=parse_change(FIRST).max_op + 1, dependencies=[parse_change(FIRST).hash], action=60)
    follower = _handmade(
        actor=LOG_C,
        start_op=parse_change(poison).max_op + 1,
        dependencies=[parse_change(poison).hash],
    )
    cap = make_change([FIRST], b"D" * 16, ConfigEdit(per_tap_cap_minor=700))
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, poison), (LOG_C, 1, follower), (b"D" * 16, 1, cap)])
    assert _document(view).per_tap_cap_minor == 700
    assert {(s.log_id, s.why) for s in view.stranded()} == {
        (LOG_B, ExclusionReason.UNREADABLE),
        (LOG_C, ExclusionReason.FOLLOWS),
    }


@pytest.mark.parametrize(
    ("key", "kind", "value"),
    [
        ("per_tap_cap_minor", ScalarType.Str, "5000"),
        ("per_tap_cap_minor", ScalarType.Int, -1),
        ("per_tap_cap_minor", ScalarType.Boolean, True),
        ("per_tap_cap_minor", ScalarType.Int, 2**40),
        ("currency", ScalarType.Str, "euro"),
        ("exponent", ScalarType.Int, 9),
        ("event", ScalarType.Bytes, b"12345"),
        ("card_id_key", ScalarType.Null, None),
        ("name", ScalarType.Str, "x" * 65),
        ("zones", ScalarType.Str, "north"),
    ],
)
def test_field_that_is_invalid_leaves_no_document_and_names_itself(
    key: str, kind: ScalarType, value: str | int | bytes | None
) -> None:
    document = Document.load(FIRST)
    document.set_actor(LOG_B)
    heads = document.get_heads()
    with document.transaction() as transaction:
        transaction.put(ROOT, key, kind, value)
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, document.get_changes(heads)[0].raw_bytes)])
    assert view.document() is None
    assert key in (view.problem() or "")


def test_manager_corrects_a_field_that_is_invalid() -> None:
    document = Document.load(FIRST)
    document.set_actor(LOG_B)
    heads = document.get_heads()
    with document.transaction() as transaction:
        transaction.put(ROOT, "per_tap_cap_minor", ScalarType.Str, "lots")
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, document.get_changes(heads)[0].raw_bytes)])
    view.fold(LOG_C, 1, b"cure", MANAGER, make_change(view.changes(), LOG_C, ConfigEdit(per_tap_cap_minor=800)))
    assert _document(view).per_tap_cap_minor == 800


@pytest.mark.parametrize(
    "edit",
    [
        ConfigEdit(),
        ConfigEdit(per_tap_cap_minor=0),
        ConfigEdit(zones_removed=("north", "south")),
        ConfigEdit(zones_added=("no\nrth",)),
        ConfigEdit(name=""),
    ],
)
def test_edit_that_is_invalid_is_refused_where_it_is_made(edit: ConfigEdit) -> None:
    with pytest.raises(BadEdit):
        make_change([FIRST], LOG_B, edit)


def test_first_document_must_be_complete() -> None:
    with pytest.raises(BadEdit):
        make_initial_change(LOG_A, replace(FIELDS, zones=()))
    with pytest.raises(BadEdit):
        make_change((), LOG_A, ConfigEdit(name="Riverside"))


@given(st.binary(max_size=200))
def test_garbage_is_invalid(garbage: bytes) -> None:
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, garbage)])
    assert _document(view).name == "Riverside"
    assert len(view.refused()) == 1


@given(st.integers(0, len(FIRST) - 13), st.integers(1, 255))
def test_change_damaged_and_given_a_fresh_checksum_never_ends_the_reader(at: int, flip: int) -> None:
    content = bytearray(FIRST[10:] if FIRST[9] < 0x80 else FIRST[11:])
    content[at % len(content)] ^= flip
    view = _view([(LOG_A, 1, _chunk(bytes(content)))])
    view.document()
    assert view.problem() is not None or view.document() is not None


# -- Offline limits ------------------------------------------------------------------------------------------------


def document_after(*edits: ConfigEdit) -> VenueConfig:
    """What a manager's document says after these edits."""
    changes = [FIRST]
    for edit in edits:
        changes.append(make_change(changes, LOG_A, edit))
    return _document(_view([(LOG_A, seq, change) for seq, change in enumerate(changes)]))


def test_document_without_limits_has_the_default_ones_for_its_cap() -> None:
    assert document_after().limits == ConfiguredLimits().with_cap(5000)


@pytest.mark.proves("S1.8")
def test_limits_are_set_one_by_one_for_an_event() -> None:
    first, second = ConfiguredLimits(offline_ceiling_minor=9000), ConfiguredLimits(period=2, velocity_taps_max=5)
    limits = document_after(ConfigEdit(limits=first), ConfigEdit(limits=second)).limits
    assert (limits.ceiling_minor, limits.period, limits.velocity_taps_max) == (9000, 2, 5)
    assert limits.taps_max == ConfiguredLimits().with_cap(5000).taps_max


def test_caps_are_the_default_ones_until_a_manager_states_them() -> None:
    assert document_after().caps.copy_minor == 15000
    assert document_after(ConfigEdit(limits=ConfiguredLimits(copy_cap_minor=0))).caps.copy_minor == 0


def test_limit_that_is_invalid_is_refused_before_it_is_signed() -> None:
    with pytest.raises(BadEdit, match="'period' must be from 0 to 63, not 64"):
        document_after(ConfigEdit(limits=ConfiguredLimits(period=64)))


# -- Refused, stranded and revoked entries -----------------------------------------------------------------------------

CAP: Final = make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=700))
NAME: Final = make_change([FIRST, CAP], LOG_B, ConfigEdit(name="Lakeside"))
IDS: Final = [hashlib.sha256(bytes([number])).digest() for number in range(8)]


def digest_of(*heads: bytes) -> bytes:
    return hashlib.sha256(b"".join(sorted(parse_change(raw).hash for raw in heads))).digest()


def test_the_document_has_every_field_and_names_its_heads() -> None:
    west = make_change([FIRST], LOG_C, ConfigEdit(zones_added=("west",)))
    for order in permutations([(LOG_A, FIRST), (LOG_B, CAP), (LOG_C, west)]):
        view = VenueConfigView()
        for seq, (log_id, raw) in enumerate(order, 1):
            view.fold(log_id, seq, IDS[seq], MANAGER, raw)
        assert view.document() == VenueConfig(
            name="Riverside",
            currency=Currency("EUR", 2),
            zones=("north", "south", "west"),
            per_tap_cap_minor=700,
            event=b"2031",
            card_id_key=b"k" * 16,
            digest=digest_of(CAP, west),
        )
        assert view.problem() is None
        assert (view.changes()[0], set(view.changes())) == (FIRST, {FIRST, CAP, west})
        assert (view.stranded(), view.refused()) == ((), ())


def test_refused_entries_are_shown_in_full_by_entry_id() -> None:
    view = VenueConfigView()
    view.fold(LOG_A, 5, b"id 3", MANAGER, b"garbage")
    view.fold(LOG_A, 6, b"id 1", MANAGER, CAP)
    view.fold(LOG_B, 7, b"id 2", frozenset(Role) - MANAGER, CAP)
    assert view.refused() == (
        RefusedChange(b"id 1", LOG_A, 6, "its actor id does not match the id of its log"),
        RefusedChange(b"id 2", LOG_B, 7, "its author is not a manager"),
        RefusedChange(b"id 3", LOG_A, 5, "not an uncompressed Automerge change"),
    )
    assert view.stranded() == () and view.changes() == ()
    assert view.problem() == "no venue configuration has been received yet"


def test_stranded_entries_are_shown_in_full_by_entry_id_with_what_they_lack() -> None:
    view = VenueConfigView()
    west = make_change([FIRST], LOG_C, ConfigEdit(zones_added=("west",)))
    both = make_change([FIRST, CAP, west], LOG_C, ConfigEdit(name="Both"))
    hashes = {raw: parse_change(raw).hash for raw in (FIRST, CAP, west, both)}
    view.fold(LOG_C, 9, b"id 2", MANAGER, both)
    view.fold(LOG_C, 9, b"id 1", MANAGER, both)
    view.fold(LOG_B, 4, b"id 3", MANAGER, CAP)
    assert view.stranded() == (
        StrandedChange(b"id 1", LOG_C, 9, ExclusionReason.MISSING, (hashes[west],)),
        StrandedChange(b"id 2", LOG_C, 9, ExclusionReason.MISSING, (hashes[west],)),
        StrandedChange(b"id 3", LOG_B, 4, ExclusionReason.MISSING, (hashes[FIRST],)),
    )
    bare = VenueConfigView()
    bare.fold(LOG_C, 9, b"id 1", MANAGER, both)
    [stranded] = bare.stranded()
    assert stranded.missing == tuple(sorted((hashes[CAP], hashes[west])))
    bare.fold(LOG_C, 8, b"id 0", MANAGER, west)
    assert [(one.entry_id, one.missing) for one in bare.stranded()] == [
        (b"id 0", (hashes[FIRST],)),
        (b"id 1", (hashes[CAP],)),
    ]


def trusting(*bodies: bytes) -> tuple[VenueConfigView, TrustView]:
    """The first document, and entries of log B from seq 1 on, whose author can be revoked."""
    trust = TrustView()
    for log_id, serial in ((LOG_A, 1), (LOG_B, 2)):
        trust.open_log(log_id, serial)
        trust.hold(log_id, 0, bytes(32), IDS)
    view = VenueConfigView(trust)
    view.fold(LOG_A, 1, IDS[1], MANAGER, FIRST)
    for seq, body in enumerate(bodies, 1):
        view.fold(LOG_B, seq, IDS[seq], MANAGER, body)
    return view, trust


def cut(seq: int | None, number: int) -> RevocationStatement:
    places = {} if seq is None else {LOG_B: Position(seq, IDS[seq])}
    return RevocationStatement(2, number, places, bytes([number]))


@pytest.mark.proves("M7")
def test_changes_outside_the_cutoff_count_no_more_and_again_with_a_raised_cutoff() -> None:
    view, trust = trusting(CAP, NAME)
    for number, seq, expected in (
        (1, 2, ("Lakeside", 700)),
        (2, 1, ("Riverside", 700)),
        (3, None, ("Riverside", 5000)),
    ):
        trust.revoke(cut(seq, number))
        document = view.document()
        assert document is not None
        assert (document.name, document.per_tap_cap_minor) == expected
    hashes = [parse_change(raw).hash for raw in (CAP, NAME)]
    assert len(set(hashes)) == 2
    assert [(one.seq, one.why) for one in sorted(view.stranded(), key=lambda one: one.seq)] == [
        (1, ExclusionReason.REVOKED),
        (2, ExclusionReason.REVOKED),
    ]
    trust.revoke(cut(2, 4))
    assert view.stranded() == ()


@pytest.mark.proves("M7")
def test_change_counts_while_one_of_the_entries_that_carry_it_does() -> None:
    view, trust = trusting(CAP, CAP)
    trust.revoke(cut(1, 1))
    assert view.changes() == (FIRST, CAP)
    trust.revoke(cut(0, 2))
    assert view.changes() == (FIRST,)
    assert [one.seq for one in sorted(view.stranded(), key=lambda one: one.seq)] == [1, 2]
    assert {one.why for one in view.stranded()} == {ExclusionReason.REVOKED}


def test_change_inside_the_cutoff_that_builds_on_one_outside_counts_no_more() -> None:
    view, trust = trusting(NAME, CAP)
    assert view.changes() == (FIRST, CAP, NAME)
    trust.revoke(cut(1, 1))
    assert view.changes() == (FIRST,)
    assert {(one.seq, one.why) for one in view.stranded()} == {
        (1, ExclusionReason.FOLLOWS),
        (2, ExclusionReason.REVOKED),
    }


def test_change_that_comes_again_inside_the_cutoff_counts_though_it_was_looked_for_before() -> None:
    view, trust = trusting()
    view.fold(LOG_B, 3, IDS[3], MANAGER, CAP)
    trust.revoke(cut(2, 1))
    before = view.document()
    view.fold(LOG_B, 2, IDS[2], MANAGER, CAP)
    after = view.document()
    assert before is not None and after is not None
    assert (before.per_tap_cap_minor, after.per_tap_cap_minor) == (5000, 700)
