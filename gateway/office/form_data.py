"""Decoding of submitted forms: URL-encoded, or multipart (RFC 7578) if they have a file."""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import IO, Any, Final
from urllib.parse import parse_qsl

from multipart import MultipartError, MultipartSegment, PushMultipartParser, parse_options_header

from mesh.errors import PeerError
from mesh.values import replace
from mesh.web.http import Spool

FIELDS_MAX: Final = 1000
TEXT_BYTES_MAX: Final = 256 * 1024
"""All fields of a form together, except its files."""
_SECRET_FIELDS: Final = {"pin", "code", "token"}
"""Not a restore's `key`: only the organiser sees that form, and one wrong character must not cost the other 57."""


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
        """Return what a page may show again. The field `_retype` names the secrets that had been typed."""
        shown = {name: values for name, values in self.fields.items() if name not in _SECRET_FIELDS}
        return FormData(shown | {"_retype": [name for name in _SECRET_FIELDS if self.text(name)]}, {})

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
    reader = _open_reader(content_type, None)
    reader.feed(body)
    return reader.finish()


class SpooledForm(Spool):
    """A form that is parsed as it arrives. Its one file goes to `file`, which becomes its `large_file`."""

    def __init__(self, content_type: str, file: IO[bytes], bytes_max: int) -> None:
        super().__init__(bytes_max)
        self._reader, self._file = _open_reader(content_type, file), file
        self.is_kept = False
        """Set by a handler that needs the file after the request, and will close it."""

    def write(self, data: bytes) -> None:
        self._reader.feed(data)
        self._file.flush()  # A full disk must be noticed during the upload.

    def finish(self) -> FormData:
        form = self._reader.finish()
        self._file.seek(0)
        return replace(form, files={}, large_file=self._file) if form.files else form


def _open_reader(content_type: str, large_file: IO[bytes] | None) -> _MultipartReader | _UrlEncodedReader:
    media_type, options = parse_options_header(content_type)
    if media_type == "multipart/form-data":
        return _MultipartReader(options.get("boundary", ""), large_file)
    return _UrlEncodedReader()


class _UrlEncodedReader:
    def __init__(self) -> None:
        self._body = b""

    def feed(self, data: bytes) -> None:
        self._body += data
        if len(self._body) > TEXT_BYTES_MAX or self._body.count(b"&") >= FIELDS_MAX:
            raise BadForm("the form is too large")

    def finish(self) -> FormData:
        form = FormData({}, {})
        for name, value in parse_qsl(self._body.decode("utf-8", "replace"), keep_blank_values=True):
            form.fields.setdefault(name, []).append(value)
        return form


class _MultipartReader:
    """Collects a form's parts within its limits. With `large_file`, a file's content goes there instead."""

    def __init__(self, boundary: str, large_file: IO[bytes] | None) -> None:
        with _refuse_malformed():
            self._parser = PushMultipartParser(boundary, max_segment_count=FIELDS_MAX)
        self._form, self._large_file, self._text_bytes = FormData({}, {}), large_file, 0
        self._name, self._chunks = "", list[bytes]()
        self._filename: str | None = None
        """None for a text field, and empty if no file was chosen."""

    def feed(self, data: bytes) -> None:
        with _refuse_malformed():
            for event in self._parser.parse(data) if data else ():  # No data would mean the end.
                match event:
                    case MultipartSegment():
                        self._start_part(event)
                    case None:
                        self._end_part()
                    case _:
                        self._add_content(bytes(event))

    def finish(self) -> FormData:
        with _refuse_malformed():
            self._parser.close()
        return self._form

    def _start_part(self, segment: MultipartSegment) -> None:
        if segment.filename and self._form.files and self._large_file is not None:
            raise BadForm("the form has more than one file")
        self._name, self._filename, self._chunks = segment.name or "", segment.filename, []

    def _add_content(self, chunk: bytes) -> None:
        if self._filename is None:
            self._text_bytes += len(chunk)
            if self._text_bytes > TEXT_BYTES_MAX:
                raise BadForm("the form is too large")
            self._chunks.append(chunk)
        elif self._filename and self._large_file is not None:
            self._large_file.write(chunk)
        elif self._filename:
            self._chunks.append(chunk)

    def _end_part(self) -> None:
        content = b"".join(self._chunks)
        if self._filename is None:
            self._form.fields.setdefault(self._name, []).append(content.decode("utf-8", "replace"))
        elif self._filename:
            self._form.files[self._name] = content


@contextmanager
def _refuse_malformed() -> Iterator[None]:
    try:
        yield
    except MultipartError as error:
        raise BadForm("the form is incomplete or has too many fields") from error
