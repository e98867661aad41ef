"""`tapmesh board retire` never strands a money record, and never deletes one."""

import shutil
from contextlib import closing, contextmanager
from copy import replace

import pytest

from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.bank_payout import BankPayout, PayoutMethod
from mesh.payments.storage.high_water import HighWaterFile
from mesh.shell.identity.enrolment import make_device
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from reader.orders.intent import Intent, OpenIntent
from reader.orders.order import order_for_amount
from reader.orders.saved_order import REGISTER_KEY, SAVED_ORDER_KEY, SavedOrder
from reader.register.state import RegisterState
from tests.support.devices.replicas import put, store_logs
from tests.support.hardware.board import ORDERS, READER, FakeBoard, PowerCut
from tests.support.night.closing import ClosingNight


@pytest.fixture
def night(tmp_path):
    return ClosingNight(tmp_path)


@pytest.fixture
def board(tmp_path):
    board = FakeBoard(tmp_path / "board")
    board.enabled, board.running = {ORDERS, READER}, {ORDERS, READER}
    return board


@contextmanager
def own_store(board):
    with closing(BatchStore(board.device / OWN_FILE, Durability.PROCESS)) as store, store.transaction():
        yield store


def install_bar(board, night):
    night.close(night.bar)
    install_open_bar(board, night)


def install_open_bar(board, night):
    night.bar.device.write_directory(board.device)
    store_logs(board.device, *(log for log in night.logs if log is not night.bar))
    with own_store(board) as store:
        put(store, night.bar, 0, night.bar.head_seq)


def assert_refused(board, message):
    assert message in board.tapmesh("retire", code=2)
    assert board.enabled == board.running == {ORDERS, READER} and (board.device / "log.key").exists()


def test_unsettled_sale_prevents_it_without_interrupting_the_reader(board, night):
    install_bar(board, night)
    assert_refused(board, "It has 1 unsettled transaction (EUR 15.00)")
    assert_refused(board, "If the office has revoked it, it cannot sync")
    assert not board.starts


def test_settled_board_is_retired_and_its_data_is_kept(board, night):
    night.acknowledge()
    install_bar(board, night)
    sales = (board.device / OWN_FILE).read_bytes()
    assert board.tapmesh("retire").splitlines()[-1].startswith("Retired.")
    (kept,) = board.path("/var/lib/tapmesh/retired").iterdir()
    assert (kept / OWN_FILE).read_bytes() == sales and not board.device.exists()
    assert not board.enabled and not board.running
    assert board.tapmesh("retire").startswith("Retired already")
    install_bar(board, night)
    board.tapmesh("retire")
    assert len([*kept.parent.glob(f"*/{OWN_FILE}")]) == 2


def test_sale_between_the_check_and_the_stop_prevents_it(board, night):
    night.acknowledge()
    install_bar(board, night)

    def sell(command):
        if command == ("systemctl", "stop", READER):
            first = night.bar.head_seq + 1
            night.band.sell(night.bar, 400)
            with own_store(board) as store:
                put(store, night.bar, first, night.bar.head_seq)

    board.before = sell
    assert_refused(board, "EUR 4.00")


def test_interrupted_retirement_can_be_repeated(board, night):
    night.acknowledge()
    install_bar(board, night)

    def interrupt(command):
        if command == ("systemctl", "disable", ORDERS):
            raise PowerCut

    board.before = interrupt
    with pytest.raises(PowerCut):
        board.tapmesh("retire")
    board.before = lambda command: None
    board.tapmesh("retire")
    assert not board.enabled and not board.device.exists()


def test_open_drawer_and_unfinished_business_prevent_it(board, night):
    night.acknowledge()
    install_bar(board, night)
    with own_store(board) as store:
        store.put_intent(REGISTER_KEY, RegisterState(is_open=True).encode())
    assert_refused(board, "Its cash drawer is open")
    tap = night.band.propose(night.bar.device, Operation.SALE, 500)
    intent = Intent(tap.tap_id, night.band.card, tap.operation, 500, tap.witness, tap.written, 0, tap.document)
    with own_store(board) as store:
        store.put_intent(SAVED_ORDER_KEY, SavedOrder(order_for_amount(500, bytes(16), 0), at_terminal=True).encode())
        store.put_intent(intent.tap_id, OpenIntent(intent, committed=False).encode())
    assert_refused(board, "It has an unfinished order")
    assert_refused(board, "It has 1 unfinished tap")
    assert "--force" not in board.tapmesh("retire", code=2)
    with own_store(board) as store:
        store.put_intent(intent.tap_id, OpenIntent(replace(intent, operation=Operation.TOP_UP), False).encode())
    assert_refused(board, "if the guest has left")


def test_sales_that_the_store_has_lost_prevent_it(board, night):
    night.acknowledge()
    install_bar(board, night)
    lost = KnownHead(night.bar.log_id, night.bar.head_seq + 1, bytes(32))
    HighWaterFile(board.device, night.bar.device.certificate.log_key).update(lambda mark: replace(mark, head=lost))
    assert_refused(board, "This register's latest entries are missing")


@pytest.mark.parametrize("name", [OWN_FILE, REPLICA_FILE, "device.pem"])
def test_unreadable_data_needs_force_and_is_kept(board, night, name):
    night.acknowledge()
    install_bar(board, night)
    (board.device / name).write_bytes(b"damaged" * 1000)
    assert_refused(board, "cannot be read, and may hold unsettled sales")
    assert "Retired with unfinished business" in board.tapmesh("retire", "--force")
    (kept,) = board.path("/var/lib/tapmesh/retired").glob(f"*/{name}")
    assert kept.read_bytes() == b"damaged" * 1000


def test_gateway_must_have_forwarded_what_it_carries(board, night):
    night.acknowledge(without=[night.bar])
    shutil.move(night.replica(), board.device)
    assert_refused(board, "It carries 1 unsettled transaction (EUR 15.00) of other devices")
    night.acknowledge()
    store_logs(board.device, night.logs[-1])
    board.tapmesh("retire")


def test_bar_that_has_sold_must_close_the_night(board, night):
    night.acknowledge()
    install_open_bar(board, night)
    assert_refused(board, "It has not closed night 1")
    night.close(night.bar)
    store_logs(board.device, night.logs[-1])
    assert "still waits for Bar F in night 1, close the night on its behalf" in board.tapmesh("retire")


def test_unused_bar_is_retired_without_closing(board, night):
    spare = night.venue.device("Spare", Role.READER)
    night.office.append(Kind.DEVICE, spare.certificate.der)
    shutil.move(night.replica(spare), board.device)
    assert "still waits for Spare in night 1, write it off as unused" in board.tapmesh("retire")


def test_ledger_waits_for_a_bar_that_it_has_never_heard_from(board, night):
    night.close(night.till)
    shutil.move(night.upload(without=[night.bar]), board.device)
    assert "may still lack sales from Bar F.\n" in board.tapmesh("retire", "--with-ledger", code=2)


def test_ledger_is_retired_only_on_request(board, night):
    night.close(night.till, night.bar)
    shutil.move(night.upload(), board.device)
    assert_refused(board, "--with-ledger")
    board.tapmesh("retire", "--with-ledger")
    assert [*board.path("/var/lib/tapmesh/retired").glob("*/settlement.db")]


def test_ledger_waits_for_the_export_of_signed_payouts(board, night):
    night.close(night.till, night.bar)
    payout = BankPayout(bytes(16), bytes(16), night.band.card, 3500, PayoutMethod.TRANSFER, bytes(32))
    night.open(night.office.device, Lane.CONTROL).append(Kind.BANK_PAYOUT, payout.encode())
    shutil.move(night.upload(), board.device)
    assert "1 signed payout that the office has not exported" in board.tapmesh("retire", "--with-ledger", code=2)


@pytest.mark.parametrize(("register", "has_cash"), [("till", True), ("bar", False)])
def test_uncounted_cash_is_mentioned(board, night, register, has_cash):
    night.close(night.till, night.bar)
    night.acknowledge()
    shutil.move(night.replica(getattr(night, register).device), board.device)
    assert ("Its cash has not been counted" in board.tapmesh("retire")) == has_cash


def test_stopped_gateway_cannot_vouch_for_its_backend(board, night):
    night.acknowledge()
    shutil.move(night.replica(), board.device)
    (board.device / "device.toml").write_text('upstream = "json+https://shop.example/taps"')
    board.running = set()
    assert "must be running" in board.tapmesh("retire", code=2)


def test_board_that_never_joined_has_only_unused_keys(board):
    board.device.parent.mkdir(parents=True, exist_ok=True)
    make_device(board.device, "Bar A")
    assert "never finished joining" in board.tapmesh("retire")
    assert not board.device.exists() and any(board.device.parent.glob("retired/*/log.key"))
