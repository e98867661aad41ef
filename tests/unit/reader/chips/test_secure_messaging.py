"""The reader's commands against NXP's published vectors, byte for byte.

Sources: AN10922 (2.2.1), AN12196 (rev. 2.0) and AN12343 (rev. 1.1, the same secure messaging on DESFire Light).
"""

from copy import replace

import pytest

from reader.chips.ntag424_layout import FileSettings, Native
from reader.chips.ntag424_link import Ntag424Link
from reader.chips.profile import ChipRefused
from reader.chips.secure_messaging import IntegrityError, Session, diversify

h = bytes.fromhex
TABLE_14 = [
    ("9071000002000000", "A04C124213C186F22399D33AC2A3021591AF"),
    (
        "90AF00002035C3E05A752E0144BAC0DE51C1F22C56B34408A23D8AEA266CAB947EA8E0118D00",
        "3FA64DB5446D1F34CD6EA311167F5E4985B89690C04A05F17FA7AB2F081206639100",
    ),
]
TABLE_14_SESSION = Session(h("9D00C4DF"), h("1309C877509E5A215007FF0ED19CA564"), h("4C6626F5E72EA694202139295C7A7FC7"))
TABLE_25_SESSION = Session(h("7614281A"), h("4CF3CB41A22583A61E89B158D252FC53"), h("5529860B2FC5FB6154B7F28361D30BF9"))


def scripted(exchanges, session=None):
    """Return a link to a chip that insists on these commands, and the list of those still expected."""
    script = list(exchanges)

    def transceive(command):
        expected, response = script.pop(0)
        assert command == h(expected)
        return h(response)

    link = Ntag424Link(transceive, lambda count: h("13C5DB8A5930439FC3DEF9A4C675360F"))
    link._session = session
    return link, script


def test_an10922_key_diversification():
    key = diversify(h("00112233445566778899AABBCCDDEEFF"), h("04782E21801D803042F54E585020416275"))
    assert key == h("A8DD63A3B89D54B37CA802473FDA9175")


@pytest.mark.parametrize("length", [15, 32])
def test_diversification_refuses_lengths_for_which_cmac_differs_from_an10922(length):
    with pytest.raises(ValueError, match="16 to 31"):
        diversify(bytes(16), bytes(length))


def test_an12196_table_14_authentication():
    link, script = scripted(TABLE_14)
    link.authenticate(0, bytes(16))
    assert not script and link._session == TABLE_14_SESSION


@pytest.mark.parametrize("proof", ["00" * 32, "", TABLE_14[1][1][:-6]])
def test_chip_that_accepts_any_key_is_refused(proof):
    link, _ = scripted([TABLE_14[0], (TABLE_14[1][0], proof + "9100")])
    with pytest.raises(ChipRefused, match="a copy"):
        link.authenticate(0, bytes(16))


def test_an12196_table_18_change_file_settings():
    exchange = ("905F0000190261B6D97903566E84C3AE5274467E89EAD799B7C1A0EF7A0400", "57BFF87B1241E93D9100")
    link, script = scripted([exchange], replace(TABLE_14_SESSION, counter=1))
    link.change_file_settings(FileSettings.decode(h("4000E0C1F121200000430000430000")))
    assert not script


def test_an12196_tables_25_and_26_change_key():
    exchanges = [
        (
            "90C4000029022CF362B7BF4311FF3BE1DAA295E8C68DE09050560D19B9E16C2393AE9CD1FAC75D0CE20BCD1D06E600",
            "203BB55D1089D5879100",
        ),
        ("90C400002900C0EB4DEEFEDDF0B513A03A95A75491818580503190D4D05053FF75668A01D6FDA6610234BDED643200", "9100"),
    ]
    link, script = scripted(exchanges, replace(TABLE_25_SESSION, counter=2))
    link.change_key(2, bytes(16), h("F3847D627727ED3BC9C4CC050489B966"), 1)
    link.change_key(0, bytes(16), h("5004BF991F408672B1EF00F08F9E8647"), 1)
    assert not script


def test_an12343_tables_23_and_24_write_and_read_in_mac_mode():
    session = Session(h("E2D3AF69"), bytes(16), h("9366FA195EB566F5BD2BAD4020B83002"))
    write = Native.WRITE_DATA.apdu(session.sign_command(Native.WRITE_DATA, h("00000000190000" + "22" * 25)))
    assert write == h("908D00002800000000190000" + "22" * 25 + "68F2C28C575A162800")
    session = session.advanced()
    assert session.verify_response(h("0820F68898C2A7F1")) == b""
    read = Native.READ_DATA.apdu(session.sign_command(Native.READ_DATA, h("00000000300000")))
    assert read == h("90AD00000F000000003000000D9BE191D596083400")
    response = h("22" * 25 + "00" * 23 + "A49A44222D926666")
    assert session.advanced().verify_response(response) == response[:-8]
    with pytest.raises(IntegrityError):
        session.verify_response(response)
