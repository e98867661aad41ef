"""Check that tapmesh works with the libraries of this interpreter's environment. Needs no development tools."""

import tempfile
from http.cookiejar import CookieJar
from importlib import import_module
from importlib.metadata import distribution
from pathlib import Path
from typing import Final
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

import click
import trio

from mesh.cli import main as tapmesh
from mesh.demo.acts import DEVICES
from mesh.demo.event import LOOPBACK, OFFICE, create_event, directory_of
from mesh.demo.processes import WAIT_S_MAX, open_processes, run
from tools.environment import TREE

PACKAGES: Final = ("mesh", "reader", "gateway")


def import_everything() -> None:
    for package in PACKAGES:
        for path in sorted((TREE / package).rglob("*.py")):
            if path.stem != "__main__":
                name = ".".join(path.relative_to(TREE).with_suffix("").parts)
                import_module(name.removesuffix(".__init__"))
    for entry_point in distribution("tapmesh").entry_points:
        entry_point.load()


def render_help(command: click.Command, parent: click.Context | None = None) -> None:
    """Render the help of a command, and of all commands below it."""
    context = click.Context(command, parent, command.name)
    command.get_help(context)
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            subcommand = command.get_command(context, name)
            assert subcommand is not None
            render_help(subcommand, context)


async def open_office(site: Path) -> None:
    await create_event(site, DEVICES)
    network = ("--interface", LOOPBACK, "--no-mdns", "--port=0", "--join-port=0")
    async with open_processes() as group:
        office = await group.start(OFFICE, "office", "--venue", directory_of(site, OFFICE), *network, "--json")
        ready = await office.expect("ready", to="start")
        await trio.to_thread.run_sync(sign_in, ready.fields["address"])


def sign_in(address: str) -> None:
    """Load the office's first page. Raises `HTTPError` if that fails."""
    origin, _, token = address.partition("/#")
    browser = build_opener(ProxyHandler({}), HTTPCookieProcessor(CookieJar()))
    request = Request(f"{origin}/sign-in", urlencode({"token": token}).encode(), {"Origin": origin})
    browser.open(request, timeout=WAIT_S_MAX).close()


def main() -> None:
    print("Importing every module and entry point", flush=True)
    import_everything()
    print("Rendering the help of every command", flush=True)
    render_help(tapmesh)
    with tempfile.TemporaryDirectory() as scratch:
        print("Opening the office", flush=True)
        trio.run(open_office, Path(scratch))
        print("Running the demo", flush=True)
        trio.run(run, "demo", "--out", scratch)


if __name__ == "__main__":
    main()
