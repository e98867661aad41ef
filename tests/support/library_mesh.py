"""A mesh of the library on loopback, whose entries a test can also carry by hand."""

from mesh.core.chain import validate_batch
from mesh.node import Authority, open_node
from mesh.node.member import host_of, run_and_merge
from mesh.replication.events import BatchImported
from mesh.replication.frontier import Segment
from tests.support.library import HOST


class Mesh:
    def __init__(self, directory, names="abc"):
        self.directory, self.authority = directory, Authority.create(directory / "authority", "Test")
        for name in names:
            self.authority.enrol(directory / name, name)

    def open(self, name, *peers):
        return open_node(self.directory / name, host=HOST, peers=[(HOST, peer.port) for peer in peers])


async def carry(source, target, choose=list):
    """Give `target` the entries of `source` one by one. `choose` may drop and reorder them."""
    sender, receiver = host_of(source), host_of(target)
    batches = [
        BatchImported(log.genesis, validate_batch(log.log_id, [entry]))
        for log in list(sender.node.frontier.logs.values())
        for branch in list(log.attached())
        for entry in await sender.read_entries(log.log_id, [Segment(branch.number, branch.from_seq, branch.head.seq)])
    ]

    async def deliver():
        for batch in choose(batches):
            receiver.post(batch)
            await receiver.wait_for_comparisons()

    await run_and_merge(target, deliver)
