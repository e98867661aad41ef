"""A published double-spend proof blocks the wristband on a device that has none of the money logs."""

from copy import replace

import pytest
import trio

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import Quota, Usage
from mesh.limits import BRANCHES_PER_LOG_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.device.proofs import should_publish
from mesh.payments.running.device import open_device
from mesh.payments.views.wristbands.evidence import make_proof, verify_proof
from mesh.payments.views.wristbands.published_proofs import PublishedProofsView
from mesh.replication.frontier import Segment
from tests.support.devices.checkpoints import GATEWAY, OBSERVER, SAVE_S, deliver, observe, run_virtually, runtime
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.wristbands import BARS, TILL, VENUE
from tests.support.replication.network import runs_of
from tests.support.rules import config_log

CONFIG = config_log(VENUE)


def double_spends(count):
    """Return the money logs of a till and two bars, the cloned wristbands' ids, and a control log with the proofs."""
    till, first, second, control = *map(LogWriter, (TILL, *BARS[:2])), LogWriter(BARS[1], Lane.CONTROL)
    bands, honest = [Wristband(VENUE, number) for number in range(count)], Wristband(VENUE, count)
    honest.issue(till, 9000)
    for band in bands:
        band.issue(till, 2000)
        honest.sell(first, 10)  # Separates the taps of the proofs, so that each is a detached segment.
        band.clone().sell(first, 650)
        band.sell(second, 300)
        proof = make_proof(VENUE.root, [(log.entries[0], log.entries[-1]) for log in (first, second)])
        control.append(Kind.DOUBLE_SPEND, proof.data)
    return [till, first, second], sorted(band.card for band in bands), control


async def start(directory, logs):
    """Receive the logs one by one. Return the views, and the kinds in the device's own logs."""
    async with open_device(directory, surroundings=runtime()) as device:
        for log in (CONFIG, *logs):
            for batch in runs_of(log):
                deliver(device, log, batch)
            await trio.sleep(SAVE_S)
        kinds = []
        for log_id in device.own_logs:
            entries = await device.read_entries(log_id, [Segment(0, 1, device.node.frontier.logs[log_id].height)])
            kinds += [decode_entry(entry).kind for entry in entries]
        return observe(device), kinds


@pytest.mark.parametrize("count", [1, BRANCHES_PER_LOG_MAX + 2])
def test_proofs_block_before_the_money_logs_arrive_and_change_nothing_afterwards(tmp_path, count):
    money, cards, control = double_spends(count)
    spare = OBSERVER.write_directory(tmp_path / "spare")
    for arriving in ([control], []):
        views, _ = run_virtually(start, spare, arriving)
        assert [conflict.card for conflict in views["conflicts"]] == cards
    in_order = run_virtually(start, OBSERVER.write_directory(tmp_path / "bar"), [*money, control])
    assert run_virtually(start, spare, money) == in_order


def test_an_invalid_proof_blocks_nothing_and_suppresses_no_valid_one(tmp_path):
    money, _, control = double_spends(1)
    forged, proof = LogWriter(BARS[2], Lane.CONTROL), decode_entry(control.entries[1]).body
    forged.append(Kind.DOUBLE_SPEND, proof[:-1] + bytes([proof[-1] ^ 1]))
    directory = GATEWAY.write_directory(tmp_path / "gateway")
    assert run_virtually(start, directory, [forged])[0]["conflicts"] == []
    assert run_virtually(start, directory, money)[1] == [Kind.DOUBLE_SPEND]


@pytest.mark.parametrize(
    ("device", "is_published", "expected"),
    [(BARS[0], False, 1), (GATEWAY, False, 1), (OBSERVER, False, 0), (BARS[0], True, 0), (GATEWAY, True, 0)],
)
def test_authors_and_gateways_publish_a_proof_once(tmp_path, device, is_published, expected):
    money, _, control = double_spends(1)
    directory = device.write_directory(tmp_path / "device")
    for arriving in ([control] * is_published + money, [LogWriter(TILL, Lane.CONTROL)]):
        assert run_virtually(start, directory, arriving)[1] == [Kind.DOUBLE_SPEND] * expected


@pytest.mark.parametrize("obstacle", ["size", "quota"])
def test_a_proof_is_not_published_if_it_does_not_fit(obstacle):
    proof = verify_proof(decode_entry(double_spends(1)[2].entries[1]).body, VENUE.root)
    usage, published = Usage(GATEWAY.certificate, Lane.CONTROL, Quota(10, 1000)), PublishedProofsView(VENUE.root)
    assert should_publish(proof, published, usage)
    if obstacle == "size":
        proof = replace(proof, data=bytes(ENTRY_BODY_BYTES_MAX + 1))
    else:
        usage.size_bytes = 500
    assert not should_publish(proof, published, usage)
