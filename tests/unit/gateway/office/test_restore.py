"""Opening a backup on the office's first page. These are plain, as earlier releases wrote them."""

import errno
import gzip
import http.client
import io
import os
import shutil
import stat
import tarfile
import tracemalloc
from contextlib import closing
from pathlib import PurePath

import pytest
import trio

from gateway.office import backup_archive, restore
from gateway.office.backup import find_default_ledger
from gateway.office.backup_status import is_backed_up
from gateway.office.pages.this_computer import host_ledger
from gateway.office.restore import RESTORE_ROUTE, restore_event
from mesh.core.kinds import Role
from mesh.errors import TapmeshError
from mesh.limits import BACKUP_BYTES_MAX, BACKUP_UNPACKED_BYTES_MAX
from mesh.office.hosted import HostedState, read_hosted_state
from mesh.office.venue import enrol_locally
from mesh.payments.formats.currencies import known_currency
from mesh.shell.system.lock import is_locked, try_locking
from mesh.web import http as web
from reader.program.stall import make_stall
from tests.support.backups import decrypt, key_end, make_backup, recovery_key
from tests.support.devices.joining import make_event
from tests.support.night.closing import tapmesh
from tests.support.office import running_office


def make_plain_backup(directory):
    venue = trio.run(make_event, directory / "event")
    host_ledger(venue)
    return decrypt(make_backup(venue, venue / "ledger"), recovery_key(venue))


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    return make_plain_backup(tmp_path_factory.mktemp("laptop"))


@pytest.fixture
def venue(tmp_path):
    (tmp_path / "spare").mkdir()
    return tmp_path / "spare/event"


def read_files(backup):
    with tarfile.open(fileobj=io.BytesIO(backup)) as archive:
        return {member.name: archive.extractfile(member).read() for member in archive if member.isfile()}


def header(name, **attributes):
    member = tarfile.TarInfo(name)
    for attribute, value in attributes.items():
        setattr(member, attribute, value)
    return member


def pack(files, *extra):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz", compresslevel=1) as archive:
        for name, content in files.items():
            archive.addfile(header(name, size=len(content)), io.BytesIO(content))
        for member in extra:
            archive.addfile(member)
    return buffer.getvalue()


def refusal(data, venue):
    with pytest.raises(TapmeshError) as caught:
        restore_event(io.BytesIO(data), venue, pytest.fail)
    assert list(venue.parent.parent.rglob("*")) == [venue.parent]
    return str(caught.value)


def upload(browser, data, **fields):
    return browser.submit(browser.first_page, RESTORE_ROUTE, backup=data, **fields)


def test_first_page_restores_after_a_refusal_and_starts_no_ledger(backup, venue):
    with running_office(venue) as browser:
        assert "Choose the backup file first" in browser.submit(browser.first_page, RESTORE_ROUTE).text
        assert "This backup is damaged" in upload(browser, backup[:-100]).text
        assert "This is not a backup of an event" in upload(browser, b"PK\x03\x04" * 1000).text
        assert not list(venue.parent.iterdir())

        page = upload(browser, backup)

        assert "Restored the event from the backup of" in page.text
        assert "/computer/resume" in dict(page.forms)
        assert browser.office.is_restored
        assert browser.office.hosting.ledger.state is HostedState.COPIED
        assert not is_locked(venue / "ledger")
        assert "Restored the event" not in upload(browser, backup).text
    assert list(venue.parent.iterdir()) == [venue]


@pytest.mark.parametrize("convert", [bytes, gzip.decompress])
def test_every_file_is_restored_and_private(backup, venue, convert):
    venue.mkdir()
    restore_event(io.BytesIO(convert(backup)), venue, pytest.fail)

    files = {path.relative_to(venue.parent).as_posix(): path for path in venue.rglob("*") if path.is_file()}
    assert {name: path.read_bytes() for name, path in files.items()} == read_files(backup)
    assert {stat.S_IMODE(path.stat().st_mode) for path in (venue, *venue.rglob("*"))} == {0o600, 0o700}
    assert is_backed_up(venue)


@pytest.mark.full
def test_upload_is_not_read_into_memory(backup, venue, tmp_path):
    export = os.urandom(48 * 2**20)
    (tmp_path / "large").write_bytes(pack(read_files(backup) | {"event/exports/large": export}))
    with running_office(venue) as browser, (tmp_path / "large").open("rb") as file:
        tracemalloc.start()
        try:
            browser.post(RESTORE_ROUTE, browser.first_page.fields(RESTORE_ROUTE), {"backup": ("large", file)})
            _, peak_bytes = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert (venue / "exports/large").read_bytes() == export
    assert peak_bytes < len(export) / 2


def test_backup_from_before_the_markers_still_counts_as_a_copy(backup, venue):
    files = {name: content for name, content in read_files(backup).items() if "/authority/here/" not in name}
    with running_office(venue) as browser:
        upload(browser, pack(files))
        assert browser.office.is_restored


@pytest.mark.parametrize("roles", [{Role.SETTLEMENT, Role.GATEWAY}, {Role.SETTLEMENT}])
def test_separate_ledger_is_kept_and_hosted_if_it_can_be(tmp_path, venue, roles):
    original = trio.run(make_event, tmp_path / "event")
    host_ledger(original)
    files = read_files(decrypt(make_backup(original, original / "ledger"), key := recovery_key(original)))
    shutil.rmtree(original / "ledger")
    tapmesh("venue", "revoke", "Office ledger", "--venue", original)
    trio.run(enrol_locally, original, tmp_path / "server", "Server", frozenset(roles), None)
    (tmp_path / "server/settlement.db").write_bytes(files["event/ledger/settlement.db"])
    tapmesh("venue", "recovery-key", "--venue", original, "--confirm", key_end(original))
    tapmesh("venue", "backup", tmp_path / "all.age", "--venue", original)

    with running_office(venue) as browser:
        page = upload(browser, (tmp_path / "all.age").read_bytes(), key=key)

    ledger = find_default_ledger(venue)
    assert ledger.parent == venue and (ledger / "settlement.db").exists()
    if Role.GATEWAY in roles:
        assert read_hosted_state(venue / "ledger") is HostedState.COPIED
    else:
        assert f"the office cannot run. It is now in {ledger}" in page.text


@pytest.mark.parametrize("top", ["event/", "./event/", "Fête 2031/", "ledger/", "home/ann/event/", "./"])
def test_directory_that_was_packed_by_hand_or_on_a_mac_is_restored(backup, venue, top):
    files = {name.removeprefix("event/"): content for name, content in read_files(backup).items()}
    files["last year/authority/root.key"] = files["authority/root.key"]
    remains = {"exports/full-backup/full-backup-1.tar.gz": backup, ".backup-k3x_9q2m/snapshot": b"claims"}
    packed = {top + name: content for name, content in (files | remains).items()}
    attributes = {str(path.with_name(f"._{path.name}")): bytes(163) for path in map(PurePath, ["event", *packed])}

    restore_event(io.BytesIO(pack(attributes | packed)), venue, pytest.fail)

    assert {str(path.relative_to(venue)): path.read_bytes() for path in venue.rglob("*") if path.is_file()} == files
    assert list(venue.parent.iterdir()) == [venue]


def test_no_key_is_on_disk_during_the_long_steps(backup, venue, monkeypatch):
    sizes = []
    monkeypatch.setattr(
        restore, "_check_databases", lambda path: sizes.extend(key.stat().st_size for key in path.rglob("*.key"))
    )
    restore_event(io.BytesIO(backup), venue, pytest.fail)
    assert sizes == [0] * len(list(venue.rglob("*.key"))) != []


def test_stall_is_restored_by_command_with_its_register_but_not_on_the_first_page(tmp_path, venue):
    trio.run(make_stall, stall := tmp_path / "crepes", "Marie", known_currency("EUR"), ())
    key, own = recovery_key(stall / "office"), (stall / "device.pem").read_bytes()
    tapmesh("venue", "recovery-key", "--venue", stall, "--confirm", key)
    assert "Backed up the stall" in tapmesh("venue", "backup", tmp_path / "new.age", "--venue", stall / "office")
    with tarfile.open(tmp_path / "old.tar.gz", "w:gz") as archive:
        archive.add(stall, "crepes")

    with running_office(venue) as browser:
        assert "backup of a stall" in upload(browser, (tmp_path / "new.age").read_bytes(), key=key).text
    assert not list(venue.parent.iterdir())
    for name in ("new.age", "old.tar.gz"):
        restored = venue.with_name(name)
        assert "tapmesh stall open" in tapmesh("venue", "restore", tmp_path / name, restored, "--key", key)
        assert (restored / "device.pem").read_bytes() == own and recovery_key(restored / "office") == key


def test_remains_of_a_killed_restore_are_removed_but_not_those_of_a_running_one(backup, venue):
    killed, running = (venue.with_name(f"unfinished-tapmesh-restore-{number:08}") for number in range(2))
    (killed / "event").mkdir(parents=True)
    running.mkdir()
    with try_locking(running):
        restore_event(io.BytesIO(backup), venue, pytest.fail)
    assert sorted(venue.parent.iterdir()) == [venue, running]


def test_existing_directory_is_left_alone(backup, venue):
    venue.mkdir()
    (venue / "notes").write_text("mine")
    with pytest.raises(TapmeshError, match="already exists"):
        restore_event(io.BytesIO(backup), venue, pytest.fail)
    assert sorted(venue.parent.rglob("*")) == [venue, venue / "notes"]


@pytest.mark.parametrize(
    "data",
    [b"", b"product,price\n" * 100, gzip.compress(b"text" * 1000), pack({}), pack({"photos/1.jpg": b""})],
    ids=["empty", "text", "compressed text", "empty archive", "other archive"],
)
def test_foreign_file_is_refused(venue, data):
    assert "this is not a backup of an event" in refusal(data, venue)


@pytest.mark.parametrize(
    "member",
    [
        header("../outside"),
        header("event/../../../outside"),
        header("event/" + "a/" * 300 + "deep"),
        header("event/link", type=tarfile.SYMTYPE, linkname="../.."),
        header("event/link", type=tarfile.LNKTYPE, linkname="event/authority/root.key"),
        header("event/pipe", type=tarfile.FIFOTYPE),
        header("."),
        header("other/authority/root.key"),
    ],
    ids=lambda member: member.name[:25],
)
def test_only_plain_files_in_the_event_are_unpacked(backup, venue, member):
    assert "this is not a backup of an event" in refusal(pack(read_files(backup), member), venue)


def test_absolute_path_is_refused(backup, venue, tmp_path):
    assert "not a backup" in refusal(pack(read_files(backup), header(str(tmp_path / "outside"))), venue)


@pytest.mark.parametrize("share", [0.01, 0.5, 0.9, 0.9999])
def test_cut_or_changed_file_is_refused(backup, venue, share):
    position = int(share * len(backup))
    assert "this backup is damaged: its end is missing" in refusal(backup[:position], venue)
    changed = bytearray(backup)
    changed[position] ^= 0xFF
    assert "Nothing was restored" in refusal(changed, venue)


def test_decompressed_backup_that_ends_between_two_members_is_refused(backup, venue):
    with tarfile.open(fileobj=io.BytesIO(backup)) as archive:
        end = archive.getmembers()[-1].offset
    assert "its end is missing" in refusal(gzip.decompress(backup)[:end], venue)


@pytest.mark.parametrize(
    "name", ["authority/root.key", "manager/log.key", "manager/own.db", "ledger/device.pem", "ledger/settlement.db"]
)
def test_intact_archive_with_a_damaged_part_is_refused(backup, venue, name):
    files = read_files(backup)
    content = files[f"event/{name}"]
    assert "this backup is damaged" in refusal(pack(files | {f"event/{name}": content[: len(content) // 2]}), venue)


def test_repeated_member_replaces_nothing(backup, venue):
    assert "twice" in refusal(pack(read_files(backup), header("event/authority/root.key")), venue)


def test_ledger_of_another_event_is_refused(backup, venue, tmp_path_factory):
    other = read_files(make_plain_backup(tmp_path_factory.mktemp("other")))
    ledger = {name: content for name, content in other.items() if name.startswith("event/ledger/")}
    assert "different events" in refusal(pack(read_files(backup) | ledger), venue)


def test_limits_apply_before_anything_is_decompressed(backup, venue, monkeypatch):
    huge = header("event/zeros", size=BACKUP_UNPACKED_BYTES_MAX + 1).tobuf()
    assert "too large for a backup" in refusal(gzip.compress(huge), venue)
    long_header = header("event/name", pax_headers={"comment": "x" * 100_000})
    assert "damaged" in refusal(pack(read_files(backup), long_header), venue)
    monkeypatch.setattr(backup_archive, "BACKUP_FILES_MAX", 5)
    assert "too large for a backup" in refusal(backup, venue)


def test_lack_of_space_is_noticed_in_advance(backup, venue, monkeypatch):
    usage = shutil.disk_usage(venue.parent)._replace(free=1000)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    assert "too little room" in refusal(backup, venue)
    with running_office(venue) as browser:
        assert "too little room" in upload(browser, backup).text


def test_disk_that_fills_during_the_upload_is_named(backup, venue, monkeypatch):
    async def fail(body, spool):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(web, "_move_to_spool", fail)
    with running_office(venue) as browser:
        assert "the disk is full" in upload(browser, backup).text
    assert not list(venue.parent.iterdir())


def announce_upload(browser, size_bytes, **headers):
    """Send only the headers, and return the response's status and text."""
    with closing(http.client.HTTPConnection(browser.origin.removeprefix("http://"))) as connection:
        headers |= {"content-length": str(size_bytes), "origin": browser.origin}
        connection.request("POST", RESTORE_ROUTE, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_oversized_or_anonymous_upload_is_refused_unread(venue):
    with running_office(venue) as browser:
        cookie = "; ".join(f"{name}={value}" for name, value in browser.http.cookies.items())
        status, text = announce_upload(browser, 2 * BACKUP_BYTES_MAX, cookie=cookie)
        assert status == 413 and "The limit is 8 GB" in text
        assert announce_upload(browser, 1000)[0] == 403


def test_upload_without_a_length_has_the_same_limit(venue, monkeypatch):
    monkeypatch.setattr(restore, "BACKUP_BYTES_MAX", 0)
    monkeypatch.setattr("gateway.office.server.BODY_BYTES_MAX", 1000)
    with running_office(venue) as browser:
        response = browser.http.post(RESTORE_ROUTE, content=iter([bytes(300_000)]), headers={"origin": browser.origin})
    assert response.status_code == 413


def test_upload_needs_the_forms_token(backup, venue):
    with running_office(venue) as browser:
        assert browser.submit(browser.first_page, RESTORE_ROUTE, backup=backup, _token="guess").status == 403
    assert not list(venue.parent.iterdir())
