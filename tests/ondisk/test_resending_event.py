"""A backend's doubt and a rewound cursor open whole, and are resolved. See `make_resending_event.py`.

Ann topped up 30.00, and spent 6.00 and 13.00. The backend "doubted" acknowledged those taps with a web page.
The backend "rewound" received them, and `gateway resend` then queued them again while the ledger was stopped.
"""

import json

import pytest

from tests.ondisk.figures import assert_same_json
from tests.ondisk.make_resending_event import read_backends, resend, start_backend, start_ledger
from tests.ondisk.make_team_event import TeamFestival
from tests.ondisk.recorded_reports import assert_same_device_reports
from tests.support.processes.deployment import stop
from tests.support.processes.event import unpack_event

pytestmark = pytest.mark.full


def wait_for_deliveries(ledger, taps):
    """Wait until the ledger has recorded that backends acknowledged this many further taps."""
    while taps > 0:
        taps -= ledger.until("told")["taps"]


def test_doubt_and_rewind_are_reported_until_each_tap_is_sent_again_once(tmp_path):
    """This is one test, because the backends' ports are fixed."""
    directory = unpack_event("f3c1a74c-resending", tmp_path).directory
    recorded = json.loads((directory / "backends.json").read_bytes())
    assert recorded["backends"]["doubted"]["is_in_doubt"] and recorded["backends"]["rewound"]["is_resending"]
    with TeamFestival(directory) as event:
        assert_same_device_reports(event)
        assert read_backends(event) == recorded["backends"]

    with TeamFestival(directory) as event:
        doubted = start_backend(event, "doubted")
        rewound = start_backend(event, "rewound")
        ledger = start_ledger(event)
        wait_for_deliveries(ledger, 3)
        assert not doubted, "only the operator can decide to resend what a web page acknowledged"
        resend(event, "doubted")
        wait_for_deliveries(ledger, 3)
        stop(ledger)
    assert_same_json(doubted, recorded["taps"], "doubted")
    assert_same_json(rewound, recorded["taps"], "rewound")

    with TeamFestival(directory) as event:
        for backend in read_backends(event).values():
            assert not (backend["is_in_doubt"] or backend["is_resending"] or backend["is_queued"])
