"""The output queue against real pipes and a full device."""

import errno
import fcntl
import os

import pytest

from mesh.shell.system.output_queue import OutputQueue
from tests.support.deadline import DEADLINE_S


@pytest.fixture
def pipe():
    read_end, write_end = os.pipe()
    fcntl.fcntl(write_end, fcntl.F_SETPIPE_SZ, 4096)
    with os.fdopen(read_end, "rb") as reader, os.fdopen(write_end, "wb"):
        yield reader, write_end


def gap(lines):
    return b"dropped %d\n" % lines


@pytest.mark.parametrize("blocking", [True, False])
def test_consumer_that_reads_late_gets_every_line_in_order(pipe, blocking):
    reader, descriptor = pipe
    os.set_blocking(descriptor, blocking)
    queue = OutputQueue(descriptor, gap)
    lines = [b"x" * 10_000 + b"\n", *(b"%d\n" % number for number in range(20_000))]
    for line in lines:
        queue.put(line)
    assert [reader.readline() for _ in lines] == lines
    assert (queue.drain(DEADLINE_S), queue.dropped, queue.stalled_s()) == (0, 0, 0)


def test_overflow_replaces_the_oldest_lines_with_their_exact_count(pipe):
    reader, descriptor = pipe
    queue = OutputQueue(descriptor, gap, bytes_max=1000)
    for number in range(20_000):
        queue.put(b"%d\n" % number)
    expected = dropped = 0
    while expected < 20_000:
        line = reader.readline()
        if line.startswith(b"dropped"):
            dropped += int(line.split()[1])
            expected += int(line.split()[1])
        else:
            assert int(line) == expected
            expected += 1
    assert line == b"19999\n"
    assert queue.dropped == dropped > 15_000


def test_lines_are_written_once_a_full_disk_has_room_again(pipe):
    reader, descriptor = pipe
    with os.fdopen(os.open("/dev/full", os.O_WRONLY), "wb") as full:
        queue = OutputQueue(full.fileno(), gap)
        queue.put(b"one\ntwo\n")
        assert queue.drain(DEADLINE_S) == 2
        assert queue.error.errno == errno.ENOSPC
        os.dup2(descriptor, full.fileno())
        assert reader.read(8) == b"one\ntwo\n"
