"""Tokens that identify Ed25519 by name instead of by OID, as the YubiHSM 2 does."""

import os
import subprocess
import sys

from tests.support.hardware.hsm import Hsm, hsm
from tests.support.paths import TREE

__all__ = ["hsm"]

UNKNOWN_CURVE = b"\x06\x03\x2b\x65\x01"
PROGRAM = f"""
import sys
from mesh.shell.identity import pkcs11
from mesh.shell.identity.pkcs11_uri import parse_token_uri

pkcs11.ED25519_PARAMETERS = ({UNKNOWN_CURVE!r}, pkcs11.ED25519_PARAMETERS[1])
key = pkcs11.make_key(pkcs11.make_key_uri(parse_token_uri(sys.argv[1]), "log key"))
print(pkcs11.open_key(key.uri).public_key == key.public_key)
"""


def test_curve_name_is_used_when_the_token_rejects_the_oid(hsm: Hsm) -> None:
    """SoftHSM accepts both, so the test substitutes an unknown OID."""
    environment = {**os.environ, "PYTHONPATH": str(TREE)}
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, hsm.uri], env=environment, capture_output=True, text=True, check=False
    )
    assert done.stdout.strip() == "True", done.stderr
