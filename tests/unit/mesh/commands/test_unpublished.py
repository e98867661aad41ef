"""Every office command that changes something publishes it, or says that it has not."""

import json
import shlex
import shutil
from contextlib import closing
from pathlib import Path

import click
import pytest
import trio
from click.testing import CliRunner

from gateway.office.commands.publish import sync_with_devices
from mesh.cli import main
from mesh.commands import options
from mesh.office.venue import edit_document
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.system.lock import share_directory
from tests.support.night.closing import tapmesh
from tests.support.wording import Effect

OFFLINE = "--no-mdns --interface 127.0.0.1"
REMEDY = "tapmesh venue publish --venue event"
UNTRACKED = {
    "office": "publishes by itself",
    "exposure": "only reads",
    "traders list": "only reads",
    **{f"cases {name}": "only reads" for name in ("list", "show", "history", "find", "export")},
}
CHANGES = [
    "venue edit --per-tap-cap 60",
    "venue limits --ceiling 120",
    "venue limits --next-period",
    "venue enrol Second --role reader --device second",
    "venue enrol Remote --role reader --request remote/request.cbor --out remote.answer",
    "venue retire Bar",
    "venue revoke Bar",
    "venue rotate-bundle-key",
    f"catalogue publish prices.csv {OFFLINE}",
    f"staff publish staff.csv {OFFLINE}",
    f"night write-off Bar {OFFLINE}",
    f"traders assign Marie Bar --commission 10 {OFFLINE}",
]


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    home = tmp_path_factory.mktemp("office")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(home / "state"))
        patch.chdir(home)
        tapmesh("venue", "init", "event", "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50")
        assert "each gets the change when it joins" in office("venue limits --taps 20")
        assert "Nothing to publish" in office("venue enrol Bar --role reader --device bar")
        tapmesh("device", "request", "--dir", "remote", "--name", "Remote")
    (home / "prices.csv").write_text("product;price\nBeer;5\n")
    (home / "staff.csv").write_text("name;pin\nAnna;4711\n")
    return home


@pytest.fixture
def event(template, tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.chdir(shutil.copytree(template, tmp_path / "office"))
    office("venue moved")
    return Path("event")


def office(line):
    return tapmesh(*shlex.split(line), "--venue", "event")


def entries(event):
    with closing(BatchStore(event / "manager/own.db", Durability.PROCESS, read_only=True)) as store:
        return store.size()[0]


def commands(group, words=()):
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        yield " ".join((*words, name)), command
        if isinstance(command, click.Group):
            yield from commands(command, (*words, name))


def test_every_command_with_an_event_directory_is_tracked():
    callbacks = {
        name: parameter.callback
        for name, command in commands(main)
        for parameter in command.params
        if "--venue" in parameter.opts
    }
    tracking = {options.track_venue, options.venue_option(click.Command("any")).params[0].callback}
    assert {name for name, callback in callbacks.items() if callback not in tracking} == set(UNTRACKED)


@pytest.mark.parametrize(
    "line", [line if "limits" in line else pytest.param(line, marks=pytest.mark.full) for line in CHANGES]
)
def test_unpublished_change_is_reported_once_with_its_remedy(event, line):
    before = entries(event)
    output = office(line)
    assert entries(event) > before
    assert output.count(REMEDY) == 1 and "Published to" not in output


@pytest.mark.full
def test_commands_that_change_nothing_for_devices_ask_for_no_publishing(event):
    for line in ("venue show", "venue limits", "venue edit", "venue codes", "venue vouchers 1 5 --out v.csv"):
        assert REMEDY not in office(line)
    assert REMEDY not in office("catalogue publish prices.csv --dry-run")


def test_running_office_is_said_to_publish(event):
    with share_directory(event / "manager"):
        output = office("venue limits --ceiling 120")
    assert f"{Effect.NOT_PUBLISHED}. 'tapmesh office' is running" in output and REMEDY not in output


@pytest.mark.parametrize("then", ["returns", "fails", "reaches nobody"])
def test_new_command_is_reported_without_any_code_and_keeps_its_json(event, then):
    @click.command()
    @options.venue_option
    @click.option("--json", "as_json", is_flag=True)
    def new(venue, as_json):
        trio.run(edit_document, venue, ConfigEdit(per_tap_cap_minor=100))
        click.echo("{}")
        if then == "fails":
            raise click.ClickException("interrupted")
        if then == "reaches nobody":
            sync_with_devices(venue, (), "127.0.0.1", mdns=False, quiet=True)

    result = CliRunner().invoke(new, ["--venue", "event", "--json"])
    assert result.exit_code == (then == "fails"), result.output
    assert json.loads(result.stdout) == {}
    assert f"{Effect.NOT_PUBLISHED}. Run: {REMEDY}" in result.stderr
