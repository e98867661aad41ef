"""A log key that is generated and used inside a hardware token (PKCS #11 2.40, with Ed25519 from 3.0).

Token behaviour that shapes this module:

* A login covers all sessions of a process and any logout ends it, so each token has one session until the process
  exits. Libraries are initialised without locking (`C_Initialize(NULL)`), so calls are serialised.
* SoftHSM shares OpenSSL with Python's `ssl` and leaves entries in its thread-local error queue, which `ssl` then raises
  ("no such engine" for a valid certificate). All token calls therefore run on a dedicated thread.
* Tokens lock after a few wrong PINs. A restart loop must not cause that, so the final attempt is left to the operator.
* `CKA_EC_POINT` is an OCTET STRING (SoftHSM) or 32 raw bytes (OP-TEE and others).
* `CKA_EC_PARAMS` names the curve by object identifier or by name; a YubiHSM 2 accepts only the name.
* Every signature is verified before use. A faulty one would incriminate its author, and could leak the Ed25519 key.

:mod:`mesh.shell.identity.keys` imports this module lazily, because `python-pkcs11` is optional.
"""

import os
import secrets
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import nacl.bindings
import nacl.exceptions
import pkcs11
from pkcs11 import Attribute, KeyType, Mechanism, MechanismFlag, ObjectClass, TokenFlag
from pkcs11 import exceptions as errors
from pkcs11.types import SignMixin

from mesh.core.encoding import decode_text
from mesh.errors import LocalError
from mesh.limits import PIN_BYTES_MAX
from mesh.shell.identity.pkcs11_uri import TokenUri
from mesh.shell.identity.signers import KeyFailed
from mesh.shell.system.files import read_private_file
from mesh.values import replace

PIN_VARIABLE: Final = "TAPMESH_PKCS11_PIN"
KEY_ID_BYTES: Final = 16
ED25519_PARAMETERS: Final = (bytes.fromhex("06032b6570"), b"\x13\x0cedwards25519")
"""DER of the object identifier 1.3.101.112 (RFC 8410, section 3), and of the curve's name as a PrintableString."""
_POINT_HEADER: Final = bytes.fromhex("0420")
"""DER of an OCTET STRING of 32 bytes."""
_SELF_TEST: Final = b"tapmesh/token-self-test/1"
_TOKEN_MISSING: Final = (
    errors.DeviceRemoved,
    errors.KeyHandleInvalid,
    errors.NoSuchToken,
    errors.ObjectHandleInvalid,
    errors.SessionClosed,
    errors.SessionHandleInvalid,
    errors.TokenNotPresent,
    errors.UserNotLoggedIn,
)
_WRONG_PIN: Final = (errors.PinIncorrect, errors.PinInvalid, errors.PinLenRange)
_NOTHING_SIGNED: Final = "Nothing was signed. Any interrupted tap is recovered when the program restarts"

_token_thread = ThreadPoolExecutor(1, "pkcs11")
_sessions: dict[tuple[str, bytes], pkcs11.Session] = {}
"""Sessions by (library, serial number). Global, because login state is per process (PKCS #11, 5.6)."""


class TokenUnavailable(KeyFailed):
    """The token is absent or denies access; nothing was signed."""


class TokenLocked(TokenUnavailable):
    """The token is locked, or has only its final PIN attempt left."""


class PinRefused(TokenUnavailable):
    """The token rejected the PIN."""


class PinMissing(LocalError):
    """No PIN is configured."""


class NoKeyInToken(TokenUnavailable):
    """The token holds no key of that id, or several."""


class TokenUnsupported(LocalError):
    """The token cannot provide a non-extractable Ed25519 key; no key was left in it."""


class WrongSignature(KeyFailed):
    """The token returned a signature that does not verify under its own public key."""


class TokenKey:
    """A thread-safe :class:`~mesh.shell.identity.signers.RawKey` inside a token."""

    __slots__ = ("_private", "_public_key", "_uri")

    def __init__(self, uri: TokenUri, private: SignMixin, public_key: bytes) -> None:
        self._uri = uri
        self._private = private
        self._public_key = public_key
        self.sign(_SELF_TEST)

    @property
    def public_key(self) -> bytes:
        return self._public_key

    @property
    def uri(self) -> TokenUri:
        return self._uri

    def sign(self, message: bytes) -> bytes:
        """Return a verified signature, or raise :class:`TokenUnavailable` or :class:`WrongSignature`."""
        signature = _call_token(self._uri, lambda: self._private.sign(message, mechanism=Mechanism.EDDSA))
        try:
            nacl.bindings.crypto_sign_open(signature + message, self._public_key)
        except (nacl.exceptions.BadSignatureError, nacl.exceptions.ValueError) as error:
            raise WrongSignature(
                f"{self._uri.display_name} returned a signature that does not verify. {_NOTHING_SIGNED}. Do not use "
                f"this token again: a faulty signature may have leaked its key. Enrol the device again with another "
                f"one"
            ) from error
        return signature

    def __repr__(self) -> str:
        return f"TokenKey({self._uri})"


def open_key(uri: TokenUri) -> TokenKey:
    """Log in and open an existing key. Raises :class:`TokenUnavailable` or :class:`PinMissing`."""
    pin = _read_pin(uri)
    private, point = _call_token(uri, lambda: _find_key(uri, pin))
    return TokenKey(uri, private, _public_key(uri, point))


def make_key_uri(uri: TokenUri, label: str) -> TokenUri:
    """Complete `uri` with the token's serial number, a label and a random key id, without writing anything.

    Raises the errors of :func:`open_key`, and :class:`TokenUnsupported` if the token lacks Ed25519.
    """
    if uri.id is not None:
        raise LocalError(
            "the URI must not specify an id: each device generates a new key, because an existing key may have signed "
            "unknown entries. Nothing was changed"
        )
    pin = _read_pin(uri)
    serial = _call_token(uri, lambda: _check_token(uri, pin)) or uri.serial
    return replace(uri, serial=serial, label=uri.label or label, id=secrets.token_bytes(KEY_ID_BYTES))


def make_key(uri: TokenUri) -> TokenKey:
    """Generate a persistent, non-extractable key at a URI from :func:`make_key_uri`."""
    pin = _read_pin(uri)
    _call_token(uri, lambda: _generate(uri, pin))
    return open_key(uri)


# -- Token access ------------------------------------------------------------------------------------------------------


def _check_token(uri: TokenUri, pin: str) -> str:
    _get_session(uri, pin)
    token = _find_token(uri)
    missing = {Mechanism.EC_EDWARDS_KEY_PAIR_GEN, Mechanism.EDDSA} - token.slot.get_mechanisms()
    if missing:
        raise TokenUnsupported(
            f"{uri.display_name} does not support Ed25519 (missing mechanisms: "
            f"{', '.join(sorted(mechanism.name for mechanism in missing))}). No key was generated; use another token "
            "or a key file"
        )
    return token.serial.decode("ascii", "replace").strip()


def _generate(uri: TokenUri, pin: str) -> None:
    _get_session(uri, pin)
    # This read-write session stays open, because closing it would log out the whole process.
    session = _find_token(uri).open(rw=True)
    by_identifier, by_name = ED25519_PARAMETERS
    try:
        public, private = _key_pair(session, uri, by_identifier)
    except pkcs11.PKCS11Error as first_error:
        try:
            public, private = _key_pair(session, uri, by_name)
        except pkcs11.PKCS11Error:
            raise first_error from None
    is_protected = private[Attribute.SENSITIVE] and private[Attribute.LOCAL] and not private[Attribute.EXTRACTABLE]
    if not is_protected:
        private.destroy()
        public.destroy()
        raise TokenUnsupported(
            f"{uri.display_name} generated an extractable key although a non-extractable key was requested. The key "
            "was destroyed; use another token, or a key file"
        )


def _key_pair(session: pkcs11.Session, uri: TokenUri, curve: bytes) -> tuple[pkcs11.PublicKey, pkcs11.PrivateKey]:
    parameters = {Attribute.EC_PARAMS: curve}
    return session.create_domain_parameters(KeyType.EC_EDWARDS, parameters, local=True).generate_keypair(
        mechanism=Mechanism.EC_EDWARDS_KEY_PAIR_GEN,
        id=uri.id,
        label=uri.label,
        store=True,
        capabilities=MechanismFlag.SIGN | MechanismFlag.VERIFY,
        private_template={Attribute.SENSITIVE: True, Attribute.EXTRACTABLE: False, Attribute.PRIVATE: True},
    )


def _find_key(uri: TokenUri, pin: str) -> tuple[SignMixin, object]:
    session = _get_session(uri, pin)
    private = _find_object(session, uri, ObjectClass.PRIVATE_KEY)
    public = _find_object(session, uri, ObjectClass.PUBLIC_KEY)
    if not isinstance(private, SignMixin):
        raise NoKeyInToken(f"the device's key in {uri.display_name} is not a signing key. {_NOTHING_SIGNED}")
    return private, public[Attribute.EC_POINT]


def _call_token[Result](uri: TokenUri, work: Callable[[], Result]) -> Result:
    """Run `work` on the token thread, translating library errors into actionable ones."""
    try:
        return _token_thread.submit(work).result()
    except pkcs11.PKCS11Error as error:
        _token_thread.submit(_forget_sessions, uri).result()
        raise _translate_error(uri, error) from error


def _forget_sessions(uri: TokenUri) -> None:
    """Drop a library's cached sessions, whose state is unknown after an error."""
    for key in [key for key in _sessions if key[0] == str(uri.module)]:
        del _sessions[key]


def _find_token(uri: TokenUri) -> pkcs11.Token:
    found = [
        token
        for token in pkcs11.lib(str(uri.module)).get_tokens(token_label=uri.token)
        if uri.serial is None or token.serial == uri.serial.encode()
    ]
    if len(found) > 1:
        raise TokenUnavailable(
            f"{len(found)} tokens match {uri.display_name}: select one with serial=SERIAL. {_NOTHING_SIGNED}"
        )
    if not found:
        raise errors.NoSuchToken
    return found[0]


def _get_session(uri: TokenUri, pin: str) -> pkcs11.Session:
    token = _find_token(uri)
    key = (str(uri.module), token.serial)
    if key not in _sessions:
        require_pin_may_be_tried(uri, token.flags)
        try:
            _sessions[key] = token.open(user_pin=pin)
        except errors.UserAlreadyLoggedIn:
            _sessions[key] = token.open()
    return _sessions[key]


def require_pin_may_be_tried(uri: TokenUri, flags: TokenFlag) -> None:
    """Raise :class:`TokenLocked` if the token is locked, or would be after one more wrong PIN."""
    if flags & TokenFlag.USER_PIN_LOCKED:
        raise _locked_error(uri)
    if flags & TokenFlag.USER_PIN_FINAL_TRY:
        raise TokenLocked(
            f"{uri.display_name} has only one PIN attempt left, so no PIN was tried. {_NOTHING_SIGNED}. Correct the "
            "configured PIN, log in to the token once by hand, for example with pkcs11-tool --login, then restart the "
            "program"
        )


def _find_object(session: pkcs11.Session, uri: TokenUri, kind: ObjectClass) -> pkcs11.Object:
    assert uri.id is not None, "a stored token URI must include the key id"
    template = {Attribute.CLASS: kind, Attribute.KEY_TYPE: KeyType.EC_EDWARDS, Attribute.ID: uri.id}
    found = list(session.get_objects(template))
    if len(found) != 1:
        key_class = kind.name.lower().replace("_", " ")
        raise NoKeyInToken(
            f"{uri.display_name} contains {len(found)} Ed25519 {key_class}s with id {uri.id.hex()}, instead of exactly "
            f"one. {_NOTHING_SIGNED}. Insert the device's own token; if its key was deleted, enrol the device again"
        )
    return found[0]


def _public_key(uri: TokenUri, point: object) -> bytes:
    match point:
        case bytes() if len(point) == 32:
            return point
        case bytes() if len(point) == 34 and point.startswith(_POINT_HEADER):
            return point[2:]
        case _:
            raise TokenUnsupported(f"{uri.display_name} returned a public key in an unsupported format: {point!r}")


def _read_pin(uri: TokenUri) -> str:
    if uri.pin_source is not None:
        data = read_private_file(uri.pin_source, bytes_max=PIN_BYTES_MAX, meaning="the token's PIN")
        pin = decode_text(data, errors="replace").rstrip("\r\n")
    else:
        pin = os.environ.get(PIN_VARIABLE, "")
    if not pin:
        raise PinMissing(
            f"{uri.display_name} requires a PIN: store it in a file with mode 0600 and add pin-source=/path to the "
            f"URI, or set {PIN_VARIABLE}. Nothing was signed"
        )
    return pin


def _locked_error(uri: TokenUri) -> TokenLocked:
    return TokenLocked(
        f"{uri.display_name} is locked after too many wrong PINs. {_NOTHING_SIGNED}. Unlock it with the security "
        f"officer's PIN (pkcs11-tool --init-pin); earlier signatures stay valid"
    )


def _translate_error(uri: TokenUri, error: pkcs11.PKCS11Error) -> KeyFailed:
    name = type(error).__name__
    match error:
        case errors.PinLocked():
            return _locked_error(uri)
        case _ if isinstance(error, _WRONG_PIN):
            where = f"in {uri.pin_source}" if uri.pin_source else f"in {PIN_VARIABLE}"
            return PinRefused(
                f"{uri.display_name} rejected the PIN {where}. {_NOTHING_SIGNED}. Correct the PIN before restarting: "
                "the token locks after a few failed attempts"
            )
        case _ if isinstance(error, _TOKEN_MISSING):
            return TokenUnavailable(
                f"{uri.display_name} is not present or was logged out ({name}). {_NOTHING_SIGNED}. Insert the token, "
                f"check that {uri.module} finds it, then restart the program"
            )
        case _:
            return TokenUnavailable(
                f"{uri.display_name} cannot be used through {uri.module}: {name} {error}. {_NOTHING_SIGNED}. Check the "
                "library, its settings and the token, then restart the program"
            )
