"""Enrolment requests, responses and bootstrap bundles."""

import pytest
from nacl.signing import VerifyKey

from mesh.core import enrolment
from mesh.core.certificate import BadCertificate, ForeignVenue, keys_fingerprint
from mesh.core.codec import NotCanonical, TooLarge, encode
from mesh.core.kinds import Role
from mesh.core.signing import encode_statement
from mesh.errors import PeerError
from mesh.limits import ENROLMENT_BYTES_MAX, NAME_CHARS_MAX, REQUEST_BYTES_MAX
from tests.support.factory import Venue

VENUE = Venue("Enrolment")
BAR = VENUE.device("Bar A", Role.READER)
TILL = VENUE.device("Till", Role.TILL)
LINK, LOG = BAR.certificate.link_key, BAR.certificate.log_key
DOMAIN = b"tapmesh/request/1"


def link_signs(device, message):
    return device.link_key.sign(message)


def sign_link(domain, message):
    return link_signs(BAR, encode_statement(domain, message))


def signed_request(fields, *, proven=None):
    """Return a request that both of BAR's keys signed, over `proven` if given."""
    message = DOMAIN + encode(fields if proven is None else proven)
    return encode([*fields, link_signs(BAR, message), BAR.sign_raw(message)])


FIELDS = [1, "Bar A", LINK, LOG]


def test_request_encoding():
    data = enrolment.make_request("Bar A", LINK, LOG, sign_link=sign_link, sign_log=BAR.sign)
    assert data == signed_request(FIELDS)
    message = DOMAIN + encode(FIELDS)
    VerifyKey(LINK).verify(message, data[-130:-66])
    VerifyKey(LOG).verify(message, data[-64:])


def test_request_fields_and_fingerprint():
    request = enrolment.parse_request(signed_request(FIELDS))
    assert request == enrolment.EnrolmentRequest("Bar A", LINK, LOG)
    assert request.fingerprint == keys_fingerprint(LINK, LOG) == BAR.certificate.fingerprint


def test_missing_proof_of_possession_names_the_key():
    message = DOMAIN + encode(FIELDS)
    by_link, by_log = link_signs(BAR, message), BAR.sign_raw(message)
    for proofs, which in (((by_log, by_log), "link"), ((by_link, by_link), "log"), ((by_log, by_link), "link")):
        with pytest.raises(enrolment.NoPossession, match=f"not signed by the {which} key"):
            enrolment.parse_request(encode([*FIELDS, *proofs]))
    thief_link = link_signs(TILL, message)
    with pytest.raises(enrolment.NoPossession, match="link key"):
        enrolment.parse_request(encode([*FIELDS, thief_link, by_log]))


@pytest.mark.parametrize(
    "proven",
    [
        [2, "Bar A", LINK, LOG],
        [1, "Bar B", LINK, LOG],
        [1, "Bar A", LOG, LINK],
        [1, "Bar A", LINK, LINK],
        [1, "Bar A", LINK],
    ],
)
def test_proof_is_bound_to_name_and_keys(proven):
    with pytest.raises(enrolment.NoPossession):
        enrolment.parse_request(signed_request(FIELDS, proven=proven))


def test_proof_from_another_domain_is_refused():
    for begin in (b"", b"tapmesh/card/1", b"tapmesh/entry/1"):
        message = begin + encode(FIELDS)
        with pytest.raises(enrolment.NoPossession):
            enrolment.parse_request(encode([*FIELDS, link_signs(BAR, message), BAR.sign_raw(message)]))


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ([2, "Bar A", LINK, LOG], "version 2"),
        ([0, "Bar A", LINK, LOG], "version 0"),
        ([True, "Bar A", LINK, LOG], "version"),
        ([1, "", LINK, LOG], "1 to 64 characters"),
        ([1, "x" * (NAME_CHARS_MAX + 1), LINK, LOG], "1 to 64 characters"),
        ([1, "Bar\x07", LINK, LOG], "printable"),
        ([1, "Bar A", LINK[:31], LOG], "32 bytes"),
        ([1, "Bar A", LINK, LOG + b"\x00"], "32 bytes"),
        ([1, "Bar A", LINK, LINK], "same key"),
        ([1, b"Bar A", LINK, LOG], "not an enrolment request"),
        (["1", "Bar A", LINK, LOG], "not an enrolment request"),
        ([1, "Bar A", None, LOG], "not an enrolment request"),
        ([1, "Bar A", LINK], "not an enrolment request"),
        ([1, "Bar A", LINK, LOG, 0], "not an enrolment request"),
    ],
)
def test_malformed_request_is_refused(fields, expected):
    with pytest.raises(enrolment.BadRequest, match=expected):
        enrolment.parse_request(signed_request(fields))


@pytest.mark.parametrize(("link_bytes", "log_bytes"), [(63, 64), (65, 64), (64, 63), (64, 65), (0, 0)])
def test_proof_has_64_bytes(link_bytes, log_bytes):
    with pytest.raises(enrolment.BadRequest, match="proofs 64"):
        enrolment.parse_request(encode([*FIELDS, bytes(link_bytes), bytes(log_bytes)]))


def test_request_with_the_longest_name_is_read():
    name = "x" * NAME_CHARS_MAX
    assert enrolment.parse_request(signed_request([1, name, LINK, LOG])).name == name


def test_request_that_is_too_long_or_not_canonical_is_refused():
    with pytest.raises(NotCanonical):
        enrolment.parse_request(b"\x00" * REQUEST_BYTES_MAX)
    with pytest.raises(TooLarge):
        enrolment.parse_request(b"\x00" * (REQUEST_BYTES_MAX + 1))
    with pytest.raises(NotCanonical):
        enrolment.parse_request(signed_request(FIELDS) + b"\x00")


BATCHES = (b"first run", b"", b"third run")


def response_with(*, root=VENUE.root.der, device=BAR.certificate.der, starter=BATCHES):
    return encode([1, root, device, starter])


def test_response_round_trips():
    data = enrolment.make_response(VENUE.root, BAR.certificate, BATCHES)
    assert data == response_with()
    assert enrolment.parse_response(data, LINK, LOG) == enrolment.EnrolmentResponse(
        VENUE.root, BAR.certificate, BATCHES
    )
    assert enrolment.parse_response(enrolment.make_response(VENUE.root, BAR.certificate, ()), LINK, LOG).starter == ()


def test_response_is_only_for_the_device_that_holds_both_keys():
    data = enrolment.make_response(VENUE.root, BAR.certificate, BATCHES)
    for link_key, log_key in (
        (TILL.certificate.link_key, TILL.certificate.log_key),
        (LINK, TILL.certificate.log_key),
        (TILL.certificate.link_key, LOG),
        (LOG, LINK),
    ):
        with pytest.raises(enrolment.ResponseForAnotherDevice, match="Bar A") as refused:
            enrolment.parse_response(data, link_key, log_key)
        assert BAR.certificate.fingerprint in str(refused.value)


@pytest.mark.parametrize("starter", [[b"run", "text"], [None], [b"run", [b"run"]], [1]])
def test_bootstrap_batches_must_be_byte_strings(starter):
    with pytest.raises(enrolment.BadEnrolmentResponse, match="byte strings"):
        enrolment.parse_response(response_with(starter=starter), LINK, LOG)
    with pytest.raises(enrolment.BadEnrolmentResponse, match="byte strings"):
        enrolment.parse_bootstrap_bundle(encode([1, starter]))


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ([2, VENUE.root.der, BAR.certificate.der, []], "version 2"),
        ([0, VENUE.root.der, BAR.certificate.der, []], "version 0"),
        ([True, VENUE.root.der, BAR.certificate.der, []], "version"),
        ([1, VENUE.root.der, BAR.certificate.der], "not an enrolment response"),
        ([1, VENUE.root.der, BAR.certificate.der, [], 0], "not an enrolment response"),
        ([1, VENUE.root.der, BAR.certificate.der, None], "not an enrolment response"),
        ([1, None, BAR.certificate.der, []], "not an enrolment response"),
        ([1, VENUE.root.der, "der", []], "not an enrolment response"),
    ],
)
def test_response_with_a_wrong_shape_is_refused(fields, expected):
    with pytest.raises(enrolment.BadEnrolmentResponse, match=expected):
        enrolment.parse_response(encode(fields), LINK, LOG)


def test_mismatched_certificates_are_refused():
    elsewhere = Venue("Elsewhere")
    with pytest.raises(ForeignVenue):
        enrolment.parse_response(response_with(root=elsewhere.root.der), LINK, LOG)
    with pytest.raises(BadCertificate):
        enrolment.parse_response(response_with(root=BAR.certificate.der), LINK, LOG)
    with pytest.raises(PeerError):
        enrolment.parse_response(response_with(device=VENUE.root.der), LINK, LOG)
    with pytest.raises(BadCertificate):
        enrolment.parse_response(response_with(device=b""), LINK, LOG)


def test_bootstrap_bundle_round_trips():
    assert enrolment.encode_bootstrap_bundle(BATCHES) == encode([1, list(BATCHES)])
    assert enrolment.parse_bootstrap_bundle(enrolment.encode_bootstrap_bundle(BATCHES)) == BATCHES
    assert enrolment.parse_bootstrap_bundle(enrolment.encode_bootstrap_bundle(())) == ()


@pytest.mark.parametrize("fields", [[2, []], [0, []], [True, []], [1], [1, None], [1, [], 0], ["1", []], []])
def test_bootstrap_bundle_with_a_wrong_shape_is_refused(fields):
    with pytest.raises(enrolment.BadEnrolmentResponse, match="not a bootstrap bundle"):
        enrolment.parse_bootstrap_bundle(encode(fields))


def test_response_and_bundle_size_limit():
    too_long = bytes(ENROLMENT_BYTES_MAX + 1)
    with pytest.raises(TooLarge):
        enrolment.parse_response(too_long, LINK, LOG)
    with pytest.raises(TooLarge):
        enrolment.parse_bootstrap_bundle(too_long)
