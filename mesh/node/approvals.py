"""An *approval* turns a directory with keys into a member's. Every way of joining delivers one (docs/spec/join.md).

::

    approval = [enrolment response, [grant, ...], [key entries, ...], signature(64)]      strict CBOR

It needs no secrecy, because grants (:mod:`.grants`) are sealed for the member. The root key signs all of it, because a
node imports the key entries without verifying them.
"""

import os
import threading
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, cast

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from mesh.core.certificate import DeviceCertificate, SignedQuota
from mesh.core.codec import decode_array, encode
from mesh.core.enrolment import BadEnrolmentResponse, EnrolmentRequest, EnrolmentResponse, make_response, parse_response
from mesh.core.kinds import Role
from mesh.errors import LocalError, PeerError
from mesh.limits import ENROLMENT_BYTES_MAX
from mesh.node.directories import mark_directory
from mesh.node.grants import MEMBERSHIP, sign_grants
from mesh.node.key_sharing import GRANT_SUFFIX
from mesh.shell.devices.entry_import import ENTRIES_SUFFIX
from mesh.shell.identity.authority import Authority as Registry
from mesh.shell.identity.authority import NameTaken
from mesh.shell.identity.enrolment import install_certificate, read_request
from mesh.shell.system.files import AlreadyExists, explain_write_errors, replace_file

REQUEST_SUFFIX: Final = ".request"
APPROVAL_SUFFIX: Final = ".approval"
_APPROVAL_DOMAIN: Final = b"tapmesh/join/approval/1"
_ISSUING: Final = threading.Lock()
"""Makes concurrent invitations take turns, where the registry's own lock would refuse one."""


@dataclass(frozen=True, slots=True)
class Approval:
    response: EnrolmentResponse
    grants: list[bytes]
    key_entries: list[bytes]


def approve_request(registry: Registry, request: EnrolmentRequest, quota: SignedQuota | None) -> bytes:
    """Return an approval, or raise `LocalError`. A repeated request gets the certificate that it already has."""
    with _ISSUING:
        issued = {EnrolmentRequest(known.name, known.link_key, known.log_key): known for known in registry.issued()}
        try:
            member = issued.get(request) or registry.sign_request(request, frozenset({Role.READER}), quota)
        except NameTaken:
            raise name_taken(request.name) from None
    revoked = {statement.serial for statement in registry.revocations()}
    if member.serial in revoked:
        raise LocalError(f"{member.name!r} was revoked; join with a new directory")
    return _sign_approval(registry, member, {MEMBERSHIP, *revoked})


def name_taken(name: str) -> LocalError:
    return LocalError(f"{name!r} is already enrolled; choose another name")


def _sign_approval(registry: Registry, member: DeviceCertificate, subjects: set[int]) -> bytes:
    """Give a new member every secret, and the published key entries, which it relays to members that lack them."""
    grants = [grant for subject in subjects for grant in sign_grants(registry.key, subject, [member], os.urandom)]
    key_entries = [path.read_bytes() for path in sorted(registry.directory.glob(f"*{ENTRIES_SUFFIX}"))]
    fields = (make_response(registry.root, member, ()), grants, key_entries)
    return encode([*fields, registry.key.sign(_APPROVAL_DOMAIN + encode(fields))])


def parse_approval(data: bytes, request: EnrolmentRequest) -> Approval:
    """Verify the approval of `request`, or raise `PeerError`. This cannot tell whether the mesh is the intended one."""
    match decode_array(data, bytes_max=ENROLMENT_BYTES_MAX):
        case [bytes(encoded), list(grants), list(key_entries), bytes(signature)] if all(
            isinstance(item, bytes) for item in (*grants, *key_entries)
        ):
            response = parse_response(encoded, request.link_key, request.log_key)
        case _:
            raise BadEnrolmentResponse("an approval must be [response, grants, key entries, signature]")
    message = _APPROVAL_DOMAIN + encode([encoded, grants, key_entries])
    try:
        Ed25519PublicKey.from_public_bytes(response.root.public_key).verify(signature, message)
    except InvalidSignature:
        raise BadEnrolmentResponse("the approval's signature is invalid") from None
    return Approval(response, cast("list[bytes]", grants), cast("list[bytes]", key_entries))


def install_approval(directory: Path, approval: Approval) -> None:
    """Complete a member's directory. The certificate comes last, so an interrupted attempt can be repeated."""
    for suffix, contents in ((GRANT_SUFFIX, approval.grants), (ENTRIES_SUFFIX, approval.key_entries)):
        for number, data in enumerate(contents):
            overwrite_file(directory / f"{number:010d}{suffix}", data)
    with suppress(AlreadyExists):
        mark_directory(directory, "member")
    install_certificate(directory, approval.response)


def overwrite_file(path: Path, data: bytes) -> None:
    with explain_write_errors(path):
        replace_file(path, data)


def find_request(folder: str | os.PathLike[str], fingerprint: str) -> EnrolmentRequest:
    path = transfer_path(folder, fingerprint, REQUEST_SUFFIX)
    if not path.exists():
        raise LocalError(f"{folder} has no request with the fingerprint {fingerprint!r}; check it with the new member")
    try:
        request = read_request(path)
    except PeerError as error:
        raise PeerError(f"{path} is damaged ({error}); have it written again") from error
    if plain_fingerprint(request.fingerprint) != path.stem:
        raise PeerError(f"{path} was replaced by another request; nothing was approved")
    return request


def transfer_path(folder: str | os.PathLike[str], fingerprint: str, suffix: str) -> Path:
    """Return the path of a request or approval in a folder, given the fingerprint as a person may type it."""
    return Path(folder, plain_fingerprint(fingerprint) + suffix)


def plain_fingerprint(typed: str) -> str:
    return "".join(filter(str.isalnum, typed)).lower()
