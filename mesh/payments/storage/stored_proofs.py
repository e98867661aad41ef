"""The payment system's part of start-up, after :func:`mesh.shell.storage.loading.load_stores`."""

from __future__ import annotations

from mesh.errors import PeerError
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.evidence import DoubleSpendProof, verify_proof
from mesh.shell.storage.damage import explain_own_damage
from mesh.shell.storage.loading import LoadableStore
from mesh.shell.storage.store_file import StoreDamaged


def load_proofs(views: DeviceViews, own: LoadableStore) -> list[DoubleSpendProof]:
    """Return the double-spend proofs in own.db, and let the loaded views report each conflict anew.

    The caller must import the proofs' missing taps, so that wristbands stay blocked if replica.db was lost, and so that
    the taps are replicated again if their authors were lost too.
    """
    # Partly loaded logs can show spurious conflicts, which must not suppress the report of a real one later.
    views.cards.forget_reports()
    with explain_own_damage(own.path):
        try:
            return [verify_proof(body, views.root) for _, body in own.evidence()]
        except PeerError as error:
            raise StoreDamaged(
                f"{own.path}: a stored double-spend proof is invalid ({error}); the file was not modified"
            ) from error
