"""Ctrl-C stops a command with many tasks without a traceback."""

import os
import signal
import subprocess
import sys

import pytest
import trio

from mesh.commands.running import run_interruptible
from tests.support.deadline import DEADLINE_S


@pytest.mark.full
def test_interrupted_demo_prints_only_aborted() -> None:
    # A shell's background jobs inherit an ignored SIGINT.
    heed = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler); "
    command = [sys.executable, "-c", heed + "from mesh.cli import main; main()", "demo"]
    playing = subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True
    )
    assert playing.stdout is not None
    next(line for line in playing.stdout if "The office creates the event" in line)
    os.killpg(playing.pid, signal.SIGINT)
    assert playing.communicate(timeout=DEADLINE_S)[1].split() == ["Aborted!"]


def test_interrupt_that_python_discards_still_ends_the_command() -> None:
    code = """
import signal, threading
from mesh.commands.output import exit_on_error

class Interrupted:
    def __del__(self):
        signal.raise_signal(signal.SIGINT)

signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    with exit_on_error():
        Interrupted()
        threading.Event().wait()
except KeyboardInterrupt:
    print("ended")
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=DEADLINE_S, check=True)
    assert (done.stdout, done.stderr) == ("ended\n", "")


def test_interrupt_is_delivered_only_at_a_checkpoint() -> None:
    seen = []

    async def work() -> None:
        signal.raise_signal(signal.SIGINT)
        seen.append("went on to its next wait")
        await trio.sleep_forever()

    with pytest.raises(BaseExceptionGroup) as ended:
        run_interruptible(work)
    assert ended.group_contains(KeyboardInterrupt)
    assert seen == ["went on to its next wait"]
