"""The start-up checks of `tapmesh fiscal run`, for `doctor`. The fiscal API is not contacted."""

from pathlib import Path
from typing import Final

from gateway.fiscal import cli, service
from gateway.fiscal.outbox import DIRECTORY, FILE, open_outbox_read_only
from gateway.fiscal.setup import key_path
from gateway.settlement.opening import locate_ledger
from mesh.payments.service.preflight import Parameters, Port, Preflight, optional_port
from mesh.shell.identity.keys import read_device_certificates


def _check(parameters: Parameters) -> list[Port]:
    directory = parameters["directory"]
    root, _ = read_device_certificates(directory)
    with open_outbox_read_only(directory) as outbox:
        service.load_client_factory(outbox, directory)
        for system in outbox.active_systems():
            service.load_register_config(outbox, system, root)
    locate_ledger(directory, root)
    return optional_port("fiscal_metrics", parameters["fiscal_metrics"])


def _is_set_up(directory: Path) -> bool:
    """An agent that was started by mistake leaves an empty outbox."""
    if not (directory / DIRECTORY / FILE).exists():
        return key_path(directory).exists()
    with open_outbox_read_only(directory) as outbox:
        return outbox.fact(service.API) is not None


PREFLIGHT: Final = Preflight(cli.run, _check, is_set_up=_is_set_up)
