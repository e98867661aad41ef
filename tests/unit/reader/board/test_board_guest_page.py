"""`tapmesh board guest-page`. tests/system/test_rented_server.py runs it under systemd."""

import pytest

from mesh.core.kinds import Role
from reader.board.guest_page import STATE, UNIT
from tests.support.guest_page import GuestEvent, create_office
from tests.support.hardware.board import FakeBoard

SITE = "/etc/nginx/conf.d/tapmesh-guest-page.conf"


@pytest.fixture
def board(tmp_path):
    board = FakeBoard(tmp_path / "board")
    with GuestEvent(tmp_path, create_office(tmp_path / "event")) as event:
        board.page_settings = tmp_path / "guest-page.json"
        board.page_settings.touch(0o600)
        board.page_settings.write_bytes(event.settings.encode())
        event.venue.device("Ledger", Role.SETTLEMENT).write_directory(board.device)
    (tmp_path / "ledger/settlement.db").rename(board.device / "settlement.db")
    return board


def test_page_may_read_only_the_ledger_and_is_restarted_only_for_a_change(board):
    for _ in range(2):
        assert "READY: the guest page runs on http://127.0.0.1:7445/" in board.tapmesh(
            "guest-page", board.page_settings
        )
    assert {path.name for path in board.device.iterdir() if path.stat().st_mode & 0o077} == {"settlement.db"}
    assert (board.device.stat().st_mode & 0o777, board.starts[UNIT], UNIT in board.enabled) == (0o710, 1, True)
    assert "0710" in board.read("/etc/systemd/system/tapmesh-settlement@device.service.d/guest-page.conf")
    board.page_settings.write_text(board.page_settings.read_text().replace("help@", "office@"))
    board.tapmesh("guest-page", board.page_settings)
    assert board.starts[UNIT] == 2


def test_nothing_is_changed_without_the_certificate_the_right_settings_or_a_ledger(board, tmp_path):
    before, (_, foreign) = board.files(), create_office(tmp_path / "other")
    assert "certbot certonly" in board.tapmesh("guest-page", board.page_settings, "--domain=a.example.org", code=2)
    assert "takes a host name" in board.tapmesh("guest-page", board.page_settings, "--domain=a;b", code=2)
    board.page_settings.write_bytes(foreign.encode())
    assert "another venue" in board.tapmesh("guest-page", board.page_settings, code=2)
    assert board.files() == before and not board.enabled
    (board.device / "settlement.db").unlink()
    assert "has no ledger" in board.tapmesh("guest-page", board.page_settings, code=2)


def test_page_that_does_not_start_is_not_called_ready(board):
    board.broken.add(UNIT)
    assert "does not run" in (output := board.tapmesh("guest-page", board.page_settings, code=2))
    assert "READY" not in output


def test_retiring_stops_the_page_and_keeps_its_claims(board):
    board.programs.add("nginx")
    board.write("/etc/letsencrypt/live/a.example.org/fullchain.pem", "")
    assert "https://a.example.org/" in board.tapmesh("guest-page", board.page_settings, "--domain=A.example.org")
    assert "server_name a.example.org;" in board.read(SITE)
    board.write(f"{STATE}/claims.db", "claims")
    board.tapmesh("retire", "--with-ledger", "--force")
    assert UNIT not in board.enabled | board.running and not list(board.root.glob("etc/**/guest-page.*"))
    assert [path.read_text() for path in board.root.glob("var/lib/tapmesh/retired/*/guest-page/*")] == ["claims"]
