"""The hardware test as the manual runs it without hardware: the real programs, over nfcpy."""

import pytest

from tests.support.processes.commands import READER, WRISTBAND
from tests.support.processes.programs import Program, free_udp_port, run

pytestmark = pytest.mark.full


def test_next_run_recovers_a_keyed_wristband_from_a_killed_one(tmp_path):
    port = str(free_udp_port())
    command = ("hardware-test", "--device", f"udp:127.0.0.1:{port}", "--report", tmp_path / "report.json")
    emulator = ("run", "--port", port, "--image", tmp_path / "band", "--chip", "ntag424", "--json", "--no-waiting")
    with Program(WRISTBAND, *emulator) as band:
        band.until("ready")
        with Program(READER, *command[:-1], tmp_path / "killed.json", "--json") as killed:
            while not killed.until("step")["name"].startswith("With keys"):
                pass
        done = run(READER, *command)
    assert done.returncode == 0 and "PASSED. This NFC reader" in done.stdout, done.stdout + done.stderr
    assert "Reset after an interrupted test" in done.stdout
    again = run(READER, *command)
    assert again.returncode == 2 and "report.json" in again.stderr
