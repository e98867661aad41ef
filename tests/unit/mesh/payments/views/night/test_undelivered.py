"""Which facts are urgent, and which zones and bars are not known to have them."""

from types import SimpleNamespace

import pytest

from mesh.core.chain import KnownHead, parse_genesis
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.case_decision import CaseAction, CaseDecision
from mesh.payments.entries.confirmation import encode_confirmation, standing_id
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.entries.night import EVERY_NIGHT, CloseBody, WriteOffBody
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.standings import Standing, StandingState
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.urgent_updates import UpdateType
from mesh.payments.views.night.backlogs import backlogs_section
from mesh.payments.views.night.undelivered import find_undelivered, locate_devices
from tests.support.devices.saved_tables import save
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of
from tests.support.rules import make_config

VENUE = Venue()
OFFICE = VENUE.device("office", Role.MANAGER)
TILL = VENUE.device("till", Role.READER, Role.TILL)
FOREST, TRUCK, SPARE = (VENUE.device(name, Role.READER) for name in ("forest bar", "truck", "spare"))


class Event:
    """A till in the zone "main", and two bars in "forêt". The observer folds whatever has been written."""

    def __init__(self, zones=("main", "forêt")):
        self.views, self.logs, self.folded = DeviceViews(VENUE.root), {}, {}
        office = self.log(OFFICE, Lane.CONTROL)
        first = make_initial_change(office.log_id, make_config("Fair", zones=zones, per_tap_cap_minor=9000))
        office.append(Kind.VENUE_CHANGE, first)
        for device, zone in ((TILL, "main"), (FOREST, "forêt"), (TRUCK, "forêt")):
            self.log(device, Lane.TELEMETRY).append(Kind.HEARTBEAT, Heartbeat(10, zone).encode())
        self.wristband = Wristband(VENUE, 1)
        self.wristband.issue(self.log(TILL), 5000)

    def log(self, device, lane=Lane.MONEY, start=0):
        key = device.certificate.name, lane, start
        if key not in self.logs:
            known = [log for log in self.logs.values() if log.device is device]
            self.logs[key] = LogWriter(device, lane, number=len(self.logs), known=known)
        return self.logs[key]

    def spend_twice(self):
        copy = self.wristband.clone()
        return self.wristband.sell(self.log(TILL), 500), copy.sell(self.log(FOREST), 700)

    def updates(self):
        for log in self.logs.values():
            if (first := self.folded.get(log.log_id, 0)) <= log.head_seq:
                for batch in runs_of(log, first):
                    self.views.fold(batch, parse_genesis(log.entries[0], VENUE.root), None)
            self.folded[log.log_id] = log.head_seq + 1
        save(self.views.tables)
        return self.views.urgent_updates.all()

    def types(self):
        return sorted(update.type for update in self.updates())

    def confirm(self, author, *bars):
        ids = [update.id for update in self.updates()]
        body = encode_confirmation({key_id(bar.certificate.log_key): ids for bar in bars or [author]})
        self.log(author, Lane.TELEMETRY).append(Kind.CONFIRMATION, body)

    def revoke(self, device):
        body = VENUE.revocation(device, *((log, log.head_seq) for log in self.logs.values() if log.device is device))
        self.log(OFFICE, Lane.CONTROL).append(Kind.REVOCATION, body)
        self.updates()
        self.views.cards.revoke(parse_revocation(body, VENUE.root))

    def close(self, device, *, is_final=True):
        money = self.log(device)
        heads = (KnownHead(money.log_id, money.head_seq, money.head_id),) if money.head_seq else ()
        self.log(device, Lane.CONTROL).append(Kind.CLOSE, CloseBody(is_final, heads, True, b"").encode())

    def lacking(self, type_=UpdateType.BLOCK):
        """Return the zones and the bars that lack the update of this type."""
        updates = [update for update in self.updates() if update.type is type_]
        assert len(updates) == 1
        found = find_undelivered(self.views, updates, locate_devices(self.views, {}))
        return (found[0].zones, [bar.name for bar in found[0].bars]) if found else ((), [])


def test_block_lasts_from_the_second_tap_until_a_decision_replaces_it():
    event = Event()
    assert event.updates() == []
    event.spend_twice()
    (block,) = event.updates()
    assert (block.type, block.card) == (UpdateType.BLOCK, event.wristband.card)
    assert set(block.entries) == {(event.log(TILL).log_id, 2), (event.log(FOREST).log_id, 1)}

    (fork,) = event.views.cards.account(block.card).conflicts
    kept, other = (tap.written for tap in fork.facts)
    decision = CaseDecision(block.card, fork.consumed, 1, CaseAction.UNBLOCK, kept, 1, 0, 0, frozenset({other}))
    event.log(TILL, Lane.CONTROL).append(Kind.CASE_DECISION, decision.encode())
    assert event.types() == [UpdateType.BLOCK], "only a manager decides"
    event.log(OFFICE, Lane.CONTROL).append(Kind.CASE_DECISION, decision.encode())
    assert event.types() == [UpdateType.DECISION]


def test_block_keeps_its_id_when_a_third_copy_pays():
    event = Event()
    third = event.wristband.clone()
    event.spend_twice()
    (before,) = event.updates()
    third.sell(event.log(TRUCK), 100)
    (after,) = event.updates()
    assert (after.id, len(after.entries)) == (before.id, 3)


@pytest.mark.parametrize("first_tap", ["aborted", "missing"])
def test_entries_of_a_block_without_a_proof_are_enough_to_block_the_wristband_elsewhere(first_tap):
    event, elsewhere = Event(), Event()
    copy = event.wristband.clone()
    event.wristband.sell(event.log(TILL), 500)
    hidden = copy.sell(event.log(TRUCK) if first_tap == "aborted" else LogWriter(SPARE), 700)
    if first_tap == "aborted":
        event.log(TRUCK).abort(hidden.tap_id, hidden.written)
    copy.sell(event.log(FOREST), 100)
    (block,) = event.updates()
    assert not event.views.cards.conflicts(block.card)

    assert elsewhere.updates() == []
    for log_id, seq in block.entries:
        log = next(log for log in event.logs.values() if log.log_id == log_id)
        for batch in (*runs_of(log, 0, 0), *runs_of(log, seq, seq)):
            elsewhere.views.fold(batch, parse_genesis(log.entries[0], VENUE.root), None)
    assert [update.id for update in elsewhere.updates()] == [block.id]


@pytest.mark.parametrize("kind", [Kind.CASE_RULING, Kind.TOP_UP_CREDIT])
def test_every_kind_of_decision_is_urgent(kind):
    event = Event()
    event.log(OFFICE, Lane.CONTROL).append(kind, b"any body")
    assert event.lacking(UpdateType.DECISION) == (("forêt", "main"), ["forest bar", "till", "truck"])


def test_reissue_is_urgent_unless_it_is_aborted():
    event = Event()
    reissue = Wristband(VENUE, 2).reissue(event.log(TILL), event.wristband, 5000)
    (update,) = event.updates()
    assert (update.type, update.card) == (UpdateType.REISSUE, event.wristband.card)
    assert update.entries == ((event.log(TILL).log_id, 2),)
    event.log(TILL).abort(reissue.tap_id, reissue.written)
    assert event.updates() == []


def test_fork_proof_is_one_update_however_many_devices_publish_it():
    event = Event()
    log = LogWriter(SPARE)
    rival = log.fork()
    proof = prove_fork(log.entries[0], log.append(Kind.SALE, b"a"), rival.append(Kind.SALE, b"b"), VENUE.root)
    event.log(TILL, Lane.CONTROL).append(Kind.FORK_PROOF, b"junk")
    assert event.updates() == []
    for device in (TILL, FOREST):
        event.log(device, Lane.CONTROL).append(Kind.FORK_PROOF, proof.body)
    assert event.types() == [UpdateType.FORK]


def test_zone_lacks_an_update_until_one_of_its_bars_is_confirmed():
    event = Event()
    event.spend_twice()
    assert event.lacking() == (("forêt", "main"), ["forest bar", "till", "truck"])
    event.confirm(TILL)
    event.log(TRUCK, Lane.TELEMETRY).append(Kind.CONFIRMATION, b"junk")
    assert event.lacking() == (("forêt",), ["forest bar", "truck"])
    event.confirm(FOREST)
    assert event.lacking() == ((), ["truck"])
    event.confirm(FOREST, TRUCK)
    assert event.lacking() == ((), [])


@pytest.mark.parametrize("type_", [UpdateType.BLOCK, UpdateType.REISSUE])
def test_bar_that_declines_a_wristband_by_its_standing_needs_no_taps(type_):
    def confirm(author, bar, standing):
        ids = [standing_id(event.wristband.card + standing.encode())]
        body = encode_confirmation({key_id(bar.certificate.log_key): ids})
        event.log(author, Lane.TELEMETRY).append(Kind.CONFIRMATION, body)

    event = Event()
    if type_ is UpdateType.BLOCK:
        event.spend_twice()
        event.updates()
        (fork,) = event.views.cards.account(event.wristband.card).conflicts
        standing = Standing(StandingState.HELD, record=fork.consumed[:2])
    else:
        standing = Standing(StandingState.REPLACED)
        Wristband(VENUE, 2).reissue(event.log(TILL), event.wristband, 5000)
    event.confirm(TILL)
    confirm(FOREST, FOREST, Standing(StandingState.HELD, record=b"an"))  # of an earlier double spend
    confirm(FOREST, TRUCK, standing)
    assert event.lacking(type_) == (("forêt",), ["forest bar", "truck"])
    confirm(FOREST, FOREST, standing)
    assert event.lacking(type_) == ((), ["truck"])


def test_revoked_device_needs_no_update_and_confirms_none():
    event = Event()
    for copy in (event.wristband.clone(), event.wristband):
        copy.sell(event.log(TILL), 100 + event.log(TILL).head_seq)
    event.confirm(TILL)
    event.confirm(TRUCK, TRUCK, FOREST)
    event.revoke(TRUCK)
    assert event.lacking() == (("forêt",), ["forest bar"])
    event.revoke(FOREST)
    assert event.lacking() == ((), [])


@pytest.mark.parametrize("night", [1, EVERY_NIGHT])
def test_zone_whose_bars_are_written_off_lacks_nothing(night):
    event = Event()
    event.spend_twice()
    for device in (FOREST, TRUCK):
        body = WriteOffBody(device.certificate.serial, night, "packed away").encode()
        event.log(OFFICE, Lane.CONTROL).append(Kind.WRITE_OFF, body)
    assert event.lacking() == (("main",), ["till"])


@pytest.mark.parametrize(("zones", "expected"), [(("main", "forêt"), ()), (("main", "forêt", "lake"), ("lake",))])
def test_bar_that_was_never_heard_may_be_in_a_zone_without_known_bars(zones, expected):
    event = Event(zones)
    event.spend_twice()
    event.confirm(TILL, TILL, FOREST, TRUCK)
    assert event.lacking() == ((), [])
    event.log(OFFICE, Lane.CONTROL).append(Kind.DEVICE, SPARE.certificate.der)
    assert event.lacking() == (expected, ["spare"])


def test_closed_zone_needs_the_update_again_in_the_second_night():
    event = Event()
    event.spend_twice()
    event.confirm(TILL)
    event.close(FOREST)
    event.close(TRUCK, is_final=False)
    assert event.lacking() == (("forêt",), ["truck"]), "a bar that was merely shut down may start again"
    event.close(TILL)
    event.close(TRUCK)
    assert event.lacking() == ((), [])
    event.log(TILL, Lane.CONTROL).append(Kind.NIGHT_MARK, NightMark(NightEvent.OPENED, 2).encode())
    assert event.lacking() == (("forêt",), ["forest bar", "truck"])


def test_night_report_asks_for_a_courier_only_while_a_whole_zone_lacks_an_update():
    event = Event()
    event.spend_twice()

    def section():
        event.updates()
        return backlogs_section(SimpleNamespace(views=event.views, certificate=TILL.certificate), {})

    (backlog,), (problem,) = section()
    assert (backlog.zone, backlog.bars) == ("forêt", ("forest bar", "truck"))
    assert problem.text.startswith("Zone forêt has not confirmed receiving 1 wristband block.")
    event.confirm(FOREST)
    (backlog,), problems = section()
    assert (backlog.bars, problems) == (("truck",), [])
