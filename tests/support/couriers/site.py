"""A real office, devices that serve the phone page, and a phone that speaks the protocol of docs/spec/bundle.md."""

import json
import os
import shutil
from contextlib import asynccontextmanager
from dataclasses import dataclass
from types import SimpleNamespace

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.courier.load import LOAD_BYTES_MAX
from mesh.office.revoke import revoke, rotate_bundle_key
from mesh.office.venue import accept_response, build_bootstrap, create_venue, enrol
from mesh.payments.courier.server import PhoneServer
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import Order, SaleBody, Tender, open_amount_line
from mesh.payments.running.device import Device, open_device
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import import_bootstrap
from tests.support.network.http_clients import ask
from tests.support.rules import make_config

CASH_SALE = SaleBody(
    1, bytes(16), Order(b"", 0, 0, 0, (open_amount_line(500),)), (Tender(PaymentMethod.CASH, 500, b""),)
).encode()


class Office:
    """An event's directory. Its devices' directories are beside it, by name."""

    def __init__(self, directory):
        self.directory = directory

    async def create(self, *devices):
        await create_venue(self.directory, "office", make_config("Fair", zones=("main",)))
        for name in devices:
            await self.enrol(name)
        return self

    def path(self, name):
        return self.directory.parent / name

    def copy(self):
        return Office(shutil.copytree(self.directory, self.path("copy")))

    async def enrol(self, name, role=Role.READER):
        _, answer = await enrol(self.directory, make_device(self.path(name), name), frozenset({role}))
        accept_response(self.path(name), answer)

    async def revoke(self, name):
        return (await revoke(self.directory, name, None)).device.serial

    async def rotate(self, times=1):
        for _ in range(times):
            await rotate_bundle_key(self.directory)

    async def update(self, name):
        """Load this office's bootstrap bundle into a stopped device."""
        import_bootstrap(load_identity(self.path(name)), await build_bootstrap(self.directory))

    @asynccontextmanager
    async def running(self, name, zone=None, *, confirms=False, is_metered=False):
        """Run a device, by default in a zone of its own."""
        async with open_device(self.path(name), zone=zone or name) as device, trio.open_nursery() as nursery:
            program = SimpleNamespace(device=device, emit=lambda *_, **__: None)
            phones = PhoneServer(program, confirms=confirms, is_metered=is_metered)
            (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
            await nursery.start(trio.serve_listeners, phones.handle_connection, [listener])
            yield Place(listener.socket.getsockname()[1], device)
            nursery.cancel_scope.cancel()


@dataclass
class Place:
    port: int
    device: Device | None = None

    async def request(self, method, path, body=b""):
        headers = {"host": "127.0.0.1", "content-length": str(len(body)), "connection": "close"}
        return await ask(self.port, method, path, headers, body)

    async def here(self):
        return json.loads((await self.request("GET", "/here"))[1])

    async def sell(self):
        """Record a cash sale and return its log and seq."""
        log_id = await self.device.open_lane(Lane.MONEY)
        await self.device.append(Lane.MONEY, Kind.SALE, CASH_SALE)
        return log_id, self.device.node.frontier.logs[log_id].height

    def has(self, sale):
        log = self.device.node.frontier.logs.get(sale[0])
        return log is not None and (log.height or 0) >= sale[1]


class Phone:
    """Behaves like the page: it knows nothing of keys, and carries each device's summary. Its budget may be smaller."""

    def __init__(self, reorder=lambda names: None, budget=LOAD_BYTES_MAX):
        self.parcels, self.offers, self.refused, self.downloaded = {}, {}, {}, []
        self.budget, self.summaries = budget, {}
        self._reorder = reorder

    async def visit(self, *places):
        """Visit each place. `downloaded` then lists the offers that the phone took at the last one."""
        for place in places:
            state, self.downloaded, plan = None, [], {}
            while state != (state := (await place.here())["state"]) or plan["more"]:
                plan = await self.exchange(place)

    async def exchange(self, place):
        """Run one round, and return its plan."""
        here = await place.here()
        self.summaries.pop(here["place"], None)
        plan = json.loads((await place.request("POST", "/carry", self._inventory()))[1])
        await self._transfer(place, plan)
        for summary in self.summaries.values():
            if summary.id in plan["want_summaries"]:
                await place.request("POST", f"/summary/{summary.id}", summary.text)
        _, text = await place.request("GET", "/summary")
        self.summaries[here["place"]] = SimpleNamespace(id=os.urandom(16).hex(), zone=here["zone"], text=text)
        return plan

    def _inventory(self):
        met = list(reversed(self.summaries.items()))
        inventory = {
            "phone": "00" * 8,
            "names": list(self.parcels),
            "sizes": [self.offers.get(name, {}).get("bytes") for name in self.parcels],
            "summaries": [{"id": summary.id, "zone": summary.zone} for _, summary in met],
            "visits": [{"zone": summary.zone, "bar": name, "age_ms": 0, "outcome": "synced"} for name, summary in met],
            "budget": self.budget,
        }
        return json.dumps(inventory).encode()

    async def _transfer(self, place, plan):
        self.refused = {}
        self._reorder(plan["want"])
        for name in plan["want"]:
            status, _ = await place.request("POST", f"/parcel/{name}", self.parcels[name])
            if status != 204:
                self.refused[name] = status
        redundant = list(plan["drop"])
        for offer in plan["take"]:
            status, parcel = await place.request("GET", f"/parcel/{offer['name']}")
            if status == 200:
                self.parcels[offer["name"]], self.offers[offer["name"]] = parcel, offer
                self.downloaded.append(offer)
                redundant += offer["replaces"]
        for name in redundant:
            self.parcels.pop(name, None)

    def names_of(self, log_id):
        return [name for name in self.parcels if name.startswith(log_id.hex())]
