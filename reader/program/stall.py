"""A stall: one register with an office of its own inside its directory, so that nobody has to hear of either.

::

    STALL/                 the register, a device like any other: `tapmesh report STALL`, `tapmesh status STALL`
    STALL/device.toml      what it was opened with, which holds tomorrow too
    STALL/office/          authority and manager of a venue with this one device, for `--venue`

It is made beside its place and gets its name when it is whole: a power cut leaves a stall, or none.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import shutil
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

from mesh.core.currency import Currency
from mesh.core.device_name import check_device_name, same_device_name
from mesh.core.enrolment import encode_bootstrap_bundle, parse_bootstrap_bundle
from mesh.core.kinds import Role
from mesh.core.text import decode_text
from mesh.entries.catalogue import Catalogue
from mesh.errors import LocalError, StorageError
from mesh.limits import AMOUNT_MINOR_MAX, SETTINGS_BYTES_MAX
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import CERTIFICATE_FILE, load_identity
from mesh.shell.office.authority import AUTHORITY_DIRECTORY
from mesh.shell.office.lists import known_prices, record_prices
from mesh.shell.office.venue import accept_response, build_bootstrap, create_venue, enrol
from mesh.shell.service.bootstrap_import import submit_bootstrap
from mesh.shell.service.settings import SETTINGS_FILE, BadSettings
from mesh.shell.storage.bootstrap import import_bootstrap
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.shell.system.files import read_file, rename_into_place, sync_directory, write_new_file
from mesh.shell.system.lock import StoreInUse, lock_directory
from mesh.spreadsheets.prices import PriceRow
from mesh.views.config.automerge_document import ConfigFields
from reader.orders.saved_order import read_register_state
from reader.screen.page_server import LAUNCH_FILE

OFFICE: Final = "office"
ZONE: Final = "stall"
_MANAGER_NAMES: Final = ("Office", "Manager")
"""What the office's own device is called: the first that is not the stall's name."""
_INITIAL_SETTINGS: Final = b"""\
# What this stall is set to; 'tapmesh device settings' shows everything that can stand here.
network = false
"""


class NoStall(LocalError):
    """There is no stall in the directory; nothing was changed."""


class StallNotCreated(LocalError):
    """A stall cannot be made there, or not like that; nothing was left behind."""


class StallInUse(LocalError):
    """The stall is open already, in another program."""


def is_stall(directory: Path) -> bool:
    """Whether a stall was made here; :class:`NoStall` for a directory or file that is something else."""
    if (directory / OFFICE / AUTHORITY_DIRECTORY).exists() and (directory / CERTIFICATE_FILE).exists():
        return True
    if directory.exists() or directory.is_symlink():
        raise NoStall(
            f"{directory} is there already, and it is no stall; nothing in it was touched. A new stall makes its own "
            f"directory: give a name that is not there yet"
        )
    return False


def require_stall(directory: Path) -> None:
    """Raise :class:`NoStall` unless there is one."""
    if not is_stall(directory):
        raise NoStall(f"there is no stall in {directory}; is that its name? Nothing was changed")


# -- The first time ----------------------------------------------------------------------------------------------------


async def make_stall(directory: Path, name: str, currency: Currency, prices: Sequence[PriceRow]) -> None:
    """Make a stall, or raise an error and leave nothing behind. Without `prices` it sells amounts that are typed."""
    if (problem := check_device_name(name)) is not None:
        raise StallNotCreated(
            f"{name!r} cannot be the stall's name: {problem.replace('a device', 'a stall')}. Nothing was made"
        )
    with _staging_directory(directory) as place:
        register, office = place / "stall", place / "stall" / OFFICE
        asked = make_device(register, name)
        manager = next(one for one in _MANAGER_NAMES if not same_device_name(one, name))
        # One device hears of every tap, so a wristband can be spent nowhere else: no limit would protect anything.
        fields = ConfigFields(name, currency.code, currency.exponent, (ZONE,), AMOUNT_MINOR_MAX, b"", b"")
        await create_venue(office, manager, fields)
        if prices:
            await record_prices(office, prices)
        _, answer = await enrol(office, asked, frozenset({Role.READER, Role.TILL}))
        accept_response(register, answer)
        write_new_file(register / SETTINGS_FILE, _INITIAL_SETTINGS)
        rename_into_place(register, directory)


@contextmanager
def _staging_directory(directory: Path) -> Iterator[Path]:
    """A directory beside the stall's, for this process alone. What a power cut left in it is cleared away."""
    place = directory.with_name(f".{directory.name}.partial")
    try:
        place.mkdir(mode=0o700, exist_ok=True)
        descriptor = os.open(place, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError as error:
        raise StallNotCreated(f"{directory} cannot be made: {error.strerror}. Nothing was changed") from error
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise StallInUse(f"another program is making {directory} just now; this one did nothing") from error
        try:
            for left in place.iterdir():
                shutil.rmtree(left)
            yield place
        except StorageError as error:
            raise StorageError(
                f"the disk takes no more, so {directory} was not made, and nothing of it was left behind: free some "
                f"space, and type the same again. ({error})"
            ) from error
        finally:
            shutil.rmtree(place, ignore_errors=True)
    finally:
        os.close(descriptor)


# -- Every day ---------------------------------------------------------------------------------------------------------


def require_closed(directory: Path) -> None:
    """Raise :class:`StallInUse`, with where its page is, while a program runs with the stall."""
    try:
        with lock_directory(directory):
            return
    except StoreInUse as error:
        raise StallInUse(
            f"the stall in {directory} is open already, and goes on selling; this program did nothing. Its page: open "
            f"{directory / LAUNCH_FILE} in the browser"
        ) from error
    except OSError as error:
        raise StorageError(
            f"nothing can be written in {directory}: {error.strerror}. So nothing could be sold, and nothing was "
            f"changed; what was sold before is still there"
        ) from error


def drawer_is_open(directory: Path) -> bool:
    """Whether the drawer was counted at the beginning, and not at the end."""
    if not (directory / OWN_FILE).exists():
        return False
    try:
        with closing(BatchStore(directory / OWN_FILE, Durability.PROCESS, read_only=True)) as store:
            return read_register_state(store.intents()).is_open
    except StorageError:
        return False  # The register says it itself when it opens, on its page too.


def updated_settings(directory: Path, settings: Mapping[str, str | bool]) -> str:
    """The stall's settings file as it should be tomorrow; whatever else a person wrote there stays."""
    return set_toml_values(decode_text(_read_settings_file(directory)), settings)


def save_settings(directory: Path, text: str) -> None:
    """Write the settings file, if there is anything new in it."""
    path, data = directory / SETTINGS_FILE, text.encode("utf-8")
    if data == _read_settings_file(directory):
        return
    aside = path.with_name(f".{path.name}.partial")
    aside.unlink(missing_ok=True)
    write_new_file(aside, data)
    aside.replace(path)
    sync_directory(directory)


def _read_settings_file(directory: Path) -> bytes:
    path = directory / SETTINGS_FILE
    return read_file(path, bytes_max=SETTINGS_BYTES_MAX, meaning="the settings") if path.exists() else b""


def set_toml_values(text: str, settings: Mapping[str, str | bool]) -> str:
    """A settings file with these values, each in its line or in a new one.

    >>> with_settings('zone = "stall"  # ours\\n', {"zone": "stall", "printer": "/dev/usb/lp0"})
    'zone = "stall"  # ours\\nprinter = "/dev/usb/lp0"\\n'
    """
    known = tomllib.loads(text)
    for key, value in settings.items():
        if known.get(key) == value:
            continue
        # JSON's escapes of other letters are no TOML.
        line = f"{key} = {json.dumps(value, ensure_ascii=False)}\n"
        if key in known:
            written, kept = rf"^[ \t]*{key}[ \t]*=.*(?:\n|\Z)", line.replace("\\", r"\\")
            text = re.sub(written, kept, text, count=1, flags=re.MULTILINE)
        else:
            text = f"{text}\n{line}" if text and not text.endswith("\n") else text + line
    if not _has_values(text, settings):
        stated = ", ".join(f"{key} = {json.dumps(value, ensure_ascii=False)}" for key, value in settings.items())
        raise BadSettings(f"{SETTINGS_FILE} is written in a way that is not changed here: write {stated} into it")
    return text


def _has_values(text: str, settings: Mapping[str, str | bool]) -> bool:
    try:
        return settings.items() <= tomllib.loads(text).items()
    except tomllib.TOMLDecodeError:
        return False


async def change_prices(directory: Path, prices: Sequence[PriceRow]) -> Catalogue:
    """Sell by this list from now on, also while the register runs. Giving it again finishes what was broken off."""
    office = directory / OFFICE
    sold = await record_prices(office, prices)
    data = encode_bootstrap_bundle(await build_bootstrap(office))
    try:
        import_bootstrap(load_identity(directory), parse_bootstrap_bundle(data))
    except StoreInUse:
        submit_bootstrap(directory, data)
    return sold


async def current_prices(directory: Path) -> tuple[Currency, Catalogue | None]:
    """The stall's currency, and what it sells by."""
    known = await known_prices(directory / OFFICE)
    return known.currency, next(iter(known.lists), None)


def price_changes(before: Catalogue | None, after: Catalogue, currency: Currency) -> Iterator[str]:
    """What another price list changes, a line for each product."""
    known = {} if before is None else {product.number: product for product in before.products}
    for product in after.products:
        was, price = known.pop(product.number, None), currency.format(product.price_minor)
        if was is None:
            yield f"new: {product.name}, {price}"
        elif was.price_minor != product.price_minor:
            yield f"{product.name}: {price}, was {currency.format(was.price_minor)}"
        elif was != product:
            yield f"{product.name}: {price} as before, with another name, VAT, category, deposit or price by the hour"
    for product in known.values():
        yield f"not sold any more: {product.name}"
