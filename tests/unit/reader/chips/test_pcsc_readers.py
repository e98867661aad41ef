"""Slot names, NTAG21x wrappers and the buzzer of PC/SC readers.

ATRs and the responses marked as captured are from real readers, published in SimplyPrint/nfc-agent's test data.
"""

import pytest

from reader.chips.ntag21x import ACK, Ntag21xChip
from reader.chips.pcsc_readers import Type2Session, choose_reader, is_type_2, silence_buzzer
from reader.chips.profile import ChipLost, ChipRefused, NoReaderDevice

PICC = "ACS ACR1252 Dual Reader [ACR1252 Dual Reader PICC] 00 00"
SAM = "ACS ACR1252 Dual Reader [ACR1252 Dual Reader SAM] 01 00"
ACR1552 = "ACS ACR1552 1S CL Reader [ACR1552 1S CL Reader PICC] 02 00"
ACR1552_SAM = "ACS ACR1552 1S CL Reader [ACR1552 1S CL Reader SAM] 03 00"
SONY = "SONY FeliCa RC-S300/P (0201504) 00 00"
ACR122 = "ACS ACR122U PICC Interface 00 00"
TOKEN = "Yubico YubiKey OTP+FIDO+CCID 00 00"
BROADCOM = "Broadcom Corp 58200 [Contactless SmartCard] (0123456789ABCD) 01 00"
UNKNOWN = "HID Global OMNIKEY 5022 CL 00 00"
CAPTURED_START = [("ffc20000028100", "c0030090009000"), ("ffc20002048f020003", "c0030090008f01009000")]
CAPTURED_VERSION = "c0030090009201009602000097080004040201000f039000"
CAPTURED_SILENCE = "c0030164019000"
WRITE = bytes.fromhex("a21c01020304")


class Script:
    """Expects these (command, response) pairs in order."""

    def __init__(self, *exchanges):
        self.remaining = list(exchanges)

    def __call__(self, command):
        expected, response = self.remaining.pop(0)
        assert command.hex() == expected
        return bytes.fromhex(response)


@pytest.mark.parametrize(
    ("names", "wanted", "chosen"),
    [
        ([SAM, PICC], "", PICC),
        ([ACR1552_SAM, ACR1552, TOKEN], "", ACR1552),
        ([TOKEN, SONY], "", SONY),
        (["Virtual PCD 00 00", "Virtual PCD 00 01"], "", "Virtual PCD 00 00"),
        ([PICC, SAM, ACR1552, ACR1552_SAM], "acr1552", ACR1552),
        ([PICC, PICC.replace("00 00", "02 00")], "02 00", PICC.replace("00 00", "02 00")),
        (["Unheard-of Reader 00 00"], "Unheard", "Unheard-of Reader 00 00"),
        ([BROADCOM, UNKNOWN, PICC, SAM], "", PICC),
        ([UNKNOWN, SONY], "", SONY),
        ([BROADCOM, UNKNOWN], "", UNKNOWN),
        ([BROADCOM, PICC], "broadcom", BROADCOM),
    ],
)
def test_the_contactless_slot_is_chosen(names, wanted, chosen):
    assert choose_reader(names, wanted) == chosen


@pytest.mark.parametrize(
    ("names", "wanted", "message"),
    [
        ([], "", "plug it in"),
        ([SAM], "", "no NFC reader was recognised: plug it in"),
        ([BROADCOM], "", f"recognised: choose one with --device 'pcsc:{BROADCOM}'"),
        ([TOKEN], "", "no NFC reader was recognised"),
        ([PICC, SAM, SONY], "", f"are connected: choose one with --device 'pcsc:{PICC}' or --device 'pcsc:{SONY}'"),
        ([PICC, SAM], "Sony", f"matches 'Sony': choose one with --device 'pcsc:{PICC}'"),
    ],
)
def test_a_reader_is_never_guessed(names, wanted, message):
    with pytest.raises(NoReaderDevice) as error:
        choose_reader(names, wanted)
    assert message in str(error.value)


def test_atr_selects_the_driver():
    assert is_type_2(bytes.fromhex("3b8f8001804f0ca0000003060300030000000068"))
    assert not is_type_2(bytes.fromhex("3b8180018080"))
    for mifare_classic_or_contact_card in ("3b8f8001804f0ca000000306030001000000006a", "3bfd1300008131fe15", ""):
        with pytest.raises(ChipRefused, match="not an event wristband"):
            is_type_2(bytes.fromhex(mifare_classic_or_contact_card))


def test_captured_session_identifies_an_ntag213():
    script = Script(*CAPTURED_START, ("ffc2000103950160", CAPTURED_VERSION), ("ffc20000028200", "c0030090009000"))
    session = Type2Session(PICC, script)
    session.start()
    assert Ntag21xChip(b"uid", session.transceive, lambda: True).select().uid == b"uid"
    session.end()
    assert not script.remaining


@pytest.mark.parametrize(
    "response",
    [CAPTURED_SILENCE, "6a81", "9000", "c0039000", "c00300900097819000", CAPTURED_VERSION.replace("960200", "960201")],
)
def test_silent_corrupt_or_malformed_response_is_a_lost_chip(response):
    with pytest.raises(ChipLost):
        Type2Session(ACR1552, Script(("ffc2000103950160", response))).transceive(b"\x60")


def test_long_response_has_a_two_byte_length():
    script = Script(("ffc200010595033a0023", "c003009000978190" + "ab" * 144 + "9000"))
    assert Type2Session(PICC, script).transceive(bytes.fromhex("3a0023")) == b"\xab" * 144


def test_reader_without_transparent_sessions_refuses_ntag21x():
    with pytest.raises(ChipRefused, match="does not support NTAG21x"):
        Type2Session(SONY, Script(("ffc20000028100", "6a81"))).start()


@pytest.mark.parametrize(("nibble", "expected"), [("0a", ACK), ("fa", ACK), ("00", b"\x00")])
def test_four_bit_response_is_passed_on(nibble, expected):
    script = Script(("ffc20001089506" + WRITE.hex(), f"c003009000920104960201009701{nibble}9000"))
    assert Type2Session(PICC, script).transceive(WRITE) == expected


def test_hidden_acknowledgement_counts_only_if_the_chip_still_responds():
    write, read = ("ff00000008d442" + WRITE.hex(), "d543029000"), "ff00000004d4423000"
    assert Type2Session(ACR122, Script(write, (read, "d54300" + "00" * 16 + "9000"))).transceive(WRITE) == ACK
    assert Type2Session(ACR122, Script(write, (read, "d543019000"))).transceive(WRITE) == b"\x00"
    with pytest.raises(ChipLost):
        Type2Session(ACR122, Script((write[0], "d543019000"))).transceive(WRITE)


def test_buzzer_is_silenced_once_and_the_leds_keep_their_setting():
    assert silence_buzzer(PICC, Script(("e000002100", "e1000000017f"), ("e00000210167", "e10000000167")))
    assert silence_buzzer(ACR1552, Script(("e000002100", "e10000000167")))
    assert silence_buzzer(ACR122, Script(("ff00520000", "9000")))
    assert not silence_buzzer(PICC, Script(("e000002100", "")))
    assert not silence_buzzer(PICC, Script(("e000002100", "e1000000017f"), ("e00000210167", "e1000000017f")))
