"""Enrols test devices on disk with a real authority, without creating their stores."""

from pathlib import Path

from mesh.core.enrolment import make_response
from mesh.core.kinds import Role
from mesh.shell.identity.authority import Authority
from mesh.shell.identity.enrolment import install_certificate, make_device, validate_response
from mesh.shell.identity.keys import Identity, load_identity


def enrol(authority: Authority, directory: Path, name: str, *roles: Role) -> Identity:
    """Enrol one device in `directory` the way the commands do."""
    request = make_device(directory, name)
    certificate = authority.sign_request(request, frozenset(roles))
    answer = validate_response(directory, make_response(authority.root, certificate, ()))
    install_certificate(directory, answer)
    return load_identity(directory)
