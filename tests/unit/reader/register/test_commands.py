"""Cash commands, and the end of a shift."""

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.payments.views.config.bars import Bar, Bars, Placement
from reader.program.closing import enter_bar
from reader.register.commands import Register
from reader.register.drawer import RegisterError, load_drawer
from tests.support.register.checkout import EUR
from tests.support.register.receipts import bar

__all__ = ["bar"]


async def register_without_printer(device):
    return Register(device, await load_drawer(device), lambda: EUR, None)


async def move_to_cashless_bar(device):
    cashless = Bar("Main", frozenset({PaymentMethod.CARD}))
    edit = ConfigEdit(bars=Bars((cashless,), (Placement(1, device.certificate.name, cashless.name),)))
    change = make_change(device.venue.changes(), await device.open_lane(Lane.CONTROL), edit)
    await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, change)
    await enter_bar(device)


async def test_bar_that_stops_taking_cash_can_only_empty_and_count_its_drawer(bar):
    async with bar.running():
        register = await register_without_printer(bar.device)
        await register.execute("float 50")
        await move_to_cashless_bar(bar.device)
        with pytest.raises(RegisterError):
            await register.execute("put in 20")
        await register.execute("take out 10 ice")
        report = await register.execute("count 40")
        assert report.fields["drawer"]["difference_minor"] == 0

        with pytest.raises(RegisterError):
            await register.execute("float 50")
        assert not register.drawer.state.is_open


async def test_shift_that_took_cash_without_a_float_ends_only_with_a_count(bar):
    async with bar.running():
        register = await register_without_printer(bar.device)
        await bar.sell(1)
        assert await register.end_shift() is None
        assert await register.drawer.closed_day(None) is None

        report = await register.execute("count 6.50")
        assert (report.fields["z"], report.fields["drawer"]["counted_minor"]) == (1, 650)
