"""The Atheris worker of `tools.fuzz`. Each target gets a process, because libFuzzer never returns.

::

    python -m tests.fuzz.one TARGET [corpus ...] [-libfuzzer_option=...]
    python -m tests.fuzz.one --each 2        # two at a time
    stdin line  = JSON [target, options, log file]
    stdout line = JSON [target, exit code, seconds]

Instrumenting the imports takes seconds, so `--each` does it once and forks for each target.
"""

import importlib
import json
import os
import resource
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from types import ModuleType
from typing import Final

import atheris

ADDRESS_SPACE_BYTES_MAX: Final = 3 * 1024**3
"""Stops runaway allocation before it exhausts the machine. Far above any input's memory bound."""


def instrumented() -> ModuleType:
    """Import the target registry with coverage instrumentation."""
    with atheris.instrument_imports(include=["mesh", "gateway", "reader"]):
        return importlib.import_module("tests.fuzz.catalogue")


def fuzz(catalogue: ModuleType, slug: str, options: Sequence[str]) -> None:
    """Fuzz one target and exit the process. A failure prints a traceback and saves the input."""
    target, check = catalogue.TARGETS[slug.replace("_", " ")], catalogue.check
    # libFuzzer executes argv[0] when it minimises a corpus.
    command = f"{sys.executable} -m tests.fuzz.one {slug}"
    atheris.Setup([command, f"-max_len={target.bytes_max}", *options], lambda data: check(target, data))
    atheris.Fuzz()


def fuzz_each(jobs: int) -> None:
    """Fork a worker for each request on stdin."""
    catalogue = instrumented()
    running: dict[int, tuple[str, float]] = {}

    def report_next_exit() -> None:
        pid, status = os.wait()
        slug, begun = running.pop(pid)
        ended = [slug, os.waitstatus_to_exitcode(status), round(time.monotonic() - begun, 1)]
        sys.stdout.write(f"{json.dumps(ended)}\n")
        sys.stdout.flush()

    for line in sys.stdin:
        slug, options, log_path = json.loads(line)
        if len(running) == jobs:
            report_next_exit()
        pid = os.fork()
        if not pid:
            with Path(log_path).open("wb") as file:
                os.dup2(file.fileno(), sys.stdout.fileno())
                os.dup2(file.fileno(), sys.stderr.fileno())
            fuzz(catalogue, slug, options)
        running[pid] = slug, time.monotonic()
    while running:
        report_next_exit()


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_AS, (ADDRESS_SPACE_BYTES_MAX, ADDRESS_SPACE_BYTES_MAX))
    if sys.argv[1] == "--each":
        fuzz_each(int(sys.argv[2]))
    else:
        fuzz(instrumented(), sys.argv[1], sys.argv[2:])
