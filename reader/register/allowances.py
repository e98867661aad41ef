"""When a till may give crew allowances (spec/allowances.md, "Notices").

A wristband's record does not tell an allowance from a top-up. So every till must know that the event has allowances
before the first is given: otherwise one that is cut off would pay it out.
"""

from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane, Role
from mesh.messages import _
from mesh.payments.entries.allowance_notice import NOTICE_BODY
from mesh.payments.running.device import Device
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.ticket_tills import lost_tills, tills_in_service
from reader.register.bar import own_trader
from reader.register.drawer import RegisterError

POLL_S: Final = 0.5
ANSWER_TIMEOUT_S: Final = 3.0


async def prepare_allowance(device: Device) -> None:
    """Notify the other tills, and wait briefly for their answers. Raise `RegisterError` if none may be given."""
    if own_trader(device):
        raise RegisterError(_("use one of the organiser's tills: a trader's till gives no allowances"))
    # A notice restricts every payout for good, so publish none that is known to stay unanswered.
    if outdated := device.views.rules.behind(uninformed_tills(device.views), device.views.money_rules()):
        raise _waiting_for(outdated)
    await _publish_notice(device)
    deadline = trio.current_time() + ANSWER_TIMEOUT_S
    while tills := uninformed_tills(device.views):
        if trio.current_time() >= deadline:
            raise _waiting_for(tills)
        await trio.sleep(POLL_S)


def _waiting_for(tills: list[DeviceCertificate]) -> RegisterError:
    text = _("first connect these tills, and update any that are older: {tills}. They would pay allowances out")
    return RegisterError(text.format(tills=", ".join(till.name for till in tills)))


def uninformed_tills(views: DeviceViews) -> list[DeviceCertificate]:
    """Return the tills that have not answered. One that lacks rules 7 never does."""
    with views.changing:
        silent = [till for till in tills_in_service(views) if till.serial not in views.allowance_tills]
        lost = lost_tills(views) if silent else []
        return [till for till in silent if till not in lost]


async def answer_notices(device: Device) -> None:
    """Run this as a background task. It ends once this till has answered."""
    while Role.TILL in device.certificate.roles:
        if device.views.has_allowances():
            await _publish_notice(device)
            return
        await trio.sleep(POLL_S)


async def _publish_notice(device: Device) -> None:
    if device.certificate.serial not in device.views.allowance_tills:
        await device.append(Lane.CONTROL, Kind.ALLOWANCE_NOTICE, NOTICE_BODY)
