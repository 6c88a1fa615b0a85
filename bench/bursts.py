"""./dev bench bursts: measures cost and delay when thousands of groups are due within one second.

Three tocsin nodes run with the default peer timeout. The cases are a healthy receiver, a receiver
that returns 500 for a minute, and one replica that cannot reach the receiver.
"""

import asyncio
import json
import os
import threading
import time
from collections import Counter

import cluster as cluster_bench
from harness import Peer, scratch

CONFIG = """
route: {receiver: hook, group_by: [alertname], group_wait: 10s, group_interval: 100s, repeat_interval: 4h}
receivers:
- name: hook
  webhook_configs: [{url: "http://127.0.0.1:%d/", send_resolved: true}]
"""
PEER_TIMEOUT = 15


class Receiver:
    """Records when each group's firing and resolved notifications were accepted. It uses one thread
    and no HTTP library, because a slow receiver would distort the measurement.
    """

    def __init__(self):
        self.fired, self.resolved, self.last, self.fails_until, self.rejected = (
            Counter(),
            Counter(),
            0.0,
            0.0,
            0,
        )
        self.port, started = 0, threading.Event()
        receiver = self

        class Connection(asyncio.Protocol):
            def connection_made(self, transport):
                self.transport, self.data = transport, b""

            def data_received(self, data):
                self.data += data
                while True:
                    head, found, rest = self.data.partition(b"\r\n\r\n")
                    if not found:
                        return
                    length = int(head.lower().partition(b"content-length:")[2].partition(b"\r")[0])
                    if len(rest) < length:
                        return
                    self.data = rest[length:]
                    self.transport.write(receiver.receive(rest[:length]))

        async def serve():
            server = await asyncio.get_running_loop().create_server(
                Connection, "127.0.0.1", 0, backlog=1024
            )
            self.port = server.sockets[0].getsockname()[1]
            started.set()
            await server.serve_forever()

        threading.Thread(target=lambda: asyncio.run(serve()), daemon=True).start()
        started.wait()

    def receive(self, body):
        if time.monotonic() < self.fails_until:
            self.rejected += 1
            return b"HTTP/1.1 500 Down\r\nContent-Length: 0\r\n\r\n"
        message = json.loads(body)
        (self.fired if message["status"] == "firing" else self.resolved)[message["groupKey"]] += 1
        self.last = time.monotonic()
        return b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"


class Cluster:
    """Three tocsin nodes, named in position order. The first may be unable to reach the receiver."""

    def __init__(self, binary, receiver, cut):
        ports, self.nodes = [cluster_bench.gossip_port() for _ in range(3)], []
        for i, gossip in enumerate(ports):
            directory = scratch()
            config = os.path.join(directory, "config.yml")
            with open(config, "w", encoding="utf-8") as f:
                f.write(CONFIG % (1 if cut and i == 0 else receiver.port))
            self.nodes.append(
                Peer(
                    binary,
                    "tocsin",
                    [
                        f"--config.file={config}",
                        f"--storage.path={directory}",
                        "--web.listen-address=127.0.0.1:{port}",
                        f"--cluster.listen-address=127.0.0.1:{gossip}",
                        f"--cluster.peer-name={'abc'[i]}",
                        "--cluster.settle-timeout=5s",
                        "--log.level=info",
                        *[f"--cluster.peer=127.0.0.1:{p}" for p in ports if p != gossip],
                    ],
                    ready="/-/healthy",
                )
            )
        self.kind = "tocsin"
        cluster_bench.Cluster.agree(self)

    def stop(self):
        for node in self.nodes:
            node.stop()


LOOPS = ("gossip", "alert", "notify")


def turns(node):
    """Returns the histogram of iteration durations for each event loop, with bounds in seconds."""
    loops = {}
    for line in node.call("GET", "/metrics").decode().splitlines():
        if line.startswith("tocsin_loop_lag_seconds_bucket"):
            loop, le = (
                line.partition('loop="')[2].partition('"')[0],
                line.partition('le="')[2].partition('"')[0],
            )
            loops.setdefault(loop, {})[float(le)] = float(line.rpartition(" ")[2])
    return loops


def lag(before, after, loop, part=0.99):
    """Returns the upper bound in ms of the bucket that holds this quantile of the iterations
    between two snapshots.
    """
    bounds = sorted(after[loop])
    counts = [after[loop][le] - before[loop][le] for le in bounds]
    if not counts[-1]:
        return 0.0
    return 1000 * next(le for le, count in zip(bounds, counts) if count >= counts[-1] * part)


def suspicions(node):
    with open(node.log.name, encoding="utf-8", errors="replace") as f:
        return sum("Probe of peer " in line for line in f)


def post(cluster, names, ends):
    stamp = cluster_bench.stamp(time.time() - 5)
    body = [
        json.dumps(
            [
                {"labels": {"alertname": n}, "startsAt": stamp, "endsAt": cluster_bench.stamp(ends)}
                for n in names[at : at + 1000]
            ]
        )
        for at in range(0, len(names), 1000)
    ]
    threads = [
        threading.Thread(target=lambda n=node: [n.call("POST", "/api/v2/alerts", b) for b in body])
        for node in cluster.nodes
    ]
    for t in threads:
        t.start()
    for t in threads:
        t.join()


def wait_for(seen, count, seconds):
    cluster_bench.until(lambda: len(seen) >= count, seconds, 0.05)


def failures(cluster, reason):
    return sum(
        float(line.rpartition(" ")[2])
        for n in cluster.nodes
        for line in n.call("GET", "/metrics").decode().splitlines()
        if line.startswith("alertmanager_notifications_failed_total") and reason in line
    )


def burst(binary, groups, fails=0, cut=False):
    receiver = Receiver()
    cluster = Cluster(binary, receiver, cut)
    names = [f"g{i}" for i in range(groups)]
    before, wire = [turns(n) for n in cluster.nodes], cluster_bench.gossip_bytes(cluster)
    if fails:
        receiver.fails_until = time.monotonic() + 10 + fails
    posted = time.monotonic()
    post(cluster, names, time.time() + 3600)
    due = max(posted + 10, receiver.fails_until)
    wait_for(receiver.fired, groups, 10 + fails + 150)
    late, busy = receiver.last - due, time.monotonic() - posted
    wire = (cluster_bench.gossip_bytes(cluster) - wire) / 3 / busy
    post(cluster, names, time.time() - 1)
    wait_for(receiver.resolved, groups, 120)
    after = [turns(n) for n in cluster.nodes]  # The cluster is idle from here on.
    time.sleep(PEER_TIMEOUT * 2 + 5)
    figures = [
        groups - len(receiver.fired),
        sum(receiver.fired.values()) - len(receiver.fired),
        groups - len(receiver.resolved),
        sum(receiver.resolved.values()) - len(receiver.resolved),
        late,
        *(max(lag(a, b, loop) for a, b in zip(before, after)) for loop in LOOPS),
        sum(suspicions(n) for n in cluster.nodes),
        wire / 1000,
        sum(cluster_bench.metric(n, "tocsin_lease_request_timeouts_total") for n in cluster.nodes),
        failures(cluster, "contextDeadlineExceeded"),
    ]
    cluster.stop()
    return figures


COLUMNS = (
    ("silent", "firing", 7, 0),
    ("repeated", "firing", 8, 0),
    ("silent", "resolved", 9, 0),
    ("repeated", "resolved", 9, 0),
    ("last after", "due, s", 11, 1),
    *((loop + " p99", "<= ms", 10, 1) for loop in LOOPS),
    ("sus-", "pects", 6, 0),
    ("gossip", "KB/s", 7, 1),
    ("lease", "timeouts", 11, 0),
    ("timed", "out", 6, 0),
)
FORMS = (
    ("", {}),
    (", 500 for a minute", {"fails": 60}),
    (", the first one cut off", {"cut": True}),
)


def run(opt):
    binary = os.path.join(opt.bin, "tocsin")
    for line in range(2):
        print(" " * 34 + "".join(f"{c[line]:>{c[2]}}" for c in COLUMNS))
    for groups in (2000,) if opt.quick else (2000, 20000):
        for what, more in FORMS:
            title = f"{groups:,} groups{what}"
            if opt.only in title:
                figures = burst(binary, groups, **more)
                print(
                    title.ljust(34)
                    + "".join(f"{f:>{c[2]}.{c[3]}f}" for f, c in zip(figures, COLUMNS)),
                    flush=True,
                )
