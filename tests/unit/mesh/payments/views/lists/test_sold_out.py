"""Which SOLD_OUT entry decides."""

from itertools import permutations

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.sold_out import SoldOutSwitch
from mesh.payments.views.device_views import DeviceViews
from tests.support.factory import LogWriter, Venue
from tests.support.replication.batches import genesis_of
from tests.support.replication.network import runs_of

NOW_MS = 1_800_000_000_000
VENUE = Venue()
OFFICE, DEPUTY = (VENUE.device(name, Role.MANAGER) for name in ("office", "deputy"))


def switched(device, *switches):
    log = LogWriter(device, Lane.CONTROL)
    for switch in switches:
        log.append(Kind.SOLD_OUT, SoldOutSwitch(*switch).encode())
    return log


def views_of(*logs):
    views = DeviceViews(VENUE.root)
    for log in logs:
        for batch in runs_of(log, length=1):
            views.fold(batch, genesis_of(log), None)
            views.sold_out.products()
    return views


def test_highest_number_of_a_manager_wins_and_then_sold_out():
    office = switched(OFFICE, (1, 1, True), (1, 2, False), (2, 1, False), (3, 1, True))
    deputy = switched(DEPUTY, (1, 1, True), (2, 1, True))
    deputy.append(Kind.SOLD_OUT, b"malformed")
    bar = switched(VENUE.device("bar", Role.READER), (3, 9, False))
    for logs in permutations([office, deputy, bar]):
        assert views_of(*logs).sold_out.products() == {2, 3}


def test_revocation_restores_the_switch_before_the_cutoff_but_not_its_confirmations():
    genuine = switched(DEPUTY, (1, 1, True))
    stolen = switched(DEPUTY, (1, 1, True), (1, 2**32 - 1, False), (2, 1, True))
    views = views_of(stolen)
    assert views.sold_out.products() == {2}
    views.revoke(parse_revocation(VENUE.revocation(DEPUTY, (stolen, 1)), VENUE.root))
    assert views.sold_out.products() == {1}
    assert views.sold_out.draft(1, is_sold_out=False, now_ms=0).number == 2
    (before,), (after,) = views_of(genuine).list_updates.current(), views.list_updates.current()
    assert before.entries == after.entries and before.id != after.id


def test_later_switch_wins_although_its_office_did_not_know_the_earlier_ones():
    """A restore has hidden them, or a cutoff that is moved afterwards."""
    hidden = LogWriter(OFFICE, Lane.CONTROL)
    for is_sold_out in (True, False, True, False):
        hidden.append(
            Kind.SOLD_OUT, views_of(hidden).sold_out.draft(1, is_sold_out=is_sold_out, now_ms=NOW_MS).encode()
        )
    later = LogWriter(DEPUTY, Lane.CONTROL)
    later.append(Kind.SOLD_OUT, views_of().sold_out.draft(1, is_sold_out=True, now_ms=NOW_MS + 60_000).encode())
    assert not views_of(hidden).sold_out.products()
    assert views_of(hidden, later).sold_out.products() == {1}
