"""Caisse-AP: request encoding, response framing, and classification as paid, declined or unknown."""

from collections.abc import Mapping

import pytest
import trio
import trio.testing

from mesh.errors import LocalError
from mesh.limits import CARD_TERMINAL_ANSWER_S_MAX, CARD_TERMINAL_MESSAGE_BYTES_MAX, CARD_TERMINAL_PAUSE_S
from mesh.payments.formats.currency import currency_of
from reader.bank_cards.caisse_ap import BadCaisseMessage, MessageReader, PaymentRequest, encode_message
from reader.bank_cards.outcome import TerminalOutcome, TerminalResponse, classify
from reader.bank_cards.terminal import send_request

EUR = currency_of("EUR")
REQUEST = PaymentRequest(650, "978").fields()
PAID = {
    "CZ": "0300",
    "AE": "10",
    "CA": "01",
    "CB": "000000000650",
    "CD": "0",
    "CE": "978",
    "AA": "############1234",
    "AC": "123456",
    "CC": "00B",
}
RED_BUTTON = {"CZ": "0300", "AE": "01", "AF": "11", "CB": "000000000000"}


def read(*chunks: bytes) -> MessageReader:
    reader = MessageReader()
    for chunk in chunks:
        reader.feed(chunk)
    return reader


async def exchange(*chunks: bytes, hangs_up: bool = True) -> TerminalResponse:
    """Send a request to a fake terminal with a canned response, and return the result."""
    till, terminal = trio.testing.memory_stream_pair()
    for chunk in chunks:
        await terminal.send_all(chunk)
    if hangs_up:
        await terminal.send_eof()
    return await send_request(till, REQUEST, EUR)


async def outcome_of(fields: Mapping[str, str]) -> TerminalOutcome:
    return (await exchange(encode_message(fields))).outcome


def test_request_for_six_euros_fifty_is_the_documented_one():
    assert encode_message(REQUEST) == b"CZ0040300CJ012012345678901CA00201CE003978BA0010CD0010CB003650"


def test_smallest_amount_has_the_two_digits_that_a_terminal_needs():
    assert encode_message(PaymentRequest(5, "978", till=7, is_refund=True).fields()).endswith(
        b"CA00207CE003978BA0010CD0011CB00205"
    )


@pytest.mark.parametrize(
    "request_", [PaymentRequest(0, "978"), PaymentRequest(-650, "978"), PaymentRequest(2**31, "978")]
)
def test_out_of_range_amount_is_a_local_error(request_):
    with pytest.raises(LocalError, match="accepts amounts from"):
        request_.fields()


@pytest.mark.parametrize("till", [0, 100])
def test_till_needs_a_number_of_two_digits(till):
    with pytest.raises(LocalError, match="from 1 to 99"):
        PaymentRequest(650, "978", till).fields()


def test_parsing_is_independent_of_chunk_boundaries():
    data = encode_message(PAID)
    assert all(read(data[:cut], data[cut:]).fields == PAID for cut in range(len(data)))
    assert read(*(data[at : at + 1] for at in range(len(data)))).fields == PAID


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"HTTP/1.1 400 Bad Request", "begins with 'HT' instead of CZ"),
        (b"AE00210CZ0040300", "begins with 'AE'"),
        (b"CZ0040300AE0x210", "length of AE is not a number"),
        (b"CZ0040300AE-0110", "length of AE is not a number"),
        (b"CZ0040300AE00210AE00201", "AE occurs twice"),
        (b"CZ0040300AC003\xc3\xa912", "value of AC has characters"),
        (b"CZ0040300AC003a\nb", "value of AC has characters"),
        (b"CZ0040300\xff\xff003abc", "a tag has characters"),
        (b"CZ0040300AA9991234", None),
    ],
)
async def test_broken_answer_is_named_and_leaves_the_payment_unknown(data, cause):
    if cause is None:
        assert not read(data).may_be_complete
    else:
        with pytest.raises(BadCaisseMessage, match=cause):
            read(data)
    assert (await exchange(data)).outcome is TerminalOutcome.UNKNOWN


def test_error_never_shows_a_card_number():
    with pytest.raises(BadCaisseMessage) as broken:
        read(b"CZ0040300AA0174970101234567890\x00")
    assert "4970" not in str(broken.value)


def test_oversized_response_is_rejected():
    endless = encode_message(PAID | {f"{number:02d}": "0" * 100 for number in range(100)})
    assert read(endless[:CARD_TERMINAL_MESSAGE_BYTES_MAX]).fields
    with pytest.raises(BadCaisseMessage, match="longer than 4096 bytes"):
        read(endless[:CARD_TERMINAL_MESSAGE_BYTES_MAX], endless[CARD_TERMINAL_MESSAGE_BYTES_MAX:][:1])


@pytest.mark.parametrize("pause_s", [0, 10])
async def test_endless_response_is_aborted(pause_s, autojump_clock):
    till, terminal = trio.testing.memory_stream_pair()

    async def send_for_ever() -> None:
        await terminal.send_all(b"CZ0040300AE00210AC999")
        while True:
            await terminal.send_all(b"0")
            await trio.sleep(pause_s)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send_for_ever)
        assert (await send_request(till, REQUEST, EUR)).outcome is TerminalOutcome.UNKNOWN
        nursery.cancel_scope.cancel()


async def test_truncated_approval_is_never_a_decline():
    """A response counts as paid only once all echoed fields and the card number have arrived."""
    data = encode_message(PAID)
    enough = data.index(b"AC006")
    for cut in range(len(data)):
        outcome = (await exchange(data[:cut])).outcome
        assert outcome is TerminalOutcome.UNKNOWN or (cut >= enough and outcome is TerminalOutcome.PAID)


async def test_truncated_decline_is_never_an_approval():
    data = encode_message(RED_BUTTON)
    for cut in range(len(data)):
        assert (await exchange(data[:cut])).outcome is not TerminalOutcome.PAID


async def test_terminal_that_keeps_the_connection_open_is_understood(autojump_clock):
    assert (await exchange(encode_message(PAID), hangs_up=False)).outcome is TerminalOutcome.PAID


async def test_answer_that_pauses_between_two_fields_is_waited_for(autojump_clock):
    till, terminal = trio.testing.memory_stream_pair()
    data = encode_message(PAID)

    async def answer() -> None:
        for chunk in (data[:9], data[9:16], data[16:]):
            await terminal.send_all(chunk)
            await trio.sleep(CARD_TERMINAL_PAUSE_S / 2)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        assert (await send_request(till, REQUEST, EUR)).outcome is TerminalOutcome.PAID


async def test_silent_terminal_times_out_after_three_minutes(autojump_clock):
    answer = await exchange(hangs_up=False)
    assert answer == TerminalResponse(
        TerminalOutcome.UNKNOWN, reason="the card terminal has not responded for 180 s: what does the terminal show?"
    )
    assert trio.current_time() >= CARD_TERMINAL_ANSWER_S_MAX


async def test_payment_keeps_the_masked_card_and_the_authorisation():
    assert await exchange(encode_message(PAID)) == TerminalResponse(TerminalOutcome.PAID, b"************1234 123456")


@pytest.mark.parametrize(
    ("changes", "stored"),
    [
        ({"AA": "4970101234567890"}, b"************7890 123456"),
        ({"AA": "497010######7890   "}, b"************7890 123456"),
        ({"AA": "7890", "AC": "4970101234567890"}, b"7890 "),
        ({"AA": ""}, b" 123456"),
        ({"AA": "4" * 400, "AC": "4" * 400}, b"*" * 15 + b"4444 "),
    ],
)
async def test_whole_card_number_is_never_kept(changes, stored):
    assert (await exchange(encode_message(PAID | changes))).reference == stored


@pytest.mark.parametrize(
    "changes",
    [
        {"CB": "700"},
        {"CB": "0"},
        {"CB": "6.50"},
        {"CE": "840"},
        {"CD": "1"},
        {"CA": "02"},
        {"AF": "04"},
        {"AE": "11"},
        {"AE": "99"},
        {"AE": "01", "AF": "01"},
        {"AE": "01", "AF": "04", "CB": "700"},
        {"AE": "01", "AF": "04", "CB": "6.50"},
        {"AE": "01", "AF": "04", "CE": "840"},
        {"AE": "01", "AF": "04", "CD": "1"},
        {"AE": ""},
        {"AA": "", "AC": "", "CC": ""},
        {"AA": "#" * 16, "AC": "000000", "CC": "000", "CI": "0"},
        {"AA": " " * 19, "AC": " " * 6, "CC": " " * 3},
        {"AE": "01", "AF": "03   "},
        {"AF": "0451"},
    ],
)
async def test_answer_that_contradicts_the_request_or_itself_leaves_the_payment_unknown(changes):
    assert await outcome_of(PAID | changes) is TerminalOutcome.UNKNOWN


@pytest.mark.parametrize("missing", ["AE", "CA", "CB", "CD", "CE"])
async def test_response_without_an_echoed_field_leaves_the_payment_unknown(missing):
    assert await outcome_of({tag: value for tag, value in PAID.items() if tag != missing}) is TerminalOutcome.UNKNOWN


async def test_red_button_on_the_terminal_is_a_refusal_without_an_amount():
    assert await exchange(encode_message(RED_BUTTON)) == TerminalResponse(
        TerminalOutcome.DECLINED, reason="staff cancelled it on the terminal"
    )


async def test_decline_with_unknown_reason_code_is_a_decline():
    assert await outcome_of(RED_BUTTON | {"AF": "57"}) is TerminalOutcome.DECLINED


@pytest.mark.parametrize("is_refund", [False, True])
@pytest.mark.parametrize(
    ("names", "outcome"),
    [
        ("11", "unknown"),
        ("10", "unknown"),
        ("11, 10", "unknown"),
        ("card", "paid"),
        ("authorisation", "paid"),
        ("11, card", "paid"),
        ("10, 11, card", "paid"),
        ("11, refused", "declined"),
        ("10, refused", "declined"),
        ("card, refused", "unknown"),
        ("refused, card", "unknown"),
        ("99, refused", "unknown"),
        ("other amount, refused", "unknown"),
    ],
)
def test_outcome_of_a_sequence_of_messages(names, outcome, is_refund):
    request = PaymentRequest(650, "978", is_refund=is_refund).fields()
    changes = {
        "card": {"AE": "10", "AA": "497010######7890"},
        "authorisation": {"AE": "10", "AC": "A1B2C3"},
        "refused": {"AE": "01", "AF": "04"},
        "other amount": {"AE": "10", "CB": "700"},
    }
    data = b"".join(encode_message(request | changes.get(name, {"AE": name})) for name in names.split(", "))
    assert classify(request, read(data).messages, EUR).outcome is TerminalOutcome(outcome)


@pytest.mark.parametrize(
    ("first", "second", "outcome"),
    [
        (encode_message(REQUEST | {"AE": "11"}), encode_message(PAID), TerminalOutcome.PAID),
        (encode_message(REQUEST | {"AE": "10"}), encode_message(RED_BUTTON), TerminalOutcome.DECLINED),
        (encode_message(REQUEST | {"AE": "10"}), b"", TerminalOutcome.UNKNOWN),
        (encode_message(REQUEST), b"", TerminalOutcome.UNKNOWN),
        (encode_message(PAID)[:30], encode_message(PAID)[30:], TerminalOutcome.PAID),
        (b"garbage", b"", TerminalOutcome.UNKNOWN),
    ],
    ids=["11 then paid", "10 then declined", "10 alone", "no status", "stalled", "malformed"],
)
async def test_unclear_response_is_reported_before_the_final_one(first, second, outcome, autojump_clock):
    till, terminal = trio.testing.memory_stream_pair()
    reports = []

    async def on_unclear() -> None:
        reports.append(await terminal.receive_some())
        await terminal.send_all(second)

    await terminal.send_all(first)
    assert (await send_request(till, REQUEST, EUR, on_unclear)).outcome is outcome
    assert reports == [encode_message(REQUEST)]


@pytest.mark.parametrize("sign", [{"CC": "00B"}, {"CI": "2"}, {"AI": "A0000000421010"}])
async def test_offline_approval_without_a_card_or_authorisation_number_is_paid(sign):
    assert await outcome_of(REQUEST | {"AE": "10"} | sign) is TerminalOutcome.PAID
    assert await outcome_of(REQUEST | {"AE": "11"} | sign) is TerminalOutcome.UNKNOWN


async def test_cause_with_a_detail_gives_its_reason():
    assert (await exchange(encode_message(RED_BUTTON | {"AF": "0451"}))).reason == "the card was declined"
