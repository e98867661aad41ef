"""What an emulated chip stores besides its main memory: keys, failure counters, file settings and the other files."""

from dataclasses import dataclass
from typing import Final

from mesh.core.codec import Value
from mesh.payments.formats.chip_keys import KEY_NUMBERS
from mesh.values import replace
from reader.chips.ntag424_layout import FACTORY_KEY, FACTORY_SETTINGS, FREE, NDEF_FILE, FileSettings, Mode

FACTORY_CAPABILITIES: Final = bytes.fromhex("001720010000ff0406e104010000000506e10500808283").ljust(32, b"\x00")
FILE_NUMBERS: Final = range(1, 4)


@dataclass(frozen=True, slots=True)
class StoredKey:
    """One AES key of an NTAG 424 DNA, with its failed-authentication counters."""

    value: bytes = FACTORY_KEY
    version: int = 0
    total_failures: int = 0
    consecutive_failures: int = 0
    delays_served: int = 0


@dataclass(frozen=True, slots=True)
class HiddenState:
    """The state that a copy of the memory does not include. The defaults are the factory's."""

    keys: tuple[StoredKey, ...] = (StoredKey(),) * len(KEY_NUMBERS)
    settings: tuple[FileSettings, ...] = (
        FileSettings(Mode.PLAIN, read_write=0, change=0, read=FREE, write=0),
        FACTORY_SETTINGS,
        FileSettings(Mode.ENCRYPTED, read_write=3, change=0, read=2, write=3),
    )
    files: tuple[bytes, ...] = (FACTORY_CAPABILITIES, b"", bytes(128))
    """The contents of files 1 to 3. The NDEF file is the main memory, and is left empty here."""
    password_failures: int = 0
    """An NTAG21x's count of wrong passwords."""

    @property
    def generation(self) -> int | None:
        """The key generation of a keyed wristband, otherwise None."""
        return self.settings_of(NDEF_FILE).generation

    def settings_of(self, file: int) -> FileSettings:
        return self.settings[file - 1]

    def contents_of(self, file: int, ndef: bytes) -> bytes:
        return ndef if file == NDEF_FILE else self.files[file - 1]

    def with_key(self, number: int, key: StoredKey) -> HiddenState:
        return replace(self, keys=(*self.keys[:number], key, *self.keys[number + 1 :]))

    def with_settings(self, file: int, settings: FileSettings) -> HiddenState:
        return replace(self, settings=(*self.settings[: file - 1], settings, *self.settings[file:]))

    def with_data(self, file: int, offset: int, data: bytes) -> HiddenState:
        old = self.files[file - 1]
        new = old[:offset] + data + old[offset + len(data) :]
        return replace(self, files=(*self.files[: file - 1], new, *self.files[file:]))

    def to_fields(self) -> list[Value]:
        """Return the state as it appears in an image file."""
        keys: list[Value] = [
            [key.value, key.version, key.total_failures, key.consecutive_failures, key.delays_served]
            for key in self.keys
        ]
        return [keys, [settings.encode() for settings in self.settings], list(self.files), self.password_failures]

    @classmethod
    def from_fields(cls, fields: object) -> HiddenState:
        """Reverse :meth:`to_fields`, or raise `ValueError`."""
        match fields:
            case [list(keys), [bytes(), bytes(), bytes()] as settings, [bytes(), b"", bytes()] as files, int(failures)]:
                has_sizes = list(map(len, files)) == list(map(len, FACTORY_STATE.files))
                if has_sizes and len(keys) == len(KEY_NUMBERS) and min(map(len, settings)) >= 3:
                    decoded = tuple(map(FileSettings.decode, settings))
                    return cls(tuple(map(_decode_key, keys)), decoded, tuple(files), failures)
            case _:
                pass
        raise ValueError("its keys or file settings are malformed")


FACTORY_STATE: Final = HiddenState()


def _decode_key(fields: object) -> StoredKey:
    match fields:
        case [bytes(value), int(version), int(total), int(consecutive), int(delays)] if (
            len(value) == len(FACTORY_KEY) and 0 <= version < 256
        ):
            return StoredKey(
                value=value,
                version=version,
                total_failures=total,
                consecutive_failures=consecutive,
                delays_served=delays,
            )
        case _:
            raise ValueError("a key is malformed")
