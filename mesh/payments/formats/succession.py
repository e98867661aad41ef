"""Epoch succession: a settlement service's signed statement that earlier epochs of its ledger have ended.

::

    payload    = deterministic CBOR of [1, epoch(16), [superseded epoch(16), ...], certificate]
    succession = payload || Ed25519 signature over "tapmesh/succession/1" || payload

A restored ledger has forgotten the epochs that came after its backup, so epochs cannot be numbered. The statement
lists them instead, and applies only to epochs of its own signer (docs/spec/settlement.md).
"""

from collections.abc import Collection
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.codec import Value
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError
from mesh.limits import ACK_BYTES_MAX, STORE_EPOCHS_MAX
from mesh.payments.formats.acknowledgement import STORE_EPOCH_BYTES
from mesh.payments.formats.settlement_signature import (
    decode_service_statement,
    sign_service_statement,
    verify_service_statement,
)

SUCCESSION_VERSION: Final = 1


class BadSuccession(PeerError):
    """The bytes are not a valid epoch succession."""


class Succession(Struct, frozen=True):
    """A verified statement that `epoch` supersedes other epochs of `signer`. `data` is its signed encoding."""

    epoch: bytes
    superseded: tuple[bytes, ...]
    signer: DeviceCertificate
    data: bytes


def sign_succession(sign: SignStatement, epoch: bytes, superseded: Collection[bytes], certificate: bytes) -> bytes:
    """Return the signed statement. `sign` is the log key that the DER `certificate` binds."""
    ordered = list[Value](sorted(superseded))
    _validate(epoch, ordered)
    return sign_service_statement(sign, Domain.SUCCESSION, (SUCCESSION_VERSION, epoch, ordered, certificate))


def verify_succession(data: bytes, root: VenueRoot) -> Succession:
    """Parse a statement and verify it against the venue's root, or raise a `PeerError`."""
    match decode_service_statement(data, bytes_max=ACK_BYTES_MAX):
        case [int(version), bytes(epoch), list(listed), bytes(certificate)] if version is not True:
            if version != SUCCESSION_VERSION:
                raise BadSuccession(f"unknown succession version {version}")
            superseded = _validate(epoch, listed)
            return Succession(
                epoch, superseded, verify_service_statement(data, certificate, Domain.SUCCESSION, root), data
            )
        case _:
            raise BadSuccession("a succession must be [version, epoch, superseded epochs, certificate]")


def _validate(epoch: bytes, listed: list[Value]) -> tuple[bytes, ...]:
    superseded = [item for item in listed if isinstance(item, bytes) and len(item) == STORE_EPOCH_BYTES]
    if len(superseded) != len(listed) or len(epoch) != STORE_EPOCH_BYTES:
        raise BadSuccession(f"an epoch must have {STORE_EPOCH_BYTES} bytes")
    if len(superseded) > STORE_EPOCHS_MAX or superseded != sorted(set(superseded)):
        raise BadSuccession(f"a succession must list at most {STORE_EPOCHS_MAX} distinct epochs, in ascending order")
    if epoch in superseded:
        raise BadSuccession("an epoch cannot supersede itself")
    return tuple(superseded)
