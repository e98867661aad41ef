"""A token that knows Ed25519 by its name and not by its object identifier, as a YubiHSM 2 does, holds a log key too."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.programs import TREE
from tests.system.test_pkcs11 import LIBRARIES, Hsm

UNKNOWN_CURVE = b"\x06\x03\x2b\x65\x01"
PROGRAM = f"""
import sys
from mesh.shell import pkcs11
from mesh.shell.identity.pkcs11_uri import parse_token_uri

pkcs11.ED25519_PARAMETERS = ({UNKNOWN_CURVE!r}, pkcs11.ED25519_PARAMETERS[1])
key = pkcs11.make_key(pkcs11.make_key_uri(parse_token_uri(sys.argv[1]), "log key"))
print(pkcs11.open_key(key.uri).public_key == key.public_key)
"""


def test_token_that_refuses_the_identifier_of_the_curve_is_given_its_name(
    tmp_path: Path, require_program: Callable[[str], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """SoftHSM takes both; here it is first given an identifier that it does not know."""
    utility = require_program("softhsm2-util")
    library = next(path for pattern in LIBRARIES for path in sorted(Path("/usr/lib").glob(pattern)))
    monkeypatch.setenv("SOFTHSM2_CONF", str(tmp_path / "hsm" / "softhsm2.conf"))
    hsm = Hsm(tmp_path / "hsm", utility, library)
    environment = {**os.environ, "PYTHONPATH": str(TREE)}
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, hsm.uri], env=environment, capture_output=True, text=True, check=False
    )
    assert done.stdout.strip() == "True", done.stderr
