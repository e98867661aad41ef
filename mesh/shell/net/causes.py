"""The causes of failed connections."""

import socket

import trio

from mesh.shell.system.sockets import describe_errno


def root_cause(error: BaseException) -> BaseException:
    """Return the error beneath the wrappers of httpx2 and trio."""
    match error:
        case BaseExceptionGroup(exceptions=[first, *_]):  # The group has one error per IP address of the host.
            return root_cause(first)
        case BaseException(__cause__=BaseException() as cause) | BaseException(args=[BaseException() as cause]):
            return root_cause(cause)
        case _:
            return error


def describe_dial_error(error: Exception) -> str:
    if isinstance(error, trio.TooSlowError):
        return "the connection timed out"
    match root_cause(error):
        case socket.gaierror():
            return "the host name cannot be resolved"
        case OSError(errno=int(number)):
            return describe_errno(number).lower()
        case cause:
            return str(cause)
