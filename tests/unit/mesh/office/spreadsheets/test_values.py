"""Amounts and time ranges as people write them."""

import pytest

from mesh.office.spreadsheets.values import parse_amount, parse_time_range
from mesh.payments.formats.currency import BadAmount, Currency, currency_of

EUR = Currency("EUR", 2)


@pytest.mark.parametrize(
    ("minor", "texts"),
    [
        (650, "6.5|6,50|6,50 €|€6.50|EUR 6.50|6.50 eur|6€50|6 50|6.50000|6.50E+00|６.５"),
        (600, "6|6.-|6,-|6.–|6,--|6,- €"),
        (125000, "1250|1 250|1'250.00|1’250|1.250,00|1,250.00 €"),
        (50, ",5|0.500"),
        (0, "0|free|Gratis"),
    ],
)
def test_amounts(minor, texts):
    assert {text: parse_amount(text, EUR) for text in texts.split("|")} == dict.fromkeys(texts.split("|"), minor)


@pytest.mark.parametrize(
    ("cause", "texts"),
    [
        ("is ambiguous", "1.000|1,000|6.500 €"),
        ("is not an amount of EUR", "$6.50|6,5,0|1.00.0|6 5|about 6|NaN|50%|6-7|-"),
        ("round it to 2 decimals", "6.5041|0.005"),
        ("is negative", "-2|−2,00|-€2"),
        ("above the maximum", "99 999 999 999"),
    ],
)
def test_refused_amounts(cause, texts):
    for text in texts.split("|"):
        with pytest.raises(BadAmount, match=cause):
            parse_amount(text, EUR)


def test_amounts_follow_the_currency():
    assert parse_amount("1.250", currency_of("KWD")) == 1250
    assert parse_amount("1 200.00", currency_of("JPY")) == 1200
    assert parse_amount("Fr. 6.-", currency_of("CHF")) == 600


@pytest.mark.parametrize(
    ("span", "headings"),
    [
        ((1020, 1140), "17-19|17h-19h|17h00 à 19h00|5pm-7pm|5-7 PM|17-19 Uhr|17:00 to 19:00|17:00‑19:00|17.00 – 19.00"),
        ((1020, 1140), "17:00:00-19:00:00|Happy hour 17:00-19:00|Price (17-19)|von 17 bis 19 Uhr"),
        ((660, 780), "11-1pm|11am-1"),
        ((1350, 0), "10:30pm-midnight"),
        ((1380, 60), "23:00-01:00|11pm-1am"),
        (None, "Friday 17-19|Age 6-12|2031-05-06|happy hour|17"),
    ],
)
def test_time_ranges(span, headings):
    assert {parse_time_range(heading) for heading in headings.split("|")} == {span}


@pytest.mark.parametrize("heading", ["25-26", "17:60-19:00", "17-17", "13pm-2am"])
def test_impossible_time_range(heading):
    with pytest.raises(ValueError, match=r"\d"):
        parse_time_range(heading)
