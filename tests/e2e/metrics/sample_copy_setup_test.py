"""Tests the copy of samples between machines, and in setups where it cannot work. An
operator without a warning would delete the next disk.
"""

import contextlib
import json
import time

import pytest

from harness import tsdb_lib
from harness.base import free_port, scratch
from harness.local_servers import Authority
from harness.net_lib import Network, enter
from harness.sample_copy_lib import (
    HOUR_MS,
    Replica,
    Shard,
    eventually,
    replica_with_history,
    write_history,
)

pytestmark = [pytest.mark.extended, pytest.mark.slow]

NET = "10.231.47"
PASSWORD_WARNING = "Passwords do not protect the gRPC port"


@pytest.fixture
def password_flag(tmp_path):
    users = {"ann": "$2b$04$wdTr0JedUidnsnE0pDGl/e/Rn/9VBv738dlYNb0PgK3niRbJU8q.C"}
    (tmp_path / "web.yml").write_text(json.dumps({"basic_auth_users": users}))
    return f"--web.config.file={tmp_path}/web.yml"


def wait_for_failure(shard, reason):
    eventually(reason, lambda: reason in str(shard.notified("TocsinSampleCopyFailing")))


def test_copy_between_machines_leaves_out_loopback_targets():
    with contextlib.closing(Network(NET, 1)) as net:
        shard = Shard()
        shard.hosts = [f"{NET}.1", f"{NET}.10"]

        # With its web port only on loopback, it would share nothing with a host that it does not name.
        peer = Replica(shard, 1, scrapes=False, web_host="0.0.0.0")
        write_history(peer)
        sample = (int(time.time() * 1000) - HOUR_MS, 1.0)
        instances = ("localhost:9090", "127.0.0.1:9100", "[::1]:9100", "localhost.example:9100")
        tsdb_lib.write(
            peer.port, [({"__name__": "seen", "instance": i}, [sample]) for i in instances]
        )

        replica = Replica(shard, 2, web_host=shard.hosts[1], preexec=lambda: enter(net.spaces[0]))
        assert replica.history() == peer.history() != []
        copied = [series["metric"]["instance"] for series in replica.result("seen[2h]")]
        assert copied == ["localhost.example:9100"]
        assert PASSWORD_WARNING not in replica.output()
        assert replica.stop() == 0


def test_other_labels_or_ports_are_reported_but_not_shards():
    shard = Shard()
    replica_with_history(shard)
    other_site = Replica(shard, 2, site="b", wait=False)
    other_shard = Replica(shard, 3, shard_number=1, wait=False)

    # A replica looks for its peer at its own port, where it finds itself.
    same_host = Shard()
    same_host.hosts = ["127.0.0.1"] * 2
    Replica(same_host, 1)
    join = f"--cluster.peer=127.0.0.1:{same_host.gossip_port}"
    same_host.gossip_port, same_host.grpc_port = free_port(), free_port()
    Replica(same_host, 2, flags=[join], wait=False)

    wait_for_failure(shard, "external labels")
    assert not other_site.is_ready()
    eventually("the other shard to be ready", other_shard.is_ready)
    assert other_site.history() == other_shard.history() == []
    assert "cannot be copied" not in other_shard.output()
    wait_for_failure(same_host, "same gRPC port")


def test_named_peers_that_are_no_replicas_supply_nothing():
    shard = Shard([{"record": "recorded", "expr": "orders"}], has_route=False)
    replica_with_history(shard)
    other_shard = Replica(shard, 2, shard_number=1, wait=False)
    prometheus = tsdb_lib.Store("prometheus", scratch())
    peers = [f"localhost:{prometheus.port}", f"localhost:{free_port()}", shard.grpc_address(3)]
    beside_prometheus = Replica(shard, 3, peers=peers, wait=False)
    no_shard = Replica(shard, 4, shard_number=None)
    assert "requires --cluster.shard" in no_shard.output() and no_shard.is_failing()

    eventually("a scrape", lambda: beside_prometheus.result("orders"))
    assert not beside_prometheus.is_ready()
    for server in (beside_prometheus, other_shard, no_shard):
        # They may wait 30 seconds for an answer, but not the minute of a copy.
        eventually(
            "rules and readiness", lambda: server.result("recorded") and server.is_ready(), 50
        )
        assert server.history() == []
    eventually("the failure", beside_prometheus.is_failing)
    assert not other_shard.is_failing()


def test_password_alone_raises_an_alert_and_a_warning(password_flag):
    shard = Shard(flags=[password_flag])
    replica = Replica(shard, 2, wait=False)
    wait_for_failure(shard, "--cluster.secret-key-file")
    eventually("the warning", lambda: PASSWORD_WARNING in replica.output())


def test_password_with_key_and_client_ca_raises_neither(password_flag, tmp_path):
    authority = Authority("replicas")
    certificate, key = authority.issue("replica", "IP:127.0.0.1,IP:127.0.0.2")
    (tmp_path / "key").write_text("c2l4dGVlbiBieXRlIGtleQ==")
    shard = Shard(
        rules=[{"alert": "Started", "expr": "orders", "for": "2s"}],
        flags=[
            password_flag,
            f"--cluster.secret-key-file={tmp_path}/key",
            f"--grpc-server-tls-cert={certificate}",
            f"--grpc-server-tls-key={key}",
            f"--grpc-server-tls-client-ca={authority.crt}",
        ],
    )
    Replica(shard, 1, wait=False)
    replica = Replica(shard, 2, wait=False)
    eventually("the copy", lambda: "Copied missed samples" in replica.output())
    eventually("a notification", lambda: shard.notified("Started"))
    assert PASSWORD_WARNING not in replica.output()
    assert not shard.notified("TocsinSampleCopyFailing")
