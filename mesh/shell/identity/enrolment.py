"""The device's side of enrolment: create keys and a signing request, then install the authority's response."""

import secrets
import shutil
from pathlib import Path
from typing import Final

from mesh.advice import Advice
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import check_device_name
from mesh.core.enrolment import EnrolmentRequest, EnrolmentResponse, make_request, parse_request, parse_response
from mesh.errors import LocalError
from mesh.limits import REQUEST_BYTES_MAX
from mesh.shell.identity import keys
from mesh.shell.identity.pkcs11_uri import TokenUri
from mesh.shell.system.files import (
    AlreadyExists,
    CannotRead,
    explain_write_errors,
    make_new_directory,
    read_file,
    rename_into_place,
    write_new_file,
)

REQUEST_FILE: Final = "request.cbor"


class BadName(LocalError):
    """The device name is invalid; nothing was created."""


class AlreadyEnrolled(LocalError):
    """The device has a certificate; it was not touched."""


class VenueMismatch(LocalError):
    """The device and the enrolment response have different root certificates; nothing was changed."""


def make_device(directory: Path, name: str, *, token: TokenUri | None = None) -> EnrolmentRequest:
    """Create a new directory with a device's keys and its signing request, `request.cbor`.

    With `token`, the log key is generated inside that token. The token is checked before anything is created.
    """
    problem = check_device_name(name)
    if problem is not None:
        raise BadName(f"invalid device name {name!r}: {problem}")
    key_uri = None if token is None else keys.name_token_key(token, f"tapmesh {name}")
    make_new_directory(directory)
    link = keys.create_key_file(directory / keys.LINK_KEY_FILE)
    log = (
        keys.create_key_file(directory / keys.LOG_KEY_FILE)
        if key_uri is None
        else keys.create_token_key(directory, key_uri)
    )
    data = make_request(name, link.public_key, log.public_key, sign_link=link.sign, sign_log=log.sign)
    write_new_file(directory / REQUEST_FILE, data)
    return parse_request(data)


def ensure_device(directory: Path, name: str, *, token: TokenUri | None = None) -> EnrolmentRequest:
    """Like :func:`make_device`, but atomic. Return an earlier attempt's request, whatever its name, if there is one."""
    if not directory.exists():
        with explain_write_errors(directory):
            directory.parent.mkdir(parents=True, exist_ok=True)
        partial = directory.with_name(f".{directory.name}.{secrets.token_hex(8)}.partial")
        try:
            make_device(partial, name, token=token)
            rename_into_place(partial, directory)
        finally:
            shutil.rmtree(partial, ignore_errors=True)
    if not (directory / REQUEST_FILE).exists():
        raise CannotRead(
            f"{directory} exists but contains no device awaiting enrolment; nothing was changed. Choose a directory "
            "that does not exist yet"
        )
    return read_request(directory / REQUEST_FILE)


def read_own_request(directory: Path) -> bytes:
    return read_file(directory / REQUEST_FILE, bytes_max=REQUEST_BYTES_MAX, meaning="this device's request")


def read_request(path: Path) -> EnrolmentRequest:
    """Read and check a request file; see :func:`mesh.core.enrolment.parse_request`."""
    return parse_request(read_file(path, bytes_max=REQUEST_BYTES_MAX, meaning="an enrolment request"))


def require_no_certificate(directory: Path) -> None:
    if (directory / keys.CERTIFICATE_FILE).exists():
        raise AlreadyEnrolled(
            f"the device in {directory} is already enrolled and was not changed; {Advice.ALREADY_ENROLLED.text()}"
        )


def validate_response(directory: Path, data: bytes) -> EnrolmentResponse:
    """Parse an enrolment response and check it against the keys in `directory`, without writing anything."""
    if not any((directory / name).exists() for name in (keys.LOG_KEY_FILE, keys.LOG_TOKEN_FILE)):
        raise CannotRead(f"there is no device in {directory}: {Advice.NO_KEYS.text()}")
    require_no_certificate(directory)
    link, log = keys.load_signer(directory / keys.LINK_KEY_FILE), keys.load_log_signer(directory)
    return parse_response(data, link.public_key, log.public_key)


def install_certificate(directory: Path, response: EnrolmentResponse) -> DeviceCertificate:
    """Write the root certificate, then the device's, which completes enrolment. Safe to retry after a crash."""
    try:
        keys.write_certificate(directory / keys.ROOT_FILE, response.root.der)
    except AlreadyExists as error:
        # An interrupted attempt may have written the root certificate already.
        if keys.read_certificate(directory / keys.ROOT_FILE, "the root certificate") != response.root.der:
            raise VenueMismatch(
                f"{directory} and this enrolment response have different root certificates; nothing was changed"
            ) from error
    keys.write_certificate(directory / keys.CERTIFICATE_FILE, response.certificate.der)
    return response.certificate
