"""PostgreSQL addresses: lists of hosts, storage keys and connection parameters."""

import pytest

from gateway.upstreams.addresses import parse_upstreams
from gateway.upstreams.postgres import parse_postgres_address
from gateway.upstreams.postgres_connection import connection_parameters
from gateway.upstreams.settlement import BadUpstream
from mesh.errors import LocalError
from mesh.redaction import redact_address


def parameters(text, **defaults):
    return connection_parameters(parse_postgres_address(text), defaults)


@pytest.mark.parametrize(
    ("rest", "hosts", "ports"),
    [
        ("a:5432,b:5433/shop", "a,b", "5432,5433"),
        ("a,b:5433/shop", "a,b", ",5433"),
        ("[::1]:5432,[2001:db8::2]:5433/shop", "::1,2001:db8::2", "5432,5433"),
        ("%2Frun%2Fa:1,[::1]/shop", "/run/a,::1", "1,"),
        ("/shop?host=a,b&port=1,2", "a,b", "1,2"),
    ],
)
def test_several_hosts_are_shown_and_the_writable_one_is_used(rest, hosts, ports):
    (address,) = parse_upstreams([f"sales+postgresql://taps:hunter2@{rest}"])
    assert str(address) == f"sales+postgresql://taps@{rest.partition('?')[0]}"
    assert redact_address(address.conninfo) == f"postgresql://taps:***@{rest}"
    assert redact_address(f"postgresql://{rest}") == f"postgresql://{rest}"
    found = connection_parameters(address, {})
    assert (found["host"], found["port"], found["password"]) == (hosts, ports, "hunter2")
    assert (found["target_session_attrs"], found["connect_timeout"]) == ("read-write", "5")


def test_address_overrides_the_defaults():
    found = parameters("postgresql://a,b/shop?connect_timeout=60&target_session_attrs=any", connect_timeout="2")
    assert (found["connect_timeout"], found["target_session_attrs"]) == ("60", "any")
    assert "target_session_attrs" not in parameters("postgresql://a/shop")


@pytest.mark.parametrize("hosts", ["a:1,b:x", "a:1,b:65536", "a,[::1", "::1", "a:1:2,b"])
def test_invalid_host_is_rejected(hosts):
    with pytest.raises(BadUpstream, match="host or port is invalid"):
        parse_upstreams([f"postgresql://taps@{hosts}/shop"])


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("postgres://taps:p#?w@DB.example:5433/shop\n", "postgresql://taps@DB.example:5433/shop"),
        ("postgresql://[::1]", "postgresql://[::1]"),
        ("postgresql://a,b/shop?", "postgresql://a,b/shop"),
        ("postgresql:///shop?host=a,b&port=1,2", "postgresql:///shop#e3d2957b5ca4b6b9"),
        ("postgresql://db/shop?sslmode=require&password=a#b", "postgresql://db/shop#b77a3de18fd4b99d"),
    ],
)
def test_key_equals_that_of_released_versions_with_or_without_a_password_file(text, key):
    with_file = text.strip().replace("?host", "?password_file=/a&host") if "?host" in text else text
    assert {parse_postgres_address(one).key for one in (text, with_file)} == {key}


def test_password_file_is_read_for_each_connection(tmp_path, monkeypatch):
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    text, path = "postgresql://db/shop?password_file=$CREDENTIALS_DIRECTORY/my%20password", tmp_path / "my password"
    assert (parse_postgres_address(text).key, redact_address(text)) == ("postgresql://db/shop", text)
    with pytest.raises(LocalError, match="my password"):
        parameters(text)
    path.touch(0o640)
    for password in ("p:a ss#é", "rotated"):
        path.write_text(f"\ufeff{password}\r\n", encoding="utf-8")
        assert parameters(text)["password"] == password
    for content in ("", "two\nlines"):
        path.write_text(content, encoding="utf-8")
        with pytest.raises(LocalError, match="must contain one line"):
            parameters(text)
