"""Tests that a starting replica copies the samples that it missed. The expected samples are those
that its peer returns.
"""

import json
import random
import shutil
import time
import urllib.parse
from pathlib import Path

import pytest

import tsdb_lib
from harness import Server, Sink, call, free_port, scratch, wait_for
from http_lib import ScrapeTarget
from local_servers import Authority

pytestmark = pytest.mark.slow

HOUR_MS = 3600 * 1000
DEADLINE_S = 90


class Shard:
    """The settings that the replicas of one shard have in common."""

    def __init__(self, rules=(), flags=()):
        self.gossip_port, self.grpc_port, self.flags = free_port(), free_port(), flags
        self.sink, self.target = Sink(), ScrapeTarget(b"orders 1\n")
        self.rules = Path(scratch(), "rules.yml")
        self.rules.write_text(json.dumps({"groups": [{"name": "test", "rules": list(rules)}]}))

    def notifications(self):
        alerts = [alert for body in self.sink.bodies() for alert in body["alerts"]]
        return {(alert["labels"]["alertname"], alert["status"]) for alert in alerts}


class Replica(Server):
    def __init__(self, shard, number, scrapes=True, site="a", flags=(), wait=True):
        host = f"127.0.0.{number}"
        job = {
            "job_name": "app",
            "static_configs": [{"targets": [f"127.0.0.1:{shard.target.port}"]}],
        }
        config = {
            "global": {
                "scrape_interval": "1s",
                "evaluation_interval": "1s",
                "external_labels": {"site": site, "replica": str(number)},
            },
            "rule_files": [str(shard.rules)],
            "scrape_configs": [job] if scrapes else [],
            "route": {
                "receiver": "pager",
                "group_by": ["alertname"],
                "group_wait": "0s",
                "group_interval": "1s",
            },
            "receivers": [{"name": "pager", "webhook_configs": [{"url": shard.sink.url}]}],
        }
        self.samples_path = Path(scratch(), "samples")
        extra = [
            f"--storage.tsdb.path={self.samples_path}",
            f"--grpc-address={host}:{shard.grpc_port}",
            *(f"--cluster.peer=127.0.0.{n}:{shard.gossip_port}" for n in (1, 2, 3)),
            "--cluster.settle-timeout=2s",
            "--query.replica-label=replica",
            "--scrape.discovery-reload-interval=1s",
            "--web.enable-remote-write-receiver",
            *shard.flags,
            *flags,
        ]
        super().__init__(
            json.dumps(config), cluster=f"{host}:{shard.gossip_port}", extra=extra, wait=False
        )
        if wait:
            self.wait_ready(DEADLINE_S)

    def query(self, expression, **parameters):
        encoded = urllib.parse.urlencode({"query": expression, **parameters})
        return json.loads(call(self.port, "GET", f"/api/v1/query?{encoded}").body)

    def result(self, expression, **parameters):
        return self.query(expression, **parameters)["data"]["result"]

    def history(self):
        return self.result('{job="old"}[3d]')

    def start_again(self):
        self.restart()
        self.wait_ready(DEADLINE_S)

    def replace_disk(self):
        assert self.stop() == 0
        shutil.rmtree(self.samples_path)
        shutil.rmtree(self.storage)
        self.start_again()

    def blocks(self):
        return sorted(path.parent for path in self.samples_path.glob("01*/meta.json"))


def replica_with_history(shard, series_count=1):
    """Returns a replica that has the last 30 hours of floats and of both kinds of histogram."""
    replica = Replica(shard, 1, scrapes=False)
    now_ms, rng = int(time.time() * 1000), random.Random(1)
    for hour in range(30):
        start = now_ms - (31 - hour) * HOUR_MS
        times = range(start, start + HOUR_MS, 120000)
        kinds = {
            "integers": (hour + 2, 1.5, [2, hour]),
            "floats": (hour + 2.0, 1.5, [2.0, float(hour)]),
        }
        series = [
            ({"__name__": name, "job": "old"}, [(t, value) for t in times])
            for name, value in kinds.items()
        ]
        series += [
            ({"__name__": "load", "job": "old", "site": str(n)}, [(t, rng.random()) for t in times])
            for n in range(series_count)
        ]
        assert tsdb_lib.write(replica.port, series) == 204
    return replica


def test_history_survives_the_replacement_of_all_disks():
    shard = Shard()
    first = replica_with_history(shard)
    history = first.history()
    rule = {"alert": "NoLoad", "expr": "absent_over_time(load[1d])"}
    shard.rules.write_text(json.dumps({"groups": [{"name": "test", "rules": [rule]}]}))
    replicas = [first, Replica(shard, 2), Replica(shard, 3)]

    for replica in replicas:
        replica.replace_disk()
        assert len(history) == 3 and replica.history() == history
        assert not replica.result("ALERTS[1h]")

    last, now = replicas[-1], time.time() - 2
    expected = last.result('{__name__=~"load|orders"}[3d]', time=now)
    assert last.stop() == 0
    prometheus = tsdb_lib.Store("prometheus", last.samples_path)
    assert (
        prometheus.get("/api/v1/query", query='{__name__=~"load|orders"}[3d]', time=now)["result"]
        == expected
    )


def test_downtime_is_filled_with_recorded_series_and_staleness_markers():
    shard = Shard(rules=[{"record": "recorded", "expr": "orders"}])
    peer, replica = Replica(shard, 1), Replica(shard, 2)
    wait_for(
        "recorded samples", lambda: replica.result("count_over_time(recorded[1m]) > 3"), DEADLINE_S
    )
    replica.kill()
    shard.target.body = b"orders 2\nbrief 1\n"
    wait_for("the brief series", lambda: peer.result("count_over_time(brief[1m]) > 3"), DEADLINE_S)
    shard.target.body = b"orders 2\n"
    wait_for("its end", lambda: not peer.result("brief"))
    now = time.time()
    queries = ("brief[1m]", "brief", "orders[3s]", "recorded[3s]")
    expected = [peer.result(query, time=now) for query in queries]

    replica.start_again()
    peer.kill()
    replica.kill()
    replica.start_again()
    assert [replica.result(query, time=now) for query in queries] == expected


def test_pending_alert_keeps_its_time_on_an_empty_disk():
    shard = Shard(rules=[{"alert": "Slow", "expr": "orders", "for": "5m"}])
    peer = Replica(shard, 1)
    state = wait_for("the pending alert", lambda: peer.result("ALERTS_FOR_STATE"), DEADLINE_S)

    replica = Replica(shard, 2)
    peer.kill()
    own_state = f"ALERTS_FOR_STATE and timestamp(ALERTS_FOR_STATE) > {time.time()}"
    restored = wait_for("its own evaluation", lambda: replica.result(own_state), DEADLINE_S)
    assert restored[0]["value"][1] == state[0]["value"][1]


def test_failing_copy_warns_and_alerts_until_the_peer_is_repaired():
    shard = Shard(flags=["--storage.tsdb.max-block-duration=2h"])
    peer = replica_with_history(shard)
    history = peer.history()
    assert peer.stop() == 0
    peer.start_again()
    wait_for("blocks", lambda: len(peer.blocks()) > 10, DEADLINE_S)

    def flip_byte():
        with open(peer.blocks()[5] / "chunks" / "000001", "r+b") as file:
            byte = file.read(21)[20]
            file.seek(20)
            file.write(bytes([byte ^ 1]))

    flip_byte()
    replica = Replica(shard, 2, wait=False)
    wait_for(
        "the alert",
        lambda: ("TocsinSampleCopyFailing", "firing") in shard.notifications(),
        DEADLINE_S,
        0.5,
    )
    assert call(replica.port, "GET", "/-/ready").status == 503
    assert "still copying" in replica.query("load[3d]")["warnings"][0]
    assert replica.result("load offset 30h") and "warnings" not in replica.query("orders")

    replica.kill()
    flip_byte()
    replica.start_again()
    assert replica.history() == history and "warnings" not in replica.query("load[3d]")


def test_samples_are_taken_only_from_the_same_shard():
    shard = Shard()
    replica_with_history(shard)
    others = Replica(shard, 2, site="b"), Replica(shard, 3, flags=["--cluster.shard=1"])
    assert [other.history() for other in others] == [[], []]


def test_copy_follows_the_retention():
    shard = Shard()
    replica_with_history(shard, series_count=50)
    for number, limit in ((2, "time=10h"), (3, "size=200KB")):
        replica = Replica(shard, number, flags=[f"--storage.tsdb.retention.{limit}"])
        assert replica.result("load offset 2h") and not replica.result("load offset 29h")
        assert "warnings" not in replica.query("load[3d]")


def test_copy_uses_mutual_tls():
    authority = Authority("replicas")
    certificate, key = authority.issue("replica", "DNS:replica.example.com")
    shard = Shard(
        flags=[
            f"--grpc-server-tls-cert={certificate}",
            f"--grpc-server-tls-key={key}",
            f"--grpc-server-tls-client-ca={authority.crt}",
            "--grpc-client-server-name=replica.example.com",
        ]
    )
    assert replica_with_history(shard).history() == Replica(shard, 2).history() != []
