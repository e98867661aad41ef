"""The reader's side of NTAG 424 DNA's native commands, under secure messaging once authenticated.

SetConfiguration is deliberately missing: its options, such as the random ID, cannot be undone.
"""

import secrets
from collections.abc import Callable
from typing import Final

from mesh.messages import _
from mesh.payments.formats.chip_keys import ADMIN_KEY
from reader.chips.iso_dep import NDEF_BYTES
from reader.chips.ntag424_layout import NDEF_FILE, FileSettings, Native, Status, data_header
from reader.chips.profile import AuthenticationFailed, ChipRefused
from reader.chips.secure_messaging import BLOCK_BYTES, Handshake, IntegrityError, Session, key_change_data

DELAYS_MAX: Final = 8
"""Challenges requested per tap from a chip that delays authentication. A delay does not count as a failure."""

WRONG_KEY: Final = _("this wristband is a copy, or is from another event: its key does not match")
_FAULTY: Final = _("this wristband is faulty, or is not one of ours (status {status})")
_UNAUTHENTIC: Final = _("tap again, or send the guest to a till: this wristband's response could not be verified")


class MemoryFailure(ChipRefused):
    """The chip could not access its memory, as in a weak field. This says nothing about its type."""


class Ntag424Link:
    """One activation of a chip whose NDEF application is selected. Every failure raises :class:`ChipRefused`."""

    def __init__(
        self, transceive: Callable[[bytes], bytes], random_bytes: Callable[[int], bytes] = secrets.token_bytes
    ) -> None:
        self._transceive = transceive
        self._random_bytes = random_bytes
        self._session: Session | None = None

    def file_settings(self) -> FileSettings | None:
        """Return the NDEF file's settings, or None for another type of chip. Call this before authenticating."""
        response = self._transceive(Native.GET_FILE_SETTINGS.apdu(bytes([NDEF_FILE])))
        data, status = response[:-2], response[-2:]
        _check_memory(response)
        if status != Status.OK.word or data[4:7] != NDEF_BYTES.to_bytes(3, "little"):
            return None
        return FileSettings.decode(data[1:4] + data[7:])

    def key_version(self, number: int) -> int:
        return self._send(Native.GET_KEY_VERSION, bytes([number]), response_bytes=1)[0]

    def authenticate(self, number: int, key: bytes) -> None:
        """Authenticate mutually. The chip counts each failure and eventually blocks the key, so never try a guess."""
        self._session = None
        handshake = Handshake(key, self._random_bytes(BLOCK_BYTES), self._request_challenge(number))
        try:
            response = self._transceive(Native.CONTINUE.apdu(handshake.answer()))
            if response[-2:] == Status.AUTHENTICATION_ERROR.word:
                raise AuthenticationFailed(WRONG_KEY)
            self._session = handshake.finish(_data_of(response))
        except IntegrityError as error:
            raise ChipRefused(WRONG_KEY) from error

    def _request_challenge(self, number: int) -> bytes:
        for _attempt in range(DELAYS_MAX):
            response = self._transceive(Native.AUTHENTICATE.apdu(bytes([number, 0])))
            if response[-2:] == Status.PERMISSION_DENIED.word:
                raise ChipRefused(_("replace this wristband at a till: too many wrong keys have locked it"))
            if response[-2:] != Status.AUTHENTICATION_DELAY.word:
                return _data_of(response, Status.MORE)
        raise ChipRefused(_("tap again: this wristband responds slowly after too many wrong keys"))

    def read(self, offset: int, length: int) -> bytes:
        return self._send(Native.READ_DATA, data_header(offset, length), response_bytes=length)

    def write(self, offset: int, data: bytes) -> None:
        self._send(Native.WRITE_DATA, data_header(offset, len(data)) + data)

    def change_file_settings(self, settings: FileSettings) -> None:
        assert self._session is not None, "authenticate() must be called first"
        self._send(Native.CHANGE_FILE_SETTINGS, bytes([NDEF_FILE]) + self._session.encrypt_command(settings.encode()))

    def change_key(self, number: int, old: bytes, new: bytes, version: int) -> None:
        """Change a key in a session of key 0. Changing key 0 itself ends the session."""
        session = self._session
        assert session is not None, "authenticate() must be called first"
        body = bytes([number]) + session.encrypt_command(key_change_data(number, old, new, version))
        if number == ADMIN_KEY:
            self._session = None
            _data_of(self._transceive(Native.CHANGE_KEY.apdu(session.sign_command(Native.CHANGE_KEY, body))))
        else:
            self._send(Native.CHANGE_KEY, body)

    def _send(self, code: Native, body: bytes, *, response_bytes: int = 0) -> bytes:
        if self._session is None:
            data = _data_of(self._transceive(code.apdu(body)))
        else:
            # The session is kept after a failure, so that no later response is accepted without a MAC.
            signed, self._session = self._session.sign_command(code, body), self._session.advanced()
            try:
                data = self._session.verify_response(_data_of(self._transceive(code.apdu(signed))))
            except IntegrityError as error:
                raise ChipRefused(_UNAUTHENTIC) from error
        if len(data) != response_bytes:
            raise ChipRefused(_UNAUTHENTIC)
        return data


def _check_memory(response: bytes) -> None:
    if response == Status.MEMORY_ERROR.word:
        raise MemoryFailure(_FAULTY.format(status=response.hex()))


def _data_of(response: bytes, expected: Status = Status.OK) -> bytes:
    _check_memory(response)
    if response[-2:] != expected.word:
        raise ChipRefused(_FAULTY.format(status=response[-2:].hex() or "nothing"))
    return response[:-2]
