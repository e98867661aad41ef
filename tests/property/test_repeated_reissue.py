"""`reissue OLD` after money has reached a replaced wristband, at tills that run the production program."""

import pytest

from reader.chips.image import blank_image
from tests.property.evening.staffed_till import ANNA, Till, play
from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.support.manager_pin import PIN


async def read_balance(till):
    *_, balance = await till.host.present(till.band)
    return balance.fields


@pytest.mark.full
@pytest.mark.parametrize(("replacements", "tear_at"), [(1, None), (2, TearPoint.WRITING), (1, TearPoint.READING_BACK)])
def test_late_money_reaches_the_current_wristband_once(tmp_path, replacements, tear_at):
    async def scene(till):
        bar = Till(till.venue, 1)
        await bar.do(f"sign in {ANNA}", "sale 10")
        await bar.host.present(till.band)
        await till.venue.synchronise()
        old = (await read_balance(till))["wristband"]
        for index in range(replacements):
            number = (await read_balance(till))["wristband"]
            till.band = EmulatedWristband(f"new {index}", blank_image(bytes([9 + index]) * 8))
            await till.do(f"reissue {number} override {PIN}", "tap")
        await till.venue.synchronise()
        await bar.do("void")
        await bar.host.present(till.band)
        await till.venue.synchronise()
        assert (await read_balance(till))["balance_minor"] == 9000

        if tear_at:
            await till.do(f"reissue {old}")
            (wrong,) = await till.host.present(bar.band)
            assert "Tap the replacement" in wrong.text
            await till.host.present(till.band, tear_at)
        await till.do(f"reissue {old}", "tap")
        await till.refuses(f"reissue {old} override {PIN}", "already been moved")
        assert (await read_balance(till))["balance_minor"] == 10_000
        cards = till.host.device.cards
        assert sum(cards.account(card).balance_minor for card in cards.cards()) == 10_000

    play(tmp_path, scene)
