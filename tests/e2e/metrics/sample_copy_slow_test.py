"""Tests rules and restarts during a copy that is slow or fails. A rule must not read history that
has not arrived, unless no other server evaluates it.
"""

import contextlib
import socket
import threading
import time
from pathlib import Path

import pytest

from harness.base import samples, scratch
from harness.sample_copy_lib import (
    DEADLINE_S,
    Replica,
    Shard,
    eventually,
    replica_with_history,
    rule_file,
)

pytestmark = [pytest.mark.extended, pytest.mark.slow]

RULES = [
    {"record": "recent", "expr": "vector(1)"},
    {"record": "total", "expr": "sum(count_over_time(load[4d]))"},
    {"alert": "Incomplete", "expr": "total < 25 * 94 * 30"},
]


class SlowLink:
    """Forwards TCP connections to a local port, at 8 kB/s for each while `is_slow` is true."""

    def __init__(self, port):
        self.port, self.is_slow = port, True
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, _ = self.listener.accept()
            threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client):
        address = ("127.0.0.1", self.port)
        with client, contextlib.suppress(OSError), socket.create_connection(address) as server:
            threading.Thread(target=self.forward, args=(client, server), daemon=True).start()
            self.forward(server, client)

    def forward(self, source, destination):
        with contextlib.suppress(OSError):
            while data := source.recv(1000):
                destination.sendall(data)
                if self.is_slow:
                    time.sleep(len(data) / 8000)
        with contextlib.suppress(OSError):
            destination.shutdown(socket.SHUT_RDWR)


def test_rule_waits_for_history_only_while_a_peer_has_it():
    shard = Shard(flags=["--storage.tsdb.max-block-duration=2h"], has_route=False)
    peer = replica_with_history(shard, series_count=25, hours=94)
    history = peer.history()

    # The peer would otherwise regard the time before its first start as missed.
    assert peer.stop() == 0
    (peer.samples_path / "away").unlink()
    shard.rules.write_text(rule_file(RULES))
    peer = Replica(shard, 1, storage=peer.directory, peers=[shard.grpc_address(1)])
    link, improving_link = SlowLink(shard.grpc_port), SlowLink(shard.grpc_port)
    finishing = Replica(shard, 2, peers=[improving_link.address], wait=False)
    orphaned = Replica(shard, 3, peers=[link.address], wait=False)
    shard.rules = Path(scratch(), "rules.yml")
    shard.rules.write_text(
        rule_file([*RULES, {"alert": "Added", "expr": "count_over_time(load[4d])"}])
    )
    changed = Replica(shard, 4, peers=[link.address], wait=False)

    # Rules that need no history start after a minute, as does one that the peer lacks.
    for replica in (finishing, orphaned):
        eventually("the first evaluation", lambda: replica.rule_health()["recent"] == "ok")
    eventually("the added rule", lambda: changed.result('ALERTS{alertname="Added"}'))
    assert not changed.is_ready()
    changed.kill()
    for replica in (finishing, orphaned):
        assert replica.rule_health() == {
            "recent": "ok",
            "total": "unknown",
            "Incomplete": "unknown",
        }
        assert not replica.is_ready()
        metrics = samples(replica.port)
        assert [metrics[name] for name in metrics if "rule_evaluation_failures" in name] == [0]

    # The peer's results take the place of the skipped ones.
    skipped_at = time.time()
    improving_link.is_slow = False
    finishing.wait_ready(DEADLINE_S)
    eventually("the skipped rules", lambda: set(finishing.rule_health().values()) == {"ok"})
    assert not finishing.result("ALERTS[1h]")

    # The last ones may follow readiness, because the peer was starting at the same time.
    def has_all_results():
        results = [server.result("total[30s]", time=skipped_at) for server in (finishing, peer)]
        return results[0] == results[1] != []

    eventually("the peer's results", has_all_results, 10)

    assert orphaned.rule_health()["total"] == "unknown"
    peer.kill()
    eventually("rules without the peer", lambda: orphaned.rule_health()["total"] == "ok", 45)

    # A startup probe ends the server, which then finishes the copy from the remaining replica.
    assert [] != orphaned.history() != history
    orphaned.kill()
    orphaned.argv.append(f"--storage.tsdb.peer={shard.grpc_address(2)}")
    orphaned.start_again()
    assert orphaned.history() == history


def test_failing_copy_warns_and_alerts_until_the_peer_is_repaired():
    shard = Shard(flags=["--storage.tsdb.max-block-duration=2h"])
    peer = replica_with_history(shard)
    history = peer.history()
    assert peer.stop() == 0
    peer.start_again()
    eventually("blocks", lambda: len(peer.blocks()) > 10)

    def flip_byte():
        with open(peer.blocks()[5] / "chunks" / "000001", "r+b") as file:
            byte = file.read(21)[20]
            file.seek(20)
            file.write(bytes([byte ^ 1]))

    flip_byte()
    replica = Replica(shard, 2, wait=False)
    eventually("the alert", lambda: shard.notified("TocsinSampleCopyFailing"))
    assert replica.get("/-/ready").status == 503
    assert "still copying" in replica.query("load[3d]")["warnings"][0]
    assert replica.result("load offset 30h") and "warnings" not in replica.query("orders")

    replica.kill()
    flip_byte()
    replica.start_again()
    assert replica.history() == history and "warnings" not in replica.query("load[3d]")
