"""What `DurabilityTracker` reports. The status of a stopped device uses it without loading the protocol."""

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate


class OwnLogReplicas(Struct, frozen=True):
    """The replication state of one of this device's own logs.

    `kept_by_one` and `kept_by_two` are the highest seqs that are durable on at least one and two peers, or -1.
    """

    log_id: bytes
    head_seq: int
    kept_by_one: int
    kept_by_two: int
    holders: tuple[DeviceCertificate, ...]
    """Devices that store part of the log, longest prefix first."""
