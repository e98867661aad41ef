"""Enrolment messages, by which a device obtains its certificate without moving a private key.

::

    request  = [1, name, link_key(32), log_key(32), link_proof(64), log_proof(64)]
    response = [1, root certificate, device certificate, [bootstrap batches]]

Each key signs ``"tapmesh/request/1" || CBOR [1, name, link_key, log_key]`` as proof of possession. A request is neither
secret nor trusted: the operator compares its fingerprint on both screens. The bootstrap bundle (`starter`) has what a
device needs before it can sell: the venue configuration and the certificates issued so far.
"""

from dataclasses import dataclass
from typing import Final

import nacl.bindings
import nacl.exceptions

from mesh.core.certificate import (
    DeviceCertificate,
    VenueRoot,
    keys_fingerprint,
    parse_device_certificate,
    parse_venue_root,
)
from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import check_device_name
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError
from mesh.limits import ENROLMENT_BYTES_MAX, REQUEST_BYTES_MAX

REQUEST_VERSION: Final = 1
RESPONSE_VERSION: Final = 1
REQUEST_DOMAIN: Final = Domain.REQUEST.value


class BadRequest(PeerError):
    """The enrolment request is malformed or has an unknown version."""


class NoPossession(PeerError):
    """A proof of possession in the request is invalid."""


class BadEnrolmentResponse(PeerError):
    """The enrolment response or bootstrap bundle is malformed or has an unknown version."""


class ResponseForAnotherDevice(PeerError):
    """The response certifies keys other than this device's."""


@dataclass(frozen=True, slots=True)
class EnrolmentRequest:
    """A request whose proofs of possession are verified."""

    name: str
    link_key: bytes
    log_key: bytes

    @property
    def fingerprint(self) -> str:
        return keys_fingerprint(self.link_key, self.log_key)


@dataclass(frozen=True, slots=True)
class EnrolmentResponse:
    """A verified response. The encoded batches in `starter` are validated later, when they are stored."""

    root: VenueRoot
    certificate: DeviceCertificate
    starter: tuple[bytes, ...]


def make_request(
    name: str,
    link_key: bytes,
    log_key: bytes,
    *,
    sign_link: SignStatement,
    sign_log: SignStatement,
) -> bytes:
    """Encode a request and sign it with both keys. `name` must have passed :func:`check_device_name`."""
    payload = _request_payload(name, link_key, log_key)
    proofs = [sign_link(Domain.REQUEST, payload), sign_log(Domain.REQUEST, payload)]
    return encode([REQUEST_VERSION, name, link_key, log_key, *proofs])


def parse_request(data: bytes) -> EnrolmentRequest:
    """Check shape, name and both proofs of possession, or raise a :class:`PeerError`."""
    match decode_array(data, bytes_max=REQUEST_BYTES_MAX):
        case [int(version), str(name), bytes(link_key), bytes(log_key), bytes(link_proof), bytes(log_proof)]:
            pass
        case _:
            raise BadRequest("not an enrolment request: expected [1, name, link_key, log_key, link_proof, log_proof]")
    if version is True or version != REQUEST_VERSION:
        raise BadRequest(f"unsupported request version {version}: update this program")
    problem = check_device_name(name)
    if problem is not None:
        raise BadRequest(problem)
    if (len(link_key), len(log_key), len(link_proof), len(log_proof)) != (32, 32, 64, 64):
        raise BadRequest("keys must have 32 bytes and proofs 64")
    if link_key == log_key:
        raise BadRequest("link key and log key must not be the same key")
    message = REQUEST_DOMAIN + _request_payload(name, link_key, log_key)
    _require_proof(link_proof, message, link_key, "link")
    _require_proof(log_proof, message, log_key, "log")
    return EnrolmentRequest(name, link_key, log_key)


def make_response(root: VenueRoot, certificate: DeviceCertificate, starter: tuple[bytes, ...]) -> bytes:
    return encode([RESPONSE_VERSION, root.der, certificate.der, list(starter)])


def parse_response(data: bytes, link_key: bytes, log_key: bytes) -> EnrolmentResponse:
    """Validate a response for the device with these public keys, or raise :class:`PeerError`.

    This cannot tell whether the root is the intended venue's. The operator must compare its fingerprint.
    """
    match decode_array(data, bytes_max=ENROLMENT_BYTES_MAX):
        case [int(version), bytes(root_der), bytes(device_der), list(starter)]:
            pass
        case _:
            raise BadEnrolmentResponse(
                "not an enrolment response: expected [1, root certificate, device certificate, [batches]]"
            )
    if version is True or version != RESPONSE_VERSION:
        raise BadEnrolmentResponse(f"unsupported enrolment response version {version}: update this program")
    batches = _parse_batches(starter)
    root = parse_venue_root(root_der)
    certificate = parse_device_certificate(device_der, root)
    if (certificate.link_key, certificate.log_key) != (link_key, log_key):
        raise ResponseForAnotherDevice(
            f"this response is for {certificate.name!r} ({certificate.fingerprint}), a device with different keys"
        )
    return EnrolmentResponse(root, certificate, batches)


def encode_bootstrap_bundle(runs: tuple[bytes, ...]) -> bytes:
    """Encode an update for devices that are already enrolled, as CBOR `[1, [batches]]`."""
    return encode([RESPONSE_VERSION, list(runs)])


def parse_bootstrap_bundle(data: bytes) -> tuple[bytes, ...]:
    match decode_array(data, bytes_max=ENROLMENT_BYTES_MAX):
        case [int(version), list(starter)] if version is not True and version == RESPONSE_VERSION:
            return _parse_batches(starter)
        case _:
            raise BadEnrolmentResponse("not a bootstrap bundle: expected [1, [batches]]")


def _parse_batches(values: list[Value]) -> tuple[bytes, ...]:
    batches = tuple(value for value in values if isinstance(value, bytes))
    if len(batches) != len(values):
        raise BadEnrolmentResponse("bootstrap batches must be byte strings")
    return batches


def _request_payload(name: str, link_key: bytes, log_key: bytes) -> bytes:
    return encode([REQUEST_VERSION, name, link_key, log_key])


def _require_proof(proof: bytes, message: bytes, public_key: bytes, key_name: str) -> None:
    try:
        nacl.bindings.crypto_sign_open(proof + message, public_key)
    except nacl.exceptions.BadSignatureError as error:
        raise NoPossession(
            f"the request is not signed by the {key_name} key; create a new one on the device"
        ) from error
