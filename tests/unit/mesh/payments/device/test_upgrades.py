"""Which devices cannot read acknowledgement batches, judging by their logs."""

from itertools import permutations
from random import Random

from mesh.core.chain import KnownHead, parse_genesis
from mesh.core.entry import LOG_ID_BYTES, entry_id
from mesh.core.kinds import Kind, Lane, Role
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.payments.device.nonces import LogNonces
from mesh.payments.device.upgrades import UpgradeTracker
from mesh.replication.frontier import LogState
from mesh.shell.identity.keys import FileKey
from mesh.shell.identity.signers import LogSigner
from tests.support.factory import LogWriter, Venue

VENUE = Venue()
BAR, OTHER = (VENUE.device(name, Role.READER) for name in ("bar", "other"))


def state(genesis):
    return LogState(entry_id(genesis)[:LOG_ID_BYTES], parse_genesis(genesis, VENUE.root), {})


def upgraded(device, *earlier):
    """Return a log that this version opens after the `earlier` ones."""
    heads = [KnownHead(log.log_id, log.head_seq, log.head_id) for log in earlier]
    logs = OpenLogs(device.certificate.der, LogSigner(FileKey(bytes(device.log_key))), heads)
    LogNonces(logs)
    (batch,) = logs.sign([EntryDraft(Lane.MONEY, Kind.GENESIS, b"")], 0, Random(1).randbytes).values()
    log = LogWriter(device)
    log.log_id, log.entries, log.ids = batch.log_id, list(batch.entries), list(batch.ids)
    return log


def outdated(*logs, revoked=()):
    """Return the names of the outdated devices, which must not depend on the order in which `logs` arrive."""
    results = set()
    for order in permutations(logs):
        known = {}
        tracker = UpgradeTracker(known, revoked)
        for log in order:
            tracker.outdated()
            known[log.log_id] = state(log.entries[0])
        results.add(tuple(device.name for device in tracker.outdated()))
    (names,) = results
    return names


def test_upgrade_and_downgrade_show_with_the_next_log():
    released = LogWriter(BAR)
    new = upgraded(BAR, released)
    downgraded = LogWriter(BAR, number=1, known=[released, new])
    assert outdated(released) == ("bar",)
    assert outdated(released, new) == ()
    assert outdated(released, new, downgraded) == ("bar",)
    assert outdated(released, new, downgraded, upgraded(BAR, downgraded)) == ()


def test_revoked_device_does_not_count():
    assert outdated(LogWriter(BAR), LogWriter(OTHER), revoked={BAR.certificate.serial}) == ("other",)


def test_device_cannot_declare_another_one_upgraded():
    released = LogWriter(BAR)
    assert outdated(released, upgraded(OTHER, released)) == ("bar",)
