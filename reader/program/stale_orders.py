"""Orders that were written to the reader's named FIFO before the reader was ready.

systemd keeps the FIFO open while the reader is down, so orders wait in it. Their guests may have left, and the next
wristband would pay. They are discarded, and staff are told.
"""

from collections.abc import Callable, Sequence
from typing import Final

import trio

from mesh.core.text import printable
from mesh.messages import _
from mesh.payments.service.status_text import truncate
from mesh.shell.system.alerts import Alert, Alerts
from reader.secret_input import without_secrets, without_tickets

_WARNING_S: Final = 3600.0
_ORDERS_SHOWN: Final = 5
_ORDER_CHARS: Final = 40


def report_stale_orders(orders: Sequence[str], show: Callable[[str], None], alerts: Alerts) -> None:
    """Tell staff which `orders` were discarded: now through `show`, and for an hour in `tapmesh status`."""
    if not orders:
        return
    listed = "; ".join(
        truncate(printable(without_tickets(without_secrets(order))), _ORDER_CHARS) for order in orders[:_ORDERS_SHOWN]
    )
    if len(orders) > _ORDERS_SHOWN:
        listed += f" (+{len(orders) - _ORDERS_SHOWN})"
    notice = _(
        "orders from before this reader started were discarded: {orders}. Nothing was charged. If the guest is still "
        "here, enter the order again"
    ).format(orders=listed)
    show(notice)
    until = trio.current_time() + _WARNING_S
    alerts.add_source(lambda: [Alert("orders", notice)] if trio.current_time() < until else [])
