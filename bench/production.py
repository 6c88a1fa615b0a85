"""A Kubernetes-shaped workload, run against tocsin, Prometheus and VictoriaMetrics at the same time.

    production.py --tocsin PATH [--prometheus PATH [--victoria-metrics PATH --vmalert PATH]]

The simulated cluster has node exporters, kubelets, cAdvisor, kube-state-metrics, API servers and application pods,
with TLS, gzip, metric_relabel_configs, changing values and pod churn. The phases are:

    history   recent history of every series is loaded by remote write, then the servers are stopped, started,
              killed and started again
    compact   with --compaction, the history covers three hours, and its first two are written to a block
    scrape    scraping only
    rules     scraping, recording rules and alerting rules
    queries   dashboards (first load and refresh) and ad hoc queries, gzip accepted; scraping and rules are stopped

The last line has Prometheus's cost divided by tocsin's. cpu_ratio covers ten minutes of scraping and rules plus one
refresh of every dashboard query; rss_ratio compares mean RSS in the rules phase.
Exit status: 0 passed, 1 a ratio is below its minimum, 2 the run is invalid (for example, the servers did unequal work).

Needs Linux, pgrep and openssl; PyYAML only for YAML in --rules. The defaults take ten minutes and 4 GiB.
Smoke test: --nodes 2 --interval 5 --seconds 15 --history 5.
Not covered: Kubernetes service discovery, HTTP/2, old blocks, native histograms. Values are generated, so disk usage is not reported.
"""

import argparse
import asyncio
import collections
import concurrent.futures
import contextlib
import ctypes
import functools
import gzip
import http.client
import itertools
import json
import os
import pathlib
import random
import re
import resource
import shutil
import signal
import ssl
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.parse
import zlib

PODS_PER_NODE, NAMESPACES = 30, 12
BLOCK_SECONDS, HEAD_SECONDS = 2 * 3600, 3 * 3600  # A head that spans more is compacted.
WRITE_SECONDS = 59 * 60  # The servers reject samples that are an hour older than their newest one.
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
BOUNDS = [
    str(float(b))
    for b in (0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.5, 2, 3, 4, 5, 8, 10, 15, 30, 60)
] + ["+Inf"]
CADVISOR = 'job="kubelet",metrics_path="/metrics/cadvisor"'
NETWORK = [
    f"{way}_{what}_total"
    for way in ("receive", "transmit")
    for what in ("bytes", "packets", "packets_dropped", "errors")
]

# Scrape pool: (source labels, regex) of its drop rules.
OBSOLETE = [
    (["__name__"], f"{part}_(.+_microseconds|.+_latencies_summary|legacy_.*)")
    for part in ("kubelet", "scheduler", "apiserver", "etcd", "reflector", "admission")
]
DROPS = {
    "kubelet": OBSOLETE,
    "apiserver": OBSOLETE
    + [(["__name__", "le"], r"(apiserver|etcd)_request.*_bucket;(0\.[468]|1\.5|[38]\.0|15\.0)")],
    "cadvisor": [
        (["__name__"], "container_(tasks_state|spec_.*)"),
        (["__name__", "container"], "container_threads;"),
    ],
}


# ---- Values. A row is (metric name, label text, value); a value is a constant (str) or an index into Values (int).


class Values:
    """A pool of value sequences that series share, which keeps the load generator cheaper than the servers."""

    KINDS, VARIANTS, LEVELS = {"count": 0, "seconds": 1, "bytes": 2, "bucket": 3}, 64, 6

    def __init__(self):
        self.random = random.Random(1)
        self.rates = [10 ** self.random.uniform(0, 3.5) for _ in range(self.VARIANTS)]
        self.state = [[rate * 9000, rate * 30, 20000 + rate * 50] for rate in self.rates]
        self.ticks = []

    @classmethod
    def pick(cls, kind, key, level=0):
        variant = zlib.crc32(key.encode()) % cls.VARIANTS
        return variant * (3 + cls.LEVELS) + cls.KINDS[kind] + min(level, cls.LEVELS - 1)

    def at(self, tick):
        while len(self.ticks) <= tick:
            values = []
            for rate, state in zip(self.rates, self.state):
                state[0] += rate * self.random.uniform(0.5, 1.5)
                state[1] += rate * self.random.uniform(0.5, 1.5) / 300
                state[2] = abs(state[2] + self.random.gauss(0, 60))
                values += [
                    str(int(state[0])),
                    f"{state[1]:.6f}",
                    re.sub("0+e", "e", f"{int(state[2]) * 4096:.10e}"),
                ]
                values += [str(int(state[0] * share)) for share in (0.3, 0.6, 0.85, 0.97, 0.995, 1)]
            self.ticks.append(values)
        return self.ticks[tick]


def chance(key, share):
    return zlib.crc32(key[::-1].encode()) % 1000 < share * 1000


def rows(prefix, names, labels, kind=None, active=1.0, constant="1"):
    names = [prefix + name for name in (names.split() if isinstance(names, str) else names)]
    return [
        (
            n,
            labels,
            Values.pick(kind, n + labels) if kind and chance(n + labels, active) else constant,
        )
        for n in names
    ]


def histogram(name, labels, active, bounds=BOUNDS):
    def value(kind, level=0):
        return Values.pick(kind, labels, level) if chance(labels, active) else "17"

    return [
        (name + "_bucket", f'{labels},le="{le}"', value("bucket", i)) for i, le in enumerate(bounds)
    ] + [(name + "_sum", labels, value("seconds")), (name + "_count", labels, value("count"))]


def family(name):
    return re.sub("_(bucket|sum|count)$", "", name)


# ---- Pages


def captured_rows(path):
    """The series of a saved text exposition. Zeros stay zero; 40% of the other series and histograms change."""
    parsed = re.findall(r"^([\w:]+)(?:\{(.*)\})? (\S+)", path.read_text(), re.M)
    used = {
        (family(name), labels)
        for name, labels, value in parsed
        if name.endswith("_count") and float(value)
    }
    level, out = collections.Counter(), []
    for name, labels, value in parsed:
        key = family(name), re.sub(r',?\ble="[^"]*"', "", labels)
        labels = re.sub(
            r'\b(le|quantile)="(\d+)"', r'\1="\2.0"', labels
        )  # the form that Prometheus 3 stores
        if (key in used or float(value) not in (0, 1)) and chance(str(key), 0.4):
            if name.endswith("_bucket"):
                value = Values.pick("bucket", str(key), level[key])
                level[key] += 1
            elif name.endswith(("_sum", "_seconds_total")):
                value = Values.pick("seconds", str(key))
            else:
                value = Values.pick(
                    "count" if name.endswith(("_total", "_count")) else "bytes", str(key)
                )
        out.append((name, labels, value))
    return out


def runtime_rows():
    return (
        rows("go_memstats_", [f"class{i}_bytes" for i in range(30)], "", "bytes", 0.5)
        + rows("", "go_goroutines process_resident_memory_bytes", "", "bytes")
        + rows("", "process_cpu_seconds_total", "", "seconds")
    )


def node_rows():
    out = runtime_rows() + rows("node_", "load1 memory_MemAvailable_bytes", "", "bytes")
    out += rows("node_", "memory_MemTotal_bytes", "", constant="6.8719476736e+10")
    out += rows("node_netstat_", [f"Counter{i}" for i in range(200)], "", "count", 0.3)
    for i in range(16):
        for mode in "idle iowait irq nice softirq steal system user".split():
            out += rows("node_", "cpu_seconds_total", f'cpu="{i}",mode="{mode}"', "seconds", 0.7)
        out += rows("node_network_", NETWORK, f'device="eth{i}"', "count", 0.4)
        out += rows(
            "node_filesystem_",
            "avail_bytes size_bytes files files_free",
            f'device="/dev/nvme{i}n1",fstype="ext4",mountpoint="/mnt/disk{i}"',
            "bytes",
            0.4,
        )
    return out


def kubelet_rows():
    out = runtime_rows() + rows("kubelet_", "node_name running_pods running_containers", "")
    for name, i in itertools.product(
        ("runtime_operations", "pod_worker", "cgroup_manager", "pleg_relist"), range(16)
    ):
        out += histogram(f"kubelet_{name}_duration_seconds", f'operation_type="operation_{i}"', 0.3)
    return out


def apiserver_rows():
    out = runtime_rows()
    for i, verb in itertools.product(range(50), ("GET", "LIST", "WATCH", "POST", "PUT", "PATCH")):
        labels = (
            f'component="apiserver",group="group{i % 9}.k8s.io",resource="resource{i}",'
            f'scope="{("cluster", "namespace", "resource")[i % 3]}",subresource="",verb="{verb}",version="v1"'
        )
        for name in ("apiserver_request", "apiserver_request_sli", "etcd_request"):
            out += histogram(name + "_duration_seconds", labels, 0.3)
        for code, active in ((200, 0.5), (404, 0.1), (500, 0.01)):
            out += rows("", "apiserver_request_total", f'code="{code}",{labels}', "count", active)
    return out


def application_rows():
    out = runtime_rows()
    for i in range(12):
        labels = f'handler="/api/v1/endpoint{i}",method="GET"'
        out += histogram("http_request_duration_seconds", labels, 0.6, BOUNDS[1::2])
        for code, active in ((200, 0.9), (404, 0.3), (500, 0.2)):
            out += rows("", "http_requests_total", f'code="{code}",{labels}', "count", active)
    return out


class Pod:
    """One pod and the rows that cAdvisor and kube-state-metrics expose for it."""

    def __init__(self, slot, node, rand):
        self.slot, self.node, self.workload = slot, node, f"service-{slot // 5}"
        self.namespace, self.uid = f"team-{slot // 5 % NAMESPACES}", f"{rand.getrandbits(144):036x}"
        self.replicaset = f"{self.workload}-{zlib.crc32(self.workload.encode()):x}"
        self.name = f"{self.replicaset}-{rand.getrandbits(24):06x}"
        self.containers = {name: f"{rand.getrandbits(256):064x}" for name in ("", "app", "proxy")}
        self.identity = f'namespace="{self.namespace}",pod="{self.name}"'
        self.cadvisor, self.state = self.cadvisor_rows(), self.state_rows()

    def cadvisor_rows(self):
        out = []
        for container, digest in self.containers.items():
            labels = (
                f'container="{container}",id="/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod{self.uid}.slice/'
                f'cri-containerd-{digest}.scope",image="images.example/{self.workload}:1.4.2",name="{digest}",{self.identity}'
            )
            active = 0.8 if container else 0.1
            out += rows(
                "container_cpu_",
                "usage_seconds_total user_seconds_total system_seconds_total",
                labels,
                "seconds",
                active,
            )
            out += rows("container_cpu_cfs_", "periods_total", labels, "count")
            out += rows(
                "container_memory_",
                "working_set_bytes rss cache usage_bytes",
                labels,
                "bytes",
                active,
            )
            out += rows(
                "container_",
                "cpu_cfs_throttled_periods_total memory_swap memory_failcnt memory_mapped_file oom_events_total "
                "processes sockets threads file_descriptors spec_cpu_period spec_cpu_shares",
                labels,
                constant="0",
            )
            out += rows(
                "container_fs_",
                "reads_total writes_total reads_bytes_total writes_bytes_total",
                'device="/dev/nvme0n1",' + labels,
                "count",
                0.3,
            )
            for state in ("running", "sleeping", "stopped", "iowaiting"):
                out += rows("container_", "tasks_state", f'{labels},state="{state}"', constant="0")
                out += rows(
                    "container_",
                    "memory_failures_total",
                    f'{labels},scope="{state}"',
                    "count",
                    active / 2,
                )
            if not container:
                out += rows(
                    "container_network_", NETWORK, 'interface="eth0",' + labels, "count", 0.5
                )
        return out

    def state_rows(self):
        pod = f'{self.identity},uid="{self.uid}"'
        out = rows(
            "kube_pod_",
            "info",
            f'{pod},node="{self.node}",host_network="false",created_by_name="{self.replicaset}"',
        )
        out += rows(
            "kube_pod_",
            "owner",
            f'{pod},owner_kind="ReplicaSet",owner_name="{self.replicaset}",owner_is_controller="true"',
        )
        out += rows(
            "kube_pod_", "created start_time status_scheduled_time", pod, constant="1.7e+09"
        )
        for names, label, values in (
            ("phase", "phase", "Running Pending Failed Succeeded Unknown"),
            ("ready scheduled", "condition", "true false unknown"),
        ):
            for i, value in enumerate(values.split()):
                out += rows(
                    "kube_pod_status_",
                    names,
                    f'{pod},{label}="{value}"',
                    constant="0" if i else "1",
                )
        for container in ("app", "proxy"):
            labels = f'{pod},container="{container}"'
            out += rows(
                "kube_pod_container_",
                "info state_started status_ready status_running status_restarts_total",
                labels,
            )
            for what, amount in (("cpu", "0.25"), ("memory", "5.36870912e+08")):
                out += rows(
                    "kube_pod_container_resource_",
                    "requests limits",
                    f'{labels},node="{self.node}",resource="{what}"',
                    constant=amount,
                )
        if self.slot % 5 == 0:
            namespace = f'namespace="{self.namespace}"'
            out += rows(
                "kube_replicaset_",
                "owner",
                f'{namespace},replicaset="{self.replicaset}",owner_kind="Deployment",owner_name="{self.workload}"',
            )
            out += rows(
                "kube_deployment_",
                "spec_replicas status_replicas_available status_replicas_updated metadata_generation "
                "status_observed_generation",
                f'{namespace},deployment="{self.workload}"',
                constant="5",
            )
        return out


class Page:
    """A text exposition. It is rendered once per interval, so all servers receive the same bytes."""

    def __init__(self, page_rows, timestamps=False):
        self.timestamps = timestamps
        self.replace(page_rows)

    def replace(self, page_rows):
        families, lines = collections.defaultdict(list), []
        family_of = functools.cache(family)
        for row in page_rows:
            families[family_of(row[0])].append(row)
        for name, members in families.items():
            kind = (
                "histogram"
                if members[0][0].endswith("_bucket")
                else "counter"
                if name.endswith("_total")
                else "gauge"
            )
            lines.append(
                f"# HELP {name} The {name.replace('_', ' ')} of this target.\n# TYPE {name} {kind}\n"
            )
            for metric, labels, value in members:
                series = f"{metric}{{{labels}}}".replace("%", "%%") if labels else metric
                lines.append(
                    f"{series} {value if isinstance(value, str) else '%s'}"
                    + ("\0\n" if self.timestamps else "\n")
                )
        self.rows = [row for members in families.values() for row in members]
        self.changing = [value for _, _, value in self.rows if isinstance(value, int)]
        self.template, self.key = "".join(lines), None

    def render(self, values, tick, compress):
        if self.key != (tick, compress):
            text = self.template % tuple(map(values.at(tick).__getitem__, self.changing))
            body = text.replace("\0", f" {int(time.time() * 1000)}").encode()
            self.key, self.body = (tick, compress), gzip.compress(body, 6) if compress else body
        return self.body


Target = collections.namedtuple("Target", "pool host labels page")


class TargetSet:
    """All targets, each on its own loopback address, and their file_sd_configs files."""

    def __init__(self, opt, directory):
        self.opt, self.directory, self.values, self.random = (
            opt,
            directory,
            Values(),
            random.Random(2),
        )
        self.targets, self.served = [], collections.Counter()
        self.nodes = [f"node-{i}" for i in range(opt.nodes)]
        self.pods = [
            Pod(i, self.nodes[i % opt.nodes], self.random) for i in range(opt.nodes * PODS_PER_NODE)
        ]
        pages = {
            "node-exporter": node_rows(),
            "kubelet": kubelet_rows(),
            "apiserver": apiserver_rows(),
            "app": application_rows(),
        }
        pages.update(
            {
                path.stem: captured_rows(path)
                for path in (sorted(opt.pages.glob("*.txt")) if opt.pages else ())
            }
        )
        if pages.keys() & {"cadvisor", "kube-state-metrics"}:
            raise ValueError(
                "--pages: cadvisor and kube-state-metrics are always generated, because their pods must agree"
            )
        pages = {pool: Page(page_rows) for pool, page_rows in pages.items()}
        self.cadvisor = {
            node: Page(self.cadvisor_rows(node), timestamps=True) for node in self.nodes
        }
        self.state = Page(self.state_rows())
        self.add("kube-state-metrics", self.state)
        for node in self.nodes:
            self.add(
                "node-exporter",
                pages["node-exporter"],
                instance=node,
                namespace="monitoring",
                pod="node-exporter-" + node,
            )
            self.add("kubelet", pages["kubelet"], node=node, metrics_path="/metrics")
            self.add(
                "cadvisor",
                self.cadvisor[node],
                job="kubelet",
                node=node,
                metrics_path="/metrics/cadvisor",
            )
        self.applications = {
            pod.slot: self.add(
                "app", pages["app"], namespace=pod.namespace, pod=pod.name, service=pod.workload
            )
            for pod in self.pods[::3]
        }
        for pool in sorted(pages.keys() - {"node-exporter", "kubelet", "app"}) * min(
            3, 1 + opt.nodes // 10
        ):
            self.add(pool, pages[pool], namespace="kube-system")
        self.pools = sorted({target.pool for target in self.targets})
        for pool in self.pools:
            self.write_targets(pool)
        self.history_seconds = HEAD_SECONDS if opt.compaction else opt.history * 60
        self.epoch = time.time() - self.history_seconds
        if opt.compaction:  # Start at a block boundary, so that the block is full.
            self.epoch = (self.epoch - 60) // BLOCK_SECONDS * BLOCK_SECONDS

    def add(self, pool, page, **labels):
        host = f"127.77.{len(self.targets) // 250}.{len(self.targets) % 250 + 1}"
        labels = {
            "job": pool,
            "instance": f"{host}:{self.opt.port}",
            "endpoint": "metrics",
            "service": pool,
            **labels,
        }
        self.targets.append(Target(pool, host, labels, page))
        return self.targets[-1]

    def cadvisor_rows(self, node):
        return [row for pod in self.pods if pod.node == node for row in pod.cadvisor]

    def state_rows(self):
        out = [row for pod in self.pods for row in pod.state]
        for node in self.nodes:
            out += rows("kube_node_", "info", f'node="{node}"')
            for what, amount in (("cpu", "16"), ("memory", "6.8719476736e+10"), ("pods", "110")):
                out += rows(
                    "kube_node_status_",
                    "allocatable capacity",
                    f'node="{node}",resource="{what}"',
                    constant=amount,
                )
        return out

    def write_targets(self, pool):
        groups = [
            {"targets": [f"{t.host}:{self.opt.port}"], "labels": t.labels}
            for t in self.targets
            if t.pool == pool
        ]
        (self.directory / "targets.tmp").write_text(json.dumps(groups))
        (self.directory / "targets.tmp").rename(self.directory / f"{pool}.json")

    def uses_tls(self, pool):
        return pool != "app" and not self.opt.plain

    def scrape_configs(self, scraper):
        return [
            {
                "job_name": pool,
                "scheme": "https" if self.uses_tls(pool) else "http",
                "tls_config": {"insecure_skip_verify": True},
                "metrics_path": "/" + scraper,
                "honor_labels": True,
                "honor_timestamps": False,
                "file_sd_configs": [{"files": [str(self.directory / f"{pool}.json")]}],
                "metric_relabel_configs": [
                    {"action": "drop", "source_labels": source, "regex": regex}
                    for source, regex in DROPS.get(pool, ())
                ],
            }
            for pool in self.pools
        ]

    def replace_pods(self, count):
        chosen = self.random.sample(self.pods, count)
        for old in chosen:
            self.pods[old.slot] = Pod(old.slot, old.node, self.random)
            if old.slot in self.applications:
                self.applications[old.slot].labels["pod"] = self.pods[old.slot].name
        for node in {old.node for old in chosen}:
            self.cadvisor[node].replace(self.cadvisor_rows(node))
        self.state.replace(self.state_rows())
        self.write_targets("app")

    async def respond(self, target, reader, writer):
        try:
            while True:
                request = await reader.readuntil(b"\r\n\r\n")
                compress = (
                    b"gzip" in request and not self.opt.plain and target.page is not self.state
                )
                body = target.page.render(
                    self.values, int((time.time() - self.epoch) / self.opt.interval), compress
                )
                writer.write(
                    b"HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\n%sContent-Length: %d\r\n\r\n%s"
                    % (b"Content-Encoding: gzip\r\n" if compress else b"", len(body), body)
                )
                await writer.drain()
                self.served[request.split()[1][1:].decode()] += len(target.page.rows)
        except OSError, asyncio.IncompleteReadError:
            writer.close()

    async def serve(self):
        key, certificate = self.directory / "key.pem", self.directory / "certificate.pem"
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "rsa:2048",
                "-nodes",
                "-subj",
                "/CN=bench",
                "-keyout",
                key,
                "-out",
                certificate,
            ],
            check=True,
            capture_output=True,
        )
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        for target in self.targets:
            await asyncio.start_server(
                functools.partial(self.respond, target),
                target.host,
                self.opt.port,
                ssl=context if self.uses_tls(target.pool) else None,
            )
        due = 0
        while True:
            await asyncio.sleep(self.opt.interval)
            count, due = divmod(
                due + len(self.pods) * self.opt.churn / 100 * self.opt.interval / 60, 1
            )
            if count:
                self.replace_pods(int(count))


# ---- History, by remote write 1.0


@functools.cache
def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def field(number, data):
    return varint(number << 3 | 2) + varint(len(data)) + data


def snappy_literal(data):
    return varint(len(data)) + b"\xfc" + struct.pack("<I", len(data) - 1) + data


def history_requests(cluster, ticks):
    """Yields requests with a sample of every series for each of the numbered scrapes."""
    stamps = [varint(int(cluster.epoch + tick * cluster.opt.interval) * 1000) for tick in ticks]

    @functools.cache
    def samples(value):
        texts = [
            value if isinstance(value, str) else cluster.values.at(tick)[value] for tick in ticks
        ]
        return b"".join(
            field(2, struct.pack("<BdB", 9, float(text), 16) + stamp)
            for text, stamp in zip(texts, stamps)
        )

    @functools.cache
    def label(pair):
        return field(1, field(1, pair[0].encode()) + field(2, pair[1].encode())) if pair[1] else b""

    @functools.lru_cache(4)
    def kept(pool, page):
        drops = [(source, re.compile(regex)) for source, regex in DROPS.get(pool, ())]
        parse = functools.cache(LABEL.findall)
        series = ((dict(parse(text), __name__=name), value) for name, text, value in page.rows)
        return [
            (labels, value)
            for labels, value in series
            if not any(
                regex.fullmatch(";".join([labels.get(name, "") for name in source]))
                for source, regex in drops
            )
        ]

    encoded = (
        field(1, b"".join(map(label, sorted((target.labels | labels).items()))) + samples(value))
        for target in cluster.targets
        for labels, value in kept(target.pool, target.page)
    )
    while batch := b"".join(itertools.islice(encoded, 2000)):
        yield snappy_literal(batch)


# ---- Rules and queries

Query = collections.namedtuple("Query", "source expr instant")
POD_NODE = "* on (namespace, pod) group_left (node) max by (namespace, pod, node) (kube_pod_info)"
POD_OWNER = "* on (namespace, pod) group_left (owner_name) max by (namespace, pod, owner_name) (kube_pod_owner)"
USAGE = [
    f'container_memory_{what}{{{CADVISOR},image!=""}}'
    for what in ("working_set_bytes", "rss", "cache")
] + [
    f"rate(container_{what}_total{{{CADVISOR}}}[5m])"
    for what in (
        "cpu_usage_seconds",
        "network_receive_bytes",
        "network_transmit_bytes",
        "fs_writes_bytes",
    )
]
LATENCY = "histogram_quantile(0.99, sum by (le, %s) (rate(%s_duration_seconds_bucket[5m])))"
SERVICES = [
    LATENCY % ("verb, resource", "apiserver_request_sli"),
    LATENCY % ("node", "kubelet_pod_worker"),
    LATENCY % ("service", "http_request"),
    "sum by (service, code) (rate(http_requests_total[5m]))",
    'avg by (instance) (rate(node_cpu_seconds_total{mode!~"idle|iowait"}[5m]))',
    "node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes",
]
AD_HOC = [
    Query("ad hoc", expr, instant)
    for expr, instant in (
        (f"sum by (node) (rate(http_request_duration_seconds_bucket[5m]) {POD_NODE})", False),
        (
            'container_memory_rss{pod=~"service-1-.*"} * on (namespace, pod) group_left (host_network) kube_pod_info',
            False,
        ),
        ("topk(10, container_memory_rss / container_memory_working_set_bytes)", False),
        ("rate(container_cpu_usage_seconds_total[5m])", False),
        ('count(container_memory_rss{id=~".*pod[0-9a-f]+7[.]slice.*"})', True),
        ('count({pod=~"(?i).*SERVICE-1[0-9]-.*"})', True),
        ('count by (job) ({__name__=~".+"})', True),
    )
]


def builtin_workload():
    reads = 'verb=~"GET|LIST",subresource!~"exec|log"'
    records = {
        "containers": [f"{usage} {POD_NODE}" for usage in USAGE],
        "services": SERVICES,
        "workloads": [
            f"sum by (namespace, workload) (label_replace(kube_pod_container_resource_{what} {POD_OWNER}, "
            '"workload", "$1", "owner_name", "(.+)-[^-]+"))'
            for what in ("requests", "limits")
        ],
        "objectives": [
            f'sum(rate(apiserver_request_sli_duration_seconds_bucket{{{reads},le=~"1|1.0"}}[{window}])) / '
            f"sum(rate(apiserver_request_sli_duration_seconds_count{{{reads}}}[{window}]))"
            for window in ("5m", "30m", "1h", "6h", "1d", "3d")
        ],
    }
    alerts = [
        "up == 0",
        f'(kube_pod_status_phase{{phase!~"Running|Succeeded"}} > 0) {POD_OWNER}',
        "increase(kube_pod_container_status_restarts_total[15m]) > 3",
        "predict_linear(node_filesystem_avail_bytes[6h], 86400) < 0",
        "rate(container_cpu_cfs_throttled_periods_total[5m]) / rate(container_cpu_cfs_periods_total[5m]) > 0.3",
        "kube_deployment_spec_replicas != kube_deployment_status_replicas_available",
        "topk(50, container_memory_rss)",
    ]
    groups = [
        {
            "name": name,
            "rules": [
                {"record": f"bench:{name}:{i}", "expr": expr} for i, expr in enumerate(exprs)
            ],
        }
        for name, exprs in records.items()
    ]
    groups.append(
        {
            "name": "alerts",
            "rules": [
                {
                    "alert": f"Alert{i}",
                    "expr": expr,
                    "for": "1m",
                    "annotations": {"summary": "{{ $labels.pod }}: {{ $value | humanize }}"},
                }
                for i, expr in enumerate(alerts)
            ],
        }
    )
    queries = [Query("services", expr, False) for expr in SERVICES]
    for usage, instant in itertools.product(USAGE, (False, True)):
        namespace, pod = (
            usage.replace("{", "{" + matcher)
            for matcher in ('namespace="$namespace",', 'pod="$pod",')
        )
        queries += [
            Query("cluster", f"sum by (namespace) ({usage} {POD_NODE})", instant),
            Query("namespace", f"sum by (pod) ({namespace})", instant),
            Query("workloads", f"sum by (owner_name) ({namespace} {POD_OWNER})", instant),
            Query("pod", pod, instant),
        ]
    return groups, queries


def panel_queries(source, node):
    if isinstance(node, dict) and node.get("expr"):
        yield Query(source, node["expr"], bool(node.get("instant")))
    elif isinstance(node, (dict, list)):
        for child in node.values() if isinstance(node, dict) else node:
            yield from panel_queries(source, child)


def load_workload(directory):
    """Rule files, PrometheusRule objects, and Grafana dashboards as JSON files or in ConfigMaps."""
    groups, queries = [], []
    for path in sorted(directory.glob("*.json")):
        queries += panel_queries(path.name, json.loads(path.read_text()))
    for path in sorted(directory.glob("*.y*ml")):
        import yaml

        for document in filter(
            None, yaml.load_all(path.read_text(), getattr(yaml, "CSafeLoader", yaml.SafeLoader))
        ):
            for item in document.get("items", [document]):
                groups += item.get("spec", item).get("groups", [])
                for name, text in item.get("data", {}).items():
                    if name.endswith(".json"):
                        queries += panel_queries(name, json.loads(text))
    return groups, queries


def fill_variables(expr, cluster):
    pod = cluster.pods[0]
    known = {
        "cluster": "",
        "namespace": pod.namespace,
        "pod": pod.name,
        "workload": pod.workload,
        "node": pod.node,
    }
    expr = re.sub(r"\$\{?__\w*(interval|range)\}?", f"{4 * cluster.opt.interval}s", expr)
    expr = expr.replace('instance="$instance"', f'instance="{pod.node}"')
    return re.sub(r"\$\{?([a-z]\w*)\}?", lambda match: known.get(match[1], ".*"), expr)


# ---- Servers


class Server:
    """Prometheus or tocsin."""

    EVALUATIONS = "prometheus_rule_evaluations_total"

    def __init__(self, name, port, opt, directory):
        self.name, self.port, self.rules_port, self.opt = name, port, port, opt
        self.directory, self.processes = directory / name, []
        self.combined = opt.combined and name == "tocsin"
        self.extra_flags, self.external_labels = [], {}
        self.directory.mkdir()

    def commands(self):
        alerting = ["--storage.path=alerts", "--cluster.listen-address="] if self.combined else []
        return [
            [
                getattr(self.opt, self.name),
                "--config.file=config.yml",
                "--storage.tsdb.path=data",
                "--log.level=warn",
                f"--web.listen-address=127.0.0.1:{self.port}",
                "--web.enable-remote-write-receiver",
                *alerting,
                *self.extra_flags,
            ]
        ]

    def configure(self, scrape_configs=(), groups=()):
        timing = dict.fromkeys(
            ("scrape_interval", "scrape_timeout", "evaluation_interval"), f"{self.opt.interval}s"
        )
        (self.directory / "rules.yml").write_text(json.dumps({"groups": groups}))
        config = {"global": timing, "rule_files": ["rules.yml"], "scrape_configs": scrape_configs}
        config["global"]["external_labels"] = self.external_labels
        if self.combined:
            config.update(
                route={"receiver": "none", "group_by": ["namespace"]}, receivers=[{"name": "none"}]
            )
        (self.directory / "config.yml").write_text(json.dumps(config))
        for process in self.processes:
            process.send_signal(signal.SIGHUP)

    def start(self):
        die_with_parent = functools.partial(ctypes.CDLL(None).prctl, 1, signal.SIGKILL)
        with open(self.directory / "log", "a") as log:
            self.processes = [
                subprocess.Popen(
                    command, cwd=self.directory, stdout=log, stderr=log, preexec_fn=die_with_parent
                )
                for command in self.commands()
            ]

    def wait_ready(self):
        deadline = time.monotonic() + 600
        while time.monotonic() < deadline and all(
            process.poll() is None for process in self.processes
        ):
            try:
                if self.call("/-/ready")[0] == self.call("/api/v1/query?query=1")[0] == 200:
                    return
            except OSError:
                pass
            time.sleep(0.5)
        raise RuntimeError(
            f"{self.name} did not start: {(self.directory / 'log').read_text()[-1000:]}"
        )

    def stop(self, how=signal.SIGTERM):
        while self.processes:
            self.processes[-1].send_signal(how)
            self.processes.pop().wait(300)

    def shut_down(self):
        """Stops the server cleanly. Returns the CPU seconds and the seconds that this took."""
        cpu, started = -self.cpu(), time.monotonic()
        while self.processes:
            process = self.processes.pop()
            process.terminate()
            usage = os.wait4(process.pid, 0)[2]  # includes the children that it has waited for
            cpu += usage.ru_utime + usage.ru_stime
        return cpu, time.monotonic() - started

    def crash(self):
        """Kills all processes of the server and waits until they have released their files."""
        pids = self.pids()
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        # Not every build of Python has pidfd_open(). The files are closed with the last thread.
        for pid in pids:
            with contextlib.suppress(OSError):
                status = pathlib.Path(f"/proc/{pid}/status")
                while not re.search(r"(?s)State:\tZ.*Threads:\t1\n", status.read_text()):
                    time.sleep(0.01)
        self.stop(signal.SIGKILL)

    def call(self, path, body=None, headers=None, port=None):
        connection = http.client.HTTPConnection("127.0.0.1", port or self.port, timeout=300)
        try:
            connection.request("POST" if body else "GET", path, body, headers or {})
            response = connection.getresponse()
            data = response.read()
            return response.status, gzip.decompress(data) if response.getheader(
                "Content-Encoding"
            ) == "gzip" else data
        finally:
            connection.close()

    def write(self, body):
        status, text = self.call(
            "/api/v1/write",
            body,
            {"Content-Encoding": "snappy", "Content-Type": "application/x-protobuf"},
        )
        if status >= 300:
            raise RuntimeError(f"{self.name} rejected remote write: {status} {text[:200]}")

    def query(self, query, end):
        """(CPU seconds, number of result series or None after an error)"""
        times = (
            {"time": end}
            if query.instant
            else {"start": end - 3600, "end": end, "step": self.opt.interval}
        )
        path = f"/api/v1/query{'' if query.instant else '_range'}?" + urllib.parse.urlencode(
            {"query": query.expr, **times}
        )
        before = self.cpu()
        status, body = self.call(
            path, headers={} if self.opt.plain else {"Accept-Encoding": "gzip"}
        )
        return self.cpu() - before, body.count(b'"metric":') if status == 200 else None

    def scalar(self, expr):
        result = json.loads(
            self.call("/api/v1/query?" + urllib.parse.urlencode({"query": expr}))[1]
        )["data"]["result"]
        return float(result[0]["value"][1]) if result else 0

    def metric(self, name, port=None):
        text = self.call("/metrics", port=port)[1].decode()
        return sum(map(float, re.findall(rf"^{name}\b.* (\S+)$", text, re.M)))

    def evaluations(self):
        return self.metric(self.EVALUATIONS, self.rules_port)

    def compact(self, body):
        """Sends a write that makes the head too long. Returns the CPU seconds of the compaction."""
        before, deadline = self.cpu(), time.monotonic() + 1800
        self.write(body)
        while time.monotonic() < deadline:
            busy = self.cpu()
            time.sleep(3)
            if self.cpu() - busy < 0.02 and self.metric("prometheus_tsdb_head_truncations_total"):
                if self.metric("prometheus_tsdb_blocks_loaded"):
                    return self.cpu() - before
        raise RuntimeError(f"{self.name} did not compact its head")

    def pids(self):
        """The server's processes and all their descendants."""
        pids = [process.pid for process in self.processes]
        for pid in pids:
            pids += map(
                int, subprocess.run(["pgrep", "-P", str(pid)], capture_output=True).stdout.split()
            )
        return pids

    def cpu(self):
        return sum(
            time.clock_gettime(~pid << 3 | 2) for pid in self.pids()
        )  # as clock_getcpuclockid(3)

    def mib(self, key):
        texts = (pathlib.Path(f"/proc/{pid}/status").read_text() for pid in self.pids())
        return sum(int(re.search(key + r":\s*(\d+)", text)[1]) for text in texts) / 1024


class VictoriaMetrics(Server):
    """Single-node VictoriaMetrics and vmalert, counted together."""

    EVALUATIONS = "vmalert_execution_total"

    def __init__(self, *args):
        super().__init__(*args)
        self.rules_port = self.port + 1

    def commands(self):
        url, interval = f"http://127.0.0.1:{self.port}", f"{self.opt.interval}s"
        return [
            [
                self.opt.victoria_metrics,
                f"-httpListenAddr=127.0.0.1:{self.port}",
                "-storageDataPath=data",
                "-loggerLevel=WARN",
                "-promscrape.config=config.yml",
                "-promscrape.config.strictParse=false",
                "-promscrape.maxScrapeSize=256MiB",
                f"-promscrape.fileSDCheckInterval={interval}",
                "-memory.allowedBytes=2GiB",
                "-search.maxUniqueTimeseries=5000000",
                "-search.maxQueryDuration=2m",
                "-search.maxQueueDuration=2m",
            ],
            [
                self.opt.vmalert,
                f"-httpListenAddr=127.0.0.1:{self.rules_port}",
                "-rule=rules.yml",
                "-loggerLevel=WARN",
                f"-datasource.url={url}",
                f"-remoteWrite.url={url}",
                f"-notifier.url={url}",  # It rejects the alerts, but vmalert needs a notifier.
                f"-evaluationInterval={interval}",
            ],
        ]


# ---- The run


class Benchmark:
    def __init__(self, opt, cluster, servers):
        self.opt, self.cluster, self.servers = (
            opt,
            cluster,
            servers,
        )  # servers: tocsin, Prometheus, then others
        self.figures, self.problems = {}, []

    def each(self, function):
        with concurrent.futures.ThreadPoolExecutor(len(self.servers)) as pool:
            return list(pool.map(function, self.servers))

    def report(self, title, values):
        self.figures[title] = values
        ratios = (
            "".join(f"{value / values[0]:11.2f}x" for value in values[1:]) if values[0] > 0 else ""
        )
        print(f"{title:52}" + "".join(f"{value:12.2f}" for value in values) + ratios, flush=True)
        return values

    def check(self, title, values, tolerance):
        self.report("  check: " + title, values)
        if len(values) == 1:
            return
        if not values[1] or abs(values[0] / values[1] - 1) > tolerance:
            self.problems.append(title)
        elif abs(values[-1] / values[1] - 1) > 0.15:
            print(
                f"  warning: {self.servers[-1].name} did unequal work, so its figures are not comparable"
            )

    def start(self):
        for server in self.servers:
            server.configure()
            server.start()
        self.each(Server.wait_ready)

    def load(self, ticks):
        pending = collections.deque()
        with concurrent.futures.ThreadPoolExecutor(2 * len(self.servers)) as pool:
            for body in history_requests(self.cluster, ticks):
                pending.extend(pool.submit(server.write, body) for server in self.servers)
                while len(pending) > 30:
                    pending.popleft().result()
        for write in pending:
            write.result()

    def restarts(self):
        """The crash comes second, because VictoriaMetrics would lose its newest samples. Prometheus
        keeps its snapshot, which is removed because it would be outdated after a longer run.
        """
        cpu, seconds = zip(*self.each(Server.shut_down))
        self.report("shutdown: CPU s", cpu)
        self.report("shutdown: s", seconds)
        self.start()
        self.report("start after a clean shutdown: CPU s", self.each(Server.cpu))
        self.each(Server.crash)
        for server in self.servers:
            for snapshot in server.directory.glob("data/chunk_snapshot.*"):
                shutil.rmtree(snapshot)
        self.start()
        self.report("start after a crash: CPU s", self.each(Server.cpu))

    def history(self):
        ticks = range(self.cluster.history_seconds // self.opt.interval)
        per_load = WRITE_SECONDS // self.opt.interval
        for first in ticks[::per_load]:
            self.load(ticks[first : first + per_load])
        self.restarts()
        if self.opt.compaction:
            body = next(history_requests(self.cluster, [len(ticks) + 1]))
            self.report("compaction: CPU s", self.each(lambda server: server.compact(body)))
            self.report(
                "restart and compaction: peak RSS, MiB",
                self.each(lambda server: server.mib("VmHWM")),
            )

    def steady(self, phase, groups):
        """Returns each server's CPU seconds per minute and mean RSS."""

        def counters(server):
            return (
                time.monotonic(),
                server.cpu(),
                self.cluster.served[server.name],
                server.evaluations(),
            )

        self.each(lambda server: server.configure(self.cluster.scrape_configs(server.name), groups))
        time.sleep(1.5 * self.opt.interval + 6)  # Prometheus applies new targets after five seconds
        started, before, memory = time.monotonic(), self.each(counters), []
        while (left := started + self.opt.seconds - time.monotonic()) > 0:
            memory.append([server.mib("VmRSS") for server in self.servers])
            time.sleep(min(left, 2))
        elapsed, cpu, samples, evaluations = zip(
            *([b - a for a, b in zip(*pair)] for pair in zip(before, self.each(counters)))
        )
        per_minute = self.report(
            f"{phase}: CPU s per minute", [c * 60 / t for c, t in zip(cpu, elapsed)]
        )
        rss = self.report(
            f"{phase}: mean RSS, MiB", [statistics.mean(column) for column in zip(*memory)]
        )
        self.check(f"{phase}, million samples served", [n / 1e6 for n in samples], 0.1)
        self.check(
            f"{phase}, active series",
            self.each(
                lambda server: server.scalar(
                    "sum(scrape_samples_post_metric_relabeling and up == 1)"
                )
            ),
            0.05,
        )
        if groups:
            self.check("rule evaluations", evaluations, 0.1)
        else:
            self.report(
                "scrape: CPU s per million samples served",
                [c / max(n, 1) * 1e6 for c, n in zip(cpu, samples)],
            )
        return per_minute, rss

    def queries(self, title, queries, end):
        """Returns each server's CPU seconds, counting only queries for which Prometheus returns data."""
        judge = min(1, len(self.servers) - 1)
        results = zip(
            queries, zip(*self.each(lambda server: [server.query(query, end) for query in queries]))
        )
        results = [(query, result) for query, result in results if result[judge][1]]
        self.figures[title + ", per query"] = results
        columns = list(zip(*(result for _, result in results)))
        cpu = self.report(
            f"{title}, {len(results)} queries: CPU s",
            [sum(c for c, _ in column) for column in columns],
        )
        self.check(
            f"{title}, result series", [sum(n or 0 for _, n in column) for column in columns], 0.05
        )
        for server, column in zip(self.servers, columns):
            if failed := sum(n is None for _, n in column):
                print(f"  {server.name}: {failed} queries failed")
                if server is self.servers[0]:
                    self.problems.append(f"{title}, failed queries")
        return cpu

    def run(self, groups, queries):
        """Returns each server's total CPU and RSS."""
        opt, pages = self.opt, [target.page for target in self.cluster.targets]
        samples = sum(len(page.rows) for page in pages)
        print(
            f"{len(pages)} targets, {samples} samples every {opt.interval} s, {sum(len(p.changing) for p in pages) / samples:.0%} changing, "
            f"{sum(len(p.template) for p in pages) // samples} bytes each; {sum(len(group['rules']) for group in groups)} rules"
        )
        print(
            " " * 52
            + "".join(f"{server.name:>12}" for server in self.servers)
            + "   peers / tocsin",
            flush=True,
        )
        self.start()
        if self.cluster.history_seconds:
            self.history()
        threading.Thread(target=lambda: asyncio.run(self.cluster.serve()), daemon=True).start()
        scrape, _ = self.steady("scrape", [])
        both, rss = self.steady("scrape and rules", groups)
        self.report(
            "rules alone (difference): CPU s per minute", [b - s for b, s in zip(both, scrape)]
        )
        end = (int(time.time()) // opt.interval - 1) * opt.interval
        queries = [
            query._replace(expr=fill_variables(query.expr, self.cluster)) for query in queries
        ]
        queries = list({(query.expr, query.instant): query for query in queries}.values())
        self.each(Server.configure)
        time.sleep(
            2.5 * opt.interval
        )  # staleness markers are written two intervals after a target is removed
        self.queries("dashboards", queries, end - opt.interval)
        refresh = self.queries("dashboard refresh", queries, end)
        self.queries("ad hoc", AD_HOC, end)
        self.report("peak RSS, MiB", self.each(lambda server: server.mib("VmHWM")))
        return self.report(
            "total: CPU s per ten minutes", [10 * b + r for b, r in zip(both, refresh)]
        ), rss


def options():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    for name in ("tocsin", "prometheus", "victoria-metrics", "vmalert"):
        add(
            "--" + name,
            type=os.path.abspath,
            metavar="PATH",
            required=name == "tocsin",
        )
    add(
        "--pages",
        type=pathlib.Path,
        metavar="DIR",
        help="saved /metrics pages named JOB.txt: node-exporter, kubelet, apiserver "
        "and app replace the generated page, any other name adds a job",
    )
    add(
        "--rules",
        type=pathlib.Path,
        metavar="DIR",
        help="rule files and Grafana dashboards, such as kube-prometheus's manifests",
    )
    add("--nodes", type=int, default=36, help="about 8,000 series each (default 36)")
    add(
        "--interval",
        type=int,
        default=30,
        help="scrape and evaluation interval in seconds (default 30)",
    )
    add(
        "--seconds",
        type=int,
        default=120,
        help="length of each measured phase, a multiple of the interval (default 120)",
    )
    add(
        "--history",
        type=int,
        default=55,
        choices=range(60),
        metavar="0..59",
        help="minutes of history (default 55)",
    )
    add(
        "--compaction",
        action="store_true",
        help="load three hours of history instead, and measure a head compaction",
    )
    add("--churn", type=float, default=1, help="percentage of pods replaced per minute (default 1)")
    add(
        "--combined",
        action="store_true",
        help="tocsin also routes its alerts, and serves both APIs on one listener",
    )
    add(
        "--prometheus-snapshot",
        action="store_true",
        help="run Prometheus with --enable-feature=memory-snapshot-on-shutdown",
    )
    add("--plain", action="store_true", help="no TLS and no gzip, to show what they cost")
    add("--port", type=int, default=25000, help="first of five loopback ports (default 25000)")
    add(
        "--keep",
        type=pathlib.Path,
        metavar="DIR",
        help="new directory in which data, logs and figures.json (with each query) are kept",
    )
    add("--min-cpu-ratio", type=float, default=0)
    add("--min-rss-ratio", type=float, default=0)
    opt = parser.parse_args()
    if bool(opt.victoria_metrics) != bool(opt.vmalert):
        parser.error("--victoria-metrics and --vmalert must be given together")
    if not opt.prometheus and (opt.victoria_metrics or opt.min_cpu_ratio or opt.min_rss_ratio):
        parser.error("a comparison needs --prometheus")
    if opt.compaction and opt.victoria_metrics:
        parser.error("--compaction does not apply to VictoriaMetrics")
    if opt.seconds % opt.interval:
        parser.error("--seconds must be a multiple of --interval")
    if any(directory and not directory.is_dir() for directory in (opt.pages, opt.rules)):
        parser.error("--pages and --rules must be directories")
    return opt


def main():
    opt = options()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    groups, queries = builtin_workload()
    if opt.rules:
        loaded_groups, loaded_queries = load_workload(opt.rules)
        groups, queries = loaded_groups or groups, loaded_queries or queries
    with tempfile.TemporaryDirectory(prefix="production-") as scratch:
        directory = (opt.keep or pathlib.Path(scratch)).resolve()
        directory.mkdir(parents=True, exist_ok=not opt.keep)
        servers = [Server("tocsin", opt.port + 1, opt, directory)]
        if opt.prometheus:
            servers.append(Server("prometheus", opt.port + 2, opt, directory))
            if opt.prometheus_snapshot:
                servers[-1].extra_flags.append("--enable-feature=memory-snapshot-on-shutdown")
        if opt.victoria_metrics:
            servers.append(VictoriaMetrics("victoria", opt.port + 3, opt, directory))
        benchmark = Benchmark(opt, TargetSet(opt, directory), servers)
        try:
            cpu, rss = benchmark.run(groups, queries)
        finally:
            (directory / "figures.json").write_text(json.dumps(benchmark.figures))
            for server in servers:
                server.stop(signal.SIGKILL)
    if not opt.prometheus:
        return 2 if benchmark.problems else 0
    if benchmark.problems:
        print("INVALID: tocsin and Prometheus did unequal work: " + "; ".join(benchmark.problems))
    print(
        " ".join(
            f"{prefix}cpu_ratio={c / cpu[0]:.2f} {prefix}rss_ratio={r / rss[0]:.2f}"
            for prefix, c, r in zip(("", "victoria_"), cpu[1:], rss[1:])
        )
    )
    return (
        2
        if benchmark.problems
        else int(cpu[1] / cpu[0] < opt.min_cpu_ratio or rss[1] / rss[0] < opt.min_rss_ratio)
    )


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Exception:  # keep status 1 for a missed ratio
        traceback.print_exc()
        sys.exit(2)
