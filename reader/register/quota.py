"""A guard that stops sales before other devices would reject them for exceeding the quota (docs/spec/quota.md)."""

from collections.abc import Callable
from typing import Final

import trio

from mesh.core.kinds import Lane
from mesh.limits import QUOTA_PAYMENT_SHARE, QUOTA_STOP_SHARE, QUOTA_WARN_SHARE
from mesh.messages import _
from mesh.payments.running.device import Device

POLL_S: Final = 10.0
NEARLY_USED: Final = _(
    "Ask the office to enrol this reader again, and avoid restarting it. It is close to its transaction limit, at "
    "which it stops taking orders."
)
USED_UP: Final = _(
    "Use another reader: this one has reached its transaction limit. Leave it switched on, and ask the office to enrol "
    "it again. Nothing was charged."
)


class SalesQuota:
    """A reader's own usage of the money lane. Each check reads two counters."""

    def __init__(self, device: Device) -> None:
        self._usage = device.usage(Lane.MONEY)

    def order_obstacle(self) -> str | None:
        return USED_UP if self._usage.share >= QUOTA_STOP_SHARE else None

    def payment_obstacle(self) -> str | None:
        """Return why no payment may begin, or None. This applies later, so that an open order can be completed."""
        return USED_UP if self._usage.share >= QUOTA_PAYMENT_SHARE else None

    async def watch(self, show: Callable[[str], None]) -> None:
        """Warn staff once when the quota runs low, and once when it is used up."""
        for share, text in ((QUOTA_WARN_SHARE, NEARLY_USED), (QUOTA_STOP_SHARE, USED_UP)):
            while self._usage.share < share:  # noqa: ASYNC110 - polling keeps this out of the tap path
                await trio.sleep(POLL_S)
            show(text)
