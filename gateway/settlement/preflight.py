"""The start-up checks of `tapmesh settlement run`, for `doctor`. :mod:`gateway.settlement.doctor` opens the ledger."""

import os
from typing import Final

from gateway.settlement import cli
from gateway.settlement.api.server import require_settlement
from gateway.settlement.api.shop import LOOPBACK, SECRET_FILE, read_shop_secrets
from gateway.settlement.opening import parse_database_address
from mesh.payments.service.preflight import Parameters, Port, Preflight, optional_port
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint


def check_shop(parameters: Parameters) -> list[Port]:
    if parameters["shop_port"] is None:
        return []
    if os.path.lexists(parameters["directory"] / SECRET_FILE):
        read_shop_secrets(parameters["directory"])
    return [Port("shop", Endpoint(LOOPBACK, parameters["shop_port"]))]


def _check(parameters: Parameters) -> list[Port]:
    require_settlement(load_identity(parameters["directory"]))
    listen = Port("listen", parameters["listen"], waits_for_address=False)
    return [listen, *check_shop(parameters), *optional_port("metrics", parameters["metrics"])]


PREFLIGHT: Final = Preflight(cli.run, _check, {"ledger": lambda address, directory: parse_database_address(address)})
