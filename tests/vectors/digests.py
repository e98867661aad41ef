"""Test vectors for the digests that anti-entropy compares (digest.json), as the real `Frontier` computes them.

Each lists a node's logs, unsorted, with heads and detached segments as in a wire summary. The ids are made up.
"""

from hashlib import sha256

from mesh.core.entry import NO_PREV, Position
from mesh.replication.frontier import Branch, Frontier


def digest_vectors(genesis):
    plain = _log(0x85, heads=[3])
    branched = _log(0x3F, heads=[9, 7, 7, 7], detached=[(300, 310), (20, 400), (305, 310), (301, 310)])
    quarantined = [_log(0xC5, heads=[2, 2], quarantined=True), _log(0x10, heads=[5], quarantined=True)]
    nodes = {
        "no logs": [],
        "three logs in one bucket": [plain, _log(0x05, heads=[0]), _log(0x45, heads=[70_000])],
        "forks and detached segments": [plain, branched],
        "quarantined logs": [plain, branched, *quarantined],
    }
    return {"valid": [{"name": name, **_digests(logs, genesis)} for name, logs in nodes.items()]}


def _log(first_byte, *, heads, detached=(), quarantined=False):
    def entry_id(*seed):
        return sha256(repr((first_byte, *seed)).encode()).hexdigest()

    return {
        "log_id": bytes([first_byte, *range(15)]).hex(),
        "heads": [[seq, entry_id(number)] for number, seq in enumerate(heads)],
        "detached": [[first, tip, entry_id(first, tip)] for first, tip in detached],
        "quarantined": quarantined,
    }


def _digests(logs, genesis):
    frontier = Frontier()
    log_digests = {}
    for log in logs:
        log_id = bytes.fromhex(log["log_id"])
        frontier.open_log(log_id, genesis)
        for number, (first, seq, entry_id) in enumerate([[0, *head] for head in log["heads"]] + log["detached"]):
            tip = Position(seq, bytes.fromhex(entry_id))
            frontier.restore_branch(log_id, Branch(number, first, NO_PREV, tip, None, attached=first == 0, tips=[tip]))
        log_digests[log_id.hex()] = frontier._log_digest(log_id).hex()
        if log["quarantined"]:
            frontier.quarantine(log_id)
    return {
        "logs": logs,
        "log_digests": log_digests,
        "bucket_digests": [digest.hex() for digest in frontier.bucket_digests()],
        "main_digest": frontier.main_digest().hex(),
        "quarantine_digest": frontier.quarantine_digest().hex(),
    }
