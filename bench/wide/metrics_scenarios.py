"""The scenarios of Prometheus and promtool."""

import functools
import itertools
import json
import re
import time
import urllib.parse
from collections.abc import Iterator

from harness.http_lib import METRICS_TYPE

from wide import versions, wire
from wide.digests import count, head_series, items, lines, matches, query_result, snappy_megabytes
from wide.inputs import WORDS, Json, Labels, all_series, batches, pods, relabeling, rule_file
from wide.lab import Action, Lab, Operation, Scenario, in_sequence
from wide.programs import Failure, wait_for


def load_hour(lab: Lab, series: list[Labels], end_s: int) -> None:
    for body in wire.hour_of_writes(series, end_s, lab.rng):
        lab.request("/api/v1/write", body, wire.WRITE_1_HEADERS)


def instant_query(lab: Lab, expression: str) -> list[str]:
    """Returns the values of a query at the current time."""
    response = lab.request("/api/v1/query?" + urllib.parse.urlencode({"query": expression}))
    return [series["value"][1] for series in json.loads(response)["data"]["result"]]


def rule_repository(lab: Lab) -> None:
    """Files of 20 rules each, and a scrape job for every ten rules."""
    files = {f"rules/{first}.yml": rule_file(first, 20) for first in range(0, lab.size, 20)}
    for name, content in files.items():
        lab.write(name, content)
    jobs = [
        {"job_name": f"job-{i}", "relabel_configs": relabeling(i)} for i in range(lab.size // 10)
    ]
    config = {
        "global": {"evaluation_interval": "1d"},
        "rule_files": ["rules/*.yml"],
        "scrape_configs": jobs,
    }
    lab.write("prometheus.yml", config)
    check_rules = "promtool check rules " + " ".join(files)
    lab.write("all.yml", rule_file(0, lab.size))
    lab.measure_commands(
        [
            ("CLI start (--version)", "promtool --version", None),
            ("check rules", check_rules, count("20 rules found")),
            (
                "check rules, one file",
                "promtool check rules all.yml",
                count(f"{lab.size} rules found"),
            ),
            ("check config", "promtool check config prometheus.yml", count("20 rules found")),
            ("check DIR, beside check rules", f"tocsinctl check rules/ || {check_rules}", None),
            (
                "check, beside check config",
                "tocsinctl check prometheus.yml || promtool check config prometheus.yml",
                None,
            ),
        ]
    )
    lab.measure("start", lambda: lab.start("prometheus"))
    lab.measure_reads(
        [
            ("GET rules", "/api/v1/rules", count('"health"')),
            ("GET status/config", "/api/v1/status/config", count("job_name")),
            ("GET metrics", "/metrics", None),
        ]
    )
    lab.write("rules/0.yml", rule_file(lab.size, 20))
    lab.measure("reload, one file changed", lab.reload)


def rule_test(rule: int, minutes: int, services: int) -> Json:
    """Returns a unit test of a recording rule and its alert, in which half of all requests fail."""
    names = [f"service-{i}" for i in range(services)]
    series = [
        {
            "series": f'requests_{rule}_total{{service="{name}",code="{code}"}}',
            "values": f"0+10x{minutes}",
        }
        for name in names
        for code in (200, 500)
    ]
    alerts = [
        {
            "exp_labels": {"severity": "warning", "service": name},
            "exp_annotations": {"summary": f"{name} fails 50%"},
        }
        for name in names
    ]
    check = {"eval_time": f"{minutes}m", "alertname": f"Errors{rule + 1}", "exp_alerts": alerts}
    return {"interval": "1m", "input_series": series, "alert_rule_test": [check]}


def rule_tests(lab: Lab) -> None:
    """Unit tests for 30 rules: many short tests, one long test, and one with many series."""
    lab.write("rules.yml", rule_file(0, 30))
    files = {
        "many": [rule_test(2 * (i % 15), minutes=20, services=1) for i in range(lab.size)],
        "long": [rule_test(0, minutes=20 * lab.size, services=1)],
        "wide": [rule_test(0, minutes=30, services=20 * lab.size)],
    }
    for name, tests in files.items():
        lab.write("test.yml", {"rule_files": ["rules.yml"], "tests": tests})
        lab.measure_commands(
            [(f"test rules, {name}", "promtool test rules test.yml", count("SUCCESS"))]
        )


def tsdb_commands(lab: Lab) -> None:
    """An hour of many series, and days of a few, as OpenMetrics."""
    series = all_series(lab.rng, lab.size)
    lab.write("wide.om", wire.openmetrics_export(series, 30, lab.rng))
    lab.write("long.om", wire.openmetrics_export(series[:10], lab.size // 2, lab.rng))
    lab.write("metrics.txt", wire.text_exposition(lab.size * 5, openmetrics=False).decode())

    lab.measure_commands(
        [
            (
                "import OpenMetrics, one block",
                "promtool tsdb create-blocks-from openmetrics wide.om wide",
                lines,
            ),
            (
                "import OpenMetrics, many blocks",
                "promtool tsdb create-blocks-from openmetrics long.om long",
                lines,
            ),
        ],
        repeat=False,
    )
    (lab.directory / "wide/wal").mkdir(exist_ok=True)
    lab.measure_commands(
        [
            ("tsdb list", "promtool tsdb list long", lines),
            ("tsdb analyze", "promtool tsdb analyze wide", matches(r"Series: \d+")),
            (
                "tsdb analyze --extended",
                "promtool tsdb analyze --extended wide",
                matches(r"Series: \d+"),
            ),
            ("tsdb dump", "promtool tsdb dump wide", lines),
            ("tsdb dump-openmetrics", "promtool tsdb dump-openmetrics wide", lines),
            (
                "query a directory",
                "tocsinctl query instant --storage.tsdb.path=wide --time=1700008000 "
                "sum(rate(http_requests_total[5m]))",
                None,
            ),
        ]
    )
    lab.measure_commands(
        [("check metrics", "promtool check metrics --extended", lines)],
        stdin="metrics.txt",
        statuses=[0, 3],
    )
    lab.write("prometheus.yml", "{}")
    lab.start("prometheus")
    lab.measure_commands(
        [("push metrics", f"promtool push metrics {lab.url} metrics.txt", None)], repeat=False
    )


RANGE_QUERIES = {
    "subquery": "max by (namespace) (max_over_time(rate(http_requests_total[2m])[15m:1m]))",
    "subquery of a sum": "avg_over_time(sum by (job) (rate(http_requests_total[2m]))[15m:30s])",
    "regex selector": (
        'sum by (code) (http_requests_total{pod=~".*(cart|mail|edge).*-[0-7].*", handler!~"/a.*"})'
    ),
    "regex of names": 'count by (__name__) ({__name__=~"app_.+"})',
    "label_replace": (
        'sum by (host) (label_replace(http_requests_total, "host", "$1", "instance", "(.*):.*"))'
    ),
    "label_join": 'count by (key) (label_join(memory_bytes, "key", "/", "namespace", "job"))',
    "count_values": 'count_values("value", {__name__=~"app_.+"})',
    "topk": "topk(10, memory_bytes)",
    "topk by": "sum(topk by (job) (3, rate(http_requests_total[5m])))",
    "quantile by": "quantile by (namespace) (0.9, http_requests_total)",
    "quantile_over_time": "max by (namespace) (quantile_over_time(0.95, memory_bytes[20m]))",
    "stddev_over_time": "max by (namespace) (stddev_over_time(memory_bytes[20m]))",
    "max_over_time": "sum by (namespace) (max_over_time(memory_bytes[20m]))",
    "predict_linear": "sum by (namespace) (predict_linear(memory_bytes[20m], 3600))",
    "changes": "sum by (namespace) (changes(http_requests_total[20m]))",
    "many-to-one join": (
        "sum by (node) (rate(http_requests_total[5m]) "
        "* on (namespace, pod) group_left (node) pod_info)"
    ),
    "one-to-one with offset": "sum(http_requests_total - http_requests_total offset 10m)",
    "unless and or": "count((memory_bytes > 5e8 unless on (pod) healthy == 0) or pod_info)",
    "classic histogram_quantile": (
        "histogram_quantile(0.9, sum by (job, le) (rate(latency_seconds_bucket[5m])))"
    ),
    "native histogram_quantile": "histogram_quantile(0.9, sum by (job) (rate(rpc_seconds[5m])))",
    "native histogram_count": "sum(histogram_count(increase(rpc_seconds[10m])))",
    "native histograms as output": "sum by (job) (rate(rpc_seconds[5m]))",
    "raw output": "memory_bytes",
}
INSTANCES = "|".join(rf"10\\.0\\.{i % 3}\\.{i}:8080" for i in range(200))
INSTANT_QUERIES = {
    "sort_desc": "sort_desc(http_requests_total)",
    "count of all series": 'count by (__name__) ({__name__!=""})',
    "one series": 'healthy{instance="10.0.0.7:8080"}',
    "list of 200 instances": f'sum(memory_bytes{{instance=~"{INSTANCES}"}})',
    "case-insensitive regex": 'count({pod=~"(?i).*CART.*"})',
    "range selector output": "memory_bytes[30m]",
}


def promql(lab: Lab) -> None:
    """Queries over the last half hour of the head."""
    end_s = int(time.time()) // 60 * 60

    def query(expression: str, shifts_ms: Iterator[int], *, is_range: bool) -> bytes:
        """Each repetition ends a millisecond later, so that no cache has its result."""
        at = end_s + next(shifts_ms) % 1000 / 1000
        if is_range:
            path, times = (
                "query_range",
                {"start": f"{at - 1800:.3f}", "end": f"{at:.3f}", "step": "30"},
            )
        else:
            path, times = "query", {"time": f"{at:.3f}"}
        parameters = urllib.parse.urlencode({"query": expression, **times})
        return lab.request(f"/api/v1/{path}?{parameters}")

    lab.write("prometheus.yml", "{}")
    lab.start("prometheus")
    load_hour(lab, all_series(lab.rng, lab.size), end_s)
    for name, expression in (RANGE_QUERIES | INSTANT_QUERIES).items():
        if name.startswith("subquery") and lab.skip_without(versions.LEFT_OPEN_RANGES, name):
            continue
        action = functools.partial(
            query, expression, itertools.count(1), is_range=name in RANGE_QUERIES
        )
        lab.measure(name, action, query_result, repeat=True)


def metrics_api(lab: Lab) -> None:
    """The rest of the Prometheus API over an hour of samples, and a start after a crash."""
    end_s = int(time.time()) // 60 * 60
    series = all_series(lab.rng, lab.size)
    lab.write("prometheus.yml", "{}")
    lab.start("prometheus")
    lab.measure("remote write, an hour at once", lambda: load_hour(lab, series, end_s))

    lookups: list[Operation] = [
        ("labels", "/api/v1/labels", items),
        ("labels, match", "/api/v1/labels?match[]=http_requests_total", items),
        ("label values", "/api/v1/label/pod/values", items),
        (
            "label values, match",
            '/api/v1/label/pod/values?match[]=http_requests_total{code=~"5.."}',
            items,
        ),
        ("metric names, match", '/api/v1/label/__name__/values?match[]={cluster="eu-0"}', items),
        ("series", "/api/v1/series?match[]=http_requests_total", items),
    ]
    if not lab.skip_without(versions.SERIES_LIMIT, "series, limit", "series, limit (block)"):
        lookups.append(("series, limit", '/api/v1/series?match[]={job=~".+"}&limit=100', items))
    lab.measure_reads(
        [
            *lookups,
            ("status/tsdb", "/api/v1/status/tsdb", head_series),
            ("metadata", "/api/v1/metadata", items),
            ("metadata of one metric", "/api/v1/metadata?metric=memory_bytes", items),
            ("federate", '/federate?match[]={__name__=~"http.*|app.*|memory.*"}', lines),
        ]
    )
    for kind, digest in [("samples", snappy_megabytes), ("chunks", count("__name__"))]:
        body = wire.read_request(
            "http_requests_total", end_s - 3600, end_s, chunks=kind == "chunks"
        )
        read = functools.partial(lab.request, "/api/v1/read", body, wire.WRITE_1_HEADERS)
        lab.measure(f"remote read, {kind}", read, digest, repeat=True)
    lab.measure_commands(
        [
            ("query instant (CLI)", f"promtool query instant {lab.url} http_requests_total", lines),
            (
                "query range (CLI)",
                f"promtool query range --start={end_s - 1800} --end={end_s} --step=30s "
                f"{lab.url} memory_bytes",
                lines,
            ),
            (
                "query series (CLI)",
                f"promtool query series --match=http_requests_total {lab.url}",
                lines,
            ),
        ]
    )

    lab.kill()
    lab.measure(
        "start after a crash",
        lambda: lab.start("prometheus"),
        lambda _: instant_query(lab, 'count({job!=""})'),
    )
    lab.measure("snapshot", lambda: lab.request("/api/v1/admin/tsdb/snapshot", b""))
    lab.measure(
        "delete_series",
        lambda: lab.request("/api/v1/admin/tsdb/delete_series?match[]=http_requests_total", b""),
    )

    # The snapshot has the same samples in a block.
    lab.kill()
    (lab.directory / "data").rename(lab.directory / "old")
    snapshot = next(lab.directory.glob("old/snapshots/*"), None)
    if not snapshot:
        raise Failure("the server wrote no snapshot")
    snapshot.rename(lab.directory / "data")
    lab.start("prometheus")
    lab.measure_reads((f"{name} (block)", path, digest) for name, path, digest in lookups)


def receiving(lab: Lab) -> None:
    """One sample of each series at a time, in requests of 2,000."""
    series = all_series(lab.rng, lab.size)
    start_ms = int(time.time() - 100) * 1000
    phases = {"new series": [0], "3 more samples": [15_000, 30_000, 45_000]}
    lab.write("prometheus.yml", "{}")
    lab.start("prometheus")
    for name, path, encode, headers, release in [
        ("remote write 1.0", "/api/v1/write", wire.write_1, wire.WRITE_1_HEADERS, None),
        (
            "remote write 2.0",
            "/api/v1/write",
            wire.write_2,
            wire.WRITE_2_HEADERS,
            versions.REMOTE_WRITE_2,
        ),
        (
            "OTLP",
            "/api/v1/otlp/v1/metrics",
            wire.write_otlp,
            wire.OTLP_HEADERS,
            versions.OTLP_RECEIVER_FLAG,
        ),
    ]:
        labelled = [labels | {"via": name} for labels in series]
        for phase, offsets_ms in phases.items():
            if release and lab.skip_without(release, f"{name}, {phase}"):
                continue
            bodies = [
                encode(part, start_ms + offset_ms)
                for offset_ms in offsets_ms
                for part in batches(labelled, 2000)
            ]
            lab.measure(
                f"{name}, {phase}",
                lambda: [lab.request(path, body, headers) for body in bodies],
                lambda _: instant_query(lab, f'count({{via="{name}"}})'),
            )


def measure_scrapes(lab: Lab, name: str, targets: int, rounds: int = 3, warm_up: int = 2) -> None:
    """Records the mean cost of scraping every target once, after `warm_up` rounds."""
    lab.mock.expect("metrics", warm_up * targets)()
    first = lab.mock.requests["metrics"]
    cost = lab.measure(name, lab.mock.expect("metrics", rounds * targets), settle=False)
    cost.cpu_s *= targets / max(1, lab.mock.requests["metrics"] - first)
    cost.wait_s = 0  # It would only show the scrape interval.
    cost.answer = instant_query(lab, "sum(scrape_samples_post_metric_relabeling)")


def scrape_job(lab: Lab, targets: int, interval: str) -> Json:
    job: Json = {"job_name": "app", "scrape_interval": interval}
    if lab.has(versions.STABLE_NATIVE_HISTOGRAMS):
        job["scrape_native_histograms"] = True
    job["static_configs"] = [
        {"targets": [lab.mock.address], "labels": pod} for pod in pods(lab.rng, targets)
    ]
    return job


def scraping(lab: Lab) -> None:
    """Five targets that change their format, and then remote write of what they expose."""
    targets = 5
    size = lab.size // targets
    job = scrape_job(lab, targets, "300ms")
    text = (METRICS_TYPE, wire.text_exposition(size, openmetrics=False))
    lab.mock.exposition = text
    lab.write("prometheus.yml", {"scrape_configs": [job]})
    lab.start("prometheus")
    measure_scrapes(lab, "text", targets)
    lab.measure_reads(
        [
            ("GET metadata", "/api/v1/metadata", items),
            ("GET targets/metadata", "/api/v1/targets/metadata", items),
        ]
    )

    for name, content_type, body in [
        ("OpenMetrics", wire.OPENMETRICS_TYPE, wire.text_exposition(size, openmetrics=True)),
        ("protobuf, counters", wire.PROTOBUF_TYPE, wire.protobuf_exposition(size, "counter")),
        (
            "protobuf, classic histograms",
            wire.PROTOBUF_TYPE,
            wire.protobuf_exposition(size, "classic"),
        ),
        (
            "protobuf, native histograms",
            wire.PROTOBUF_TYPE,
            wire.protobuf_exposition(size, "native"),
        ),
    ]:
        lab.mock.exposition = (content_type, body)
        measure_scrapes(lab, name, targets)

    lab.mock.exposition = text
    drops = [
        {
            "source_labels": ["__name__", "code"],
            "regex": ".*_(api|cart)_.*;20[01]",
            "action": "drop",
        },
        {"regex": "node|service", "action": "labeldrop"},
    ]
    writers: dict[str, Json] = {
        "text and remote write 1.0": {},
        "text and remote write 2.0": {"protobuf_message": wire.WRITE_2_MESSAGE},
        "text and relabeled remote write": {"write_relabel_configs": drops},
    }
    for name, settings in writers.items():
        if "protobuf_message" in settings and lab.skip_without(versions.REMOTE_WRITE_2, name):
            continue
        writer = {"url": f"{lab.mock.url}/write", **settings}
        lab.write("prometheus.yml", {"scrape_configs": [job], "remote_write": [writer]})
        lab.reload()
        lab.mock.expect("write", 3)()
        measure_scrapes(lab, name, targets)


def tiny_targets(lab: Lab) -> None:
    """Targets with five series each."""
    lab.mock.exposition = (
        METRICS_TYPE,
        "".join(f"probe_{name} 1\n" for name in WORDS[:5]).encode(),
    )
    lab.write("prometheus.yml", {"scrape_configs": [scrape_job(lab, lab.size, "2s")]})
    lab.start("prometheus")
    measure_scrapes(lab, "scrape", lab.size, rounds=1, warm_up=1)


def holds(lab: Lab) -> None:
    """Each target has a firing alert. Then all scrapes fail, and tocsin holds the alerts."""
    lab.mock.exposition = (METRICS_TYPE, b"disk_free_bytes 1\ndisk_size_bytes 100\n")
    rule = {"alert": "DiskFull", "expr": "disk_free_bytes / disk_size_bytes < 0.1"}
    lab.write("rules.yml", {"groups": [{"name": "disks", "interval": "2s", "rules": [rule]}]})
    jobs = [scrape_job(lab, lab.size, "2s")]
    lab.write("prometheus.yml", {"scrape_configs": jobs, "rule_files": ["rules.yml"]})
    lab.start("prometheus")

    def await_all(expression: str) -> None:
        wanted = [str(lab.size)]
        wait_for(expression, lambda: instant_query(lab, f"count({expression})") == wanted)

    await_all("ALERTS")
    lab.measure("three rounds with alerts", lambda: time.sleep(6), settle=False)
    lab.mock.exposition = (METRICS_TYPE, b"not metrics\n")
    await_all("up == 0")
    lab.measure("three rounds of failed scrapes", lambda: time.sleep(6), settle=False)
    if lab.side.is_tocsin:
        await_all("ALERTS")
        lab.measure_reads([("GET held alerts", "/api/v1/alerts", None)])


def discovered_labels(pod: Labels) -> Labels:
    return {
        "__meta_pod_annotation_scrape": "true",
        "__meta_pod_annotation_port": "9100",
        "__meta_pod_phase": "Running",
        **{f"__meta_{name}": value for name, value in pod.items()},
        **{f"__meta_pod_label_{name}": pod["service"] for name in WORDS[:6]},
    }


def discovery(lab: Lab) -> None:
    """Ten jobs that read the same file, and keep a tenth of its targets each."""
    groups = [
        {"targets": [lab.mock.address], "labels": discovered_labels(pod)}
        for pod in pods(lab.rng, lab.size)
    ]
    jobs = [
        {
            "job_name": f"job-{i}",
            "scrape_interval": "1d",
            "file_sd_configs": [{"files": ["targets.json"]}],
            "relabel_configs": relabeling(i),
        }
        for i in range(10)
    ]

    def count_targets() -> int:
        pattern = rb"(?m)^prometheus_target_scrape_pool_targets\S+ (\d+)"
        return sum(map(int, re.findall(pattern, lab.request("/metrics"))))

    def expect_targets(number: int) -> Action:
        return lambda: wait_for("targets", lambda: count_targets() == number, pause_s=0.5)

    def add_target() -> None:
        (lab.directory / "next.json").rename(lab.directory / "targets.json")

    lab.write("targets.json", groups[1:])
    lab.write("next.json", groups)
    lab.write("prometheus.yml", {"scrape_configs": jobs})
    lab.measure("start", in_sequence(lambda: lab.start("prometheus"), expect_targets(lab.size - 1)))
    lab.measure("one target more", in_sequence(add_target, expect_targets(lab.size)))
    lab.measure_reads(
        [
            ("GET targets, active", "/api/v1/targets?state=active", count('"scrapeUrl"')),
            (
                "GET targets of one job",
                "/api/v1/targets?scrapePool=job-1",
                count('"discoveredLabels"'),
            ),
        ]
    )
    lab.write("prometheus.yml", {"scrape_configs": [*jobs, scrape_job(lab, 1, "1d")]})
    lab.measure("reload with one job more", in_sequence(lab.reload, expect_targets(lab.size + 1)))


SCENARIOS = {
    "rules": Scenario(rule_repository, 1000, "rules"),
    "rule-tests": Scenario(rule_tests, 10, "tests, times 20 minutes or 40 series"),
    "tsdb": Scenario(tsdb_commands, 2000, "series"),
    "promql": Scenario(promql, 5000, "series"),
    "metrics-api": Scenario(metrics_api, 5000, "series"),
    "receiving": Scenario(receiving, 6000, "series"),
    "scraping": Scenario(scraping, 5000, "series"),
    "tiny-targets": Scenario(tiny_targets, 200, "targets"),
    "holds": Scenario(holds, 500, "targets"),
    "discovery": Scenario(discovery, 2000, "targets"),
}
