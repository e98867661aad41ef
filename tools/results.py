"""Writes an experiment's result, with the commit and the machine that it was measured on."""

import json
import subprocess
from pathlib import Path
from typing import Any, Final

from mesh.bench.machine import describe_machine

TREE: Final = Path(__file__).resolve().parent.parent


def write_result(file: Path, result: dict[str, Any]) -> None:
    """Replace `file` with the result as JSON, and print it."""
    text = json.dumps({"commit": current_commit(), "machine": describe_machine(), **result}, indent=1)
    file.write_text(text + "\n", encoding="utf-8")
    print(text)


def current_commit() -> str:
    """Return the short hash of HEAD, with `-dirty` if a Python file has changed. Other new results do not count."""
    commit = _git("rev-parse", "--short=8", "HEAD") or "unknown"
    return f"{commit}-dirty" if _git("status", "--porcelain", "--", "*.py") else commit


def _git(*arguments: str) -> str:
    return subprocess.run(["git", "-C", TREE, *arguments], capture_output=True, text=True, check=False).stdout.strip()
