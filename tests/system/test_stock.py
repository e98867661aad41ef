"""Stock from delivery to overselling, with real commands, the settlement service and an online shop."""

from http import HTTPStatus
from pathlib import Path

import pytest

from tests.support.processes.commands import SETTLEMENT, STOCK
from tests.support.processes.deployment import enrol
from tests.support.processes.programs import run_ok
from tests.support.settlement.online_shop import Event, Shop


@pytest.mark.full
def test_repeated_delivery_is_recorded_only_with_the_again_flag(tmp_path: Path) -> None:
    event = Event(tmp_path)
    assert "Recorded 2 lines for bar a." in event.deliver()
    assert "each gets the deliveries when it joins" in event.deliver("--again")
    enrol(event.office, "Bar A", "reader")
    assert "already recorded" in event.deliver()
    shown = run_ok(STOCK, "show", "--venue", event.office).split()
    assert shown == ["Bar", "Product", "Delivered", "Bar", "A", "Beer", "6", "Bar", "A", "Fries", "20"]


@pytest.mark.proves("S3.9", "S3.17")
@pytest.mark.full
def test_overselling_is_reported_with_the_online_order(tmp_path: Path) -> None:
    event = Event(tmp_path)
    event.deliver()
    event.enrol_all()
    with event.service() as service:
        shop, address = Shop(service.until("shop")), service.until("ready")["address"]
        event.forward(address, event.office / "manager")
        event.sell(1, beers=2)
        event.forward(address, tmp_path / "bar-a")
        event.sell(2, beers=1)
        taken = shop.take("web-7", 1)
        assert taken == (
            HTTPStatus.OK,
            {"order": "web-7", "taken": True, "bar": "Bar A", "product": "Beer", "number": 1, "left": 0},
        )
        refused = shop.take("web-8", 1)
        assert (refused[0], refused[1]["taken"], refused[1]["left"]) == (HTTPStatus.CONFLICT, False, 0)
        service.kill()
    with event.service() as service:
        shop, address = Shop(service.until("shop")), service.until("ready")["address"]
        event.forward(address, tmp_path / "bar-a")
        assert (shop.take("web-7", 1), shop.take("web-8", 1)) == (taken, refused), "the same answers as before"
        beer, _ = event.stock()
        assert (beer["left"], beer["oversold"], beer["oversold_by"]) == (0, 1, [{"order": "web-7", "number": 1}])
        assert shop.ask("DELETE", "web-7") == (HTTPStatus.OK, {"order": "web-7", "taken": False})
        assert shop.take("web-7", 1)[0] == HTTPStatus.GONE
    beer, fries = event.stock()
    assert (beer["sold"], beer["left"], beer["oversold"], fries["left"]) == (3, 0, 0, 10)
    files = [tmp_path / "stock-left.csv", tmp_path / "sales.csv"]
    run_ok(SETTLEMENT, "stock", "--dir", tmp_path / "settlement", "--csv", files[0], "--sales", files[1])
    assert files[0].read_text("utf-8-sig").splitlines()[1] == "Bar A,Beer,3,3,0,0,0,,waiting for Bar A"
    assert files[1].read_text("utf-8-sig").splitlines()[1:] == [
        "Bar A,Beer,1,,2,0,waiting for Bar A",
        "Bar A,Beer,2,,1,0,waiting for Bar A",
    ]
