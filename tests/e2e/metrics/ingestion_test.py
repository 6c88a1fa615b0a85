"""Tests scrape transports, unusual histograms and exemplars, and the settings that Prometheus 3.15
and 3.16 added for them. The expected results are those of a running Prometheus 3.16.
"""

import contextlib
import json
import math
import os
import socketserver
import ssl
import struct
import threading
import time

import pytest
from harness.base import TOCSIN, Process, Sink, call, free_port, scratch, wait_for
from harness.http_lib import METRICS_TYPE, HttpHandler, HttpServer, ScrapeTarget
from harness.protobuf_lib import field, varint
from harness.tls_lib import Factory
from harness.tsdb_lib import Store

OPENMETRICS = "application/openmetrics-text;version=1.0.0"
PROTOBUF = (
    "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited"
)
FLAGS = [
    "--enable-feature=exemplar-storage",
    "--web.enable-otlp-receiver",
    "--scrape.discovery-reload-interval=100ms",
]
STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]


def start(*flags, **sections):
    config = json.dumps({"global": {"scrape_interval": "1s"}, **sections})
    return Store(TOCSIN, scratch() + "/data", config, extra=[*FLAGS, *flags])


def job(name, address, labels=None, **settings):
    group = {"targets": [address], "labels": labels or {}}
    return {"job_name": name, "static_configs": [group], **settings}


def name_of(labels):
    return labels.get("le") or labels.get("__name__") or labels.get("job", "")


def values(store, query, at=None):
    """Returns the value of each series by its bucket bound, metric name or job."""
    result = store.get("/api/v1/query", query=query, time=at or time.time())["result"]
    return {name_of(series["metric"]): float(series["value"][1]) for series in result}


def wait_for_values(store, query, expected, at=None):
    with contextlib.suppress(AssertionError):
        wait_for(query, lambda: values(store, query, at) == expected, deadline=30, every=0.1)
        return
    assert values(store, query, at) == expected


def exemplars(store, query, key="value"):
    found = store.get("/api/v1/query_exemplars", query=query)
    return {name_of(s["seriesLabels"]): [e[key] for e in s["exemplars"]] for s in found}


def double(number, value):
    return varint(number << 3 | 1) + struct.pack("<d", value)


def doubles(number, items):
    return field(number, struct.pack(f"<{len(items)}d", *items))


def zigzag(value):
    return value << 1 ^ value >> 63


# Scraping


@contextlib.contextmanager
def unix_exporter(value, tls=None):
    """Serves one sample on a Unix socket and yields the path of the socket."""

    class Handler(HttpHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            body = f'tank_level{{host="{self.headers["Host"]}"}} {value}\n'
            self.respond(200, body.encode(), Content_Type=METRICS_TYPE)

    path = os.path.join(scratch(), "s")
    with socketserver.ThreadingUnixStreamServer(path, Handler) as server:
        server.daemon_threads = True
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield path
        finally:
            server.shutdown()


@pytest.fixture(scope="module")
def store():
    """Each test of this server uses metric names of its own."""
    return start().share()


def test_unix_socket_label_selects_the_connection():
    """Each exporter has its own value. "+ 0" drops the metric name, so results are keyed by job."""
    factory = Factory(scratch())
    authority = factory.issue("ca", None, "basicConstraints=critical,CA:TRUE")
    certificate = factory.issue("tank", authority, "subjectAltName=DNS:tank.invalid")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.path, certificate.key)
    https = {"scheme": "https", "tls_config": {"ca_file": authority.path}}

    with (
        ScrapeTarget(b"tank_level 1\n") as tcp,
        unix_exporter(2) as first,
        unix_exporter(3) as second,
        unix_exporter(4, context) as secure,
    ):
        store = start(
            scrape_configs=[
                job("tcp", tcp.address),
                job("first", tcp.address, {"__unix_socket__": first}),
                job("second", tcp.address, {"__unix_socket__": second}),
                job("tls", "tank.invalid", {"__unix_socket__": secure}, **https),
                job("wrong_name", "pump.invalid", {"__unix_socket__": secure}, **https),
                job("missing", tcp.address, {"__unix_socket__": first + ".missing"}),
                job("too_long", tcp.address, {"__unix_socket__": "/" + "x" * 200}),
            ]
        )
        wait_for_values(store, "tank_level + 0", {"tcp": 1, "first": 2, "second": 3, "tls": 4})
        wait_for_values(store, "up + 0 == 0", {"wrong_name": 0, "missing": 0, "too_long": 0})
        wait_for_values(store, 'tank_level{host="tank.invalid"} + 0', {"tls": 4})
        (missing,) = store.get("/api/v1/targets", scrapePool="missing")["activeTargets"]
        assert f"dial unix {first}.missing: connect: no such file" in missing["lastError"]


def test_zstd_scrape_feature_requests_zstd():
    class Handler(HttpHandler):
        def do_GET(self):
            # A frame with one raw block (RFC 8878, section 3.1.1).
            text = f'offered{{codings="{self.headers["Accept-Encoding"]}"}} 1\n'.encode()
            frame = b"\x28\xb5\x2f\xfd\x00\x00" + (len(text) << 3 | 1).to_bytes(3, "little") + text
            self.respond(200, frame, Content_Type=METRICS_TYPE, Content_Encoding="zstd")

    with HttpServer(Handler) as target:
        store = start("--enable-feature=zstd-scrape", scrape_configs=[job("j", target.address)])
        wait_for_values(store, 'offered{codings="zstd,gzip"}', {"offered": 1})


def test_openmetrics_2_response_needs_a_fallback_protocol():
    protocols = ["OpenMetricsText2.0.0", "OpenMetricsText1.0.0"]
    with (
        ScrapeTarget(b"a 1\n# EOF\n", OPENMETRICS) as old,
        ScrapeTarget(b"a 1\n# EOF\n", "application/openmetrics-text; version=2.0.0") as new,
    ):
        store = start(
            scrape_configs=[
                job("old", old.address, scrape_protocols=protocols),
                job("new", new.address),
                job("fallback", new.address, fallback_scrape_protocol="PrometheusText0.0.4"),
            ]
        )
        wait_for_values(store, "up + 0", {"old": 1, "new": 0, "fallback": 1})


def test_histogram_with_only_a_sum_is_not_converted():
    body = b"# TYPE lone histogram\nlone_sum 7\n# TYPE pair histogram\npair_sum 8\npair_count 2\n"
    with ScrapeTarget(body) as target:
        store = start(
            scrape_configs=[job("j", target.address, convert_classic_histograms_to_nhcb=True)]
        )
        wait_for_values(store, "histogram_sum(pair)", {"j": 8})
        assert values(store, 'count({__name__=~"lone.*"})') == {}


def test_scraped_exemplar_with_repeated_label_is_dropped():
    body = b'a_total 1 # {id="x",id="y"} 1\nb_total 2 # {id="x"} 2\n# EOF\n'
    with ScrapeTarget(body, OPENMETRICS) as target:
        store = start(scrape_configs=[job("j", target.address)])
        wait_for_values(store, "a_total", {"a_total": 1})
        assert wait_for("exemplars", lambda: exemplars(store, '{job="j"}')) == {"b_total": ["2"]}


def test_empty_and_mixed_histograms_scrape_and_federate():
    """One protobuf family has a classic histogram and three native ones, of which `idle` is empty.
    The native buckets start at index 2 of schema 0, so their bounds are 4 and 8."""

    def native(*counts):
        span = field(12, field(1, zigzag(2)) + field(2, len(counts)))
        return (
            double(6, 0.001)
            + double(4, sum(counts))
            + double(2, 3 * sum(counts))
            + span
            + doubles(14, counts)
        )

    def metric(name, histogram):
        return field(4, field(1, field(1, "job") + field(2, name)) + field(7, histogram))

    classic = field(1, 6) + double(2, 9) + field(3, field(1, 6) + double(2, 2))
    family = field(1, "wait") + field(3, 4) + metric("idle", native(0, 0))
    family += (
        metric("classic", classic) + metric("busy", native(1.5, 2)) + metric("slow", native(7))
    )
    settings = {"scrape_native_histograms": True, "honor_labels": True}
    with ScrapeTarget(varint(len(family)) + family, PROTOBUF) as target:
        store = start(scrape_configs=[job("j", target.address, **settings)])
        settings |= {"metrics_path": "/federate", "params": {"match[]": ["wait"]}}
        parent = start(scrape_configs=[job("j", f"127.0.0.1:{store.port}", **settings)])
        wait_for_values(store, "wait_count + 0", {"classic": 6})
        for server in (store, parent):
            wait_for_values(server, "histogram_count(wait)", {"idle": 0, "busy": 3.5, "slow": 7})
            wait_for_values(server, "histogram_quantile(1, wait) > 0", {"busy": 8, "slow": 4})


# OTLP


def post_otlp(store, *metrics):
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).encode()
    headers = {"Content-Type": "application/json"}
    status, _, text = call(store.port, "POST", "/api/v1/otlp/v1/metrics", body, headers=headers)
    assert status == 200, text


def otlp_value(seconds, value, **more):
    return {"timeUnixNano": f"{seconds}000000000", "asDouble": value, **more}


def otlp_sum(name, *points):
    return {"name": name, "sum": {"aggregationTemporality": 2, "dataPoints": points}}


def otlp_histogram(name, seconds, bounds, counts, **more):
    point = {"timeUnixNano": f"{seconds}000000000", "count": sum(counts), **more}
    point |= {"explicitBounds": bounds, "bucketCounts": counts}
    return {"name": name, "histogram": {"aggregationTemporality": 2, "dataPoints": [point]}}


def test_otlp_exemplars_are_stored_in_time_order(store):
    now = int(time.time())
    shuffled = [otlp_value(now - age, value) for age, value in [(1, 3), (2, 1), (4, 9), (3, 7)]]
    post_otlp(
        store,
        otlp_sum("without_points"),
        otlp_sum("jobs", otlp_value(now, 1, exemplars=shuffled)),
        otlp_histogram("size", now, [5], [2, 2], exemplars=shuffled),
    )
    assert exemplars(store, "jobs") == {"jobs": ["9", "7", "1", "3"]}
    assert exemplars(store, "size_bucket") == {"5": ["1", "3"], "+Inf": ["9", "7"]}


def test_otlp_future_exemplar_does_not_block_later_ones(store):
    now = int(time.time())
    post_otlp(store, otlp_sum("late", otlp_value(now, 1, exemplars=[otlp_value(now + 3600, 5)])))
    post_otlp(store, otlp_sum("late", otlp_value(now + 1, 2, exemplars=[otlp_value(now, 6)])))
    assert exemplars(store, "late") == {"late": ["6"]}


def test_otlp_trace_id_replaces_attribute_of_that_name(store):
    now = int(time.time())
    attributes = [
        {"key": key, "value": {"stringValue": value}}
        for key, value in [("trace_id", "x" * 100), ("span_id", "own"), ("user", "ada")]
    ]
    exemplar = otlp_value(now, 1, traceId="5c" * 16, filteredAttributes=attributes)
    post_otlp(store, otlp_sum("traced", otlp_value(now, 1, exemplars=[exemplar])))
    expected = {"trace_id": "5c" * 16, "span_id": "own", "user": "ada"}
    assert exemplars(store, "traced", "labels") == {"traced": [expected]}


def test_otlp_explicit_infinite_bound_gives_one_bucket(store):
    """Prometheus 3.14 stores 2 + 3, without the count of the implicit overflow bucket."""
    now = int(time.time())
    post_otlp(store, otlp_histogram("depth", now, [5, "Infinity"], [2, 3, 1]))
    assert values(store, "depth_bucket") == {"5": 2, "+Inf": 5}


# Remote write


def post_series(store, name, *items):
    """Sends one series in remote write 1.0 and returns the status and body of the response."""
    message = field(1, field(1, field(1, "__name__") + field(2, name)) + b"".join(items))
    packed = varint(len(message)) + bytes([61 << 2]) + struct.pack("<H", len(message) - 1) + message
    headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
    status, _, body = call(store.port, "POST", "/api/v1/write", packed, headers=headers)
    return status, body


def sample(seconds, value):
    return field(2, double(1, value) + field(2, seconds * 1000))


def histogram(seconds, buckets, bounds=None):
    """Encodes a histogram with the sum 50. Each (offset, count) in `buckets` is a span."""
    counts = [count for _, count in buckets]
    out = double(3, 50) + field(15, seconds * 1000)
    out += b"".join(field(11, field(1, zigzag(offset)) + field(2, 1)) for offset, _ in buckets)
    if bounds is not None:
        out += field(4, zigzag(-53)) + doubles(16, bounds)
    if isinstance(sum(counts), float):
        return field(4, out + double(2, sum(counts)) + doubles(13, counts))
    deltas = b"".join(varint(zigzag(b - a)) for a, b in zip([0, *counts], counts))
    return field(4, out + field(1, sum(counts)) + field(12, deltas))


def test_bucket_index_beyond_int32_is_rejected(store):
    """The first histogram ends at index 2**31 - 1, and the second at 2**31 + 3."""
    now = int(time.time())
    assert post_series(store, "fits", histogram(now, [(2**31 - 2, 1), (0, 1)]))[0] == 204
    status, body = post_series(store, "wraps", histogram(now, [(2**31 - 3, 1), (5, 1)]))
    assert status == 400 and b"span number 2 ends at bucket index 2147483651" in body, body


@pytest.mark.parametrize("message", ["prometheus.WriteRequest", "io.prometheus.write.v2.Request"])
def test_custom_buckets_are_sent_as_classic_series(message):
    """The sender converts the series `raw` and renames it to `wait`. Each step has a sample and all
    series that the receiver must then show, so series of earlier steps must end."""
    receiver = start(f"--web.remote-write-receiver.accepted-protobuf-messages={message}")
    rename = {"source_labels": ["__name__"], "regex": "raw", "replacement": "wait"}
    endpoint = {
        "url": f"http://127.0.0.1:{receiver.port}/api/v1/write",
        "protobuf_message": message,
        "convert_nhcb_to_classic": True,
        "send_exemplars": True,
        "write_relabel_configs": [{**rename, "target_label": "__name__"}],
        "queue_config": {"batch_send_deadline": "20ms", "min_shards": 2, "max_samples_per_send": 3},
    }
    sender = start(remote_write=[endpoint])
    now = int(time.time()) + 60
    exemplar = field(
        3, field(1, field(1, "id") + field(2, "a")) + double(2, 1) + field(3, now * 1000)
    )

    def classic(count, buckets):
        return {"wait_sum": 50, "wait_count": count, "+Inf": count, **buckets}

    steps = [
        (
            histogram(now, [(0, 2), (1, 3)], [0.25, 1, 2e6]),
            classic(5, {"0.25": 2, "1.0": 2, "2e+06": 5}),
        ),
        (
            histogram(now + 1, [(1, 1.5), (0, 6)], [-math.inf, 1]) + exemplar,
            classic(7.5, {"-Inf": 0, "1.0": 1.5}),
        ),
        (sample(now + 2, STALE), {}),
        (histogram(now + 3, [(0, 4)], [0.25]), classic(4, {"0.25": 4})),
        (sample(now + 4, 9), {"wait": 9}),
        (sample(now + 5, STALE), {}),
        (histogram(now + 6, [(0, 1)], []), classic(1, {})),
        (histogram(now + 7, [(0, 1)]), {}),
    ]
    for offset, (item, expected) in enumerate(steps):
        assert post_series(sender, "raw", item)[0] == 204
        wait_for_values(receiver, '{__name__=~".+"}', expected, now + offset)

    # Between two Prometheus servers, the exemplar arrives only with protocol 1.0.
    assert exemplars(receiver, "wait_bucket") == {"1.0": ["1"]}


# Server settings


def test_runtime_log_level_overrides_the_flag_until_removed():
    def reload(runtime):
        with open(store.config, "w", encoding="utf-8") as f:
            json.dump({"runtime": runtime}, f)
        return call(store.port, "POST", "/-/reload").status

    # The flag is --log.level=warn. A reload logs its start at the previous configuration's level.
    store = start("--web.enable-lifecycle", runtime={"log_level": "INFO"})
    assert reload({"log_level": "loud"}) == 500
    assert reload({}) == 200
    assert reload({"log_level": "error"}) == 200
    assert reload({}) == 200
    store.stop()

    # Only the first two reloads begin at the level INFO.
    assert store.output().count('msg="Loading configuration file"') == 2


def test_default_external_url_uses_https_with_tls():
    factory, port = Factory(scratch()), free_port()
    certificate = factory.issue("server", None, "subjectAltName=IP:127.0.0.1")
    web = {"tls_server_config": {"cert_file": certificate.path, "key_file": certificate.key}}
    rules = {"groups": [{"name": "g", "interval": "1s", "rules": [{"alert": "A", "expr": "1"}]}]}
    sink = Sink()
    config = {
        "rule_files": [factory.file(json.dumps(rules))],
        "alerting": {
            "alertmanagers": [{"static_configs": [{"targets": [f"127.0.0.1:{sink.port}"]}]}]
        },
    }
    Process(
        [
            TOCSIN,
            f"--config.file={factory.file(json.dumps(config))}",
            f"--web.config.file={factory.file(json.dumps(web))}",
            f"--web.listen-address=127.0.0.1:{port}",
            f"--storage.tsdb.path={scratch()}",
            "--rules.alert.resend-delay=1s",
        ]
    )
    wait_for("an alert", sink.bodies, deadline=60)
    assert sink.bodies()[0][0]["generatorURL"].startswith("https://")
    sink.close()
