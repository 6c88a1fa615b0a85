"""./dev bench long_range: queries over 30 days (7 with --quick) of short-lived pods.

The data has a sample every minute for 200 pods at a time, each of which lives for four hours, and
for 320 series that exist throughout. tocsin receives it by remote write, and both servers then read
copies of that data directory. Each query runs on a freshly started server, so that the peak memory
belongs to that query.
"""

import json
import os
import shutil
import struct
import time
import urllib.parse

from harness import Peer, scratch, show

HOUR, PODS, POD_HOURS, NODES, STABLE = 3600, 200, 4, 20, 320
JOIN = (
    "sum by (node) (rate(container_cpu_usage_seconds_total[31m]) * on (namespace, pod) "
    "group_left (node) topk by (namespace, pod) (1, max by (namespace, pod, node) (kube_pod_info)))"
)
QUERIES = {
    "join": JOIN,
    "topk over pods": "topk(10, sum by (pod) (rate(container_cpu_usage_seconds_total[31m])))",
    "stable series": "sum by (instance) (rate(node_cpu_seconds_total[31m]))",
}


def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def field(number, data):
    return varint(number << 3 | 2) + varint(len(data)) + data


def encode_series(labels, samples):
    pairs = (
        field(1, field(1, k.encode()) + field(2, v.encode())) for k, v in sorted(labels.items())
    )
    return field(1, b"".join(pairs) + samples)


def write_request(start, hour):
    """Returns one hour of all series as a remote write request, in Snappy's literal format."""
    minutes = range(hour * 60, hour * 60 + 60)
    stamps = [varint((start + 60 * m) * 1000) for m in minutes]

    def samples(values):
        return b"".join(field(2, struct.pack("<BdB", 9, v, 16) + t) for v, t in zip(values, stamps))

    counters = [samples((m * 7 + m * k % 5) * (k + 1) / 100 for m in minutes) for k in range(16)]
    ones = samples([1] * 60)
    series = []
    for slot in range(PODS):
        generation = (hour + slot) // POD_HOURS
        pod = {"namespace": f"team-{slot % 12}", "pod": f"service-{slot}-{generation:05x}"}
        usage = {"__name__": "container_cpu_usage_seconds_total", "container": "app"}
        info = {"__name__": "kube_pod_info", "node": f"node-{(slot + generation) % NODES}"}
        series += [encode_series(pod | usage, counters[slot % 16]), encode_series(pod | info, ones)]
    for i in range(STABLE):
        labels = {"__name__": "node_cpu_seconds_total", "instance": f"node-{i // 16}"}
        series.append(encode_series(labels | {"cpu": str(i % 16)}, counters[i % 16]))

    data = b"".join(series)
    return varint(len(data)) + b"\xfc" + struct.pack("<I", len(data) - 1) + data


def start_server(binary, name, data, *flags):
    config = os.path.join(os.path.dirname(data), "prometheus.yml")
    with open(config, "w", encoding="utf-8") as f:
        f.write("scrape_configs: []\n")
    common = [f"--config.file={config}", f"--storage.tsdb.path={data}"]
    common += ["--storage.tsdb.retention.time=400d", "--web.listen-address=127.0.0.1:{port}"]
    return Peer(binary, name, [*common, *flags], wait=600)


def wait_for_compaction(server):
    """Returns when the head has been written to blocks and the server has become idle."""
    for _ in range(600):
        before = server.cpu()
        time.sleep(3)
        head = json.loads(server.call("GET", "/api/v1/status/tsdb"))["data"]["headStats"]
        if head["maxTime"] - head["minTime"] <= 3 * HOUR * 1000 and server.cpu() - before < 0.05:
            return
    raise SystemExit("the compaction did not finish")


def load(tocsin, start, hours):
    data = os.path.join(scratch(), "data")
    server = start_server(tocsin, "tocsin", data, "--web.enable-remote-write-receiver")
    headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
    for hour in range(hours):
        server.connection.request("POST", "/api/v1/write", write_request(start, hour), headers)
        response = server.connection.getresponse()
        if response.read() or response.status != 204:
            raise SystemExit(f"remote write failed with status {response.status}")
    wait_for_compaction(server)
    server.stop()
    return data


def measure(server, query, start, end, step):
    """Returns the CPU seconds of one range query, and its number of samples."""
    target = urllib.parse.urlencode({"query": query, "start": start, "end": end, "step": step})
    before = server.cpu()
    result = json.loads(server.call("GET", "/api/v1/query_range?" + target))["data"]["result"]
    return server.cpu() - before, sum(len(series["values"]) for series in result)


def run(opt):
    hours, step = (7 if opt.quick else 30) * 24, 1800
    start = (int(time.time()) // HOUR - hours) * HOUR
    end = start + (hours - 1) * HOUR
    tocsin = os.path.join(opt.bin, "tocsin")
    own_data = load(tocsin, start, hours)
    peer_data = shutil.copytree(own_data, os.path.join(scratch(), "data"))

    rows = []
    for name, query in QUERIES.items():
        figures = []
        for binary, data in ((opt.prometheus, peer_data), (tocsin, own_data)):
            server = start_server(binary, os.path.basename(binary), data)
            first, samples = measure(server, query, start, end, step)
            peak = server.memory()[2]
            again, _ = measure(server, query, start + step, end + step, step)
            figures.append((first, peak, again, samples))
            server.stop()

        peer, own = figures
        if peer[3] != own[3]:
            raise SystemExit(f"{name}: the results have {peer[3]} and {own[3]} samples")
        rows.append((f"{name}: CPU", peer[0], own[0], "s", False, ""))
        rows.append((f"{name}: peak memory", peer[1], own[1], "MiB", False, ""))
        rows.append((f"{name}: CPU one step later", peer[2], own[2], "s", False, ""))
    show(f"Range queries over {hours // 24} days of short-lived pods", rows)
