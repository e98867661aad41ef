"""Starts `tapmesh office` on a copy of a festival, and uses its pages as a browser does."""

import json
import re
import shutil
import ssl
import time
from dataclasses import dataclass
from http import HTTPStatus
from http.cookiejar import CookieJar
from pathlib import Path
from typing import Any, Final
from urllib.error import HTTPError
from urllib.request import HTTPCookieProcessor, HTTPSHandler, OpenerDirector, ProxyHandler, Request, build_opener

import trio

from mesh.bench.festival.layout import DeviceName, FestivalDirectory
from mesh.bench.festival.programs import (
    TIMEOUT_S,
    InvalidMeasurement,
    Program,
    Programs,
    run_command,
)
from mesh.demo.event import LOOPBACK
from mesh.office.registry_recovery import confirm_moved
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.storage.store import REPLICA_FILE

_PAGES: Final = (
    *("/", "/sales", "/sales?night=1", "/sales/csv"),
    *("/wristbands", "/wristbands?amount=70", "/wristbands?number={case}"),
    *("/sales/cashiers", "/sales/giveaways", "/sales/z-reports", "/sales/z-report?register={register}&z={z}"),
    *("/cases", "/cases/show?case={case}", "/lists", "/devices", "/settings"),
    *("/lists/person", "/lists/prices.csv", "/lists/staff.csv"),
    *("/devices?role=reader&search=1", "/devices/show?device={device}"),
    *("/closing", "/closing?night=1", "/payouts", "/traders", "/summary", "/summary/csv"),
)
THINK_S: Final = 0.3
_PROGRESS_PAGE: Final = 'id="working"'


def copy_synced_office(stores: FestivalDirectory, copy: FestivalDirectory) -> None:
    """Give a copy an office that has followed the festival."""
    shutil.copytree(stores.office, copy.office, dirs_exist_ok=True)
    confirm_moved(copy.office)
    shutil.copy(stores.device(DeviceName.GATEWAY) / REPLICA_FILE, copy.office / MANAGER_DIRECTORY)


@dataclass(slots=True)
class RunningOffice:
    program: Program
    origin: str
    browser: OpenerDirector
    ready_s: float = 0
    """From the launch until the sales were shown."""

    @classmethod
    async def start(cls, programs: Programs, peer: str) -> RunningOffice:
        network = ("--port=0", "--join-port=0", "--no-mdns", f"--interface={LOOPBACK}", f"--share={LOOPBACK}:0", peer)
        child = await programs.group.start(
            "office", "office", f"--venue={programs.directory.office}", *network, "--json"
        )
        program = Program(child, trio.current_time())
        origin, _, token = (await program.first("ready"))["address"].partition("/#")
        office = cls(program, origin, build_opener(ProxyHandler({}), HTTPCookieProcessor(CookieJar())))
        await office.fetch("/sign-in", f"token={token}".encode())
        with trio.fail_after(TIMEOUT_S):
            while _PROGRESS_PAGE in await office.fetch("/cases") + await office.fetch("/sales"):  # noqa: ASYNC110
                await trio.sleep(THINK_S)
        office.ready_s = program.usage().wall_s
        return office

    async def stop(self) -> None:
        self.program.child.process.terminate()
        await self.program.child.process.wait()

    async def submit(self, route: str, fields: str) -> str:
        """Submit a form, and return its result on a page that needs no snapshot of the event."""
        token = re.findall(r'"_token" value="(.*?)"', await self.fetch("/team"))[0]
        return await self.fetch(route, f"_page=/team&_token={token}&{fields}".encode())

    async def show(self, page: str) -> None:
        """Wait until a page shows its figures."""
        while _PROGRESS_PAGE in await self.fetch(page):  # noqa: ASYNC110
            await trio.sleep(THINK_S)

    async def pair(self, name: str, tls: ssl.SSLContext) -> RunningOffice:
        """Return the office as a help desk's browser sees it."""
        form = "_page=/team&_token=" + re.findall(r'"_token" value="(.*?)"', await self.fetch("/team"))[0]
        page = await self.fetch("/team/invite", f"{form}&name={name}&role=help_desk".encode())
        origin, secret = re.findall(r"(https://\S+)/\?pair#([\w-]+)", page)[0]
        browser = build_opener(ProxyHandler({}), HTTPSHandler(context=tls), HTTPCookieProcessor(CookieJar()))
        paired = RunningOffice(self.program, origin, browser)
        page = await paired.fetch("/sign-in", f"token={secret}".encode(), expected=HTTPStatus.FORBIDDEN)
        await self.fetch("/team/confirm", f"{form}&code={re.findall('[0-9]{3} [0-9]{3}', page)[0]}".encode())
        return paired

    async def keep_open(self, page: str, until_s: float, slowest_ms: dict[str, int]) -> None:
        while trio.current_time() < until_s:
            html = await self._time_page(page, slowest_ms)
            await trio.sleep(int(re.findall(r'data-refresh="(\d+)"', html)[0]))

    async def _time_page(self, page: str, slowest_ms: dict[str, int], **fields: str) -> str:
        began = time.perf_counter()
        if _PROGRESS_PAGE in (html := await self.fetch(page.format(**fields))):
            raise InvalidMeasurement(f"{page} showed its progress instead of its figures")
        slowest_ms[page] = max(slowest_ms.get(page, 0), round(1000 * (time.perf_counter() - began)))
        return html

    async def fetch(self, path: str, form: bytes | None = None, expected: int = HTTPStatus.OK) -> str:
        def fetch() -> str:
            request = Request(self.origin + path, form, {"origin": self.origin})  # Always loopback.
            try:
                with self.browser.open(request, timeout=TIMEOUT_S) as response:
                    page = str(response.read().decode())
                while form and _PROGRESS_PAGE in page:
                    with self.browser.open(response.url, timeout=TIMEOUT_S) as response:
                        page = response.read().decode()
            except HTTPError as error:
                message = re.sub(r"(?s).*<main[^>]*>|<[^>]*>", "", error.read().decode())
                if error.code == expected:
                    return message
                raise InvalidMeasurement(f"the office failed to serve {path}: {message}") from error
            except OSError as error:
                raise InvalidMeasurement(f"the office failed to serve {path}: {error}") from error
            return page

        return await trio.to_thread.run_sync(fetch)

    async def visit_pages(self, until_s: float) -> dict[str, Any]:
        """Request every page at least once. Return the slowest answer of each, and the usage since the launch."""
        device = re.findall(r"show\?device=([\w%]+)", await self.fetch("/devices?role=reader"))[0]
        case, slowest_ms = re.findall(r"case=(\w{4}-\w{4})", await self.fetch("/cases"))[0], dict[str, int]()
        register, z = re.findall(r"register=(\d+)&amp;z=(\d+)", await self.fetch("/sales/z-reports"))[0]
        while not slowest_ms or trio.current_time() < until_s:
            for page in _PAGES:
                await self._time_page(page, slowest_ms, case=case, device=device, register=register, z=z)
                await trio.sleep(THINK_S)
        usage = self.program.usage()
        return {"ready_s": self.ready_s, "cpu_s": usage.cpu_s, "peak_mb": usage.peak_mb, "slowest_ms": slowest_ms}

    async def require_total(self, reader: Path) -> None:
        """Wait until the page shows the sales that the reader's night report has."""
        _, result = await trio.to_thread.run_sync(run_command, "night", str(reader), "--json")
        total_minor = sum(night["sales_minor"] for night in json.loads(result.stdout)["nights"])
        with trio.move_on_after(TIMEOUT_S):
            while f'<data value="{total_minor}">' not in await self.fetch("/sales"):  # noqa: ASYNC110
                await trio.sleep(1)
            return
        raise InvalidMeasurement("the office's sales differ from those of the reader's night report")
