"""Record deliveries and stock counts. As in :mod:`.lists`, `plan_*` checks, and `record_*` writes."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from mesh.core.device_name import folded_name
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import TIME_MS_MAX
from mesh.office.lists import ListRejected, require_fit
from mesh.office.manager import open_manager
from mesh.office.state import OfficeState
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.clocks import LEDGER
from mesh.payments.entries.stock import Delivery, StockKey
from mesh.payments.entries.stock_count import DeviceMark, StockCount
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.catalogue import product_name
from mesh.payments.views.lists.stock import StockLevel, StockPlaces
from mesh.payments.views.lists.stock_counts import HeldLog, SalesSinceCounts
from mesh.payments.views.night.clock_offsets import find_offsets
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.liveness import newest_by_device
from mesh.payments.views.sales.log_order import money_logs


def stranded_stock_warnings(office: OfficeState, after: Catalogue) -> list[str]:
    """Return a warning for each product with stock that the list `after` drops."""
    names = {one.number: one.name for catalogue in office.views.catalogue.rivals() for one in catalogue.products}
    stocked, bars = defaultdict[int, list[str]](list), office.views.stock.bar_names(office.enrolled_bars)
    for (bar, product), quantity in office.views.stock.delivered().items():
        if quantity and product in names and after.product(product) is None:
            stocked[product].append(bars[bar])
    return [
        f"WARNING: {names[product]} is no longer on the price list, but has stock at {', '.join(places)}. That can "
        "still be counted, but the online shop can no longer order it. To keep it under a new name, change the name "
        "in its row of the office's table instead."
        for product, places in stocked.items()
    ]


# -- Deliveries --------------------------------------------------------------------------------------------------------


def book_to_bars(views: DeviceViews, quantities: Mapping[tuple[str, int], int]) -> dict[tuple[str, int], int]:
    """Move a delivery's rows for registers to the bars whose stock they sell, so that their past sales stay there."""
    places, booked = StockPlaces(views.stock, views.venue.bars(), views.catalogue), Counter[tuple[str, int]]()
    for (name, product), quantity in quantities.items():
        booked[places.shared_bar(name, product) or name, product] += quantity
    if not any(booked.values()):
        raise ListRejected(
            "this only moves goods between a bar and registers that share its stock. Nothing was recorded"
        )
    return {row: quantity for row, quantity in booked.items() if quantity}


def plan_delivery(office: OfficeState, quantities: Mapping[tuple[str, int], int], *, again: bool) -> Delivery | None:
    """Check quantities by (bar, product number). Return None for a duplicate delivery, unless `again` is set."""
    stock = office.views.stock
    rows = Delivery(quantities).places
    repeats = [delivery.again for delivery in stock.deliveries() if delivery.places == rows]
    if repeats and not again:
        return None
    places = StockPlaces(stock, office.views.venue.bars(), office.views.catalogue)
    for (bar, product), quantity in quantities.items():
        available = places.delivered.get(key := (folded_name(bar), product), 0)
        if available + quantity < 0 and key not in places.counts:  # Cups may have come back since a count.
            name = product_name(office.views.catalogue, product)
            raise ListRejected(
                f"cannot remove {-quantity} {name} from {bar}: only {available} were delivered there. Nothing was "
                "recorded: correct the list and try again"
            )
    delivery = Delivery(quantities, max(repeats, default=-1) + 1)
    require_fit(delivery.encode(), lambda: "Split the list into smaller files")
    return delivery


async def record_delivery(venue: Path, quantities: Mapping[tuple[str, int], int], *, again: bool) -> bool:
    """Publish a delivery. Return False if it is a duplicate; see :func:`plan_delivery`."""
    async with open_manager(venue) as device:
        delivery = plan_delivery(OfficeState.of(venue, device), quantities, again=again)
        if delivery is not None:
            await device.append(Lane.CONTROL, Kind.STOCK, delivery.encode())
        return delivery is not None


# -- Counts ------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class StockSurvey:
    """What the office knows at the moment of a count."""

    time_ms: int
    marks: Mapping[int, DeviceMark]
    """Of all devices, by serial."""
    deliveries: Sequence[Delivery]
    levels: Mapping[StockKey, StockLevel]
    unheard: Collection[str]
    """The registers whose sales it may lack."""


def mark_devices(holdings: Holdings, now_ms: int, clock_offsets_ms: Mapping[int, int]) -> dict[int, DeviceMark]:
    """Return how far each device has got, by serial."""
    marks, clock_offsets_ms = {}, {**clock_offsets_ms, **_offsets_from_ledger(holdings, now_ms)}
    for device in holdings.views.devices.all():
        mark = DeviceMark(min(max(0, now_ms + clock_offsets_ms.get(device.serial, 0)), TIME_MS_MAX))
        for log in money_logs(_held_logs(holdings, holdings.views.closes.money_logs(device.serial)))[-1:]:
            last_ms = min(decode_entry(data).time_ms for data in entry_reader(holdings)(log.log_id, log.last_seq))
            mark = DeviceMark(mark.now_ms, log.log_id, log.last_seq, last_ms)
        marks[device.serial] = mark
    # This office knows all its deliveries so far, so any other is later, whatever its clock does.
    return marks | {holdings.certificate.serial: DeviceMark(now_ms=0)}


def _offsets_from_ledger(holdings: Holdings, now_ms: int) -> dict[int, int]:
    """An office that only runs commands reads no clock. It then takes the ledger's for its own."""
    logs = newest_by_device(list(holdings.views.heartbeats.logs())).values()
    newest = {key_id(log.device.log_key): log for log in logs}
    measured = find_offsets(newest, key_id(holdings.certificate.log_key), (), now_ms)
    offsets_ms = find_offsets(newest, LEDGER, (), now_ms)
    return {newest[one].device.serial: offsets_ms[one] for one in newest if one in offsets_ms and one not in measured}


def sold_since_counts(holdings: Holdings, places: StockPlaces, since_counts: SalesSinceCounts) -> Counter[StockKey]:
    def read(log: HeldLog, first_seq: int) -> Iterator[Entry]:
        for batch in holdings.batches(log.log_id, first_seq, log.last_seq):
            yield from map(decode_entry, batch.entries)

    log_ids = (log_id for log_id, genesis in holdings.geneses.items() if places.counts and genesis.lane is Lane.MONEY)
    return since_counts.sold(places, places.counts, _held_logs(holdings, log_ids), read)


def _held_logs(holdings: Holdings, log_ids: Iterable[bytes]) -> Iterator[HeldLog]:
    for log_id in log_ids:
        if (last_seq := holdings.held_seq(log_id)) > 0:
            is_forked = holdings.views.trust.contested_from(log_id) is not None
            yield HeldLog(log_id, holdings.geneses[log_id], last_seq, is_forked)


def plan_count(views: DeviceViews, numbers: Mapping[tuple[str, int], int], survey: StockSurvey) -> StockCount:
    """Return the count of these quantities by (bar, product number), as of the survey."""
    bars, counted = views.venue.bars(), {folded_name(bar) for bar, _ in numbers}
    places = StockPlaces(views.stock, bars, views.catalogue)
    rows = {(folded_name(name), product) for name, product in numbers}
    for name, product in numbers:
        if (bar := places.shared_bar(name, product)) and (folded_name(bar), product) not in rows:
            raise ListRejected(
                f"{name} sells {product_name(views.catalogue, product)} from the stock of {bar}, so this would count "
                f"it twice. Nothing was recorded: count {bar} instead, with all its registers"
            )
    placed = {register for _, register, _ in bars.placements if not bars.get(register)}
    members = {register: bar for register in placed if folded_name(bar := bars.group_of(register)) in counted}
    concerned = (
        device.serial
        for device in views.devices.all()
        if Role.MANAGER in device.roles or any(bars.has_served(device.name, bar) for bar in counted)
    )
    affected = counted.union(map(folded_name, members))
    count = StockCount(
        time_ms=max([survey.time_ms, *(min(one.time_ms + 1, TIME_MS_MAX) for one in views.stock.counts.trusted())]),
        numbers=numbers,
        members=members,
        marks={serial: survey.marks[serial] for serial in concerned if serial in survey.marks},
        deliveries=frozenset(one.digest for one in survey.deliveries if any(bar in affected for bar, _ in one.places)),
    )
    require_fit(count.encode(), lambda: "Count fewer bars at once")
    return count


def expected_stock(count: StockCount, survey: StockSurvey, bar: str, product: int) -> int:
    """Return what a row of the count should find, with the stock of the registers that it covers."""
    levels = (survey.levels.get((place, product)) for place in {folded_name(bar), *count.covered(bar, product)})
    return sum(level.delivered - level.taken for level in levels if level)


async def record_count(venue: Path, count: StockCount) -> None:
    async with open_manager(venue) as device:
        await device.append(Lane.CONTROL, Kind.STOCK_COUNT, count.encode())
