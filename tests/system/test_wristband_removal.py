"""`until_gone`, with which the system tests wait for a reader to detect that a wristband was removed."""

from tests.support.hardware.wristbands import ORDERS, until_gone
from tests.support.processes.deployment import Reader, create_office, enrol
from tests.support.processes.programs import eventually


def test_earlier_cancellation_leaves_no_command_in_flight(tmp_path, stack):
    reader = Reader(enrol(create_office(tmp_path / "event"), "Bar A", "reader", "till"), stack).start()
    reader.request("sale 5", "amber")
    reader.type("cancel")
    eventually(lambda: any('"cancelled"' in line for line in reader._lines.queue.copy()))

    until_gone(reader)

    assert reader.request("sale 6", "amber")["notice"] == "armed"
    assert [line.get("notice") for line in reader.seen].count("nothing_to_cancel") == ORDERS
