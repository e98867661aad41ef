"""Signing own logs, and recovery from uncommitted entries."""

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import is_acknowledgement_log
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.errors import LocalError
from mesh.payments.device.nonces import LogNonces
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.fields import KIND
from mesh.payments.views.device_views import DeviceViews
from mesh.shell.identity.keys import FileKey
from mesh.shell.identity.signers import LogSigner
from tests.support.factory import Venue

NOW_MS = 1_780_000_000_000
VENUE = Venue()
BAR = VENUE.device("bar A", Role.READER)
SALE = EntryDraft(Lane.MONEY, Kind.TAP, b"sale")


class FlakyKey(FileKey):
    """A key that fails while `gone` is set, like an unplugged token."""

    __slots__ = ("gone",)

    def __init__(self):
        super().__init__(bytes(BAR.log_key))
        self.gone = False

    def sign(self, message):
        if self.gone:
            raise LocalError("the token is gone")
        return super().sign(message)


def opened(key=None):
    logs = OpenLogs(BAR.certificate.der, LogSigner(key or FlakyKey()), [])
    LogNonces(logs)
    return logs


def test_commit_has_one_batch_per_lane():
    logs = opened()
    batches = logs.sign([SALE, EntryDraft(Lane.CONTROL, Kind.FORK_PROOF, b"proof"), SALE], NOW_MS, bytes)
    assert {lane: batch.last_seq for lane, batch in batches.items()} == {Lane.MONEY: 2, Lane.CONTROL: 1}
    logs.committed(batches)
    (following,) = logs.sign([SALE], NOW_MS, bytes).values()
    assert (following.first_seq, following.prev) == (3, batches[Lane.MONEY].tip_id)
    for batch in (*batches.values(), following):
        assert batch == validate_batch(batch.log_id, batch.entries)


def test_uncommitted_entry_forces_a_new_log():
    logs = opened()
    stored = logs.sign([SALE], NOW_MS, bytes)
    logs.committed(stored)
    logs.sign([SALE], NOW_MS, bytes)
    (following,) = logs.sign([SALE], NOW_MS, bytes).values()
    assert (following.first_seq, following.last_seq) == (0, 1)
    genesis = parse_genesis(following.entries[0], VENUE.root)
    assert [(head.log_id, head.seq, head.id) for head in genesis.known_heads] == [
        (stored[Lane.MONEY].log_id, 1, stored[Lane.MONEY].tip_id)
    ]


def test_key_failure_forces_a_new_log():
    key = FlakyKey()
    logs = opened(key)
    logs.committed(logs.sign([SALE], NOW_MS, bytes))
    key.gone = True
    for _ in range(2):
        with pytest.raises(LocalError):
            logs.sign([SALE], NOW_MS, bytes)
    key.gone = False
    (following,) = logs.sign([SALE], NOW_MS, bytes).values()
    assert following.first_seq == 0


def test_opening_a_lane_is_idempotent():
    logs, opening = opened(), EntryDraft(Lane.MONEY, Kind.GENESIS, b"")
    batches = logs.sign([opening], NOW_MS, bytes)
    assert batches[Lane.MONEY].last_seq == 0
    logs.committed(batches)
    assert logs.sign([opening], NOW_MS, bytes) == {}


def test_acknowledgements_get_a_control_log_of_their_own():
    kinds = (Kind.RECEIPT, Kind.REVOCATION, Kind.ACK_BATCH, Kind.CHECK_ANSWER)
    batches = opened().sign([EntryDraft(Lane.CONTROL, kind, b"") for kind in kinds], NOW_MS, bytes).values()
    geneses = [parse_genesis(batch.entries[0], VENUE.root) for batch in batches]
    assert [(genesis.lane, is_acknowledgement_log(genesis)) for genesis in geneses] == [
        (Lane.CONTROL, True),
        (Lane.CONTROL, False),
    ]
    assert [[fields[KIND] for fields in batch.fields[1:]] for batch in batches] == [list(kinds[::2]), list(kinds[1::2])]


def test_acknowledgement_during_a_shutdown_is_not_taken_for_a_restart():
    logs, views = opened(), DeviceViews(VENUE.root)
    for kind, body in ((Kind.END, EndBody(None, ()).encode()), (Kind.ACK_BATCH, b"")):
        batches = logs.sign([EntryDraft(Lane.CONTROL, kind, body)], NOW_MS, bytes)
        logs.committed(batches)
        (batch,) = batches.values()
        views.fold(batch, parse_genesis(batch.entries[0], VENUE.root), None)
    assert [reader.device for reader in views.ends.ended(views.trust.counts)] == [BAR.certificate]
