import pytest
import trio

from mesh.demo.festival.rehearsal import read_profile
from mesh.errors import LocalError
from mesh.office.list_import import import_prices
from tests.support.guest_page import create_office

PRICES = b"product,price,bars,deposit\nBeer,5,Garden,Cup\nBeer,4,,Cup\nTea,2,Stage,\nTea,3,Garden,\nCup,1,,\n"


def test_each_product_is_rehearsed_once_with_its_deposit(tmp_path):
    venue, _ = create_office(tmp_path / "event")
    samples = trio.run(read_profile, venue, None).prices.products
    assert [product.price_minor for product in samples] == [500, 600, 400, 200]
    import_prices(venue, PRICES, print, print)

    def offered(bar):
        prices = trio.run(read_profile, venue, bar).prices.at("Main Bar")
        assert [cup.name for cup in prices.deposits] == ["Cup"]
        return [(product.name, product.price_minor) for product in prices.products]

    assert offered(None) == [("Beer", 400), ("Tea", 200), ("Cup", 100)]
    assert offered("garden") == [("Beer", 500), ("Tea", 300), ("Cup", 100)]
    with pytest.raises(LocalError, match="names the bar 'Beach'"):
        offered("Beach")
