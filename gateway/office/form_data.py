"""Decoding of submitted forms: URL-encoded, or multipart (RFC 7578) if they have a file."""

import hashlib
import os
import re
from dataclasses import dataclass, field, replace
from email.message import Message
from email.parser import BytesHeaderParser
from itertools import islice, pairwise
from typing import IO, Any, Final
from urllib.parse import parse_qsl

from mesh.errors import PeerError

FIELDS_MAX: Final = 1000
TEXT_BYTES_MAX: Final = 256 * 1024
"""All fields of a form together, except its files."""
_PART_HEAD_BYTES_MAX: Final = 4096
_FILE_PART_HEAD: Final = re.compile(rb"; filename=.*?\r\n\r\n", re.DOTALL)
_SECRET_FIELDS: Final = {"pin", "code", "token"}


class BadForm(PeerError):
    """The request's body is not a form within the limits."""


@dataclass(frozen=True, slots=True)
class FormData:
    fields: dict[str, list[str]]
    files: dict[str, bytes]
    large_file: IO[bytes] | None = None
    """A file that stays on disk, positioned at its first byte. :meth:`without_files` closes it."""
    kept: dict[str, Any] = field(default_factory=dict)
    """What an action has read for its preview, and must not read again on confirmation."""

    def text(self, name: str) -> str:
        return self.fields.get(name, [""])[0].strip()

    def without_secrets(self) -> FormData:
        """Return what a page may show again."""
        return FormData({name: values for name, values in self.fields.items() if name not in _SECRET_FIELDS}, {})

    def without_files(self) -> FormData:
        """Release the files, and return the fields."""
        if self.large_file is not None:
            self.large_file.close()
        return FormData(self.fields, {})

    def digest(self) -> bytes:
        """Identify the contents, whatever boundary the browser chose."""
        files = {name: hashlib.sha256(data).digest() for name, data in self.files.items()}
        return hashlib.sha256(ascii((self.fields, files)).encode()).digest()


def parse_form(content_type: str, body: bytes) -> FormData:
    if (boundary := _read_boundary(content_type)) is not None:
        return _parse_multipart(body, boundary)
    if len(body) > TEXT_BYTES_MAX or body.count(b"&") >= FIELDS_MAX:
        raise BadForm("the form is too large")
    form = FormData({}, {})
    for name, value in parse_qsl(body.decode("utf-8", "replace"), keep_blank_values=True):
        form.fields.setdefault(name, []).append(value)
    return form


def parse_spooled_form(content_type: str, body: IO[bytes]) -> FormData:
    """Parse a form whose last field is a file of any size, without reading that. `body` becomes its `large_file`."""
    body.seek(0)
    head = body.read(TEXT_BYTES_MAX + 1)
    boundary, file_head = _read_boundary(content_type), _FILE_PART_HEAD.search(head)
    if boundary is None or file_head is None:
        return parse_form(content_type, head)
    closing = b"\r\n--" + boundary + b"--"
    tail_start = body.seek(max(file_head.end(), body.seek(0, os.SEEK_END) - _PART_HEAD_BYTES_MAX))
    file_end = body.read().rfind(closing)
    if file_end < 0:
        raise BadForm("the form is incomplete")
    body.truncate(tail_start + file_end)
    body.seek(file_head.end())
    form = _parse_multipart(head[: file_head.end()] + closing, boundary)
    return replace(form, files={}, large_file=body) if form.files else form


def _read_boundary(content_type: str) -> bytes | None:
    """Return None unless the form is multipart."""
    header = Message()
    header["content-type"] = content_type
    if header.get_content_type() != "multipart/form-data":
        return None
    return header.get_boundary("").encode("latin-1", "replace")


def _parse_multipart(body: bytes, boundary: bytes) -> FormData:
    delimiters = list(islice(re.finditer(rb"(?:\r\n|\A)--" + re.escape(boundary), body), FIELDS_MAX))
    if not (boundary and delimiters and body.startswith(b"--", delimiters[-1].end())):
        raise BadForm("the form is incomplete or has too many fields")
    form, text_bytes = FormData({}, {}), 0
    for before, after in pairwise(delimiters):  # A large file is copied only once.
        head = body[before.end() : min(before.end() + _PART_HEAD_BYTES_MAX, after.start())].partition(b"\r\n\r\n")[0]
        content = body[before.end() + len(head) + len(b"\r\n\r\n") : after.start()]
        headers = BytesHeaderParser().parsebytes(head.lstrip())
        name, filename = str(headers.get_param("name", "", "content-disposition")), headers.get_filename()
        if filename is None:
            text_bytes += len(content)
            if text_bytes > TEXT_BYTES_MAX:
                raise BadForm("the form is too large")
            form.fields.setdefault(name, []).append(content.decode("utf-8", "replace"))
        elif filename:
            form.files[name] = content
    return form
