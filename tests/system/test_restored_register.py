"""A real register loses the end of its store in various ways, and a peer returns what it has."""

import json
import shutil

import pytest

from tests.support.processes.commands import CATALOGUE, DOCTOR, READER, STATUS
from tests.support.processes.deployment import LOCAL_OPTIONS, Reader, create_office, enrol, peer_option, publish_list
from tests.support.processes.programs import eventually, run, run_ok, unwrap

pytestmark = pytest.mark.full
REPORT = "mesh.commands.report:report"


class Bar(Reader):
    """Bar A, with Bar B as its peer."""

    def __init__(self, office, stack):
        super().__init__(enrol(office, "Bar A", "reader", "till"), stack)
        self.peer = Reader(enrol(office, "Bar B", "reader"), stack)
        self.backup = office.with_name("backup")

    def connect(self):
        self.peer.start(peer_option(self.program), nfc=False)
        self.sync()

    def sync(self):
        def is_in_sync():
            peers = json.loads(run_ok(STATUS, "--dir", self.directory, "--json"))["peers"]
            return any(peer["in_step"] for peer in peers)

        eventually(is_in_sync)

    def sell(self, order):
        assert self.request(order, "amber", "refused")["event"] == "amber"
        return self.request("cash", "paid")["receipt"]

    def refusal(self, line):
        return self.request(line, "refused", "amber")["reason"]

    def back_up(self):
        """Copy the directory of the idle register, in the middle of its log."""
        self.request("report", "report")
        shutil.rmtree(self.backup, ignore_errors=True)
        shutil.copytree(self.directory, self.backup, ignore=shutil.ignore_patterns("*.sock", "*-shm"))

    def lose(self, pattern, *, restore=True):
        """Cut the power, replace some files by their backups, and start offline."""
        self.program.kill()
        if self.peer.program.process.poll() is None:
            self.peer.program.quit()  # A kill could lose what it has just received.
        for path in self.directory.glob(pattern):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        for path in self.backup.glob(pattern) if restore else ():
            (shutil.copytree if path.is_dir() else shutil.copy)(path, self.directory / path.name)
        self.start(nfc=False)

    def reported_days(self):
        """Return Z number, receipts, takings and running total by day. Both bars must report the same."""
        self.sync()
        self.program.quit()
        self.peer.program.quit()
        reports = []
        for directory in (self.directory, self.peer.directory):
            days = map(json.loads, run_ok(REPORT, "--dir", directory, "--of", "Bar A", "--json").splitlines())
            fields = ("z", "receipts", "sold_minor", "total_minor")
            reports.append([tuple(day[field] for field in fields) for day in days if not day["not_counted"]])
        assert reports[0] == reports[1]
        return reports[0]


@pytest.fixture
def bar(tmp_path, stack):
    """Bar A after receipt 1 and a backup."""
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, "product;price\nBeer;5,00\nWine;18,00\n")
    bar = Bar(office, stack)
    bar.start(nfc=False)
    bar.request("float 100", "drawer")
    assert bar.sell("order 2 wine") == 1
    bar.back_up()
    return bar


def refund_sell_and_count(bar):
    assert [bar.sell("back 1"), bar.sell("order wine")] == [2, 3]
    assert bar.request("count 118", "report")["z"] == 1
    bar.connect()


@pytest.mark.parametrize(("pattern", "restore"), [("*", True), ("own.db*", True), ("own.db*", False)])
def test_returned_history_continues_and_survives_a_restart(bar, pattern, restore):
    refund_sell_and_count(bar)
    bar.lose(pattern, restore=restore)
    if pattern != "*":
        assert bar.program.first("history")["incomplete"]
        assert "lost records" in bar.refusal("back 1")
    bar.connect()
    assert "already been refunded" in bar.refusal("back 1")
    assert bar.request("void", "amber")["notice"] == "nothing_to_void"
    assert bar.request("float 118", "drawer", "refused")["event"] == "drawer", "the lost count closed the drawer"
    first = bar.sell("order beer")
    assert first > 100_000, "receipt 4 may have been handed out, and never synced"
    assert bar.sell("back 3") == first + 1
    bar.lose("nothing")
    bar.request("served", "amber")
    bar.request("report", "report")
    assert bar.sell("order beer") == first + 2
    closed = bar.request("count 110", "report")
    assert (closed["z"], closed["drawer"]["expected_minor"], closed["total_minor"]) == (2, 11_000, 1000)
    bar.connect()
    assert bar.reported_days() == [(1, 3, 1800, 1800), (2, 3, -800, 1000)]


def test_reports_are_true_after_selling_and_counting_before_the_sync(bar):
    refund_sell_and_count(bar)
    bar.lose("*")
    assert bar.sell("order beer") == 2, "nothing shows yet that entries were lost"
    assert bar.request("count 123", "report")["z"] == 1
    bar.request("float 123", "drawer")
    bar.connect()
    assert "issued twice" in bar.refusal("back 2")
    assert bar.sell("order beer") > 100_000
    closed = bar.request("count 128", "report")
    assert (closed["z"], closed["drawer"]["expected_minor"], closed["total_minor"]) == (2, 12_800, 2800)
    assert bar.reported_days() == [(1, 3, 1800, 1800), (1, 1, 500, 2300), (2, 1, 500, 2800)]


def test_deleted_store_repeats_no_number_while_offline(bar):
    refund_sell_and_count(bar)
    bar.lose("own.db*", restore=False)
    bar.request("float 118", "drawer")
    assert bar.sell("order beer") > 100_000
    closed = bar.request("count 123", "report")
    assert (closed["z"], closed["history_incomplete"]) == (2, True)
    bar.connect()
    assert bar.reported_days() == [(1, 3, 1800, 1800), (2, 1, 500, 2300)]


def test_refund_is_cancelled_if_history_returns_before_it_is_paid(bar):
    refund_sell_and_count(bar)
    bar.lose("*")
    bar.request("back 1", "amber")
    bar.connect()
    assert "Enter the refund again" in bar.program.until("refused")["reason"]
    assert bar.request("cash", "paid", "amber", "refused")["event"] != "paid"


def test_partly_paid_order_from_the_backup_is_not_finished_twice(bar):
    bar.request("order wine", "amber")
    assert bar.request("cash 10", "amber")["notice"] == "still_to_pay"
    bar.back_up()
    bar.request("cash", "paid")
    bar.connect()
    bar.lose("*")
    bar.connect()
    assert "was already completed" in bar.program.until("refused")["reason"]
    bar.sell("order beer")
    assert bar.reported_days() == [(None, 3, 5900, 5900)]


def test_log_in_both_stores_is_read_from_the_longer_copy(bar):
    refund_sell_and_count(bar)
    bar.lose("own.db*", restore=False)
    bar.connect()
    bar.program.quit()
    bar.lose("own.db*")
    assert "already been refunded" in bar.refusal("back 1")
    bar.request("float 118", "drawer")
    bar.sell("order beer")
    bar.connect()
    assert bar.reported_days() == [(1, 3, 1800, 1800), (None, 1, 500, 2300)]


def test_store_of_another_device_is_refused_with_a_remedy_that_works(bar):
    other = bar.peer
    other.start(nfc=False).quit()
    bar.program.quit()
    shutil.copy(bar.directory / "own.db", other.directory)
    refused = run(READER, "run", "--dir", other.directory, "--device", "none", *LOCAL_OPTIONS)
    assert refused.returncode and "is the store of Bar A" in unwrap(refused.stdout + refused.stderr)
    assert "is the store of Bar A" in unwrap(run(DOCTOR, "--dir", other.directory, "--device", "none").stdout)
    for path in other.directory.glob("own.db*"):
        path.unlink()
    other.start(nfc=False)
    assert other.request("report", "report")["sold_minor"] == 0
