"""Cups: guests pay a deposit and return anybody's cups, and dishonest people sign returns for none."""

from __future__ import annotations

from typing import Final

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.catalogue import Catalogue, Product
from reader.orders.pricing import PricedOrder
from reader.tap.commands import NewOrder
from reader.tap.events import Green
from tests.simulators.people.money import checks
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.guests import forge_order, place_order
from tests.simulators.people.money.steps import Step
from tests.simulators.people.truth import euros

_BEER: Final = Product(1, "Beer", "", 4_50, None, deposit=2)
_CUP: Final = Product(2, "Cup", "", 2_00, None)
_INVENTED_CUPS: Final = 200
_INVENTED_ORDERS: Final = 4


def _cups(festival: Festival, *, beers: int = 0, returned: int = 0) -> NewOrder:
    """Each beer comes in a cup. No such order comes to zero."""
    if festival.office.views.catalogue.current() is None:
        festival.venue.publish(Kind.CATALOGUE, Catalogue((_BEER, _CUP)).encode())
    lines = (((product, count),) * bool(count) for product, count in ((_BEER, beers), (_CUP, beers), (_CUP, returned)))
    products = PricedOrder(b"", *lines)
    return NewOrder(Operation.SALE, products.total_minor, products=products)


@action
def buy_cups(festival: Festival, step: Step) -> None:
    place_order(festival, festival.reader(step), step, _cups(festival, beers=1 + step.choice % 3))


@action
def return_cups(festival: Festival, step: Step) -> None:
    """Return one to six cups, and sometimes take a beer."""
    order = _cups(festival, beers=int(step.choice % 3 == 2), returned=1 + step.choice // 6)
    place_order(festival, festival.reader(step), step, order)


@action
def invent_returns(festival: Festival, step: Step) -> None:
    """A cashier credits a friend for cups that do not exist, until the bar refuses. No book can tell them apart."""
    if not (bar := festival.reader(step)).is_till:
        screens = [
            place_order(festival, bar, step, _cups(festival, returned=_INVENTED_CUPS)) for _ in range(_INVENTED_ORDERS)
        ]
        cents = sum(screen.intent.amount_minor for screen in screens if isinstance(screen, Green))
        bound = checks.printed_report(festival.venue.layout, 1)["stolen"]["returns_minor"]
        message = f"{bar.name} has credited {euros(cents)} in one night, and the exposure is {euros(bound)}"
        festival.require(cents <= bound, Assertion.LOSS_BOUNDED, message)


@action
def forge_return(festival: Festival, step: Step) -> None:
    forge_order(festival, step, lambda _: _cups(festival, returned=step.amount // _CUP.price_minor))
