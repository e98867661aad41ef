"""Builds double-spend proofs for detected conflicts. The wristband is already blocked at this point.

The taps in stored proofs are cached. Their logs may be lost with the devices that wrote them, and a later conflict on
the same wristband needs them again.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Role
from mesh.core.quota import Usage
from mesh.limits import DOUBLE_SPEND_TAPS_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.evidence import DoubleSpendProof, is_tap, prove_double_spend
from mesh.payments.views.wristbands.evidence import SignedTap as ProvenTap
from mesh.payments.views.wristbands.published_proofs import PublishedProofsView
from mesh.payments.views.wristbands.standing import Conflict, TapRef
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.replication.events import BatchImported, SignatureFailed

type SignedTap = tuple[bytes, bytes]
"""The genesis of a log, and the entry of a tap in it."""

PUBLISHING_QUOTA_SHARE_MAX: Final = 0.5
"""No proof is published beyond this share of the control quota, so that forged conflicts cannot exhaust it."""


class DoubleSpendProofs:
    """An index of the proofs that this device has stored in own.db."""

    def __init__(self, root: VenueRoot) -> None:
        self.taps: dict[tuple[bytes, bytes], SignedTap] = {}
        """The taps in those proofs, by (log id, tap id)."""
        self.wristbands: set[bytes] = set()
        """The wristbands that those proofs are about."""
        self._root = root
        self._digests: set[bytes] = set()

    def remember(self, proof: DoubleSpendProof) -> None:
        """Index a stored proof."""
        self._digests.add(hashlib.sha256(proof.data).digest())
        self.wristbands.add(proof.card)
        for tap in proof.taps:
            self.taps[tap.entry.log_id, tap.tap.fact.tap_id] = (tap.genesis, tap.entry.data)

    def unstored(self, proofs: Iterable[DoubleSpendProof]) -> dict[bytes, DoubleSpendProof]:
        """Return the proofs that are not stored yet, by their storage key."""
        found = {hashlib.sha256(proof.data).digest(): proof for proof in proofs}
        return {digest: proof for digest, proof in found.items() if digest not in self._digests}

    def to_read(self, conflicts: Iterable[Conflict]) -> list[TapRef]:
        """Return the taps that must be read from the logs before calling :meth:`prove`."""
        taps = [tap for conflict in conflicts for tap in _witnesses(conflict)]
        return [tap for tap in taps if (tap.log_id, tap.tap_id) not in self.taps]

    def prove(
        self, conflict: Conflict, read: Mapping[TapRef, SignedTap]
    ) -> tuple[DoubleSpendProof | None, list[SignatureFailed]]:
        """Return the proof of a conflict, if any, and a `SignatureFailed` event for each forged tap.

        Passing those events to the node invalidates taps. A smaller conflict may remain that the view will not report
        again, so if this conflict disappears, the caller must re-examine the wristband.
        """
        taps = _witnesses(conflict)
        signed = [self.taps.get((tap.log_id, tap.tap_id)) or read[tap] for tap in taps]
        proof, forged = prove_double_spend(self._root, signed)
        return proof, [SignatureFailed(taps[index].log_id, taps[index].seq) for index in forged]


def missing_taps(proof: DoubleSpendProof, wristbands: WristbandsView) -> Iterator[ProvenTap]:
    """Yield the taps of a verified proof that have not been folded."""
    for tap in proof.taps:
        if all(known.entry_id != tap.entry.id[:HASH_PREFIX_BYTES] for known, _ in wristbands.taps(tap.tap.card)):
            yield tap


def import_taps(proof: DoubleSpendProof, views: DeviceViews, post: Callable[[BatchImported], None]) -> list[bytes]:
    """Add the missing taps of a proof in own.db to their logs. Return wristbands that the node has not reported.

    A node keeps only a few entries beyond a gap in a log. A tap that it refuses is folded anyway, so that the
    wristband is blocked.
    """
    conflicted: list[bytes] = []
    for tap in missing_taps(proof, views.cards):
        batch = validate_batch(tap.entry.log_id, [tap.entry.data])
        post(BatchImported(parse_genesis(tap.genesis, views.root), batch))
        if views.trust.author(batch.log_id) is not None:
            with views.changing:
                conflicted += views.cards.fold(batch)
    return conflicted


def should_publish(proof: DoubleSpendProof, published: PublishedProofsView, control: Usage) -> bool:
    """Return True if the device with this control-lane usage should publish a proof that it has built.

    Only the authors of the taps and gateways publish, so that a venue stores a few copies and not one for each reader.
    """
    device = control.device
    is_publisher = Role.GATEWAY in device.roles or any(tap.device.serial == device.serial for tap in proof.taps)
    fits = len(proof.data) <= ENTRY_BODY_BYTES_MAX and control.share < PUBLISHING_QUOTA_SHARE_MAX
    return is_publisher and fits and not published.covers(proof)


def _witnesses(conflict: Conflict) -> Sequence[TapRef]:
    """Return as many of the conflicting taps as fit in a proof."""
    return conflict.taps[:DOUBLE_SPEND_TAPS_MAX]


def find_signed_tap(tap: TapRef, genesis: bytes, entries: Iterable[bytes]) -> SignedTap:
    """Select a tap from the entries stored at its seq. A forked log has several."""
    return genesis, next(entry for entry in entries if is_tap(entry, tap.tap_id))
