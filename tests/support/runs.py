"""Many runs of a library member, without the cost of opening it for each."""

from copy import replace

from mesh.core.chain import KnownHead, encode_genesis, parse_genesis, validate_batch
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, entry_id, sign_entry
from mesh.core.kinds import APPLICATION_KINDS, Kind
from mesh.core.log_flags import numbered_nonce
from mesh.node.index import APPLICATION_LANE
from mesh.replication.events import BatchImported
from mesh.shell.identity.keys import LOG_KEY_FILE, load_identity, load_private_key


def sign_runs(directory, count, *, time_ms=0):
    """Yield a chain of logs, each with one entry whose body is the log's number."""
    identity, sign, heads = load_identity(directory), load_private_key(directory / LOG_KEY_FILE).sign, []
    for number in range(count):
        body = encode_genesis(identity.certificate.der, numbered_nonce(bytes(16), number), APPLICATION_LANE, heads)
        genesis = sign_entry(sign, log_id=b"", seq=0, prev=NO_PREV, time_ms=time_ms, kind=int(Kind.GENESIS), body=body)
        prev, kind = entry_id(genesis), APPLICATION_KINDS[0]
        log_id = prev[:LOG_ID_BYTES]
        entry = sign_entry(sign, log_id=log_id, seq=1, prev=prev, time_ms=time_ms, kind=kind, body=b"%d" % number)
        heads = [KnownHead(log_id, 1, entry_id(entry))]
        batch = replace(validate_batch(log_id, [genesis, entry]), is_signed=True)
        yield BatchImported(parse_genesis(genesis, identity.root), batch)
