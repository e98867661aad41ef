"""The signatures and fsyncs on a sale's critical path."""

from collections import Counter as Sums
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Any

import nacl.bindings
import pytest

from mesh.core.kinds import Kind, Lane
from mesh.core.kinds import Operation as Money
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.config.automerge_document import ConfigFields, make_initial_change
from mesh.testing.disk import DiskVfs, Operation
from reader.chips.timing import Chip
from reader.program.app import identity_of
from reader.program.warm_up import warm
from reader.tap.commands import NewOrder
from reader.tap.events import Green
from reader.tap.venue_views import VenueViews
from tests.crash.bar_lives import CARD_ID_KEY, EVENT, Bar, Life, prepare_venue


@pytest.mark.proves("S2.8")
@pytest.mark.parametrize(("chip", "verified", "signed"), [(Chip.ISO_DEP, 1, 3), (Chip.NTAG215, 0, 2)])
def test_sale_verifies_one_seal_signs_what_it_writes_and_syncs_twice(
    vfs: DiskVfs, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, chip: Chip, verified: int, signed: int
) -> None:
    """Small chips use a MAC instead of a signature. The TAP and SALE entries are signed for every chip."""
    bar = Bar(vfs, tmp_path)
    evening = prepare_venue(bar, chip)
    asked: Sums[str] = Sums()

    def counted(name: str) -> None:
        really: Callable[..., Any] = getattr(nacl.bindings, name)

        @wraps(really)
        def primitive(*arguments: object) -> object:
            asked[name] += 1
            return really(*arguments)

        monkeypatch.setattr(nacl.bindings, name, primitive)

    async def sells_two(life: Life) -> None:
        # The first sale opens the log, which warm-up does in production.
        history: Sums[Operation] = Sums()
        for amount in (100, 200):
            await life.types(NewOrder(Money.SALE, amount))
            asked.clear()
            before = bar.disk.operations
            assert isinstance(await life.holds(evening.band), Green)
            history = Sums(bar.disk.history[before:])
        assert (asked["crypto_sign_open"], asked["crypto_sign"]) == (verified, signed)
        # One fsync saves the intent before the wristband write, one commits the entry before the green light, and one
        # deletes the intent afterwards.
        assert history[Operation.SYNC] == 3
        assert history[Operation.READ] == 0, "a tap reads nothing from the disk"

    for name in ("crypto_sign_open", "crypto_sign"):
        counted(name)
    assert bar.live(sells_two)


def test_reader_warns_at_startup_if_limits_forbid_offline_payment(vfs: DiskVfs, tmp_path: Path) -> None:
    """The warm-up tap needs an online check, so there is no approved tap to time."""
    bar = Bar(vfs, tmp_path)
    nobody = ConfiguredLimits(offline_taps_max=0)

    async def opens(life: Life) -> None:
        control = await life.device.open_lane(Lane.CONTROL)
        fields = ConfigFields("Test venue", "EUR", 2, ("north",), 5_000, EVENT, CARD_ID_KEY, nobody, rules=RULES_LATEST)
        await life.device.append(Lane.CONTROL, Kind.VENUE_CHANGE, make_initial_change(control, fields))
        venue = VenueViews(life.device.views, lambda log_id: log_id.hex())
        warmth = await warm(life.device, venue, identity_of(life.device), None)
        assert warmth.obstacle is not None and "without the settlement service" in warmth.obstacle
        assert warmth.steps[-1].found == "the first was not approved"

    assert bar.live(opens)
