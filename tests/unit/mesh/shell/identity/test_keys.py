"""Key files: private from their first byte, never overwritten, and refused when others could have read them."""

import errno
import os
import stat
from pathlib import Path

import pytest
from nacl.signing import VerifyKey

from mesh.advice import use_advice
from mesh.commands.advice import PAYMENT_ADVICE
from mesh.core.kinds import Role
from mesh.core.signing import Domain
from mesh.shell.identity.authority import create_authority
from mesh.shell.identity.keys import KeysDoNotMatch, NotEnrolled, create_key_file, load_identity, load_signer
from mesh.shell.system.files import AlreadyExists, CannotRead, KeyFileExposed, read_file, write_new_file
from tests.support.devices.enrolment import enrol
from tests.support.factory import Venue


def test_new_key_is_private_and_signs_after_loading(tmp_path):
    created = create_key_file(tmp_path / "log.key")
    assert stat.S_IMODE((tmp_path / "log.key").stat().st_mode) == 0o600
    assert repr(created) == f"LogSigner(public_key={created.public_key.hex()})"
    loaded = load_signer(tmp_path / "log.key")
    assert loaded.public_key == created.public_key
    signature = loaded.sign(Domain.CARD, b"a sale")
    assert VerifyKey(created.public_key).verify(b"tapmesh/card/1a sale", signature) == b"tapmesh/card/1a sale"


@pytest.mark.parametrize("mode", [0o644, 0o640, 0o604, 0o620, 0o601])
def test_key_file_that_others_can_open_is_refused(tmp_path, mode):
    path = tmp_path / "log.key"
    create_key_file(path)
    path.chmod(mode)
    with pytest.raises(KeyFileExposed, match="chmod 600"):
        load_signer(path)


def test_one_message_names_both_exposed_keys(tmp_path):
    directory = Venue().device("Bar", Role.READER).write_directory(tmp_path / "bar")
    keys = [directory / "log.key", directory / "link.key"]
    for key in keys:
        key.chmod(0o644)
    with pytest.raises(KeyFileExposed, match=f"chmod 600 {keys[0]} {keys[1]}\\."):
        load_identity(directory)


def test_key_file_behind_a_symbolic_link_is_refused(tmp_path):
    create_key_file(tmp_path / "elsewhere.key")
    (tmp_path / "log.key").symlink_to(tmp_path / "elsewhere.key")
    with pytest.raises(CannotRead):
        load_signer(tmp_path / "log.key")


def test_second_key_never_replaces_the_first(tmp_path):
    first = create_key_file(tmp_path / "log.key")
    with pytest.raises(AlreadyExists):
        create_key_file(tmp_path / "log.key")
    assert load_signer(tmp_path / "log.key").public_key == first.public_key
    assert [path.name for path in tmp_path.iterdir()] == ["log.key"]


@pytest.mark.parametrize(
    "content", [b"", b"garbage", b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"]
)
def test_damaged_key_file_is_named(tmp_path, content):
    write_new_file(tmp_path / "log.key", content, private=True)
    with pytest.raises(CannotRead, match=r"log\.key"):
        load_signer(tmp_path / "log.key")


def test_oversized_file_is_not_read(tmp_path):
    write_new_file(tmp_path / "big", bytes(11))
    with pytest.raises(CannotRead, match="exceeds 10"):
        read_file(tmp_path / "big", bytes_max=10, meaning="a small file")


def test_named_pipe_in_place_of_a_file_does_not_hang(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(CannotRead, match="not a regular file"):
        read_file(tmp_path / "pipe", bytes_max=10, meaning="a request")


def test_directory_without_a_certificate_says_how_to_enrol(tmp_path):
    with use_advice(PAYMENT_ADVICE), pytest.raises(NotEnrolled, match="tapmesh device request"):
        load_identity(tmp_path)


def test_keys_of_another_device_are_refused(tmp_path):
    authority = create_authority(tmp_path / "authority", "Riverside")
    enrol(authority, tmp_path / "a", "Bar A", Role.READER)
    enrol(authority, tmp_path / "b", "Bar B", Role.READER)
    (tmp_path / "b" / "log.key").replace(tmp_path / "a" / "log.key")
    with pytest.raises(KeysDoNotMatch):
        load_identity(tmp_path / "a")


def test_write_without_hard_links_never_overwrites(tmp_path, monkeypatch):
    def refuse(_path, _target):
        raise PermissionError(errno.EPERM, "Operation not permitted")  # as on FAT

    monkeypatch.setattr(Path, "hardlink_to", refuse)
    write_new_file(tmp_path / "answer", b"first", private=True)
    with pytest.raises(AlreadyExists):
        write_new_file(tmp_path / "answer", b"second", private=True)
    assert (tmp_path / "answer").read_bytes() == b"first"
    assert [path.name for path in tmp_path.iterdir()] == ["answer"]
