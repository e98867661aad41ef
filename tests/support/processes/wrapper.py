"""Run a command through a wrapper such as `nsenter` or `prlimit`, keeping the process id.

Usage: ``tests.support.processes.wrapper:enter PREFIX... -- MODULE:NAME ARGUMENTS...``
"""

import os
import sys

from tests.support.processes.subcommand import launch_code


def enter() -> None:
    """Replace this process."""
    at = sys.argv.index("--")
    prefix, command, arguments = sys.argv[1:at], sys.argv[at + 1], sys.argv[at + 2 :]
    os.execvp(prefix[0], [*prefix, sys.executable, "-c", launch_code(command), *arguments])
