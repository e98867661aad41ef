"""A new member's side of joining: with a code, or through a folder. Its private keys never leave its directory."""

from contextlib import nullcontext, suppress
from functools import partial
from os import PathLike
from pathlib import Path

import trio

from mesh.core.codec import decode_array
from mesh.core.enrolment import EnrolmentRequest
from mesh.core.join_code import JoinCode, parse_code
from mesh.core.join_messages import JOIN_VERSION, BadJoinMessage, JoinRefused, encode_secret, parse_refusal
from mesh.errors import LocalError, PeerError
from mesh.limits import ENROLMENT_BYTES_MAX, JOIN_REPLY_BYTES_MAX
from mesh.node.approvals import (
    APPROVAL_SUFFIX,
    REQUEST_SUFFIX,
    install_approval,
    overwrite_file,
    parse_approval,
    plain_fingerprint,
    transfer_path,
)
from mesh.node.dialling import parse_endpoint
from mesh.node.invitation import MEMBER_PROTOCOL
from mesh.node.last_errors import LOGGER
from mesh.node.opening import open_from_any_loop
from mesh.shell.identity.enrolment import (
    REQUEST_FILE,
    ensure_device,
    read_own_request,
    read_request,
    require_no_certificate,
)
from mesh.shell.identity.keys import CERTIFICATE_FILE, read_device_certificates
from mesh.shell.join.client import JoinClient, WrongServer
from mesh.shell.join.stream import ConnectionLost, JoinStream, client_context, send_confirmation
from mesh.shell.system.files import explain_write_errors, read_file


async def join(
    directory: str | PathLike[str], code: str, *, address: tuple[str, int] | None = None, interface: str | None = None
) -> str:
    """Become a member with a code from `Authority.invite`. After a failure, call it again with the same directory.

    It returns at once if the directory has already joined with this code.

    Args:
        directory: The member's directory, for `open_node`. The first attempt creates it.
        code: The invitation's code. Case, spaces and dashes are ignored.
        address: The invitation's host and port. The default is to search the local network by mDNS for 20 seconds.
        interface: The address of the only network interface to search on.

    Returns:
        The member's name.

    Raises:
        ValueError: The address is malformed.
        LocalError: The code is mistyped, its invitation was not found, or something else created the directory.
        PeerError: The authority refused, or the connection was lost.
    """
    path = Path.cwd() / directory
    parsed = parse_code(code)
    endpoint = None if address is None else parse_endpoint(address, lowest_port=1)
    if _code_marker(path, parsed).exists() and (path / CERTIFICATE_FILE).exists():
        return read_device_certificates(path)[1].name
    require_no_certificate(path)
    exchange = partial(_exchange, path, parsed)
    client = JoinClient(parsed, client_context([MEMBER_PROTOCOL]), exchange, partial(LOGGER.info, "contacting %s"))
    async with open_from_any_loop(lambda make_calls: nullcontext(make_calls(path.name))) as calls:
        with suppress(WrongServer):
            if (name := await calls.run(client.run, endpoint, interface)) is not None:
                return name
    place = "on this network (if it blocks mDNS, pass an address)" if endpoint is None else f"at {endpoint}"
    raise LocalError(
        f"found no invitation with this code {place}. It may have expired or been used, or its program has stopped"
    )


async def _exchange(directory: Path, code: JoinCode, stream: JoinStream) -> str:
    reply = await _ask(stream, encode_secret(code.secret), JOIN_REPLY_BYTES_MAX)
    match decode_array(reply, bytes_max=JOIN_REPLY_BYTES_MAX):
        case [version, str(name)] if version == JOIN_VERSION:
            request = await trio.to_thread.run_sync(_prepare_request, directory, name)
        case _:
            raise BadJoinMessage("expected [1, name]: use the same version on both machines")
    approval = parse_approval(await _ask(stream, read_own_request(directory), ENROLMENT_BYTES_MAX), request)
    # A member never comes back to confirm, so a cancellation here would leave the invitation waiting.
    with trio.CancelScope(shield=True), suppress(ConnectionLost):
        await trio.to_thread.run_sync(overwrite_file, _code_marker(directory, code), b"")
        await trio.to_thread.run_sync(install_approval, directory, approval)
        await send_confirmation(stream)
    return request.name


async def _ask(stream: JoinStream, message: bytes, reply_bytes_max: int) -> bytes:
    await stream.send(message)
    reply = await stream.receive(bytes_max=reply_bytes_max)
    if (reason := parse_refusal(decode_array(reply, bytes_max=reply_bytes_max))) is not None:
        raise JoinRefused(f"the authority refused: {reason}")
    return reply


def _code_marker(directory: Path, code: JoinCode) -> Path:
    return directory / f"invitation-{code.pin.hex()}"


def request_join(directory: str | PathLike[str], name: str, folder: str | PathLike[str]) -> str:
    """Create a member's keys, and write a request for `Authority.approve`. Repeating it writes the same request.

    Args:
        directory: The member's directory, for `open_node`. The first call creates it.
        name: The member's name, with 1 to 64 bytes.
        folder: Where to put the request, such as a USB stick. Its parent must exist.

    Returns:
        The request's fingerprint. Tell it to whoever approves by another route, such as a phone call.

    Raises:
        LocalError: The name is invalid, something else created the directory, or the folder cannot be written.
    """
    path = Path(directory)
    request = _prepare_request(path, name)
    with explain_write_errors(Path(folder)):
        Path(folder).mkdir(exist_ok=True)
    overwrite_file(transfer_path(folder, request.fingerprint, REQUEST_SUFFIX), read_own_request(path))
    return request.fingerprint


def accept_approval(directory: str | PathLike[str], folder: str | PathLike[str], fingerprint: str) -> None:
    """Become a member with the approval that `Authority.approve` wrote. Repeating it changes nothing.

    Args:
        directory: The directory that `request_join` created.
        folder: The folder with the approval.
        fingerprint: `Authority.fingerprint`. Ask whoever approved for it: anybody may have written to the folder.

    Raises:
        LocalError: The approval is missing, the fingerprint is the request's, or the directory is in another mesh.
        PeerError: The approval is damaged, or is for another request or from another authority.
    """
    path = Path(directory)
    request = read_request(path / REQUEST_FILE)
    if plain_fingerprint(fingerprint) == plain_fingerprint(request.fingerprint):
        raise LocalError("that is this member's own fingerprint; ask whoever approved for Authority.fingerprint")
    file = transfer_path(folder, request.fingerprint, APPROVAL_SUFFIX)
    data = read_file(file, bytes_max=ENROLMENT_BYTES_MAX, meaning=f"the approval of {request.name!r}")
    try:
        approval = parse_approval(data, request)
    except PeerError as error:
        raise PeerError(f"{file} is unusable ({error}); have the request approved again") from error
    root = approval.response.root
    if plain_fingerprint(fingerprint) != plain_fingerprint(root.fingerprint):
        raise PeerError(f"{file} is not from the authority with the fingerprint {fingerprint}; nothing was changed")
    if (path / CERTIFICATE_FILE).exists() and read_device_certificates(path)[0].der == root.der:
        return
    require_no_certificate(path)
    install_approval(path, approval)


def _prepare_request(directory: Path, name: str) -> EnrolmentRequest:
    require_no_certificate(directory)
    request = ensure_device(directory, name)
    if request.name != name:
        raise LocalError(f"{directory} has begun to join as {request.name!r}, not {name!r}; choose another directory")
    return request
