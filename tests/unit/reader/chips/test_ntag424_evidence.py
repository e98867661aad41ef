"""The emulated NTAG 424 DNA against sources that we did not write: a real chip's responses, and another library.

The capture is by Amperstrand: github.com/Amperstrand/ntag424-applet, test/vectors/key-battery.wire.jsonl at commit
139a0a59, `ts` 1792916072455 to 1792916072585. It shows a real chip with factory keys on an ACR1252U.
"""

from copy import replace

import pytest
from sphragis import ev2, keyprov
from sphragis.apdu import ApduError

from mesh.core.kinds import Operation
from reader.chips.emulator import ActiveChip
from reader.chips.hidden_state import FACTORY_STATE
from reader.chips.image import blank_image
from reader.chips.iso_dep import SELECT_TYPE_4
from reader.chips.ntag424 import chip_key
from reader.chips.ntag424_layout import FileSettings, data_header
from reader.chips.secure_messaging import decrypt
from reader.chips.timing import Chip
from tests.support.hardware.chips import KEYS, Band

h = bytes.fromhex
URL = "004FD1014B5504626F6C7463617264706F632E707362742E6D652F3F703D" + "30" * 32 + "26633D" + "30" * 16
CAPTURE = [
    ("00A4040007D276000085010100", "9000"),
    ("9071000005000300000000", "FBE3E0599BF97155586B965F0DCF986C91AF"),
    (
        "90AF0000204B62B27359DB4FC4B76F5FB8E9CB37DA69A01B0952C6069A750DEF9C794A80D700",
        "790C8A0712B4C1EED29F500562F0FF5EEB908D2983D42022625311BC9F5F05379100",
    ),
    ("90F500000902D480D07876BC086300", "0040E0EE00010001FFFFF437E69346C4778C9100"),
    ("905F000019022E6B3CD6445344EF547304588E4BF4F315FFCE72E0F7AAA000", "B3A2CA850D353AE39100"),
    ("908D00005802000000510000" + URL + "00", "9100"),
    ("90AD0000070200000000000000", URL.ljust(512, "0") + "9100"),
    ("90F5000009028EC9F6AB2FAE597B00", "0040E0EE00010001FFFF958557F9E0E6B6DE9100"),
    ("905F00001902DBA69DED7CB73CEBD7C08841AED9C90DF44487FD4CB9AD9A00", "9B1F739EDB5D7BA59100"),
    ("90F5000009021E15D9A20052FE3D00", "004000E0000100C1FF121E000041000041000032E678E48F66B4379100"),
    (
        "90C4000029011874FE9915F6757B26E266DFAEFE8FDF0A9372278759F7ED04B31B8ABB4589E755DB7A472A6908A500",
        "3CDFE7FE1F151CE89100",
    ),
    ("906400000901F9610A50B26A809300", "0179F1B6C2C37A4DD29100"),
    (
        "90C400002902C0B30ABFBBB788F9D7EB745FA079964CF6EBD5CD8859B6B96EBF42CA2CF7ACC8832D57FD42B0123600",
        "D28F27D68198AE079100",
    ),
    ("9064000009021A9B4B6AA307A1A200", "019D234CEF9910B22A9100"),
    (
        "90C40000290320DA8F9B3F8B01ABAFAB9EA500595882A575D821DFE7B8D7E3B38F97438EBFE3D7CFC17E90FDD78400",
        "9061D95DC83263D19100",
    ),
    ("9064000009033ABEC5C69D00F13600", "01D25648ECE530F64B9100"),
    (
        "90C40000290460FC652003B1EE462011E84FF89CE9AABDA37D8F7C7FABDC29EBB038DCDD5C0DA9A0CBA1533B814400",
        "5F9B03AD3D4308099100",
    ),
    ("906400000904E1195C357CFB07AE00", "010CE5AF82EAE5F08E9100"),
    ("90C4000029000069F90F418351F52C35CEB260743DF30B038D93ACD25B96C7CFF8ABEC10A2FB1F0A1EA9F4743D9B00", "9100"),
]


def test_emulator_gives_the_responses_of_a_real_chip():
    # With the factory key, the chip's two random numbers can be decrypted from the capture.
    nonce, transaction_id = decrypt(bytes(16), h(CAPTURE[1][1])[:16]), decrypt(bytes(16), h(CAPTURE[2][1])[:32])[:4]
    state = FACTORY_STATE.with_settings(2, FileSettings.decode(h("40E0EE01FFFF")))
    chip = ActiveChip(replace(blank_image(chip=Chip.NTAG424), state=state), {16: nonce, 4: transaction_id}.get)
    assert [chip.transceive(h(command)) for command, _ in CAPTURE] == [h(response) for _, response in CAPTURE]
    assert [key.version for key in chip.image.state.keys] == [1] * 5


class Transport:
    """An activated chip, as sphragis expects it."""

    def __init__(self, image):
        self.chip = ActiveChip(image)
        self.transceive = self.chip.transceive
        self.transceive(SELECT_TYPE_4)


def test_wristband_that_sphragis_personalised_takes_our_taps_and_gives_it_the_record():
    band = Band(blank_image(b"serial 1", Chip.NTAG424))
    keys = [chip_key(KEYS, band.image.uid, number) for number in range(5)]
    transport = Transport(band.image)
    session = ev2.authenticate_ev2_first(transport, 0, bytes(16))
    for number in (1, 2, 3, 4):
        keyprov.change_key(session, number, keys[number], 1, auth_key_no=0, old_key=bytes(16))
    session.send_full(0x5F, b"\x02", h("0111FF"))
    keyprov.change_key(session, 0, keys[0], 1, auth_key_no=0)
    band.image = transport.chip.image
    assert band.image.is_keyed and [key.value for key in band.image.state.keys] == keys

    band.tap(Operation.TOP_UP, 2000)
    transport = Transport(band.image)
    session = ev2.authenticate_ev2_first(transport, 1, keys[1])
    stored = session.send_mac(0xAD, data_header(70, 93))
    assert stored == band.read()[1].sealed[13:]
    session.send_mac(0x8D, data_header(163, 93), stored)
    session.send_mac(0x8D, data_header(70, 93), bytes(93))
    band.image = transport.chip.image
    assert (band.balance(), band.read()[1].idle) == (2000, 0)


def test_sphragis_needs_the_right_key_for_a_wristband_that_we_personalised():
    band = Band(blank_image(b"serial 1", Chip.NTAG424))
    band.tap(Operation.TOP_UP, 2000, personalises=True)
    for number in range(5):
        with pytest.raises(ApduError, match="91AE"):
            ev2.authenticate_ev2_first(Transport(band.image), number, bytes(16))
        session = ev2.authenticate_ev2_first(Transport(band.image), number, chip_key(KEYS, band.image.uid, number))
        if number == 1:
            assert session.send_mac(0xAD, data_header(70, 186)) == band.image.memory[70:]
        else:
            with pytest.raises(ApduError, match="91AE"):
                session.send_mac(0xAD, data_header(70, 186))
