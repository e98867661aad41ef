import pytest

from reader.secret_input import safe_error, without_secrets


@pytest.mark.parametrize(
    ("before", "secret"),
    [
        ("", "7K2M0-XW4Q1"),
        ("", "7k2m0xw4q1"),
        ("topup ", "VMSJM-XWZHP"),
        ("order ", "3f9a77c201020304-VMSJMXWZHP"),
        ("sale ", "https://example.org/#3f9a77c201020304-7K2M0XW4Q1"),
        ("", "40718253"),
        ("reissue 3f9a-77c2 ", "40718253"),
        ("reisue 3f9a 77c2 overide ", "40718253"),
    ],
)
def test_secret_is_neither_quoted_nor_repeated_in_an_error(before, secret):
    assert without_secrets(before + secret) == f"{before}..."
    assert "does not belong there" in safe_error(f"{secret.lower()!r} is wrong", before + secret)
    assert safe_error("nobody is signed in", before + secret) == "nobody is signed in"


@pytest.mark.parametrize(
    "line",
    [
        "reissue 40718253",
        "reissue 3f9a77c201",
        "correct topup 10000000",
        "order 2 cappuccino, chardonnay, gin-tonic",
        "voucher 6500-0482-9301-6529-5926",
    ],
)
def test_ordinary_input_is_repeated(line):
    assert without_secrets(line) == safe_error(line, line) == line
