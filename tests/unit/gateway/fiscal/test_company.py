"""Validation of company.toml."""

import re

import pytest

from gateway.fiscal.company import EXAMPLE, BadCompany, read_company
from tests.support.fiscal.company import CERTIFIED, RELEASED

STARTS = 'fiscal_year_starts = "01-01"'


def read(before="", after="", text=EXAMPLE):
    assert before in text
    return read_company(text.replace(before, after, 1).encode())


def problems(before="", after="", text=EXAMPLE):
    with pytest.raises(BadCompany) as error:
        read(before, after, text)
    return str(error.value).splitlines()


def test_example_is_valid_and_overrides_no_setting():
    company = read()
    assert (company.siren, company.locations[0].siret) == ("123456782", "12345678200010")
    assert (company.locations[0].registers, company.settings) == (("Bar A",), {})


def test_numbers_need_no_quotes():
    assert read(text=re.sub(r'"([0-9]+)"', r"\1", EXAMPLE.replace("123 456 782", "123456782"))) == read()


@pytest.mark.parametrize(("proof", "code"), [("LNE", "12345-1"), ("INFOCERT", "B123")])
def test_certified_company_has_properties_and_a_code(proof, code):
    credentials = read('"12345"', f'"{code}"', CERTIFIED.replace('"LNE"', f'"{proof}"')).credentials
    properties = {"legal_form": "SAS", "naf_ape_code": "5630Z", "social_capital": "10000"}
    assert credentials == {"type": proof, "properties": properties, "certificate_code": code}


@pytest.mark.parametrize(
    ("ends", "starts"),
    [("12-31", "01-01"), ("06-30", "07-01"), ("07-13", "07-14"), ("02-28", "03-01"), ("02-29", "03-01")],
)
def test_last_day_of_the_fiscal_year_is_converted(ends, starts):
    assert read(STARTS, f'fiscal_year_ends = "{ends}"').fiscal_year_starts == starts


def test_released_file_is_told_every_field_to_add():
    found = problems(text=RELEASED)
    assert [line.partition(" is missing. Add: ")[0] for line in found] == [
        "[company]: address",
        "[company]: properties",
        "[[location]] 1: address",
    ]
    address, properties, _ = (line.partition("Add: ")[2] for line in found)
    text = RELEASED.replace("[[location]]", f"{address}\n{properties}\n[[location]]\n{address}")
    assert read(text=text).fiscal_year_starts == "01-01"


@pytest.mark.parametrize(
    ("before", "after", "message"),
    [
        ('"123 456 782"', '"12345678"', "expected 9 digits"),
        ('"123 456 782"', '"123456789"', "not a valid SIREN"),
        ("00010", "00011", "not a valid SIRET"),
        ("123 456 782 00010", "356 000 000 00048", "must begin with the company's siren"),
        ('"Main site"', f'"{"x" * 33}"', "name must have 1 to 32 characters"),
        ('"Riverside"', "[7]", "trade_name must be one line of text"),
        ('"Riverside"', '"a\\nb"', "trade_name must be one line of text"),
        pytest.param('"Riverside"', "0x" + "f" * 5000, "trade_name must be one line of text", id="huge integer"),
        ('"Riverside"', '" "', "trade_name is missing"),
        ('["Bar A"]', '["Bar A", "Bar A "]', "must be unique"),
        ('["Bar A"]', '"Bar A"', "must be a list"),
        ('["Bar A"]', '[""]', "1 to 64 characters"),
        ('"69002"', "1000", 'five digits in quotes, like "01000"'),
        ('"69002"', "01000", "01000 need quotes"),
        ('number = "12", ', "", "address: number is missing"),
        ('"Lyon"', '"Lyon", country = "France"', "country must be an ISO 3166-1"),
        ("address = {", 'address = "Lyon" # {', "address must be a table"),
        ('"01-01"', '"02-29"', "not a month and day of every year"),
        ('"01-01"', '"31-12"', "not a month and day"),
        (STARTS, 'fiscal_year_ends = "04-31"', "not a month and day"),
        (STARTS, f'{STARTS}\nfiscal_year_ends = "12-31"', "remove one"),
        ("Europe/Paris", "Europe", "not a time zone"),
        ("time_zone", "timezone", "did you mean 'time_zone'"),
        ('"SELF_ATTESTATION"', '"NF525"', "proof must be LNE, INFOCERT or"),
        ("# certificate_code", "certificate_code", "only for the proofs"),
        ("[settings]", "[setings]", "did you mean 'settings'"),
        ("[[location]]", "[location]", "begins with [[location]]"),
        ("# replay_hash", "replay_hsah", "did you mean 'replay_hash'"),
        ("[settings]", '[settings]\nreplay_hash = "md5"', "choose from whole_content"),
        ("[settings]", "[settings]\nlate_after_s = -1", "must not be negative"),
        ("[settings]", '[settings]\nexemption = "EXEMPT"', "exemption must be NOT_SUBJECT"),
        ("[settings]", f'[settings]\nevent_ends = "{"X" * 33}"', "1 to 32 characters"),
    ],
)
def test_each_mistake_is_one_problem(before, after, message):
    (problem,) = problems(before, after)
    assert message in problem


@pytest.mark.parametrize(
    ("before", "after", "message"),
    [
        ('"12345"', '"B123"', "an LNE certificate code"),
        ('"LNE"', '"INFOCERT"', "an Infocert certificate code"),
        ('"SAS",', f'"{"x" * 65}",', "0 to 64 characters"),
    ],
)
def test_credentials_are_validated(before, after, message):
    (problem,) = problems(before, after, CERTIFIED)
    assert message in problem
