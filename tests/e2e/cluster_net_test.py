"""Checks the simulator's invariants with real processes. Three tocsin nodes run in separate network
namespaces and are subjected to partitions, one-way and random packet loss, and DNS changes.
Requires root, ip and nft.
"""

import pytest

from net_cluster_lib import *
from net_lib import Resolver

pytestmark = [pytest.mark.release, pytest.mark.long]


def test_network_partition_notifies_on_both_sides_and_heals():
    c = NetCluster(3)
    try:
        both = c.nodes[0].make_silence("both")
        wait_for("a silence is everywhere", lambda: all(both in n.silences() for n in c.nodes), 15)
        c.net.rules(0, f"ip saddr {{ {NET}.11, {NET}.12 }}")
        for i in (1, 2):
            c.net.rules(i, f"ip saddr {NET}.10")
        for node, count in zip(c.nodes, (1, 2, 2)):
            wait_for("the split is found out", lambda n=node, k=count: n.members() == k, 60, 0.2)
        alone, pair = c.nodes[0].make_silence("alone"), c.nodes[1].make_silence("pair")
        for node, comment in ((c.nodes[1], "older"), (c.nodes[0], "newer")):
            node.send_request(
                "POST",
                "/api/v2/silences",
                {**node.send_request("GET", "/api/v2/silence/" + both), "comment": comment},
            )
        names = [f"apart{i}" for i in range(20)]
        c.fire(names)
        wait_for(
            "each is said by both sides", lambda: all(c.received()[n] >= 2 for n in names), 60, 0.1
        )
        c.net.heal()
        c.wait_whole(deadline=60)
        for node in c.nodes:
            wait_for(
                "both sides' silences are everywhere",
                lambda n=node: {alone, pair} <= n.silences(),
                15,
            )
            wait_for(
                "the newer change wins",
                lambda n=node: (
                    n.send_request("GET", "/api/v2/silence/" + both)["comment"] == "newer"
                ),
                15,
            )
        names = [f"together{i}" for i in range(20)]
        c.fire(names)
        c.expect_once(names)
    finally:
        c.end()


def test_one_way_packet_loss_causes_no_duplicate_notifications():
    c = NetCluster(3)
    try:
        c.net.rules(2, f"ip saddr {NET}.10 udp dport {PORT}")
        names = [f"oneway{i}" for i in range(40)]
        c.fire(names)
        c.expect_once(names)
        sid = c.nodes[0].make_silence("x")
        wait_for("by a detour", lambda: sid in c.nodes[2].silences(), 10)
        for node in c.nodes:
            assert node.members() == 3, node.name
    finally:
        c.end()


@pytest.mark.parametrize("packets", ["", "ip length > 1000"], ids=["blocked", "small_mtu"])
def test_lost_udp_packets_start_a_fallback_to_tcp(packets):
    c = NetCluster(2)
    sender, receiver = c.nodes

    def falls_back():
        replicas = sender.send_request("GET", "/api/v2/tocsin/cluster")["replicas"]
        return any(r.get("tcpFallback") for r in replicas)

    try:
        c.net.rules(1, f"udp dport {PORT} {packets}")
        wait_for("the fallback starts", falls_back, 40, 0.1)

        # Without the fallback, these would wait for the push/pull that runs once a minute.
        for i in range(5):
            sid = sender.make_silence(f"s{i}")
            wait_for("the silence replicates", lambda s=sid: s in receiver.silences(), 10)
        c.fire(["once"], to=[sender])
        c.expect_once(["once"])

        c.net.heal()
        wait_for("the fallback ends", lambda: not falls_back(), 40, 0.1)
    finally:
        c.end()


def test_thirty_percent_packet_loss_causes_no_duplicate_notifications():
    c = NetCluster(3)
    try:
        for i in range(3):
            c.net.rules(i, f"udp dport {PORT} numgen random mod 100 < 30")
        for round in range(4):
            names = [f"lossy{round}.{i}" for i in range(15)]
            c.fire(names)
            c.expect_once(names)
            sid = c.nodes[round % 3].make_silence(f"r{round}")
            for node in c.nodes:
                wait_for("the silence", lambda n=node: sid in n.silences(), 10)
        for node in c.nodes:
            assert node.members() == 3, node.name
    finally:
        c.end()


def test_peer_dns_change_is_followed():
    c = NetCluster(3, start=False)
    try:
        addresses = [f"{NET}.99"]  # This address is unused.
        requested = []
        resolver = Resolver(f"{NET}.1", lambda name: requested.append(name) or addresses)
        resolv = os.path.join(scratch(), "resolv.conf")
        with open(resolv, "w", encoding="ascii") as f:
            f.write(f"nameserver {NET}.1\noptions timeout:1 attempts:1\n")
        for node in c.nodes:
            node.peers, node.resolv = [f"mesh.test:{PORT}"], resolv
            node.begin()
        for node in c.nodes:
            wait_for(f"{node.name} answers", lambda n=node: n.members() == 1, 40, 0.1)
        addresses[:] = [n.host for n in c.nodes]
        c.wait_whole(deadline=60)
        addresses[:], requested[:] = [], []
        wait_for("repeated failed requests from each node", lambda: len(requested) >= 12, 90, 0.2)
        assert [n.members() for n in c.nodes] == [3, 3, 3]
        resolver.close()
    finally:
        c.end()


def test_cancelled_notification_is_not_delivered_after_partition():
    c = NetCluster(1, interval="1s")
    try:

        def inside(*argv):
            return subprocess.run(
                argv, check=True, capture_output=True, text=True, preexec_fn=into(c.net.spaces[0])
            ).stdout

        def waits_to_be_sent():
            rows = [row.split() for row in inside("cat", "/proc/net/tcp").splitlines()[1:]]
            return [
                r
                for r in rows
                if r[2].endswith(f":{c.sink.port:04X}")
                and r[3] != "02"
                and not r[4].startswith("00000000")
            ]  # 02: SYN sent

        c.fire(["first"])
        wait_for("a connection is kept", c.received, 15, 0.1)
        inside(
            "nft",
            f"add table ip out; add chain ip out c {{ type filter hook output priority 0; }}; add rule ip out c tcp dport {c.sink.port} drop",
        )
        c.fire(["second"])
        wait_for("the request has left", waits_to_be_sent, 10, 0.1)
        wait_for("the kernel has given it up, too", lambda: not waits_to_be_sent(), 20, 0.2)
    finally:
        c.end()
