"""Copies of an authority are noticed with and without statx, and an upgrade is no restore."""

import shutil
from types import SimpleNamespace

import pytest

from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin, may_be_copy, record_location
from mesh.shell.system import file_identity
from mesh.shell.system.file_identity import FileIdentity, identify_file


@pytest.fixture
def key(tmp_path):
    (tmp_path / "authority/here").mkdir(parents=True)
    (tmp_path / "authority/root.key").touch()
    return tmp_path / "authority/root.key"


@pytest.fixture
def without_statx(monkeypatch):
    monkeypatch.setattr(file_identity, "_read_birth_ns", lambda path: 0)


def copy_of(key):
    return shutil.copytree(key.parent, key.parent.with_name("copy")) / key.name


def test_released_marker_with_a_birth_time_keeps_its_meaning(key, monkeypatch):
    monkeypatch.setattr(file_identity, "_read_birth_ns", lambda path: 1234 if path == key else 5678)
    (key.parent / "here/1234").touch()
    assert (detect_origin(key), may_be_copy(key)) == (AuthorityOrigin.HERE, False)
    assert detect_origin(copy_of(key)) is AuthorityOrigin.COPY


def test_inode_reveals_a_copy_but_proves_no_original(key, without_statx):
    record_location(key)
    assert (detect_origin(key), detect_origin(copy_of(key))) == (AuthorityOrigin.HERE, AuthorityOrigin.COPY)
    assert may_be_copy(key) == (not identify_file(key).is_unique)


def test_released_marker_without_a_birth_time_is_no_restore_and_no_proof(key, without_statx):
    (key.parent / "here/0").touch()
    assert (detect_origin(key), may_be_copy(key)) == (AuthorityOrigin.UNKNOWN, True)
    record_location(key)
    assert (detect_origin(key), may_be_copy(key)) == (AuthorityOrigin.HERE, True)
    assert detect_origin(copy_of(key)) is AuthorityOrigin.COPY


def test_moving_to_a_file_system_with_birth_times_is_a_restore(key, monkeypatch):
    monkeypatch.setattr(file_identity, "_read_birth_ns", lambda path: 1234)
    (key.parent / "here/0").touch()
    assert detect_origin(key) is AuthorityOrigin.COPY


@pytest.mark.parametrize(
    ("platform", "times", "expected"),
    [
        ("darwin", {"st_birthtime": 99.5, "st_ctime": 200.0}, FileIdentity("99-7", is_unique=True)),
        ("win32", {"st_birthtime": 99.5, "st_ctime": 200.0}, FileIdentity("99-7", is_unique=True)),
        ("linux", {"st_ctime": 200.0}, FileIdentity("0-7", is_unique=False)),
    ],
)
def test_identity_without_statx(without_statx, monkeypatch, platform, times, expected):
    monkeypatch.setattr(file_identity, "sys", SimpleNamespace(platform=platform))
    assert identify_file(SimpleNamespace(stat=lambda: SimpleNamespace(st_ino=7, **times))) == expected
