"""./dev bench https: compares tocsin with Alertmanager when 500 HTTPS notifications are due at once.

The receiver speaks HTTP/1.1 and responds after 200 ms, so nearly every notification needs its own
connection. It presents an RSA certificate and an intermediate, which both programs verify. Each
round starts a new server, and the figures are medians.
"""

import asyncio
import multiprocessing
import os
import socket
import ssl
import statistics
import subprocess
import time

from harness import scratch, show
from notify import RESPONSE, alerts, requests_in, start

GROUPS, RESPONSE_DELAY_S = 500, 0.2
CONFIG = """
route: {receiver: hook, group_by: [group], group_wait: 1s, group_interval: 1h}
receivers:
- name: hook
  webhook_configs:
  - {url: "https://127.0.0.1:%d/hook", http_config: {tls_config: {ca_file: %s/root.crt}}}
"""


def create_certificates(directory):
    """Writes root.crt, server.key and chain.crt."""
    for name, issuer, extension in (
        ("root", None, "keyUsage=keyCertSign"),
        ("intermediate", "root", "keyUsage=keyCertSign"),
        ("server", "intermediate", "subjectAltName=IP:127.0.0.1"),
    ):
        command = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -addext {extension}"
        command += f" -keyout {name}.key -out {name}.crt"
        if issuer:
            command += f" -CA {issuer}.crt -CAkey {issuer}.key"
        subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)

    with open(f"{directory}/chain.crt", "wb") as chain:
        subprocess.run(
            ["cat", "server.crt", "intermediate.crt"], cwd=directory, stdout=chain, check=True
        )


def receive(listener, directory, arrivals):
    """Serves until the process is terminated, and puts the time of each request into arrivals."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{directory}/chain.crt", f"{directory}/server.key")

    class Connection(asyncio.Protocol):
        def connection_made(self, transport):
            self.transport, self.rest = transport, b""

        def data_received(self, data):
            count, self.rest = requests_in(self.rest + data)
            for _ in range(count):
                arrivals.put(time.time())
                loop.call_later(RESPONSE_DELAY_S, self.transport.write, RESPONSE)

    loop = asyncio.new_event_loop()
    loop.run_until_complete(
        loop.create_server(Connection, sock=listener, ssl=context, backlog=2 * GROUPS)
    )
    loop.run_forever()


def measure(binary, kind, directory):
    """Returns the CPU seconds of one burst, and the delays of its median and last notification."""
    arrivals = multiprocessing.Queue()
    with socket.create_server(("127.0.0.1", 0), backlog=2 * GROUPS) as listener:
        receiver = multiprocessing.Process(
            target=receive, args=(listener, directory, arrivals), daemon=True
        )
        receiver.start()
        peer = start(binary, kind, CONFIG % (listener.getsockname()[1], directory))

    body = alerts("Burst", range(GROUPS))
    before, due = peer.cpu(), time.time() + 1
    peer.call("POST", "/api/v2/alerts", body)
    delays = [arrivals.get(timeout=120) - due for _ in range(GROUPS)]
    time.sleep(2 * RESPONSE_DELAY_S)
    cpu = peer.cpu() - before

    peer.stop()
    receiver.terminate()
    receiver.join()
    return cpu, statistics.median(delays), max(delays)


def run(opt):
    directory = scratch()
    create_certificates(directory)
    servers = ((opt.alertmanager, "am"), (os.path.join(opt.bin, "tocsin"), "tocsin"))
    rounds = [
        [measure(binary, kind, directory) for binary, kind in servers]
        for _ in range(3 if opt.quick else 7)
    ]

    names = ("CPU time", "delay of the median notification", "delay of the last notification")
    show(
        f"https: {GROUPS} notifications due at once; Alertmanager and tocsin",
        [
            (
                name,
                *(statistics.median(r[server][figure] for r in rounds) for server in (0, 1)),
                "s",
                False,
                ">= 1x",
            )
            for figure, name in enumerate(names)
        ],
    )
