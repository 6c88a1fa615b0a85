#!/usr/bin/env python3
"""Runs a cluster of three tocsin replicas on the loopback interface.

Without --config.file, the replicas use config/tocsin.yml and the program demonstrates failover. It
kills one replica, stops a node exporter, starts the exporter again, and checks that the webhook
receives exactly one firing and one resolved notification. On a terminal the cluster then keeps
running until Ctrl-C, with the alerts of an example Kubernetes cluster to explore. Otherwise the
program exits, with status 1 if the demonstration failed.

With --config.file, the replicas use your files and run until Ctrl-C. There is no demonstration, so
your receivers get only the alerts of your own rules and clients.

Default ports are used when they are free. All data is kept in a temporary directory that is
removed on exit.
"""

import argparse
import base64
import contextlib
import ctypes
import http.client
import http.server
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
from pathlib import Path

import example_cluster as example
from crash_lib import find_crashes

ROOT = Path(__file__).resolve().parent.parent
CONFIG_DIR = ROOT / "config"
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
HOST = "127.0.0.1"
WEB_PORTS = (9090, 9091, 9092)
ALERTMANAGER_PORT = 9093
NODE_EXPORTER_PORT = 9100
EXAMPLE_PATH = "/example/"  # The receivers of the example alerts post below this path.

# The example's receiver "on-call" rotates between these, whose pages have a link to acknowledge.
MEMBERS = ("first", "second")
LINKED_ALERT = "KubePersistentVolumeFillingUp"

# Without coordination, the next replica would send a notification this much later than the first.
PEER_TIMEOUT_SECONDS = 2
STEP_TIMEOUT_SECONDS = 90

PR_SET_PDEATHSIG = 1
prctl = ctypes.CDLL(None).prctl
start_time = time.monotonic()


class DemoError(Exception):
    """A step of the demonstration failed."""


def log(message):
    # A single write keeps the lines of different threads apart.
    print(f"[{time.monotonic() - start_time:5.1f}s] {message}\n", end="", flush=True)


def http_get(port, path):
    """Returns the status and body of a response, or (None, "") if there is no response."""
    connection = http.client.HTTPConnection(HOST, port, timeout=5)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode(errors="replace")
    except OSError, http.client.HTTPException:
        return None, ""
    finally:
        connection.close()


def http_post(port, path, body):
    """Posts the body as JSON, and raises DemoError if the server rejects it."""
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=30)) as connection:
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        if response.status != 200:
            raise DemoError(f"POST {path} failed: {response.read().decode(errors='replace')}")


class Ports:
    """Finds ports that are free for both TCP and UDP, and returns none of them twice."""

    def __init__(self):
        self.allocated = set()

    def try_allocate(self, port):
        """Returns `port` if it is free, or else None. Port 0 lets the kernel choose."""
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                tcp.bind((HOST, port))
                port = tcp.getsockname()[1]
                udp.bind((HOST, port))
            except OSError:
                return None
        if port in self.allocated:
            return None
        self.allocated.add(port)
        return port

    def allocate(self, preferred=0):
        for candidate in [preferred] + [0] * 100:
            if port := self.try_allocate(candidate):
                return port
        raise DemoError(f"cannot bind a port on {HOST}")


class Child:
    """A child process that can be restarted. It is killed if this program dies."""

    def __init__(self, name, command, log_path, env=None):
        self.name = name
        self.command = [str(word) for word in command]
        self.log_path = log_path
        self.env = env
        self.process = None

    def start(self):
        with open(self.log_path, "ab") as output:
            self.process = subprocess.Popen(
                self.command,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,  # Ctrl-C reaches only this program, which stops the child.
                preexec_fn=lambda: prctl(PR_SET_PDEATHSIG, signal.SIGKILL),
            )

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def has_exited(self):
        """Returns whether the process ended other than by kill()."""
        return self.process is not None and self.process.poll() is not None

    def last_log_lines(self):
        return "\n".join(self.log_path.read_text(errors="replace").splitlines()[-10:])


class Replica(Child):
    def __init__(self, name, web_port, command, directory):
        # The variable keeps the replica from adopting a TSDB that it finds in ./data.
        data = str(directory / name)
        env = {**os.environ, "TOCSIN_STORAGE_TSDB_PATH": data}
        self.web_port = web_port
        self.url = f"http://{HOST}:{web_port}"
        command = [
            *command,
            f"--storage.path={data}",
            f"--web.listen-address={HOST}:{web_port}",
            f"--web.external-url={self.url}",
            f"--cluster.peer-name={name}",
        ]
        super().__init__(name, command, directory / f"{name}.log", env)

    def has_joined(self):
        """Returns whether the replica is ready and knows all other replicas."""
        if http_get(self.web_port, "/-/ready")[0] != 200:
            return False
        status, body = http_get(self.web_port, "/api/v2/status")
        if status != 200:
            return status == 404  # A configuration without a route forms no cluster.
        cluster = json.loads(body)["cluster"]
        return cluster["status"] == "ready" and len(cluster["peers"]) == len(WEB_PORTS)

    def skips_a_peer(self):
        """Returns whether the replica has stopped waiting for one of the others."""
        metrics = http_get(self.web_port, "/metrics")[1]
        return "\ntocsin_cluster_unresponsive_peers 1" in metrics or not self.has_joined()

    def has_result(self, query):
        status, body = http_get(self.web_port, "/api/v1/query?query=" + urllib.parse.quote(query))
        return status == 200 and bool(json.loads(body)["data"]["result"])


class Cluster:
    """Owns the replicas and any other child processes."""

    def __init__(self, tocsin, config_files, directory, ports):
        self.directory = directory
        self.replicas = []
        web_ports = [ports.allocate(port) for port in WEB_PORTS]
        gossip_ports = [ports.allocate() for _ in WEB_PORTS]
        for number, (web_port, gossip_port) in enumerate(zip(web_ports, gossip_ports), start=1):
            command = [
                tocsin,
                *[f"--config.file={path}" for path in config_files],
                f"--cluster.listen-address={HOST}:{gossip_port}",
                *[f"--cluster.peer={HOST}:{port}" for port in gossip_ports if port != gossip_port],
                f"--cluster.peer-timeout={PEER_TIMEOUT_SECONDS}s",
                "--cluster.settle-timeout=3s",
                "--scrape.discovery-reload-interval=1s",
                "--rules.alert.missing-data-grace=1m",
            ]
            self.replicas.append(Replica(f"replica-{number}", web_port, command, directory))
        self.children = list(self.replicas)

    def wait_until(self, description, condition):
        deadline = time.monotonic() + STEP_TIMEOUT_SECONDS
        while not condition():
            for child in self.children:
                if child.has_exited():
                    raise DemoError(f"{child.name} exited unexpectedly:\n{child.last_log_lines()}")
            if time.monotonic() > deadline:
                raise DemoError(f"timed out waiting for {description}")
            time.sleep(0.1)

    def start(self):
        """Starts the replicas that are not running, and waits until they form a cluster."""
        for replica in self.replicas:
            if replica.process is None:
                replica.start()
        self.wait_until("the replicas to start", lambda: all(r.has_joined() for r in self.replicas))

    def print_replicas(self):
        print("\nThe cluster runs until you press Ctrl-C. Each replica serves the web UI:\n")
        for replica in self.replicas:
            print(f"  {replica.name}  {replica.url}  pid {replica.process.pid}")
        print(f"\nLogs and data are in {self.directory} and are removed on exit.", flush=True)

    def run_until_interrupted(self):
        # The handler only sets a flag. An exception could arrive while subprocess holds the lock of
        # a child, and stop() would then wait for that lock forever.
        signals = []
        for number in STOP_SIGNALS:
            signal.signal(number, lambda received, _: signals.append(received))

        while not signals:
            if not any(replica.process for replica in self.replicas):
                raise DemoError("all replicas have stopped")
            time.sleep(0.2)
            for child in self.children:
                if child.has_exited():
                    log(f"{child.name} has stopped.")
                    child.kill()

    def stop(self):
        # The data is about to be removed, so a graceful shutdown would gain nothing.
        for child in self.children:
            child.kill()


class QuietHandler(http.server.BaseHTTPRequestHandler):
    def respond(self, body=b"", status=200):
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class WebhookHandler(QuietHandler):
    def do_POST(self):
        notification = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path.startswith(EXAMPLE_PATH):
            names = [alert["labels"]["alertname"] for alert in notification["alerts"]]
            self.server.examples.update(names)
            if self.path.removeprefix(EXAMPLE_PATH) in MEMBERS and LINKED_ALERT in names:
                self.server.ack_link = notification["tocsin"].get("ackURL")
        else:
            self.server.record(notification)
        self.respond(status=401 if self.path == EXAMPLE_PATH + example.FAILING_RECEIVER else 200)


class Webhook(http.server.ThreadingHTTPServer):
    """Prints each notification and records its status and alert name in `received`. For the
    example alerts, it only collects the alert names in `examples`, and one link in `ack_link`.
    """

    def __init__(self, port, replicas):
        super().__init__((HOST, port), WebhookHandler)
        self.senders = {replica.url: replica.name for replica in replicas}
        self.received = []
        self.examples = set()
        self.ack_link = None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def record(self, notification):
        status = notification["status"]
        name = notification["commonLabels"].get("alertname", "several alerts")
        alerts = notification["alerts"]
        instances = sorted({alert["labels"].get("instance", "") for alert in alerts})
        sender = self.senders.get(notification["externalURL"], notification["externalURL"])
        log(f"  Notification from {sender}: {status.upper()} {name} {' '.join(instances)}")
        self.received.append((status, name))


class SubstituteExporterHandler(QuietHandler):
    """Takes the place of the node exporter on a machine where it is not installed."""

    def do_GET(self):
        self.respond(f"node_load1 {os.getloadavg()[0]}\n".encode())


def make_exporter(port, directory):
    # ./dev unpacks the programs that the tests need into build/peers.
    path = os.pathsep.join([*os.get_exec_path(), str(ROOT / "build" / "peers" / "bin")])
    program = shutil.which("prometheus-node-exporter", path=path) or shutil.which(
        "node_exporter", path=path
    )
    if program:
        command = [program, f"--web.listen-address={HOST}:{port}"]
    else:
        log("The node exporter is not installed. A substitute will export the load average.")
        command = [sys.executable, Path(__file__).resolve(), f"--substitute-exporter={port}"]
    return Child("The node exporter", command, directory / "node-exporter.log")


def example_sections(webhook):
    """Returns the text that replaces the line "receivers:", which follows the root route."""
    route = {"matchers": ['cluster="example"'], **example.ROUTE}
    url = f"http://{HOST}:{webhook.server_port}{EXAMPLE_PATH}"
    rotation = {"start": "2027-01-04 09:00", "every": "1w", "location": "UTC", "receivers": MEMBERS}
    member = {"message_style": "actionable", "ack_link": True}
    receivers = [
        receiver | {"rotation": rotation} if receiver["name"] == "on-call" else receiver
        for receiver in example.receivers(url)
    ] + [{"name": name, **member, "webhook_configs": [{"url": url + name}]} for name in MEMBERS]
    return (
        f"  routes: {json.dumps([route])}\n"
        f"inhibit_rules: {json.dumps(example.INHIBIT_RULES)}\n"
        "receivers:\n" + "\n".join(f"- {json.dumps(receiver)}" for receiver in receivers)
    )


def write_example_config(path, replacements):
    """Copies config/tocsin.yml and its rule file, and makes the replacements in the copy."""
    text = (CONFIG_DIR / "tocsin.yml").read_text()
    for original in replacements:
        if original not in text:
            raise DemoError(
                f"config/tocsin.yml does not mention {original}; to run a modified "
                "file, pass it with --config.file"
            )
    pattern = "|".join(re.escape(original) for original in replacements)
    path.write_text(re.sub(pattern, lambda match: replacements[match[0]], text))
    shutil.copy(CONFIG_DIR / "rules.yml", path.parent)


def expect_notifications(cluster, webhook, expected):
    """Waits for the last of the expected notifications, and then for a possible duplicate."""
    cluster.wait_until(
        f"the {expected[-1][0]} notification", lambda: len(webhook.received) >= len(expected)
    )
    time.sleep(PEER_TIMEOUT_SECONDS + 1)
    if webhook.received != expected:
        raise DemoError(f"expected the notifications {expected}, but received {webhook.received}")


def demonstrate_failover(cluster, webhook, exporter, target):
    exporter.start()
    cluster.start()
    log("Three replicas are running config/tocsin.yml and have formed a cluster.")

    query = f'up{{instance="{target}"}} == 1'
    cluster.wait_until(
        "the first scrape", lambda: all(r.has_result(query) for r in cluster.replicas)
    )
    log(f"Every replica scrapes the node exporter at {target}.")

    # The first replica by name is the one that normally sends the notifications.
    cluster.replicas[0].kill()
    log(f"Killed {cluster.replicas[0].name} with SIGKILL.")
    killed_at, successor = time.monotonic(), cluster.replicas[1]
    cluster.wait_until("the failover", successor.skips_a_peer)
    log(f"{successor.name} took over the notifications after {time.monotonic() - killed_at:.1f} s.")

    exporter.kill()
    log("Stopped the node exporter. The NodeDown rule will fire on both remaining replicas.")
    expect_notifications(cluster, webhook, [("firing", "NodeDown")])

    exporter.start()
    log("Started the node exporter again.")
    expect_notifications(cluster, webhook, [("firing", "NodeDown"), ("resolved", "NodeDown")])
    for replica in cluster.replicas:
        if crashes := find_crashes(replica.log_path.read_text(errors="replace")):
            raise DemoError(f"a process of {replica.name} crashed:\n{crashes[0]}")
    log("Success: the webhook received exactly one firing and one resolved notification.")


def fire_examples(cluster, webhook):
    first, alerts = cluster.replicas[0].web_port, example.alerts()
    http_post(first, "/api/v2/silences", example.silence())
    for replica in cluster.replicas:
        http_post(replica.web_port, "/api/v2/alerts", alerts)
    cluster.wait_until(
        "the notifications of the examples",
        lambda: (
            webhook.ack_link and {example.ACKNOWLEDGED, example.UNDELIVERED} <= webhook.examples
        ),
    )
    current = json.loads(http_get(first, "/api/v2/alerts")[1])
    http_post(first, "/api/v2/tocsin/acks", example.acknowledgement(current))
    log(f'{len(alerts)} example alerts with the label cluster="example" are firing.')


def print_suggestions(cluster, ack_link):
    url = cluster.replicas[0].url
    program = os.path.relpath(Path(cluster.replicas[0].command[0]).with_name("tocsinctl"))
    tocsinctl = shlex.join([os.path.join(".", program), f"--url={url}"])
    print(
        f"""
Four things to try, in another terminal and in a browser:

  1. Find out why an alert paged nobody. {example.INHIBITED} and {example.UNDELIVERED} have other reasons.
     {tocsinctl} alert why {example.SILENCED}
  2. Silence one of two full disks. The form shows what it mutes before you confirm.
     {url}/#/alerts?search=NodeFilesystem
  3. List what is affected, and which alerts are acknowledged or cannot be delivered.
     {tocsinctl} alert list
  4. Answer a page as the member on duty. Its link needs no login.
     {ack_link}
"""
    )


def run_example(cluster, ports, config_path):
    exporter_port = ports.allocate(NODE_EXPORTER_PORT)
    exporter = make_exporter(exporter_port, cluster.directory)
    cluster.children.append(exporter)
    webhook = Webhook(ports.allocate(), cluster.replicas)

    # The demonstration cannot stop a node exporter that already runs on the default port. The
    # replicas scrape that one in addition to the demonstration's own.
    target = f"{HOST}:{exporter_port}"
    node_targets = [target]
    if "\nnode_" in http_get(NODE_EXPORTER_PORT, "/metrics")[1]:
        node_targets.append(f"{HOST}:{NODE_EXPORTER_PORT}")

    key_file = cluster.directory / "link.keys"
    key_file.write_bytes(base64.b64encode(os.urandom(32)))
    for replica in cluster.replicas:
        replica.command.append(f"--alerts.ack-link-key-file={key_file}")

    write_example_config(
        config_path,
        {
            "global:": f"global:\n  ack_link_url: {cluster.replicas[-1].url}",
            "localhost:9090": ", ".join(
                f"{HOST}:{replica.web_port}" for replica in cluster.replicas
            ),
            "localhost:9100": ", ".join(node_targets),
            "127.0.0.1:5001": f"{HOST}:{webhook.server_port}",
            "receivers:": example_sections(webhook),
        },
    )
    demonstrate_failover(cluster, webhook, exporter, target)
    if not sys.stdout.isatty():
        return

    cluster.start()
    log(f"Restarted {cluster.replicas[0].name}.")
    fire_examples(cluster, webhook)
    cluster.print_replicas()
    print_suggestions(cluster, webhook.ack_link)
    print(
        f"""Notifications of real alerts appear below. To repeat the failover:

  kill -9 {cluster.replicas[0].process.pid}  # kill {cluster.replicas[0].name}
  kill {exporter.process.pid}  # stop the node exporter; NodeDown fires
  {shlex.join(exporter.command)}  # NodeDown resolves
""",
        flush=True,
    )
    cluster.run_until_interrupted()


def run_user_config(cluster, ports):
    # An existing prometheus.yml usually sends its alerts to this port.
    if ports.try_allocate(ALERTMANAGER_PORT):
        cluster.replicas[0].command.append(f"--web.listen-address={HOST}:{ALERTMANAGER_PORT}")

    # The server accepts some mistakes that the check reports, so a failed check is not fatal.
    first = cluster.replicas[0]
    check = subprocess.run(
        [*first.command, "--config.check"], env=first.env, stdout=subprocess.DEVNULL, check=False
    )
    if check.returncode != 0:
        log("The configuration check failed. Trying to start the replicas anyway.")

    cluster.start()
    log("Three replicas are running your configuration. Its alerts go to your receivers.")
    cluster.print_replicas()
    cluster.run_until_interrupted()


def run(arguments, directory):
    ports = Ports()
    example_config = directory / "tocsin.yml"
    cluster = Cluster(
        Path(arguments.bin).resolve() / "tocsin",
        arguments.config_files or [example_config],
        directory,
        ports,
    )
    try:
        if arguments.config_files:
            run_user_config(cluster, ports)
        else:
            run_example(cluster, ports, example_config)
    finally:
        cluster.stop()


def main():
    parser = argparse.ArgumentParser(
        prog="./dev run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--bin",
        default="build/release",
        metavar="DIR",
        help="the directory that contains the tocsin program",
    )
    parser.add_argument(
        "--config.file",
        dest="config_files",
        action="append",
        metavar="FILE",
        help="run this configuration file; may be repeated",
    )
    parser.add_argument("--substitute-exporter", type=int, help=argparse.SUPPRESS)
    arguments = parser.parse_args()

    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    try:
        if arguments.substitute_exporter:
            address = (HOST, arguments.substitute_exporter)
            http.server.ThreadingHTTPServer(address, SubstituteExporterHandler).serve_forever()
        with tempfile.TemporaryDirectory(prefix="tocsin-run-") as directory:
            run(arguments, Path(directory))
    except KeyboardInterrupt:
        sys.exit(130)
    except (DemoError, OSError) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
