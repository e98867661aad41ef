"""Seeded replacements for the randomness, clocks and threads that would make two runs of a sweep differ."""

import random
from contextlib import contextmanager

import apsw
import trio

from mesh.shell.system.runtime import Runtime
from mesh.testing.virtual.clock import START_UNIX_MS
from tests.simulators.shell.machine import CORES, FREE_BYTES
from tests.support.inline_threads import run_inline


def seeded_runtime(seed, **options):
    """Return a runtime for a mock clock. Each life of a device needs another seed, or it would reuse its log ids."""
    rng = random.Random(seed)

    def uptime_ms():
        return round(trio.current_time() * 1000)

    return Runtime(
        in_thread=run_inline,
        cores=CORES,
        random_bytes=rng.randbytes,
        jitter=rng.uniform,
        unix_ms=lambda: START_UNIX_MS + uptime_ms(),
        monotonic_us=lambda: uptime_ms() * 1000,
        since_start=lambda: (f"boot {seed}", uptime_ms()),
        free_bytes=lambda directory: FREE_BYTES,
        **options,
    )


class _FixedEntropy(apsw.VFS):
    def xRandomness(self, numbytes):  # noqa: N802 - the name is APSW's
        return bytes(numbytes)


def _reseed_from_default_vfs():
    apsw.randomness(0)  # Asking for no bytes discards the seed.
    apsw.randomness(1)


@contextmanager
def seeded_sqlite():
    """Seed the generator of SQLite's WAL salts within the block."""
    # Until the unix VFS has supplied a seed in this process, it assumes a fork and reseeds when it opens a file.
    _reseed_from_default_vfs()
    entropy = _FixedEntropy("fixed-entropy", base="", makedefault=True)
    _reseed_from_default_vfs()
    entropy.unregister()
    try:
        yield
    finally:
        _reseed_from_default_vfs()
