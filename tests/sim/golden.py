"""Golden trace hashes, which detect unintended changes in simulated behaviour.

`python -m tests.sim.golden` regenerates golden.json and shell_golden.json.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import play
from tests.simulators.shell.run import run_shell

FILE: Final = Path(__file__).with_name("golden.json")
SHELL_FILE: Final = FILE.with_name("shell_golden.json")
PLAYED: Final[dict[str, tuple[int, ...]]] = {
    "two-zones": (1, 2),
    "one-bar": (1, 2),
    "couriers-only": (1,),
    "slow-links": (1,),
    "full-chaos": (1, 2, 3, 4, 5, 6),
}
"""Seeds by scenario. They cover real signatures and several adversaries."""


def committed() -> dict[str, dict[str, str]]:
    """Return the hashes in golden.json, by scenario and seed."""
    found: dict[str, dict[str, str]] = json.loads(FILE.read_text(encoding="utf-8"))
    return found


def hash_of(scenario: str, seed: int) -> str:
    return play(find_scenario(scenario), seed).trace_hash


def main() -> None:
    hashes = {name: {str(seed): hash_of(name, seed) for seed in seeds} for name, seeds in PLAYED.items()}
    FILE.write_text(json.dumps(hashes, indent=1) + "\n", encoding="utf-8")
    shell_hashes = {seed: run_shell(int(seed)).trace_hash for seed in json.loads(SHELL_FILE.read_bytes())}
    SHELL_FILE.write_text(json.dumps(shell_hashes, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
