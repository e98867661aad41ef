"""On-disk format of a submission chain: deterministic CBOR, with each object encoded as `[tag, field, ...]`.

Fields are positional. To change a class's fields, give it a new tag or decode both layouts.
"""

from __future__ import annotations

from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any, Final

from gateway.fiscal.phases import Buffer, Closing, Live, New, Online, Outage, Replaying, Stopped, StopReason
from gateway.fiscal.protocol import RecordRequest
from gateway.fiscal.records import RecordSource, RecordStep
from gateway.fiscal.state import Chain, InFlightRequest, Intention, SendMode
from mesh.core.codec import Value, decode, encode
from mesh.errors import StorageError, TapmeshError

CHAIN_BYTES_MAX: Final = 1024 * 1024
"""A chain includes its request in flight, which takes 70 kB for a receipt of 128 lines."""
_CLASSES: Final[dict[str, type[Any]]] = {
    "Chain": Chain,
    "Sending": InFlightRequest,
    "Request": RecordRequest,
    "Intention": Intention,
    "Place": RecordSource,
    "New": New,
    "Live": Live,
    "Outage": Outage,
    "Replaying": Replaying,
    "Closing": Closing,
    "Stopped": Stopped,
    "Buffer": Buffer,
    "Online": Online,
    "How": SendMode,
    "Step": RecordStep,
    "Why": StopReason,
}
"""Classes by stored tag. Existing databases contain these tags, so they must not change."""
_TAGS: Final = {cls: tag for tag, cls in _CLASSES.items()}
_DICT_TAG: Final = "headers"


def encode_chain(chain: Chain) -> bytes:
    return encode(_to_cbor(chain))


def decode_chain(data: bytes) -> Chain:
    """Decode the output of :func:`encode_chain`, or raise `StorageError`."""
    try:
        chain = _from_cbor(decode(data, bytes_max=CHAIN_BYTES_MAX))
    except (TapmeshError, LookupError, TypeError, ValueError) as error:
        raise StorageError(f"the stored state of a fiscal system cannot be read: {error}") from error
    if not isinstance(chain, Chain):
        raise StorageError("the stored state of a fiscal system has the wrong type")
    return chain


def _to_cbor(value: Any) -> Value:
    if isinstance(value, Enum):
        return [_TAGS[type(value)], value.value]
    if isinstance(value, dict):
        return [_DICT_TAG, *(text for pair in value.items() for text in pair)]
    if is_dataclass(value):
        return [_TAGS[type(value)], *(_to_cbor(getattr(value, field.name)) for field in fields(value))]
    plain: Value = value
    return plain


def _from_cbor(value: Value) -> object:
    match value:
        case [str(tag), *parts] if tag == _DICT_TAG:
            return dict(zip(parts[::2], parts[1::2], strict=True))
        case [str(tag), *parts]:
            return _CLASSES[tag](*map(_from_cbor, parts))
        case _:
            return value
