"""The HTTP server of the metrics port: `/healthz`, `/readyz` and `/metrics` (docs/administration/monitoring.md)."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import Final

import trio
from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.core import Metric as MetricFamily
from prometheus_client.utils import floatToGoString

from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.monitoring.samples import Histogram, MetricType, Sample
from mesh.values import replace
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import Request, Response
from mesh.web.server import serve_client

METRICS_CONNECTIONS_MAX: Final = 32
_ALLOWED_METHODS: Final = "GET, HEAD, OPTIONS"
"""HAProxy's health check uses OPTIONS by default, and needs the same status as for GET."""
_NO_STORE: Final = {"cache-control": "no-store"}
_FAMILY_TYPES: Final = {
    MetricType.COUNTER: CounterMetricFamily,
    MetricType.GAUGE: GaugeMetricFamily,
    MetricType.HISTOGRAM: HistogramMetricFamily,
}


async def serve_metrics(listeners: list[trio.abc.Listener[trio.SocketStream]], monitor: Monitor, info: Sample) -> None:
    """Serve until cancelled. `info` identifies the program."""
    process = ProcessCollector(registry=None)

    async def handle(request: Request) -> Response:
        match request.method, request.path:
            case "GET" | "OPTIONS", "/healthz":
                return _text(HTTPStatus.OK, "alive")
            case "GET" | "OPTIONS", "/readyz":
                await monitor.yield_to_tap()
                obstacle = monitor.obstacle()
                return _text(HTTPStatus.SERVICE_UNAVAILABLE, obstacle) if obstacle else _text(HTTPStatus.OK, "ready")
            case "GET" | "OPTIONS", "/metrics":
                families = [*_families([info, *await monitor.scrape()]), *process.collect()]
                body = generate_latest(_Snapshot(families))
                return Response(HTTPStatus.OK, CONTENT_TYPE_PLAIN_0_0_4, body, headers=_NO_STORE)
            case _, "/healthz" | "/readyz" | "/metrics":
                return replace(_text(HTTPStatus.METHOD_NOT_ALLOWED, f"use {_ALLOWED_METHODS}"), allow=_ALLOWED_METHODS)
            case _:
                return _text(HTTPStatus.NOT_FOUND, "this port serves /healthz, /readyz and /metrics")

    limit = ConnectionLimit(METRICS_CONNECTIONS_MAX)
    await trio.serve_listeners(
        partial(serve_client, handle=handle, refuse=_text, body_bytes_max=0, limit=limit), listeners
    )


def _text(status: int, text: str) -> Response:
    return Response(status, "text/plain; charset=utf-8", f"{text}\n".encode(), headers=_NO_STORE)


@dataclass(frozen=True, slots=True)
class _Snapshot:
    """A prometheus-client collector of metrics that are collected already."""

    families: Sequence[MetricFamily]

    def collect(self) -> Iterable[MetricFamily]:
        return self.families


def _families(samples: Iterable[Sample]) -> Iterable[MetricFamily]:
    families = {}
    for sample in samples:
        metric, value = sample.metric, sample.value
        if metric not in families:
            families[metric] = _FAMILY_TYPES[metric.type](metric.name, metric.description, labels=metric.labels)
        if isinstance(value, Histogram):
            buckets = zip(map(floatToGoString, (*value.bounds, math.inf)), value.cumulative_counts(), strict=True)
            families[metric].add_metric(sample.labels, list(buckets), value.sum)
        else:
            families[metric].add_metric(sample.labels, value)
    return families.values()
