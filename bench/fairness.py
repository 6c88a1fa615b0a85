"""./dev bench fairness: measures how much heavy alerting work delays an unrelated notification.

A probe alert with its own route and no group_wait is posted ten times a second. Its delay is the
time from the start of that request to the arrival of its webhook. The work is the first flush of
one large group against regex-only silences, and a reload with many alerts and routes. The benchmark
also measures the memory that broad inhibition rules add.
"""

import http.client
import json
import os
import statistics
import threading
import time

from harness import HttpHandler, HttpServer, Peer, alertmanager_config, scratch, show

CONFIG = """
route:
  receiver: none
  group_by: [alertname]
  group_wait: 3s
  group_interval: 1h
  routes:
  - {matchers: [alertname=Probe], receiver: probe, group_by: [id], group_wait: 0s}
  - {matchers: [alertname=Large], receiver: large}
%(routes)s
receivers:
- name: none
- {name: probe, webhook_configs: [{url: "http://127.0.0.1:%(port)d/probe"}]}
- {name: large, webhook_configs: [{url: "http://127.0.0.1:%(port)d/large", max_alerts: 10}]}
inhibit_rules: [%(rules)s]
"""
PROBE_INTERVAL_S = 0.1
TIMEOUT_S = 300

# tocsin can index the literal prefix of the first kind of pattern, but not the second kind.
PATTERNS = {
    "prefix": ("svc%d-.*", "svc%d-[a-z0-9]+-.+"),
    "no prefix": (".*svc%d-.*", "[a-z]+%d-[a-z0-9]+-.+"),
}


def stamp(t):
    return time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(t))


class Receiver(HttpServer):
    """Records when the notification of each probe, and that of the large group, first arrived."""

    class Handler(HttpHandler):
        def do_POST(self):
            body = json.loads(self.read_body())
            key = body["groupLabels"]["id"] if self.path == "/probe" else "large"
            self.server.arrived.setdefault(key, time.monotonic())
            self.respond_without_length(200)

    def __init__(self):
        self.arrived = {}
        super().__init__(self.Handler)

    def wait_for(self, keys):
        deadline = time.monotonic() + TIMEOUT_S
        while not all(key in self.arrived for key in keys):
            if time.monotonic() > deadline:
                raise SystemExit(f"a notification did not arrive within {TIMEOUT_S} s")
            time.sleep(0.01)


def probe_during(server, receiver, work):
    """Runs work() while probes are posted. Returns their median and maximum delay in ms, and the
    CPU seconds that the server used.
    """
    sent, done = {}, threading.Event()

    def post_probes():
        connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=TIMEOUT_S)
        while not done.is_set():
            key = str(len(sent))
            sent[key] = time.monotonic()
            body = json.dumps([{"labels": {"alertname": "Probe", "id": key}}])
            connection.request("POST", "/api/v2/alerts", body, {"Content-Type": "application/json"})
            connection.getresponse().read()
            done.wait(PROBE_INTERVAL_S)
        connection.close()

    cpu = server.cpu()
    thread = threading.Thread(target=post_probes, daemon=True)
    thread.start()
    work()
    done.set()
    thread.join()

    receiver.wait_for(sent)
    delays = [(receiver.arrived[key] - at) * 1000 for key, at in sent.items()]
    return statistics.median(delays), max(delays), server.cpu() - cpu


def post_alerts(server, name, count, services):
    ends = stamp(time.time() + 3600)
    for first in range(0, count, 500):
        alerts = [
            {
                "labels": {
                    "alertname": name,
                    "pod": f"svc{i % services}-{i * 7919:x}-{i}",
                    "namespace": f"namespace-{i % 50}",
                    "severity": "critical" if i % 200 == 0 else "warning",
                    "kind": f"kind-{i // 200 % 100}",
                },
                "annotations": {
                    "summary": f"Pod {i} has been restarting for more than 15 minutes."
                },
                "endsAt": ends,
            }
            for i in range(first, min(first + 500, count))
        ]
        server.call("POST", "/api/v2/alerts", json.dumps(alerts))


def start_with(binary, kind, receiver, routes="", rules=""):
    config = CONFIG % dict(port=receiver.port, routes=routes, rules=rules)
    flags = [
        f"--config.file={alertmanager_config(scratch(), config)}",
        "--storage.path={directory}/data",
        "--web.listen-address=127.0.0.1:{port}",
        "--cluster.listen-address=",
        "--log.level=error",
    ]
    return Peer(binary, kind, flags)


def flush_with_silences(binary, kind, patterns, alerts, silences):
    """The silences mute half of the alerts."""
    receiver = Receiver()
    server = start_with(binary, kind, receiver)
    for i in range(silences):
        silence = {
            "matchers": [{"name": "pod", "value": patterns[i % 2] % i, "isRegex": True}],
            "startsAt": stamp(time.time()),
            "endsAt": stamp(time.time() + 3600),
            "createdBy": "bench",
            "comment": "bench",
        }
        server.call("POST", "/api/v2/silences", json.dumps(silence))

    def work():
        post_alerts(server, "Large", alerts, 2 * silences)
        receiver.wait_for(["large"])

    result = probe_during(server, receiver, work)
    server.stop()
    return result


def reload_with_routes(binary, kind, patterns, alerts, routes):
    receiver = Receiver()
    text = "\n".join(f"  - {{matchers: ['pod=~\"{patterns[i % 2] % i}\"']}}" for i in range(routes))
    server = start_with(binary, kind, receiver, routes=text)
    post_alerts(server, "Routed", alerts, routes)
    wait_until_idle(server)

    def work():
        server.call("POST", "/-/reload")
        time.sleep(2)  # The groups are flushed again after the reload has returned.

    result = probe_during(server, receiver, work)
    server.stop()
    return result


def wait_until_idle(server):
    """Waits for the first flushes, and then until the server uses almost no CPU."""
    time.sleep(3)
    used = -1
    while server.cpu() - used > 0.02:
        used = server.cpu()
        time.sleep(0.5)


def memory_with_rules(binary, kind, alerts, rules):
    """Returns the resident MiB. Each rule targets almost all alerts, with distinct equal labels."""
    text = ",".join(
        f"{{source_matchers: [severity=critical, kind=kind-{i}], "
        "target_matchers: [severity=warning], equal: [pod]}"
        for i in range(rules)
    )
    server = start_with(binary, kind, Receiver(), rules=text)
    post_alerts(server, "Target", alerts, 1000)
    wait_until_idle(server)
    resident = server.memory()[0]
    server.stop()
    return resident


def run(opt):
    servers = [(opt.alertmanager, "am"), (os.path.join(opt.bin, "tocsin"), "tocsin")]
    scale = 5 if opt.quick else 1
    cases = [
        ("silences", flush_with_silences, "first flush of", 10000 // scale, 2000 // scale),
        ("routes", reload_with_routes, "reload with", 20000 // scale, 1000 // scale),
    ]
    for what, measure, action, alerts, count in cases:
        for shape, patterns in PATTERNS.items():
            title = f"Fairness: {action} {alerts:,} alerts, {count:,} regex {what} ({shape})"
            if opt.only not in title:
                continue
            peer, own = (measure(*server, patterns, alerts, count) for server in servers)
            rows = [
                ("delay of an unrelated notification, median", peer[0], own[0], "ms", False, "1x"),
                ("delay of an unrelated notification, maximum", peer[1], own[1], "ms", False, "1x"),
                ("CPU", peer[2], own[2], "s", False, ""),
            ]
            show(title, rows)

    alerts = 20000 // scale
    title = f"Fairness: memory of {alerts:,} alerts with broad inhibition rules"
    if opt.only in title:
        rows = [
            (f"{n} rules", *(memory_with_rules(*s, alerts, n) for s in servers), "MiB", False, goal)
            for n, goal in ((0, ""), (100, "under 10 % more"))
        ]
        show(title, rows)
