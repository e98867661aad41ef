"""`make office`: run `tapmesh office`, and meanwhile build the manual's site for its Help links.

The first build takes about a minute, so the office does not wait for it. It links to the site as soon as that exists.
"""

import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from mesh.cli import main as tapmesh
from tools.environment import TREE

BUILD: Final = ("nice", sys.executable, "-m", "tools.manual.site")
FAILED: Final = "Help could not be built; `make docs` shows why. The office keeps running."


@contextmanager
def build_in_background(command: Sequence[str]) -> Iterator[None]:
    """Run `command` until it ends, or the block does. Only its failure is reported."""
    silent, is_stopped = subprocess.DEVNULL, threading.Event()
    build = subprocess.Popen(command, cwd=TREE, stdin=silent, stdout=silent, stderr=silent)

    def report_failure() -> None:
        # A negative status is a signal's, such as that of Ctrl-C, which reaches the build before the office stops.
        if build.wait() > 0 and not is_stopped.is_set():
            print(FAILED, file=sys.stderr)

    watcher = threading.Thread(target=report_failure)
    watcher.start()
    try:
        yield
    finally:
        is_stopped.set()
        build.terminate()
        watcher.join()


def main() -> None:
    with build_in_background(BUILD):
        tapmesh(["office", *sys.argv[1:]], prog_name="tapmesh")


if __name__ == "__main__":
    main()
