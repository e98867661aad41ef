"""The card terminal and printer checks of `tapmesh doctor`. A fault is a note, because the register still sells."""

import socket
from contextlib import suppress

import click
import trio

from mesh.core.kinds import SELLING
from mesh.errors import LocalError
from mesh.limits import CARD_TERMINAL_DIAL_S_MAX
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity
from mesh.payments.service.program import EndpointType
from mesh.shell.net.network import Endpoint
from reader.cli_options import BY_HAND, NO_TERMINAL
from reader.register.printer import Printer


def check_equipment(examined: ExaminedDevice) -> list[Diagnosis]:
    """Contact the configured equipment. An invalid address is left to the program's own check."""
    settings = examined.settings
    if not examined.has_role(*SELLING) or isinstance(settings, LocalError):
        return []
    diagnoses = []
    with suppress(click.BadParameter):
        terminal = settings.text("card_terminal")
        if terminal and terminal not in {BY_HAND, NO_TERMINAL} and examined.may_use_network:
            diagnoses.append(_check_terminal(EndpointType()(terminal)))
    with suppress(LocalError):
        printer = settings.text("printer")
        if printer and (examined.may_use_network or printer.startswith("/")):
            diagnoses.append(_check_printer(printer))
    return diagnoses


def _check_terminal(address: Endpoint) -> Diagnosis:
    """Send nothing, because a guest may be paying."""
    facts = {"address": str(address)}
    try:
        socket.create_connection((address.host, address.port), CARD_TERMINAL_DIAL_S_MAX).close()
    except (OSError, ValueError) as error:  # ValueError: invalid host name.
        found = f"the card terminal at {address} cannot be reached, so card payments will fail: {error}"
        remedy = "check its power and network, or correct --card-terminal"
        return Diagnosis("terminal", Severity.REMARK, found, remedy, facts)
    return Diagnosis("terminal", Severity.GOOD, f"{address} accepts connections; no payment was tried", facts=facts)


def _check_printer(location: str) -> Diagnosis:
    facts = {"address": location}
    if fault := trio.run(Printer(location).check):
        return Diagnosis("printer", Severity.REMARK, f"{location} cannot print", fault, facts)
    return Diagnosis("printer", Severity.GOOD, f"{location} is connected, and reports no fault", facts=facts)
