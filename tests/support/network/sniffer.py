"""A packet sniffer for the switches' namespace. It prints one JSON line per TCP connection attempt."""

import json
import select
import socket
import struct
import sys
from contextlib import suppress
from typing import Final

ETH_P_ALL: Final = 0x0003
ETH_P_IP: Final = 0x0800
SYN: Final = 0x02
ACK: Final = 0x10
FRAME_BYTES_MAX: Final = 65_536


def watch() -> None:
    """Report attempts, once per port that carries them. A line of input flushes the backlog and prints `all`."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL)) as cables:
        cables.setblocking(False)
        _emit("ready")
        while True:
            asked = sys.stdin in select.select([cables, sys.stdin], [], [])[0]
            with suppress(BlockingIOError):
                while True:
                    _report(cables.recv(FRAME_BYTES_MAX))
            if asked:
                if not sys.stdin.readline():
                    return
                _emit("all")


def _report(frame: bytes) -> None:
    tried = parse_syn(frame)
    if tried is not None:
        _emit("dial", source=tried[0], target=tried[1])


def _emit(event: str, **fields: str) -> None:
    sys.stdout.write(f"{json.dumps({'event': event, **fields})}\n")
    sys.stdout.flush()


def parse_syn(frame: bytes) -> tuple[str, str] | None:
    """Return the source and destination addresses if the Ethernet frame is an IPv4 TCP SYN (RFC 9293)."""
    if len(frame) < 14 + 20 or struct.unpack_from("!H", frame, 12) != (ETH_P_IP,):
        return None
    packet = frame[14:]
    header = (packet[0] & 0x0F) * 4
    if packet[9] != socket.IPPROTO_TCP or len(packet) < header + 20:
        return None
    if packet[header + 13] & (SYN | ACK) != SYN:
        return None
    return socket.inet_ntoa(packet[12:16]), socket.inet_ntoa(packet[16:20])
