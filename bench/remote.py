"""Compares remote write with the real Prometheus, using the CPU time of the whole server.

For receiving, a generator pushes the same samples to each server. For sending, each server scrapes
the same targets with and without remote write to a third server, and the difference is the cost.
"""

import os
import re
import statistics
import subprocess
import time
import urllib.request

from harness import Peer, free_port, scratch, show

ARGV = [
    "--web.listen-address=127.0.0.1:{port}",
    "--web.enable-remote-write-receiver",
    "--log.level=error",
]
SENDING = (
    "remote_write: [{url: 'http://127.0.0.1:%d/api/v1/write', metadata_config: {send: false}}]\n"
)
CONFIG = """global: {{scrape_interval: {interval}s, scrape_timeout: {interval}s}}
scrape_configs:
- job_name: bench
  static_configs:
  - targets: [{targets}]
"""


class Exporter:
    def __init__(self, opt, targets, series):
        self.port = free_port()
        self.p = subprocess.Popen(
            [
                os.path.join(opt.bin, "bench", "bench_exporter"),
                *map(str, (self.port, targets, series)),
            ]
        )

    def served(self):
        with urllib.request.urlopen(f"http://127.1.0.1:{self.port}/stats", timeout=30) as response:
            return int(response.read())

    def wait(self, samples):
        end = time.monotonic() + 60
        while time.monotonic() < end:
            try:
                if self.served() >= samples:
                    return
            except OSError:
                pass
            time.sleep(0.05)
        raise SystemExit(f"remote: {samples} samples not served within a minute")

    def stop(self):
        self.p.kill()
        self.p.wait()


def scraper(binary, name, exporter, targets, interval, more=""):
    directory = scratch()
    config = os.path.join(directory, "prometheus.yml")
    names = ", ".join(
        f"'127.1.{(i + 1) >> 8}.{(i + 1) & 255}:{exporter.port}'" for i in range(targets)
    )
    with open(config, "w", encoding="ascii") as f:
        f.write(CONFIG.format(interval=interval, targets=names) + more)
    return Peer(
        binary,
        name,
        [
            f"--config.file={config}",
            f"--storage.tsdb.path={directory}/data",
            "--log.level=error",
            "--web.listen-address=127.0.0.1:{port}",
        ],
    )


def server(binary, name):
    directory = scratch()
    with open(os.path.join(directory, "prometheus.yml"), "w", encoding="ascii") as f:
        f.write("global: {}\n")
    return Peer(
        binary,
        name,
        ARGV
        + [f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/data"],
    )


def receiving(binary, name, program, series, scrapes):
    """Returns the CPU seconds per million samples received."""
    peer = server(binary, name)
    subprocess.run([program, str(peer.port), str(series), str(scrapes)], check=True)
    cpu = peer.cpu() / (series * scrapes) * 1e6
    peer.stop()
    return cpu


def sending(binary, name, opt, tocsin, targets, series):
    """Returns the CPU seconds per million samples sent. Both servers run at the same time, because
    machine load varies by more than their difference.
    """
    sink = server(tocsin, "sink")
    exporters = [Exporter(opt, targets, series) for _ in range(2)]
    for exporter in exporters:
        exporter.wait(0)
    pairs = [
        (scraper(binary, name, exporter, targets, 1, more), exporter)
        for exporter, more in zip(exporters, ("", SENDING % sink.port))
    ]
    for exporter in exporters:
        exporter.wait(5 * targets * series)
    before = [(peer.cpu(), exporter.served()) for peer, exporter in pairs]
    time.sleep(10 if opt.quick else 30)
    alone, both = (
        (peer.cpu() - cpu) / (exporter.served() - served) * 1e6
        for (peer, exporter), (cpu, served) in zip(pairs, before)
    )
    for process in (*pairs[0], *pairs[1], sink):
        process.stop()
    return both - alone


def resident(binary, name, opt, tocsin, series):
    """Returns the memory in MiB after each series, scraped every 20 seconds, was sent three times."""
    sink, exporter = server(tocsin, "sink"), Exporter(opt, series // 2000, 2000)
    exporter.wait(0)
    peer = scraper(binary, name, exporter, series // 2000, 20, SENDING % sink.port)
    end = time.monotonic() + 600
    while (
        float(
            re.search(
                rb"\ntocsin_remote_received_samples_total (\S+)", sink.call("GET", "/metrics")
            )[1]
        )
        < 3 * series
    ):
        if time.monotonic() > end:
            raise SystemExit(
                f"remote: {name} has not sent {3 * series:,} samples within ten minutes"
            )
        time.sleep(1)
    out = peer.memory()[0]
    for process in (peer, exporter, sink):
        process.stop()
    return out


def run(opt):
    targets_to_build = ["bench_exporter", "bench_remote_sender"]
    subprocess.run(["ninja", "--quiet", "-C", opt.bin, *targets_to_build], check=True)
    program = os.path.join(opt.bin, "bench", "bench_remote_sender")
    tocsin = os.path.join(opt.bin, "tocsin")
    peers = ((opt.prometheus, "prometheus"), (tocsin, "tocsin"))
    series, targets, held = (20_000, 20, 100_000) if opt.quick else (200_000, 50, 1_000_000)
    got = [receiving(binary, name, program, series, 30) for binary, name in peers]
    rounds = [
        [sending(binary, name, opt, tocsin, targets, 1000) for binary, name in peers]
        for _ in range(1 if opt.quick else 3)
    ]
    sent = [statistics.mean(of_one) for of_one in zip(*rounds)]
    memory = [resident(binary, name, opt, tocsin, held) for binary, name in peers]
    show(
        f"Remote write compared with Prometheus: {series:,} series received, {targets * 1000:,} samples per second sent",
        [
            ("receiving, CPU s per million samples", got[0], got[1], "s", False, "12x"),
            ("sending, CPU s per million samples", sent[0], sent[1], "s", False, "8x"),
            (f"resident while sending {held:,} series", memory[0], memory[1], "MiB", False, "4x"),
        ],
    )
