"""Tests servers without a route that copy samples from named peers, and send their alerts to the real
Alertmanager. The expectations come from a server that nobody restarts.
"""

import datetime
import json
import time

import pytest

from harness.base import Server
from harness.sample_copy_lib import Replica, Shard, eventually, replica_with_history

pytestmark = [pytest.mark.extended, pytest.mark.slow]


def shard_with_alertmanager(rules, flags=()):
    shard = Shard(rules, flags, has_route=False)
    server = Server(json.dumps(shard.alerting_config()), binary="prometheus-alertmanager")
    targets = [{"targets": [f"127.0.0.1:{server.port}"]}]
    shard.settings = {"alerting": {"alertmanagers": [{"static_configs": targets}]}}
    return shard


def test_pair_keeps_history_and_pending_alert_on_new_disks():
    shard = shard_with_alertmanager([{"alert": "Slow", "expr": "orders > 1", "for": "1m"}])
    shard.evaluation_s = 4
    writer = replica_with_history(shard)
    history = writer.history()
    assert writer.stop() == 0
    pair = [Replica(shard, 1, storage=writer.directory, wait=False), Replica(shard, 2)]
    untouched = Replica(shard, 3, site="untouched", shard_number=None)
    for server in (*pair, untouched):
        eventually("scrapes and rules", lambda: server.is_ready() and server.result("orders"))

    shard.target.body = b"orders 2\n"
    eventually(
        "the pending alert", lambda: all(replica.result("ALERTS offset 8s") for replica in pair)
    )
    for replica in pair:
        replica.replace_disk()
        assert not replica.is_failing()

    def fired_at(site):
        alerts = eventually(
            "the page", lambda: [a for a in shard.notified("Slow") if a["labels"]["site"] == site]
        )
        return datetime.datetime.fromisoformat(alerts[0]["startsAt"]).timestamp()

    assert abs(fired_at("a") - fired_at("untouched")) <= 2 * shard.evaluation_s

    for replica in pair:
        assert replica.stop() == 0
    for replica in pair:
        replica.restart()
        assert eventually("the history", replica.history) == history
        assert replica.stop() == 0


def test_servers_that_start_together_do_not_wait():
    shard = Shard([{"record": "recorded", "expr": "vector(1)"}], has_route=False)
    shard.settings = {"scrape_configs": [{"job_name": "rare", "scrape_interval": "1m"}]}
    pair = [Replica(shard, number, wait=False) for number in (1, 2)]
    eventually("both APIs", lambda: all(replica.result("vector(1)") for replica in pair))

    # The wait for an answer would take 30 seconds, and that for the first scrapes 50.
    eventually("both", lambda: all(r.is_ready() and r.result("recorded") for r in pair), 25)


def test_alert_of_one_server_outlasts_its_wait_for_the_copy():
    # The alert expires after 32 seconds, and the rare job makes the copy take 50.
    shard = shard_with_alertmanager(
        [
            {
                "alert": "Own",
                "expr": "vector(1)",
                "labels": {"from": "{{ $externalLabels.replica }}"},
            }
        ],
        ["--rules.alert.resend-delay=8s"],
    )
    _, replica = [Replica(shard, number, wait=False) for number in (1, 2)]
    eventually("both pages", lambda: len(shard.notified("Own")) == 2 and replica.is_ready())
    eventually("some samples", lambda: replica.result("count_over_time(orders[1m]) > 5"))

    assert replica.stop() == 0
    shard.settings["scrape_configs"] = [{"job_name": "rare", "scrape_interval": "1m"}]
    stopped_at = time.monotonic()
    Replica(shard, 2, storage=replica.directory)
    assert time.monotonic() - stopped_at > 40
    assert [alert["status"] for alert in shard.notified("Own")] == ["firing", "firing"]
