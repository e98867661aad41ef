"""Passwords with awkward characters, and a check that output does not reveal them."""

PASSWORDS = [f"{start}{mark}Zq9" for start in ("Made7", "4711") for mark in ["", "%ff", "%40", *"#%@/?:[] &='\"\\é"]]


def assert_hidden(text):
    assert not any(part in text.lower() for part in ("made7", "4711", "zq9")), text
