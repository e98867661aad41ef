"""Run the same work on `mesh.node` and on hypercore, alternately, and print the README's table."""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from statistics import median
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from mesh.node import Authority
from tools.results import TREE, write_result

HERE: Final = Path(__file__).resolve().parent
PACKAGES: Final = ("hypercore@11.39.5", "--before=2026-11-01")
"""The date pins hypercore's dependencies. Later versions of its native modules crash Node.js 20."""
ENTRIES, ROUNDS, OPENS_PER_ROUND = 100_000, 3, 3
TIMEOUT_S: Final = 600
WORKERS: Final = {
    "trio": [sys.executable, HERE / "mesh_worker.py", "trio"],
    "asyncio": [sys.executable, HERE / "mesh_worker.py", "asyncio"],
    "hypercore": ["node", HERE / "hypercore_worker.js"],
}
PAIR: Final = ("trio", "hypercore")
ROWS: Final = (
    ("append {append:,}, one at a time", "trio append", "hypercore append"),
    ("append {append_tasks:,} from 100 tasks", "trio append_tasks", "hypercore append_tasks"),
    ("… under asyncio", "asyncio append_tasks", "hypercore append_tasks"),
    ("append {append_many:,} in batches of 100", "trio append_many", "hypercore append_many"),
    ("… against our own signatures alone, not hypercore", "trio append_many", "trio sign"),
    ("receive {receive:,}", "trio receive", "hypercore receive"),
    ("… and verify every signature", "trio receive_verified", "hypercore receive"),
    ("read {read:,}", "trio read", "hypercore read"),
    ("… under asyncio", "asyncio read", "hypercore read"),
    ("… against 256 concurrent `get` calls", "trio read", "hypercore read_ahead"),
    ("import", "trio import", "hypercore import"),
    ("import and first open", "trio open", "hypercore open"),
)


class Comparison:
    """Starts the workers and collects their samples, which are keyed by worker and measurement."""

    def __init__(self, scratch: Path, entries: int) -> None:
        self.entries = {"open": 0, "append": entries // 50, "append_tasks": entries // 10}
        self.entries |= dict.fromkeys(("append_many", "sign", "serve", "receive", "read", "read_ahead"), entries)
        self.cpu_s: dict[str, list[float]] = defaultdict(list)
        self.wall_s: dict[str, list[float]] = defaultdict(list)
        self._scratch, self._authority = scratch, Authority.create(scratch / "authority", "Comparison")
        self._environment = os.environ | {"NODE_PATH": str(scratch / "node_modules"), "PYTHONPATH": str(TREE)}
        self._environment.pop("PYTHONDONTWRITEBYTECODE", None)

    def run_round(self) -> None:
        for worker in PAIR * OPENS_PER_ROUND:
            self._measure(worker, "open", self._new_store(worker))
        for worker in PAIR:
            self._measure(worker, "append", self._new_store(worker))
        for worker in WORKERS:
            self._measure(worker, "append_tasks", self._new_store(worker))
        sources, replicas = ({worker: self._new_store(worker) for worker in PAIR} for _ in range(2))
        for worker in PAIR:
            self._measure(worker, "append_many", sources[worker])
        self._measure("trio", "sign", self._new_store("trio"))
        for worker in PAIR:
            with self._serve(worker, sources[worker]) as address:
                self._measure(worker, "receive", replicas[worker], address)
        for worker in PAIR:
            self._measure(worker, "read", replicas[worker])
        self._measure("asyncio", "read", replicas["trio"])
        self._measure("hypercore", "read_ahead", replicas["hypercore"])

    def warm_up(self) -> None:
        """Fill the bytecode cache and the page cache."""
        for worker in WORKERS:
            self._output(self._command(worker, "open", self._new_store(worker)))

    def count_syncs(self, worker: str) -> dict[str, int]:
        """Count the calls of fsync and fdatasync in each operation, including those of opening and closing."""
        trace = self._scratch / "trace"
        strace = ["strace", "--follow-forks", "--seccomp-bpf", "--trace=fsync,fdatasync", f"--output={trace}"]
        stores = {name: self._new_store(worker) for name in ("open", "append", "append_tasks", "append_many")}

        def count(operation: str, store: Path, address: Sequence[str] = ()) -> int:
            self._output([*strace, *self._command(worker, operation, store), *address])
            return len(re.findall(r"sync\(", trace.read_text()))

        counts = {operation: count(operation, store) for operation, store in stores.items()}
        with self._serve(worker, stores["append_many"]) as address:
            return counts | {"receive": count("receive", self._new_store(worker), address)}

    def _new_store(self, worker: str) -> Path:
        store = Path(tempfile.mkdtemp(dir=self._scratch)) / "store"
        if worker != "hypercore":
            self._authority.enrol(store, store.parent.name)
        return store

    def _command(self, worker: str, operation: str, store: Path) -> list[str | Path]:
        return [*WORKERS[worker], operation, store, str(self.entries[operation])]

    def _output(self, command: Sequence[str | Path]) -> str:
        return subprocess.check_output(command, env=self._environment, text=True, timeout=TIMEOUT_S)

    def _measure(self, worker: str, operation: str, store: Path, address: Sequence[str] = ()) -> None:
        for line in self._output([*self._command(worker, operation, store), *address]).splitlines():
            name, cpu_s, wall_s = line.split()
            self.cpu_s[f"{worker} {name}"].append(round(float(cpu_s), 4))
            self.wall_s[f"{worker} {name}"].append(round(float(wall_s), 4))

    @contextmanager
    def _serve(self, worker: str, store: Path) -> Iterator[list[str]]:
        """Yield a sender's address. The sender exits when its input is closed."""
        command, pipe = self._command(worker, "serve", store), subprocess.PIPE
        with subprocess.Popen(command, env=self._environment, text=True, stdin=pipe, stdout=pipe) as sender:
            if not (address := sender.stdout.readline().split()):
                sys.exit(f"the {worker} sender did not start")
            yield address


def print_table(comparison: Comparison) -> None:
    print("| Work | `mesh.node`, CPU s | hypercore, CPU s | CPU ratio | Elapsed ratio |\n|---|---|---|---|---|")
    for label, *keys in ROWS:
        our_cpu, their_cpu = (median(comparison.cpu_s[key]) for key in keys)
        our_wall, their_wall = (median(comparison.wall_s[key]) for key in keys)
        figures = (our_cpu, their_cpu, our_cpu / their_cpu, our_wall / their_wall)
        print(f"| {label.format_map(comparison.entries)} |", *(f"{figure:.2f} |" for figure in figures))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Only a run with the defaults writes result.json.")
    parser.add_argument("--entries", type=int, default=ENTRIES, help="the length of the longest log")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    parser.add_argument("--syncs", action="store_true", help="count disk syncs with strace instead")
    options = parser.parse_args()
    if options.entries < 100 or options.rounds < 1:
        parser.error("at least 100 entries and one round are needed")
    with tempfile.TemporaryDirectory() as scratch:
        install = ["npm", "install", "--prefix", scratch, "--ignore-scripts", "--no-audit", "--no-fund", *PACKAGES]
        subprocess.run(install, stdout=sys.stderr, check=True)
        comparison = Comparison(Path(scratch), options.entries)
        if options.syncs:
            for worker in PAIR:
                print(worker, comparison.count_syncs(worker))
            return
        comparison.warm_up()
        for _ in range(options.rounds):
            comparison.run_round()
    if (options.entries, options.rounds) == (ENTRIES, ROUNDS):
        versions = {"packages": PACKAGES, "node": subprocess.check_output(["node", "--version"], text=True).strip()}
        samples = {"entries": comparison.entries, "cpu_s": comparison.cpu_s, "wall_s": comparison.wall_s}
        with redirect_stdout(None):
            write_result(HERE / "result.json", versions | samples)
    print_table(comparison)


if __name__ == "__main__":
    main()
