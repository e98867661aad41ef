"""Sample company files and venue settings for the fiscal journal."""

from gateway.fiscal.company import EXAMPLE
from tests.support.rules import make_config

FIELDS = make_config("Champs", event=b"2031", card_id_key=b"k" * 16)
RELEASED = """
[company]
legal_name = "Riverside Festival SAS"
trade_name = "Riverside"
siren = "123456782"
fiscal_year_ends = "12-31"
proof = "LNE"
[[location]]
name = "Main site"
siret = "12345678200010"
registers = ["Bar A"]
[settings]
replay_hash = "whole_content"
"""
CERTIFIED = EXAMPLE.replace('"SELF_ATTESTATION"', '"LNE"').replace("# prop", "prop").replace("# cert", "cert")
