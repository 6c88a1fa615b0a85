"""Runs three replicas under constant churn of targets, series, alerts, groups, silences and
configurations. All retention periods are minutes, so every path that frees memory runs many times.
Memory and descriptor usage must be no higher in the last quarter of the run than in the second. Run
it with `./dev soak SECONDS`.
"""

import collections
import statistics
import urllib.parse

import pytest

from harness import *
from http_lib import HttpHandler, HttpServer

pytestmark = [pytest.mark.release, pytest.mark.long]

TARGETS, SERIES, ALERTS = 10, 1000, 300
TURN = 2  # The seconds between two rounds of client activity.
GROWTH = 1.1  # The largest growth factor that still counts as flat.
FLAGS = [
    "--data.retention=2m",
    "--data.maintenance-interval=1m",
    "--alerts.gc-interval=1m",
    "--history.retention=5m",
    "--storage.tsdb.min-block-duration=3m",
    "--storage.tsdb.max-block-duration=9m",
    "--storage.tsdb.retention.time=12m",
    "--web.enable-lifecycle",
    "--web.enable-remote-write-receiver",
    "--query.replica-label=replica",
    "--log.level=warn",
]
CONFIG = """
global: {{scrape_interval: 5s, evaluation_interval: 5s, external_labels: {{replica: r{index}}}}}
alerting: {{alert_relabel_configs: [{{action: labeldrop, regex: replica}}]}}
rule_files: [{directory}/rules.yml]
scrape_configs: [{{job_name: web, http_sd_configs: [{{url: "http://127.0.0.1:{fixture}/targets", refresh_interval: 15s}}]}}]
remote_write:
- url: http://127.0.0.1:{next}/api/v1/write
  write_relabel_configs:
  - {{source_labels: [__name__, code], regex: "requests_total;500", action: keep}}
  - {{target_label: __name__, replacement: copy_total}}
  - {{source_labels: [replica], target_label: source}}
  - {{action: labeldrop, regex: replica}}
route: {{receiver: hook, group_by: [alertname, pod], group_wait: 2s, group_interval: 10s, repeat_interval: 1m}}
inhibit_rules: [{{source_matchers: [alertname=Sent0], target_matchers: [alertname=Sent1], equal: [pod]}}]
receivers: [{{name: hook, webhook_configs: [{{url: "http://127.0.0.1:{fixture}/hook"}}]}}]
"""
QUERIES = [
    "/api/v1/query?query=" + urllib.parse.quote("topk(5, sum by (pod) (rate(requests_total[1m])))"),
    "/api/v1/label/pod/values",
    "/api/v1/targets",
    "/api/v1/rules",
    "/api/v1/status/tsdb",
    "/federate?match[]=up",
    "/api/v2/alerts/groups",
    "/api/v2/silences",
]


def minute():
    return int(time.time() // 60)


def rules():
    """Returns the rule file. One rule changes every minute."""
    return json.dumps(
        {
            "groups": [
                {
                    "name": "g",
                    "rules": [
                        {
                            "record": "pod:requests:rate1m",
                            "expr": "sum by (pod) (rate(requests_total[1m]))",
                        },
                        {
                            "record": f"job:requests:{minute()}",
                            "expr": "sum by (job) (requests_total)",
                        },
                        {
                            "alert": "Busy",
                            "expr": 'pod:requests:rate1m{pod=~".*0"} > 0',
                            "for": "10s",
                            "annotations": {"summary": "{{ $labels.pod }}: {{ $value }}"},
                        },
                    ],
                }
            ]
        }
    )


class Fixture(HttpHandler):
    """Serves discovery, the targets and the receiver. Every minute it replaces one target and a
    tenth of the other targets' series.
    """

    protocol_version = "HTTP/1.1"
    notified = 0

    def reply(self, kind, text):
        self.wfile.write(
            f"HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()
        )

    def do_GET(self):
        if self.path == "/targets":
            self.reply(
                "application/json",
                json.dumps(
                    [
                        {"targets": [self.headers["Host"]], "labels": {"instance": f"i{n}"}}
                        for n in range(minute(), minute() + TARGETS)
                    ]
                ),
            )
        else:
            pods, value = SERIES // 10, int(time.time())
            self.reply(
                "text/plain; version=0.0.4",
                "".join(
                    f'requests_total{{code="{500 + code}",pod="p{pod}"}} {value}\n'
                    for pod in range(minute() * pods // 10, minute() * pods // 10 + pods)
                    for code in range(10)
                ),
            )

    def do_POST(self):
        self.read_body()
        Fixture.notified += 1
        self.reply("text/plain", "")


def cluster(directory, config=CONFIG, flags=FLAGS):
    fixture = HttpServer(Fixture)
    web, gossip = [free_port() for _ in range(3)], [f"127.0.0.1:{free_port()}" for _ in range(3)]
    return [
        Server(
            config.format(
                index=i, directory=directory, fixture=fixture.port, next=web[(i + 1) % 3]
            ),
            port=web[i],
            cluster=gossip[i],
            extra=[
                f"--storage.tsdb.path={scratch()}",
                f"--grpc-address=127.0.0.1:{free_port()}",
                *[f"--cluster.peer={peer}" for peer in gossip],
                *flags,
            ],
        )
        for i in range(3)
    ]


def one_turn(replicas, n):
    now, one = time.time(), replicas[n % 3]
    if n % 5 == 0:
        for r in replicas:
            post_alerts(
                r.port,
                *[
                    alert(f"Sent{a % 3}", {"pod": f"p{a // 3}"}, ends=now + 40)
                    for a in range(2 * n, 2 * n + ALERTS)
                ],
            )
    post_silence(one.port, silence({"pod": f"p{2 * n // 3}"}, ends=now + 30))
    whole = "/api/v1/query_range?" + urllib.parse.urlencode(
        {
            "query": 'sum(rate(requests_total{code="500"}[1m]))',
            "start": now - 900,
            "end": now,
            "step": 30,
        }
    )
    for path in (QUERIES[n % len(QUERIES)], whole):
        status, _, body = call(one.port, "GET", path, timeout=60)
        assert status == 200, (path, status, body[:200])


def held_by(replica):
    """Returns the anonymous memory in MiB and the number of open descriptors of all processes."""
    anonymous = descriptors = 0
    for pid in [replica.pid, *run(["pgrep", "-P", replica.pid])[1].split()]:
        with open(f"/proc/{pid}/status", encoding="ascii") as f:
            anonymous += next(int(line.split()[1]) for line in f if line.startswith("RssAnon:"))
        descriptors += len(os.listdir(f"/proc/{pid}/fd"))
    return anonymous / 1024, descriptors


def test_memory_and_descriptor_use_do_not_grow_under_long_load():
    seconds, directory = integer_setting("SECONDS", 3000), scratch()
    replicas, began, loaded, quarters, n = (
        cluster(directory),
        time.monotonic(),
        None,
        collections.defaultdict(list),
        0,
    )
    while (elapsed := time.monotonic() - began) < seconds:
        if loaded != minute():
            loaded = minute()
            with open(directory + "/rules.yml", "w", encoding="ascii") as f:
                f.write(rules())
            assert all(call(r.port, "POST", "/-/reload", timeout=60)[0] == 200 for r in replicas)
        one_turn(replicas, n := n + 1)
        quarters[int(4 * elapsed / seconds)].append([held_by(r) for r in replicas])
        time.sleep(TURN)
    made = samples(replicas[0].port)
    print(
        f"{seconds} s, {Fixture.notified} notifications; of one replica: "
        + ", ".join(
            f"{name} {made['prometheus_tsdb_' + name]:.0f}"
            for name in (
                "head_series_created_total",
                "head_series",
                "compactions_total",
                "time_retentions_total",
            )
        )
    )
    grown = []
    for k, what in enumerate(("MiB", "descriptors")):
        for i in range(3):
            means = [statistics.mean(look[i][k] for look in quarters[q]) for q in range(4)]
            print(f"replica {i}, {what} by quarter: " + ", ".join(f"{m:.1f}" for m in means))
            grown += [f"{what} of replica {i}"] if means[3] > GROWTH * means[1] else []
    assert Fixture.notified and not grown, grown
