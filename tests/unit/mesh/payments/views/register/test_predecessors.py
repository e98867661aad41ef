"""The totals that a register carries over from earlier registers with its name."""

from copy import replace
from types import SimpleNamespace

from mesh.core.chain import parse_genesis
from mesh.core.kinds import Kind, Role
from mesh.payments.views.register.predecessors import PerpetualTotals, carried_totals, latest_totals, predecessor_logs
from tests.support.factory import LogWriter, Venue
from tests.support.register.money_log import RegisterLog, cash, line

VENUE = Venue()


def stored_log(name, series, time_ms, role=Role.READER):
    log = LogWriter(VENUE.device(name, role))
    genesis = parse_genesis(log.entries[0], VENUE.root)
    certificate = replace(genesis.certificate, receipt_series=series)
    return SimpleNamespace(log_id=log.log_id, genesis=replace(genesis, certificate=certificate, time_ms=time_ms))


def test_predecessors_are_ordered_by_series_and_then_by_time():
    first, second, third = stored_log("Bar A", 1, 50), stored_log("BAR A", 1, 60), stored_log("Bar A", 2, 10)
    logs = [third, second, first, stored_log("Bar B", 1, 0), stored_log("Bar A", 1, 0, Role.COURIER)]
    found = [predecessor_logs(log.genesis.certificate, logs) for log in (first, second, third)]
    assert found == [[], [[first]], [[second], [first]]]


def test_replacement_without_stored_predecessors_carries_zero():
    assert carried_totals(stored_log("Bar A", 1, 0).genesis.certificate, []) is None
    assert carried_totals(stored_log("Bar A", 2, 0).genesis.certificate, []) == PerpetualTotals(0, 0)


def test_latest_totals_add_valid_later_sales_once_to_the_last_close():
    bar = RegisterLog(VENUE)
    bar.sell([line(1200)], cash(1200))
    bar.count(1200)
    refund = bar.sell([line(-200)], cash(-200))
    bar.log.append(Kind.SALE, refund.encode())
    bar.sell([line(999)], cash(1))
    bar.log.append(Kind.TILL, b"malformed")
    geneses = {bar.log.log_id: parse_genesis(bar.log.entries[0], VENUE.root)}
    for entries in (bar.entries, bar.entries[1:]):
        assert latest_totals(reversed(entries), geneses, VENUE.root) == PerpetualTotals(1000, 1400)
