"""A register logs an unknown writer's record once it can verify it, and never before."""

import pytest

from reader.tap.unverified_reads import UNVERIFIED_READS_MAX, UnverifiedReads
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.search import parse_history, run_history

NEW_TILL = "partition@C lose replace_register partition"
STORIES = {
    "first write": f"{NEW_TILL} confirm_declined_top_up lose buy@C",
    "later write": f"top_up@B=30 {NEW_TILL} top_up lose buy@C",
    "restart": f"{NEW_TILL} top_up lose buy@C restart@C",
}


@pytest.mark.parametrize("manager", ["", "hurried"])
@pytest.mark.parametrize("story", STORIES.values(), ids=STORIES)
def test_lost_tills_top_up_is_paid(story, manager):
    outcome = run_history(parse_history(f"{story} {manager}"))
    assert "declined (unknown_writer)" in str(outcome)
    assert not outcome.violations and not outcome.excused, f"\n{outcome}"


@pytest.mark.parametrize("is_damaged", [False, True])
def test_only_a_verified_record_is_logged_and_only_once(is_damaged):
    with after(f"{NEW_TILL} top_up lose") as event:
        (card,) = event.counters.cards.values()
        memory, bar = event.person(parse_history("buy").steps[0]).chips[-1].memory, event.venue.readers[-1]
        if is_damaged:
            memory.write(0, memory.slots[0][:-1] + bytes([memory.slots[0][-1] ^ 1]))
        play(event, "buy@C")
        assert not bar.cards.sightings.entries(card)
        closing.gather(event)
        bar.restart()
        for _ in range(4):
            bar.tick()
        assert len(bar.cards.sightings.entries(card)) == (not is_damaged)


def test_oldest_read_makes_room():
    with after("top_up") as event:
        written, blank = event.person(parse_history("buy").steps[0]).chips[-1].memory.content
        keys = event.office.devices.sealing_keys
        reads = UnverifiedReads()
        reads.restore([(written, blank)])
        assert reads.pop_verified(keys) is not None
        damaged = ((written[:-2] + number.to_bytes(2), blank) for number in range(UNVERIFIED_READS_MAX))
        reads.restore([(written, blank), *damaged])
        assert not any(reads.pop_verified(keys) for _ in range(UNVERIFIED_READS_MAX + 1))
