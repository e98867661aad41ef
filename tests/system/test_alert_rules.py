"""The files in deploy/prometheus, checked by `promtool` and against the metrics that the programs define."""

import re
import subprocess
from importlib import import_module

import pytest
import yaml

from mesh.shell.monitoring.samples import Metric, MetricType
from tests.support.paths import TREE
from tools.manual.monitoring import render_alerts, render_metrics

DEPLOY = TREE / "deploy" / "prometheus"
RULES = [rule for group in yaml.safe_load((DEPLOY / "alerts.yml").read_bytes())["groups"] for rule in group["rules"]]


@pytest.fixture(scope="module")
def metrics():
    """Every defined metric, by name. test_metrics.py and its neighbours check that the programs export them."""
    paths = [*(TREE / "mesh/shell/monitoring").glob("[a-z]*.py")]
    paths += [path for package in ("mesh", "reader", "gateway") for path in (TREE / package).rglob("*metrics.py")]
    modules = [import_module(".".join(path.relative_to(TREE).with_suffix("").parts)) for path in paths]
    return {value.name: value for module in modules for value in vars(module).values() if isinstance(value, Metric)}


@pytest.mark.parametrize(
    "command", ["check config prometheus.yml", "check rules alerts.yml", "test rules alerts.test.yml"]
)
def test_promtool_accepts(require_program, command):
    words = [require_program("promtool"), *command.split()]
    result = subprocess.run(words, cwd=DEPLOY, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_rules_use_only_defined_metrics_and_their_labels(metrics):
    labels = {name: set(metric.labels) for name, metric in metrics.items() if metric.type is not MetricType.HISTOGRAM}
    for name in metrics.keys() - labels.keys():
        labels |= {name + suffix: {*metrics[name].labels, "le"} for suffix in ("_bucket", "_count", "_sum")}
    selectors = [found for rule in RULES for found in re.findall(r"(?<![\w:])(tapmesh_\w+)(\{.*?\})?", rule["expr"])]
    assert len(selectors) > len(RULES)
    for name, matchers in selectors:
        assert set(re.findall(r"(\w+)!?=", matchers)) <= labels[name]


def test_every_alert_is_tested_and_documented():
    tests = (DEPLOY / "alerts.test.yml").read_text(encoding="utf-8")
    for alert in (rule["alert"] for rule in RULES if "alert" in rule):
        assert alert in tests and f"## {alert}\n" in render_alerts()


def test_manual_lists_exactly_the_defined_metrics(metrics):
    assert set(re.findall(r"^\| `(tapmesh_\w+)`", render_metrics(), re.MULTILINE)) == metrics.keys()
