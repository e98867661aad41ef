"""The liveness check: after all faults and operator actions, the venue must still sell, settle and acknowledge.

Equal logs do not prove this: every device may store every acknowledgement and still treat nothing as settled. So a
guest with a new wristband visits each bar, and the sale is followed to the ledger and back. See docs/design/checks.md.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from gateway.settlement.accounting.ledger import Account
from mesh.core.kinds import Lane, Operation, Role
from mesh.payments.entries.wristband_record import WristbandRecord, record_hash
from mesh.testing.venue_sim.attendee import Attendee
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.people import LAST_ROUND_PAUSE_S, Crowd
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband import SimWristband, wristband_id_of
from mesh.testing.virtual.coroutines import run_coroutine, sleep, wait_for
from reader.card import ValidWristband, read_card

TOP_UP_MINOR: Final = 10
PRICE_MINOR: Final = 1
"""Too small to need an online check, which would renew the offline limits without an acknowledgement."""
FIRST_SERIAL: Final = 1 << 48
"""Above the chip serial numbers of all other wristbands."""


class LivenessProbe:
    """Makes the test sales and reports what has not happened yet."""

    def __init__(self, world: World, crowd: Crowd) -> None:
        self._world, self._crowd, self._clock = world, crowd, world.clock
        self._devices = [device for device in world.honest if not device.is_lost]
        self._running = True
        self._waiting: dict[str, str] = {}
        """By bar: the problem to report if its current step never completes."""
        self._money_heads: dict[bytes, tuple[str, int]] = {}
        """The author and last seq of each money log, up to and including the first test sale."""

    def start(self) -> None:
        """Send one guest to every device that sells."""
        for number, bar in enumerate(device for device in self._devices if device.sells):
            band = SimWristband(f"test wristband of {bar.name}", (FIRST_SERIAL + number).to_bytes(7, "big"))
            guest = Attendee(f"test guest of {bar.name}", band, bar.zone, is_probe=True)
            run_coroutine(self._follow_sale(bar, guest), lambda: self._running, lambda _: None)

    def stop(self) -> None:
        """Abandon the unfinished test sales."""
        self._running = False

    def problems(self) -> Iterator[str]:
        """Everything that the check is still waiting for; empty once it has passed."""
        yield from self._waiting.values()
        for device in self._devices:
            if device.process is None:
                yield f"{device.name} is not running"
                continue
            yield from self._unacknowledged(device.process)
            yield from _missing_revocations(self._world, device.process)
            yield from _wrong_configuration(self._world, device.process)

    async def _follow_sale(self, bar: SimDevice, guest: Attendee) -> None:
        name, band_id = bar.name, wristband_id_of(guest.band)
        self._waiting[name] = f"no till has topped up the test wristband for {name}"
        await wait_for(self._clock, lambda: self._crowd.last_round_over)
        await sleep(self._clock, 2 * LAST_ROUND_PAUSE_S)  # The last guest's wristband is still on a reader.
        tills = [device for device in self._devices if Role.TILL in device.certificate.roles]
        await self._pay(guest, tills, Operation.TOP_UP, TOP_UP_MINOR)

        self._waiting[name] = f"{name} has not approved a new sale"
        first = await self._pay(guest, [bar], Operation.SALE, PRICE_MINOR)
        self._note_money_heads(bar)

        self._waiting[name] = f"the ledger has not posted the new sale of {name} exactly once"
        await wait_for(self._clock, lambda: self._posted_sales(band_id) == [PRICE_MINOR])

        self._waiting[name] = f"{name} has no acknowledgement of its new sale"
        await wait_for(self._clock, lambda: _is_acknowledged(bar, band_id, first))

        self._waiting[name] = f"{name} has not received the top-up of its test wristband"
        await wait_for(self._clock, lambda: bar.process and bar.process.cards.account(band_id).balance_minor > 0)

        self._waiting[name] = f"{name} has not renewed the offline limits of a wristband whose last sale is settled"
        second = await self._pay(guest, [bar], Operation.SALE, PRICE_MINOR)
        if (second.allowance_seq, second.offline_spent) == (first.seq, PRICE_MINOR):
            del self._waiting[name]

    async def _pay(
        self, guest: Attendee, devices: Sequence[SimDevice], operation: Operation, amount_minor: int
    ) -> WristbandRecord:
        """Repeat an order until one of `devices` approves it; return the wristband's new record."""
        crowd = self._crowd
        while True:
            await wait_for(self._clock, lambda: any(map(crowd.is_free, devices)))
            device = next(filter(crowd.is_free, devices))
            assert device.process is not None
            keys = device.process.views.devices.sealing_keys
            crowd.visit(guest, [device], operation, amount_minor)
            visit = crowd.visits[device.name]
            await wait_for(self._clock, lambda: not guest.is_busy)
            if visit.tap_id in self._world.truth.paid:
                shown = read_card(guest.band.content, keys)
                assert isinstance(shown, ValidWristband), "an approved tap leaves a readable record"
                return shown.record

    def _posted_sales(self, band_id: bytes) -> list[int]:
        ledger = self._world.settlement.ledger
        lines = {} if ledger is None else ledger.reports.card(band_id).books.lines
        return [-amount for (_, account), amount in lines.items() if account == Account.VENUE_SALES]

    def _note_money_heads(self, bar: SimDevice) -> None:
        if bar.process is not None:
            for log_id, log in bar.process.node.frontier.logs.items():
                if log_id in bar.process.own_logs and log.genesis.lane is Lane.MONEY:
                    self._money_heads[log_id] = bar.name, max(log.heads()).seq

    def _unacknowledged(self, process: SimProcess) -> Iterator[str]:
        """Guests move between bars, so every device needs the acknowledgements for all logs of every bar."""
        heads = self._money_heads.items()
        authors = {author for log_id, (author, seq) in heads if not process.is_settled(log_id, seq)}
        if authors:
            yield f"{process.name} does not count all sales of {', '.join(sorted(authors))} as settled"


def _is_acknowledged(bar: SimDevice, band_id: bytes, record: WristbandRecord) -> bool:
    if bar.process is None:
        return False
    entry = bar.process.cards.writer_of(band_id, record_hash(record.encode()))
    return entry is not None and bar.process.is_settled(*entry)


def _missing_revocations(world: World, process: SimProcess) -> Iterator[str]:
    missing = [serial for serial in world.truth.revoked if serial not in process.views.trust.revocations]
    if missing:
        yield f"{process.name} lacks {len(missing)} of {len(world.truth.revoked)} revocations"


def _wrong_configuration(world: World, process: SimProcess) -> Iterator[str]:
    """Compare a device with the office, and with what the operator entered."""
    config, office = process.views.venue.document(), world.office.process
    if config is None:
        yield f"{process.name} has no venue configuration"
        return
    if office is not None and config != office.views.venue.document():
        yield f"{process.name} and the office have different venue configurations"
    if office is not None and process.views.bundle_keys.current() != office.views.bundle_keys.current():
        yield f"{process.name} and the office use different bundle keys"
    zones = sorted(world.truth.zone_names.get(zone.name, zone.name) for zone in world.scenario.zones)
    if list(config.zones) != zones:
        yield f"{process.name} has the zones {', '.join(config.zones)} instead of {', '.join(zones)}"
    for field, values in world.truth.edited_limits.items():
        if getattr(config.stated, field) not in values:
            yield f"{process.name} lacks the edit of {field}"
