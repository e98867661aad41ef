"""Devices whose log key is generated in a PKCS #11 token (SoftHSM) and never leaves it."""

import json
import os
import re
import shutil
import stat
import subprocess
import sys
from contextlib import ExitStack
from copy import replace
from pathlib import Path
from typing import Final

import pytest

from mesh.core.certificate import parse_device_certificate, parse_venue_root
from mesh.core.entry import verify_signature
from mesh.shell.identity.keys import read_certificate
from mesh.shell.identity.pkcs11_uri import parse_token_uri
from tests.support.hardware.hsm import LABEL, PIN, Hsm, hsm
from tests.support.paths import TREE
from tests.support.processes.commands import DEVICE, JOIN, LOG, VENUE
from tests.support.processes.deployment import Reader, create_office
from tests.support.processes.programs import Line, Program, run, run_ok, unwrap
from tests.support.wording import Effect

__all__ = ["hsm"]  # Fixtures.


class Office:
    """An office that enrols one device once. Each test gets a fresh copy of the device and its token."""

    def __init__(self, directory: Path) -> None:
        self.event, self._enrolled = directory / "event", directory / "enrolled"
        create_office(self.event)

    def enrol(self, directory: Path, name: str, hsm: Hsm) -> None:
        answer, roles = directory.with_name("answer"), ("--role", "reader", "--role", "till")
        run_ok(DEVICE, "request", "--dir", directory, "--name", name, "--signer", hsm.uri)
        request = directory / "request.cbor"
        run_ok(VENUE, "enrol", name, *roles, "--venue", self.event, "--request", request, "--out", answer)
        run_ok(DEVICE, "accept", answer, "--dir", directory)

    def copy(self, directory: Path, hsm: Hsm) -> None:
        """Put the enrolled device into `directory` and its token into `hsm`."""
        if not self._enrolled.exists():
            self.enrol(directory, "Bar A", hsm)
            self._enrolled.mkdir()
            shutil.copytree(directory, self._enrolled / "bar")
            shutil.copytree(hsm.tokens, self._enrolled / "tokens")
            return
        shutil.copytree(self._enrolled / "bar", directory)
        shutil.rmtree(hsm.tokens)
        shutil.copytree(self._enrolled / "tokens", hsm.tokens)
        address = directory / "log.pkcs11"
        uri = parse_token_uri(address.read_text(encoding="utf-8").strip())
        address.write_text(f"{replace(uri, pin_source=hsm.pin_file)}\n", encoding="utf-8")


@pytest.fixture(scope="module")
def office(tmp_path_factory: pytest.TempPathFactory) -> Office:
    return Office(tmp_path_factory.mktemp("office"))


class TokenReader(Reader):
    """A reader whose log key is in a token."""

    def __init__(self, directory: Path, stack: ExitStack, hsm: Hsm) -> None:
        super().__init__(directory, stack)
        self.hsm, self.band = hsm, directory.with_name("band")

    def show(self) -> subprocess.CompletedProcess[str]:
        """Run the cheapest command that loads the device's keys."""
        return run(DEVICE, "show", "--dir", self.directory)

    def python(self, code: str) -> subprocess.CompletedProcess[str]:
        """Run code in a new process, because a PKCS #11 library reads its settings only once."""
        return subprocess.run(
            [sys.executable, "-c", code, str(self.directory)],
            capture_output=True,
            text=True,
            check=False,
            env={**os.environ, "PYTHONPATH": str(TREE)},
        )


@pytest.fixture
def bar(tmp_path: Path, office: Office, hsm: Hsm, stack: ExitStack) -> TokenReader:
    office.copy(tmp_path / "bar", hsm)
    return TokenReader(tmp_path / "bar", stack, hsm)


def outcome(reader: Program) -> Line:
    return reader.until("green", "red")


# Normal operation


@pytest.mark.proves("S1.3", "S1.11")
@pytest.mark.full
def test_reader_sells_with_a_key_that_is_in_a_token_alone(bar: TokenReader) -> None:
    assert not (bar.directory / "log.key").exists()
    reader = bar.start()
    reader.type("topup 20.00")
    bar.present()
    assert outcome(reader)["balance_minor"] == 2000
    bar.present_again()
    reader.type("sale 6.50")
    assert (outcome(reader)["event"], reader.seen[-1]["balance_minor"]) == ("green", 1350)
    reader.quit()

    root = parse_venue_root(read_certificate(bar.directory / "root.pem", "root"))
    certificate = parse_device_certificate(read_certificate(bar.directory / "device.pem", "device"), root)
    listed = run(LOG, "ls", "--dir", bar.directory, "--json").stdout.splitlines()
    logs = [log for log in map(json.loads, listed) if log["device"] == certificate.name]
    own = [log for log in logs if log["lane"] == "MONEY"]
    entries = [
        bytes.fromhex(line)
        for log in own
        for line in run(LOG, "show", log["log"], "--dir", bar.directory, "--raw").stdout.splitlines()
    ]
    assert len(entries) == 4, "a genesis, two taps, and what was sold"
    for entry in entries:
        verify_signature(entry, certificate.log_key)


@pytest.mark.full
def test_key_uri_is_private_and_contains_no_pin(bar: TokenReader) -> None:
    path = bar.directory / "log.pkcs11"
    uri = parse_token_uri(path.read_text(encoding="utf-8").strip())
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert (uri.token, uri.pin_source) == (LABEL, bar.hsm.pin_file) and uri.serial and uri.id
    everything = b"".join(file.read_bytes() for file in bar.directory.rglob("*") if file.is_file())
    assert PIN.encode() not in everything


READ_KEY: Final = """
import sys
from pathlib import Path
import pkcs11
from pkcs11 import Attribute, ObjectClass
from mesh.shell.identity.pkcs11_uri import parse_token_uri
uri = parse_token_uri((Path(sys.argv[1]) / "log.pkcs11").read_text().strip())
token = pkcs11.lib(str(uri.module)).get_token(token_label=uri.token)
session = token.open(rw=True, user_pin=uri.pin_source.read_text().strip())
(key,) = session.get_objects({Attribute.CLASS: ObjectClass.PRIVATE_KEY, Attribute.ID: uri.id})
print([key[a] for a in (Attribute.LOCAL, Attribute.NEVER_EXTRACTABLE, Attribute.ALWAYS_SENSITIVE)])
for attempt in (lambda: key[Attribute.VALUE], lambda: key.copy({Attribute.EXTRACTABLE: True})):
    try:
        attempt()
        print("it came out")
    except pkcs11.PKCS11Error as error:
        print(type(error).__name__)
"""


@pytest.mark.full
@pytest.mark.proves("S1.3")
def test_key_is_generated_in_the_token_and_not_extractable(bar: TokenReader) -> None:
    read = bar.python(READ_KEY)
    assert read.stdout.splitlines()[0] == "[True, True, True]", read.stderr
    assert "it came out" not in read.stdout and len(read.stdout.splitlines()) == 3


SIGN_AT_ONCE: Final = """
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from nacl.signing import VerifyKey
from mesh.core.signing import Domain
from mesh.shell.identity.keys import load_log_signer
signer, again = load_log_signer(Path(sys.argv[1])), load_log_signer(Path(sys.argv[1]))
def seal(number):
    message = number.to_bytes(2, "big")
    return message, (signer if number % 2 else again).sign(Domain.CARD, message)
with ThreadPoolExecutor(8) as pool:
    for message, signature in pool.map(seal, range(200)):
        VerifyKey(signer.public_key).verify(Domain.CARD.value + message, signature)
print("200 good")
"""


@pytest.mark.full
def test_threads_and_several_signers_of_one_process_share_the_token(bar: TokenReader) -> None:
    signed = bar.python(SIGN_AT_ONCE)
    assert signed.stdout == "200 good\n", signed.stderr


@pytest.mark.full
def test_device_with_its_key_in_a_token_joins_by_code(office: Office, hsm: Hsm, tmp_path: Path) -> None:
    directory, here = tmp_path / "bar", ("--interface", "127.0.0.1")
    (tmp_path / "readers.csv").write_text("name,roles,zone\nBar J,reader,north\n", encoding="utf-8")
    listed = run_ok(VENUE, "enrol", "--from", tmp_path / "readers.csv", "--venue", office.event)
    (code,) = re.findall(r"^((?:\w{5}-){4}\w{5})  Bar J", listed, re.MULTILINE)
    run_ok(DEVICE, "request", "--dir", directory, "--name", "Bar J", "--signer", hsm.uri)
    options = ("--listen", "127.0.0.1:0", *here, "--json", "--until-all-joined")
    with Program(VENUE, "welcome", "--venue", office.event, *options) as welcoming:
        welcoming.until("ready")
        run_ok(JOIN, code, "--dir", directory, *here)
        assert welcoming.wait() == 0
    run_ok(DEVICE, "show", "--dir", directory)
    assert not (directory / "log.key").exists()


# Failures


@pytest.mark.proves("S1.3")
@pytest.mark.full
def test_tap_is_refused_before_the_card_is_written_when_the_token_is_gone(bar: TokenReader) -> None:
    reader = bar.start()
    reader.type("topup 20.00")
    bar.present()
    assert outcome(reader)["balance_minor"] == 2000
    band = bar.present_again()
    bar.hsm.remove_token()
    before = bar.band.read_bytes()
    reader.type("sale 6.50")
    assert reader.wait() == 2, "the operator is told, and the program ends"
    output = unwrap(reader.stderr.read())
    assert f"token '{LABEL}'" in output and Effect.NOTHING_SIGNED in output and "restart the program" in output
    band.kill()
    assert bar.band.read_bytes() == before

    bar.hsm.insert_token()
    reader = bar.start()
    bar.present()
    reader.type("sale 6.50")
    assert outcome(reader)["balance_minor"] == 1350


def test_device_without_its_token_does_not_start(bar: TokenReader) -> None:
    bar.hsm.remove_token()
    refused = bar.show()
    assert refused.returncode == 2 and Effect.NOTHING_SIGNED in unwrap(refused.stderr)


@pytest.mark.full
def test_wrong_pin_is_reported_without_being_printed(bar: TokenReader) -> None:
    bar.hsm.set_pin("555555")
    refused = bar.show()
    assert refused.returncode == 2 and "rejected the PIN" in unwrap(refused.stderr)
    assert "555555" not in refused.stderr + refused.stdout
    bar.hsm.set_pin(PIN)
    assert bar.show().returncode == 0


def test_pin_that_others_can_read_is_not_used(bar: TokenReader) -> None:
    bar.hsm.pin_file.chmod(0o644)
    refused = bar.show()
    assert refused.returncode == 2 and "chmod 600" in refused.stderr


def test_pin_comes_from_the_environment_where_no_file_is_named(
    bar: TokenReader, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = bar.directory / "log.pkcs11"
    path.write_text(path.read_text(encoding="utf-8").split("&pin-source")[0], encoding="utf-8")
    missing = bar.show()
    assert missing.returncode == 2 and "TAPMESH_PKCS11_PIN" in missing.stderr
    monkeypatch.setenv("TAPMESH_PKCS11_PIN", PIN)
    assert bar.show().returncode == 0


DELETE_KEY: Final = READ_KEY.split("print")[0] + "key.destroy()"


def test_deleted_key_is_reported(bar: TokenReader) -> None:
    deleted = bar.python(DELETE_KEY)
    assert deleted.returncode == 0, deleted.stderr
    refused = bar.show()
    assert refused.returncode == 2 and "contains 0 Ed25519 private keys" in unwrap(refused.stderr)


def test_key_of_another_device_in_the_same_token_is_not_taken_for_ours(bar: TokenReader, tmp_path: Path) -> None:
    run_ok(DEVICE, "request", "--dir", tmp_path / "other", "--name", "Bar B", "--signer", bar.hsm.uri)
    (tmp_path / "other" / "log.pkcs11").replace(bar.directory / "log.pkcs11")
    refused = bar.show()
    assert refused.returncode == 2 and "do not match its certificate" in unwrap(refused.stderr)


@pytest.mark.parametrize("left", ["CKM_EDDSA", "CKM_EC_EDWARDS_KEY_PAIR_GEN"])
def test_token_without_ed25519_is_refused_before_anything_is_made(hsm: Hsm, tmp_path: Path, left: str) -> None:
    """SoftHSM is configured without one of the two required mechanisms."""
    hsm.configure(f"slots.mechanisms = CKM_RSA_PKCS,{left}")
    refused = run(DEVICE, "request", "--dir", tmp_path / "bar", "--name", "Bar", "--signer", hsm.uri)
    assert refused.returncode == 2 and "does not support Ed25519" in refused.stderr
    assert not (tmp_path / "bar").exists()


@pytest.mark.parametrize(
    ("addition", "complaint"),
    [
        (";id=%01", "must not specify an id"),
        (";token=bar-b", "duplicate URI attribute token"),
        ("&pin-value=493817", "pin-value"),
    ],
)
def test_invalid_key_uri_is_refused_before_anything_is_created(
    hsm: Hsm, tmp_path: Path, addition: str, complaint: str
) -> None:
    path, query = hsm.uri.split("?")
    uri = f"{path}?{query}{addition}" if addition.startswith("&") else f"{path}{addition}?{query}"
    refused = run(DEVICE, "request", "--dir", tmp_path / "bar", "--name", "Bar", "--signer", uri)
    assert refused.returncode == 2 and complaint in unwrap(refused.stderr)
    assert PIN not in refused.stderr and not (tmp_path / "bar").exists()


@pytest.mark.full
def test_device_that_joins_by_code_makes_its_key_in_the_token(tmp_path: Path, hsm: Hsm) -> None:
    event, device, plain = tmp_path / "event", tmp_path / "bar", tmp_path / "plain"
    create_office(event)
    (tmp_path / "readers.csv").write_text("name,roles,zone\nBar A,reader,north\nBar B,reader,north\n", encoding="utf-8")
    output = run_ok(VENUE, "enrol", "--from", tmp_path / "readers.csv", "--venue", event)
    codes = [line.split()[0] for line in output.splitlines() if line[5:6] == "-"]
    with Program(VENUE, "welcome", "--venue", event, "--listen", "127.0.0.1:0", "--no-mdns", "--json") as welcome:
        at = f"127.0.0.1:{welcome.until('ready')['port']}"
        run_ok(JOIN, codes[0], "--dir", device, "--at", at, "--signer", hsm.uri)
        run_ok(JOIN, codes[1], "--dir", plain, "--at", at)
        refused = run(JOIN, codes[1], "--dir", plain, "--at", at, "--signer", hsm.uri)
    assert (device / "log.pkcs11").exists()
    assert not (device / "log.key").exists()
    assert "Bar A" in run_ok(DEVICE, "show", "--dir", device)
    assert refused.returncode != 0
    assert "cannot be moved into a token" in refused.stderr.replace("\n", " ")
    hsm.remove_token()
    assert run(DEVICE, "show", "--dir", device).returncode != 0
