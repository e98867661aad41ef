"""A signer that refuses to sign two entries at one log position, wherever its key is stored.

That guard is in-memory state, which a duplicate would not share. A signer therefore cannot be copied, pickled or used
in a forked child process.
"""

import os
import threading
from typing import NoReturn, Protocol

from mesh.advice import Advice
from mesh.core.chain import EntryBatch, KnownHead
from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.signing import Contents, Domain, EquivocationGuard, RefusedToSign, encode_statement
from mesh.errors import LocalError


class RawKey(Protocol):
    """An unguarded Ed25519 key in a file or a token, to be used only by :class:`LogSigner`."""

    @property
    def public_key(self) -> bytes:
        """The 32-byte public key."""
        ...

    def sign(self, message: bytes) -> bytes:
        """Return the 64-byte signature, or raise `LocalError` if the key is unavailable."""
        ...


class KeyFailed(LocalError):
    """The key is unusable or returned a malformed signature; nothing was signed."""


class SignerUsedAfterFork(RefusedToSign):
    """The signer was created by another process."""


class LogSigner:
    """The thread-safe implementation of :class:`mesh.ports.Signer`."""

    __slots__ = ("_key", "_lock", "_memory", "_process")

    def __init__(self, key: RawKey) -> None:
        self._key = key
        self._memory = EquivocationGuard()
        self._lock = threading.Lock()
        self._process = os.getpid()

    @property
    def public_key(self) -> bytes:
        return self._key.public_key

    def sign_entry(self, *, log_id: bytes, seq: int, prev: bytes, time_ms: int, kind: int, body: bytes) -> bytes:
        """Sign the next entry of a log that this signer opened; see :class:`mesh.core.signing.EquivocationGuard`."""
        with self._lock:
            self._require_own_process()
            return self._memory.sign_next(
                self._sign_raw, log_id=log_id, seq=seq, prev=prev, time_ms=time_ms, kind=kind, body=body
            )

    def sign_batch(self, head: KnownHead, time_ms: int, contents: Contents) -> EntryBatch:
        """Like :meth:`sign_entry`, for the entries that follow `head`."""
        with self._lock:
            self._require_own_process()
            return self._memory.sign_batch(self._sign_raw, head, time_ms, contents)

    def next_seq(self, log_id: bytes) -> int | None:
        """Return the only seq that may be signed next in this log, or None if there is none."""
        with self._lock:
            return self._memory.next_seq(log_id)

    def sign(self, domain: Domain, message: bytes) -> bytes:
        """Sign a message other than a log entry, such as a wristband record, under a domain separation tag."""
        statement = encode_statement(domain, message)
        with self._lock:
            self._require_own_process()
            return self._sign_raw(statement)

    def _sign_raw(self, message: bytes) -> bytes:
        signature = self._key.sign(message)
        if len(signature) != SIGNATURE_BYTES:
            raise KeyFailed(
                f"the signer returned {len(signature)} bytes instead of a signature, so nothing was signed. Check the "
                f"token and restart the program; {Advice.SIGNING_INTERRUPTED.text()}"
            )
        return signature

    def _require_own_process(self) -> None:
        if os.getpid() != self._process:
            raise SignerUsedAfterFork(
                f"process {os.getpid()} tried to use a signer that belongs to process {self._process}. Both could sign "
                "the same seq and fork this device's log, so nothing was signed. Each process must open its own "
                "device; please report this bug"
            )

    def __reduce__(self) -> NoReturn:
        raise TypeError("a signer cannot be copied: two copies could sign different entries with the same seq")

    def __repr__(self) -> str:
        return f"LogSigner(public_key={self.public_key.hex()})"
