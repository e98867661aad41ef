"""The versions of a venue's join exchange, as ALPN names."""

from typing import Final

APPLICATION_PROTOCOL: Final = "tapmesh-join/1"
CLOCK_PROTOCOL: Final = "tapmesh-join/1+clock"
"""The same, and the office ends with its time and time zone."""
LEDGER_PROTOCOL: Final = "tapmesh-join/1+clock+ledger"
"""The same, and a settlement service then receives the office's ledger."""
PROTOCOLS: Final = (LEDGER_PROTOCOL, CLOCK_PROTOCOL, APPLICATION_PROTOCOL)
PROTOCOLS_WITH_CLOCK: Final = (LEDGER_PROTOCOL, CLOCK_PROTOCOL)
