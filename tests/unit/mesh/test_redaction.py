"""No output contains a password or token, however the address is mistyped."""

import json

import pytest
from click.testing import CliRunner

from gateway.backends.postgres import PostgresBackend
from gateway.upstreams.addresses import parse_upstreams
from gateway.upstreams.postgres import PostgresAddress
from gateway.upstreams.settlement import BadUpstream
from mesh.cli import main
from mesh.errors import LocalError
from mesh.redaction import redact, redact_address
from tests.support.backends.postgres import tell
from tests.support.redaction import PASSWORDS, assert_hidden

FORMS = [
    "postgresql://taps:{}@127.0.0.1:1/shop",
    "postgresql://taps:{}@127.0.0.1:port/shop",
    "postgresql://taps:{}@[::1/shop",
    "postgresql+psycopg://taps:{}@127.0.0.1/shop",
    "postgresql:/taps:{}@127.0.0.1/shop",
    "postgresql://taps@127.0.0.1/shop?password={}",
    "postgresql://127.0.0.1?sslmode=require&password={}",
    "postgresql://taps@127.0.0.1/shop&password={}",
    "host=127.0.0.1 password={}",
    "taps:{}@127.0.0.1",
    "json+http://shop.example/taps?code={}",
    "json+https://taps:{}@shop.example/taps",
    "json+https://taps:{}@shop.example:8443/taps#secret_file=secret",
    "https://shop.example/taps?token={}",
]


@pytest.mark.parametrize("form", FORMS)
def test_address_is_shown_or_rejected_without_its_password(form):
    for address in map(form.format, PASSWORDS):
        assert_hidden(redact_address(address))
        try:
            assert_hidden(str(*parse_upstreams([address])))
        except BadUpstream as error:
            assert_hidden(str(error))


@pytest.mark.parametrize("password", ["Made7%Zq9", "Made7%ffZq9", "Made7&Zq9", "Made7&Zq9=1", "Made7 Zq9"])
async def test_libpq_errors_do_not_quote_the_password(tmp_path, password):
    for form in ("postgresql://taps:{}@/shop?host={}", "postgresql:///shop?password={}&host={}"):
        answer = await tell(PostgresBackend(PostgresAddress(form.format(password, tmp_path))))
        assert "/shop" in answer.message
        assert_hidden(answer.message.replace(str(tmp_path), ""))


def test_settings_and_usage_errors_hide_the_password(tmp_path):
    address = "postgresql://taps:Made7 Zq9@127.0.0.1/shop"
    (tmp_path / "device.toml").write_text(f"upstream = {json.dumps([address])}\n", encoding="utf-8")
    for more in ([], ["--json"], [address]):
        output = CliRunner().invoke(main, ["device", "settings", "--dir", str(tmp_path), *more]).output
        assert "postgresql://taps:***@127.0.0.1/shop" in output


def test_any_error_hides_a_quoted_password():
    assert str(LocalError("'https://me:Made7@shop.example' is wrong")) == "'https://me:***@shop.example' is wrong"


@pytest.mark.parametrize(
    "address",
    [
        "https://192.0.2.20:7443",
        "json+http://[::1]:80/taps",
        "postgresql://taps@db:5433/shop?passfile=/p&sslmode=require",
    ],
)
def test_address_without_a_secret_is_unchanged(address):
    assert redact_address(address) == redact(address) == address
