"""The metrics of a reader or stall, in addition to those of every device (:mod:`mesh.payments.service.metrics`)."""

from typing import Final

from mesh.payments.entries.latency_body import Measure
from mesh.shell.monitoring.samples import Metric, MetricType, Sample
from reader.register.fiscal_deadline import FiscalDeadline
from reader.tap.latency_recorder import LatencyRecorder

TAP_DURATION: Final = Metric(
    "tapmesh_tap_duration_seconds",
    "Time from detecting a wristband to showing the result.",
    ("result",),
    MetricType.HISTOGRAM,
)
UNDECLARED_AGE: Final = Metric(
    "tapmesh_undeclared_sale_age_seconds",
    "Age of this register's oldest sale without a fiscal acknowledgement. It stops taking orders at 24 hours.",
)
_RESULTS: Final = {Measure.TOTAL: "approved", Measure.REFUSED: "declined", Measure.UNFINISHED: "unfinished"}


async def collect_register(recorder: LatencyRecorder, fiscal: FiscalDeadline) -> list[Sample]:
    samples = [TAP_DURATION.sample(histogram, _RESULTS[ended]) for ended, histogram in recorder.histograms().items()]
    if (status := fiscal.status()) is not None:
        unsent_s = status["unsent_s"]
        samples.append(UNDECLARED_AGE.sample(unsent_s if isinstance(unsent_s, int) else 0))
    return samples
