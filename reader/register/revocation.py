"""Closing the register of a revoked device, whose new entries would be untrusted (docs/spec/revocation.md).

No order or payment begins. What has already moved money is recorded: a written wristband, a charged bank card, and the
rest of a started refund.
"""

from typing import Final

import trio

from mesh.messages import _
from mesh.payments.running.device import Device
from reader.payments.handler import Pay
from reader.tap.commands import Command, NewOrder, RefundOrder, VoidLastSale
from reader.tap.events import InvalidCommand
from reader.tap.state import TapState

REVOKED: Final = _(
    "This device was revoked. Take it to the office: 'tapmesh device load DIRECTORY' imports its saved sales there."
)


def starts_payment(command: Command, state: TapState) -> bool:
    if isinstance(command, Pay):
        return state.partial is None or state.partial.order.due_minor >= 0
    return isinstance(command, NewOrder | RefundOrder | VoidLastSale)


async def disarm_when_revoked(device: Device, checkout: trio.MemorySendChannel[Command]) -> None:
    """End the order that is waiting for payment when the revocation arrives, and tell staff why."""
    was_revoked = device.is_revoked
    with device.subscribe() as notices:
        while not device.is_revoked:
            await notices.receive()
    if not was_revoked:
        await checkout.send(InvalidCommand(REVOKED))
