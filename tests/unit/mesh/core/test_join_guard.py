"""Connection and guess limits of the join server."""

import pytest

from mesh import limits
from mesh.core.join_guard import GuardAction, JoinGuard

BAD, GOOD = "192.0.2.66", "192.0.2.7"


def test_connections_per_address_limit():
    guard = JoinGuard()
    assert [guard.admit(BAD) for _ in range(limits.JOIN_CONNECTIONS_PER_ADDRESS_MAX + 1)] == [
        *[True] * limits.JOIN_CONNECTIONS_PER_ADDRESS_MAX,
        False,
    ]
    guard.leave(BAD)
    assert [guard.admit(BAD), guard.admit(BAD)] == [True, False]
    assert guard.admit(GOOD) is True


def test_one_that_left_makes_room_for_exactly_one():
    guard = JoinGuard()
    everybody = [f"192.0.2.{number}" for number in range(limits.JOIN_CONNECTIONS_MAX)]
    assert all(guard.admit(address) for address in everybody)
    assert guard.admit("198.51.100.1") is False
    guard.leave(everybody[0])
    assert guard.admit("198.51.100.1") is True
    assert guard.admit("198.51.100.2") is False


def test_refused_connection_is_not_counted():
    guard = JoinGuard()
    for _ in range(limits.JOIN_CONNECTIONS_PER_ADDRESS_MAX + 10):
        guard.admit(BAD)
    others = [guard.admit(f"198.51.100.{number}") for number in range(limits.JOIN_CONNECTIONS_MAX)]
    assert sum(others) == limits.JOIN_CONNECTIONS_MAX - limits.JOIN_CONNECTIONS_PER_ADDRESS_MAX


def test_leave_requires_admit():
    guard = JoinGuard()
    with pytest.raises(AssertionError):
        guard.leave(GOOD)
    guard.admit(GOOD)
    guard.admit(GOOD)
    guard.leave(GOOD)
    guard.leave(GOOD)
    with pytest.raises(AssertionError):
        guard.leave(GOOD)


def test_address_is_blocked_at_the_guess_limit():
    guard = JoinGuard()
    verdicts = [guard.wrong_code(BAD) for _ in range(limits.JOIN_WRONG_CODES_PER_ADDRESS_MAX + 2)]
    assert verdicts == [
        *[GuardAction.GO_ON] * (limits.JOIN_WRONG_CODES_PER_ADDRESS_MAX - 1),
        GuardAction.SHUT_OUT,
        GuardAction.GO_ON,
        GuardAction.GO_ON,
    ]
    assert guard.wrong == limits.JOIN_WRONG_CODES_PER_ADDRESS_MAX + 2
    assert guard.admit(BAD) is False
    assert guard.wrong_code(GOOD) is GuardAction.GO_ON
    assert guard.admit(GOOD) is True


def test_address_one_wrong_code_short_of_its_bound_is_still_served():
    guard = JoinGuard()
    for _ in range(limits.JOIN_WRONG_CODES_PER_ADDRESS_MAX - 1):
        guard.wrong_code(BAD)
    assert guard.admit(BAD) is True


def test_office_closes_at_its_last_wrong_code_and_stays_closed():
    guard = JoinGuard(wrong=limits.JOIN_WRONG_CODES_MAX - 2)
    verdicts = [guard.wrong_code(GOOD), guard.wrong_code(GOOD), guard.wrong_code(BAD)]
    assert verdicts == [GuardAction.GO_ON, GuardAction.CLOSE, GuardAction.CLOSE]
    assert guard.wrong == limits.JOIN_WRONG_CODES_MAX + 1
    assert 300 * limits.JOIN_WRONG_CODES_MAX / 2**56 < 1e-9, "probability of guessing one of 300 codes"


def test_each_device_is_answered_up_to_the_limit():
    guard = JoinGuard()
    answered = [guard.may_answer(b"one") for _ in range(limits.JOIN_ANSWERS_PER_DEVICE_MAX + 2)]
    assert answered == [*[True] * limits.JOIN_ANSWERS_PER_DEVICE_MAX, False, False]
    assert guard.may_answer(b"other") is True
    assert guard.may_answer(b"one") is False


def test_guards_count_each_for_itself():
    first, second = JoinGuard(), JoinGuard()
    for _ in range(limits.JOIN_WRONG_CODES_PER_ADDRESS_MAX):
        first.wrong_code(BAD)
    assert (first.admit(BAD), second.admit(BAD), second.wrong) == (False, True, 0)
