"""Text files and piped commands in the encodings that editors produce."""

import codecs
import ssl

import pytest

from mesh.core.encoding import LineDecoder
from mesh.core.kinds import Role
from mesh.office.planning.plan_file import EXAMPLE, read_plan
from mesh.payments.service.settings import SETTINGS_FILE, read_settings
from mesh.shell.identity.keys import load_identity, load_private_key
from mesh.shell.net.tls import server_context
from mesh.shell.system.files import read_secret_lines
from mesh.testing.command.packaged import read_packaged
from mesh.testing.scenario import load_scenario, parse_scenario
from mesh.web.access import load_or_create_token, new_token
from mesh.web.tls import self_signed_context
from reader.display.translation import load_translator
from tests.support.factory import Venue

SAVED = {
    "with a byte order mark": lambda text: text.encode("utf-8-sig"),
    "with Windows' ends of lines": lambda text: text.replace("\n", "\r\n").encode(),
    "as UTF-16": lambda text: codecs.BOM_UTF16_LE + text.encode("utf-16-le"),
    "as big-endian UTF-16": lambda text: codecs.BOM_UTF16_BE + text.replace("\n", "\r\n").encode("utf-16-be"),
}


@pytest.fixture(params=SAVED.values(), ids=SAVED.keys())
def saved(request):
    return request.param


def test_settings_plans_and_scenarios_are_read_as_editors_save_them(tmp_path, saved):
    (tmp_path / SETTINGS_FILE).write_bytes(saved('zone = "north"\n'))
    assert read_settings(tmp_path).text("zone") == "north"
    assert read_plan("plan.toml", saved(EXAMPLE)).draft == read_plan("plan.toml", EXAMPLE.encode()).draft
    scenario = read_packaged("two-zones")
    (tmp_path / "mine.toml").write_bytes(saved(scenario))
    assert load_scenario(tmp_path / "mine.toml") == parse_scenario(scenario)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("de.toml", '# German\n"Cash" = "Münzen"\n'),
        ("de.po", 'msgid ""\nmsgstr "Content-Type: text/plain; charset=UTF-16"\n\nmsgid "Cash"\nmsgstr "Münzen"\n'),
    ],
    ids=["toml", "po"],
)
def test_translations(tmp_path, saved, name, text):
    (tmp_path / name).write_bytes(saved(text))
    assert load_translator(name, tmp_path).catalogue["Cash"] == "Münzen"


def test_secrets_and_tokens(tmp_path, saved):
    path, token = tmp_path / "secret", new_token()
    path.touch(0o600)
    path.write_bytes(saved(f"{token}\n"))
    assert read_secret_lines(path, meaning="a secret") == [token]
    assert load_or_create_token(path, "a token") == token


def test_keys_and_certificates(tmp_path, saved):
    directory = tmp_path / "bar"
    device = Venue().device("bar", Role.READER)
    device.write_directory(directory)
    log_key = load_private_key(directory / "log.key").private_bytes_raw()
    self_signed_context(directory / "page.pem", "127.0.0.1", "bar")
    for path in (*directory.glob("*.pem"), *directory.glob("*.key")):
        path.write_bytes(saved(path.read_text()))
    page = (directory / "page.pem").read_bytes()
    identity = load_identity(directory)
    assert identity.certificate == device.certificate
    assert load_private_key(directory / "log.key").private_bytes_raw() == log_key
    assert isinstance(server_context(identity), ssl.SSLContext)  # Loading checks that the key fits the certificate.
    self_signed_context(directory / "page.pem", "127.0.0.1", "bar")
    assert (directory / "page.pem").read_bytes() == page


@pytest.mark.parametrize("chunk_bytes", [1, 3, 4096])
def test_piped_files_are_split_into_lines_wherever_reads_end(saved, chunk_bytes):
    # U+010A and U+0A05 contain the byte of a newline in UTF-16.
    commands = ["float 100", "", "order crêpe \u010a\u0a05\u0100", "x" * 200, "cash"]
    stream = b"".join([saved("\n".join([*commands, ""])), b"report\n", saved("void")])
    decoder = LineDecoder(64)
    lines = [line for at in range(0, len(stream), chunk_bytes) for line in decoder.feed(stream[at : at + chunk_bytes])]
    assert lines.pop(3) in {"x" * 64, "x" * 32}
    assert lines + decoder.finish() == [*commands[:3], "cash", "report", "void"]
