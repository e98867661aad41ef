"""Sign-ins on several screens of one register."""

import pytest
import trio

from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError, StorageError
from mesh.limits import SCREENS_REMEMBERED_MAX
from mesh.payments.entries.staff import Cashier, StaffList, hash_pin
from reader.orders.saved_order import REGISTER_KEY
from reader.register.state import CONSOLE, RegisterState, SignIns, read_register_state
from tests.support.register.receipts import bar
from tests.support.wording import ShiftNotice

__all__ = ["bar"]

ANNA, BEN, CLEO = 1, 2, 3
NOBODY = 0


@pytest.mark.parametrize(
    ("steps", "console_a_and_b"),
    [
        ([("a", ANNA)], (ANNA, ANNA, NOBODY)),
        ([("a", ANNA), ("b", BEN)], (BEN, ANNA, BEN)),
        ([("a", ANNA), ("b", BEN), ("a", NOBODY)], (BEN, NOBODY, BEN)),
        ([("a", ANNA), ("b", BEN), ("b", NOBODY)], (NOBODY, ANNA, NOBODY)),
        ([("a", ANNA), ("b", NOBODY)], (ANNA, ANNA, NOBODY)),
        ([(CONSOLE, CLEO)], (CLEO, CLEO, CLEO)),
        ([(CONSOLE, CLEO), ("a", ANNA)], (CLEO, ANNA, CLEO)),
        ([("a", ANNA), (CONSOLE, CLEO)], (CLEO, ANNA, CLEO)),
        ([(CONSOLE, CLEO), ("a", NOBODY)], (CLEO, NOBODY, CLEO)),
        ([("a", NOBODY), (CONSOLE, CLEO)], (CLEO, CLEO, CLEO)),
        ([("a", ANNA), (CONSOLE, NOBODY)], (NOBODY, ANNA, NOBODY)),
        ([(CONSOLE, NOBODY), ("a", ANNA)], (ANNA, ANNA, NOBODY)),
    ],
)
def test_cashier_of_each_screen_after_sign_ins_and_a_restart(steps, console_a_and_b):
    sign_ins = SignIns()
    for screen, cashier in steps:
        stored = RegisterState(sign_ins.with_cashier(screen, cashier)).encode()
        sign_ins = read_register_state([(REGISTER_KEY, stored)]).sign_ins
    assert tuple(map(sign_ins.cashier_at, (CONSOLE, "a", "b"))) == console_a_and_b


def test_oldest_sign_in_is_evicted():
    sign_ins = SignIns()
    for number in (*range(SCREENS_REMEMBERED_MAX), 0, SCREENS_REMEMBERED_MAX):
        sign_ins = sign_ins.with_cashier(f"16/{number:064}", 2**32 - 1)
    assert len(sign_ins.screens) == SCREENS_REMEMBERED_MAX
    assert [bool(sign_ins.cashier_at(f"16/{number:064}")) for number in range(3)] == [True, False, True]
    assert read_register_state([(REGISTER_KEY, RegisterState(sign_ins).encode())]).sign_ins == sign_ins


def test_shorter_states_of_earlier_releases_are_read():
    released = bytes.fromhex("8207f5")
    assert read_register_state([(REGISTER_KEY, released)]) == RegisterState(SignIns(7), is_open=True)
    with_screen = bytes.fromhex("8407f581826161086161")
    assert read_register_state([(REGISTER_KEY, with_screen)]) == RegisterState(SignIns(7, {"a": 8}, "a"), is_open=True)
    with pytest.raises(StorageError):
        read_register_state([(REGISTER_KEY, bytes.fromhex("8407f5810160"))])


async def publish_staff(device, *numbers):
    names, salt, current = {ANNA: "Anna", BEN: "Ben"}, bytes(16), device.views.staff.current()
    cashiers = tuple(Cashier(number, names[number], hash_pin(f"471{number}", salt)) for number in numbers)
    await device.append(
        Lane.CONTROL, Kind.STAFF, StaffList(salt, cashiers, (current.digest,) if current else ()).encode()
    )


async def test_empty_list_switches_pins_off_and_signs_everyone_out(bar):
    async with bar.running():
        cashiers = bar.register.cashiers
        await publish_staff(bar.device, ANNA)
        await cashiers.sign_in("a", "4711")
        assert cashiers.needs_sign_in("b")
        await publish_staff(bar.device)
        assert not any(map(cashiers.needs_sign_in, ("a", "b", CONSOLE)))
        assert cashiers.at("a") == NOBODY


async def test_removed_cashier_is_signed_out_everywhere_and_for_good(bar):
    async with bar.running():
        await publish_staff(bar.device, ANNA, BEN)
        cashiers, screens = bar.register.cashiers, (CONSOLE, "a", "b", "new")
        async with trio.open_nursery() as nursery:  # None of them overwrites another.
            for screen, pin in ((CONSOLE, "4711"), ("a", "4711"), ("b", "4712")):
                nursery.start_soon(cashiers.sign_in, screen, pin)
        await cashiers.sign_in("a", "4711")
        assert list(map(cashiers.name_at, screens)) == ["Anna", "Anna", "Ben", "Anna"]
        await publish_staff(bar.device, BEN)
        assert list(map(cashiers.name_at, screens)) == ["", "", "Ben", ""]
        await cashiers.sign_out_removed()
        await publish_staff(bar.device, ANNA, BEN)
    async with bar.running():
        assert list(map(bar.register.cashiers.name_at, screens)) == ["", "", "Ben", ""]


@pytest.mark.parametrize(
    "command", ["float 5", "put in 5", "take out 5", "count 5", "print", "back 1", "refund 400", "payout"]
)
async def test_page_without_a_cashier_is_asked_for_a_pin(bar, command):
    async with bar.running():
        admit = bar.register.permissions.admit
        assert await admit(command, "b") == command
        await publish_staff(bar.device, ANNA)
        for other in ("sign out", "sign in 4711"):
            await bar.register.execute(other, "a")
            with pytest.raises(LocalError, match=ShiftNotice.NOBODY_SIGNED_IN):
                await admit(command, "b")
            assert await admit(command, CONSOLE) == command
