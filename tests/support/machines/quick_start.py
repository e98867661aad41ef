"""The commands and the device table of docs/tutorials/quick-start.md, and an organiser who types those commands."""

import re
from collections import defaultdict
from contextlib import ExitStack, closing, contextmanager

from tests.support.machines.nspawn import wait_until
from tests.support.office import OfficeBrowser
from tests.support.processes.manual import DOCS, blocks

PAGE = (DOCS / "tutorials/quick-start.md").read_text("utf-8")
DEVICES = dict(re.findall(r"^\| (.+) \| (.+) \|$", PAGE, re.MULTILINE)[1:])
"""The label of each device's kind, by its name."""


def commands(*label):
    """Return the lines of all code blocks with this label, in order."""
    return [line for block in blocks(PAGE) if block.machines == label for line in block.text.splitlines()]


class Organiser:
    """`typed` has the commands given so far, by machine name."""

    def __init__(self):
        self.typed = defaultdict(list)

    def type(self, machine, command, code="CODE", *, check=True):
        self.typed[machine.name].append(command)
        return machine.run(command.replace("CODE", code), check=check)

    @contextmanager
    def office(self, laptop, command):
        """Start the office, and yield a browser on the laptop. Leaving the block is Ctrl-C."""
        self.typed[laptop.name].append(command)
        with laptop.running(command) as output, ExitStack() as stack:
            address = wait_until(lambda: re.search(r"(http://\S+)\n", output()), output)[1]
            stack.enter_context(laptop.host.namespace.entered())
            yield stack.enter_context(closing(OfficeBrowser(address)))
