"""Read the double-spend cases of a device, an office or a ledger from its directory."""

from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from importlib.metadata import entry_points
from pathlib import Path

from mesh.core.certificate import VenueRoot
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.cases import CaseSource
from mesh.payments.views.wristbands.evidence import DoubleSpendProof, verify_proof
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability


@contextmanager
def open_cases(directory: Path) -> Iterator[CaseSource]:
    """Open a device's directory without changing it. The device may be running.

    A settlement service answers from its ledger. That is loaded by entry point, since `mesh` must not import `gateway`.
    """
    root, certificate = read_device_certificates(directory)
    if Role.SETTLEMENT in certificate.roles:
        for point in entry_points(group="tapmesh.cases", name="settlement"):
            if (opening := point.load()(directory, root)) is not None:
                with opening as ledger:
                    yield ledger
                return
    with open_holdings(directory) as holdings:
        yield stored_cases(directory, holdings)


def stored_cases(directory: Path, holdings: Holdings) -> CaseSource:
    """Return the cases of a device whose directory is already open as `holdings`."""
    return HeldCases(holdings, lambda: _stored_proofs(directory, holdings.views.root))


def _stored_proofs(directory: Path, root: VenueRoot) -> Iterator[DoubleSpendProof]:
    if (directory / OWN_FILE).exists():
        with closing(BatchStore(directory / OWN_FILE, Durability.PROCESS, read_only=True)) as store:
            bodies = [body for _, body in store.evidence()]
        for body in bodies:
            with suppress(PeerError):  # 'tapmesh log verify' reports damage.
                yield verify_proof(body, root)
