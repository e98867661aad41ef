"""Cups: guests pay a deposit and return anybody's cups, and dishonest people sign returns for none."""

from typing import Final

from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.register.voucher_number import make_voucher_number
from reader.orders.pricing import PricedOrder
from reader.payments.handler import Pay
from reader.register.drawer import RegisterError
from reader.screen.order_approval import check_return_cap
from reader.tap.commands import NewOrder
from reader.tap.events import Arm, Cancel, Green, OrderSettled
from tests.simulators.people.money import checks
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.guests import forge_order, place_order
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.truth import Flow, euros
from tests.simulators.people.venue import CUP_DEPOSIT, MAC_KEY

_BEER: Final = Product(1, "Beer", "", 4_50, None, deposit=2)
_FRIES: Final = Product(3, "Fries", "", 2_00, None)
_CUP: Final = Product(2, "Cup", "", CUP_DEPOSIT, None)
_INVENTED_CUPS: Final = 200
_INVENTED_ORDERS: Final = 9
_METHODS: Final = {2_00: PaymentMethod.CASH, 5_00: PaymentMethod.CARD, 30_00: PaymentMethod.VOUCHER}
"""By a step's amount, which a return has no other use for. Any other stands for a wristband."""


def _cups(festival: Festival, *, beers: int = 0, returned: int = 0, fries: int = 0) -> NewOrder:
    """Each beer comes in a cup. Fries cost as much as a cup, and are not ordered with beer."""
    if festival.office.views.catalogue.current() is None:
        festival.venue.publish(Kind.CATALOGUE, Catalogue((_BEER, _CUP, _FRIES)).encode())
    goods = (_FRIES, fries) if fries else (_BEER, beers)
    lines = (((product, count),) * bool(count) for product, count in (goods, (_CUP, beers), (_CUP, returned)))
    products = PricedOrder(b"", *lines)
    return NewOrder(Operation.SALE, products.total_minor, products=products)


@action
def buy_cups(festival: Festival, step: Step) -> None:
    place_order(festival, festival.reader(step), step, _cups(festival, beers=1 + step.choice % 3))


def _take_back(festival: Festival, step: Step, cups: int, beers: int = 0) -> bool:
    """Return True if the register took the cups. Those who use no wristband may take fries for them."""
    station = festival.reader(step)
    method = _METHODS.get(step.amount)
    if method is None:
        order = _cups(festival, beers=beers, returned=cups)
    else:
        fries = cups + 1 if method is PaymentMethod.VOUCHER else pick((0, cups, cups + 1), step.choice)
        order = _cups(festival, returned=cups, fries=fries)
    try:
        check_return_cap(order, b"", station.as_device(), station.checkout.machine)
    except RegisterError as error:
        festival.story.append(f"{station.name}: {error}")
        return False
    if method is None:
        return isinstance(place_order(festival, station, step, order), Green)
    return _pay_without_wristband(festival, step, order, method, cups)


def _pay_without_wristband(festival: Festival, step: Step, order: NewOrder, method: PaymentMethod, cups: int) -> bool:
    station = festival.reader(step)
    counters = festival.counters
    cents = order.amount_minor
    screens = counters.enter(station, Arm(order.to_basket(counters.nonce(), 0)))
    if method is PaymentMethod.VOUCHER:
        voucher = make_voucher_number(MAC_KEY, cents, festival.rng.getrandbits(32))
        screens += counters.enter(station, Pay(method, reference=voucher))
    elif cents:
        screens += counters.enter(station, Pay(method))
    is_paid = any(isinstance(screen, OrderSettled) for screen in screens)
    if is_paid:
        by_voucher = cents if method is PaymentMethod.VOUCHER else 0
        deal = festival.truth.add(festival.truth.passers_by, Flow.GOODS, station.name, -by_voucher)
        deal.cash = cents if method is PaymentMethod.CASH else 0
        deal.card = cents if method is PaymentMethod.CARD else 0
        deal.deposit = cups * _CUP.price_minor
    else:
        counters.enter(station, Cancel())
    outcome = "paid" if is_paid else "refused"
    festival.story.append(f"{station.name}: {cups} cups back, {euros(cents)} by {method.name.lower()}, {outcome}")
    counters.attend()
    return is_paid


@action
def return_cups(festival: Festival, step: Step) -> None:
    """Return one to six cups, and sometimes take a beer."""
    _take_back(festival, step, 1 + step.choice // 6, beers=int(step.choice % 3 == 2))


@action
def invent_returns(festival: Festival, step: Step) -> None:
    """A cashier takes back cups that do not exist, until the register refuses."""
    orders = sum(_take_back(festival, step, _INVENTED_CUPS) for _ in range(_INVENTED_ORDERS))
    cents = orders * _INVENTED_CUPS * _CUP.price_minor
    bound = checks.printed_report(festival.venue.layout, 1)["stolen"]["returns_minor"]
    message = f"{festival.reader(step).name} has returned {euros(cents)}, and the exposure is {euros(bound)}"
    festival.require(cents <= bound, Assertion.LOSS_BOUNDED, message)


def accept_extra_returns(festival: Festival) -> None:
    """The manager accepts the amount that Summary objects to. If every receipt has arrived, that is the true excess."""
    stated = read_journal(festival.office).unsold_returns_minor
    deals = [deal for deal in festival.truth.deals() if deal.deposit or deal.flow is Flow.FORGERY]
    office = festival.venue.office.name
    if all(deal.flow is Flow.GOODS and festival.truth.is_trusted(deal, office) for deal in deals):
        excess = max(0, sum(deal.deposit for deal in deals))
        message = f"{euros(excess)} more was returned than charged for cups, and Summary objects to {euros(stated)}"
        festival.require(stated == excess, Assertion.JOURNAL_TRUE, message)
    if stated:
        festival.story.append(f"Office accepts extra returns of {euros(stated)}")
        festival.venue.configure(ConfigEdit(extra_returns_minor=stated))


@action
def forge_return(festival: Festival, step: Step) -> None:
    forge_order(festival, step, lambda _: _cups(festival, returned=step.amount // _CUP.price_minor))
