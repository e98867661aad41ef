"""The office's pages. Each module registers its handlers in its `routes`."""

from typing import Final

from gateway.office.handlers import Routes
from gateway.office.pages import (
    adjustments,
    backends,
    backup,
    blocks,
    cases,
    claims,
    closing,
    devices,
    exports,
    lists,
    manager_pin,
    open_items,
    overview,
    payouts,
    refunds,
    rehearsal,
    reservations,
    sales,
    settings,
    setup,
    stock,
    summary,
    team,
    this_computer,
    tickets,
    traders,
    vouchers,
)

MODULES: Final = (
    setup,
    overview,
    backends,
    backup,
    sales,
    cases,
    blocks,
    refunds,
    lists,
    manager_pin,
    stock,
    vouchers,
    tickets,
    devices,
    this_computer,
    settings,
    team,
    closing,
    open_items,
    adjustments,
    reservations,
    claims,
    payouts,
    rehearsal,
    summary,
    traders,
    exports,
)

ROUTES: Final = Routes()
for _module in MODULES:
    ROUTES.include(_module.routes)
