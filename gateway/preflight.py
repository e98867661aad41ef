"""The start-up checks of `tapmesh gateway run`, for `doctor`."""

from dataclasses import fields
from typing import Final

from gateway import cli
from gateway.forwarding.plan import plan_gateway
from gateway.upstreams.addresses import parse_upstreams
from mesh.core.kinds import Role
from mesh.payments.service.preflight import Parameters, Port, Preflight, check_device_program
from mesh.payments.service.program import ProgramOptions
from mesh.shell.identity.keys import read_device_certificates
from mesh.values import replace


def _check(parameters: Parameters) -> list[Port]:
    ports = check_device_program(parameters, role=Role.GATEWAY)
    names = parameters.keys() & {option.name for option in fields(ProgramOptions)}
    options = ProgramOptions(**{name: parameters[name] for name in names})
    plan = plan_gateway(options, read_device_certificates(options.directory)[1].roles, parameters["ledger_listen"])
    if plan.ledger is None:
        return ports
    from gateway.settlement.preflight import check_shop  # noqa: PLC0415  (other gateways need no ledger code)

    # The ledger avoids a default port that is taken, but the shop opens its port later.
    is_flexible = plan.has_default_port and plan.ledger.port != parameters["shop_port"]
    address = replace(plan.ledger, port=0) if is_flexible else plan.ledger
    return [*ports, Port("ledger_listen", address, waits_for_address=False), *check_shop(parameters)]


PREFLIGHT: Final = Preflight(cli.run, _check, {"upstreams": lambda urls, directory: parse_upstreams(urls)})
