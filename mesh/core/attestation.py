"""A trusted signer's word that a log's signatures are valid. The application decides whom it trusts."""

from msgspec import Struct

from mesh.core.entry import Position


class Attestation(Struct, frozen=True):
    """The device with the serial `signer` has found every signature valid, from a log's genesis to `head`."""

    signer: int
    head: Position
