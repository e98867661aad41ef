"""The configuration view converges in any order, and tolerates invalid and revoked changes."""

import hashlib
from contextlib import suppress
from copy import replace
from itertools import permutations

import pytest
from automerge.core import ROOT, Document, ScalarType
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.entry import Position
from mesh.core.kinds import Role
from mesh.core.revocation import RevocationStatement
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.automerge_change import BadChange, ChangeTooBig, parse_change
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.config.automerge_document import (
    BadEdit,
    ConfigEdit,
    make_change,
    make_initial_change,
)
from mesh.payments.views.config.causal_closure import ExclusionReason
from mesh.payments.views.config.document import RefusedChange, StrandedChange, VenueConfig, VenueConfigView
from mesh.replication.trust import TrustView
from tests.support.automerge_changes import content as change_content
from tests.support.automerge_changes import framed, signed, unsigned
from tests.support.rules import make_config

MANAGER = frozenset({Role.MANAGER})
LOG_A, LOG_B, LOG_C = b"A" * 16, b"B" * 16, b"C" * 16
FIELDS = make_config(zones=("north", "south"), event=b"2031", card_id_key=b"k" * 16)
FIRST = make_initial_change(LOG_A, FIELDS)

CAP = make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=700))
WEST = make_change([FIRST], LOG_C, ConfigEdit(zones_added=("west",)))


def _entry_id(entry):
    return hashlib.sha256(repr(entry).encode()).digest()


def _view(entries):
    """Fold (log id, seq, body) entries, all written by managers."""
    view = VenueConfigView()
    for log_id, seq, body in entries:
        view.fold(log_id, seq, _entry_id((log_id, seq, body)), MANAGER, body)
    return view


def _handmade(*, seq=1, start_op=1, rows=1, action=1, **header):
    """Encode a change without the library: `rows` run-length coded operations that set the key "a" to null."""
    run = signed(rows if rows > 1 else -1)  # the canonical encoding of a single value is a literal, not a run
    columns = {
        0x15: run + b"\x01a",
        0x34: unsigned(rows),
        0x42: run + unsigned(action),
        0x56: run + b"\x00",
        0x70: run + b"\x00",
    }
    return framed(change_content(seq=unsigned(seq), start_op=unsigned(start_op), columns=columns.items(), **header))


def test_envelope_agrees_with_the_library_that_wrote_it():
    changes = [FIRST, make_change([FIRST], LOG_B, ConfigEdit(per_tap_cap_minor=1, zones_added=("east",)))]
    for theirs in Document.load(b"".join(changes)).get_changes([]):
        ours = parse_change(theirs.raw_bytes)
        assert (ours.hash, ours.actor, ours.seq) == (theirs.hash, theirs.actor_id, theirs.seq)
        assert (ours.start_op, ours.max_op, ours.dependencies) == (theirs.start_op, theirs.max_op, tuple(theirs.deps))


def test_concurrent_zone_edits_merge():
    east = make_change([FIRST], LOG_B, ConfigEdit(zones_added=("east",)))
    west = make_change([FIRST], LOG_C, ConfigEdit(zones_added=("west",), zones_removed=("south",)))
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, east), (LOG_C, 1, west)])
    assert view.document().zones == ("east", "north", "west")
    merge = make_change(view.changes(), b"D" * 16, ConfigEdit(per_tap_cap_minor=900))
    assert set(parse_change(merge).dependencies) == {parse_change(east).hash, parse_change(west).hash}


def _history():
    """Return entries with concurrent and sequential edits, an equivocation, a missing dependency and invalid data."""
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
def test_view_converges_despite_reordering_duplicates_and_reads(shuffled, repeats, read_after):
    view = _view(shuffled[:read_after])
    view.document()
    for log_id, seq, body in [*shuffled[read_after:], *repeats]:
        view.fold(log_id, seq, _entry_id((log_id, seq, body)), MANAGER, body)
    assert view.document() == IN_ORDER.document()
    assert view.document() is not None
    assert view.stranded() == IN_ORDER.stranded()
    assert view.refused() == IN_ORDER.refused()


def test_excluded_entries_are_listed_with_reasons():
    reasons = {(stranded.log_id[:1], stranded.why) for stranded in IN_ORDER.stranded()}
    assert reasons == {
        (b"D", ExclusionReason.CONTESTED),
        (b"F", ExclusionReason.MISSING),
        (b"G", ExclusionReason.UNREADABLE),
    }
    assert {refused.log_id[:1] for refused in IN_ORDER.refused()} == {b"B", b"C"}


def test_change_waits_for_its_dependencies():
    view = _view([(LOG_B, 1, CAP)])
    assert view.document() is None
    (stranded,) = view.stranded()
    assert (stranded.why, stranded.missing) == (ExclusionReason.MISSING, (parse_change(FIRST).hash,))
    view.fold(LOG_A, 1, b"first", MANAGER, FIRST)
    assert view.document().per_tap_cap_minor == 700
    assert view.stranded() == ()


@pytest.mark.proves("M7")
def test_change_by_a_device_that_is_not_a_manager_is_invalid():
    view = _view([(LOG_A, 1, FIRST)])
    view.fold(LOG_B, 1, b"id", frozenset({Role.READER, Role.TILL}), CAP)
    assert view.document().per_tap_cap_minor == 5000
    assert [refused.reason for refused in view.refused()] == ["its author is not a manager"]


def test_whole_document_or_two_changes_in_one_entry_are_refused():
    document = Document.load(FIRST).save()
    for body in (document, FIRST + CAP, FIRST + FIRST, b""):
        with pytest.raises(BadChange):
            parse_change(body)


def test_compressed_change_is_refused_before_it_is_inflated():
    document = Document(LOG_B)
    with document.transaction() as transaction:
        transaction.put(ROOT, "name", ScalarType.Str, "y" * 100_000)
    compressed = document.get_changes([])[0].bytes
    assert len(compressed) < ENTRY_BODY_BYTES_MAX
    with pytest.raises(BadChange, match="uncompressed"):
        parse_change(compressed)


def test_run_length_bomb_is_rejected_before_expansion():
    bomb = _handmade(rows=10**9)
    assert len(bomb) < 120
    with pytest.raises(ChangeTooBig):
        parse_change(bomb)


def test_library_accepts_a_valid_handmade_change():
    view = _view([(LOG_B, 1, _handmade())])
    assert view.stranded() == ()
    assert view.problem() is not None


@pytest.mark.full
def test_no_corrupted_change_blocks_the_next_edit():
    edit = ConfigEdit(zones_added=("Süd", "x"), zones_removed=("north",), per_tap_cap_minor=77)
    raw = make_change([FIRST], LOG_B, edit)
    content = raw[11:]
    assert framed(content) == raw
    for at, byte in enumerate(content):
        for wrong in {0, 1, 2, (byte + 1) % 256, (byte - 1) % 256}:
            view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, framed(content[:at] + bytes([wrong]) + content[at + 1 :]))])
            with suppress(BadEdit):  # A well-formed change can leave an invalid field that this edit does not correct.
                repair = make_change(view.changes(), LOG_C, ConfigEdit(zones_added=("east",), per_tap_cap_minor=5))
                view.fold(LOG_C, 1, b"repair", MANAGER, repair)
            assert view.problem() or view.document().per_tap_cap_minor == 5


@pytest.mark.parametrize("deviation", [{"seq": 2}, {"start_op": 2**31}, {"start_op": 5}])
def test_change_with_skipped_numbers_is_excluded(deviation):
    greedy = _handmade(dependencies=[parse_change(FIRST).hash], **{"start_op": 10, **deviation})
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, greedy)])
    assert [stranded.why for stranded in view.stranded()] == [ExclusionReason.OUT_OF_ORDER]
    assert view.document().name == "Riverside"


def test_unreadable_change_excludes_only_its_descendants():
    poison = _handmade(start_op=parse_change(FIRST).max_op + 1, dependencies=[parse_change(FIRST).hash], action=60)
    follower = _handmade(
        actor=LOG_C,
        start_op=parse_change(poison).max_op + 1,
        dependencies=[parse_change(poison).hash],
    )
    cap = make_change([FIRST], b"D" * 16, ConfigEdit(per_tap_cap_minor=700))
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, poison), (LOG_C, 1, follower), (b"D" * 16, 1, cap)])
    assert view.document().per_tap_cap_minor == 700
    assert {(s.log_id, s.why) for s in view.stranded()} == {
        (LOG_B, ExclusionReason.UNREADABLE),
        (LOG_C, ExclusionReason.FOLLOWS),
    }


@given(st.binary(max_size=200))
def test_garbage_is_invalid(garbage):
    view = _view([(LOG_A, 1, FIRST), (LOG_B, 1, garbage)])
    assert view.document().name == "Riverside"
    assert len(view.refused()) == 1


@given(st.integers(0, len(FIRST) - 13), st.integers(1, 255))
def test_corrupted_change_with_a_valid_checksum_does_not_crash(at, flip):
    content = bytearray(FIRST[10:] if FIRST[9] < 0x80 else FIRST[11:])
    content[at % len(content)] ^= flip
    view = _view([(LOG_A, 1, framed(bytes(content)))])
    view.document()
    assert view.problem() is not None or view.document() is not None


# -- Offline limits ------------------------------------------------------------------------------------------------


def document_after(*edits):
    changes = [FIRST]
    for edit in edits:
        changes.append(make_change(changes, LOG_A, edit))
    return _view([(LOG_A, seq, change) for seq, change in enumerate(changes)]).document()


def test_limits_and_caps_have_defaults():
    assert document_after().limits == ConfiguredLimits().with_cap(5000)
    assert document_after().caps.copy_minor == 15000


@pytest.mark.proves("S1.8")
def test_limits_can_be_set_independently():
    first, second = ConfiguredLimits(offline_ceiling_minor=9000), ConfiguredLimits(period=2, velocity_taps_max=5)
    limits = document_after(ConfigEdit(limits=first), ConfigEdit(limits=second)).limits
    assert (limits.ceiling_minor, limits.period, limits.velocity_taps_max) == (9000, 2, 5)
    assert limits.taps_max == ConfiguredLimits().with_cap(5000).taps_max
    assert document_after(ConfigEdit(limits=ConfiguredLimits(copy_cap_minor=0))).caps.copy_minor == 0


def test_limit_that_is_invalid_is_refused_before_it_is_signed():
    with pytest.raises(BadEdit, match="'period' must be from 0 to 63, not 64"):
        document_after(ConfigEdit(limits=ConfiguredLimits(period=64)))


# -- Refused, stranded and revoked entries -----------------------------------------------------------------------------

NAME = make_change([FIRST, CAP], LOG_B, ConfigEdit(name="Lakeside"))
IDS = [hashlib.sha256(bytes([number])).digest() for number in range(8)]


def digest_of(*heads):
    return hashlib.sha256(b"".join(sorted(parse_change(raw).hash for raw in heads))).digest()


def test_configuration_has_every_field_and_the_digest_of_its_heads():
    initial = VenueConfig(
        "Riverside", Currency("EUR", 2), FIELDS.zones, 5000, b"2031", b"k" * 16, digest_of(FIRST), rules=RULES_LATEST
    )
    assert _view([(LOG_A, 1, FIRST)]).document() == initial
    merged = replace(initial, zones=("north", "south", "west"), per_tap_cap_minor=700, digest=digest_of(CAP, WEST))
    for order in permutations([(LOG_A, 1, FIRST), (LOG_B, 1, CAP), (LOG_C, 1, WEST)]):
        view = _view(order)
        assert (view.document(), view.problem(), view.stranded(), view.refused()) == (merged, None, (), ())
        assert (view.changes()[0], set(view.changes())) == (FIRST, {FIRST, CAP, WEST})


def test_refused_entries_are_shown_in_full_by_entry_id():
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
    for empty in (view, VenueConfigView()):
        assert (empty.document(), empty.problem()) == (None, "no venue configuration has been received yet")


def test_excluded_entries_list_their_missing_dependencies():
    view = VenueConfigView()
    both = make_change([FIRST, CAP, WEST], LOG_C, ConfigEdit(name="Both"))
    hashes = {raw: parse_change(raw).hash for raw in (FIRST, CAP, WEST, both)}
    view.fold(LOG_C, 9, b"id 2", MANAGER, both)
    view.fold(LOG_C, 9, b"id 1", MANAGER, both)
    view.fold(LOG_B, 4, b"id 3", MANAGER, CAP)
    assert view.stranded() == (
        StrandedChange(b"id 1", LOG_C, 9, ExclusionReason.MISSING, (hashes[WEST],)),
        StrandedChange(b"id 2", LOG_C, 9, ExclusionReason.MISSING, (hashes[WEST],)),
        StrandedChange(b"id 3", LOG_B, 4, ExclusionReason.MISSING, (hashes[FIRST],)),
    )
    bare = VenueConfigView()
    bare.fold(LOG_C, 9, b"id 1", MANAGER, both)
    [stranded] = bare.stranded()
    assert stranded.missing == tuple(sorted((hashes[CAP], hashes[WEST])))
    bare.fold(LOG_C, 8, b"id 0", MANAGER, WEST)
    assert [(change.entry_id, change.missing) for change in bare.stranded()] == [
        (b"id 0", (hashes[FIRST],)),
        (b"id 1", (hashes[CAP],)),
    ]


def revocable_view(*bodies):
    """Fold the initial change, then `bodies` into log B from seq 1. Return the view and its trust view."""
    trust = TrustView()
    for log_id, serial in ((LOG_A, 1), (LOG_B, 2)):
        trust.open_log(log_id, serial)
        trust.hold(log_id, 0, bytes(32), IDS)
    view = VenueConfigView(trust)
    view.fold(LOG_A, 1, IDS[1], MANAGER, FIRST)
    for seq, body in enumerate(bodies, 1):
        view.fold(LOG_B, seq, IDS[seq], MANAGER, body)
    return view, trust


def revocation(seq, number):
    cutoffs = {} if seq is None else {LOG_B: Position(seq, IDS[seq])}
    return RevocationStatement(2, number, cutoffs, bytes([number]))


def exclusions(view):
    return sorted((change.seq, change.why) for change in view.stranded())


@pytest.mark.proves("M7")
def test_changes_after_the_cutoff_are_excluded_until_it_is_raised():
    view, trust = revocable_view(CAP, NAME)
    for number, seq, name, cap in ((1, 2, "Lakeside", 700), (2, 1, "Riverside", 700), (3, None, "Riverside", 5000)):
        trust.revoke(revocation(seq, number))
        assert (view.document().name, view.document().per_tap_cap_minor) == (name, cap)
    assert exclusions(view) == [(1, ExclusionReason.REVOKED), (2, ExclusionReason.REVOKED)]
    trust.revoke(revocation(2, 4))
    assert view.stranded() == ()


@pytest.mark.proves("M7")
def test_duplicated_change_is_valid_if_any_of_its_entries_is():
    view, trust = revocable_view(CAP, CAP)
    trust.revoke(revocation(1, 1))
    assert view.changes() == (FIRST, CAP)
    trust.revoke(revocation(0, 2))
    assert view.changes() == (FIRST,)
    assert exclusions(view) == [(1, ExclusionReason.REVOKED), (2, ExclusionReason.REVOKED)]


def test_descendant_of_a_revoked_change_is_excluded():
    view, trust = revocable_view(NAME, CAP)
    assert view.changes() == (FIRST, CAP, NAME)
    trust.revoke(revocation(1, 1))
    assert view.changes() == (FIRST,)
    assert exclusions(view) == [(1, ExclusionReason.FOLLOWS), (2, ExclusionReason.REVOKED)]


def test_duplicate_inside_the_cutoff_invalidates_the_cache():
    view, trust = revocable_view()
    view.fold(LOG_B, 3, IDS[3], MANAGER, CAP)
    trust.revoke(revocation(2, 1))
    assert view.document().per_tap_cap_minor == 5000
    view.fold(LOG_B, 2, IDS[2], MANAGER, CAP)
    assert view.document().per_tap_cap_minor == 700
