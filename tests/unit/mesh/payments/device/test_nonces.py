"""The night, the bar and the features that a device's logs state."""

import pytest

from mesh.core.chain import parse_genesis
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.payments.device.nonces import LogNonces
from mesh.shell.identity.keys import FileKey
from mesh.shell.identity.signers import LogSigner
from tests.support.factory import Venue

VENUE = Venue()
BAR = VENUE.device("bar A", Role.READER)


@pytest.fixture
def logs():
    return OpenLogs(BAR.certificate.der, LogSigner(FileKey(bytes(BAR.log_key))), [])


def append(logs, lane=Lane.MONEY, kind=Kind.TAP):
    """Return the nonce of the log that the entry opens, without its random part, or None if it opens none."""
    batches = logs.sign([EntryDraft(lane, kind, b"")], 0, bytes)
    logs.committed(batches)
    (batch,) = batches.values()
    if batch.first_seq > 0:
        return None
    return parse_genesis(batch.entries[0], VENUE.root).nonce.rstrip(b"\0")


def test_every_log_states_the_night_and_only_money_logs_state_the_bar(logs):
    nonces = LogNonces(logs)
    logs.prepare(Lane.MONEY, 0, bytes)  # The changes below outdate this genesis.
    nonces.flag_money_logs(LogFlag.RECORDS_PRINTS)
    nonces.enter_night(2)
    nonces.enter_bar(b"bar")
    assert append(logs) == b"flags\x8d\x00\x02bar"
    assert append(logs, Lane.CONTROL, Kind.END) == b"flags\x09\x00\x02"
    assert append(logs, Lane.TELEMETRY, Kind.HEARTBEAT) == b"flags\x09\x00\x02"
    assert append(logs, Lane.CONTROL, Kind.ACK_BATCH) == b"flags\x1b\x00\x02"


def test_only_another_night_or_bar_opens_another_money_log(logs):
    nonces = LogNonces(logs)
    assert append(logs) == b"flags\x01"
    nonces.enter_night(1)
    assert append(logs) == b"flags\x09\x00\x01"
    nonces.enter_bar(b"bar")
    assert append(logs) == b"flags\x89\x00\x01bar"
    nonces.enter_night(1)
    nonces.enter_bar(b"bar")
    assert append(logs) is None
