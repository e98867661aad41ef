"""A till's production code for tickets, on a simulated device."""

from types import SimpleNamespace
from typing import TYPE_CHECKING, cast

import trio

from mesh.payments.service.tickets import acknowledge_ticket_lists
from reader.register.tickets import build_load
from reader.screen.ticket_scans import find_ticket
from reader.tap.commands import NewOrder
from tests.simulators.people.station import Station

if TYPE_CHECKING:
    from mesh.payments.running.device import Device


def scan(till: Station, code: str) -> NewOrder:
    """Return the order that loads a ticket's credit, or raise `RegisterError`."""
    return build_load(_as_device(till), find_ticket(till.views, [code]), till.process.name_of)


def acknowledge(till: Station) -> None:
    trio.run(acknowledge_ticket_lists, _as_device(till))


def _as_device(till: Station) -> Device:
    """The till is between taps, was never restored, and has its replica on disk."""
    device = SimpleNamespace(
        **vars(till),
        with_pen=till.with_pen,
        usage=lambda lane: till.node.quotas.usage(till.certificate, lane),
        is_revoked=till.certificate.serial in till.trust.revocations,
        history=SimpleNamespace(is_incomplete=False),
        replica=SimpleNamespace(durable=trio.lowlevel.checkpoint),
        precedence=SimpleNamespace(
            in_tap=False, yield_to_tap=trio.lowlevel.checkpoint, end_step=trio.lowlevel.checkpoint
        ),
    )
    return cast("Device", device)
