"""A venue that sells without pause and forwards through HAProxy to an active and a standby settlement service."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import trio

from mesh.payments.service.status_socket import connect_status
from tests.support.deadline import DEADLINE_S
from tests.support.network.load_balancer import BACKENDS, GATEWAY_WITH_NAMES
from tests.support.processes.commands import CATALOGUE, TAPMESH
from tests.support.processes.deployment import (
    LOCAL_OPTIONS,
    Reader,
    create_office,
    enrol,
    ledger_report,
    peer_option,
    publish_list,
)
from tests.support.processes.programs import Program
from tests.support.settlement.cluster import HOST, poll
from tests.support.settlement.uploader import PRICE_MINOR, Uploader


class BusyVenue(ExitStack):
    """A bar with its gateway, an `Uploader`, and two services. Leaving the `with` block stops them all."""

    def __init__(self, name, directory, balancer):
        super().__init__()
        self.name, self.directory, self.balancer = name, directory / name, balancer
        self.wristband_sales = self.cash_minor = 0
        self.services = {}
        """By the address of their machine."""
        self._stopping = threading.Event()
        self._register = threading.Lock()
        self._loads = []

    def open(self, ledger):
        self.directory.mkdir()
        self.office = create_office(self.directory / "office", name=self.name)
        publish_list(self.office, CATALOGUE, "product,price,vat\nWater,2.00,20\n")
        self.original = enrol(self.office, "Settlement", "settlement")
        for machine in self.balancer.machines:
            self._install_service(machine, ledger)
            self.start_service(machine).until("standby" if len(self.services) > 1 else "ready")
        self.active, self.standby = self.balancer.machines
        self.gateway = self.start_gateway(enrol(self.office, "Gate", "gateway"), self.balancer.url(self.name))
        self.bar = Reader(enrol(self.office, "Bar", "reader", "till"), self)
        self.bar.start(peer_option(self.gateway))
        self.bar.request("float 100")
        assert self.bar.tap("topup 100")["event"] == "green"
        self.uploader = Uploader(enrol(self.office, "Uploader", "reader", "till"))

    def _install_service(self, machine, ledger):
        port, metrics_port = BACKENDS[self.name]
        settings = shutil.copytree(self.original, self.directory / machine) / "device.toml"
        with settings.open("a", encoding="utf-8") as file:
            file.write(f'ledger = "{ledger}"\nlisten = "{machine}:{port}"\nmetrics = "{machine}:{metrics_port}"\n')
        settings.chmod(0o600)

    def start_service(self, machine):
        program = Program(TAPMESH, "settlement", "run", "--dir", self.directory / machine, "--json")
        self.services[machine] = self.enter_context(program)
        return program

    def start_gateway(self, directory, upstream, *options):
        options = (*LOCAL_OPTIONS, f"--upstream={upstream}", f"--metrics={HOST}:0", *options)
        return self.enter_context(Program(GATEWAY_WITH_NAMES, "run", "--dir", directory, *options))

    def start_selling(self):
        threads = self.enter_context(ThreadPoolExecutor())
        self.callback(self._stopping.set)
        url = self.balancer.url(self.name)
        self._loads = [
            threads.submit(self._sell_for_cash),
            threads.submit(trio.run, self.uploader.run, url, self._stopping),
        ]

    def stop_selling(self):
        self._stopping.set()
        for load in self._loads:
            load.result()

    def _sell_for_cash(self):
        while not self._stopping.wait(0.25):
            with self._register:
                self.bar.request("order water")
                self.cash_minor += self.bar.request("cash")["amount_minor"]

    def sell_to_wristband(self):
        with self._register:
            outcome = self.bar.tap(f"sale {PRICE_MINOR / 100:.2f}")
        assert outcome["event"] == "green", outcome
        self.wristband_sales += 1

    def wait_for(self, condition):
        """Poll a condition, and fail at once if a load has failed."""
        poll(lambda: any(load.done() and load.result() for load in self._loads) or condition())

    def ledger(self):
        return ledger_report(self.directory / self.standby)

    def is_stored(self, log, url=None):
        """Ask the service whether it has a `bar_log` up to its head."""
        heads = trio.run(self.uploader.heads, url or self.balancer.url(self.name))
        return heads.get(log["log"], -1) >= log["head_seq"]

    def bar_log(self):
        """Return the status of the bar's money log, with `head_seq` and the acknowledged `receipt_seq`."""
        with connect_status(self.bar.directory, DEADLINE_S) as client:
            (log,) = (log for log in client.request()["own"]["logs"] if log["lane"] == "MONEY")
        return log

    def acknowledged(self):
        """Return the last acknowledged seq of each log of sales, by log id."""
        bar = self.bar_log()
        return {bar["log"]: bar["receipt_seq"], self.uploader.log.log_id.hex(): self.uploader.acknowledged_seq}
