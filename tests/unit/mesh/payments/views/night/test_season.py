"""The work of finding the nights follows their number, although each close and genesis repeats the earlier logs."""

import cProfile
import pstats

from mesh.core.chain import parse_genesis, validate_batch
from mesh.payments.device.closing import archive_drafts
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.nights import find_nights
from tests.support.night.event import Bar, Event


class SeasonBar(Bar):
    """A bar that keeps its views, as a running one does."""

    def __init__(self, event):
        super().__init__(event, "bar")
        self._views, self._folded = DeviceViews(event.venue.root), {}

    def views(self):
        for log in self.event.logs:
            if entries := log.entries[self._folded.get(log.log_id, 0) :]:
                genesis = parse_genesis(log.entries[0], self.event.venue.root)
                self._views.fold(validate_batch(log.log_id, entries), genesis, None)
                self._folded[log.log_id] = len(log.entries)
        return self._views

    def trade(self, nights):
        for _ in range(nights):
            self.open()
            self.sell()
            self.close()
            self.crash()
            for draft in archive_drafts(find_nights(self.views())[-1].end_body()):
                self.event.office.append(draft.kind, draft.body)


def count_calls(views):
    with cProfile.Profile() as profile:
        find_nights(views)
    return pstats.Stats(profile).total_calls


def test_four_times_the_nights_take_at_most_four_times_the_calls():
    bar = SeasonBar(Event())
    bar.trade(6)
    calls = count_calls(bar.views())
    bar.trade(18)
    assert count_calls(bar.views()) <= 4 * calls
    assert [list(night.spans) for night in find_nights(bar.views())] == [
        [log.log_id] for log in bar.logs if log in bar.sold_in
    ]
