"""Compares the amounts of `tapmesh night` with the tally, and so with the office's reports."""

from mesh.payments.service.night import read_night


def check_night_amounts(outcome):
    """The ledger has running totals of every log. A register has a checkpoint, and reads its own entries."""
    accounts = outcome.tally.accounts
    loaded = -accounts["top_ups"] - accounts["payouts"]
    for directory in (outcome.ledger, outcome.stations[0].host.directory):
        event = read_night(directory)
        reports = [read_night(directory, one.night) for one in event.nights]
        money, devices = event.money, {device.serial: device.money for device in event.devices}
        assert (money.on_wristbands_minor, money.top_ups_minor) == (loaded - accounts["wristbands"], loaded)
        sales = sum(device.sales_minor for device in devices.values())
        assert (money.at_bars_minor, money.in_ledger_minor) == (
            (0, sales) if directory == outcome.ledger else (sales, 0)
        )
        assert not event.losses
        assert sum(report.money.top_ups_minor for report in reports) == loaded
        assert sum(report.credits_minor for report in reports) == accounts["credits"]
        assert sum(sum(report.sales_places().values()) for report in reports) == sales + accounts["credits"]
        for station in outcome.stations:
            serial, tally = str(station.host.serial), station.tally
            other_methods = sum(tally.payments[method] for method in ("cash", "card", "voucher"))
            assert devices[serial].sales_minor == tally.accounts["wristbands"] + other_methods
            assert not devices[serial].missing_minor
            drawers = {drawer for report in reports for drawer in report.drawers if drawer.serial == serial}
            assert {(one.z, one.expected_minor, one.counted_minor, one.difference_minor) for one in drawers} == {
                (None if shift is station.shift else shift.z, shift.expected, shift.counted, shift.difference)
                for shift in station.shifts
                if shift is not station.shift or station.is_open or shift.tally.moved_cash
            }
