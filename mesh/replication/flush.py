"""A flush request asks a peer to make all its entries durable. A `DurableAck` covers only the recipient's own logs.

It is a `Want` for a reserved log id, and the confirmation is a `Missing` with the request's number.
"""

from typing import Final

from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, NO_PREV, Position
from mesh.replication.events import Send
from mesh.replication.messages import Missing, Want, encode_message

FLUSH: Final = (3).to_bytes(LOG_ID_BYTES, "big")
DURABLE: Final = (1).to_bytes(ID_BYTES, "big")


def request_flush(number: int) -> Want:
    return Want(FLUSH, Position(number, NO_PREV), ())


def confirm_flush(link: int, number: int) -> Send:
    return Send(link, encode_message(Missing(FLUSH, Position(number, DURABLE))))
