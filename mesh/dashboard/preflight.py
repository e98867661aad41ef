"""The start-up checks of `tapmesh dashboard`, for `doctor`."""

from typing import Final

from mesh.dashboard.cli import dashboard
from mesh.dashboard.server import CERTIFICATE_FILE, TOKEN_FILE, TOKEN_MEANING
from mesh.payments.service.preflight import Parameters, Port, Preflight, optional_port
from mesh.web.access import check_token
from mesh.web.tls import check_certificate


def _check(parameters: Parameters) -> list[Port]:
    check_token(parameters["directory"] / TOKEN_FILE, TOKEN_MEANING)
    check_certificate(parameters["directory"] / CERTIFICATE_FILE)
    return [Port("--listen", parameters["address"]), *optional_port("--metrics", parameters["metrics"])]


PREFLIGHT: Final = Preflight(dashboard, _check)
