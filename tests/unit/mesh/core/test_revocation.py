"""Revocations: encoding, merging, cutoffs and their effect on links."""

from itertools import permutations

import pytest
from nacl.signing import SigningKey, VerifyKey

from mesh.core.chain import parse_genesis
from mesh.core.codec import NotCanonical, TooLarge, encode
from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import (
    BadStatement,
    NotTheAuthority,
    Revocations,
    RevocationStatement,
    encode_serial,
    parse_revocation,
    sign_revocation,
)
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX, REVOCATION_CUT_LOGS_MAX, REVOCATION_NUMBER_MAX
from mesh.replication.messages import Announce, BatchMessage, Bye, RevocationNotice
from mesh.replication.trust import TrustView
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.replication.batches import FILLER, filled
from tests.support.replication.network import Puppet, World, runs_of
from tests.support.rules import make_wristbands_view

VENUE = Venue("Revocation")
OFFICE = VENUE.device("office", Role.MANAGER)
BAR = VENUE.device("bar", Role.READER)
OTHER = VENUE.device("other", Role.READER)
TILL = VENUE.device("till", Role.TILL)


def trust_of(*logs):
    trust = TrustView()
    for log in logs:
        trust.open_log(log.log_id, log.device.certificate.serial)
        for batch in runs_of(log):
            trust.fold(batch)
    return trust


def valid_seqs(trust, log):
    return [seq for seq, identifier in enumerate(log.ids) if trust.counts(log.log_id, seq, identifier)]


def test_cutoff_size_limit():
    for count, fits in ((REVOCATION_CUT_LOGS_MAX, True), (REVOCATION_CUT_LOGS_MAX + 1, False)):
        cut = {number.to_bytes(16, "big"): Position(2**32 - 1, bytes(32)) for number in range(count)}
        serial = 2**159 - 1
        body = sign_revocation(VENUE._key.sign, serial=serial, number=REVOCATION_NUMBER_MAX, cut=cut)
        assert len(body) <= ENTRY_BODY_BYTES_MAX
        if fits:
            assert parse_revocation(body, VENUE.root).cut == cut
        else:
            with pytest.raises(BadStatement, match="at most"):
                parse_revocation(body, VENUE.root)


@pytest.mark.proves("M7")
def test_only_the_root_key_revokes():
    elsewhere = Venue("Elsewhere")
    for sign in (BAR.sign_raw, OFFICE.sign_raw, elsewhere._key.sign):
        body = sign_revocation(sign, serial=BAR.certificate.serial, number=1, cut={})
        with pytest.raises(NotTheAuthority):
            parse_revocation(body, VENUE.root)


@pytest.mark.proves("M7")
def test_no_byte_of_a_statement_can_be_changed():
    body = VENUE.revocation(BAR, (filled(BAR, 3), 2))
    for at in range(len(body)):
        with pytest.raises(PeerError):
            parse_revocation(body[:at] + bytes([body[at] ^ 1]) + body[at + 1 :], VENUE.root)


def test_bytes_that_are_not_the_one_encoding_are_refused():
    body = VENUE.revocation(BAR)
    for data in (body + b"\x00", b"", b"\x98\x05" + body[1:]):
        with pytest.raises(NotCanonical):
            parse_revocation(data, VENUE.root)
    with pytest.raises(TooLarge):
        parse_revocation(bytes(ENTRY_BODY_BYTES_MAX + 1), VENUE.root)


def test_certificate_signed_by_the_root_is_never_a_statement():
    """The root key also signs certificates, which must not start with a signature domain."""
    assert not BAR.certificate.der.startswith(b"tapmesh")
    assert encode_serial(2**159 - 1) == b"\x7f" + b"\xff" * 19


@pytest.mark.proves("M7")
def test_highest_statement_number_wins():
    log = filled(BAR, 6)
    statements = [
        parse_revocation(VENUE.revocation(BAR, (log, seq), number=n), VENUE.root) for n, seq in ((1, 2), (2, 4))
    ]
    statements.append(parse_revocation(VENUE.revocation(BAR, (log, 1), number=3), VENUE.root))
    for count, expected in ((1, [0, 1, 2]), (2, [0, 1, 2, 3, 4]), (3, [0, 1])):
        for order in permutations(statements[:count]):
            trust = trust_of(log)
            for statement in order:
                trust.revoke(statement)
            assert valid_seqs(trust, log) == expected


@pytest.mark.proves("M7")
def test_conflicting_revocations_intersect_their_cutoffs():
    log, second = filled(BAR, 6), filled(BAR, 3, number=1)
    one = parse_revocation(VENUE.revocation(BAR, (log, 4), (second, 2)), VENUE.root)
    other = parse_revocation(VENUE.revocation(BAR, (log, 2)), VENUE.root)
    settled = parse_revocation(VENUE.revocation(BAR, (log, 5), number=2), VENUE.root)
    for order in permutations((one, other)):
        trust = trust_of(log, second)
        for statement in order:
            trust.revoke(statement)
        assert (valid_seqs(trust, log), valid_seqs(trust, second)) == ([0, 1, 2], [])
        assert trust.log_trust(log.log_id).counted_to == 2
        trust.revoke(settled)
        assert valid_seqs(trust, log) == [0, 1, 2, 3, 4, 5]


@pytest.mark.proves("M7")
def test_cutoff_names_an_entry_and_not_a_height():
    """If a stolen key forks below the cutoff, only the branch in the revocation is valid."""
    log = filled(BAR, 6)
    forged = log.fork(2)
    for _ in range(4):
        forged.append(FILLER, b"forged")
    for order in permutations((log, forged)):
        trust = trust_of(*order)
        trust.contest(log.log_id, 2)
        trust.revoke(parse_revocation(VENUE.revocation(BAR, (log, 4)), VENUE.root))
        assert (valid_seqs(trust, log), valid_seqs(trust, forged)) == ([0, 1, 2, 3, 4], [0, 1])


@pytest.mark.proves("B2")
def test_cutoff_restores_sales_that_a_fork_invalidated():
    till, bar = LogWriter(TILL), LogWriter(BAR)
    band = Wristband(VENUE, 1)
    band.issue(till, 5000)
    band.sell(bar, 650)
    forged = bar.fork(1)
    band.clone().sell(forged, 700)
    world = World()
    replica = world.join(OTHER)
    for log in (till, bar, forged):
        author = Puppet(replica, log.device)
        for batch in runs_of(log):
            author.send_run(batch)
        while replica.questions:
            replica.answer()
        author.leave()
    assert replica.cards.account(band.card).balance_minor == 5000
    deliver(replica, VENUE.revocation(BAR, (bar, bar.head_seq)))
    assert replica.cards.account(band.card).balance_minor == 4350


def test_entries_are_valid_once_linked_to_the_cutoff():
    log = filled(BAR, 7)
    trust = TrustView()
    trust.open_log(log.log_id, BAR.certificate.serial)
    trust.revoke(parse_revocation(VENUE.revocation(BAR, (log, 5)), VENUE.root))
    seen = []
    for first, last in ((0, 1), (4, 6), (2, 3)):
        version = trust.version
        trust.fold(runs_of(log, first, last)[0])
        assert trust.version > version
        seen.append(valid_seqs(trust, log))
    assert seen == [[], [4, 5], [0, 1, 2, 3, 4, 5]]


def test_unlisted_log_is_untrusted():
    named, unnamed = filled(BAR, 3), filled(BAR, 3, number=1)
    trust = trust_of(named)
    trust.revoke(parse_revocation(VENUE.revocation(BAR, (named, 2)), VENUE.root))
    trust.open_log(unnamed.log_id, BAR.certificate.serial)
    trust.fold(runs_of(unnamed)[0])
    assert (valid_seqs(trust, named), valid_seqs(trust, unnamed)) == ([0, 1, 2], [])


def test_cutoff_does_not_affect_other_devices():
    mine, theirs = filled(BAR, 3), filled(OTHER, 3)
    trust = trust_of(mine, theirs)
    trust.revoke(parse_revocation(VENUE.revocation(BAR, (theirs, 1)), VENUE.root))
    assert (valid_seqs(trust, mine), valid_seqs(trust, theirs)) == ([], [0, 1, 2])


@pytest.mark.proves("M4")
def test_clone_that_a_raised_cutoff_brings_to_light_is_reported_then():
    till, bar, other = LogWriter(TILL), LogWriter(BAR), LogWriter(OTHER)
    band = Wristband(VENUE, 1)
    band.issue(till, 5000)
    clone = band.clone()
    band.sell(bar, 650)
    clone.sell(other, 700)
    band.top_up(till, 100)  # Corroborates the revoked bar's sale.
    view = make_wristbands_view()
    view.revoke(parse_revocation(VENUE.revocation(BAR, (bar, 0)), VENUE.root))
    for log in (till, bar, other):
        view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
        for batch in runs_of(log):
            view.fold(batch)
    assert view.conflicts(band.card) == ()
    assert view.revoke(parse_revocation(VENUE.revocation(BAR, (bar, 1), number=2), VENUE.root)) == [band.card]
    assert len(view.conflicts(band.card)) == 1


def deliver(replica, body):
    """Deliver a revocation from the office."""
    control = LogWriter(OFFICE, Lane.CONTROL, number=replica.world.next_number())
    control.append(Kind.REVOCATION, body)
    office = Puppet(replica, OFFICE)
    office.send_run(runs_of(control)[0])
    office.leave()


@pytest.mark.proves("M7")
def test_revocation_closes_the_link_immediately():
    replica = World().join(OTHER)
    bar, till = Puppet(replica, BAR), Puppet(replica, TILL)
    deliver(replica, VENUE.revocation(BAR))
    assert (bar.connected, till.connected) == (False, True)
    assert "revoked" in replica.closed[-1].reason.text
    assert replica.closed[-1].blame_peer
    assert replica.node.revocations.number(BAR.certificate.serial) == 1


@pytest.mark.proves("M7")
def test_revoked_device_gets_only_its_revocation_and_a_bye():
    replica = World().join(OTHER)
    replica.append(replica.open_log(), FILLER, b"secret")
    deliver(replica, VENUE.revocation(BAR))
    bar = Puppet(replica, BAR, hello=False)
    assert not bar.connected
    notice, bye = bar.heard()
    assert notice == RevocationNotice(VENUE.revocation(BAR))
    assert isinstance(bye, Bye) and "revoked" in bye.reason


@pytest.mark.proves("M7")
def test_revocation_is_not_pushed_to_the_revoked_device():
    replica = World().join(OTHER)
    bar = Puppet(replica, BAR)
    bar.heard()
    till = Puppet(replica, TILL)
    control = replica.open_log(Lane.CONTROL)
    statement = VENUE.revocation(BAR)
    replica.append(control, Kind.REVOCATION, statement)
    assert not bar.connected
    told = [[m.blob for m in peer.heard() if isinstance(m, BatchMessage)] for peer in (bar, till)]
    assert [any(statement in blob for blob in blobs) for blobs in told] == [False, True]


def test_revoked_devices_entries_may_be_relayed():
    replica = World().join(OTHER)
    deliver(replica, VENUE.revocation(BAR))
    log = filled(BAR, 4)
    relay = Puppet(replica, TILL)
    relay.say(Announce(((log.log_id, Position(log.head_seq, log.head_id)),)))
    relay.send_run(runs_of(log)[0])
    assert relay.connected
    assert len(replica.store.entries(log.log_id)) == 4


def test_forged_revocation_is_reported_and_ignored():
    replica = World().join(OTHER)
    bar = Puppet(replica, BAR)
    deliver(replica, sign_revocation(BAR.sign_raw, serial=TILL.certificate.serial, number=1, cut={}))
    assert bar.connected
    assert replica.node.revocations.serials() == []
    assert "invalid revocation" in replica.notes[-1]


def test_revocation_in_a_money_log_is_ignored():
    replica = World().join(OTHER)
    money = LogWriter(TILL)
    money.append(Kind.REVOCATION, VENUE.revocation(BAR))
    Puppet(replica, TILL).send_run(runs_of(money)[0])
    assert replica.node.revocations.serials() == []


SIGN = VENUE._key.sign
ONE, TWO, THREE = b"\x01" * 16, b"\x02" * 16, b"\x03" * 16
FIRST_ID, SECOND_ID = b"a" * 32, b"b" * 32
DOMAIN = b"tapmesh/revocation/1"


def signed(*fields):
    return encode([*fields, SIGN(DOMAIN + encode(fields))])


def read(*fields):
    return parse_revocation(signed(*fields), VENUE.root)


def revocation(serial, number, *positions):
    cut = {log_id: Position(seq, entry_id) for log_id, seq, entry_id in positions}
    return parse_revocation(sign_revocation(SIGN, serial=serial, number=number, cut=cut), VENUE.root)


def test_statement_round_trips_sorted_by_log():
    cut = {TWO: Position(7, SECOND_ID), ONE: Position(0, FIRST_ID)}
    body = sign_revocation(SIGN, serial=0x1234, number=5, cut=cut)
    fields = [1, b"\x12\x34", 5, [[ONE, 0, FIRST_ID], [TWO, 7, SECOND_ID]]]
    assert body == signed(*fields)
    VerifyKey(VENUE.root.public_key).verify(DOMAIN + encode(fields), body[-64:])
    statement = parse_revocation(body, VENUE.root)
    assert statement == RevocationStatement(0x1234, 5, cut, body)
    assert list(statement.cut) == [ONE, TWO]


@pytest.mark.parametrize(
    ("serial", "data"),
    [
        (1, "01"),
        (127, "7f"),
        (128, "80"),
        (255, "ff"),
        (256, "0100"),
        (65_535, "ffff"),
        (65_536, "010000"),
        (2**159 - 1, "7f" + "ff" * 19),
    ],
)
def test_serial_number_is_written_with_as_many_bytes_as_it_needs(serial, data):
    assert encode_serial(serial).hex() == data
    assert read(1, bytes.fromhex(data), 1, []).serial == serial


@pytest.mark.parametrize("serial", [b"", b"\x00", b"\x00\x01", b"\x80" + bytes(19), b"\x01" + bytes(20)])
def test_invalid_serial_is_refused(serial):
    with pytest.raises(BadStatement, match="serial number"):
        read(1, serial, 1, [])


def test_number_and_seq_ranges():
    for number in (1, REVOCATION_NUMBER_MAX):
        assert read(1, b"\x05", number, []).number == number
    for number in (0, -1, REVOCATION_NUMBER_MAX + 1, True):
        with pytest.raises(BadStatement, match="numbered"):
            read(1, b"\x05", number, [])
    for seq in (0, 1, ENTRY_SEQ_MAX):
        assert read(1, b"\x05", 1, [[ONE, seq, FIRST_ID]]).cut == {ONE: Position(seq, FIRST_ID)}
    for seq in (-1, ENTRY_SEQ_MAX + 1):
        with pytest.raises(BadStatement, match="seq of a cut"):
            read(1, b"\x05", 1, [[ONE, seq, FIRST_ID]])


BAD_POSITIONS = [
    [ONE, True, FIRST_ID],
    [ONE, False, FIRST_ID],
    [ONE, None, FIRST_ID],
    [ONE[:15], 1, FIRST_ID],
    [ONE + b"\x00", 1, FIRST_ID],
    [ONE, 1, FIRST_ID[:31]],
    [ONE, 1, FIRST_ID + b"\x00"],
    [ONE, 1],
    [ONE, 1, FIRST_ID, 0],
    ["\x01" * 16, 1, FIRST_ID],
    [ONE, 1, "a" * 32],
    ONE,
    None,
]


@pytest.mark.parametrize("position", BAD_POSITIONS)
def test_malformed_cutoff_position_is_refused(position):
    before = [bytes(16), 1, FIRST_ID]
    alone = [position]
    for positions in (alone, [before, position]):
        with pytest.raises(BadStatement, match="a place of a cut"):
            read(1, b"\x05", 1, positions)


def test_cutoff_logs_must_be_sorted_and_distinct():
    first = [ONE, 1, FIRST_ID]
    again = [ONE, 2, SECOND_ID]
    second = [TWO, 1, FIRST_ID]
    assert list(read(1, b"\x05", 1, [first, second]).cut) == [ONE, TWO]
    for positions in ([second, first], [first, first], [first, again], [first, again, second]):
        with pytest.raises(BadStatement, match="once, in order"):
            read(1, b"\x05", 1, positions)


def test_version_is_the_number_one():
    for version in (0, 2):
        with pytest.raises(BadStatement, match=f"version {version}"):
            read(version, b"\x05", 1, [])
    with pytest.raises(BadStatement, match="a revocation is"):
        read(True, b"\x05", 1, [])


@pytest.mark.parametrize(
    "fields",
    [
        ["1", b"\x05", 1, []],
        [1, 5, 1, []],
        [1, b"\x05", b"\x01", []],
        [1, b"\x05", 1, None],
        [1, b"\x05", 1],
        [1, b"\x05", 1, [], 0],
        [],
    ],
)
def test_malformed_statement_is_refused(fields):
    with pytest.raises(BadStatement, match="a revocation is"):
        read(*fields)


def test_signature_length_key_and_domain():
    fields = [1, b"\x05", 1, []]
    good = SIGN(DOMAIN + encode(fields))
    assert parse_revocation(encode([*fields, good]), VENUE.root).serial == 5
    for signature in (good[:63], good + b"\x00", b""):
        with pytest.raises(BadStatement, match="64 bytes"):
            parse_revocation(encode([*fields, signature]), VENUE.root)
    for signature in (SIGN(encode(fields)), SIGN(b"tapmesh/request/1" + encode(fields)), bytes(64)):
        with pytest.raises(NotTheAuthority):
            parse_revocation(encode([*fields, signature]), VENUE.root)
    thief = SigningKey(bytes(32)).sign(DOMAIN + encode(fields)).signature
    with pytest.raises(NotTheAuthority):
        parse_revocation(encode([*fields, thief]), VENUE.root)


def test_empty_revocations():
    nothing = Revocations()
    assert 5 not in nothing
    assert nothing.serials() == []
    assert nothing.holding(5) == ()
    assert nothing.number(5) == 0
    assert nothing.cuts(5, ONE) == ()


def test_adding_a_statement_is_idempotent():
    revocations = Revocations()
    first, second = revocation(5, 1), revocation(5, 2, (ONE, 3, FIRST_ID))
    assert revocations.add(first) is True
    assert revocations.add(first) is False
    assert revocations.add(second) is True
    assert revocations.add(second) is False
    assert revocations.add(first) is False
    assert revocations.holding(5) == (second,)
    assert revocations.number(5) == 2
    assert revocations.cuts(5, ONE) == (Position(3, FIRST_ID),)


def test_conflicting_statements_apply_until_superseded():
    high, low, other = (
        revocation(5, 3, (ONE, 9, FIRST_ID)),
        revocation(5, 3, (ONE, 4, SECOND_ID)),
        revocation(5, 3, (TWO, 1, FIRST_ID)),
    )
    both = tuple(sorted((high, low, other), key=lambda statement: statement.body))
    settled = revocation(5, 4, (ONE, 6, FIRST_ID))
    for order in permutations((high, low, other)):
        revocations = Revocations()
        assert [revocations.add(statement) for statement in order] == [True, True, True]
        assert revocations.holding(5) == both
        assert revocations.number(5) == 3
        assert revocations.cuts(5, ONE) == tuple(statement.cut.get(ONE) for statement in both)
        assert sorted(cut.seq for cut in revocations.cuts(5, ONE) if cut is not None) == [4, 9]
        assert revocations.cuts(5, ONE).count(None) == 1
        assert revocations.cuts(5, THREE) == (None, None, None)
        assert [revocations.add(statement) for statement in order] == [False, False, False]
        assert revocations.add(settled) is True
        assert revocations.holding(5) == (settled,)
        assert revocations.cuts(5, ONE) == (Position(6, FIRST_ID),)
        assert [revocations.add(statement) for statement in order] == [False, False, False]


def test_devices_are_revoked_one_by_one():
    revocations = Revocations(
        [revocation(9, 2, (ONE, 1, FIRST_ID)), revocation(5, 7, (ONE, 2, SECOND_ID)), revocation(300, 1)]
    )
    assert revocations.serials() == [5, 9, 300]
    assert [serial in revocations for serial in (5, 6, 9, 300)] == [True, False, True, True]
    assert [revocations.number(serial) for serial in (5, 6, 9, 300)] == [7, 0, 2, 1]
    assert revocations.cuts(9, ONE) == (Position(1, FIRST_ID),)
    assert revocations.cuts(5, ONE) == (Position(2, SECOND_ID),)
    assert revocations.cuts(300, ONE) == (None,)
    assert revocations.cuts(6, ONE) == ()


def test_every_order_of_hearing_leads_to_the_same_holding_statements():
    statements = [
        revocation(5, 1),
        revocation(5, 2, (ONE, 1, FIRST_ID)),
        revocation(5, 2, (ONE, 2, FIRST_ID)),
        revocation(6, 1),
    ]
    expected = {(5, body) for body in sorted(statement.body for statement in statements[1:3])} | {
        (6, statements[3].body)
    }
    for order in permutations(statements):
        revocations = Revocations(order)
        stored = {(serial, s.body) for serial in revocations.serials() for s in revocations.holding(serial)}
        assert stored == expected
