"""The organiser's work with the ticket shop: importing its export, and refunding what the office marks as safe."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from mesh.office.tickets.books import Fate, TicketBooks, read_books
from mesh.office.tickets.importing import plan_import
from mesh.office.tickets.orders import ShopOrders
from mesh.office.tickets.shop_list import read_shop_list
from mesh.testing.venue_sim.wristband import CARD_ID_KEY
from tests.simulators.people.tickets.truth import Order
from tests.simulators.people.venue import Venue

HEADINGS: Final = "Order code,Position ID,Status,Product,Price,Ticket secret,Add-on to position ID"


class Shop:
    def __init__(self, venue: Venue, orders: Sequence[Order], story: list[str]) -> None:
        self._venue, self._orders, self._story, self._stored = venue, orders, story, ShopOrders()

    def import_list(self) -> None:
        office, rows = self._venue.office, [HEADINGS]
        for order in self._orders:
            order.export(self._venue.knowledge.add(office.name))
            rows.append(f"{order.name},1,paid,Pass,75.00,{order.code},")
            for number, (price, status) in enumerate(order.add_ons, 2):
                rows.append(f"{order.name},{number},{status},Credit,{price / 100:.2f},{order.code}-{number},1")
        if any(order.add_ons for order in self._orders):
            plan = plan_import(
                office.views, read_shop_list("\n".join(rows).encode(), CARD_ID_KEY), self._stored, ["Credit"]
            )
            self._stored = plan.orders
            for kind, body in plan.entries():
                office.publish(kind, body)
        self._story.append(f"Office imports {[(order.name, order.credit) for order in self._orders]}")

    def books(self) -> TicketBooks:
        return read_books(self._venue.office.as_holdings(), self._stored)

    def refund(self) -> None:
        """Refund the safe rows. Withdrawn credit stays listed, so it is limited to what the shop shows as overpaid."""
        items = self.books().items
        for order in (order for order in self._orders if order.exports):
            own = [item for item in items if item.place.order == order.name]
            safe = Counter({item.fate: item.amount_minor for item in own if not item.obstacle})
            kept = sum(item.amount_minor for item in own if item.fate is Fate.CANCELLED)
            overpaid = order.paid - order.refunded - order.exports[-1][1]
            if cents := safe[Fate.NEVER_LOADED] + max(0, min(safe[Fate.WITHDRAWN], overpaid - kept)):
                order.refunded += cents
                self._story.append(f"The shop refunds {cents} to {order.name}")
