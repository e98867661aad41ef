"""`python -m tests.crash.fingerprint`: run a short sweep of a tap and of the ledger, and print what each cut left."""

import hashlib
import tempfile
from itertools import cycle
from pathlib import Path

import click

from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.testing.disk import Fate, simulated_disk
from reader.chips.timing import Chip
from tests.crash.bar_lives import Bar, prepare_venue
from tests.crash.ledger_lives import LedgerLives, late_credit_workload
from tests.crash.seeding import seeded_sqlite
from tests.crash.sweep import die_and_recover
from tests.crash.tap_cases import IN_LAST_PAGE, Case, FollowUp, Tap
from tests.support.determinism import deterministic_scheduling

TAP_CUTS = range(1, 30, 2)
LEDGER_CUTS = range(50, 300, 50)


def hash_disk(disk):
    files = sorted(disk.medium.at_rest().items())
    return hashlib.sha256(b"".join(content for _, content in files)).hexdigest()[:16]


def sweep_tap(vfs, directory):
    bar = Bar(vfs, directory)
    initial = prepare_venue(bar, Chip.NTAG213)
    for cut, fate, ending in zip(TAP_CUTS, cycle(Fate), cycle(FollowUp)):
        tap = Tap(bar, initial, Case(IN_LAST_PAGE, cut, fate, ending)).play()
        yield f"tap, cut {cut}: {tap.found.name}, trace {bar.trace.hash}, disk {hash_disk(vfs.disk)}"


def sweep_ledger(vfs, directory):
    for cut, fate in zip(LEDGER_CUTS, cycle(Fate)):
        lives = LedgerLives(vfs, directory / "settlement.db", late_credit_workload(RULES_ADJUSTMENTS))
        die_and_recover(lives, fate, seed=cut, cuts=[cut])
        yield f"ledger, cut {cut}: disk {hash_disk(vfs.disk)}"


def fingerprint_sweeps(directory):
    with deterministic_scheduling(1), seeded_sqlite(), simulated_disk() as vfs:
        return [*sweep_tap(vfs, directory), *sweep_ledger(vfs, directory)]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        click.echo("\n".join(fingerprint_sweeps(Path(scratch))))
