"""A member's encryption of the chunks that leave TLS, in a folder or on a phone (docs/spec/folder.md).

A chunk's key combines the membership secret with the secret of every revocation that the writer knows of
(:mod:`.grants`). A writer that lacks one of them encrypts nothing. The exception is a chunk with only grants and
revocations, which lagging and revoked members must be able to read: its key depends on the root certificate alone.
"""

import hashlib
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from mesh.core.bundle_key import key_id, open_box
from mesh.core.chain import Genesis
from mesh.core.codec import decode_array, encode
from mesh.core.entry import decode_entry
from mesh.core.kinds import Lane
from mesh.courier.parcels import NONCE_BYTES, BadParcel, ChunkName, UnknownKey, decrypt_chunk, encrypt_chunk
from mesh.limits import ENTRY_BODY_BYTES_MAX, PHONES_INVENTORY_BYTES_MAX
from mesh.node.grants import MEMBERSHIP, parse_grant
from mesh.node.host import KEY_KINDS, IndexHost
from mesh.node.key_sharing import GRANT_SUFFIX
from mesh.replication.events import BatchImported
from mesh.shell.identity.keys import LINK_KEY_FILE, load_private_key
from mesh.shell.system.files import read_file

ENCRYPTED_BYTES_MAX: Final = PHONES_INVENTORY_BYTES_MAX
_KEY_DOMAIN: Final = b"tapmesh/mesh-key/1"
_ID_BYTES: Final = 8
_REMEDY: Final = "If it does not arrive, call Authority.share_keys() with an up-to-date node, and sync from there"


class MemberKeyring:
    """The keys of one member. :meth:`encryptor` and :meth:`decryptor` return their work as a function for a thread."""

    def __init__(self, host: IndexHost) -> None:
        self._host, directory = host, host.identity.directory
        self._link_seed = load_private_key(directory / LINK_KEY_FILE).private_bytes_raw()
        self._by_subject: dict[int, bytes] = {}
        self._grants_read = 0
        for path in directory.glob(f"*{GRANT_SUFFIX}"):
            if not self._open_grant(read_file(path, bytes_max=ENTRY_BODY_BYTES_MAX, meaning="an encryption key")):
                remedy = "Restore it, or delete it and sync after Authority.share_keys(); then reopen the node"
                host.errors.report(f"file {path}", f"this key for folders and phones is damaged. {remedy}")

    @property
    def problem(self) -> str | None:
        """The reason why this member cannot encrypt entries, if any."""
        name = self._host.certificate.name
        if self._host.is_revoked:
            return f"{name} was revoked"
        if not self._secrets().keys() >= {MEMBERSHIP, *self._host.node.revocations.serials()}:
            return f"{name} lacks the current encryption key. {_REMEDY}"
        return None

    @property
    def can_encrypt(self) -> bool:
        return self.problem is None

    def encryptor(
        self, name: ChunkName, genesis: Genesis, entries: Sequence[bytes], *, is_key_chunk: bool = False
    ) -> Callable[[], bytes] | None:
        """Return a function that encrypts the chunk, or None without its key. The entries alone choose the key."""
        host, secrets = self._host, []
        if genesis.lane is not Lane.CONTROL or any(decode_entry(entry).kind not in KEY_KINDS for entry in entries):
            if not self.can_encrypt:
                return None
            secrets = [self._by_subject[subject] for subject in (MEMBERSHIP, *host.node.revocations.serials())]
        ids, key = [key_id(secret)[:_ID_BYTES] for secret in secrets], self._derive_key(secrets)
        encrypt = partial(encrypt_chunk, name, genesis, entries, key=key, venue_id=host.root.venue_id)
        return lambda: encode([ids, encrypt(nonce=host.surroundings.random_bytes(NONCE_BYTES))])

    def decryptor(self, name: ChunkName, parcel: bytes) -> Callable[[], BatchImported]:
        """Return a function that decrypts and authenticates a chunk, or raises `UnknownKey` or another `PeerError`."""
        return partial(self._decrypt, name, parcel, {key_id(one)[:_ID_BYTES]: one for one in self._secrets().values()})

    def learn_keys(self, imported: BatchImported) -> None:
        """Do nothing: no grant is needed to decrypt another."""

    def _decrypt(self, name: ChunkName, data: bytes, by_id: Mapping[object, bytes]) -> BatchImported:
        match decode_array(data, bytes_max=ENCRYPTED_BYTES_MAX):
            case [list(ids), bytes(parcel)] if all(isinstance(one, bytes) for one in ids):
                if not all(one in by_id for one in ids):
                    raise UnknownKey(f"the chunk is damaged, or this member lacks its key. {_REMEDY}")
                key = self._derive_key([by_id[one] for one in ids])
                return decrypt_chunk(name, parcel, {key_id(key): key}, self._host.root, tip_only=True)
            case _:
                raise BadParcel("an encrypted chunk must be [secret ids, parcel]")

    def _derive_key(self, secrets: Sequence[bytes]) -> bytes:
        return hashlib.sha256(_KEY_DOMAIN + encode([self._host.root.der, *secrets])).digest()

    def _secrets(self) -> dict[int, bytes]:
        for _, body in self._host.index.grants[self._grants_read :]:
            self._grants_read += 1
            self._open_grant(body)
        return self._by_subject

    def _open_grant(self, body: bytes) -> bool:
        """Return False if the grant is invalid."""
        if grant := parse_grant(body, self._host.root):
            subject, sealed = grant
            if box := sealed.boxes.get(self._host.certificate.serial):
                self._by_subject[subject] = open_box(sealed.name, box, self._link_seed)
        return grant is not None
