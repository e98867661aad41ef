"""A viewer's Overview has the night's figures, but nothing that identifies a wristband."""

from mesh.core.kinds import Kind, Operation
from mesh.office.manager import append_entries, as_manager
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Wristband
from tests.support.office import running_office
from tests.support.team_event import TeamEvent
from tests.support.wording import Figure


def test_clone_block_and_interrupted_top_up_reveal_no_wristband(tmp_path):
    with TeamEvent(tmp_path) as event:
        card, log = Wristband(event.venue, 5).card, LogWriter(event.till.device, number=99)
        torn = UnfinishedTap(bytes(16), Operation.TOP_UP, 1500, card)
        log.append(Kind.KEPT_TOP_UP, KeptTopUp(torn, PaymentMethod.CASH).encode())
        store_logs(event.office / "manager", log)
        block = WristbandBlock(event.band.card, blocked_ms=1)
        as_manager(event.office, lambda office: append_entries(office, [(Kind.WRISTBAND_BLOCK, block.encode())]))
        with running_office(event.office, shared=True) as laptop, laptop.paired("Anna", "viewer") as viewer:
            full, page = laptop.wait_for("/overview", "Sales by"), viewer.get("/overview")
            assert viewer.get("/").url.path == "/sales"
            cards = {payment.card for payment in laptop.office.loader.latest.payments if payment.card}
    troubled = event.cloned_number, event.number, wristband_number(card)
    assert [number for number in troubled if number not in full.html] == []
    hidden = [*troubled, *(name for one in cards for name in (wristband_number(one), one.hex()))]
    assert [name for name in hidden if name in page.html] == []
    assert all(part in page.text for part in (Figure.SALES, "Sales by", "Zones", "Latest payments"))
    assert "Needs action" not in page.text and "Details" not in page.text and "/wristbands" not in page.html
