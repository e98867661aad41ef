"""`tapmesh board phone-uplink`. tests/system/test_phone_uplink.py runs the site that it installs."""

from subprocess import CompletedProcess

import pytest

from tests.support.hardware.board import FakeBoard

SITE = "/etc/nginx/conf.d/tapmesh-guest-page.conf"


@pytest.fixture
def board(tmp_path):
    board = FakeBoard(tmp_path / "board")
    board.programs.add("nginx")
    board.write("/etc/letsencrypt/live/a.example.org/fullchain.pem", "")
    return board


@pytest.mark.parametrize("has_guest_page", [False, True])
def test_site_is_installed_or_updated(board, has_guest_page):
    if has_guest_page:
        board.write(SITE, "server { server_name a.example.org; }")
    assert "https://a.example.org/phones/" in board.tapmesh("phone-uplink", "--domain=A.example.org")
    assert "server_name a.example.org;" in board.read(SITE)
    assert "location /phones/" in board.read(SITE)
    assert "nginx.service" in board.running


def test_missing_certificate_is_explained(board):
    assert "certbot certonly" in board.tapmesh("phone-uplink", "--domain=b.example.org", code=2)
    assert not board.path(SITE).exists()


def test_guest_page_keeps_its_name(board):
    board.write(SITE, site := "server { server_name b.example.org; }")
    assert "already serves b.example.org" in board.tapmesh("phone-uplink", "--domain=a.example.org", code=2)
    assert board.read(SITE) == site


def test_guest_page_keeps_its_site_if_nginx_refuses_the_new_one(board, monkeypatch):
    board.write(SITE, site := "server { server_name a.example.org; }")
    monkeypatch.setattr(board, "run", lambda *command: CompletedProcess(command, 1, "", "no HTTP/2 module"))
    assert "no HTTP/2 module" in board.tapmesh("phone-uplink", "--domain=a.example.org", code=2)
    assert board.read(SITE) == site
