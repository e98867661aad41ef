"""A trusted signer's word that a log's signatures are valid. The application decides whom it trusts."""

from dataclasses import dataclass

from mesh.core.entry import Position


@dataclass(frozen=True, slots=True)
class Attestation:
    """The device with the serial `signer` has found every signature valid, from a log's genesis to `head`."""

    signer: int
    head: Position
