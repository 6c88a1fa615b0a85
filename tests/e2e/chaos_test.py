"""Runs three replicas under load while a scheduler injects faults into them and their dependencies.
In the first test, at least one replica is healthy at any time. In the second, each fault hits all
replicas at once. Afterwards, a model that knows only the alerts sent and the notifications received
reports what is missing.

`./dev chaos SECONDS SEED` runs the test for longer. The seed reproduces the fault plan, but not the
interleaving. With TOCSIN_KEEP=1, the logs and the timeline of a run are kept.
"""

import collections
import contextlib
import itertools
import math
import re

import pytest

from net_cluster_lib import *
from net_lib import Resolver, Tmpfs
from s3_server import S3
from tsdb_lib import write_request

pytestmark = pytest.mark.release

SEND_EVERY, ALERT_TTL, GROUP_INTERVAL = 3, 30, 5
# The notification deadline in seconds. The healthy replica may have to wait for both peers. An
# alert that resolves sooner need not be notified.
NOTIFIED_WITHIN = 20
# The seconds allowed for a silence to reach all replicas, and for the cluster to settle after the
# last fault.
SOON = 12
TARGETS, TARGET_DOWN = (
    4,
    NOTIFIED_WITHIN + 10,
)  # The targets fail in rotation. Two scrapes and two evaluations precede the alert.
OF_REPLICAS = (
    "kill",
    "damage",
    "stop",
    "pause",
    "cut",
    "loss",
    "delay",
    "disk",
    "clock",
    "dns",
    "proxy",
)
PARTITIONS = (
    "cut",
    "delay",
    "loss",
    "dns",
)  # Gossip is delayed, or a peer takes over a stalled attempt.
# A replica with a wrong clock orders log entries and alerts differently from its peers, and a
# suspended one acts on old state. Neither may cause a missed notification.
UNSYNCHRONIZED = ("clock", "pause")
HALTS, HALTED = (
    ("kill", "damage", "pause"),
    "halted in a delivery",
)  # The notification was delivered, but its sender cannot inform its peers.
OF_OTHERS = ("receiver", "target", "bucket")
# The faults that hit all replicas at once, and the built-in alert that must report each.
OF_ALL = {
    "metrics_crash": "TocsinMetricsProcessDown",
    "metrics_hang": "TocsinMetricsProcessDown",
    "disk": "TocsinDiskNearlyFull",
    "alert_flood": "TocsinAlertsRejected",
    "series_flood": "TocsinLoadShedding",
}

PROMETHEUS = """
global: {{scrape_interval: 2s, evaluation_interval: 2s, external_labels: {{replica: "${{REPLICA}}"}}}}
alerting: {{alert_relabel_configs: [{{action: labeldrop, regex: replica}}]}}
rule_files: [{rules}]
scrape_configs: {jobs}
"""

Alert = collections.namedtuple("Alert", "name begin end tag")
Page = collections.namedtuple(
    "Page", "at name status node seen_by"
)  # seen_by is the replica whose rule produced the alert, if any.
Fault = collections.namedtuple("Fault", "kind node begin end skew", defaults=[0])


def plan(rng, seconds, kinds):
    """Returns the faults ordered by start time, in seconds. Every kind occurs once before any
    repeats. At most two replicas are faulty at a time, with one fault each.
    """
    faults, deck, busy, at = [], [], collections.defaultdict(float), 0
    while (at := at + rng.uniform(0.2, min(6, seconds / 20))) < seconds:
        free = [i for i in range(3) if busy[i] < at]
        deck = deck or rng.sample(kinds, len(kinds))
        kind = next((k for k in deck if busy[k] < at and (k in OF_OTHERS or len(free) > 1)), None)
        if not kind:
            continue
        deck.remove(kind)
        end = at + (TARGET_DOWN if kind == "target" else rng.uniform(1, min(15, seconds / 6)))
        skew = rng.choice((-1, 1)) * rng.randint(6, 60) if kind == "clock" else 0
        node = rng.choice(free) if kind in OF_REPLICAS else None
        busy[node] = end
        busy[kind] = end + (NOTIFIED_WITHIN if kind in OF_OTHERS else 0)
        faults.append(Fault(kind, node, at, end, skew))
    return faults


def plan_for_all(rng, seconds, kinds):
    """Returns faults that hit all replicas, one kind at a time and each kind at least once. They last
    long enough for a hang to be detected. A target fails last, to show that the rules work again.
    """
    faults, deck, at = [], rng.sample(kinds, len(kinds)), 0
    while deck:
        kind, end = deck.pop(), at + rng.uniform(12, 15)
        faults += [Fault(kind, node, at, end) for node in range(3)]
        at = end + 5
        if not deck and at < seconds:
            deck = rng.sample(kinds, len(kinds))
    return [*faults, Fault("target", None, at, at + TARGET_DOWN)]


def write_file(name, text):
    path = os.path.join(scratch(), name)
    with open(path, "w", encoding="ascii") as f:
        f.write(text)
    return path


class Replica(NetNode):
    """A replica with its own disk and clock, which finds its peers and the receiver through DNS.
    Two replicas keep their names across restarts, and one gets a new name.
    """

    def __init__(self, fixture, index, disk, resolv, flags):
        self.disk, self.store, self.clock = disk, disk.path + "/store", Clock()
        flags = [
            f"--storage.tsdb.path={self.store}",
            f"--web.external-url=http://n{index}",
            *flags,
        ] + [f"--cluster.peer-name=n{index}"] * (index < 2)
        super().__init__(
            fixture, index, [f"n{i}.test:{PORT}" for i in range(3) if i != index], resolv, flags
        )

    def begin(self, wait=True, **_):
        super().begin(storage=self.disk.path, env={"REPLICA": str(self.index), **self.clock.env})

    def queue(self, verb, *how):
        """Configures the outgoing queueing discipline. Returns whether the kernel supports it."""
        return (
            subprocess.run(
                ["tc", "qdisc", verb, "dev", "eth0", "root", *how],
                capture_output=True,
                preexec_fn=into(self.cluster.net.spaces[self.index]),
            ).returncode
            == 0
        )

    def metrics_pid(self):
        return int(re.findall(r'"Started the metrics process" pid=(\d+)', self.output())[-1])

    def blocks(self):
        return {name for name in os.listdir(self.store) if len(name) == 26}


class Targets:
    def __init__(self, host):
        self.down = down = set()

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                self.close_connection = self.path[1:] in down
                if not self.close_connection:
                    self.wfile.write(
                        b"HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: 4\r\n\r\nm 1\n"
                    )

        server = http.server.ThreadingHTTPServer((host, 0), Handler)
        server.handle_error = lambda *_: None  # Clients get killed.
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.names = [f"Down{i}" for i in range(TARGETS)]
        rules = [{"alert": n, "expr": f'up{{job="{n}"}} == 0', "for": "2s"} for n in self.names]
        jobs = [
            {
                "job_name": n,
                "metrics_path": "/" + n,
                "static_configs": [{"targets": [f"{host}:{server.server_port}"]}],
            }
            for n in self.names
        ]
        self.config = PROMETHEUS.format(
            rules=write_file("rules.yml", json.dumps({"groups": [{"name": "g", "rules": rules}]})),
            jobs=json.dumps(jobs),
        )


class Fixture(NetCluster):
    """The replicas and their environment. Cleanup actions are registered with `afterwards`."""

    def __init__(self, seconds, afterwards, more_flags):
        super().__init__(3, start=False, receiver=Receiver, interval=f"{GROUP_INTERVAL}s")
        disks, here = [afterwards.enter_context(Tmpfs("48m")) for _ in self.nodes], f"{NET}.1"
        afterwards.callback(self.end)
        Resolver(
            here, {"pager.test": [here], **{f"n{n.index}.test": [n.host] for n in self.nodes}}.get
        )
        self.bucket, self.targets = S3(here), Targets(here)
        self.config = self.config.replace(here, "pager.test") + self.targets.config
        flags = [
            "--web.enable-remote-write-receiver",
            "--rules.alert.resend-delay=3s",
            "--sandbox",
            *more_flags,
            f"--objstore.config={self.bucket.config}",
            *[
                f"--storage.tsdb.{m}-block-duration={min(seconds // 3, 120)}s"
                for m in ("min", "max")
            ],
        ]
        resolv = write_file("resolv.conf", f"nameserver {here}\n")
        self.nodes = [Replica(self, i, disk, resolv, flags) for i, disk in enumerate(disks)]
        self.start()


class Load:
    """Generates the load: alerts that are resent to every replica as Prometheus does, silences, and
    remote write samples.
    """

    def __init__(self, cluster, rng):
        self.cluster, self.rng, self.alerts, self.silences, self.rejected = cluster, rng, [], {}, 0
        self.samples = [
            [] for _ in cluster.nodes
        ]  # The timestamps of the samples that each replica has acknowledged, until verified.
        self.samples_checked, self.samples_lost = 0, []
        self.ending = False
        self.threads = [
            threading.Thread(target=work, args=(node,), daemon=True)
            for node in cluster.nodes
            for work in (self.send, self.write)
        ]
        for thread in self.threads:
            thread.start()

    def current(self):
        now = time.time()
        for a in list(self.alerts):
            if now < a.end + 60:
                yield alert(
                    a.name, {"tag": a.tag}, starts=a.begin, ends=min(a.end, now + ALERT_TTL)
                )

    def send(self, node):
        while not self.ending:
            began = time.monotonic()
            try:
                node.send_request("POST", "/api/v2/alerts", list(self.current()))
            except (OSError, http.client.HTTPException, AssertionError):
                pass  # Prometheus also retries.
            time.sleep(max(0.0, SEND_EVERY - (time.monotonic() - began)))

    def write(self, node):
        while not self.ending:
            at = int(time.time() * 1000)
            body = write_request([({"__name__": "written"}, [(at, 1.0)])])
            try:
                if (
                    call(
                        WEB,
                        "POST",
                        "/api/v1/write",
                        body,
                        {"Content-Encoding": "snappy"},
                        timeout=3,
                        host=node.host,
                    )[0]
                    == 204
                ):
                    self.samples[node.index].append(at)
            except (OSError, http.client.HTTPException):
                pass
            time.sleep(0.1)

    def fire(self, seconds, tag=""):
        now = time.time()
        self.alerts.append(Alert(f"a{len(self.alerts)}", now, now + seconds, tag))

    def mute(self):
        """Creates a silence on any replica that responds. Only acknowledged silences are recorded."""
        tag = f"quiet{len(self.silences) + self.rejected}"
        try:
            self.silences[tag] = (
                time.time(),
                self.rng.choice(self.cluster.nodes).make_silence(tag),
            )
        except (OSError, http.client.HTTPException, AssertionError):
            self.rejected += 1

    def go_on(self, seconds):
        rng, end = self.rng, time.time() + seconds
        while time.time() < end:
            self.fire(rng.uniform(NOTIFIED_WITHIN, NOTIFIED_WITHIN + min(seconds, 120) / 3))
            if rng.random() < 0.1:
                self.mute()
            known = [tag for tag, (at, _) in self.silences.items() if at + SOON < time.time()]
            if known and rng.random() < 0.2:
                self.fire(rng.uniform(5, 20), rng.choice(known))
            time.sleep(rng.uniform(0.2, 1.5))

    def look_for_samples(self, node):
        """Verifies the samples that were acknowledged since the last call."""
        due = list(self.samples[node.index])
        if not due:
            return
        query = f"/api/v1/query?query=written[{due[-1] - due[0] + 1}ms]&time={due[-1] / 1000}"
        found = wait_for(
            f"{node.name} answers a query", lambda: node.send_request("GET", query), 60, 0.1
        )["data"]["result"]
        there = {round(at * 1000) for series in found for at, _ in series["values"]}
        del self.samples[node.index][: len(due)]
        self.samples_checked += len(due)
        self.samples_lost += [(node.name, t / 1000) for t in due if t not in there]


class FaultInjector:
    """Executes a fault plan. Each kind of fault is a generator method that injects the fault,
    yields, and repairs it.
    """

    def __init__(self, fixture, load, rng):
        self.fixture, self.load, self.rng = fixture, load, rng
        self.faults, self.outages, self.corrupted = [], [], []

    def follow(self, faults):
        start, running = time.time(), {}
        for at, f in sorted(
            ((at, f) for f in faults for at in (f.begin, f.end)), key=lambda step: step[0]
        ):
            time.sleep(max(0.0, start + at - time.time()))
            if at == f.begin:
                node = None if f.node is None else self.fixture.nodes[f.node]
                assert not node or node.alive(), (
                    f"{node.name} ended by itself; damaged: {self.corrupted[-3:]}\n{node.output()[-1500:]}"
                )
                running[f] = time.time(), getattr(self, f.kind)(node, f)
                if next(running[f][1], "cannot") == "cannot":
                    del running[f]
            elif f in running:
                began, steps = running.pop(f)
                next(steps, None)
                self.faults.append(f._replace(begin=began, end=time.time()))

    def kill(self, node, _):
        node.kill()
        yield
        node.restart()

    def stop(self, node, _):
        node.stop()
        yield
        node.restart()

    def damage(self, node, _):
        """Kills the replica and flips one bit in one file. This may destroy samples that only this
        replica has, so they are verified first.
        """
        self.load.look_for_samples(node)
        node.kill()
        files = collections.defaultdict(
            list
        )  # All blocks together are as likely to be chosen as one other directory.
        for at, _, names in (found for top in (node.storage, node.store) for found in os.walk(top)):
            for path in (os.path.join(at, name) for name in names):
                if os.path.getsize(path):
                    files["blocks" if node.blocks() & set(at.split("/")) else at].append(path)
        path = self.rng.choice(sorted(files[self.rng.choice(sorted(files))]))
        with open(path, "r+b") as f:
            at = self.rng.randrange(os.path.getsize(path))
            os.pwrite(
                f.fileno(), bytes([os.pread(f.fileno(), 1, at)[0] ^ 1 << self.rng.randrange(8)]), at
            )
        self.corrupted.append((time.time(), path, at))
        yield
        self.load.samples[node.index].clear()
        node.restart()
        wait_for(f"{node.name} starts", node.status, 60, 0.1)

    def pause(self, node, _):
        node.signal(signal.SIGSTOP)
        yield
        node.signal(signal.SIGCONT)

    def signal_metrics(self, node, number):
        os.kill(node.metrics_pid(), number)
        yield
        node.signal(signal.SIGHUP)  # A reload ends the back-off, which grows with each fault.

    def metrics_crash(self, node, _):
        return self.signal_metrics(node, self.rng.choice((signal.SIGSEGV, signal.SIGKILL)))

    def metrics_hang(self, node, _):
        return self.signal_metrics(node, signal.SIGSTOP)

    def flooding(self, node, path, headers, make_body):
        """Posts make_body(unique text) repeatedly. The fault lasts until a request is rejected."""
        ended, rejected = threading.Event(), threading.Event()

        def post():
            while not ended.wait(0.5 if rejected.is_set() else 0.02):
                body = make_body(str(time.time_ns()))
                with contextlib.suppress(OSError, http.client.HTTPException):
                    if call(WEB, "POST", path, body, headers, host=node.host)[0] >= 400:
                        rejected.set()

        threading.Thread(target=post, daemon=True).start()
        yield
        assert rejected.wait(120), f"{node.name} accepted the whole flood"
        ended.set()

    def alert_flood(self, node, _):
        def alerts(unique):
            text, ends = {"text": "x" * 2000}, time.time() + 20
            return [alert("Flood", {"id": f"{unique}-{i}"}, text, ends=ends) for i in range(200)]

        return self.flooding(node, "/api/v2/alerts", {}, alerts)

    def series_flood(self, node, _):
        def series(unique):
            sample = [(int(time.time() * 1000), 1.0)]
            names = (f"{unique}-{i}-{'x' * 2000}" for i in range(200))
            return write_request([({"__name__": "flood", "id": n}, sample) for n in names])

        return self.flooding(node, "/api/v1/write", {"Content-Encoding": "snappy"}, series)

    def dropping(self, node, packets):
        self.fixture.net.rules(node.index, packets)
        yield
        self.fixture.net.rules(node.index)

    def cut(self, node, _):
        return self.dropping(
            node, "ip saddr { %s }" % ", ".join(n.host for n in self.fixture.nodes if n is not node)
        )

    def loss(self, node, _):
        return self.dropping(node, f"udp dport {PORT} numgen random mod 100 < 40")

    def dns(self, node, _):
        return self.dropping(node, "udp sport 53")

    def delay(self, node, _):
        """Limits the bandwidth, so that packets are delayed by up to a second."""
        if node.queue("add", "tbf", "rate", "48kbit", "burst", "2k", "latency", "1s"):
            yield
            node.queue("del")

    def disk(self, node, _):
        node.disk.fill()
        yield
        node.disk.empty()

    def clock(self, node, fault):
        node.clock.skew(fault.skew)
        yield
        node.clock.skew(0)

    def proxy(self, node, _):
        self.fixture.sink.out_of_reach.add(node.index)
        yield
        self.fixture.sink.out_of_reach.remove(node.index)

    def receiver(self, *_):
        self.fixture.sink.is_broken = True
        yield
        self.fixture.sink.is_broken = False

    def bucket(self, *_):
        self.fixture.bucket.away = True
        yield
        self.fixture.bucket.away = False

    def target(self, *_):
        name, began = self.fixture.targets.names[len(self.outages) % TARGETS], time.time()
        self.fixture.targets.down.add(name)
        yield
        self.outages.append(Alert(name, began, time.time(), ""))
        self.fixture.targets.down.remove(name)

    def around(self, begin, end, nodes=None):
        """Returns the faults that could affect notifications at that time, on these replicas or
        globally. It allows time for the network to recover.
        """
        kinds = {
            f.kind
            for f in self.faults
            if f.begin < end and begin < f.end + SOON and (not nodes or f.node in nodes)
        }
        return sorted(kinds - {"target", "bucket"}) or ["nothing"]


class Receiver(Sink):
    """A receiver that records the notifications it accepts."""

    def __init__(self, host):
        self.notified, self.is_broken, self.out_of_reach = [], False, set()
        super().__init__(respond=self.take, host=host)
        self.server.RequestHandlerClass.protocol_version = (
            "HTTP/1.0"  # A keep-alive connection would bypass DNS.
        )
        self.server.handle_error = lambda *_: None

    def take(self, _, __, body):
        if self.is_broken:
            return 500
        message = json.loads(body)
        sender = int(message["externalURL"][-1])
        if sender in self.out_of_reach:
            time.sleep(2)
            return 504
        rule = re.match(r"http://n(\d)/", message["alerts"][0]["generatorURL"])
        self.notified.append(
            Page(
                time.time(),
                message["groupLabels"]["alertname"],
                message["status"],
                sender,
                rule and int(rule[1]),
            )
        )
        return 200


def why_twice(fault, pages, first, second):
    """Explains a duplicate notification. The accepted causes are:
    - The sender of the first notification was halted during delivery.
    - A replica that notified about the alert between the two was partitioned.
    - One of the notifications came from a throttled replica that could not scrape.
    - A replica that notified about the alert between the two, or whose rule produced it, had a
      wrong clock or was suspended.
    - A clock had been ahead, so the notification log could still have entries from the future.

    Otherwise, the result lists all faults that were active.
    """
    if any(
        f.kind in HALTS and f.node == first.node and f.begin - 0.25 < first.at < f.end
        for f in fault.faults
    ):
        return [HALTED]
    between = [p for p in pages if first.at <= p.at <= second.at]
    kinds = fault.around(first.at, second.at, {p.node for p in between})
    if any(f.skew > 0 and f.begin < second.at and first.at < f.end + f.skew for f in fault.faults):
        kinds.append("clock")
    if first.seen_by is not None:
        of_sources = fault.around(first.at, second.at, {p.seen_by for p in between})
        kinds += [k for k in of_sources if k in ("delay", *UNSYNCHRONIZED)]
    return next(
        ([k] for k in (*PARTITIONS, *UNSYNCHRONIZED) if k in kinds),
        ["unexplained", *fault.around(first.at - SOON, second.at)],
    )


def stands(pages, at):
    """Returns whether the last notification before that time had the status "firing"."""
    return next((p.status == "firing" for p in reversed(pages) if p.at < at), False)


def what_is_missed(a, pages, again):
    """Checks an alert that does not fire again before `again`. A firing notification may predate
    the alert, because a replica could not scrape.
    """
    last_due = a.end - NOTIFIED_WITHIN
    firing = [p.at for p in pages if p.status == "firing" and a.begin <= p.at < again]
    if not firing and not stands(pages, a.begin):
        return "firing"
    if stands(pages, again) and (
        again == math.inf
        or not any(p.status == "resolved" and a.end <= p.at < again for p in pages)
    ):
        return "resolved"
    taken_back = [p.at for p in pages if p.status == "resolved" and a.begin <= p.at < last_due]
    return "firing again" if taken_back and max(firing, default=0) < taken_back[-1] else None


def check_outcome(load, fault, notified):
    """Returns the findings as {category: count or list of causes}."""
    by_alert = collections.defaultdict(list)
    for page in notified:
        by_alert[page.name].append(page)
    out = {
        "alerts": 0,
        "of these by rules": len(fault.outages),
        "notifications": len(notified),
        "missed": [],
        "doubled": [],
        "resolved too early": [],
        "notified though silenced": [],
        "latest first page, s": 0.0,
    }
    for a in load.alerts + fault.outages:
        again = min(
            (o.begin for o in fault.outages if o.name == a.name and o.begin > a.begin),
            default=math.inf,
        )
        firing, resolved = (
            [p for p in by_alert[a.name] if p.status == status and a.begin <= p.at < again]
            for status in ("firing", "resolved")
        )
        if a.tag:
            if firing:
                out["notified though silenced"].append(
                    (a.name, fault.around(a.begin - SOON, firing[0].at))
                )
            continue
        out["alerts"] += 1
        if missed := what_is_missed(a, by_alert[a.name], again):
            out["missed"].append(
                (a.name, missed, round(a.end - a.begin), fault.around(a.begin, a.end + SOON))
            )
            continue
        if not stands(by_alert[a.name], a.begin):
            out["latest first page, s"] = max(
                out["latest first page, s"], round(firing[0].at - a.begin, 1)
            )
        for pages in (firing, resolved):
            out["doubled"] += [
                (a.name, why_twice(fault, by_alert[a.name], *pair))
                for pair in itertools.pairwise(pages)
            ]
        if resolved and resolved[0].at < a.end:
            out["resolved too early"].append((a.name, fault.around(a.begin, resolved[0].at)))
    return out


def not_shipped(fixture, blocks):
    def missing():
        return sorted(
            b for b in blocks if not os.path.exists(f"{fixture.bucket.bucket()}/{b}/meta.json")
        )

    with contextlib.suppress(AssertionError):
        wait_for("the uploads", lambda: not missing(), 90, 0.5)
    return missing()


def not_reported(faults, notified):
    """Returns the faults of all replicas whose built-in alert was not firing at the receiver."""
    missing = []
    for f in (f for f in faults if f.kind in OF_ALL and f.node == 0):
        pages = [p for p in notified if p.name == OF_ALL[f.kind]]
        if not stands(pages, f.end + NOTIFIED_WITHIN):
            missing.append(f.kind)
    return missing


def play(seconds, seed, faults, flags=()):
    """Returns the findings, the faults as they were executed, and the notifications."""
    with contextlib.ExitStack() as afterwards:
        fixture = Fixture(seconds, afterwards, flags)
        load = Load(fixture, random.Random(f"load {seed}"))
        fault = FaultInjector(fixture, load, random.Random(f"damage {seed}"))
        story = {
            "faults": fault.faults,
            "damaged": fault.corrupted,
            "alerts": load.alerts,
            "outages": fault.outages,
            "silences": load.silences,
            "samples lost": load.samples_lost,
            "notified": fixture.sink.notified,
        }
        afterwards.callback(lambda: write_file("story.json", json.dumps(story)))
        people = threading.Thread(target=load.go_on, args=(seconds,), daemon=True)
        people.start()
        fault.follow(faults)
        people.join()
        for node in fixture.nodes:
            wait_for(f"{node.name} answers", node.status, 30, 0.1)
        fixture.wait_whole(deadline=60)
        blocks = {
            b
            for node in fixture.nodes
            for b in node.blocks()
            if not any(b in path for _, path, _ in fault.corrupted)
        }
        # A replica whose clock was ahead has samples from the future and rejects older ones. Its
        # rules can therefore keep an alert firing until the clock has caught up.
        ends = [a.end for a in load.alerts + fault.outages]
        last = max(ends + [f.end + max(f.skew, 0) for f in fault.faults])
        time.sleep(max(0.0, last - time.time()) + 2 * fixture.peer_timeout + GROUP_INTERVAL + SOON)
        load.ending = True
        result = check_outcome(load, fault, fixture.sink.notified)
        kept = [
            {
                s["id"]: s["matchers"]
                for s in node.send_request("GET", "/api/v2/silences")
                if s["status"]["state"] == "active"
            }
            for node in fixture.nodes
        ]
        result["silences"] = len(load.silences)
        result["silences lost"] = [
            tag
            for tag, (_, sid) in load.silences.items()
            if not all(
                [(m["name"], m["value"], m["isEqual"]) for m in k.get(sid, [])]
                == [("tag", tag, True)]
                for k in kept
            )
        ]
        for node in fixture.nodes:
            load.look_for_samples(node)
        result["samples"] = load.samples_checked
        result["samples lost"] = [
            (name, t, fault.around(t - 1, t + 1)) for name, t in load.samples_lost
        ]
        result["blocks"], result["blocks not in the bucket"] = (
            len(blocks),
            not_shipped(fixture, blocks),
        )
        result["faults"] = dict(collections.Counter(f.kind for f in fault.faults))
        return result, fault.faults, fixture.sink.notified


def show(seconds, seed, result):
    print(f"| {seconds} s, seed {seed} | |\n|---|---|")
    for what, found in result.items():
        if isinstance(found, list):
            causes = collections.Counter(
                " + ".join(f[-1]) if isinstance(f, tuple) else f for f in found
            )
            found = f"{len(found)}" + "".join(f"; {n}: {c}" for c, n in causes.most_common(8))
        elif isinstance(found, dict):
            found = ", ".join(f"{n} {kind}" for kind, n in sorted(found.items()))
        print(f"| {what} | {found} |", flush=True)


def enabled(kinds):
    excluded = os.environ.get("TOCSIN_CHAOS_WITHOUT", "").split(",")
    return [kind for kind in kinds if kind not in excluded]


def assert_nothing_lost(seed, result):
    for what in ("missed", "silences lost", "samples lost", "blocks not in the bucket"):
        assert not result[what], f"seed {seed}: {what}: {result[what]}"
    accepted = (*PARTITIONS, *UNSYNCHRONIZED, HALTED)
    unexplained = [f for f in result["doubled"] if f[-1][0] not in accepted]
    assert not unexplained, f"seed {seed}: duplicates without an accepted cause: {unexplained}"
    for what in ("notified though silenced", "resolved too early"):
        assert not [f for f in result[what] if f[-1] == ["nothing"]], (
            f"seed {seed}: {what} without trouble: {result[what]}"
        )


def test_random_faults_lose_nothing():
    # The first 30 seconds of the default seed contain every kind of fault.
    seconds, seed = integer_setting("SECONDS", 30), integer_setting("SEED", 23)
    faults = plan(random.Random(seed), seconds, enabled(OF_REPLICAS + OF_OTHERS))
    result, *_ = play(seconds, seed, faults)
    show(seconds, seed, result)
    assert_nothing_lost(seed, result)


@pytest.mark.long
def test_same_fault_on_all_replicas_loses_nothing_and_is_reported():
    seed = integer_setting("SEED", 23)
    faults = plan_for_all(random.Random(seed), integer_setting("SECONDS", 30) // 3, enabled(OF_ALL))
    seconds = math.ceil(faults[-1].begin)
    result, executed, notified = play(seconds, seed, faults, ["--memory.limit=100MiB"])
    result["not reported"] = not_reported(executed, notified)
    show(seconds, seed, result)
    assert_nothing_lost(seed, result)
    assert not result["not reported"], f"seed {seed}"
