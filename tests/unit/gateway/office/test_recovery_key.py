"""Encrypted backups: the recovery key, its sheet, and restoring with it."""

import errno
import io
import os
import random
import re
import shutil
import subprocess
import tarfile
from types import SimpleNamespace

import pytest
import segno
import trio
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from gateway.office.backup_encryption import encrypt_into
from gateway.office.backup_status import is_backed_up
from gateway.office.pages.this_computer import host_ledger
from gateway.office.recovery_key import PREFIX, RecoveryKey
from gateway.office.restore import RESTORE_ROUTE
from mesh.cli import main
from mesh.errors import LocalError
from mesh.office.hosted import HostedState, read_hosted_state
from mesh.payments.formatting.labels import format_local_minute
from tests.support.backups import (
    KEY_PATTERN,
    confirm_sheet,
    key_end,
    make_backup,
    read_key_from_sheet,
    recovery_key,
)
from tests.support.devices.joining import make_event
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.processes.programs import unwrap

KEY = "AGE-SECRET-KEY-15TYLYGR8VFTAW632CLL7GR2FFC2GVCGNR04H9AC0WPAEM6P343PSDLHTL3"
OTHER_KEY = "AGE-SECRET-KEY-16YKEE0GUVM59L89WWP0V0X6GM8HC3M6YNA3NAUPTZ3WK6UR0XNXS9V2Y5W"


def derive(seed):
    return RecoveryKey.derive(SimpleNamespace(key=Ed25519PrivateKey.from_private_bytes(seed)))


@pytest.fixture
def venue(tmp_path):
    host_ledger(venue := trio.run(make_event, tmp_path / "laptop"))
    return venue


def test_key_never_changes():
    """Sheets that were printed years ago depend on this derivation."""
    assert derive(bytes(range(32))).text == KEY


@pytest.mark.parametrize(
    "typed",
    [
        KEY,
        f" {KEY.lower()}\n",
        KEY.removeprefix(PREFIX),
        " ".join(RecoveryKey(KEY).groups),
        "-".join(RecoveryKey(KEY).groups[1:]),
        KEY.replace("0", "O").replace("L", "1").replace("8", "B"),
        KEY.replace("-", "ß"),  # A hand scanner on a German keyboard.
    ],
)
def test_key_is_read_however_it_was_typed(typed):
    assert RecoveryKey.parse(typed).text == KEY


def test_every_single_mistake_is_called_a_wrong_key():
    for position in range(len(PREFIX), len(KEY)):
        start, character, end = KEY[:position], KEY[position], KEY[position + 1 :]
        for typed in (start + end, start + 2 * character + end, start + "QÉ"[character == "Q"] + end):
            with pytest.raises(LocalError, match="this recovery key is wrong"):
                RecoveryKey.parse(typed)


def test_no_backup_counts_until_the_sheet_is_confirmed_by_command(venue, tmp_path):
    at_office = ("--venue", venue)
    refusal = unwrap(tapmesh("venue", "backup", tmp_path / "first.age", *at_office, code=2))
    assert "was written" in refusal and "tapmesh venue recovery-key" in refusal
    assert (tmp_path / "first.age").exists() and not is_backed_up(venue)

    key = KEY_PATTERN.search(tapmesh("venue", "recovery-key", *at_office))[0]
    for typed, cause in ((key[-9:], "too short"), (PREFIX, "too short"), (OTHER_KEY[-10:], "not part of")):
        assert cause in unwrap(tapmesh("venue", "recovery-key", *at_office, "--confirm", typed, code=2))
    assert not is_backed_up(venue)

    tapmesh("venue", "recovery-key", *at_office, "--confirm", f"{key[-10:-4]} {key[-4:]}".lower())
    assert is_backed_up(venue)
    assert "is encrypted" in tapmesh("venue", "backup", tmp_path / "second.age", *at_office)
    assert key in tapmesh("venue", "recovery-key", *at_office)


def test_no_backup_counts_until_the_sheet_is_confirmed_in_the_office(tmp_path):
    with running_office(venue := tmp_path / "event") as browser:
        browser.submit(browser.first_page, "/create", name="<b>Lake", keep_ledger=None, be_register=None)
        assert "No backup has been made yet" in browser.get("/backup").text
        browser.get("/backup/download")
        os.utime(venue / "backup-downloaded", (made_s := 1_900_000_000, made_s))
        assert "nobody can open it" in browser.submit(browser.get("/backup"), "/backup/confirm", stored="on").text
        assert "Backup To do" in browser.get("/").text and "No backup counts until" in browser.get("/backup").text
        assert "not part of" in browser.submit(browser.get("/backup"), "/backup/key", code=OTHER_KEY[-10:]).text

        key = confirm_sheet(browser)

        assert "Backup Done" in browser.get("/").text and "No backup counts" not in browser.get("/backup").text
        assert f"The last backup was made on {format_local_minute(made_s * 1000)}." in browser.get("/backup").text
        assert "Recovery key of <b>Lake" in (sheet := browser.get("/backup/key")).text
        assert sheet.headers["cache-control"] == "no-store"
        assert read_key_from_sheet(browser) == key
    assert not [path for path in venue.rglob("*") if path.is_file() and key[-10:].encode() in path.read_bytes()]


def test_sheet_to_print_has_the_key_as_text_and_as_a_qr_code(venue, tmp_path):
    printed = tapmesh("venue", "recovery-key", "--venue", venue, "--out", sheet := tmp_path / "sheet.html")
    key, html = recovery_key(venue), sheet.read_text("utf-8")
    assert key in re.sub("</?span>", "", html) and key not in printed
    assert segno.make(key, error="q").svg_inline(border=4, light="#fff", omitsize=True) in html
    assert sheet.stat().st_mode & 0o077 == 0


def test_age_opens_a_backup_with_the_printed_key(venue, tmp_path, require_program):
    (tmp_path / "backup.age").write_bytes(backup := make_backup(venue, venue / "ledger"))
    (tmp_path / "key.txt").write_text(KEY_PATTERN.search(tapmesh("venue", "recovery-key", "--venue", venue))[0])
    plain = subprocess.check_output([require_program("age"), "-d", "-i", "key.txt", "backup.age"], cwd=tmp_path)
    with tarfile.open(fileobj=io.BytesIO(plain)) as archive:
        assert archive.extractfile("event/authority/root.key").read() == (venue / "authority/root.key").read_bytes()
    assert not tarfile.is_tarfile(io.BytesIO(backup))


def test_first_page_names_a_missing_wrong_or_foreign_key_and_keeps_what_was_typed(venue, tmp_path):
    backup, key = make_backup(venue, venue / "ledger"), recovery_key(venue)
    (spare := tmp_path / "spare").mkdir()
    with running_office(spare / "event") as browser:
        for typed, cause in (("", "needs the event's recovery key"), (key[:-1], "is wrong"), (KEY, "another event")):
            page = browser.submit(browser.first_page, RESTORE_ROUTE, backup=backup, key=typed)
            assert cause in page.text and page.fields(RESTORE_ROUTE)["key"] == [typed]
            assert not list(spare.iterdir())
        assert "Restored the event" in browser.submit(page, RESTORE_ROUTE, backup=backup, key=key).text
        assert read_key_from_sheet(browser) == key
    assert is_backed_up(spare / "event"), "whoever restored it has the sheet"


def test_command_asks_for_the_key_and_restores_a_copy(venue, tmp_path, monkeypatch):
    (file := tmp_path / "backup.age").write_bytes(make_backup(venue, venue / "ledger"))
    key = recovery_key(venue)
    shutil.rmtree(venue)
    monkeypatch.chdir(tmp_path)
    assert "needs the event's recovery key" in unwrap(tapmesh("venue", "restore", file, code=2))

    result = CliRunner().invoke(main, ["venue", "restore", str(file)], input=f"{key}\n", catch_exceptions=False)

    assert result.exit_code == 0 and "Restored the event from the backup of" in result.output
    assert read_hosted_state(tmp_path / "event/ledger") is HostedState.COPIED
    assert "restored from a backup" in tapmesh("venue", "show")
    assert "already exists" in unwrap(tapmesh("venue", "restore", file, "--key", key, code=2))


def test_cut_or_changed_backup_is_called_damaged(venue, tmp_path):
    backup, key, draw = make_backup(venue, venue / "ledger"), recovery_key(venue), random.Random(74)
    (spare := tmp_path / "spare").mkdir()
    positions = [20, 40, 100, 150, 200, *draw.sample(range(len(backup)), 10), len(backup) - 1]
    changed = [backup[:at] + bytes([backup[at] ^ 1]) + backup[at + 1 :] for at in positions]
    endless_header = b"age-encryption.org/v1\n" + b"-> a b\n\n" * 100_000
    for data in (*changed, *(backup[:at] for at in positions), endless_header):
        (file := tmp_path / "damaged.age").write_bytes(data)
        assert "damaged" in tapmesh("venue", "restore", file, spare / "event", "--key", key, code=2)
        assert not list(spare.iterdir())


@pytest.mark.parametrize("size", [10, 3_000_000])
@pytest.mark.parametrize("missing", [1, 2000])
def test_failed_write_is_reported_even_if_it_is_the_last(size, missing):
    class SmallDisk(io.BytesIO):
        def write(self, data):
            if self.tell() + len(data) > size - missing:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            return super().write(data)

    with pytest.raises(OSError, match="No space"), encrypt_into(SmallDisk(), RecoveryKey(KEY)) as plain:
        plain.write(bytes(size))


def test_backup_inside_the_event_is_refused(venue):
    tapmesh("venue", "recovery-key", "--venue", venue, "--confirm", key_end(venue))
    assert "would be lost with it" in unwrap(tapmesh("venue", "backup", venue / "b.age", "--venue", venue, code=2))
