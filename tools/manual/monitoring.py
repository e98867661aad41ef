"""The reference of metrics, from their definitions, and of alerts, from the Prometheus rules."""

import re
from collections.abc import Iterator
from importlib import import_module
from typing import Any, Final

import yaml

from mesh.shell.monitoring.samples import Metric
from tools.environment import TREE
from tools.manual.markdown import code, escape, page, table

METRIC_MODULES: Final = {
    "All programs": ("mesh.shell.monitoring.monitor", "mesh.shell.monitoring.port"),
    "Devices": ("mesh.payments.service.metrics",),
    "Readers and stalls": ("reader.program.metrics",),
    "Devices with an upstream": ("gateway.forwarding.metrics",),
    "Settlement service": (
        "gateway.settlement.api.metrics",
        "gateway.settlement.api.backend_metrics",
        "gateway.settlement.postgres.metrics",
    ),
    "Fiscal agent": ("gateway.fiscal.metrics",),
    "Dashboard": ("mesh.dashboard.metrics",),
}
_RULES: Final = TREE / "deploy" / "prometheus" / "alerts.yml"
_METRICS: Final = """\
Programs serve these, and the usual `process_*` metrics, once you
[open their port](../administration/monitoring.md#metrics).
"""
_ALERTS: Final = """\
These are the rules of `deploy/prometheus/alerts.yml`. [Monitor devices](../administration/monitoring.md#alerts) says
how to install them."""


def _defined_in(modules: tuple[str, ...]) -> Iterator[Metric]:
    for module in modules:
        yield from (value for value in vars(import_module(module)).values() if isinstance(value, Metric))


def render_metrics() -> str:
    parts = [_METRICS]
    for heading, modules in METRIC_MODULES.items():
        rows = [
            (code(one.name), one.type.name.lower(), ", ".join(map(code, one.labels)), escape(one.description))
            for one in _defined_in(modules)
        ]
        parts += [f"## {heading}", table(("Metric", "Type", "Labels", "Meaning"), rows)]
    return page("Metrics", *parts)


def _describe_alert(rule: dict[str, Any]) -> tuple[str, ...]:
    summary = re.sub(r"{{ \$(?:labels\.)?(\w+) }}", r"*\1*", rule["annotations"]["summary"])
    delay = f", after {rule['for']}" if "for" in rule else ""
    description = escape(rule["annotations"]["description"])
    return f"## {rule['alert']}", f"{summary} ({rule['labels']['severity']}{delay}).", description


def render_alerts() -> str:
    rules = [rule for group in yaml.safe_load(_RULES.read_bytes())["groups"] for rule in group["rules"]]
    return page("Alerts", _ALERTS, *(part for rule in rules if "alert" in rule for part in _describe_alert(rule)))
