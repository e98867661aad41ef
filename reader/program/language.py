"""Follow the language that the office chooses, at a register that has none of its own."""

from collections.abc import Callable
from typing import Final

import trio

from mesh.payments.running.device import Device
from mesh.payments.views.config.own_settings import OwnSettings
from reader.display.translation import Translator, shipped_translator

POLL_S: Final = 1.0


async def follow_language(
    device: Device, use: Callable[[Translator], None], *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Call `use` whenever the language changes. The task has started once the present one is in use."""
    language = await _switch(device, "en", use)
    task_status.started()
    while True:
        await trio.sleep(POLL_S)
        language = await _switch(device, language, use)


async def _switch(device: Device, current: str, use: Callable[[Translator], None]) -> str:
    await device.precedence.yield_to_tap()
    with device.views.changing:
        chosen = OwnSettings().language_in(device.venue.document())
    if chosen != current:
        use(await device.surroundings.in_thread(lambda: shipped_translator(chosen)))
    return chosen
