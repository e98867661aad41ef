"""The exception hierarchy. Errors are classified by who is at fault, because that determines the recovery.

A message tells the operator what failed, what that means for the money, and what to do next.
"""

from mesh.redaction import redact


class TapmeshError(Exception):
    """Base class of all tapmesh errors."""

    def __str__(self) -> str:
        """Return the message, without the credentials of any address that it quotes."""
        return redact(super().__str__())


class PeerError(TapmeshError):
    """External input is invalid. Reject the peer, file or wristband that supplied it; local state is unaffected."""


class LocalError(TapmeshError):
    """The operator or calling program made an invalid request. Nothing was changed."""


class StorageError(TapmeshError):
    """The disk failed or its contents are corrupt. End the process; the store is checked when it is reopened."""
