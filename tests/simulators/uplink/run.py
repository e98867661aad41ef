"""Run one seed or script: open the venue, play one episode, and require that the sites converge again."""

import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from unittest.mock import patch

import trio

from mesh.payments.device.connection import Connection
from mesh.shell.system.runtime import first_error
from mesh.testing.virtual.signatures import cheap_signatures
from tests.simulators.uplink.episodes import EPISODES, RECOVERY_S, outage, single_path
from tests.simulators.uplink.internet import SimHttpClient
from tests.simulators.uplink.layout import ScriptedVenue
from tests.simulators.uplink.site_episodes import hung_path_needs_a_phone, phones_during_an_outage
from tests.simulators.uplink.venue import SimVenue, Violation
from tests.support.choices import RandomChoices, ScriptedChoices
from tests.support.determinism import run_deterministically

MEMORY_DISK = Path("/dev/shm")
OUTAGES = (outage, single_path, phones_during_an_outage, hung_path_needs_a_phone)
"""The episodes in which a site really loses the ledger. In the others, no device may say so."""


async def _inline(work, *arguments, **options):
    await trio.lowlevel.checkpoint()
    return work(*arguments)


def episode_of(seed):
    return EPISODES[seed % len(EPISODES)]


async def _play(episode, venue, choices):
    async with venue.without_alarm(() if episode in OUTAGES else venue.machines):
        await episode(venue, choices)


def check_uplinks(seed, tell=None):
    """Return the violation as text, or None. `tell` receives the lines of a trace."""
    episode = episode_of(seed)

    async def play_episode(venue):
        venue.tell(episode.__name__)
        await _play(episode, venue, RandomChoices(venue.rng))

    return _check(seed, SimVenue, play_episode, tell)


def check_script(episode, layout, answers, seed=1, tell=None):
    """Like `check_uplinks`, but the seed decides only keys, timing and which device sells."""

    async def play_episode(venue):
        choices = ScriptedChoices()
        with choices.answering(answers):
            await _play(episode, venue, choices)

    return _check(seed, partial(ScriptedVenue, layout), play_episode, tell)


def _check(seed, make_venue, play_episode, tell):
    def note(text):
        if tell is not None:
            tell(f"{trio.current_time():7.2f} {text}")

    async def play():
        async with trio.open_nursery() as nursery:
            venue = make_venue(seed, directory, nursery, note)
            machines = {machine.certificate.serial: machine for machine in venue.machines}
            replacements = {
                "gateway.upstreams.http_client.HttpClient": partial(SimHttpClient, venue.ledger),
                "gateway.upstreams.settlement.client_context": lambda identity: machines[identity.certificate.serial],
                "trio.to_thread.run_sync": _inline,
            }
            for name, replacement in replacements.items():
                stack.enter_context(patch(name, replacement))
            await venue.open()
            nursery.start_soon(venue.watch_claims)
            await venue.expect_convergence(RECOVERY_S)
            await trio.sleep(venue.rng.uniform(8, 12))
            await venue.expect_one_carrier([venue.main, venue.camp], RECOVERY_S)
            await play_episode(venue)
            await venue.expect_convergence(RECOVERY_S)
            await venue.expect_connection(venue.machines, Connection.ONLINE, RECOVERY_S)
            await venue.expect_one_carrier([venue.main, venue.camp], RECOVERY_S)
            nursery.cancel_scope.cancel()

    with ExitStack() as stack:
        parent = MEMORY_DISK if MEMORY_DISK.is_dir() else None
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tapmesh-sim-", dir=parent)))
        stack.enter_context(cheap_signatures())
        try:
            run_deterministically(play, seed=seed)
        except ExceptionGroup as errors:
            if (violations := errors.subgroup(Violation)) is None:
                raise
            return str(first_error(violations))
    return None
