"""Runs the whole server under TSan. The soak test's three replicas use intervals of seconds, while
clients concurrently act as users, alert senders and operators. A replica exits with a nonzero code
if TSan detects a race.
"""

import concurrent.futures
import itertools
import re

import pytest

import soak_test as soak
from harness import *

pytestmark = pytest.mark.tsan

CONFIG = re.sub(r"(interval|wait): \d+s", r"\1: 1s", soak.CONFIG).replace(
    "api/v1/write\n", "api/v1/write\n  queue_config: {{batch_send_deadline: 1s}}\n"
)
FLAGS = [
    "--data.retention=5s",
    "--data.maintenance-interval=3s",
    "--alerts.gc-interval=3s",
    "--history.retention=10s",
    "--storage.tsdb.min-block-duration=4s",
    "--storage.tsdb.max-block-duration=12s",
    "--storage.tsdb.retention.time=20s",
    "--cluster.settle-timeout=1s",
    "--web.enable-lifecycle",
    "--web.enable-remote-write-receiver",
    "--web.enable-admin-api",
    "--query.replica-label=replica",
    "--log.level=warn",
]
PAGES = [
    *soak.QUERIES,
    "/metrics",
    "/api/v2/status",
    "/api/v2/alerts",
    "/api/v1/alerts",
    "/api/v1/metadata",
    "/api/v1/series?match[]=up",
    "/api/v1/status/runtimeinfo",
    "/api/v1/status/config",
    *("/api/v2/tocsin/" + page for page in ("groups", "events", "routes", "cluster")),
]
ENOUGH = {
    "prometheus_tsdb_compactions_total": 4,
    "prometheus_tsdb_time_retentions_total": 1,
    "tocsin_remote_received_samples_total": 1,
}


def test_server_under_concurrent_load_has_no_data_races():
    soak.TARGETS, soak.SERIES, soak.ALERTS = 4, 100, 30
    directory, over = scratch(), threading.Event()
    with open(directory + "/rules.yml", "w", encoding="ascii") as f:
        f.write(soak.rules())
    replicas = soak.cluster(
        directory,
        CONFIG,
        [
            *FLAGS,
            "--objstore.config="
            + json.dumps({"type": "FILESYSTEM", "config": {"directory": scratch()}}),
        ],
    )

    def read(n):
        assert call(replicas[n % 3].port, "GET", PAGES[n % len(PAGES)], timeout=120)[0] == 200, (
            PAGES[n % len(PAGES)]
        )

    def operate(n):
        path = (
            "/-/reload"
            if n % 4
            else f'/api/v1/admin/tsdb/delete_series?match[]={{code="50{n % 10}"}}'
        )
        assert call(replicas[n % 3].port, "POST", path, timeout=120)[0] in (200, 204), path

    def repeat(work, pause):
        for n in itertools.count():
            work(n)
            if over.wait(pause):
                return

    def seen_enough():
        return soak.Fixture.notified and all(
            samples(r.port).get(name, 0) >= n for r in replicas for name, n in ENOUGH.items()
        )

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        clients = [
            pool.submit(repeat, *how)
            for how in (
                (read, 0.05),
                (read, 0.07),
                (operate, 1),
                (lambda n: soak.one_turn(replicas, n), 0.2),
            )
        ]
        try:
            wait_for(
                "compactions, retention, remote write and notifications",
                lambda: any(c.done() for c in clients) or seen_enough(),
                400,
                1,
            )
        finally:
            over.set()
    for r in replicas:
        assert r.stop(120) == 0, (
            r.output().partition("WARNING: ThreadSanitizer")[2][:6000] or r.output()[-2000:]
        )
    for client in clients:
        client.result()
