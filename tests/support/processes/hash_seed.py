"""A second run of a simulation, in a process whose sets iterate in another order."""

import os
import subprocess
import sys

from tests.support.paths import TREE


def run_with_another_hash_seed(*arguments):
    """Run Python with these arguments, and return its standard output."""
    hash_seed = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
    environment = {**os.environ, "PYTHONPATH": str(TREE), "PYTHONHASHSEED": hash_seed}
    return subprocess.check_output([sys.executable, *arguments], env=environment, cwd=TREE, text=True)
