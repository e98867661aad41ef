"""Choose the keys for encrypting and decrypting the chunks that phones carry. No I/O.

Chunks are normally encrypted under the current *bundle key*, a venue-wide symmetric key that managers distribute in
per-device sealed boxes and rotate after a revocation. There are two exceptions (docs/spec/bundle.md):

* A key chunk (:mod:`.key_chunks`) uses the *bootstrap key*, which every device derives from the venue
  configuration, so that a device can catch up on any number of rotations. A revoked device can decrypt it too, but
  finds only certificates, revocations and other devices' boxes.
* Concurrent rotations can leave a device without an uncompromised key. It then sends envelopes
  (:mod:`mesh.courier.envelopes`), and their recipients reply with envelopes until a manager has repaired the key.

Only managers ever pass a bundle key on.
"""

import hmac
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Final

from mesh.core.bundle_key import KeyName, SealedKeys, decode_sealed_keys, key_id, open_boxes
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import Genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind
from mesh.courier.envelopes import ENVELOPE_RECIPIENTS_MAX, is_envelope, make_envelope_key, unwrap
from mesh.courier.parcels import NONCE_BYTES, ChunkName, decrypt_chunk, encrypt_chunk
from mesh.errors import PeerError
from mesh.payments.courier.key_chunks import is_manager_log
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.priority_entries import KEY_KINDS
from mesh.replication.events import BatchImported

_BOOTSTRAP_DOMAIN: Final = b"tapmesh/bootstrap-key/1"


def bootstrap_key(card_id_key: bytes, venue_id: bytes) -> bytes:
    """Derive the key for key chunks from an immutable secret in the venue configuration."""
    return hmac.digest(card_id_key, _BOOTSTRAP_DOMAIN + venue_id, "sha256")


class Keyring:
    """One device's chunk encryption keys.

    :meth:`encryptor` and :meth:`decryptor` read the views, and return the expensive work as a function for a thread.
    """

    def __init__(
        self,
        views: DeviceViews,
        root: VenueRoot,
        certificate: DeviceCertificate,
        link_seed: bytes,
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self._views, self._root, self._certificate = views, root, certificate
        self._link_seed, self._random_bytes = link_seed, random_bytes
        self._known_keys: dict[KeyName, bytes] = {}
        self._tried_boxes: set[tuple[KeyName, bytes]] = set()
        self._envelope_seen_under: KeyName | None = None
        """The bundle key that was current when the last envelope arrived."""
        self._recipients: list[DeviceCertificate] = []
        self._envelope_key = cache(partial(make_envelope_key, self._recipients, random_bytes))

    @property
    def can_encrypt(self) -> bool:
        """False on a courier or revoked device, and before the venue's first bundle key."""
        view = self._views.bundle_keys
        return view.generation() > 0 and bool(view.entitled([self._certificate]))

    @property
    def has_rotated(self) -> bool:
        """True if another device may lack a key or a revocation, so that key chunks are worth carrying."""
        return len(self._views.bundle_keys.names()) > 1 or bool(self._views.trust.revocations)

    @property
    def needs_repair(self) -> bool:
        """True if this device, or one that sent it an envelope, has no uncompromised bundle key."""
        view = self._views.bundle_keys
        current = view.current()
        if current is None or current not in self._keys():
            return self.can_encrypt
        return current == self._envelope_seen_under and bool(view.without_box(current, self._views.devices.all()))

    def encryptor(
        self, name: ChunkName, genesis: Genesis, entries: Sequence[bytes], *, is_key_chunk: bool
    ) -> Callable[[], bytes] | None:
        """Return a function that encrypts the chunk, or None if this device has no suitable key."""
        if not self.can_encrypt:
            return None
        nonce, venue_id = self._random_bytes(NONCE_BYTES), self._root.venue_id
        encrypt = partial(encrypt_chunk, name, genesis, entries, nonce=nonce, venue_id=venue_id)
        if key := (is_key_chunk and self._catch_up_key(genesis, entries)) or self._current_key():
            return partial(encrypt, key=key)
        recipients = self._views.bundle_keys.entitled(self._views.devices.all())
        if len(recipients) > ENVELOPE_RECIPIENTS_MAX:
            return None
        if recipients != self._recipients:
            self._recipients = recipients
            self._envelope_key = cache(partial(make_envelope_key, recipients, self._random_bytes))
        get_envelope_key = self._envelope_key

        def encrypt_in_envelope() -> bytes:
            envelope_key = get_envelope_key()
            return envelope_key.wrap(encrypt(key=envelope_key.key))

        return encrypt_in_envelope

    def decryptor(self, name: ChunkName, parcel: bytes) -> Callable[[], BatchImported]:
        """Return a function that decrypts and verifies a chunk, in an envelope or not, or raises `PeerError`."""
        if is_envelope(parcel):
            return partial(self._open_envelope, name, parcel, self._views.bundle_keys.current())
        keys = {key_id(key): key for key in (*self._keys().values(), self._bootstrap_key()) if key}
        return partial(decrypt_chunk, name, parcel, keys, self._root)

    def learn_keys(self, imported: BatchImported) -> None:
        """Keep the keys from a chunk that the node could not store yet: they may decrypt the chunks before it."""
        serial, author = self._certificate.serial, imported.genesis.certificate.serial
        if is_manager_log(imported.genesis) and author not in self._views.trust.revocations:
            key_entries = _decode_key_entries(map(decode_entry, imported.run.entries))
            boxes = [(sealed.name, sealed.boxes[serial]) for sealed in key_entries if serial in sealed.boxes]
            self._known_keys.update(open_boxes(boxes, self._link_seed))

    def _open_envelope(self, name: ChunkName, envelope: bytes, current: KeyName | None) -> BatchImported:
        imported = decrypt_chunk(name, *unwrap(envelope, self._certificate.serial, self._link_seed), self._root)
        self._envelope_seen_under = current
        return imported

    def _keys(self) -> dict[KeyName, bytes]:
        boxes = [
            box for box in self._views.bundle_keys.boxes_for(self._certificate.serial) if box not in self._tried_boxes
        ]
        self._tried_boxes.update(boxes)
        self._known_keys.update(open_boxes(boxes, self._link_seed))
        return self._known_keys

    def _current_key(self) -> bytes | None:
        current = self._views.bundle_keys.current()
        return None if current is None or self.needs_repair else self._keys()[current]

    def _bootstrap_key(self) -> bytes | None:
        config = self._views.venue.document()
        return None if config is None else bootstrap_key(config.card_id_key, self._root.venue_id)

    def _catch_up_key(self, genesis: Genesis, entries: Sequence[bytes]) -> bytes | None:
        """Return the bootstrap key, but only if the entries are safe for revoked devices to read."""
        kinds = (entry.kind for entry in map(decode_entry, entries) if entry.seq > 0)
        is_safe = is_manager_log(genesis) and all(kind in KEY_KINDS for kind in kinds)
        return self._bootstrap_key() if is_safe else None


def _decode_key_entries(entries: Iterable[Entry]) -> Iterator[SealedKeys]:
    for entry in entries:
        if entry.kind == Kind.BUNDLE_KEY:
            with suppress(PeerError):
                yield decode_sealed_keys(entry.body)
