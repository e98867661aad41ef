"""A device skips exactly the signatures that a trusted ledger has found valid."""

from copy import replace

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.running.device import open_device
from mesh.replication.events import BatchImported
from tests.support.factory import LogWriter
from tests.support.replication.batches import genesis_of, part
from tests.support.settlement.epochs import GATEWAY, SERVICES, VENUE, batch, epoch

SERVICE = SERVICES[0]
AUTHOR, REGISTER = (VENUE.device(name, Role.READER) for name in ("author", "register"))
ENTRIES = 30
BATCH_ENTRIES = 10
BAD_SEQ = 12


@pytest.fixture
def directory(tmp_path):
    return REGISTER.write_directory(tmp_path / "register")


def money_log(bad_seq=None):
    log = LogWriter(AUTHOR)
    for seq in range(1, ENTRIES):
        (log.append_forged if seq == bad_seq else log.append)(999, b"")
    return log


def attestation(log, seq=ENTRIES - 1, signer=SERVICE, **changes):
    ack = Acknowledgement(log.log_id, seq, log.ids[seq], seq + 1, 0, seq + 1, 0, (), epoch(0), signer.certificate.der)
    return Kind.RECEIPT, sign_acknowledgement(signer.sign, replace(ack, **changes))


async def catch_up(device, log, statement):
    """Receive a log, and then a gateway's log with one statement. Return when all verification has ended."""
    for first_seq in range(0, ENTRIES, BATCH_ENTRIES):
        device.post(BatchImported(genesis_of(log), part(log, first_seq, first_seq + BATCH_ENTRIES - 1)))
    carrier = LogWriter(GATEWAY, Lane.CONTROL)
    carrier.append(*statement)
    device.post(BatchImported(genesis_of(carrier), replace(part(carrier, 0, 1), is_signed=True)))
    await device.verifier.wait_idle()


@pytest.mark.parametrize(("seq", "skipped"), [(8, 0), (9, 10), (18, 10), (ENTRIES - 1, ENTRIES)])
async def test_only_the_batches_that_end_after_the_attested_head_are_verified(directory, seq, skipped):
    log = money_log()
    async with open_device(directory) as device:
        await catch_up(device, log, attestation(log, seq))
        assert (device.verifier.skipped, device.verifier.verified) == (skipped, ENTRIES - skipped)


async def test_bad_signature_directly_after_the_attested_head_is_found(directory):
    log = money_log(BAD_SEQ)
    async with open_device(directory) as device:
        await catch_up(device, log, attestation(log, BAD_SEQ - 1))
        assert device.node.untrusted_from == {log.log_id: BAD_SEQ}


UNCONVINCING = {
    "a batch": lambda log: (Kind.ACK_BATCH, batch(SERVICE, 0, {log.log_id: ENTRIES - 1})),
    "signed before verification": lambda log: attestation(log, verified_up_to=BAD_SEQ),
    "with a quarantined entry": lambda log: attestation(log, set_aside_count=1, set_aside=(log.ids[BAD_SEQ],)),
    "of another branch": lambda log: attestation(money_log()),
    "beyond the stored head": lambda log: attestation(log, head_seq=40, count=41, verified_up_to=41),
    "signed by a gateway": lambda log: attestation(log, signer=GATEWAY),
    "forged": lambda log: (Kind.RECEIPT, attestation(log)[1][:-64] + bytes(64)),
}


@pytest.mark.parametrize("statement", UNCONVINCING.values(), ids=UNCONVINCING)
async def test_other_acknowledgements_hide_no_bad_signature(directory, statement):
    log = money_log(BAD_SEQ)
    async with open_device(directory) as device:
        await catch_up(device, log, statement(log))
        assert (device.verifier.skipped, device.node.untrusted_from) == (0, {log.log_id: BAD_SEQ})


async def test_manager_verifies_everything_itself(tmp_path):
    log = money_log(BAD_SEQ)
    async with open_device(VENUE.device("office", Role.MANAGER).write_directory(tmp_path / "office")) as office:
        await catch_up(office, log, attestation(log))
        assert (office.verifier.skipped, office.node.untrusted_from) == (0, {log.log_id: BAD_SEQ})


async def test_restart_verifies_nothing_again(directory):
    log = money_log()
    async with open_device(directory) as device:
        await catch_up(device, log, attestation(log, 24))
    async with open_device(directory) as device:
        await device.verifier.wait_idle()
        assert (device.verifier.skipped, device.verifier.verified) == (20, 0)


@pytest.mark.parametrize("stops_at_once", [False, True])
async def test_revoking_a_stolen_ledger_key_uncovers_what_it_attested(directory, stops_at_once):
    log = money_log(BAD_SEQ)
    async with open_device(directory) as device:
        await catch_up(device, log, attestation(log))
        assert device.node.untrusted_from == {}
        await device.apply_revocation(VENUE.revocation(SERVICE))
        if not stops_at_once:
            await device.verifier.wait_idle()
            assert device.node.untrusted_from == {log.log_id: BAD_SEQ}
    async with open_device(directory) as device:
        await device.verifier.wait_idle()
        assert (device.verifier.skipped, device.node.untrusted_from) == (0, {log.log_id: BAD_SEQ})
