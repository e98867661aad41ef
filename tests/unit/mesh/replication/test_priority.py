"""A node that is far behind receives what matters most first, across all logs, and live entries do not wait."""

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.replication import events
from mesh.replication.frontier import Branch, Frontier, LogSummary
from mesh.replication.messages import Announce, FrontierPart, Want, encode_message
from mesh.replication.priority import BACKGROUND_LOG_ENTRIES, Priority, in_transfer_order, priority_of
from tests.support.factory import NOON_MS, LogWriter, Venue
from tests.support.replication.network import MemoryHost, World, runs_of
from tests.support.replication.node_driver import KIND, OneNode, SentMessage, at, genesis_of, holding, run_of, written

DAY_MS = 86_400_000
VENUE = Venue()
BARS = [VENUE.device(f"bar {number}", Role.READER) for number in range(8)]
GATEWAY, OFFICE = VENUE.device("gateway", Role.GATEWAY), VENUE.device("office", Role.MANAGER)
LOW, HIGH = sorted((VENUE.device(name, Role.READER) for name in "ab"), key=lambda device: device.certificate.serial)


def log_of(device, lane, day, entries=2, kind=KIND, **options):
    log = LogWriter(device, lane, number=day, time_ms=NOON_MS + day * DAY_MS, **options)
    for _ in range(entries):
        log.append(kind, b"")
    return log


def daily(lane, day, entries=2):
    return [log_of(bar, lane, day, entries) for bar in BARS]


CONTROL = [log_of(OFFICE, Lane.CONTROL, 0), log_of(GATEWAY, Lane.CONTROL, 2), *daily(Lane.CONTROL, 0)]
MONEY = [daily(Lane.MONEY, day, 10) for day in (2, 1, 0)]
RELEASED_RECEIPTS = log_of(GATEWAY, Lane.CONTROL, 0, 3 * BACKGROUND_LOG_ENTRIES, Kind.RECEIPT)
BATCHES = log_of(GATEWAY, Lane.CONTROL, 1, 10, Kind.ACK_BATCH, flags=LogFlag.ACKNOWLEDGEMENTS)
STANDINGS = log_of(VENUE.device("ledger", Role.SETTLEMENT), Lane.CONTROL, 2, 100, flags=LogFlag.STANDINGS)
CLASSES = [CONTROL, [STANDINGS], *MONEY, [BATCHES, RELEASED_RECEIPTS, *daily(Lane.TELEMETRY, 2)]]
CLASS_OF = {log.log_id: number for number, logs in enumerate(CLASSES) for log in logs}


class Spare(MemoryHost):
    """Records the order in which logs arrive."""

    def __init__(self, world, device):
        super().__init__(world, device, "")
        self.arrivals = []
        world.hosts.append(self)

    def carry_out(self, effect):
        if isinstance(effect, events.Accepted):
            self.arrivals.append(effect.run.log_id)
        super().carry_out(effect)


def store(host, log, first_seq=0):
    for batch in runs_of(log, first_seq, length=4):
        host.post(events.BatchImported(genesis_of(log), batch))


def veteran(world, device):
    host = world.join(device)
    for log in sorted((log for logs in CLASSES for log in logs), key=lambda log: log.log_id):
        store(host, log)
    return host


@pytest.fixture
def small_frames(monkeypatch):
    """Scale frames and windows down, so that these 45 logs exceed them as a festival's do."""
    monkeypatch.setattr("mesh.replication.anti_entropy.LOGS_PER_FRAME", 4)
    monkeypatch.setattr("mesh.replication.anti_entropy.DIGESTS_PER_FRAME", 12)
    monkeypatch.setattr("mesh.replication.fetch_scheduler.WINDOW_ENTRIES", 20)


@pytest.mark.usefixtures("small_frames")
@pytest.mark.parametrize(("device", "peer"), [(LOW, HIGH), (HIGH, LOW)], ids=["spare leads", "spare follows"])
def test_spare_receives_control_then_standings_then_newest_money_then_the_rest(device, peer):
    world = World(seed=1)
    spare, bar = Spare(world, device), veteran(world, peer)
    world.connect(spare, bar)
    world.heal()
    classes = [CLASS_OF[log_id] for log_id in spare.arrivals]
    assert classes == sorted(classes)
    assert spare.arrivals[0] == CONTROL[0].log_id, "the office's log is the very first"
    assert spare.node.frontier.digest() == bar.node.frontier.digest()


@pytest.mark.usefixtures("small_frames")
def test_several_peers_together_keep_the_order():
    world = World(seed=2)
    spare = Spare(world, LOW)
    for peer in (HIGH, *BARS[:2]):
        world.connect(spare, veteran(world, peer))
    world.heal()
    classes = [CLASS_OF[log_id] for log_id in spare.arrivals]
    last_of_today = max(index for index, number in enumerate(classes) if number <= 2)
    assert max(classes[:last_of_today]) < 5, "no acknowledgement precedes today's taps"
    assert set(spare.arrivals) == set(CLASS_OF)


@pytest.mark.parametrize(
    ("lane", "author", "kind", "flags"),
    [
        (Lane.CONTROL, OFFICE, KIND, None),
        (Lane.MONEY, BARS[0], KIND, None),
        (Lane.CONTROL, GATEWAY, Kind.ACK_BATCH, LogFlag.ACKNOWLEDGEMENTS),
    ],
    ids=["control", "taps", "acknowledgements"],
)
@pytest.mark.parametrize("is_new_log", [False, True])
def test_live_entries_overtake_a_backlog(lane, author, kind, flags, is_new_log):
    world, live = World(seed=3), log_of(author, lane, 3, kind=kind, flags=flags)
    spare, bar = Spare(world, LOW), world.join(HIGH)
    link = world.connect(spare, bar).other
    if not is_new_log:
        store(bar, live)
    world.heal()
    for log in MONEY[0]:
        store(bar, log)
    spare.post(events.Received(link.other.number, encode_message(summaries(*MONEY[0]))))
    exchange_frames(link)
    assert len(link.outbox.transfers) >= len(MONEY[0])
    spare.arrivals.clear()
    live.append(kind, b"")
    store(bar, live, 0 if is_new_log else live.head_seq)
    world.tick()
    exchange_frames(link)
    world.heal()
    assert spare.arrivals[0] == live.log_id


def test_backlog_of_a_control_log_overtakes_queued_standing_updates():
    world, office = World(seed=3), log_of(OFFICE, Lane.CONTROL, 3, 100)
    spare, bar = Spare(world, LOW), world.join(HIGH)
    link = world.connect(spare, bar).other
    world.heal()
    for log in (STANDINGS, office):
        store(bar, log)
        spare.post(events.Received(link.other.number, encode_message(summaries(log))))
        exchange_frames(link)
    world.heal()
    assert list(dict.fromkeys(spare.arrivals)) == [office.log_id, STANDINGS.log_id]


def exchange_frames(end):
    """Deliver protocol frames in both directions, as on a link whose transfers are not getting through."""
    for side in (end, end.other) * 2:
        side.owner.post(events.Tick())
        data, side.outbox.frames = b"".join(side.outbox.frames), []
        side.other.owner.post(events.Received(side.other.number, data))


def test_newest_log_of_a_device_comes_first_whatever_its_clock_says():
    never_restarted = log_of(BARS[0], Lane.MONEY, 0)
    closed_early, closed_late = log_of(BARS[1], Lane.MONEY, 1), log_of(BARS[2], Lane.MONEY, 0)
    clock_reset = log_of(BARS[1], Lane.MONEY, -9000, known=[closed_early])
    restarted = log_of(BARS[2], Lane.MONEY, 2, known=[closed_late])
    logs = [restarted, never_restarted, clock_reset, closed_late, closed_early]
    frontier = Frontier()
    for log in logs:
        frontier.open_log(log.log_id, genesis_of(log))
    assert [log.log_id for log in in_transfer_order(frontier, sorted(frontier.logs))] == [log.log_id for log in logs]


@pytest.mark.parametrize(
    ("log", "priority"),
    [(RELEASED_RECEIPTS, Priority.BACKGROUND), (written(GATEWAY, 100, lane=Lane.CONTROL), Priority.CONTROL)],
)
def test_long_control_log_is_classified_again_after_a_restart(log, priority):
    bar = OneNode(LOW)
    branch = Branch(0, 0, bytes(32), at(log), None, attached=True, tips=[at(log)])
    (read,) = bar.node.restore(log.log_id, genesis_of(log), [branch], own=False)
    ((segment,),) = read.pieces
    bar.does(events.ReadBackDone(read.token, [log.entries[segment.first_seq : segment.last_seq + 1]]))
    assert priority_of(bar.node.frontier, bar.node.frontier.logs[log.log_id]) is priority


def wanted(effects):
    return [one.message.log_id for one in effects if isinstance(one, SentMessage) and isinstance(one.message, Want)]


def summaries(*logs):
    return FrontierPart(tuple(LogSummary(log.log_id, (at(log),), ()) for log in logs))


def test_oversized_log_is_requested_last_from_a_peer_that_advertises_it_first(monkeypatch):
    monkeypatch.setattr("mesh.replication.anti_entropy.OVERSIZED_ENTRIES", 50)
    spare, money = holding(LOW), MONEY[0][0]
    spare.meets(1, HIGH)
    assert wanted(spare.hears(1, summaries(RELEASED_RECEIPTS, money))) == [money.log_id]
    assert wanted(spare.hears_run(1, run_of(money))) == [RELEASED_RECEIPTS.log_id]
    assert wanted(spare.hears(1, summaries(MONEY[0][1]))) == [MONEY[0][1].log_id], "it does not block later offers"


@pytest.mark.usefixtures("small_frames")
def test_announced_entries_are_requested_although_the_window_is_full():
    spare, revocation = holding(LOW), CONTROL[0]
    spare.meets(1, HIGH)
    assert wanted(spare.hears(1, summaries(*MONEY[0]))) == [log.log_id for log in MONEY[0][:2]]
    assert wanted(spare.hears(1, Announce(((revocation.log_id, at(revocation)),)))) == [revocation.log_id]


def test_request_completes_when_the_log_has_grown_beyond_its_target():
    spare, log = holding(LOW), MONEY[0][0]
    spare.meets(1, HIGH)
    spare.hears(1, FrontierPart((LogSummary(log.log_id, (at(log, 5),), ()),)))
    spare.hears_run(1, run_of(log))
    assert spare.node.pending_logs == 0
