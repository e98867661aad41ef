"""Encrypted backups and their recovery key."""

import io
import re
import tarfile

import pyrage

from gateway.office.backup import prepare_download
from gateway.office.recovery_key import PART_CHARS
from gateway.office.recovery_sheet import read_sheet

KEY_PATTERN = re.compile(r"AGE-SECRET-KEY-1[0-9A-Z]{58}")


def recovery_key(venue):
    return read_sheet(venue).key.text


def key_end(venue):
    """What confirms the sheet."""
    return recovery_key(venue)[-PART_CHARS:]


def read_key_from_sheet(browser):
    return KEY_PATTERN.search(browser.get("/backup/key").text.replace(" ", ""))[0]


def confirm_sheet(browser):
    """Confirm it unless that is done, and return the key."""
    key = read_key_from_sheet(browser)
    if "/backup/key" in dict((page := browser.get("/backup")).forms):
        assert "sheet is confirmed" in browser.submit(page, "/backup/key", code=key[-PART_CHARS:]).text
    return key


def back_up_in_office(browser):
    """Take all steps of the Backup page. Return the file's contents, and the page that follows."""
    confirm_sheet(browser)
    backup = browser.get("/backup/download").body
    return backup, browser.submit(browser.get("/backup"), "/backup/confirm", stored="on")


def confirm_sheet_in_browser(user):
    """From the Backup page and back to it, with the keyboard."""
    user.follow("/backup/key")
    user.see_element("#recovery-key")
    key = user.tab.run("document.getElementById('recovery-key').textContent")
    user.follow("/backup")
    user.submit("/backup/key", code=key[-PART_CHARS:])
    user.see("sheet is confirmed")


def make_backup(venue, ledger=None):
    with prepare_download(venue, ledger)[0] as file:
        file.seek(0)
        return file.read()


def decrypt(backup, key):
    return pyrage.decrypt(backup, [pyrage.x25519.Identity.from_str(key)])


def open_archive(backup, key):
    return tarfile.open(fileobj=io.BytesIO(decrypt(backup, key)))


def unpack(backup, key, directory):
    """Unpack it as age and tar would, and return the event's directory."""
    with open_archive(backup, key) as archive:
        archive.extractall(directory, filter="fully_trusted")
    return directory / "event"
