"""Tests otlp-deltatocumulative with the OpenTelemetry SDK for Python.

The SDK exports the same measurements to two servers, as deltas to one and as cumulative values to
the other. The expected results are those of the second server, that is, the SDK's own totals.
"""

import json
import os
import sys
import time

from harness.base import ROOT, TOCSIN, call, run, scratch, skip_missing, wait_for
from harness.tsdb_lib import Store, metric

SDK = os.path.join(ROOT, "build", "opentelemetry")

# The SDK runs in a process of its own, because it needs a newer protobuf module than other tests.
APPLICATION = """
import sys, time
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk import metrics
from opentelemetry.sdk.metrics import export, view
from opentelemetry.sdk.resources import Resource

def reader(port, temporality):
    kinds = metrics.Counter, metrics.UpDownCounter, metrics.Histogram
    exporter = OTLPMetricExporter(
        f"http://127.0.0.1:{port}/api/v1/otlp/v1/metrics",
        timeout=60,
        preferred_temporality=dict.fromkeys(kinds, temporality),
    )
    return export.PeriodicExportingMetricReader(exporter, export_interval_millis=float("inf"))

readers = [
    reader(sys.argv[1], export.AggregationTemporality.DELTA),
    reader(sys.argv[2], export.AggregationTemporality.CUMULATIVE),
]
exponential = view.ExponentialBucketHistogramAggregation()
provider = metrics.MeterProvider(
    readers,
    Resource({"service.name": "shop", "host.name": "a"}),
    views=[view.View(instrument_name="size", aggregation=exponential)],
    shutdown_on_exit=False,
)
meter = provider.get_meter("test")
orders, queue = meter.create_counter("orders"), meter.create_up_down_counter("queue")
latency, size = meter.create_histogram("latency"), meter.create_histogram("size")

for values in [3], [0, 3.25, 7], [], [900, 12], [0.75, 70000]:
    for value in values:
        orders.add(value, {"large": value > 5})
        queue.add(5 - value)
        latency.record(value)
        size.record(value)
    time.sleep(0.002)  # Each export needs a millisecond of its own.
    for each in readers:
        each.collect(60000)
"""


def current_values(store):
    result = store.get("/api/v1/query", query='{job="shop"}', time=time.time() + 1)["result"]
    return {
        tuple(sorted(series["metric"].items())): (series.get("value") or series["histogram"])[1]
        for series in result
    }


def test_delta_without_a_feature_is_a_partial_success():
    """The response is that of the OTLP specification, under "Partial Success"."""
    store = Store(TOCSIN, scratch(), extra=["--web.enable-otlp-receiver"])
    points = [{"timeUnixNano": str(time.time_ns()), "asInt": "8"}]
    metrics = [
        {"name": "orders", "sum": {"aggregationTemporality": 1, "dataPoints": points}},
        {"name": "queue", "gauge": {"dataPoints": points}},
    ]
    request = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]})
    headers = {"Content-Type": "application/json"}
    response = call(store.port, "POST", "/api/v1/otlp/v1/metrics", request, headers=headers)

    assert response.status == 200
    partial = json.loads(response.body)["partialSuccess"]
    assert partial["rejectedDataPoints"] == "1" and '"orders"' in partial["errorMessage"]
    assert store.get("/api/v1/query", query="queue")["result"][0]["value"][1] == "8"
    assert metric(store.port, "tocsin_otlp_dropped_data_points_total") == 1
    wait_for("the metric's name in the log", lambda: r"metric \"orders\"" in store.output())

    # One resource, scope and metric, which is a delta sum with one empty data point.
    request = bytes.fromhex("0a0a 1208 1206 3a04 0a00 1001")
    headers = {"Content-Type": "application/x-protobuf"}
    response = call(store.port, "POST", "/api/v1/otlp/v1/metrics", request, headers=headers)
    message = b'invalid temporality and type combination for metric ""'
    assert response.status == 200
    assert response.body == bytes([0x0A, len(message) + 4, 8, 1, 0x12, len(message)]) + message


def test_sdk_deltas_add_up_to_its_cumulative_values():
    if not os.path.isdir(SDK):
        skip_missing("opentelemetry-sdk")
    receiver = "--web.enable-otlp-receiver"
    converting = Store(
        TOCSIN, scratch(), extra=[receiver, "--enable-feature=otlp-deltatocumulative"]
    )
    plain = Store(TOCSIN, scratch(), extra=[receiver])

    code, _, errors = run(
        [sys.executable, "-c", APPLICATION, converting.port, plain.port],
        env={"PYTHONPATH": SDK, "no_proxy": "127.0.0.1"},
        timeout=180,
    )
    assert code == 0 and "Failed to export" not in errors, errors

    # APPLICATION records eight values in each histogram.
    expected = current_values(plain)
    assert expected[("__name__", "latency_count"), ("job", "shop")] == "8"
    assert expected[("__name__", "size"), ("job", "shop")]["count"] == "8"
    assert current_values(converting) == expected


def test_deltas_of_two_processes_are_each_added_once():
    flags = ["--web.enable-otlp-receiver", "--enable-feature=otlp-deltatocumulative"]
    store = Store(TOCSIN, scratch(), extra=flags)
    base = int(time.time()) - 60

    def export(pid, start, end, count):
        """Sends one delta and returns the total."""
        resource = {"service.name": "shop", "process.pid": pid}
        attributes = [{"key": k, "value": {"stringValue": v}} for k, v in resource.items()]
        point = {
            "startTimeUnixNano": str((base + start) * 10**9),
            "timeUnixNano": str((base + end) * 10**9),
            "asDouble": count,
        }
        metric = {"name": "sold", "sum": {"aggregationTemporality": 1, "dataPoints": [point]}}
        group = {"resource": {"attributes": attributes}, "scopeMetrics": [{"metrics": [metric]}]}
        assert (
            call(store.port, "POST", "/api/v1/otlp/v1/metrics", {"resourceMetrics": [group]}).status
            == 200
        )
        return current_values(store)[("__name__", "sold"), ("job", "shop")]

    # Both processes write one series. The third export repeats the second and adds nothing.
    assert export("1", 10, 20, 1) == "1"
    assert export("2", 5, 15, 10) == "11"
    assert export("2", 5, 15, 10) == "11"
    assert export("2", 15, 30, 100) == "111"
    assert export("1", 20, 30, 1000) == "1111"


def test_both_delta_features_together_are_rejected():
    features = "--enable-feature=otlp-deltatocumulative,otlp-native-delta-ingestion"
    code, _, errors = run([TOCSIN, features], cwd=scratch())
    assert code != 0 and "only one of" in errors, errors
