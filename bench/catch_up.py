"""./dev bench catch-up: an empty replica copies a week of samples from a peer that keeps scraping.

It takes the data and the options of aged.py. The time until the replica is ready is compared with that of
piping a backup of the peer into a restore. Usual memory is the peak of a server that only scrapes and evaluates rules.
Exit status: 0 if the copy is exact and the peer has missed no scrape or evaluation, otherwise 1.
"""

import asyncio
import concurrent.futures
import json
import pathlib
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

import aged

MEMORY_FIELDS = ("RssAnon", "VmRSS")


class Replica(aged.Server):
    def __init__(self, number, opt, directory):
        (directory / str(number)).mkdir()
        super().__init__("tocsin", opt.port + number, opt, directory / str(number))
        self.external_labels = {"replica": str(number)}
        self.extra_flags = [
            f"--cluster.listen-address=127.0.0.{number}:{opt.port + 3}",
            f"--cluster.peer=127.0.0.1:{opt.port + 3}",
            f"--grpc-address=127.0.0.{number}:{opt.port + 4}",
            "--query.replica-label=replica",
            "--web.enable-admin-api",
        ]

    def commands(self):
        (command,) = super().commands()
        return [[word for word in command if word != "--cluster.listen-address="]]


def measure(action, replicas):
    """Returns the seconds that an action takes, and the peak of each of MEMORY_FIELDS by replica."""
    started, peaks = time.monotonic(), {}
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(action)
        while not concurrent.futures.wait([running], 0.2).done:
            for key in ((replica, field) for replica in replicas for field in MEMORY_FIELDS):
                peaks[key] = max(peaks.get(key, 0), key[0].mib(key[1]))
        running.result()
    return time.monotonic() - started, peaks


def pipe_backup(peer, destination):
    ctl = pathlib.Path(peer.opt.tocsin).with_name("tocsinctl")
    backup = [ctl, f"--url=http://127.0.0.1:{peer.port}", "backup", "--tsdb", "-"]
    restore = [
        ctl,
        "restore",
        "-",
        f"--storage.path={destination}",
        f"--storage.tsdb.path={destination}",
    ]
    with subprocess.Popen(backup, stdout=subprocess.PIPE) as archive:
        subprocess.run(restore, stdin=archive.stdout, check=True)


def run(opt, cluster, blocks, peer, empty):
    benchmark, groups = aged.Benchmark(opt, cluster, [peer]), aged.rule_groups()
    benchmark.compaction(blocks)

    # The peer has recorded the time before its first start as missing.
    peer.stop()
    (peer.directory / "data" / "away").unlink()
    peer.start()
    peer.wait_ready()
    benchmark.write_until(cluster.tick(), benchmark.series)
    threading.Thread(target=lambda: asyncio.run(cluster.serve()), daemon=True).start()
    benchmark.steady("scrape and rules", groups)
    _, usual = measure(lambda: time.sleep(2 * aged.INTERVAL), [peer])

    jobs = json.loads((peer.directory / "config.yml").read_text())["scrape_configs"]
    empty.configure(jobs, groups)
    missed_before, started_at = (
        peer.metric("prometheus_rule_group_iterations_missed_total"),
        time.time(),
    )
    empty.start()
    copy_s, peaks = measure(empty.wait_ready, [peer, empty])
    missed = peer.metric("prometheus_rule_group_iterations_missed_total") - missed_before

    # The offset leaves out the scrapes that are in progress.
    time.sleep(aged.INTERVAL)
    scrapes = int(copy_s // aged.INTERVAL) + 2
    missed += peer.scalar(
        f"sum({scrapes} - sum_over_time(up[{scrapes * aged.INTERVAL}s] offset 10s) > 0)"
    )
    totals = [
        f"sum(count_over_time({name}[8d] @ {started_at:.0f}))"
        for name in (aged.NATIVE, "container_cpu_usage_seconds_total")
    ]
    is_exact = all(0 < peer.scalar(total) == empty.scalar(total) for total in totals)
    empty.stop()
    shutil.rmtree(empty.directory / "data")
    backup_s, _ = measure(lambda: pipe_backup(peer, empty.directory / "data"), [])

    print(
        f"copy: {copy_s:.0f} s; backup | restore: {backup_s:.0f} s; ratio {copy_s / backup_s:.1f}"
    )
    for field in MEMORY_FIELDS:
        print(
            f"peak {field}, MiB: usual {usual[peer, field]:.0f}, peer {peaks[peer, field]:.0f}, new replica {peaks[empty, field]:.0f}"
        )
    print(f"missed by the peer: {missed:.0f}; the copy is {'exact' if is_exact else 'NOT exact'}")
    return 0 if is_exact and not missed else 1


def main():
    opt = aged.options()
    opt.combined, opt.churn = True, 0
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory(prefix="catch-up-") as scratch:
        directory, cluster, blocks = aged.prepare(opt, scratch)
        replicas = [Replica(number, opt, directory) for number in (1, 2)]
        try:
            return run(opt, cluster, blocks, *replicas)
        finally:
            for replica in replicas:
                replica.stop(signal.SIGKILL)


if __name__ == "__main__":
    sys.exit(main())
