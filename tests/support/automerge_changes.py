"""Builds Automerge change chunks byte by byte."""

import hashlib

ACTOR = b"B" * 16


def unsigned(value):
    """Unsigned LEB128."""
    encoded = b""
    while value > 0x7F:
        encoded += bytes([value & 0x7F | 0x80])
        value >>= 7
    return encoded + bytes([value])


def signed(value):
    """Signed LEB128."""
    encoded = b""
    while not -64 <= value < 64:
        encoded += bytes([value & 0x7F | 0x80])
        value >>= 7
    return encoded + bytes([value & 0x7F])


def framed(content, *, length=None, kind=b"\x01"):
    """A chunk: magic, checksum, type, length, content."""
    chunk = kind + unsigned(len(content) if length is None else length) + content
    return bytes.fromhex("856f4a83") + hashlib.sha256(chunk).digest()[:4] + chunk


def content(
    *,
    dependencies=(),
    actor=ACTOR,
    seq=b"\x01",
    start_op=b"\x01",
    time=b"\x00",
    message=b"",
    actors=(),
    columns=(),
    trailer=b"",
):
    data = unsigned(len(dependencies)) + b"".join(dependencies) + unsigned(len(actor)) + actor
    data += seq + start_op + time + unsigned(len(message)) + message
    data += unsigned(len(actors)) + b"".join(unsigned(len(item)) + item for item in actors)
    data += unsigned(len(columns)) + b"".join(
        unsigned(specification) + unsigned(len(rows)) for specification, rows in columns
    )
    return data + b"".join(rows for _, rows in columns) + trailer
