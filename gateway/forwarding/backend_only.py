"""The warning for a device that forwards to backends and to no settlement service."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.upstreams.addresses import AnyAddress
from gateway.upstreams.settlement import SettlementAddress

BACKEND_ONLY_PROBLEM: Final = (
    "no upstream of this device is a settlement service. Unless another device forwards to one, offline limits cannot "
    "renew, and guests who have money are declined at the offline ceiling"
)
BACKEND_ONLY_REMEDY: Final = (
    "before opening, enrol a device with --role settlement, run 'tapmesh settlement run --dir DIR --listen "
    "127.0.0.1:7443' beside the gateway, and add https://127.0.0.1:7443 as an upstream (docs/BACKENDS.md)"
)


def is_backend_only(addresses: Sequence[AnyAddress]) -> bool:
    """Return whether there are upstreams, but none that signs acknowledgements or online authorisations."""
    return bool(addresses) and not any(isinstance(address, SettlementAddress) for address in addresses)
