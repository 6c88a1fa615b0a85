"""./dev bench scrape: compares scraping in tocsin and in Debian's Prometheus, using an exporter in
C.

- pages: the cost of processing a response, for tocsin only (bench/scrape_page.c).
- steady: 50 targets of 2,000 series every second, with a tenth of the values changing.
- many: whether tocsin scrapes 10,000 targets of 10 series every 10 seconds on time while 500 other
  targets never respond.

On a busy machine, rely on the CPU seconds. --only runs one part.
"""

import os
import re
import shutil
import socket
import subprocess
import time
import urllib.request

from harness import Peer, free_port, scratch, show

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
        raise SystemExit(f"scrape: {samples} samples not served within a minute")

    def stop(self):
        self.p.kill()
        self.p.wait()


def server(binary, name, exporter, targets, interval, more=""):
    directory = scratch()
    config = os.path.join(directory, "prometheus.yml")
    names = ", ".join(
        f"'127.1.{(i + 1) >> 8}.{(i + 1) & 255}:{exporter.port}'" for i in range(targets)
    )
    with open(config, "w", encoding="ascii") as f:
        f.write(CONFIG.format(interval=interval, targets=names) + more)
    if name == "vmagent":  # vmagent has no TSDB and writes samples to its disk queue.
        return Peer(
            binary,
            name,
            [
                f"-promscrape.config={config}",
                f"-remoteWrite.tmpDataPath={directory}/data",
                "-loggerLevel=ERROR",
                f"-remoteWrite.url=http://127.0.0.1:{free_port()}/",
                "-httpListenAddr=127.0.0.1:{port}",
            ],
            ready="/health",
        )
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


def steady(binary, name, opt, targets=50, series=2000, more=""):
    """Returns the CPU seconds of the first scrapes, CPU seconds per million later samples, resident
    MiB, and disk bytes per sample.
    """
    exporter = Exporter(opt, targets, series)
    exporter.wait(0)
    peer = server(binary, name, exporter, targets, 1, more)
    before = peer.cpu()
    exporter.wait(targets * series)
    first = peer.cpu() - before
    time.sleep(2)
    samples, cpu = exporter.served(), peer.cpu()
    time.sleep(10 if opt.quick else 40)
    samples, cpu = exporter.served() - samples, peer.cpu() - cpu
    out = first, cpu / samples * 1e6, peer.memory()[0]
    peer.stop()
    exporter.stop()
    return out


def delays(peer):
    text = peer.call("GET", "/metrics").decode()
    return {
        k: float(v)
        for k, v in re.findall(
            r'tocsin_scrape_start_delay_seconds_bucket\{le="([^"]+)"\} (\S+)', text
        )
    }


def many(opt, targets):
    exporter = Exporter(opt, targets, 10)
    exporter.wait(0)
    silent = [socket.create_server(("127.0.0.1", 0)) for _ in range(targets // 20)]
    dead = f"- job_name: dead\n  static_configs: [{{targets: {['%s:%d' % s.getsockname() for s in silent]}}}]\n"
    peer = server(os.path.join(opt.bin, "tocsin"), "tocsin", exporter, targets, 10, dead)
    exporter.wait(targets * 10)
    time.sleep(2)
    before, cpu = delays(peer), peer.cpu()
    time.sleep(10 if opt.quick else 30)
    after, cpu = delays(peer), peer.cpu() - cpu
    scrapes = after["+Inf"] - before["+Inf"]
    print(f"\n{targets:,} targets every 10 s, tocsin alone")
    for le in ("0.001", "0.01", "0.05", "1"):
        print(
            f"  {'asked within ' + le + ' s of when it was due':44}{(after[le] - before[le]) / scrapes * 100:>11.2f} %"
        )
    print(
        f"  {'CPU a scrape':44}{cpu / scrapes * 1e6:>11.1f} us\n  {'resident':44}{peer.memory()[0]:>11.1f} MiB"
    )
    print(f"  {'descriptors':44}{len(os.listdir(f'/proc/{peer.p.pid}/fd')):>11}")
    peer.stop()
    exporter.stop()


def run(opt):
    subprocess.run(
        ["ninja", "--quiet", "-C", opt.bin, "bench_exporter", "bench_scrape_page"], check=True
    )
    if opt.only in "pages":
        directory = scratch()
        print("\nPages of 2,000 series, tocsin alone", flush=True)
        subprocess.run([os.path.join(opt.bin, "bench", "bench_scrape_page"), directory], check=True)
        shutil.rmtree(directory)
    if opt.only in "steady":
        theirs = steady(opt.prometheus, "prometheus", opt)
        ours = steady(os.path.join(opt.bin, "tocsin"), "tocsin", opt)
        show(
            "50 targets of 2,000 series every second",
            [
                ("first scrapes, CPU seconds", theirs[0], ours[0], "s", False, ""),
                ("CPU seconds per million samples", theirs[1], ours[1], "s", False, "10x"),
                ("resident", theirs[2], ours[2], "MiB", False, "4x"),
            ],
        )
        if opt.vmagent:
            theirs = steady(opt.vmagent, "vmagent", opt)
            show(
                "The same compared with vmagent",
                [
                    ("CPU seconds per million samples", theirs[1], ours[1], "s", False, "1x"),
                    ("resident", theirs[2], ours[2], "MiB", False, ""),
                ],
            )
    if opt.only in "many":
        many(opt, 1000 if opt.quick else 10000)
