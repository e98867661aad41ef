"""The warning about lists that were published without knowledge of each other."""

from mesh.core.kinds import Kind
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.staff import Cashier, StaffList, decode_staff
from mesh.payments.views.night.assemble import night_report
from tests.support.night.event import Event
from tests.support.night.logs import HeldLogs


def conflicts(event):
    holdings = HeldLogs(event.venue, event.logs)
    holdings.last_ms = {log.log_id: log.time_ms for log in event.logs}
    problems = night_report(holdings, event.clock_ms).problems
    return [problem.subject for problem in problems if problem.code == "list_conflict"]


def test_concurrent_lists_are_reported_until_one_replaces_them():
    event = Event()
    prices = [Catalogue((Product(1, "Beer", "", minor, 1900),)).encode() for minor in (500, 600)]
    staff = [StaffList(bytes(16), (Cashier(1, name, bytes(16)),)).encode() for name in ("Anna", "Ben")]
    event.office.append(Kind.CATALOGUE, prices[0]), event.office.append(Kind.STAFF, staff[0])
    assert conflicts(event) == []
    event.office.append(Kind.CATALOGUE, prices[1]), event.office.append(Kind.STAFF, staff[1])
    assert conflicts(event) == ["price list", "staff list"]
    event.office.append(Kind.STAFF, StaffList(bytes(16), (), tuple(decode_staff(one).digest for one in staff)).encode())
    assert conflicts(event) == ["price list"]
    replaced = tuple(decode_catalogue(one).digest for one in prices)
    event.office.append(Kind.CATALOGUE, Catalogue((Product(1, "Beer", "", 600, 1900),), replaced).encode())
    assert conflicts(event) == []
