"""A private SoftHSM token."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final

import pytest

LIBRARIES: Final = ("softhsm/libsofthsm2.so", "*/softhsm/libsofthsm2.so", "*/libsofthsm2.so", "pkcs11/libsofthsm2.so")
PIN: Final = "493817"
LABEL: Final = "bar-a"


class Hsm:
    """A private SoftHSM with one token and a PIN file."""

    def __init__(self, directory: Path, utility: str, library: Path) -> None:
        self.directory, self.utility, self.library = directory, utility, library
        self.tokens, self.pin_file = directory / "tokens", directory / "pin"
        self.tokens.mkdir(parents=True)
        self.configure()
        self.set_pin(PIN)
        arguments = ("--init-token", "--free", "--label", LABEL, "--so-pin", "00000000", "--pin", PIN)
        subprocess.run([utility, *arguments], check=True, capture_output=True)

    def configure(self, *lines: str) -> None:
        settings = [f"directories.tokendir = {self.tokens}", "objectstore.backend = file", "log.level = ERROR", *lines]
        (self.directory / "softhsm2.conf").write_text("\n".join(settings), encoding="utf-8")

    def set_pin(self, pin: str) -> None:
        self.pin_file.write_text(f"{pin}\n", encoding="utf-8")
        self.pin_file.chmod(0o600)

    @property
    def uri(self) -> str:
        return f"pkcs11:token={LABEL}?module-path={self.library}&pin-source={self.pin_file}"

    def remove_token(self) -> None:
        self.tokens.rename(self.directory / "in somebody's pocket")

    def insert_token(self) -> None:
        (self.directory / "in somebody's pocket").rename(self.tokens)


@pytest.fixture
def hsm(tmp_path: Path, require_program: Callable[[str], str], monkeypatch: pytest.MonkeyPatch) -> Hsm:
    utility = require_program("softhsm2-util")
    library = next(path for pattern in LIBRARIES for path in sorted(Path("/usr/lib").glob(pattern)))
    monkeypatch.setenv("SOFTHSM2_CONF", str(tmp_path / "hsm" / "softhsm2.conf"))
    monkeypatch.delenv("TAPMESH_PKCS11_PIN", raising=False)
    return Hsm(tmp_path / "hsm", utility, library)
