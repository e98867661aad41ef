"""The error of the HTTP client, and readable descriptions of its causes."""

import ssl
from dataclasses import dataclass
from typing import Final

import h11

from mesh.errors import PeerError
from mesh.shell.net.tls import is_unexpected_eof
from mesh.shell.system.sockets import describe_errno

CONNECTION_LOST: Final = "the connection was lost"
TIMED_OUT: Final = "timed out"
_UNKNOWN_AUTHORITY: Final = frozenset({2, 18, 19, 20, 21})
_NOT_YET_VALID: Final = 9
"""OpenSSL certificate verification codes (X509_V_ERR_*)."""


@dataclass(eq=False)
class RequestFailed(PeerError):
    """A request got no usable response."""

    reason: str
    """The cause of the failure, with the proxy if one was used."""
    may_have_arrived: bool = False
    """False if no byte of the request was sent."""
    timed_out: bool = False
    was_reused: bool = False
    """True if the request was sent on an earlier connection, which the server may have closed meanwhile."""
    tls_error: ssl.SSLError | None = None
    """The reason why the server's certificate or TLS version was not accepted."""

    def __str__(self) -> str:
        return self.reason

    def describe(self, server: str) -> str:
        """Return a sentence with the server's name as its subject."""
        if self.timed_out:
            return f"{server} did not respond in time" + ("" if self.reason == TIMED_OUT else f" ({self.reason})")
        return f"{server} cannot be reached: {self.reason}"


def as_tls_error(cause: BaseException) -> ssl.SSLError | None:
    """Return `cause` if TLS itself failed, as opposed to the connection beneath it."""
    is_disconnect = is_unexpected_eof(cause) or isinstance(cause, ssl.SSLZeroReturnError | ssl.SSLSyscallError)
    return cause if isinstance(cause, ssl.SSLError) and not is_disconnect else None


def describe_cause(cause: BaseException) -> str:
    """Describe the result of `mesh.shell.net.causes.root_cause` to an operator."""
    match cause:
        case ssl.SSLCertVerificationError():
            return _describe_certificate_error(cause)
        case ssl.SSLError():
            return f"TLS error ({cause.reason or cause})" if as_tls_error(cause) else CONNECTION_LOST
        case BrokenPipeError() | ConnectionResetError():
            return CONNECTION_LOST
        case OSError(errno=int(number)) if number > 0:
            return describe_errno(number)
        case OSError():
            return cause.strerror or str(cause)
        case h11.RemoteProtocolError():
            return "the connection closed early" if "peer" in str(cause) else f"invalid HTTP response: {cause}"
        case h11.LocalProtocolError():
            return "the request has an invalid header"  # The original message would quote it.
        case _:
            return CONNECTION_LOST


def _describe_certificate_error(error: ssl.SSLCertVerificationError) -> str:
    problem = f"its certificate is not trusted ({error.verify_message})"
    if error.verify_code == _NOT_YET_VALID:
        return f"{problem}; check this device's clock"
    if error.verify_code in _UNKNOWN_AUTHORITY:
        return (
            f"{problem}. Is the package ca-certificates installed? For a private CA, copy its certificate to "
            f"/usr/local/share/ca-certificates, run update-ca-certificates, and restart this program"
        )
    return problem
