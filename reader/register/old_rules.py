"""Closing the register of an event whose accounting rules are too old to sell under (docs/spec/earlier-rules.md).

Only new orders are refused. The register still syncs, because the office switches the rules only once it has heard
from every device. Staff can finish what was begun before the upgrade, count the drawer and close the night.
"""

import shlex
from collections.abc import Callable
from typing import Final

import trio

from mesh.messages import _
from mesh.office.location import is_stall_directory
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.running.device import Device
from reader.register.reply import RegisterReply, notice_reply

POLL_S: Final = 1.0


def rules_obstacle(device: Device) -> str | None:
    """Return what staff must do if the event's rules are too old, otherwise None."""
    config = device.venue.document()
    if config is None or rules_of(config.rules).may_sell:
        return None
    directory = device.identity.directory
    if is_stall_directory(directory):
        text = _("This stall's accounting rules are too old to sell. No sale is lost. To switch them, run: {command}")
        return text.format(command=f"tapmesh venue edit --newest-rules --venue {shlex.quote(str(directory.resolve()))}")
    return _(
        "Call the office: this event's accounting rules are too old to sell. It must choose 'Upgrade the rules' under "
        "Settings. Leave this register on: it opens when the change arrives, and no sale is lost."
    )


async def follow_rules(device: Device, show: Callable[[RegisterReply], None]) -> None:
    """Tell staff that the rules have closed the register, and when they open it again. Run as a background task."""
    shown = None
    while True:
        if (obstacle := rules_obstacle(device)) != shown:
            shown = obstacle
            if obstacle:
                show(notice_reply("rules_outdated", _("CLOSED"), obstacle, reason=obstacle))
            else:
                text = _("The accounting rules were switched. You can sell.")
                show(notice_reply("rules_switched", _("NOTICE"), text))
        await trio.sleep(POLL_S)
