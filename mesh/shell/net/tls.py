"""Mutual TLS 1.3 for links, trusting only the venue's root certificate.

* No session tickets: resumption would skip the certificate check of a peer that has since been revoked.
* No validity-date check (X509_V_FLAG_NO_CHECK_TIME): boards boot without a clock.
* No host name check: the certificate alone identifies a peer.
* OpenSSL verifies the chain, then :func:`handshake` applies tapmesh's stricter profile.

TLS 1.3 sends the client's certificate last, so a rejected client sees a successful handshake followed by EOF. Only the
first application message confirms that it was accepted.
"""

import socket
import ssl
from typing import Final

import trio

from mesh.advice import Advice
from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate
from mesh.core.kinds import Role
from mesh.errors import LocalError, PeerError
from mesh.limits import KEY_FILE_BYTES_MAX
from mesh.shell.identity.keys import CERTIFICATE_FILE, LINK_KEY_FILE, Identity
from mesh.shell.net.tls_stream import TlsStream
from mesh.shell.system.files import read_private_file
from mesh.shell.system.pem import load_cert_chain

LINK_PROTOCOL: Final = "tapmesh/3+clock"
"""The ALPN name of a link, which starts with an instance id in each direction."""
PROBE_PROTOCOL: Final = "tapmesh/3+probe"
"""The ALPN name of a link test by `tapmesh doctor`."""
INSTANCE_BYTES: Final = 16
_NO_CHECK_TIME: Final = ssl.VerifyFlags(0x200000)


class HandshakeRefused(PeerError):
    """The handshake failed: wrong venue, wrong protocol, missing certificate or broken connection."""


class ForeignCertificate(HandshakeRefused):
    """The peer's certificate was not issued by this venue."""


class NoCommonProtocol(HandshakeRefused):
    """A device of this venue agreed on no ALPN name."""

    def __init__(self, peer: DeviceCertificate) -> None:
        text = f"{peer.name} needs an update: it does not speak this release's link protocol"
        if Role.SETTLEMENT in peer.roles:  # Its HTTP port agrees on no name either.
            text = f"{peer.name} is a settlement service: set it as `upstream`. If this is its mesh port, {text}"
        super().__init__(text)
        self.peer = peer


def server_context(identity: Identity) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.num_tickets = 0
    return _configure(context, identity)


def client_context(identity: Identity) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    return _configure(context, identity)


class SilentDisconnect(HandshakeRefused):
    """The client disconnected without sending anything, as port monitors do."""


async def handshake[Stream: trio.abc.Stream](
    stream: TlsStream | trio.SSLStream[Stream], root: VenueRoot
) -> DeviceCertificate:
    """Return the authenticated peer, or raise `PeerError`. The caller sets the deadline and closes the stream."""
    if stream.server_side and not await _peek_first_byte(stream.transport_stream):
        raise SilentDisconnect("the client disconnected without sending data")
    try:
        await stream.do_handshake()
    except trio.BrokenResourceError as error:
        is_foreign = isinstance(error.__cause__, ssl.SSLCertVerificationError)
        raise (ForeignCertificate if is_foreign else HandshakeRefused)(_describe_failure(error)) from error
    der = stream.getpeercert(binary_form=True)
    if not isinstance(der, bytes):
        raise PeerError("the peer presented no certificate")
    return parse_device_certificate(der, root)


def negotiated_protocol(stream: trio.abc.Stream) -> str | None:
    """Return the ALPN name that the handshake agreed on, if any."""
    return stream.selected_alpn_protocol() if isinstance(stream, TlsStream | trio.SSLStream) else None


async def exchange_instances(stream: trio.abc.Stream, own: bytes) -> bytes:
    """Send this process's instance id and return the peer's."""
    # A client leaves at this point if it expected another device at this address.
    failure = SilentDisconnect if isinstance(stream, TlsStream) and stream.server_side else HandshakeRefused
    received = b""
    try:
        await stream.send_all(own)
        while len(received) < INSTANCE_BYTES:
            if not (data := await stream.receive_some(INSTANCE_BYTES - len(received))):
                raise failure("the connection was closed during the handshake")
            received += data
    except trio.BrokenResourceError as error:
        raise failure(_describe_failure(error)) from error
    return received


async def _peek_first_byte(stream: trio.abc.Stream) -> bool:
    """Wait for data without consuming it. Return False if the peer disconnects first."""
    if not isinstance(stream, trio.SocketStream):
        return True
    try:
        return bool(await stream.socket.recv(1, socket.MSG_PEEK))
    except OSError:
        return False


def _configure(context: ssl.SSLContext, identity: Identity) -> ssl.SSLContext:
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= _NO_CHECK_TIME
    # Debian 12's Python sets this option by default, which makes a dropped connection look like an orderly close.
    context.options &= ~getattr(ssl, "OP_IGNORE_UNEXPECTED_EOF", 0)
    context.load_verify_locations(cadata=identity.root.der)
    key_path = identity.directory / LINK_KEY_FILE
    read_private_file(key_path, bytes_max=KEY_FILE_BYTES_MAX, meaning="the device's link key")
    try:
        load_cert_chain(context, identity.directory / CERTIFICATE_FILE, key_path)
    except (ssl.SSLError, OSError) as error:
        raise LocalError(
            f"the device's certificate and link key in {identity.directory} do not match ({error}); restore the "
            "device's own files, or enrol it again"
        ) from error
    return context


def is_unexpected_eof(error: BaseException | None) -> bool:
    """Return True if the peer disconnected without closing TLS. Debian 12's Python raises a plain `SSLError` then."""
    reason = getattr(error, "reason", None)
    return isinstance(error, ssl.SSLEOFError) or reason == "UNEXPECTED_EOF_WHILE_READING"


def _describe_failure(error: trio.BrokenResourceError) -> str:
    cause = error.__cause__
    match cause:
        case ssl.SSLCertVerificationError():
            return f"the peer's certificate is not trusted ({cause.verify_message}). {Advice.FOREIGN_PEER.text()}"
        case _ if cause is None or is_unexpected_eof(cause) or isinstance(cause, ssl.SSLZeroReturnError):
            return "the connection was lost during the handshake"
        case ssl.SSLError():
            return f"TLS negotiation failed ({cause.reason or cause})"
        case _:
            return f"the connection was lost during the handshake ({cause})"
