"""Helpers for clusters of real processes: peered nodes, alerts for many groups, and checks of the
notifications that a receiver got.
"""

import base64
import os
import random
import socket
import ssl
import struct
import subprocess
import time
from collections import Counter

from harness.base import (
    TOCSIN,
    Server,
    Sink,
    alert,
    free_port,
    get_json,
    post_alerts,
    preload_library,
    scratch,
    wait_for,
)

AM = "prometheus-alertmanager"
CONFIG = """
route: {{receiver: hook, group_by: [alertname], group_wait: {wait}, group_interval: {interval}, repeat_interval: 4h}}
receivers:
- name: hook
  webhook_configs: [{{url: "{url}", send_resolved: true}}]
"""


class Clock:
    """An adjustable clock for a process that is started with `env`."""

    def __init__(self):
        self.env = {
            "LD_PRELOAD": preload_library("skewed_clock"),
            "SKEW_FILE": scratch() + "/skew",
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
        }
        self.skew(0)

    def skew(self, seconds):
        # Write in place, because the file is memory-mapped.
        with open(os.open(self.env["SKEW_FILE"], os.O_WRONLY | os.O_CREAT), "wb") as f:
            f.write(struct.pack("q", seconds))


class Node(Server):
    """A cluster member on loopback, or at `host` in a network namespace. restart() keeps its
    directory and ports.
    """

    def __init__(self, cluster, index, kind="tocsin", host="127.0.0.1", gossip=None, extra=()):
        self.cluster = cluster
        self.index = index
        self.kind = kind
        self.host = host
        self.gossip = gossip or free_port()
        self.more = list(extra)

    def begin(self, wait=True, **kept):
        """Starts the node with all others as its peers. `kept` is passed on to Server."""
        peers = [
            f"--cluster.peer={node.host}:{node.gossip}"
            for node in self.cluster.nodes
            if node is not self
        ]
        flags = [
            "--cluster.settle-timeout=3s",
            f"--cluster.peer-timeout={self.cluster.peer_timeout}s",
            *peers,
            *self.more,
        ]
        super().__init__(
            self.cluster.config,
            cluster=f"{self.host}:{self.gossip}",
            extra=flags,
            wait=False,
            binary=AM if self.kind == "am" else TOCSIN,
            name=f"{self.kind}{self.index}",
            **kept,
        )
        if wait:
            self.wait_ready()
        return self

    def restart(self, **more):
        self.begin(storage=self.directory, port=self.port, **more)

    def status(self):
        return get_json(self.port, "/api/v2/status", timeout=3)["cluster"]

    def members(self):
        return len(self.status()["peers"])

    def silences(self, state="active"):
        return {
            s["id"]
            for s in get_json(self.port, "/api/v2/silences")
            if s["status"]["state"] == state
        }


class Cluster:
    """Nodes that share a configuration and a receiver. Each of `kinds` is "tocsin" or "am".
    `directories` maps the index of a node to a prepared directory for its files.
    """

    def __init__(
        self,
        *kinds,
        sink=None,
        peer_timeout=3,
        wait="1s",
        interval="10s",
        extra=(),
        tocsin_extra=(),
        config=None,
        directories=None,
    ):
        self.sink, self.peer_timeout = sink or Sink(), peer_timeout
        self.config = config or CONFIG.format(url=self.sink.url, wait=wait, interval=interval)
        self.nodes = []
        for i, kind in enumerate(kinds):
            own = tocsin_extra if kind == "tocsin" else ()
            self.nodes.append(Node(self, i, kind, extra=[*extra, *own]))
        for node in self.nodes:
            node.begin(wait=False, storage=(directories or {}).get(node.index))
        for node in self.nodes:
            node.wait_ready()
        self.wait_whole()

    def wait_whole(self, count=None, deadline=40):
        """Waits until each running node has settled and sees `count` members (default: all)."""
        count = count or len(self.nodes)
        for node in self.nodes:
            if node.alive():
                wait_for(
                    f"{node.name} sees {count} members",
                    lambda n=node: n.members() == count,
                    deadline=deadline,
                    every=0.1,
                )
                wait_for(
                    f"{node.name} has settled",
                    lambda n=node: n.status()["status"] == "ready",
                    deadline=deadline,
                    every=0.1,
                )

    def fire(self, names, to=None, ends=None):
        """Posts an alert for each name to the nodes in `to`, or to all running nodes."""
        batch = [alert(n, starts=time.time() - 1, ends=ends) for n in names]
        for node in to or [n for n in self.nodes if n.alive()]:
            for at in range(0, len(batch), 100):
                post_alerts(node.port, *batch[at : at + 100])

    def received(self, status="firing"):
        """Counts the notifications with this status for each alert name."""
        return Counter(
            body["groupLabels"]["alertname"]
            for body in self.sink.bodies()
            if body["status"] == status
        )

    def expect_once(self, names, status="firing", deadline=30, quiet=None):
        """Checks that each name is notified, and that no duplicate has arrived after all peer
        waits.
        """
        wanted = set(names)
        wait_for(
            f"all of {len(wanted)} are {status}",
            lambda: wanted <= set(self.received(status)),
            deadline=deadline,
            every=0.1,
        )
        # No duplicate may arrive before the last replica's peer wait has ended.
        time.sleep(self.peer_timeout * (len(self.nodes) - 1) + 1 if quiet is None else quiet)
        twice = {n: c for n, c in self.received(status).items() if n in wanted and c > 1}
        assert not twice, (
            f"{sum(twice.values()) - len(twice)} extra of {len(wanted)}: {list(twice)[:5]}"
        )


def certificates(directory):
    """Creates a CA and a node certificate, and returns the file for --cluster.tls-config."""

    def openssl(*args):
        subprocess.run(["openssl", *args], check=True, capture_output=True, cwd=directory)

    openssl(
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-keyout",
        "ca.key",
        "-out",
        "ca.crt",
        "-days",
        "2",
        "-subj",
        "/CN=cluster test",
    )
    with open(os.path.join(directory, "ext"), "w", encoding="ascii") as f:
        f.write(
            "subjectAltName=IP:127.0.0.1,DNS:localhost\nextendedKeyUsage=serverAuth,clientAuth\n"
        )
    openssl(
        "req",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-keyout",
        "node.key",
        "-out",
        "node.csr",
        "-subj",
        "/CN=node",
    )
    openssl(
        "x509",
        "-req",
        "-in",
        "node.csr",
        "-CA",
        "ca.crt",
        "-CAkey",
        "ca.key",
        "-CAcreateserial",
        "-out",
        "node.crt",
        "-days",
        "2",
        "-extfile",
        "ext",
    )
    path = os.path.join(directory, "tls.yml")
    with open(path, "w", encoding="ascii") as f:
        f.write(
            "tls_server_config: {cert_file: node.crt, key_file: node.key, client_ca_file: ca.crt, "
            "client_auth_type: RequireAndVerifyClientCert}\n"
            "tls_client_config: {cert_file: node.crt, key_file: node.key, ca_file: ca.crt}\n"
        )
    return path


def ssl_certificate(port, directory):
    """Returns the certificate that the gossip port presents, or None."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.load_cert_chain(
        os.path.join(directory, "node.crt"), os.path.join(directory, "node.key")
    )
    try:
        with (
            socket.create_connection(("127.0.0.1", port), timeout=2) as connection,
            context.wrap_socket(connection) as t,
        ):
            return t.getpeercert(True)
    except OSError:
        return None


def key_file(directory, *keys):
    path = os.path.join(directory, f"keys{random.random()}")
    with open(path, "wb") as f:
        f.write(b"".join(base64.b64encode(k) + b"\n" for k in keys))
    os.chmod(path, 0o600)
    return path
