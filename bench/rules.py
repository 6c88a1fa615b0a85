"""./dev bench rules: compares the cost of 2,000 rules in tocsin and in Debian's Prometheus.

Both scrape 100 targets of 1,000 series (20 of 500 with --quick) every 5 s. The reported CPU time is
the increase over the same server before the rules are loaded.
"""

import http.server
import json
import os
import random
import re
import socketserver
import statistics
import threading
import time
import urllib.parse

from harness import Peer, scratch, show

INTERVAL, GROUPS, RULES = 5, 40, 50
VERSIONS = 64  # Successive scrapes of a target get successive versions.
MODES = ("idle", "iowait", "irq", "nice", "softirq", "steal", "system", "user")
BOUNDS = ("0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1", "2.5", "5", "10", "+Inf")

INSTANT = (
    "up",
    "sum(rate(http_requests_total[1m]))",
    "sum by (job, handler) (rate(http_requests_total[1m]))",
    "topk(10, sum by (instance, handler) (rate(http_requests_total[1m])))",
    "histogram_quantile(0.99, sum by (le, handler) (rate(http_request_duration_seconds_bucket[1m])))",
    'sum by (instance) (rate(node_cpu_seconds_total{mode!="idle"}[1m])) / count by (instance) (node_cpu_seconds_total{mode="idle"})',
    'count by (__name__) ({__name__=~".+"})',
    'http_requests_total{handler=~"/api/v1/resource(1|2|3)",code!~"2.."}',
    "http_requests_total",
)

CONFIG = """
global: {scrape_interval: %(interval)ds, evaluation_interval: %(interval)ds}
rule_files: ["%(rules)s"]
scrape_configs:
- job_name: bench
  relabel_configs:
  - {source_labels: [__address__], target_label: instance}
  - {source_labels: [__address__], target_label: __param_target}
  - {target_label: __address__, replacement: "127.0.0.1:%(port)d"}
  static_configs: [{targets: [%(targets)s]}]
"""


def series(count):
    """(name{labels}, is a counter)"""
    each = count // 6
    for k in range(each):
        yield f'node_cpu_seconds_total{{cpu="{k // 8}",mode="{MODES[k % 8]}"}}', True
    for k in range(each):
        yield (
            f'http_requests_total{{code="{500 if k % 4 == 0 else 200}",handler="/api/v1/resource{k // 4}",pod="web-{k % 40}"}}',
            True,
        )
    for k in range(each):
        yield (
            f'http_request_duration_seconds_bucket{{handler="/api/v1/resource{k // 12}",le="{BOUNDS[k % 12]}"}}',
            True,
        )
    for k in range(each):
        yield (
            f'container_memory_working_set_bytes{{namespace="ns-{k % 20}",pod="web-{k}",container="app"}}',
            False,
        )
    for k in range(each):
        yield (
            f'kube_pod_status_phase{{namespace="ns-{k % 20}",phase="{"Running" if k % 5 else "Pending"}",pod="web-{k}"}}',
            False,
        )
    for k in range(count - 5 * each):
        yield f'node_filesystem_avail_bytes{{device="/dev/sd{k}",mountpoint="/data/{k}"}}', False


def pages(count):
    r, out = random.Random(1), []
    lines = [[name, is_counter, r.randrange(100000)] for name, is_counter in series(count)]
    for _ in range(VERSIONS):
        for line in lines:
            line[2] += r.randrange(100) if line[1] else 0
        out.append("".join(f"{name} {v}\n" for name, _, v in lines).encode())
    return out


class Exporter:
    def __init__(self, count):
        served, texts, lock = {}, pages(count), threading.Lock()

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                with lock:
                    n = served[self.path] = served.get(self.path, -1) + 1
                body = texts[n % VERSIONS]
                self.send_response(200)
                self.send_header("Content-Type", "text/plain; version=0.0.4")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        class Listener(socketserver.ThreadingMixIn, http.server.HTTPServer):
            daemon_threads, request_queue_size = True, 256

        server = Listener(("127.0.0.1", 0), Handler)
        self.port = server.server_address[1]
        threading.Thread(target=server.serve_forever, daemon=True).start()


def recording(i, targets):
    t = i % targets
    return (
        f'sum by (code) (rate(http_requests_total{{handler="/api/v1/resource{i % 12}"}}[30s]))',
        f'avg by (instance, mode) (rate(node_cpu_seconds_total{{instance="t{t}"}}[30s]))',
        f'histogram_quantile(0.9, sum by (le) (rate(http_request_duration_seconds_bucket{{handler="/api/v1/resource{i % 4}"}}[30s])))',
        f'max by (namespace) (container_memory_working_set_bytes{{namespace="ns-{i % 20}"}})',
        f'sum(kube_pod_status_phase{{phase="Running",instance=~"t{t}|t{(t + 1) % targets}"}} == 1)',
    )[i % 5]


def alerting(i, targets):
    t = i % targets
    return (
        f'rate(http_requests_total{{code="500",instance="t{t}"}}[30s]) > 1e12',
        f'node_filesystem_avail_bytes{{instance="t{t}"}} < 0',
        f'up{{instance="t{t}"}} == 0',
        f'kube_pod_status_phase{{phase="Running",instance="t{t}"}} == 2',
        f'sum by (namespace) (container_memory_working_set_bytes{{instance="t{t}"}}) > 1e15',
    )[i % 5]


def rules(targets):
    groups = []
    for g in range(GROUPS):
        first = g // 2 * RULES
        groups.append(
            {
                "name": f"g{g}",
                "rules": [
                    {"record": f"bench:r{i}", "expr": recording(i, targets)}
                    if g % 2 == 0
                    else {
                        "alert": f"Bench{i}",
                        "expr": alerting(i, targets),
                        "for": "1m",
                        "labels": {"severity": "page"},
                        "annotations": {"summary": "{{ $labels.instance }} has {{ $value }}"},
                    }
                    for i in range(first, first + RULES)
                ],
            }
        )
    return {"groups": groups}


def cpus(peer, seconds):
    cpu, started = peer.cpu(), time.monotonic()
    time.sleep(seconds)
    return (peer.cpu() - cpu) / (time.monotonic() - started)


def load(peer, path, groups):
    with open(path, "w", encoding="ascii") as f:
        json.dump(groups, f)
    peer.call("POST", "/-/reload")


def evaluations(peer):
    text = peer.call("GET", "/metrics").decode()
    return sum(
        float(v) for v in re.findall(r"^prometheus_rule_evaluations_total\{.*\} (\S+)$", text, re.M)
    )


def instant_queries(peer):
    """Returns the CPU ms for one round of a dashboard's instant queries, minus the cost of scraping
    during that time.
    """
    paths = ["/api/v1/query?" + urllib.parse.urlencode({"query": q}) for q in INSTANT]
    idle, costs = cpus(peer, INTERVAL), []
    for _ in range(9):
        time.sleep(1)
        cpu, started = peer.cpu(), time.monotonic()
        for path in paths:
            peer.call("GET", path)
        costs.append(peer.cpu() - cpu - idle * (time.monotonic() - started))
    return statistics.mean(costs[3:]) * 1000


def measure(binary, name, exporter, targets, seconds):
    """Returns (CPU us per rule, evaluation us per rule, MiB, CPU ms of the instant queries)."""
    directory = scratch()
    path, config = os.path.join(directory, "rules.yml"), os.path.join(directory, "prometheus.yml")
    with open(path, "w", encoding="ascii") as f:
        f.write("groups: []\n")
    with open(config, "w", encoding="ascii") as f:
        f.write(
            CONFIG
            % {
                "interval": INTERVAL,
                "rules": path,
                "port": exporter.port,
                "targets": ", ".join(f"t{t}" for t in range(targets)),
            }
        )
    peer = Peer(
        binary,
        name,
        [
            f"--config.file={config}",
            f"--storage.tsdb.path={directory}/data",
            "--web.enable-lifecycle",
            "--web.listen-address=127.0.0.1:{port}",
            "--log.level=error",
        ],
    )
    time.sleep(4 * INTERVAL)
    alone = cpus(peer, seconds)
    load(peer, path, rules(targets))
    time.sleep(3 * INTERVAL)
    before, started = evaluations(peer), time.monotonic()
    with_rules = cpus(peer, seconds)
    rate = (evaluations(peer) - before) / (
        time.monotonic() - started
    )  # An overloaded server skips evaluations.
    groups = json.loads(peer.call("GET", "/api/v1/rules"))["data"]["groups"]
    bad = [r["lastError"] for g in groups for r in g["rules"] if r["health"] != "ok"]
    if bad or len(groups) != GROUPS:
        raise SystemExit(f"{name}: {len(groups)} groups, {bad[:1]}")
    took = statistics.mean(g["evaluationTime"] for g in groups) / RULES
    memory = peer.memory()[0]
    load(peer, path, {"groups": []})
    instant = instant_queries(peer)
    peer.stop()
    return (with_rules - alone) / rate * 1e6, took * 1e6, memory, instant


def run(opt):
    targets, count, seconds = (20, 500, 15) if opt.quick else (100, 1000, 30)
    exporter = Exporter(count)
    peer = measure(opt.prometheus, "prometheus", exporter, targets, seconds)
    own = measure(os.path.join(opt.bin, "tocsin"), "tocsin", exporter, targets, seconds)
    rows = [
        ("CPU of an evaluation", peer[0], own[0], "us", False, "10x"),
        ("time of an evaluation", peer[1], own[1], "us", False, ""),
        ("memory", peer[2], own[2], "MiB", False, ""),
        (f"CPU of {len(INSTANT)} instant queries, by HTTP", peer[3], own[3], "ms", False, "10x"),
    ]
    show(f"{GROUPS * RULES} rules over {targets * count} series, each {INTERVAL} s", rows)
