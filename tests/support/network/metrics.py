"""Query the metrics port of a running program."""

import http.client
import time
from contextlib import closing

from prometheus_client.parser import text_string_to_metric_families

from tests.support.deadline import DEADLINE_S
from tests.support.processes.deployment import HOST
from tests.support.processes.programs import Program, eventually

METRICS = f"--metrics={HOST}:0"
_POLL_S = 0.1


def fetch(program: Program, path: str, method: str = "GET") -> tuple[int, str]:
    """Return the status and body of a request to the program's metrics port."""
    with closing(http.client.HTTPConnection(HOST, program.first("metrics")["port"], timeout=DEADLINE_S)) as connection:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()


class Scrape:
    """One response of `/metrics`."""

    def __init__(self, program: Program) -> None:
        status, self.text = fetch(program, "/metrics")
        assert status == 200
        self.samples = [sample for family in text_string_to_metric_families(self.text) for sample in family.samples]

    def value(self, name: str, **labels: str) -> float | None:
        """Return the value of the only sample with this name and these labels, or None if there is none."""
        found = [sample for sample in self.samples if sample.name == name and labels.items() <= sample.labels.items()]
        assert len(found) <= 1, found
        return found[0].value if found else None


def until_metric(program: Program, name: str, accept, **labels: str) -> Scrape:
    """Scrape until a metric equals `accept`, or satisfies it if it is a function. Return that scrape.

    A scrape is not a snapshot: the samples of other collectors may be older, so wait for those separately.
    """
    scrapes = []

    def is_accepted() -> bool:
        time.sleep(_POLL_S if scrapes else 0)  # Only to spare the processor.
        scrapes.append(Scrape(program))
        value = scrapes[-1].value(name, **labels)
        return value is not None and (accept(value) if callable(accept) else value == accept)

    try:
        eventually(is_accepted)
    except AssertionError as error:
        error.add_note(f"waiting for {name} {labels}; the last scrape was:\n{scrapes[-1].text}")
        raise
    return scrapes[-1]
