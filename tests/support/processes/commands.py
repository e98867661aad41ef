"""Entry points of the commands under test, as `tests.support.processes.programs` takes them."""

from __future__ import annotations

from typing import Final

TAPMESH = "mesh.cli:main"
CARD_TERMINAL = "reader.simulated_terminal:simulated_terminal"
CATALOGUE = "gateway.office.commands.catalogue:catalogue"
COURIER = "mesh.commands.courier:courier"
DEVICE = "mesh.commands.device:device"
DOCTOR = "mesh.commands.doctor:doctor"
GATEWAY = "gateway.cli:gateway"
GUEST_PAGE = "gateway.guest_page.cli:guest_page"
JOIN = "mesh.commands.join:join"
LOG = "mesh.commands.log:log"
NODE = "mesh.commands.node:node"
READER = "reader.cli:reader"
SETTLEMENT = "gateway.settlement.cli:settlement"
STAFF = "gateway.office.commands.staff:staff"
STATUS = "mesh.commands.status:status"
STOCK = "gateway.office.commands.stock:stock"
VENUE = "gateway.office.commands.venue:venue"
WRISTBAND = "reader.cli_wristband:wristband"
STALL: Final = "reader.cli_stall:stall"
