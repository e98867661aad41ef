"""Two sites that share only the ledger, and the promises that the check holds them to."""

import random
from contextlib import asynccontextmanager
from functools import partial

import trio

from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.payments.device.connection import Connection
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from tests.simulators.shell.transport import MemoryNetwork
from tests.simulators.uplink.internet import Ledger, Router
from tests.simulators.uplink.machine import Machine
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import make_config

PORT = 7442
MARKER_KIND = 4712
"""An entry kind that no view reads."""
SALE_BYTES = 200
ROLES = (Role.GATEWAY, Role.READER, Role.READER, Role.TILL, Role.COURIER, Role.MANAGER)
POLL_S = 0.5
_FLAGS = LogFlag.READS_ACK_BATCHES


class Violation(Exception):
    """The product broke a promise."""


def address(port):
    return f"https://ledger.test:{port}"


class SimVenue:
    """`main` has three devices and `camp` one, with random roles. Some have no route to the internet."""

    def __init__(self, seed, directory, nursery, tell):
        self.rng, self.tell, self._nursery = random.Random(f"{seed}/uplinks"), tell, nursery
        self._authority, self._logs = Venue(f"uplinks {seed}"), 0
        self.ledger = Ledger(self._authority.device("ledger", Role.SETTLEMENT))
        self.ledger.ports.add(PORT)
        self.is_metered = seed % 7 == 3
        self.lan = MemoryNetwork(seed)
        self.main, self.camp = (self._make_site(name, size, directory) for name, size in (("main", 3), ("camp", 1)))
        self.machines = [*self.main, *self.camp]
        self.split(self.main, self.camp)
        manager = self._authority.device("remote office", Role.MANAGER)
        self._office = LogWriter(manager, Lane.CONTROL, flags=_FLAGS)
        fields = make_config(per_tap_cap_minor=9000, ledger=address(PORT))
        self._changes = [make_initial_change(self._office.log_id, fields)]
        self._office.append(Kind.VENUE_CHANGE, self._changes[0])
        for device in (*self.machines, self.ledger):
            self._office.append(Kind.DEVICE, device.certificate.der)
        self._bar = self._authority.device("bar without a network", Role.READER)
        self._till = self._authority.device("till without a network", Role.TILL)

    def _make_site(self, site, size, directory):
        router, machines = Router(self.rng.uniform(0.01, 0.1)), []
        while len(machines) < size:
            role = self.rng.choice(ROLES)
            enrolled = self._authority.device(f"{site} {role.value} {len(machines) + 1}", role)
            # A site can lose one of these first two devices, and still have a path.
            is_needed = len(machines) < 2
            if role is Role.MANAGER and (self.is_metered or len(machines) != 1):
                continue
            machines.append(machine := Machine(enrolled, directory, router, self.lan, self.tell))
            machine.is_online = is_needed or self.rng.random() < 0.5
            machine.options = {"metered": self.is_metered}
            if self.rng.random() < 0.25:
                machine.options["upstreams"] = (address(PORT),)
            elif not is_needed and self.rng.random() < 0.2:
                machine.options["uplink"] = False
        return machines

    # -- Actions ---------------------------------------------------------------------------------------------------

    async def open(self):
        self._nursery.start_soon(self.ledger.service.verify_signatures)
        await self.ledger.store(self._office)
        for machine in self.rng.sample(self.machines, len(self.machines)):
            self.tell(f"{machine.name} starts: online {machine.is_online}, {machine.options}")
            await self._nursery.start(machine.run, self._office)
            await trio.sleep(self.rng.uniform(0, 1))

    async def start(self, machine):
        await self._nursery.start(machine.run, None)

    def split(self, *groups):
        self.lan.partition([machine.name for machine in group] for group in groups)

    async def publish_address(self, port):
        edit = ConfigEdit(ledger=address(port) if port else "")
        self._changes.append(make_change(self._changes, self._office.log_id, edit))
        self._office.append(Kind.VENUE_CHANGE, self._changes[-1])
        await self.ledger.store(self._office)

    def make_log(self, entries, lane=Lane.MONEY, entry_bytes=SALE_BYTES):
        self._logs += 1
        log = LogWriter(self._bar, lane, number=self._logs, flags=_FLAGS)
        for _ in range(entries):
            log.append(MARKER_KIND, random.Random(log.head_id).randbytes(entry_bytes))  # Zeros would load no link.
        return log

    # -- Promises --------------------------------------------------------------------------------------------------

    async def expect(self, promise, seconds, is_kept):
        began = trio.current_time()
        while not is_kept():
            if trio.current_time() - began >= seconds:
                carriers = ", ".join(machine.name for machine in self.machines if machine.is_carrying)
                raise Violation(f"not within {seconds} s: {promise} (carriers: {carriers or 'none'})")
            await trio.sleep(POLL_S)
        self.tell(f"after {trio.current_time() - began:.1f} s: {promise}")

    async def expect_settled(self, groups, seconds):
        """Sell in each group of running devices. They must all get the acknowledgement."""
        sales = [(group, self.make_log(1)) for group in groups]
        for group, log in sales:
            self.rng.choice(group).receive(log)
        await self.expect("a sale settles", seconds, lambda: all(is_settled(group, log) for group, log in sales))
        return [log for _, log in sales]

    async def expect_revocation(self, machines, seconds):
        stolen = self._authority.device("stolen", Role.READER)
        self._office.append(Kind.REVOCATION, self._authority.revocation(stolen))
        await self.ledger.store(self._office)
        revoked = [machine.device.trust.revocations for machine in machines]
        serial = stolen.certificate.serial
        await self.expect("a revocation arrives", seconds, lambda: all(serial in known for known in revoked))

    async def expect_online_check(self, machine, seconds):
        self._logs += 1
        wristband, top_ups = (
            Wristband(self._authority, self._logs),
            LogWriter(self._till, number=self._logs, flags=_FLAGS),
        )
        wristband.issue(top_ups, 5000)
        await self.ledger.store(top_ups)
        check = CheckRequest(wristband.card, record_hash(wristband.sealed), next(iter(Limit)))
        await machine.device.append(Lane.CONTROL, Kind.CHECK_REQUEST, check.encode())
        has_response = partial(machine.device.views.checks.has_response, check.card, check.record_hash)
        await self.expect("an online check is answered", seconds, has_response)

    def can_upload(self, machine):
        return machine.is_online and machine.options.get("uplink", True)

    def can_download_sales(self, machine):
        return self.can_upload(machine) and not self.is_metered and machine.certificate.roles != {Role.COURIER}

    def candidates(self, group):
        """Leave out an office beside a courier that carries. It fetches its own sales, and the courier cannot tell."""
        has_courier = any(machine.is_carrying and machine.certificate.roles == {Role.COURIER} for machine in group)
        return [machine for machine in group if not (has_courier and machine.is_office)]

    async def expect_one_carrier(self, groups, seconds):
        def has_one(group):
            return sum(machine.is_carrying for machine in self.candidates(group)) == 1

        await self.expect("each site has one carrier", seconds, lambda: all(map(has_one, groups)))

    async def expect_convergence(self, seconds):
        """Every device gets every site's sales, unless it is metered or its site's only path is a courier."""
        sites = [site for site in (self.main, self.camp) if any(map(self.can_download_sales, site))]
        machines = [machine for site in sites for machine in site]
        for log in await self.expect_settled([self.main, self.camp], seconds):
            await self.expect("a sale reaches all sites", 10, lambda log=log: has_arrived(machines, log))

    async def expect_connection(self, machines, connection, seconds):
        def is_shown():
            return all(machine.device.site.connection is connection for machine in machines)

        await self.expect(f"the connection is {connection.value}", seconds, is_shown)

    @asynccontextmanager
    async def without_alarm(self, machines):
        """Require that none of the machines reports the ledger as lost while the block runs."""

        async def watch():
            while True:
                for machine in machines:
                    if machine.device is not None and machine.device.site.connection is Connection.NO_LEDGER:
                        raise Violation(f"{machine.name} says that it has no ledger")
                await trio.sleep(POLL_S)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch)
            yield
            nursery.cancel_scope.cancel()

    async def watch_claims(self):
        while True:
            for machine in self.machines:
                if machine.is_carrying and not self.can_upload(machine):
                    raise Violation(f"{machine.name} claims to reach a ledger that it cannot or may not upload to")
            await trio.sleep(POLL_S)


def is_settled(machines, log):
    return all(machine.device.views.receipts.covers(log.log_id, log.head_seq) for machine in machines)


def has_arrived(machines, log):
    head = Position(log.head_seq, log.head_id)
    return all(machine.device.node.frontier.holds(log.log_id, head, False) for machine in machines)
