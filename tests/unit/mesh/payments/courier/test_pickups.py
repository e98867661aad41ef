"""Records of which phone carries unsettled money: complete, few, and kept across a restart."""

from mesh.core.tables import Tables
from mesh.courier.parcels import ChunkName
from mesh.limits import CARRIED_LOGS_MAX, CARRYING_PHONES_MAX
from mesh.payments.courier.pickups import PickupQueue
from mesh.payments.entries.courier_pickup import Pickup, encode_pickup
from mesh.payments.views.monitoring.couriers import PhoneInTransit, PickupsView
from tests.support.devices.saved_tables import save

PHONE = bytes(8)


def chunk(log, last_seq):
    return ChunkName(log.to_bytes(16), 0, last_seq, bytes(8))


def unsettled(log_id, seq):
    return False


def test_logs_beyond_the_limit_of_one_record_go_into_the_next():
    queue, names = PickupQueue(), [chunk(log, 5) for log in range(CARRIED_LOGS_MAX + 3)]
    queue.add(PHONE, names, is_downloading=False)
    first, second = queue.pop(0, unsettled), queue.pop(0, unsettled)
    assert [*first.logs, *second.logs] == [(name.log_id, 5) for name in names]
    assert queue.pop(1000, unsettled) is None


def test_phone_that_stays_at_a_busy_bar_for_an_hour_gets_few_records():
    queue, records = PickupQueue(), []
    for second in range(3600):
        queue.add(PHONE, [chunk(1, second), chunk(2, second)], is_downloading=True)
        if pickup := queue.pop(second, lambda log_id, seq: log_id == chunk(2, 0).log_id):
            records.append((second, pickup.logs))
    assert records[0] == (1, ((chunk(1, 0).log_id, 1),)), "settled logs are left out"
    assert 12 <= len(records) <= 17


def test_each_log_is_looked_up_once_however_many_pickups_name_it():
    view, logs, asked = PickupsView(), [bytes([number]) * 16 for number in range(3)], []
    for seq in range(1, 21):
        view.fold(encode_pickup(Pickup((seq % 2).to_bytes(8), tuple((log_id, seq) for log_id in logs))), 1000 * seq)

    def settled_seq(log_id):
        asked.append(log_id)
        return 17 if log_id == logs[0] else 20

    assert view.carrying(settled_seq) == [
        PhoneInTransit((0).to_bytes(8), 18_000, ((logs[0], 20),)),
        PhoneInTransit((1).to_bytes(8), 19_000, ((logs[0], 19),)),
    ]
    assert sorted(asked) == logs


def test_view_survives_a_restart_and_forgets_the_phone_seen_longest_ago():
    tables, log_id = Tables(), bytes(16)
    view = PickupsView(tables)
    for number in range(CARRYING_PHONES_MAX):
        view.fold(encode_pickup(Pickup(number.to_bytes(8), ((log_id, 3),))), 1000 + number)
    view = PickupsView(save(tables))
    view.fold(encode_pickup(Pickup(PHONE, ((log_id, 9),))), 5000)
    view.fold(encode_pickup(Pickup(b"newphone", ((log_id, 3),))), 6000)
    carrying = view.carrying(lambda log_id: -1)
    assert carrying[0] == PhoneInTransit(PHONE, 1000, ((log_id, 9),))
    assert len(carrying) == CARRYING_PHONES_MAX and (1).to_bytes(8) not in {load.phone for load in carrying}
    assert view.carrying(lambda log_id: 3) == [PhoneInTransit(PHONE, 5000, ((log_id, 9),))]
