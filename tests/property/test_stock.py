"""Stock levels and oversold orders are independent of arrival order.

The oracle lists the buyer of every unit in order. Units beyond the delivered quantity are oversold.
"""

from collections import Counter
from typing import Final

import pytest

from gateway.settlement.accounting.stock import ShopOrderRequest, ShopOrderState
from gateway.settlement.accounting.venue_ledger import VenueLedger
from tests.support.choices import SCRIPTED
from tests.support.histories.stock import NAMES, Evening
from tests.support.register.stock import offered, sold_at_register
from tests.support.tiers import script_or_soak

RANDOM_SEEDS: Final = range(60)
SEEDS: Final = (*RANDOM_SEEDS, SCRIPTED)


def ask(evening: Evening, ledger: VenueLedger) -> None:
    """Place or cancel a shop order, then retry as if the response was lost."""
    rng, number = evening.rng, len(evening.orders)
    if evening.orders and rng.random() < 0.3:
        order = rng.choice(list(evening.orders))
        del evening.orders[order]
        assert ledger.give_back(order) == ledger.give_back(order)
        return
    place = rng.choice(("Bar A", "Bar B")), "Beer"
    shelf = next((one for one in ledger.reports.stock() if (one.bar, one.product) == place), None)
    if shelf is None:
        return  # The delivery has not arrived yet.
    wanted = ShopOrderRequest(f"order {rng.random()} {number}", *place, rng.randint(1, 2))
    answer = ledger.order(wanted)
    assert (answer.state == ShopOrderState.TAKEN) == (shelf.left >= wanted.quantity)
    assert ledger.order(wanted) == answer
    if answer.state == ShopOrderState.TAKEN:
        evening.orders[wanted.order] = wanted


@pytest.mark.proves("S3.9", "S3.10")
@pytest.mark.parametrize("seed", SEEDS)
def test_stock_is_that_of_single_things_taken_one_by_one_in_whatever_order_sales_arrive(new_ledger, seed):
    evening = Evening(seed)
    with new_ledger(evening.venue.root) as ledger:
        pieces = offered(evening.logs, entries_max=evening.rng.randint(1, 4))
        for piece in evening.rng.sample([*pieces, *pieces], 2 * len(pieces)):
            ledger.accept([piece])
            if evening.rng.random() < 0.2:
                ask(evening, ledger)
            assert all(shelf.left >= 0 for shelf in ledger.reports.stock())
        logs = evening.rng.sample(evening.logs, len(evening.logs))
        ledger.accept(offered(logs))
        assert not ledger.reports.bars_behind()
        found = {
            (shelf.bar, shelf.product): (shelf.left, Counter(dict(shelf.oversold))) for shelf in ledger.reports.stock()
        }
        expected = {}
        for (bar, product), delivered in evening.delivered.items():
            things = evening.things(bar, product)
            expected[bar, NAMES[product]] = max(0, delivered - len(things)), Counter(things[delivered:])
        assert found == expected
        before = ledger.reports.stock()
        ledger.book_anew()
        assert ledger.reports.stock() == before, (
            "what follows from entries is made anew, and the shop keeps what it took"
        )


@pytest.mark.parametrize("seeds", script_or_soak(RANDOM_SEEDS))
def test_the_evenings_have_in_them_what_makes_order_matter(seeds):
    evenings = [Evening(seed) for seed in seeds]
    assert any(evening.back.total() for evening in evenings)
    assert any(evening.rivals for evening in evenings)
    assert any(len(bar.logs) > 2 for evening in evenings for bar in evening.bars)
    assert any(len(evening.things("Bar A", 1)) > evening.delivered["Bar A", 1] for evening in evenings)


@pytest.mark.parametrize("seed", range(0, 60, 6))
def test_register_knows_the_same_of_its_own_bar_as_long_as_the_shop_took_nothing(new_ledger, seed):
    evening = Evening(seed)
    with new_ledger(evening.venue.root) as ledger:
        ledger.accept(offered(evening.logs))
        stock = ledger.reports.stock()
    known = {
        NAMES[product]: delivered - sold_at_register(evening.venue, evening.bars[0].logs, ("bar a", product))
        for (bar, product), delivered in evening.delivered.items()
        if bar == "Bar A"
    }
    assert known == {shelf.product: shelf.left - sum(shelf.lacked) for shelf in stock if shelf.bar == "Bar A"}
