"""The sheet with the recovery key, which the office and `tapmesh venue recovery-key` both print."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509

from gateway.office.recovery_key import RecoveryKey
from mesh.office.location import stall_of
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.web.qr import qr_svg, qr_text


@dataclass(frozen=True, slots=True)
class RecoverySheet:
    event: str
    fingerprint: str
    key: RecoveryKey
    is_stall: bool

    @property
    def advice(self) -> Iterator[str]:
        yield "This key opens every backup of the event, and never changes. Without it, nobody can restore one."
        yield "Keep the sheet apart from the backups. Whoever has both gets all keys, sales and guests' bank details."
        if self.is_stall:
            yield "To restore, run: tapmesh venue restore FILE DIRECTORY"
        else:
            yield "To restore, start tapmesh office on another computer, and choose the backup on its first page."
        yield "Without tapmesh, put the key into key.txt without spaces, and run: age -d -i key.txt FILE | tar -xz"

    @property
    def svg(self) -> str:
        return qr_svg(self.key.text, error="q")

    def lines(self) -> Iterator[str]:
        yield f"Recovery key of {self.event} (fingerprint {self.fingerprint})"
        yield qr_text(self.key.text)
        yield self.key.text
        yield f"In groups: {' '.join(self.key.groups)}\n"
        yield from self.advice


def read_sheet(venue: Path) -> RecoverySheet:
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    root, key = authority.root, RecoveryKey.derive(authority)
    (name,) = x509.load_der_x509_certificate(root.der).subject  # Unlike the configuration, it needs no log.
    return RecoverySheet(str(name.value), root.fingerprint, key, is_stall=stall_of(venue) is not None)
