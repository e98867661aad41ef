"""Measures an empty phone's visit to a reader that has just started, with the courier page's HTTP requests."""

import json
import time
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from typing import Any

import trio

from mesh.bench.festival.layout import DeviceName, FestivalDirectory
from mesh.bench.festival.programs import TIMEOUT_S, InvalidMeasurement, open_programs
from mesh.bench.festival.stores import append_tail
from mesh.bench.festival.table import Figures
from mesh.demo.event import ANY_PORT, LOOPBACK
from mesh.payments.entries.courier_pickup import PHONE_ID_BYTES


async def measure_phone(directory: FestivalDirectory) -> Figures:
    append_tail(directory.tail, directory.device(DeviceName.BAR))
    async with open_programs(directory) as programs:
        reader = await programs.reader(DeviceName.BAR, "--phones", ANY_PORT)
        before = reader.usage()
        with closing(HTTPConnection(LOOPBACK, (await reader.first("phones"))["port"], TIMEOUT_S)) as connection:
            visit = _Visit(connection)
            offers = await trio.to_thread.run_sync(visit.request_offers)
            answer_wall_s, answered = visit.elapsed_s(), reader.usage()
            while offers or visit.has_more:
                await trio.to_thread.run_sync(visit.download, offers)
                offers = await trio.to_thread.run_sync(visit.request_offers)
        after = reader.usage()
    return {
        "answer_cpu_s": round(answered.cpu_s - before.cpu_s, 2),
        "answer_wall_s": answer_wall_s,
        "urgent_wall_s": visit.urgent_wall_s,
        "urgent_mb": round(visit.urgent_bytes / 1e6, 2),
        "offered_mb": round(visit.size_bytes / 1e6, 2),
        "chunks": len(visit.sizes),
        "visit_cpu_s": round(after.cpu_s - before.cpu_s, 2),
        "visit_wall_s": visit.elapsed_s(),
        "peak_mb": after.peak_mb,
    }


class _Visit:
    """A phone that takes whatever it is offered. *Urgent* data is marked so, or has unsettled money."""

    def __init__(self, connection: HTTPConnection) -> None:
        self._connection, self._started_at = connection, time.monotonic()
        self.sizes: dict[str, int] = {}
        """The offered size of each chunk that the phone has, by name."""
        self.has_more = False
        self.size_bytes = self.urgent_bytes = 0
        self.urgent_wall_s: float | None = None

    def elapsed_s(self) -> float:
        return round(time.monotonic() - self._started_at, 2)

    def request_offers(self) -> list[dict[str, Any]]:
        inventory = {"phone": bytes(PHONE_ID_BYTES).hex(), "names": [*self.sizes], "sizes": [*self.sizes.values()]}
        plan = json.loads(self._request("POST", "/carry", json.dumps(inventory)))
        self._delete(plan["drop"])
        offers: list[dict[str, Any]] = plan["take"]
        self.has_more = plan["more"]
        if not self.sizes.keys().isdisjoint(offer["name"] for offer in offers):
            raise InvalidMeasurement("the reader offers a chunk that the phone already has")
        return offers

    def download(self, offers: list[dict[str, Any]]) -> None:
        for offer in offers:
            size = len(self._request("GET", f"/parcel/{offer['name']}"))
            self.sizes[offer["name"]] = offer["bytes"]
            self._delete(offer["replaces"])
            self.size_bytes += size
            if offer["urgent"] or offer["open"]:
                self.urgent_bytes += size
                self.urgent_wall_s = self.elapsed_s()

    def _delete(self, names: list[str]) -> None:
        for name in names:
            self.sizes.pop(name, None)

    def _request(self, method: str, path: str, body: str | None = None) -> bytes:
        self._connection.request(method, path, body)
        response = self._connection.getresponse()
        content = response.read()
        if response.status != HTTPStatus.OK:
            raise InvalidMeasurement(f"{method} {path} failed with status {response.status}: {content[:200]!r}")
        return content
