"""Proxy selection from the environment. Nothing here connects."""

import pytest

from gateway.upstreams.proxy import BadProxy, is_local, select_proxy
from tests.support.network.proxy import environment
from tests.support.redaction import PASSWORDS, assert_hidden

__all__ = ["environment"]  # Fixtures.


@pytest.mark.parametrize(
    ("variables", "url"),
    [
        ({}, None),
        ({"HTTP_PROXY": "http://a:1"}, None),
        ({"HTTPS_PROXY": " a:3128\r\n"}, "http://a:3128"),
        ({"HTTPS_PROXY": "HTTPS://A/"}, "https://a:443"),
        ({"HTTPS_PROXY": "a:1", "https_proxy": "[::1]:2"}, "http://[::1]:2"),
        ({"HTTPS_PROXY": "a:1", "https_proxy": "", "ALL_PROXY": "socks5://b:2"}, "http://a:1"),
        ({"all_proxy": "ana:secret@b:2"}, "http://b:2"),
    ],
)
def test_precedence_and_spellings(environment, variables, url):
    environment(**variables)
    proxy = select_proxy("shop.example", 443)
    assert (proxy and proxy.url) == url


@pytest.mark.parametrize(
    ("no_proxy", "direct", "proxied"),
    [
        ("", "", "127.0.0.1 localhost 10.1.2.3 office 192.0.2.1 a.example"),
        ("*", "shop.example 192.0.2.1", ""),
        ("a.example, .B.example *.c.example,", "a.example x.a.example b.example. x.c.example", "xa.example example.a"),
        ("a.example:443,b.example:7443", "a.example", "b.example"),
        ("192.0.2.0/25,[2001:db8::1]:443,2001:db8::2,2.200", "192.0.2.9 2001:db8::1 2001:db8::2", "192.0.2.200"),
    ],
)
def test_excluded_hosts_are_reached_directly(environment, no_proxy, direct, proxied):
    environment(HTTPS_PROXY="proxy:3128", NO_PROXY=no_proxy)
    assert [host for host in f"{direct} {proxied}".split() if select_proxy(host, 443)] == proxied.split()


def test_local_hosts():
    local = "127.0.0.1 localhost ::1 10.1.2.3 192.168.84.1 fe80::1%eth0 office Gate.local.".split()
    assert [host for host in [*local, "192.0.2.1", "2001:db8::1", "local.example"] if is_local(host)] == local


@pytest.mark.parametrize(
    "value", ["socks5://proxy:1080", "http://", "proxy:port", "http://proxy/wpad.pac", "http://[a"]
)
def test_bad_value_is_named_unless_it_is_not_needed(environment, value):
    environment(HTTPS_PROXY=value)
    with pytest.raises(BadProxy, match=r"HTTPS_PROXY=.* is not"):
        select_proxy("shop.example", 443)
    assert select_proxy("10.0.0.1", 7443) is None


@pytest.mark.parametrize(
    "form", ["http://ana:{}@proxy:3128", "ana:{}@proxy:3128", "socks5://ana:{}@proxy", "ana:{}@:x"]
)
def test_password_is_never_shown(environment, form):
    for password in PASSWORDS:
        environment(HTTPS_PROXY=form.format(password))
        try:
            proxy = select_proxy("shop.example", 443)
            assert_hidden(f"{proxy} {proxy!r}")
        except BadProxy as error:
            assert_hidden(str(error))
