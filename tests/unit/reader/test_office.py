"""A queue of wristbands at the office's antenna."""

from collections import defaultdict
from itertools import count

import pytest
import trio

from mesh.office.key_rollout import KeysRefused, turn_on
from reader.chips.emulator import ActiveChip
from reader.chips.image import blank_image
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.profile import ChipLost, DetectedChip
from reader.chips.refusals import REFUSALS_MAX
from reader.chips.timing import Chip
from reader.office import Verdict, open_desk, process_wristbands
from tests.support.couriers.site import Office


class Band:
    def __init__(self):
        self.image = blank_image(None, Chip.NTAG424)

    def activate(self, commands=None):
        """Return a driver. The wristband leaves after `commands` commands."""
        chip, sent = ActiveChip(self.image), count()

        def transceive(command):
            if next(sent) == commands:
                raise ChipLost("removed")
            response, self.image = chip.transceive(command), chip.image
            return response

        return Ntag424Chip(self.image.uid, transceive)

    def is_factory_fresh(self):
        (chip := self.activate()).select()
        return chip.is_factory_fresh()


class Queue:
    """An antenna that finds each (wristband, commands) in one poll."""

    def __init__(self, *presentations):
        self._presentations = list(presentations)

    def poll(self):
        band, commands = self._presentations.pop(0)
        return DetectedChip(band.image.uid, band.activate(commands), 0)

    def activate(self, found):
        return found.target


def verdicts(job, number, *presentations):
    outcomes = process_wristbands(Queue(*presentations), job)
    return [next(outcomes).verdict for _ in range(number)]


@pytest.fixture
def venue(tmp_path):
    return trio.run(Office(tmp_path / "event").create).directory


def test_personalising_needs_keys_to_be_on(venue):
    with open_desk(venue) as desk, pytest.raises(KeysRefused, match="venue keys on"):
        desk.personalising()


def test_each_wristband_counts_once_and_a_torn_one_resumes(venue):
    trio.run(turn_on, venue)
    torn, other = Band(), Band()
    queue = (torn, 14), (torn, 1), (torn, None), (torn, None), (other, None), (torn, None)
    expected = [Verdict.INTERRUPTED, Verdict.DONE, Verdict.DONE, Verdict.UNCHANGED]
    with open_desk(venue) as desk:
        assert verdicts(desk.personalising(), 4, *queue) == expected
        assert not torn.is_factory_fresh()
        assert verdicts(desk.resetting(), 4, *queue) == expected
    assert torn.is_factory_fresh()


def test_another_events_office_leaves_a_wristband_alone(venue, tmp_path, monkeypatch):
    other, band = trio.run(Office(tmp_path / "other").create).directory, Band()
    for office in (venue, other):
        trio.run(turn_on, office)
    versions = defaultdict(count(1).__next__)  # One pair of random events in 255 would share a version.
    monkeypatch.setattr("reader.chips.ntag424.key_version", versions.__getitem__)
    with open_desk(venue) as ours, open_desk(other) as theirs:
        assert verdicts(ours.personalising(), 1, (band, None)) == [Verdict.DONE]
        before = band.image
        for job in (theirs.personalising(), theirs.resetting()):
            assert verdicts(job, 1, *[(band, None)] * REFUSALS_MAX) == [Verdict.REFUSED]
        assert band.image == before, "the chip counts failed authentications"
        assert verdicts(ours.resetting(), 1, (band, None)) == [Verdict.DONE]
