"""Support for the tests of `mesh.node`: the manual's programs, a stolen key, and the list of payment modules."""

import re
import subprocess
import sys
import threading
from contextlib import contextmanager

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.entry import decode_entry, entry_id, sign_entry
from mesh.node.member import host_of
from mesh.replication.events import BatchImported
from mesh.shell.identity.keys import LOG_KEY_FILE, load_private_key
from tests.support.deadline import DEADLINE_S
from tests.support.paths import TREE

HOST = "127.0.0.1"
PAYMENT_MODULES = (
    *"reader gateway automerge ddsketch babel nfc".split(),
    *(f"mesh.{name}" for name in "payments office dashboard commands".split()),
)


def save_programs(page, directory, tree=TREE):
    """Write each code block of `page` that is labelled with a file name."""
    text = (tree / page).read_text("utf-8")
    for name, code in re.findall(r"^```python (\w+\.py)\n(.*?)^```", text, re.DOTALL | re.MULTILINE):
        (directory / name).write_text(code, "utf-8")


class Script:
    """A running Python program. `lines` is the output that has been read."""

    def __init__(self, process):
        self.process, self.lines = process, []

    def type(self, *lines):
        self.process.stdin.write("".join(f"{line}\n" for line in lines))
        self.process.stdin.flush()

    def expect(self, line):
        """Read until the program has printed `line`, now or earlier."""
        while line not in self.lines:
            printed = self.process.stdout.readline()
            assert printed, f"the program ended without printing {line!r}: {self.lines[-20:]}"
            self.lines.append(printed.rstrip("\n"))


@contextmanager
def run_script(directory, *arguments, env=None, stderr=subprocess.STDOUT):
    command = [sys.executable, *map(str, arguments)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": stderr}
    with subprocess.Popen(command, cwd=directory, env=env, text=True, **pipes) as process:
        watchdog = threading.Timer(2 * DEADLINE_S, process.kill)
        watchdog.start()
        try:
            yield Script(process)
        finally:
            watchdog.cancel()
            process.kill()


async def forge(node, directory, replaced, *bodies):
    """Give `node` a second branch of a log, from the entry `replaced` on, signed with the key in `directory`."""
    host, key = host_of(node), load_private_key(directory / LOG_KEY_FILE)
    (genesis,), (original,) = [await host.read_entry(replaced.log_id, seq) for seq in (0, replaced.seq)]
    prev, entries = decode_entry(original).prev, []
    for seq, body in enumerate(bodies, replaced.seq):
        fields = {"log_id": replaced.log_id, "seq": seq, "prev": prev, "time_ms": 0, "kind": replaced.kind}
        entries.append(sign_entry(key.sign, **fields, body=body))
        prev = entry_id(entries[-1])
    host.post(BatchImported(parse_genesis(genesis, host.root), validate_batch(replaced.log_id, entries)))
