"""Scenes at a till with cashiers and a supervisor."""

from contextlib import ExitStack

import trio

from mesh.core.kinds import Lane
from mesh.limits import CHECK_TIMEOUT_S
from reader.chips.image import blank_image
from tests.property.evening.venue import REGISTERS, Venue, pin_of
from tests.simulators.shell.checkout import EmulatedWristband
from tests.support.determinism import run_deterministically

ANNA, BERT, CLEO = map(pin_of, ("Anna", "Bert", "Cleo"))


class Till:
    def __init__(self, venue, index):
        self.venue, self.host = venue, venue.registers[index]
        self.band = EmulatedWristband("guest", blank_image(bytes([index + 1]) * 8))

    async def do(self, *steps):
        """Type lines or "tap", none of which may be refused."""
        for step in steps:
            screens = await (self.tap() if step == "tap" else self.host.type(step))
            assert not {"refused", "red"} & {screen.event for screen in screens}, self.venue.transcript[-4:]

    async def tap(self):
        """There is no ledger, so the first tap with the manager's PIN waits until its online check has timed out."""
        screens = await self.host.present(self.band)
        if screens[-1].name == "check_needed":
            await trio.sleep(CHECK_TIMEOUT_S + 1)
            screens = await self.host.present(self.band)
        return screens

    async def refuses(self, line, reason="a supervisor must"):
        head = await self._head()
        (screen,) = await self.host.type(line)
        assert screen.event == "refused" and reason in screen.text, (line, screen)
        assert await self._head() == head
        return screen.text

    async def _head(self):
        return await self.host.device.with_pen(lambda writer: writer.head(Lane.MONEY))


def play(directory, scene, limit_minor=2000, supervisors=("Bert",), **settings):
    """Run `scene` at a till that Anna has opened. Return the office's directory."""

    async def run():
        async with trio.open_nursery() as nursery:
            await venue.open(nursery, giveaway_limit_minor=limit_minor, **settings)
            await venue.publish_staff(("Anna", "Bert", "Cleo"), supervisors)
            till = Till(venue, 0)
            await till.do(f"sign in {ANNA}", "float 500", "topup 100", "tap")
            await scene(till)
            await venue.close()
            nursery.cancel_scope.cancel()

    with ExitStack() as resources:
        venue = Venue(1, directory, resources, (REGISTERS[0], REGISTERS[2]))
        run_deterministically(run, seed=1)
    return venue.office.directory


def warnings(report):
    return [problem.text for problem in report.problems if problem.code == "large_giveaways"]
