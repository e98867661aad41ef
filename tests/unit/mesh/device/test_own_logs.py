"""Signing own logs, and recovery from uncommitted entries."""

from __future__ import annotations

import pytest

from mesh.core.chain import parse_genesis
from mesh.core.kinds import Kind, Lane, Role
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.errors import LocalError
from mesh.shell.identity.keys import FileKey
from mesh.shell.identity.signers import LogSigner
from tests.factory import Venue

NOW_MS = 1_780_000_000_000
VENUE = Venue()
BAR = VENUE.device("bar A", Role.READER)
SALE = EntryDraft(Lane.MONEY, Kind.TAP, b"sale")


class FlakyKey(FileKey):
    """A key that is gone for as long as it is told, as one in a token may be."""

    __slots__ = ("gone",)

    def __init__(self) -> None:
        super().__init__(bytes(BAR.log_key))
        self.gone = False

    def sign(self, message: bytes) -> bytes:
        if self.gone:
            raise LocalError("the token is gone")
        return super().sign(message)


def opened(key: FileKey | None = None) -> OpenLogs:
    return OpenLogs(BAR.certificate.der, LogSigner(key or FlakyKey()), [])


def test_one_commit_has_a_batch_for_each_lane_and_what_follows_continues_it() -> None:
    logs = opened()
    runs = logs.sign([SALE, EntryDraft(Lane.CONTROL, Kind.FORK_PROOF, b"proof"), SALE], NOW_MS, bytes)
    assert {lane: run.last_seq for lane, run in runs.items()} == {Lane.MONEY: 2, Lane.CONTROL: 1}
    logs.committed(runs)
    (following,) = logs.sign([SALE], NOW_MS, bytes).values()
    assert (following.first_seq, following.prev) == (3, runs[Lane.MONEY].tip_id)


def test_what_was_signed_and_never_stored_ends_its_log_and_the_next_one_names_it() -> None:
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


def test_device_whose_key_was_away_for_a_moment_goes_on_in_a_new_log() -> None:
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


def test_lane_that_is_only_to_be_opened_is_opened_once() -> None:
    logs, opening = opened(), EntryDraft(Lane.MONEY, Kind.GENESIS, b"")
    runs = logs.sign([opening], NOW_MS, bytes)
    assert runs[Lane.MONEY].last_seq == 0
    logs.committed(runs)
    assert logs.sign([opening], NOW_MS, bytes) == {}
