"""The office's own connection to the ledger, which `gateway.forwarding.office_uplink` implements."""

import math
from typing import Final, Protocol

import trio

from mesh.office.publishing import PublishingRound

_ON_SITE_WAIT_S: Final = 5.0


class LedgerLink(Protocol):
    @property
    def problem(self) -> str:
        """Why the office is not in sync with the ledger. Empty if it is, if it has no address, or on standby."""
        ...

    async def sync(self) -> bool:
        """Wait until the office and the ledger have each other's entries. Return False if that fails."""
        ...


async def sync_after_round(link: LedgerLink, publishing: PublishingRound) -> bool:
    """Sync with the ledger. An office that has reached devices does not wait for a slow or broken uplink."""
    with trio.move_on_after(_ON_SITE_WAIT_S if publishing.reached else math.inf):
        return await link.sync()
    return False
