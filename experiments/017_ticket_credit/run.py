"""Measure the import of 80,000 ticket credits, and a till with and without them."""

import re
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.support.processes.deployment import HOST, Reader, create_office, enrol, peer_option
from tests.support.processes.programs import eventually
from tests.support.ticket_shop import CREDIT, code_of, export, order
from tools.results import write_result

RESULT: Final = Path(__file__).with_name("result.json")
CREDITS: Final = 80_000
ROUNDS: Final = 7
TAPS_PER_ROUND: Final = 4
OTHER_COLUMNS: Final = 42
"""They bring the file to the 56 columns and the size of pretix's."""


def write_export(path: Path) -> None:
    header, *rows = export(*(order(f"A1{number}", "50.00") for number in range(CREDITS))).splitlines()
    headings = b"".join(b',"Other %d"' % number for number in range(OTHER_COLUMNS))
    cells = b',"2031-07-01 12:00"' * 10 + b',""' * (OTHER_COLUMNS - 10)
    path.write_bytes(b"\r\n".join([header + headings, *(row + cells for row in rows)]))


def time_command(*words: str | Path) -> float:
    began_s = time.monotonic()
    subprocess.run([sys.executable, "-m", "mesh", *words], check=True, capture_output=True)
    return round(time.monotonic() - began_s, 1)


def resident_mb(till: Reader) -> float:
    status = Path(f"/proc/{till.program.process.pid}/status").read_text("ascii")
    return int(re.findall(r"VmRSS:\s+(\d+)", status)[0]) / 1000


def tap_ms(till: Reader, line: str, image: str) -> float:
    till.present(image, "--no-waiting")
    green = till.request(line, "green")
    till.remove_wristband()
    return float(green["ms"])


def measure_round(till: Reader, number: int, *, has_credit: bool, samples: dict[str, list[float]]) -> None:
    began_s = time.monotonic()
    till.start()
    samples.setdefault("restart_s", []).append(time.monotonic() - began_s)
    for guest in range(number * TAPS_PER_ROUND, (number + 1) * TAPS_PER_ROUND):
        lines = {"cash_top_up_ms": "topup 10", "sale_ms": "sale 1"}
        for name, line in (lines | {"ticket_ms": f"ticket {code_of(f'A1{guest}')}"} if has_credit else lines).items():
            samples.setdefault(name, []).append(tap_ms(till, line, f"band-{guest}"))
    samples.setdefault("resident_mb", []).append(resident_mb(till))
    till.program.quit()


def main() -> None:
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as stack:
        tills, offices = {}, {}
        for name in ("without", "with"):
            (directory := Path(scratch, name)).mkdir()
            offices[name] = create_office(directory / "event")
            tills[name] = Reader(enrol(offices[name], "Gate", "reader", "till"), stack)
        write_export(file := Path(scratch, "positions.csv"))
        till = tills["with"]
        network = "--venue", offices["with"], "--no-mdns", "--interface", HOST, peer_option(till.start())
        before_mb = resident_mb(till)
        imports = [time_command("tickets", "import", file, "--product", CREDIT, *network) for _ in range(2)]
        eventually(lambda: till.request(f"ticket {code_of('A10')}", "amber", "refused")["event"] == "amber")
        result = {
            "credits": CREDITS,
            "file_mb": round(file.stat().st_size / 1e6),
            "import_s": imports[0],
            "unchanged_import_s": imports[1],
            "show_s": time_command("tickets", "show", "--venue", offices["with"]),
            "growth_on_arrival_mb": round(resident_mb(till) - before_mb, 1),
        }
        till.program.quit()
        samples: dict[str, dict[str, list[float]]] = {name: {} for name in tills}
        for number in range(ROUNDS):
            for name, till in tills.items():
                measure_round(till, number, has_credit=name == "with", samples=samples[name])
    summary = {
        name: {key: [round(pick(values), 2) for pick in (min, median, max)] for key, values in measured.items()}
        for name, measured in samples.items()
    }
    write_result(RESULT, result | {"min_median_max": summary})


if __name__ == "__main__":
    main()
