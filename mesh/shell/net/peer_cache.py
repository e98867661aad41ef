"""The file in which a device remembers its port and its peers' addresses (docs/spec/addresses.md).

It is disposable. A file that is damaged, or belongs to another device, counts as empty, and failed writes are ignored.
"""

from contextlib import suppress
from typing import Final

import trio

from mesh.core.codec import decode_array, encode
from mesh.errors import TapmeshError
from mesh.limits import PEER_CACHE_BYTES_MAX
from mesh.replication.contacts import Contact, contact_shape, parse_contact
from mesh.shell.identity.keys import Identity
from mesh.shell.system.files import read_file, replace_advisory_file

PEERS_FILE: Final = "peers.cbor"
SAVE_PAUSE_S_MIN: Final = 0.5
SAVE_PAUSE_S_MAX: Final = 300.0
"""The pause doubles after each write: the first peers matter most, and SD cards wear out."""


class PeerCache:
    def __init__(self, identity: Identity) -> None:
        self._path = identity.directory / PEERS_FILE
        self._owner = identity.root.venue_id + identity.certificate.link_key
        self.port = 0
        """The default port that was used last, or 0."""
        self.contacts: tuple[Contact, ...] = ()
        self.hints: tuple[Contact, ...] = ()
        self._changed = trio.Event()
        with suppress(TapmeshError):
            data = read_file(self._path, bytes_max=PEER_CACHE_BYTES_MAX, meaning="the saved peer addresses")
            match decode_array(data, bytes_max=PEER_CACHE_BYTES_MAX):
                case [self._owner, int(port), list(contacts), list(hints)] if 0 <= port < 2**16:
                    self.port, self.contacts = int(port), tuple(map(parse_contact, contacts))
                    self.hints = tuple(map(parse_contact, hints))
                case _:
                    pass

    async def save_port(self, port: int) -> None:
        if port != self.port:
            self.port = port
            await self._save()

    def update(self, contacts: tuple[Contact, ...], hints: tuple[Contact, ...] = ()) -> None:
        """Schedule a write, unless only the order has changed."""
        if set(hints) != set(self.hints) or (contacts != self.contacts and set(contacts) != set(self.contacts)):
            self._changed.set()
        self.contacts, self.hints = contacts, hints

    async def run(self) -> None:
        """Write changes until cancelled, and then any that are left."""
        pause_s = SAVE_PAUSE_S_MIN
        try:
            while True:
                await self._changed.wait()
                await self._save()
                await trio.sleep(pause_s)
                pause_s = min(2 * pause_s, SAVE_PAUSE_S_MAX)
        finally:
            if self._changed.is_set():
                await self._save()

    async def _save(self) -> None:
        self._changed = trio.Event()
        data = encode([self._owner, self.port, [*map(contact_shape, self.contacts)], [*map(contact_shape, self.hints)]])
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(replace_advisory_file, self._path, data)
