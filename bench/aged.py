"""./dev bench production --aged: the cluster of production.py on servers that have run for a week.

Both servers get the same seven days of blocks, the same head and the same memory limit. The data has pod churn,
counter resets, recorded series and native histograms. The phases are:

    compaction   the head is written to a block, and at least three blocks are merged
    queries      dashboards over 24 hours and 7 days, and each rule's expression; all values are compared
    rules        scraping, remote write of the native histograms, and rules with ranges of up to three days

The last line has Prometheus's cost divided by tocsin's. cpu_ratio covers ten minutes of scraping and rules, the first
load of every dashboard, and a twelfth of the compaction. rss_ratio compares mean RSS in the rules phase.
Exit status: 0 passed, 1 a ratio is below its minimum or a query or rule is slower in tocsin, 2 the run is invalid.
"""

import argparse
import array
import asyncio
import collections
import concurrent.futures
import functools
import itertools
import json
import math
import os
import pathlib
import random
import re
import resource
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.parse
import zlib

import production
from production import CADVISOR, POD_NODE, POD_OWNER, Values, field, varint

# A tick is the number of a scrape. The blocks start at tick 0.
INTERVAL = 30
HOUR = 3600 // INTERVAL
HEAD_TICK = 7 * 24 * HOUR
COMPACTION_TICK = HEAD_TICK + 3 * HOUR
TICKS = HEAD_TICK + 7 * HOUR

POD_HOURS = [4] + [24] * 4 + [96] * 5  # The time between the rollouts of ten workloads.
NATIVE = "rpc_duration_seconds"
BUCKET_WEIGHTS = [min(i + 1, 40 - i) ** 2 for i in range(40)]
NOISE_SECONDS = 0.001  # A smaller difference does not count as slower.


# ---- Rules and queries

WINDOWS = ("5m", "30m", "1h", "2h", "6h", "1d", "3d")
BURN_RATES = (("1h", "5m", 14.4), ("6h", "30m", 6), ("1d", "2h", 3), ("3d", "6h", 1))

# A recording rule. Its history has a series for each combination of the labels `by` in the metric `source`.
Record = collections.namedtuple("Record", "group name source by expr")


def recording_rules():
    pod = "namespace, pod, container"
    for name, source, by, expr in (
        ("container:cpu:rate5m", "container_cpu_usage_seconds_total", pod, "rate(%s[5m])"),
        ("container:memory:bytes", "container_memory_working_set_bytes", pod, "%s"),
        ("service:requests:rate5m", "http_requests_total", "service, code", "rate(%s[5m])"),
    ):
        yield Record("usage", name, source, by, f"sum by ({by}) ({expr % source})")

    for window in WINDOWS:
        for group, source, by, matcher in (
            ("apiserver", "apiserver_request_total", "verb", 'verb!="WATCH"'),
            ("http", "http_requests_total", "service", 'namespace=~"team-[0-3]"'),
        ):
            rate = f"sum by ({by}) (rate({source}{{{matcher}%s}}[{window}]))"
            expr = rate % ',code=~"5.."' + " / " + rate % ""
            yield Record(group, f"{group}:errors:ratio{window}", source, by, expr)
        rate = f'sum by (service) (rate({NATIVE}{{namespace=~"team-[01]"}}[{window}]))'
        expr = f"1 - histogram_fraction(0, 0.25, {rate})"
        yield Record("rpc", f"rpc:errors:ratio{window}", NATIVE, "service", expr)


def rule_groups():
    """The rules of production.py, and multiwindow burn-rate alerts as in Google's SRE workbook."""
    groups = collections.defaultdict(list)
    for record in recording_rules():
        groups[record.group].append({"record": record.name, "expr": record.expr})
    for group in ("apiserver", "http", "rpc"):
        ratio = f"{group}:errors:ratio"
        budget = f"1 - avg_over_time({ratio}5m[7d]) / 0.01"
        groups[group].append({"record": f"{group}:budget:ratio7d", "expr": budget})
        for long, short, factor in BURN_RATES:
            expr = f"{ratio}{long} > {factor} * 0.01 and {ratio}{short} > {factor} * 0.01"
            groups[group].append({"alert": f"{group}_burn_{long}", "expr": expr, "for": "2m"})
    added = [{"name": name, "rules": rules} for name, rules in groups.items()]
    return production.builtin_workload()[0] + added


TEAM = 'namespace="team-2"'
CPU = f"rate(container_cpu_usage_seconds_total{{{CADVISOR}}}[$rate])"
GRAPHS = {
    "CPU by namespace, recorded": "sum by (namespace) (container:cpu:rate5m)",
    "CPU by node, join": f"sum by (node) ({CPU} {POD_NODE})",
    "CPU, top pods": "topk(10, sum by (pod) (container:cpu:rate5m))",
    "memory by namespace": 'sum by (namespace) (container_memory_rss{container!=""})',
    "memory by workload, join": f"sum by (owner_name) (container:memory:bytes{{{TEAM}}} {POD_OWNER})",
    "memory of one workload": 'container_memory_working_set_bytes{pod=~"service-2-.*"}',
    "network by pod": f"sum by (pod) (rate(container_network_receive_bytes_total{{{TEAM}}}[$rate]))",
    "pods by phase": "sum by (phase) (kube_pod_status_phase)",
    "node CPU": 'avg by (instance) (rate(node_cpu_seconds_total{mode!~"idle|iowait"}[5m]))',
    "node memory": "node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes",
    "errors": f'sum(rate(http_requests_total{{{TEAM},code=~"5.."}}[$rate])) or vector(0)',
    "requests against yesterday": "sum(service:requests:rate5m) / sum(service:requests:rate5m offset 1d)",
    "burn rate, recorded": "apiserver:errors:ratio1h / 0.01",
    "classic quantile": "histogram_quantile(0.99, sum by (le, service) "
    f"(rate(http_request_duration_seconds_bucket{{{TEAM}}}[$rate])))",
    "native quantile": f"histogram_quantile(0.99, sum by (namespace) (rate({NATIVE}[$rate])))",
    "native heatmap": f"sum(rate({NATIVE}{{{TEAM}}}[$rate]))",
    "native request rate": f"sum by (method) (histogram_count(rate({NATIVE}{{{TEAM}}}[$rate])))",
}
TABLES = {
    "request totals": f"sum by (service, code) (increase(http_requests_total{{{TEAM}}}[$range]))",
    "memory percentile": f"quantile_over_time(0.95, container:memory:bytes{{{TEAM}}}[$range])",
    "peak CPU, subquery": "max_over_time(sum by (namespace) (container:cpu:rate5m)[$range:5m])",
}
DAY, WEEK = ("24h", 86400, 120), ("7d", 7 * 86400, 600)


def dashboard_queries(ranges, now, steps_earlier):
    """Yields titles and API parameters. Steps and rate intervals are Grafana's for about 1,000 pixels."""
    for name, seconds, step in ranges:
        end = (now // step - steps_earlier) * step
        times = {"start": end - seconds, "end": end, "step": step}
        for title, expr in GRAPHS.items():
            yield (
                f"{name} {title}",
                {"query": expr.replace("$rate", f"{step + INTERVAL}s"), **times},
            )
        for title, expr in TABLES.items():
            yield f"{name} {title}", {"query": expr.replace("$range", name), "time": end}


# ---- Data


class Sequences:
    """A week of the sequences in production.Values, followed by one of ratios for each variant."""

    SHARED = Values.VARIANTS * (3 + Values.LEVELS)

    def __init__(self):
        rand, self.columns, ratios = random.Random(3), [], []
        for rate in Values().rates:
            count, seconds, pages, states = rate * 9000, rate * 30, 20000 + rate * 50, []
            for _ in range(TICKS):
                if rand.random() < 1 / (72 * HOUR):  # The process restarts.
                    count = seconds = 0
                count += rate * (0.5 + rand.random())
                seconds += rate * (0.5 + rand.random()) / 300
                pages = abs(pages + 200 * (rand.random() - 0.5))
                states.append((count // 1, seconds * 1e6 // 1 / 1e6, pages // 1 * 4096))
            columns = list(zip(*states))
            for share in (0.3, 0.6, 0.85, 0.97, 0.995, 1):
                columns.append([int(count * share) for count in columns[0]])
            self.columns += [array.array("d", column) for column in columns]
            ratios.append(array.array("d", [rand.random() / 50 for _ in range(TICKS)]))
        self.columns += ratios
        self.constants = {}

    def number(self, value):
        """The index in `columns` for the value of a row."""
        if isinstance(value, int):
            return value
        if value not in self.constants:
            self.constants[value] = len(self.columns)
            self.columns.append(array.array("d", [float(value)]) * TICKS)
        return self.constants[value]

    def at(self, tick):
        return [f"{column[tick]:.15g}" for column in self.columns]


Series = collections.namedtuple("Series", "labels sequence first end")


class AgedCluster(production.TargetSet):
    """The targets, and the series that they and their predecessors have exposed."""

    def __init__(self, opt, directory):
        super().__init__(opt, directory)
        self.epoch = int(self.epoch) - HEAD_TICK * INTERVAL
        self.values = Sequences()

    def tick(self):
        return int(time.time() - self.epoch) // INTERVAL

    def sources(self, since):
        """Yields (target, rows, first tick, end tick) for everything that ends after the tick `since`."""
        cadvisor = {t.labels["node"]: t for t in self.targets if t.pool == "cadvisor"}
        state = next(t for t in self.targets if t.page is self.state)
        for target in self.targets:
            if target.pool not in ("cadvisor", "app"):
                yield target, [r for r in target.page.rows if "kube_pod_" not in r[0]], 0, TICKS

        for pod in self.pods:
            rand = random.Random(f"pod {pod.slot}")
            life = POD_HOURS[pod.slot // 5 % len(POD_HOURS)] * HOUR
            first = COMPACTION_TICK - zlib.crc32(pod.workload.encode()) % life - pod.slot % 5
            end = TICKS
            while end > since:
                span = max(first, 0), end
                yield cadvisor[pod.node], pod.cadvisor, *span
                yield state, [row for row in pod.state if "kube_pod_" in row[0]], *span
                if app := self.applications.get(pod.slot):
                    native = [
                        (NATIVE, f'method="{method}"', Values.pick("count", pod.name + method))
                        for method in ("Get", "List", "Create", "Update")
                    ]
                    target = app._replace(labels=app.labels | {"pod": pod.name})
                    yield target, app.page.rows + native, *span
                pod, first, end = production.Pod(pod.slot, pod.node, rand), first - life, first

    def series(self, since):
        """Yields the scraped and the recorded series that end after the tick `since`."""
        parse = functools.cache(lambda text: {k: v for k, v in production.LABEL.findall(text) if v})
        records, recorded = collections.defaultdict(list), {}
        for record in recording_rules():
            records[record.source].append(record)

        for target, rows, first, end in self.sources(since):
            drops = [(names, re.compile(r)) for names, r in production.DROPS.get(target.pool, ())]
            for name, text, value in rows:
                labels = {**target.labels, **parse(text), "__name__": name}
                if any(r.fullmatch(";".join([labels.get(n, "") for n in ns])) for ns, r in drops):
                    continue
                yield Series(labels, self.values.number(value), first, end)
                for record in records.get(name, ()):
                    key = (
                        record.name,
                        *((n, labels[n]) for n in record.by.split(", ") if n in labels),
                    )
                    recorded[key] = (first, end) if "pod" in record.by else (0, TICKS)

        for (name, *pairs), span in recorded.items():
            if name.endswith(":bytes"):
                sequence = Values.pick("bytes", str(pairs))
            else:
                sequence = Sequences.SHARED + random.Random(str(pairs)).randrange(Values.VARIANTS)
            yield Series(dict(pairs, __name__=name), sequence, *span)

    def block_boundaries(self):
        """The ticks between blocks under the default retention, just before six hours are merged."""
        origin = self.epoch // INTERVAL
        unmerged = (origin + HEAD_TICK) // (6 * HOUR) * (6 * HOUR) - 6 * HOUR
        ticks = [origin + HEAD_TICK]
        while ticks[-1] > origin:
            if ticks[-1] > unmerged:
                hours = 2
            else:
                hours = 6 if ticks[-1] % (18 * HOUR) else 18
            ticks.append(ticks[-1] - hours * HOUR)
        return [max(tick - origin, 0) for tick in reversed(ticks)]

    def write_blocks(self, directory):
        """Runs aged_blocks.c, which describes its input, and moves the result to `directory`."""
        entries = sorted(
            (
                "\n".join(itertools.chain.from_iterable(sorted(labels.items()))),
                first,
                end,
                sequence,
                labels["__name__"] == NATIVE,
                zlib.crc32(labels.get("instance", labels["__name__"]).encode()),
            )
            for labels, sequence, first, end in self.series(0)
        )
        symbols = sorted(set(itertools.chain.from_iterable(e[0].split("\n") for e in entries)))
        numbers = {symbol: i for i, symbol in enumerate(symbols)}
        records = array.array("I")
        for text, *header in entries:
            words = text.split("\n")
            records.extend([*header, len(words), *map(numbers.get, words)])

        directory.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=directory.parent) as scratch:
            scratch = pathlib.Path(scratch)
            (scratch / "symbols").write_text("\n".join(symbols) + "\n")
            (scratch / "values").write_bytes(b"".join(self.values.columns))
            (scratch / "series").write_bytes(records)
            (scratch / "blocks").mkdir()
            arguments = self.epoch * 1000, INTERVAL * 1000, TICKS, *self.block_boundaries()
            subprocess.run([self.opt.generator, *map(str, arguments)], cwd=scratch, check=True)
            (scratch / "blocks").rename(directory)


def zigzag(n):
    return varint(n << 1 ^ n >> 63)


def encode_histogram(sequence, value, stamp):
    """A remote write sample with the buckets that add_histograms() in aged_blocks.c computes."""
    total = sum(BUCKET_WEIGHTS)
    counts = [int(value) * weight // total for weight in BUCKET_WEIGHTS]
    fields = (
        b"\x08" + varint(sum(counts)),
        b"\x19" + struct.pack("<d", value / 17),  # sum
        b"\x20" + zigzag(3),  # schema
        field(11, b"\x08" + zigzag(sequence % 16 - 60) + b"\x10" + varint(len(counts))),  # span
        field(12, b"".join(zigzag(b - a) for a, b in itertools.pairwise([0, *counts]))),
        b"\x78" + stamp,
    )
    return field(4, b"".join(fields))


def write_requests(cluster, series, ticks):
    """Yields remote write requests with the samples of the series in a range of ticks."""

    @functools.cache
    def samples(sequence, is_histogram):
        column = cluster.values.columns[sequence]
        points = ((column[t], varint((cluster.epoch + t * INTERVAL) * 1000)) for t in ticks)
        if is_histogram:
            return [encode_histogram(sequence, value, stamp) for value, stamp in points]
        return [field(2, struct.pack("<BdB", 9, value, 16) + stamp) for value, stamp in points]

    @functools.cache
    def label(pair):
        return field(1, field(1, pair[0].encode()) + field(2, pair[1].encode()))

    def encode(labels, sequence, first, end):
        alive = slice(max(first - ticks.start, 0), end - ticks.start)
        points = samples(sequence, labels["__name__"] == NATIVE)[alive]
        return field(1, b"".join([*map(label, sorted(labels.items())), *points]))

    encoded = (encode(*s) for s in series if s.first < ticks.stop and s.end > ticks.start)
    while batch := b"".join(itertools.islice(encoded, 500)):
        yield production.snappy_literal(batch)


# ---- The run


def link_or_copy(source, destination):
    try:
        os.link(source, destination)
    except OSError:
        shutil.copy(source, destination)


def same_values(a, b):
    """Compares two parts of query results. Numbers may differ by rounding."""
    if a == b:
        return True
    if isinstance(a, dict) and isinstance(b, dict):
        return a.keys() == b.keys() and all(same_values(a[key], b[key]) for key in a)
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(map(same_values, a, b))
    return math.isclose(float(a), float(b), rel_tol=1e-9, abs_tol=1e-12)


def comparable(expr, result):
    """Indexes a result by its labels. topk() may break ties either way, so only its values count."""
    if not expr.startswith("topk"):
        return {frozenset(series["metric"].items()): series for series in result}
    points = (point for series in result for point in series.get("values") or [series["value"]])
    return sorted([at, float(value)] for at, value in points)


class Server(production.Server):
    def commands(self):
        (command,) = super().commands()
        if self.name == "tocsin":
            return [[*command, f"--memory.limit={self.opt.memory}MiB"]]
        # Prometheus derives this value from the limit of its container.
        return [["env", f"GOMEMLIMIT={self.opt.memory * 9 // 10}MiB", *command]]

    def evaluate(self, parameters):
        """Returns the CPU seconds and the result of a query, which must succeed."""
        path = "/api/v1/query_range?" if "step" in parameters else "/api/v1/query?"
        before = self.cpu()
        status, body = self.call(
            path + urllib.parse.urlencode(parameters), headers={"Accept-Encoding": "gzip"}
        )
        cpu = self.cpu() - before
        if status != 200:
            raise RuntimeError(f"{self.name} failed on {parameters}: {body[:300]}")
        return cpu, comparable(parameters["query"], json.loads(body)["data"]["result"])

    def rule_seconds(self):
        """The duration of the latest evaluation of each rule that has been evaluated."""
        groups = json.loads(self.call("/api/v1/rules?exclude_alerts=true")[1])["data"]["groups"]
        rules = (rule for group in groups for rule in group["rules"])
        return {rule["name"]: rule["evaluationTime"] for rule in rules if rule["health"] == "ok"}


class Benchmark(production.Benchmark):
    def __init__(self, opt, cluster, servers):
        super().__init__(opt, cluster, servers)
        self.series, self.next_tick = list(cluster.series(HEAD_TICK)), HEAD_TICK
        self.slower = []

    def write_until(self, end, series):
        while self.next_tick < end:
            limit = self.next_tick + production.WRITE_SECONDS // INTERVAL
            ticks = range(self.next_tick, min(limit, end))
            for body in write_requests(self.cluster, series, ticks):
                self.each(functools.partial(Server.write, body=body))
            self.next_tick = ticks.stop

    def report_item(self, title, seconds):
        self.report("  " + title, [s * 1000 for s in seconds])
        if seconds[0] > seconds[-1] + NOISE_SECONDS:
            self.slower.append(title)

    def compaction(self, blocks):
        """Fills the head, adds the blocks, and returns the CPU seconds of the compaction."""
        self.start()
        self.write_until(COMPACTION_TICK, self.series)

        # The blocks arrive last, because the servers would otherwise merge them unmeasured.
        for server in self.servers:
            shutil.copytree(blocks, server.directory / "blocks", copy_function=link_or_copy)
        for server in self.servers:
            for block in sorted((server.directory / "blocks").iterdir()):
                block.rename(server.directory / "data" / block.name)

        trigger = Series({"__name__": "compaction_trigger"}, 0, 0, TICKS)
        ticks = range(COMPACTION_TICK + 1, COMPACTION_TICK + 2)
        (body,) = write_requests(self.cluster, [trigger], ticks)
        cpu = self.report("compaction: CPU s", self.each(lambda server: server.compact(body)))
        counts = self.each(lambda server: server.metric("prometheus_tsdb_compactions_total"))
        self.check("compactions", counts, 0)
        return cpu

    def compare(self, phase, queries):
        """Runs the queries, compares their results, and returns each server's CPU seconds."""
        costs = []
        for title, parameters in queries:
            cpu, results = zip(*(server.evaluate(parameters) for server in self.servers))
            costs.append(cpu)
            self.report_item(f"{phase}, {title}: CPU ms", cpu)
            if not same_values(results[0], results[-1]):
                print("    the results differ", flush=True)
                self.problems.append(f"results of {title}")
            if "step" in parameters and not results[0]:
                self.problems.append(f"no data for {title}")
        return self.report(f"{phase}, {len(costs)} queries: CPU s", list(map(sum, zip(*costs))))

    def rules(self, groups):
        """Scrapes and evaluates rules. Returns each server's CPU seconds per minute and mean RSS."""
        self.write_until(self.cluster.tick(), self.series)
        native = [series for series in self.series if series.labels["__name__"] == NATIVE]
        threading.Thread(target=lambda: asyncio.run(self.cluster.serve()), daemon=True).start()

        polls = []
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            steady = pool.submit(self.steady, "scrape and rules", groups)
            while not concurrent.futures.wait([steady], INTERVAL).done:
                self.write_until(self.cluster.tick() + 1, native)
                polls.append(self.each(Server.rule_seconds))

        # The servers compete for the cores, so the shortest duration is the least disturbed one.
        for name in polls[-1][-1]:
            seconds = [min(poll.get(name, math.inf) for poll in column) for column in zip(*polls)]
            self.report_item(f"rule, {name}: ms", seconds)
        for server in self.servers:
            for counter in ("evaluation_failures", "group_iterations_missed"):
                if server.metric(f"prometheus_rule_{counter}_total"):
                    self.problems.append(f"{counter} in {server.name}")
        return steady.result()

    def run(self, groups, blocks):
        """Returns each server's total CPU and RSS."""
        stats = [json.loads(path.read_text())["stats"] for path in blocks.glob("*/meta.json")]
        rules = [rule for group in groups for rule in group["rules"]]
        samples = sum(block["numSamples"] for block in stats)
        print(f"{len(stats)} blocks with {samples:,} samples; {len(rules)} rules")
        print(" " * 52 + "".join(f"{server.name:>12}" for server in self.servers), flush=True)
        compaction = self.compaction(blocks)

        # Until they scrape, the servers have exactly the same samples.
        self.write_until(self.cluster.tick(), self.series)
        now = self.cluster.epoch + self.next_tick * INTERVAL
        dashboards = self.compare("load", dashboard_queries([DAY, WEEK], now, steps_earlier=1))
        self.compare("refresh", dashboard_queries([DAY], now, steps_earlier=0))
        self.compare(
            "expression",
            ((r.get("record") or r["alert"], {"query": r["expr"], "time": now}) for r in rules),
        )

        per_minute, rss = self.rules(groups)
        self.report("final RSS without mapped files, MiB", self.each(lambda s: s.mib("RssAnon")))
        self.report("peak RSS, MiB", self.each(lambda server: server.mib("VmHWM")))
        total = [10 * m + d + c / 12 for m, d, c in zip(per_minute, dashboards, compaction)]
        return self.report("total: CPU s per ten minutes", total), rss


def options():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--aged", action="store_true", help="makes ./dev run this workload")
    for name in ("tocsin", "generator", "prometheus"):
        add("--" + name, type=os.path.abspath, metavar="PATH", required=name != "prometheus")
    add("--nodes", type=int, default=12, help="about 8,000 series each (default 12)")
    add("--seconds", type=int, default=60, help="length of the rules phase (default 60)")
    add("--memory", type=int, default=2048, help="limit of each server in MiB (default 2048)")
    add("--combined", action="store_true", help="tocsin also routes its alerts")
    add("--port", type=int, default=25000, help="first of three loopback ports (default 25000)")
    add(
        "--blocks",
        type=pathlib.Path,
        metavar="DIR",
        help="keep the generated blocks here, and reuse them until the next odd hour in UTC",
    )
    add("--keep", type=pathlib.Path, metavar="DIR", help="new directory for data, logs and figures")
    add("--min-cpu-ratio", type=float, default=0)
    add("--min-rss-ratio", type=float, default=0)
    parser.set_defaults(interval=INTERVAL, compaction=True, churn=1, pages=None, plain=False)
    opt = parser.parse_args()
    if opt.seconds % INTERVAL or not 0 < opt.seconds <= 3600:
        parser.error(f"--seconds must be a multiple of {INTERVAL}, and at most 3600")
    return opt


def prepare(opt, scratch):
    """Returns the working directory, the targets, and the directory with their blocks."""
    directory = (opt.keep or pathlib.Path(scratch)).resolve()
    directory.mkdir(parents=True, exist_ok=not opt.keep)
    cluster = AgedCluster(opt, directory)
    blocks = (opt.blocks or directory) / f"blocks-{cluster.epoch}-{opt.nodes}-{opt.port}"
    if not blocks.exists():
        cluster.write_blocks(blocks)
    return directory, cluster, blocks


def main():
    opt = options()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory(prefix="aged-") as scratch:
        directory, cluster, blocks = prepare(opt, scratch)
        names = ["tocsin", "prometheus"] if opt.prometheus else ["tocsin"]
        servers = [Server(name, opt.port + i, opt, directory) for i, name in enumerate(names, 1)]
        benchmark = Benchmark(opt, cluster, servers)
        try:
            cpu, rss = benchmark.run(rule_groups(), blocks)
        finally:
            (directory / "figures.json").write_text(json.dumps(benchmark.figures))
            for server in servers:
                server.stop(signal.SIGKILL)

    for verdict, titles in (("INVALID", benchmark.problems), ("SLOWER", benchmark.slower)):
        if titles:
            print(f"{verdict}: " + "; ".join(titles))
    cpu_ratio, rss_ratio = cpu[-1] / cpu[0], rss[-1] / rss[0]
    if opt.prometheus:
        print(f"cpu_ratio={cpu_ratio:.2f} rss_ratio={rss_ratio:.2f}")
    if benchmark.problems:
        return 2
    missed = cpu_ratio < opt.min_cpu_ratio or rss_ratio < opt.min_rss_ratio
    return 1 if missed or benchmark.slower else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Exception:  # keep status 1 for a missed ratio
        traceback.print_exc()
        sys.exit(2)
