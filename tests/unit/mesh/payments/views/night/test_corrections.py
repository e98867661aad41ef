"""What the night report makes of a till's corrections, and of a sale that a reader has lost."""

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.entries.sighting import encode_sighting
from tests.support.factory import LogWriter
from tests.support.histories.adjustments import adjust
from tests.support.histories.tickets import VENUE, TicketScene
from tests.support.night.closing import ClosingNight, tapmesh
from tests.support.register.money_log import RegisterLog, cash, line
from tests.support.rules import RULES_GUEST_ACCOUNTS


@pytest.mark.parametrize(("rules", "differences"), [(RULES_ADJUSTMENTS, [-45000, 0]), (RULES_GUEST_ACCOUNTS, [0, 0])])
def test_a_correction_goes_to_the_shift_that_it_explains(rules, differences):
    scene, register = TicketScene(rules), RegisterLog(VENUE)
    scene.logs.append(register.log)
    register.sell([line(50000)], cash(50000))
    register.count(5000)
    register.sell([line(300)], cash(300))
    register.count(5300)
    serial = register.log.device.certificate.serial
    adjust(scene.office, Reason.CORRECTION, serial=serial, top_ups_minor=-45000)
    assert [one.difference_minor for one in scene.holdings().money().drawers if one.z] == differences


def test_a_sale_that_its_own_reader_lost_and_then_saw_keeps_the_night_open(tmp_path):
    night = ClosingNight(tmp_path)
    lost = night.band.sell(LogWriter(night.bar.device, number=99), 700)
    night.close(night.till, night.bar)
    assert "COMPLETE" in tapmesh("night", "--dir", night.upload())
    night.open(night.bar.device, Lane.CONTROL).append(Kind.SIGHTING, encode_sighting(lost.written))
    assert "EUR 7.00" in tapmesh("night", "--dir", night.upload(), code=6)
