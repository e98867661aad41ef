"""The ALPN name of a venue's join exchange."""

from typing import Final

JOIN_PROTOCOL: Final = "tapmesh-join/1+clock+ledger"
