"""The compact encoding of a batch, for couriers' phones, folders and the uplink (docs/spec/entry.md). No I/O.

::

    compressed = [first_seq, prev(32), is_zstd, contents, signatures]
    contents   = a batch of each payload's bytes after `prev`; one Zstandard frame of that if `is_zstd`

The receiver derives each entry's version, log id, seq and prev, and so gets the signed bytes back. It must validate
them like any other batch. Signatures are random, so they stay outside the frame.

A size that depends on the content can give away a secret to whoever places guesses beside it. Keys, PIN hashes and bank
details are all in control logs, so those only lose their derivable fields. The rule goes by the log and not by the
entries' kinds, because a fork proof may quote any entry. A batch is never compressed together with another.
"""

from collections.abc import Sequence
from compression import zstd
from typing import Final

from mesh.core.chain import Genesis, encode_batch, split_batch
from mesh.core.codec import TooLarge, array_header, decode_array, encode
from mesh.core.entry import ENTRY_VERSION, ID_BYTES, SIGNATURE_BYTES, decode_entry, entry_id
from mesh.core.kinds import Lane
from mesh.core.log_flags import is_acknowledgement_log
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, ENTRY_SEQ_MAX

_PAYLOAD_HEADER: Final = array_header(7)
_WINDOW_LOG_MAX: Final = BATCH_BYTES_MAX.bit_length() - 1
"""A frame states how much memory its decoder must reserve. No batch needs more than its own size."""


class BadCompression(PeerError):
    """A compressed batch is malformed."""


def compress_batch(genesis: Genesis, entries: Sequence[bytes]) -> bytes:
    """Encode a valid batch of the log that begins with `genesis`."""
    first = decode_entry(entries[0])
    contents = encode_batch(
        [
            entry[len(_derive_prefix(first.log_id, seq, first.prev)) : -SIGNATURE_BYTES]
            for seq, entry in enumerate(entries, first.seq)
        ]
    )
    is_zstd = False
    if not _may_have_secrets(genesis) and len(frame := zstd.compress(contents)) < len(contents):
        is_zstd, contents = True, frame
    return encode([first.seq, first.prev, is_zstd, contents, b"".join([entry[-SIGNATURE_BYTES:] for entry in entries])])


def decompress_batch(log_id: bytes, data: bytes) -> list[bytes]:
    """Return the encoded entries, which are within the limits of a batch but not validated, or raise `PeerError`."""
    match decode_array(data, bytes_max=BATCH_BYTES_MAX):
        case [int(first_seq), bytes(prev), bool(is_zstd), bytes(contents), bytes(signatures)] if (
            type(first_seq) is int and 0 <= first_seq <= ENTRY_SEQ_MAX and len(prev) == ID_BYTES
        ):
            count, excess = divmod(len(signatures), SIGNATURE_BYTES)
        case _:
            raise BadCompression("a compressed batch must be [first seq, prev(32), is_zstd, contents, signatures]")
    if excess:
        raise BadCompression(f"a compressed batch must have {SIGNATURE_BYTES} bytes of signature for each entry")
    rests = split_batch(count, _decompress_frame(contents) if is_zstd else contents)
    entries = []
    for index, rest in enumerate(rests):
        signature = signatures[index * SIGNATURE_BYTES : (index + 1) * SIGNATURE_BYTES]
        entries.append(_derive_prefix(log_id, first_seq + index, prev) + rest + signature)
        prev = entry_id(entries[-1])
    if len(encode_batch(entries)) > BATCH_BYTES_MAX:
        raise TooLarge(f"a compressed batch expands to more than {BATCH_BYTES_MAX} bytes")
    return entries


def _may_have_secrets(genesis: Genesis) -> bool:
    return genesis.lane is Lane.CONTROL and not is_acknowledgement_log(genesis)


def _derive_prefix(log_id: bytes, seq: int, prev: bytes) -> bytes:
    """Return the beginning of an entry, up to the end of `prev`."""
    return _PAYLOAD_HEADER + encode([ENTRY_VERSION, log_id if seq else b"", seq, prev])[1:]


def _decompress_frame(frame: bytes) -> bytes:
    decompressor = zstd.ZstdDecompressor(options={zstd.DecompressionParameter.window_log_max: _WINDOW_LOG_MAX})
    try:
        contents = decompressor.decompress(frame, max_length=BATCH_BYTES_MAX)
    except zstd.ZstdError as error:
        raise BadCompression(f"a batch cannot be decompressed: {error}") from error
    if len(contents) == BATCH_BYTES_MAX:
        raise TooLarge(f"a compressed batch expands to more than {BATCH_BYTES_MAX} bytes")
    if not decompressor.eof or decompressor.unused_data:
        raise BadCompression("a compressed batch must have exactly one complete Zstandard frame")
    return contents
