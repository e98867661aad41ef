"""Model of NTAG 424 DNA's native commands, for the emulator: authentication, keys, file settings and data. No I/O.

Follows the data sheet (NXP, NT4H2421Gx, rev. 3.0, 9 and 10). Any error ends the session and is sent without a MAC.
Not modelled: SetConfiguration, LRP, AuthenticateEV2NonFirst, GetCardUID, the originality signature and mirrored data.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from mesh.payments.formats.chip_keys import ADMIN_KEY, KEY_NUMBERS
from mesh.values import replace
from reader.chips import secure_messaging as crypto
from reader.chips.hidden_state import FILE_NUMBERS, HiddenState, StoredKey
from reader.chips.ntag424_layout import DATA_HEADER_BYTES, FREE, NDEF_FILE, NEVER, FileSettings, Mode, Native, Status
from reader.chips.secure_messaging import BLOCK_BYTES, IntegrityError, Session
from reader.chips.timing import Chip, is_atomic_write

DELAY_AFTER_FAILURES: Final = 50
BLOCKED_AFTER_FAILURES: Final = 1000
FAILURES_FORGIVEN: Final = 10
"""Subtracted from the total by each successful authentication."""
CAPABILITY_BYTES: Final = 6
MIRRORING: Final = 0x40
HARDWARE_VERSION: Final = bytes.fromhex("04040230001105")
SOFTWARE_VERSION: Final = bytes.fromhex("04040201021105")


class _Refusal(Exception):
    def __init__(self, status: Status) -> None:
        self.status = status


def _require(condition: object, status: Status) -> None:
    if not condition:
        raise _Refusal(status)


class NativeCommands:
    """The native command interpreter during one activation. `state` reflects every change."""

    def __init__(self, uid: bytes, state: HiddenState, random_bytes: Callable[[int], bytes]) -> None:
        self.state = state
        self._uid, self._random_bytes = uid, random_bytes
        self._session: Session | None = None
        self._key_number: int | None = None
        self._continuation: Callable[[bytes], bytes] | None = None
        self._ndef_write = (0, b"")

    @property
    def is_authenticated(self) -> bool:
        return self._session is not None

    def end_session(self) -> None:
        self._session = self._key_number = self._continuation = None

    def answer(self, command: bytes, ndef: bytes, *, is_selected: bool) -> tuple[bytes, int, bytes]:
        """Return (response, offset, bytes to program in the NDEF file). `is_selected` refers to the application."""
        self._ndef_write = (0, b"")
        try:
            response = self._execute(command, ndef, is_selected=is_selected)
        except (_Refusal, IntegrityError) as error:
            self.end_session()
            response = (error.status if isinstance(error, _Refusal) else Status.INTEGRITY_ERROR).word
        return response, *self._ndef_write

    def _execute(self, command: bytes, ndef: bytes, *, is_selected: bool) -> bytes:
        code, body = command[1], command[5:-1]
        _require(code in set(Native), Status.ILLEGAL_COMMAND)
        _require(len(body) < 256 and command == Native(code).apdu(body), Status.LENGTH_ERROR)
        continuation, self._continuation = self._continuation, None
        if continuation is not None:
            _require(code == Native.CONTINUE, Status.COMMAND_ABORTED)
            return continuation(body)
        _require(is_selected or code == Native.GET_VERSION, Status.PERMISSION_DENIED)
        handlers: dict[int, Callable[[bytes], bytes]] = {
            Native.AUTHENTICATE: self._challenge,
            Native.CHANGE_FILE_SETTINGS: self._change_file_settings,
            Native.CHANGE_KEY: self._change_key,
            Native.GET_FILE_SETTINGS: partial(self._get_file_settings, ndef),
            Native.GET_KEY_VERSION: self._get_key_version,
            Native.GET_VERSION: self._get_version,
            Native.READ_DATA: partial(self._read_data, ndef),
            Native.WRITE_DATA: partial(self._write_data, ndef),
        }
        _require(code in handlers, Status.ILLEGAL_COMMAND)
        return handlers[code](body)

    # -- Authentication --------------------------------------------------------------------------------------------

    def _challenge(self, body: bytes) -> bytes:
        self.end_session()
        _require(len(body) >= 2 and len(body) == 2 + body[1] <= 2 + CAPABILITY_BYTES, Status.LENGTH_ERROR)
        number, key = body[0], self._key(body[0])
        _require(key.total_failures < BLOCKED_AFTER_FAILURES, Status.PERMISSION_DENIED)
        # The real delay grows with the failures. The model's is one refused attempt.
        if key.consecutive_failures >= DELAY_AFTER_FAILURES and not key.delays_served:
            self.state = self.state.with_key(number, replace(key, delays_served=1))
            raise _Refusal(Status.AUTHENTICATION_DELAY)
        nonce = self._random_bytes(BLOCK_BYTES)
        self._continuation = partial(self._authenticate, number, nonce, body[2:].ljust(CAPABILITY_BYTES, b"\x00"))
        return crypto.encrypt(key.value, nonce) + Status.MORE.word

    def _authenticate(self, number: int, nonce: bytes, reader_capabilities: bytes, body: bytes) -> bytes:
        _require(len(body) == 2 * BLOCK_BYTES, Status.LENGTH_ERROR)
        key = self._key(number)
        plain = crypto.decrypt(key.value, body)
        reader_nonce, echo = plain[:BLOCK_BYTES], plain[BLOCK_BYTES:]
        if echo != crypto.rotate(nonce):
            failed = StoredKey(key.value, key.version, key.total_failures + 1, key.consecutive_failures + 1)
            self.state = self.state.with_key(number, failed)
            raise _Refusal(Status.AUTHENTICATION_ERROR)
        total = max(0, key.total_failures - FAILURES_FORGIVEN)
        self.state = self.state.with_key(number, StoredKey(key.value, key.version, total))
        transaction_id = self._random_bytes(crypto.TRANSACTION_ID_BYTES)
        self._session, self._key_number = Session.derive(key.value, reader_nonce, nonce, transaction_id), number
        proof = transaction_id + crypto.rotate(reader_nonce) + bytes(CAPABILITY_BYTES) + reader_capabilities
        return crypto.encrypt(key.value, proof) + Status.OK.word

    def _key(self, number: int) -> StoredKey:
        _require(number in KEY_NUMBERS, Status.NO_SUCH_KEY)
        return self.state.keys[number]

    def _access_mode(self, rights: set[int], mode: Mode) -> Mode:
        """Check access rights, and return the protection that applies: none if only free access allows it."""
        if self._key_number in rights:
            return mode
        _require(rights != {NEVER}, Status.PERMISSION_DENIED)
        _require(FREE in rights, Status.AUTHENTICATION_ERROR)
        return Mode.PLAIN

    def _open(self, code: Native, body: bytes, mode: Mode, header_bytes: int) -> bytes:
        """Remove a command's protection and return its data, which follows the header."""
        session = self._session
        if session is not None and mode is not Mode.PLAIN:
            body = session.verify_command(code, body)
        _require(len(body) >= header_bytes, Status.LENGTH_ERROR)
        data = body[header_bytes:]
        return session.decrypt_command(data) if session and data and mode is Mode.ENCRYPTED else data

    def _respond(self, data: bytes, mode: Mode) -> bytes:
        """Complete a command. Plain commands advance the counter too."""
        if self._session is not None:
            self._session = self._session.advanced()
            if data and mode is Mode.ENCRYPTED:
                data = self._session.encrypt_response(data)
            if mode is not Mode.PLAIN:
                data = self._session.sign_response(data)
        return data + Status.OK.word

    # -- Keys and settings -----------------------------------------------------------------------------------------

    def _get_version(self, body: bytes) -> bytes:
        _require(not self._open(Native.GET_VERSION, body, Mode.MAC, 0), Status.LENGTH_ERROR)
        parts = HARDWARE_VERSION + SOFTWARE_VERSION

        def second(_body: bytes) -> bytes:
            self._continuation = lambda _body: self._respond(parts + self._uid + bytes(7), Mode.MAC)[len(parts) :]
            return SOFTWARE_VERSION + Status.MORE.word

        self._continuation = second
        return HARDWARE_VERSION + Status.MORE.word

    def _get_key_version(self, body: bytes) -> bytes:
        _require(not self._open(Native.GET_KEY_VERSION, body, Mode.MAC, 1), Status.LENGTH_ERROR)
        return self._respond(bytes([self._key(body[0]).version]), Mode.MAC)

    def _change_key(self, body: bytes) -> bytes:
        data = self._open(Native.CHANGE_KEY, body, self._access_mode({ADMIN_KEY}, Mode.ENCRYPTED), 1)
        number, old = body[0], self._key(body[0])
        _require(len(data) == len(crypto.key_change_data(number, old.value, old.value, 0)), Status.LENGTH_ERROR)
        new, version = data[:BLOCK_BYTES], data[BLOCK_BYTES]
        if number == ADMIN_KEY:
            self.end_session()
        else:
            new = crypto.xor(new, old.value)
            _require(data[BLOCK_BYTES + 1 :] == crypto.key_checksum(new), Status.INTEGRITY_ERROR)
        self.state = self.state.with_key(number, StoredKey(new, version))
        return self._respond(b"", Mode.MAC)

    def _settings(self, body: bytes) -> FileSettings:
        _require(body, Status.LENGTH_ERROR)
        _require(body[0] in FILE_NUMBERS, Status.FILE_NOT_FOUND)
        return self.state.settings_of(body[0])

    def _get_file_settings(self, ndef: bytes, body: bytes) -> bytes:
        _require(not self._open(Native.GET_FILE_SETTINGS, body, Mode.MAC, 1), Status.LENGTH_ERROR)
        settings = self._settings(body).encode()
        size = len(self.state.contents_of(body[0], ndef)).to_bytes(3, "little")
        return self._respond(b"\x00" + settings[:3] + size + settings[3:], Mode.MAC)

    def _change_file_settings(self, body: bytes) -> bytes:
        mode = self._access_mode({self._settings(body).change}, Mode.ENCRYPTED)
        data = self._open(Native.CHANGE_FILE_SETTINGS, body, mode, 1)
        _require(len(data) >= 3 and (len(data) > 3) == bool(data[0] & MIRRORING), Status.LENGTH_ERROR)
        settings = FileSettings.decode(data)
        _require(not settings.option & ~(MIRRORING | Mode.ENCRYPTED), Status.PARAMETER_ERROR)
        _require(
            {settings.change, *settings.readers, *settings.writers} <= {*KEY_NUMBERS, FREE, NEVER}, Status.NO_SUCH_KEY
        )
        self.state = self.state.with_settings(body[0], settings)
        return self._respond(b"", mode)

    # -- Data ------------------------------------------------------------------------------------------------------

    def _read_data(self, ndef: bytes, body: bytes) -> bytes:
        settings = self._settings(body)
        mode = self._access_mode(settings.readers, settings.mode)
        _require(not self._open(Native.READ_DATA, body, mode, DATA_HEADER_BYTES), Status.LENGTH_ERROR)
        contents, (offset, length) = self.state.contents_of(body[0], ndef), _range_of(body)
        _require(offset + max(length, 1) <= len(contents), Status.BOUNDARY_ERROR)
        return self._respond(contents[offset : offset + length if length else None], mode)

    def _write_data(self, ndef: bytes, body: bytes) -> bytes:
        settings = self._settings(body)
        mode = self._access_mode(settings.writers, settings.mode)
        offset, length = _range_of(body)
        _require(length, Status.LENGTH_ERROR)
        _require(offset + length <= len(self.state.contents_of(body[0], ndef)), Status.BOUNDARY_ERROR)
        if mode is Mode.MAC and not is_atomic_write(Chip.NTAG424, Native.WRITE_DATA.apdu(body)):
            # A chained write is programmed frame by frame, before the MAC arrives.
            self._store(body[0], offset, body[DATA_HEADER_BYTES:][:length])
        data = self._open(Native.WRITE_DATA, body, mode, DATA_HEADER_BYTES)
        _require(len(data) == length, Status.LENGTH_ERROR)
        self._store(body[0], offset, data)
        return self._respond(b"", mode)

    def _store(self, file: int, offset: int, data: bytes) -> None:
        if file == NDEF_FILE:
            self._ndef_write = (offset, data)
        else:
            self.state = self.state.with_data(file, offset, data)


def _range_of(body: bytes) -> tuple[int, int]:
    """Return the offset and length in the header of ReadData or WriteData."""
    return int.from_bytes(body[1:4], "little"), int.from_bytes(body[4:7], "little")
