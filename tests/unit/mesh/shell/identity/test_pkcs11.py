"""PKCS #11 logic that needs no token: URIs, PIN lockout protection and error messages."""

import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from nacl.signing import SigningKey, VerifyKey
from pkcs11 import TokenFlag
from pkcs11 import exceptions as errors
from pkcs11.types import SignMixin

from mesh.core.kinds import Role
from mesh.shell.identity import pkcs11
from mesh.shell.identity.authority import create_authority
from mesh.shell.identity.keys import TwoLogKeys, load_identity
from mesh.shell.identity.pkcs11_uri import BadTokenUri, TokenUri, parse_token_uri
from mesh.shell.system.files import KeyFileExposed
from tests.support.devices.enrolment import enrol
from tests.support.wording import Effect

TREE = Path(__file__).resolve().parents[5]
MODULE = "module-path=/usr/lib/softhsm/libsofthsm2.so"
URI = TokenUri(Path("/usr/lib/softhsm/libsofthsm2.so"), token="bar a", pin_source=Path("/etc/tapmesh/pin"))
TEXT = st.text(st.characters(exclude_categories=("C", "Z")), min_size=1, max_size=20)
FILES = TEXT.map(lambda name: Path("/") / name.replace("/", "_").replace(".", "_"))


@given(
    uri=st.builds(
        TokenUri,
        FILES,
        token=TEXT,
        serial=st.none() | TEXT,
        label=st.none() | TEXT,
        id=st.none() | st.binary(min_size=1, max_size=16),
        pin_source=st.none() | FILES,
    )
)
def test_uri_round_trips(uri):
    assert parse_token_uri(str(uri)) == uri


def test_handwritten_uri_is_parsed():
    uri = parse_token_uri(f"PKCS11:token=bar%20a;type=private?{MODULE}&pin-source=file:///etc/tapmesh/pin")
    assert uri == URI and uri.display_name == "the token 'bar a'"


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "invalid token URI"),
        ("log.key", "invalid token URI"),
        (f"pkcs11:token=a?{MODULE}{'&' * 3000}", "invalid token URI"),
        ("pkcs11:token=a", "must specify a library"),
        (f"pkcs11:object=a?{MODULE}", "must specify a token"),
        (f"pkcs11:?{MODULE}", "must specify a token"),
        ("pkcs11:token=a?module-path=libsofthsm2.so", "absolute path"),
        (f"pkcs11:token=a?{MODULE}&pin-source=%7Ccat%20pin", "absolute path"),
        (f"pkcs11:token=a;slot-id=3?{MODULE}", "unknown URI attribute 'slot-id'"),
        (f"pkcs11:token=a;type=cert?{MODULE}", "private key"),
        (f"pkcs11:token=a;token=b?{MODULE}", "duplicate"),
        (f"pkcs11:token=?{MODULE}", "empty"),
        (f"pkcs11:token=a%4?{MODULE}", "%XX"),
        (f"pkcs11:token=a b?{MODULE}", "%XX"),
        (f"pkcs11:token=%FF?{MODULE}", "UTF-8"),
        (f"pkcs11:token=%0A?{MODULE}", "unprintable"),
        (f"pkcs11:token=a?{MODULE}&pin-value=1234", "must not contain a PIN"),
    ],
)
def test_invalid_uri_is_refused(text, complaint):
    with pytest.raises(BadTokenUri, match=complaint) as refused:
        parse_token_uri(text)
    assert "1234" not in str(refused.value)


@pytest.mark.parametrize("flag", [TokenFlag.USER_PIN_FINAL_TRY, TokenFlag.USER_PIN_LOCKED])
def test_final_pin_attempt_is_never_used(flag):
    after_one_failure = TokenFlag.TOKEN_INITIALIZED | TokenFlag.USER_PIN_COUNT_LOW
    pkcs11.require_pin_may_be_tried(URI, after_one_failure)
    with pytest.raises(pkcs11.TokenLocked, match=Effect.NOTHING_SIGNED):
        pkcs11.require_pin_may_be_tried(URI, after_one_failure | flag)


@pytest.mark.parametrize(
    ("error", "kind", "advice"),
    [
        (errors.PinLocked(), pkcs11.TokenLocked, "Unlock"),
        (errors.PinIncorrect(), pkcs11.PinRefused, "/etc/tapmesh/pin"),
        (errors.PinLenRange(), pkcs11.PinRefused, "the token locks"),
        (errors.DeviceRemoved(), pkcs11.TokenUnavailable, "Insert the token"),
        (errors.TokenNotPresent(), pkcs11.TokenUnavailable, "Insert the token"),
        (errors.SessionHandleInvalid(), pkcs11.TokenUnavailable, "Insert the token"),
        (errors.UserNotLoggedIn(), pkcs11.TokenUnavailable, "logged out"),
        (errors.DeviceMemory(), pkcs11.TokenUnavailable, "DeviceMemory"),
        (errors.PKCS11Error("OS exception while loading"), pkcs11.TokenUnavailable, "libsofthsm2.so"),
    ],
)
def test_token_errors_are_translated_into_advice(error, kind, advice):
    explained = pkcs11._translate_error(URI, error)
    assert type(explained) is kind
    for part in (advice, "the token 'bar a'", Effect.NOTHING_SIGNED, "interrupted tap is recovered"):
        assert part in str(explained)


class FaultyToken(SignMixin):
    """A token that returns `valid` correct signatures, then flips one bit in each."""

    def __init__(self, valid):
        self.key, self.valid = SigningKey(bytes(32)), valid

    def _sign(self, data, *_arguments, **_options):
        self.valid -= 1
        signature = self.key.sign(data).signature
        return signature if self.valid >= 0 else signature[:-1] + bytes([signature[-1] ^ 1])


def test_faulty_signature_is_never_returned():
    token = FaultyToken(valid=2)
    public_key = bytes(token.key.verify_key)
    key = pkcs11.TokenKey(URI, token, public_key)
    VerifyKey(public_key).verify(b"a sale", key.sign(b"a sale"))
    with pytest.raises(pkcs11.WrongSignature, match=rf"{Effect.NOTHING_SIGNED}.*Do not use this token again"):
        key.sign(b"another sale")


@pytest.mark.parametrize("signature", [b"", bytes(63), bytes(65), bytes(200)], ids=len)
def test_signature_of_the_wrong_length_is_rejected(signature):
    token = FaultyToken(valid=1)
    key = pkcs11.TokenKey(URI, token, bytes(token.key.verify_key))
    token._sign = lambda *_arguments, **_options: signature
    with pytest.raises(pkcs11.WrongSignature):
        key.sign(b"a sale")


def test_mismatched_public_key_is_detected_on_opening():
    with pytest.raises(pkcs11.WrongSignature):
        pkcs11.TokenKey(URI, FaultyToken(valid=9), bytes(SigningKey(bytes([1]) * 32).verify_key))


def test_public_key_is_read_wrapped_and_bare():
    key = bytes(range(32))
    assert pkcs11._public_key(URI, key) == pkcs11._public_key(URI, b"\x04\x20" + key) == key


@pytest.mark.parametrize("point", [b"", bytes(31), bytes(33), b"\x04\x21" + bytes(32), bytes(34), None, 7])
def test_public_key_in_another_form_is_refused(point):
    with pytest.raises(pkcs11.TokenUnsupported):
        pkcs11._public_key(URI, point)


def test_device_with_both_a_key_file_and_a_token_is_refused(tmp_path):
    bar = enrol(create_authority(tmp_path / "authority", "Riverside"), tmp_path / "bar", "Bar", Role.READER)
    (bar.directory / "log.pkcs11").write_text(str(URI), encoding="utf-8")
    with pytest.raises(TwoLogKeys, match=Effect.NOTHING_SIGNED):
        load_identity(bar.directory)


def test_uri_file_writable_by_others_is_refused(tmp_path):
    """The URI names a library that would be loaded into the device's process."""
    bar = enrol(create_authority(tmp_path / "authority", "Riverside"), tmp_path / "bar", "Bar", Role.READER)
    (bar.directory / "log.key").unlink()
    (bar.directory / "log.pkcs11").write_text(str(URI), encoding="utf-8")
    (bar.directory / "log.pkcs11").chmod(0o660)
    with pytest.raises(KeyFileExposed):
        load_identity(bar.directory)


WITHOUT_LIBRARY = """
import sys
sys.modules["pkcs11"] = None
from pathlib import Path
from mesh.shell.identity.keys import TokenLibraryMissing, load_log_signer
try:
    load_log_signer(Path(sys.argv[1]))
except TokenLibraryMissing as error:
    print(error)
"""


def test_machine_without_the_library_says_how_to_get_it(tmp_path):
    (tmp_path / "log.pkcs11").touch(mode=0o600)
    (tmp_path / "log.pkcs11").write_text(str(URI), encoding="utf-8")
    command = [sys.executable, "-c", WITHOUT_LIBRARY, str(tmp_path)]
    done = subprocess.run(command, cwd=TREE, capture_output=True, text=True, check=True)
    assert "tapmesh[pkcs11]" in done.stdout and Effect.NOTHING_SIGNED.lower() in done.stdout


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_pin_file_may_have_a_byte_order_mark(tmp_path, encoding):
    path = tmp_path / "pin"
    path.touch(0o600)
    path.write_text("1234\r\n", encoding)
    assert pkcs11._read_pin(TokenUri(Path("/module.so"), token="bar", pin_source=path)) == "1234"
