"""A join server's TLS identity: the welcome certificate, which its codes pin."""

from pathlib import Path
from typing import Final

from cryptography import x509

from mesh.core.join_code import issue_welcome
from mesh.shell.identity.keys import create_key_file, load_private_key, read_certificate, write_certificate

WELCOME_KEY_FILE: Final = "welcome.key"
WELCOME_FILE: Final = "welcome.pem"


def ensure_welcome(directory: Path, venue_id: bytes) -> bytes:
    """Return the welcome certificate in `directory` as DER, creating it and its key on first use."""
    if not (directory / WELCOME_FILE).exists():
        # A key left by a crash is not pinned by any code yet, and can be reused.
        if not (directory / WELCOME_KEY_FILE).exists():
            create_key_file(directory / WELCOME_KEY_FILE)
        certificate = issue_welcome(
            load_private_key(directory / WELCOME_KEY_FILE), venue_id, serial=x509.random_serial_number()
        )
        write_certificate(directory / WELCOME_FILE, certificate)
    return read_certificate(directory / WELCOME_FILE, "the join server's certificate")
