"""Measure signing latency with a key file and, if installed, with SoftHSM."""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from mesh.core.entry import LOG_ID_BYTES, NO_PREV, entry_id
from mesh.core.kinds import Kind
from mesh.core.signing import Domain
from mesh.ports import Signer
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import load_log_signer
from mesh.shell.identity.pkcs11_uri import TokenUri
from tools.results import write_result

RESULT: Final = Path(__file__).with_name("result.json")
SIGNATURES: Final = 2000
TAP_BODY: Final = bytes(272)
"""The size of a sale's tap body."""
RECORD: Final = bytes(42)


def time_us(work: Callable[[], object]) -> dict[str, float]:
    samples = []
    for _ in range(SIGNATURES):
        started = time.perf_counter_ns()
        work()
        samples.append((time.perf_counter_ns() - started) / 1000)
    samples.sort()
    return {f"p{part}": round(samples[int(len(samples) * part / 100)], 1) for part in (50, 95, 99)}


def measure(signer: Signer) -> dict[str, dict[str, float]]:
    prev = signer.sign_entry(log_id=b"", seq=0, prev=NO_PREV, time_ms=0, kind=int(Kind.GENESIS), body=b"")
    log_id, seq = entry_id(prev)[:LOG_ID_BYTES], 0

    def entry() -> None:
        nonlocal prev, seq
        seq += 1
        kind = int(Kind.TAP)
        prev = signer.sign_entry(log_id=log_id, seq=seq, prev=entry_id(prev), time_ms=0, kind=kind, body=TAP_BODY)

    return {"entry_us": time_us(entry), "seal_us": time_us(lambda: signer.sign(Domain.CARD, RECORD))}


def create_soft_hsm_token(directory: Path) -> TokenUri | None:
    """Create a temporary token, or return None if SoftHSM is not installed."""
    utility = shutil.which("softhsm2-util")
    libraries = sorted(Path("/usr/lib").glob("**/libsofthsm2.so"))
    if utility is None or not libraries:
        return None
    (directory / "tokens").mkdir()
    settings, pin = directory / "softhsm2.conf", directory / "pin"
    settings.write_text(f"directories.tokendir = {directory / 'tokens'}\n", encoding="utf-8")
    os.environ["SOFTHSM2_CONF"] = str(settings)
    pin.touch(mode=0o600)
    pin.write_text("493817\n", encoding="utf-8")
    arguments = ("--init-token", "--free", "--label", "bench", "--so-pin", "00000000", "--pin", "493817")
    subprocess.run([utility, *arguments], check=True, capture_output=True)
    return TokenUri(libraries[0], token="bench", pin_source=pin)


def main() -> None:
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch)
        make_device(directory / "file", "Bar A")
        result = {"key_file": measure(load_log_signer(directory / "file"))}
        token = create_soft_hsm_token(directory)
        if token is not None:
            make_device(directory / "token", "Bar B", token=token)
            result["soft_hsm"] = measure(load_log_signer(directory / "token"))
    write_result(RESULT, {"signatures": SIGNATURES, **result})


if __name__ == "__main__":
    main()
