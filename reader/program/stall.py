"""Storage for a stall: a single-register venue that keeps its administration data inside the device directory.

::

    STALL/                 an ordinary device directory, usable with `tapmesh report` and `tapmesh status`
    STALL/device.toml      saved options
    STALL/office/          the venue's certificate authority and manager device, usable with `--venue`

Creation is atomic: the stall is built in a staging directory and then renamed into place.
"""

import json
import re
import shutil
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Final

from mesh.core.device_name import check_device_name, same_device_name
from mesh.core.encoding import decode_text
from mesh.core.kinds import Role
from mesh.errors import LocalError, StorageError
from mesh.limits import AMOUNT_MINOR_MAX, SETTINGS_BYTES_MAX
from mesh.office.lists import record_prices
from mesh.office.location import STALL_OFFICE, is_stall_directory
from mesh.office.settings import SettingsChange, change_settings
from mesh.office.spreadsheets.prices import PriceRow
from mesh.office.venue import (
    accept_response,
    create_venue,
    edit_document,
    enrol,
    update_stall_register,
)
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.cash_rounding import NO_ROUNDING
from mesh.payments.formats.currency import Currency
from mesh.payments.service.settings import SETTINGS_FILE, BadSettings
from mesh.payments.views.config.automerge_document import ConfigEdit, ConfigFields
from mesh.shell.identity.enrolment import make_device
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.shell.system.files import (
    explain_write_errors,
    read_file,
    rename_into_place,
    replace_file,
    require_creatable,
    write_new_file,
)
from mesh.shell.system.lock import StoreInUse, lock_directory, try_locking
from mesh.values import replace
from reader.register.state import read_register_state

ZONE: Final = "stall"
_MANAGER_NAMES: Final = ("Office", "Manager")
"""Candidate names for the manager device, which must differ from the stall's name."""
_INITIAL_SETTINGS: Final = b"""\
# Settings of this stall; 'tapmesh device settings' lists all available keys.
network = false
"""


class NoStall(LocalError):
    """There is no stall in the directory; nothing was changed."""


class StallInUse(LocalError):
    """Another process is running or creating this stall."""


def is_stall(directory: Path) -> bool:
    """Return True for a stall and False for a missing path. Raises :class:`NoStall` for anything else."""
    if is_stall_directory(directory):
        return True
    if directory.exists() or directory.is_symlink():
        raise NoStall(
            f"{directory} already exists and is not a stall; nothing was changed. A new stall needs a directory that "
            "does not exist yet"
        )
    return False


def require_stall(directory: Path) -> None:
    if not is_stall(directory):
        raise NoStall(f"there is no stall in {directory}: check the path. Nothing was changed")


def check_new_stall(directory: Path, name: str) -> None:
    """Raise `LocalError` if a stall with this name cannot be created in `directory`."""
    if (problem := check_device_name(name)) is not None:
        raise LocalError(f"invalid stall name {name!r}: {problem}. Nothing was created")
    require_creatable(directory)


async def make_stall(
    directory: Path, name: str, currency: Currency, prices: Sequence[PriceRow], cash_rounding_minor: int = NO_ROUNDING
) -> None:
    """Create a stall atomically. Without `prices`, staff enter amounts manually."""
    check_new_stall(directory, name)
    with _staging_directory(directory) as staging:
        register, office = staging / "stall", staging / "stall" / STALL_OFFICE
        request = make_device(register, name)
        manager = next(candidate for candidate in _MANAGER_NAMES if not same_device_name(candidate, name))
        # A single device sees every tap, so double spending is impossible and no cap is needed.
        fields = ConfigFields(
            name, currency.code, currency.exponent, (ZONE,), AMOUNT_MINOR_MAX, b"", b"", rules=RULES_LATEST
        )
        await create_venue(office, manager, replace(fields, cash_rounding_minor=cash_rounding_minor), has_pin=False)
        if prices:
            await record_prices(office, prices)
        _, response = await enrol(office, request, frozenset({Role.READER, Role.TILL}))
        accept_response(register, response)
        write_new_file(register / SETTINGS_FILE, _INITIAL_SETTINGS)
        rename_into_place(register, directory)


@contextmanager
def _staging_directory(directory: Path) -> Iterator[Path]:
    """Yield a locked, empty sibling of `directory`, first clearing any leftovers from a crash."""
    staging = directory.with_name(f".{directory.name}.partial")
    with ExitStack() as stack:
        try:
            staging.mkdir(mode=0o700, exist_ok=True)
            is_ours = stack.enter_context(try_locking(staging))
        except OSError as error:
            raise LocalError(f"cannot create {directory}: {error.strerror}. Nothing was changed") from error
        if not is_ours:
            raise StallInUse(f"another program is creating {directory}; nothing was changed")
        try:
            for leftover in filter(Path.is_dir, staging.iterdir()):
                shutil.rmtree(leftover)
            yield staging
        except StorageError as error:
            raise StorageError(
                f"writing to the disk failed, so {directory} was not created: free some space, and try again. ({error})"
            ) from error
        finally:
            shutil.rmtree(staging, ignore_errors=True)


def require_closed(directory: Path) -> None:
    """Raise :class:`StallInUse` if another process is running the stall."""
    try:
        with lock_directory(directory):
            return
    except StoreInUse as error:
        from reader.screen.page_server import LAUNCH_FILE  # noqa: PLC0415 - the web server is slow to import

        raise StallInUse(
            f"the stall in {directory} is already running; nothing was changed. To see its page, open "
            f"{directory / LAUNCH_FILE} in the browser"
        ) from error
    except OSError as error:
        raise StorageError(
            f"cannot write to {directory}: {error.strerror}. The stall cannot sell. Nothing was changed, and earlier "
            "sales are safe"
        ) from error


def drawer_is_open(directory: Path) -> bool:
    """Return True if the drawer has had an opening count but no closing count."""
    if not (directory / OWN_FILE).exists():
        return False
    try:
        with closing(BatchStore(directory / OWN_FILE, Durability.PROCESS, read_only=True)) as store:
            return read_register_state(store.intents()).is_open
    except StorageError:
        return False  # The register reports this error at startup, on its web page too.


def updated_settings(directory: Path, settings: Mapping[str, str | bool]) -> str:
    """Return the text of the stall's settings file with `settings` applied."""
    return set_toml_values(decode_text(_read_settings_file(directory)), settings)


def save_settings(directory: Path, text: str) -> None:
    """Atomically replace the settings file if its text has changed."""
    path, data = directory / SETTINGS_FILE, text.encode("utf-8")
    if data != _read_settings_file(directory):
        with explain_write_errors(path):
            replace_file(path, data, mode=0o644)


def _read_settings_file(directory: Path) -> bytes:
    path = directory / SETTINGS_FILE
    return read_file(path, bytes_max=SETTINGS_BYTES_MAX, meaning="the settings") if path.exists() else b""


def set_toml_values(text: str, settings: Mapping[str, str | bool]) -> str:
    """Set top-level keys in TOML text, preserving all other lines. Raises `BadSettings` if that fails.

    >>> set_toml_values('zone = "stall"  # ours\\n', {"zone": "stall", "printer": "/dev/usb/lp0"})
    'zone = "stall"  # ours\\nprinter = "/dev/usb/lp0"\\n'
    """
    existing = tomllib.loads(text)
    for key, value in settings.items():
        if existing.get(key) == value:
            continue
        # ensure_ascii would emit surrogate pairs, which TOML rejects.
        line = f"{key} = {json.dumps(value, ensure_ascii=False)}\n"
        if key in existing:
            pattern, replacement = rf"^[ \t]*{key}[ \t]*=.*(?:\n|\Z)", line.replace("\\", r"\\")
            text = re.sub(pattern, replacement, text, count=1, flags=re.MULTILINE)
        else:
            text = f"{text}\n{line}" if text and not text.endswith("\n") else text + line
    if not _has_values(text, settings):
        assignments = ", ".join(f"{key} = {json.dumps(value, ensure_ascii=False)}" for key, value in settings.items())
        raise BadSettings(f"{SETTINGS_FILE} cannot be updated automatically: write {assignments} into it")
    return text


def _has_values(text: str, settings: Mapping[str, str | bool]) -> bool:
    try:
        return settings.items() <= tomllib.loads(text).items()
    except tomllib.TOMLDecodeError:
        return False


async def change_prices(directory: Path, prices: Sequence[PriceRow]) -> None:
    """Replace the price list, even while the register runs. Idempotent: repeat it after an interruption."""
    await record_prices(directory / STALL_OFFICE, prices)
    await update_stall_register(directory)


async def change_cash_rounding(directory: Path, increment_minor: int) -> None:
    """Set the increment to which cash is rounded. Idempotent: repeat it after an interruption."""
    office = directory / STALL_OFFICE
    if (await edit_document(office, ConfigEdit())).cash_rounding_minor != increment_minor:
        await edit_document(office, ConfigEdit(cash_rounding_minor=increment_minor))
    await update_stall_register(directory)


async def change_seller(directory: Path, details: Mapping[str, str]) -> None:
    """Set validated seller details. Idempotent: repeat it after an interruption."""
    await change_settings(directory / STALL_OFFICE, SettingsChange(typed=details))
    await update_stall_register(directory)
