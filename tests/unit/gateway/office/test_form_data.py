"""Multipart forms, in memory and spooled to disk."""

import io

import httpx2
import pytest

from gateway.office.form_data import FIELDS_MAX, TEXT_BYTES_MAX, BadForm, SpooledForm, parse_form

CONTENT = b"\r\n--\r\n\r\n" + bytes(range(256)) + b"\r\n"


def encode(fields, files=(("list", ("a.xlsx", CONTENT)),)):
    request = httpx2.Request("POST", "http://localhost", data=fields, files=files)
    return request.headers["content-type"], request.read()


def spool(content_type, body, chunk_bytes=4096):
    form = SpooledForm(content_type, io.BytesIO(), len(body))
    for start in range(0, len(body) + chunk_bytes, chunk_bytes):  # As from the server, the last may be empty.
        form.write(body[start : start + chunk_bytes])
    return form.finish()


def test_binary_file_stays_whole():
    form = parse_form(*encode({"name": "Bär"}))
    assert (form.fields, form.files) == ({"name": ["Bär"]}, {"list": CONTENT})


@pytest.mark.parametrize("chunk_bytes", [1, 7, 4096])
def test_spooled_file_stays_whole_wherever_reads_end(chunk_bytes):
    form = spool(*encode({"name": "Bär"}), chunk_bytes)
    assert (form.fields, form.files, form.large_file.read()) == ({"name": ["Bär"]}, {}, CONTENT)


@pytest.mark.parametrize("parse", [parse_form, spool])
def test_file_input_without_a_chosen_file_gives_none(parse):
    content_type, body = encode({}, {"list": ("a.xlsx", b"")})
    form = parse(content_type, body.replace(b"a.xlsx", b""))
    assert (form.fields, form.files, form.large_file) == ({}, {}, None)


@pytest.mark.parametrize("parse", [parse_form, spool])
def test_incomplete_or_oversized_form_is_refused(parse):
    content_type, body = encode({"name": "Bär"})
    for malformed in ((content_type, body[:-20]), (content_type, b""), ("multipart/form-data", body)):
        with pytest.raises(BadForm, match="incomplete"):
            parse(*malformed)
    with pytest.raises(BadForm, match="too many fields"):
        parse(*encode({"name": ["x"] * FIELDS_MAX}))
    with pytest.raises(BadForm, match="too large"):
        parse(*encode({"a": "x" * TEXT_BYTES_MAX, "b": "x"}))


def test_spooled_form_is_refused_before_the_rest_arrives():
    content_type, body = encode({"a": "x" * 2 * TEXT_BYTES_MAX})
    with pytest.raises(BadForm, match="too large"):
        SpooledForm(content_type, io.BytesIO(), len(body)).write(body[: TEXT_BYTES_MAX + 1000])


def test_second_file_is_not_appended_to_a_spooled_one():
    with pytest.raises(BadForm, match="more than one file"):
        spool(*encode({}, {"a": ("a", CONTENT), "b": ("b", CONTENT)}))
