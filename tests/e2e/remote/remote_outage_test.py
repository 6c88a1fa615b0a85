"""Tests a server and an agent whose remote write endpoint fails for a long time. The outage must not
stop new samples or alerts, and as much of the backlog as possible must arrive afterwards.
"""

import json
import time

import pytest
from harness.cluster_lib import Clock
from harness.base import LONG_RUN, TOCSIN, Process, Sink, call, free_port, scratch, wait_for
from harness.http_lib import HttpHandler, HttpServer, ScrapeTarget
from harness.protobuf_lib import unsnappy
from harness.tsdb_lib import SmallDisk, Store, metric, write

pytestmark = [pytest.mark.extended, pytest.mark.slow]

SERIES = 500
SCRAPES_PER_HOUR = 30
FAILED = "prometheus_remote_storage_samples_failed_total"


class Gateway(HttpServer):
    """Passes requests to a tocsin server, unless refuse(body) returns a status."""

    class Handler(HttpHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            body = self.read_body()
            status = self.server.refuse(body)
            if not status:
                port = self.server.store.port
                status = call(port, "POST", "/api/v1/write", body, dict(self.headers)).status
            self.respond(status)

    def __init__(self, refuse, clock):
        self.refuse = refuse
        self.store = Store(TOCSIN, scratch(), prefix=with_clock(clock))
        super().__init__(self.Handler)
        self.entry = {
            "url": self.url,
            "queue_config": {"batch_send_deadline": "100ms", "max_backoff": "500ms"},
            "metadata_config": {"send": False},
        }

    def repair(self):
        self.refuse = lambda body: None


def with_clock(clock):
    return ["env", *(f"{name}={value}" for name, value in clock.env.items())]


class Site:
    """A server or an agent that has its TSDB on `disk`. Its endpoint answers with status 503."""

    def __init__(self, mode, disk):
        self.clock, self.hours, self.sink, self.port = Clock(), 0, Sink(), free_port()
        self.gateway = Gateway(lambda body: 503, self.clock)
        self.target = ScrapeTarget(b"".join(b'm{i="%d"} %d\n' % (i, i) for i in range(SERIES)))
        job = {"job_name": "j", "static_configs": [{"targets": [self.target.address]}]}
        config = {
            "global": {"scrape_interval": "50ms", "evaluation_interval": "1s"},
            "scrape_configs": [job],
            "remote_write": [self.gateway.entry],
        }
        home = scratch()
        flags = ["--agent", f"--storage.agent.path={disk.path}/data"]
        if mode == "server":
            with open(home + "/rules.yml", "w", encoding="utf-8") as f:
                f.write("groups: [{name: g, rules: [{alert: Broken, expr: broken}]}]")
            config["rule_files"] = ["rules.yml"]
            config["route"] = {"receiver": "r", "group_wait": "0s", "group_by": ["alertname"]}
            config["receivers"] = [{"name": "r", "webhook_configs": [{"url": self.sink.url}]}]
            flags = [
                f"--storage.tsdb.path={disk.path}/data",
                "--storage.tsdb.retention.time=4h",
                f"--storage.path={home}/alerts",
                "--cluster.listen-address=",
            ]
        with open(home + "/config.yml", "w", encoding="utf-8") as f:
            json.dump(config, f)
        flags += [
            f"--config.file={home}/config.yml",
            f"--web.listen-address=127.0.0.1:{self.port}",
            "--scrape.discovery-reload-interval=100ms",
        ]

        # Maintenance must keep up with the clock. An agent takes this setting only as a variable.
        env = {"TOCSIN_STORAGE_TSDB_BLOCK_RELOAD_INTERVAL": "1s"}
        self.process = Process(
            [*disk.prefix, *with_clock(self.clock), TOCSIN, *flags], name=mode, env=env
        )

    def appended(self):
        name = "prometheus_tsdb_head_samples_appended_total"
        return wait_for("the first samples", lambda: metric(self.port, name), deadline=60)

    def pass_hours(self, hours):
        for _ in range(hours):
            goal = self.appended() + SCRAPES_PER_HOUR * SERIES
            wait_for("new samples", lambda goal=goal: self.appended() >= goal, 60, every=0.1)
            self.hours += 1
            self.clock.skew(3600 * self.hours)

    def assert_pages(self):
        self.target.body += b"broken 1\n"
        names = lambda: {a["labels"]["alertname"] for b in self.sink.bodies() for a in b["alerts"]}
        wait_for("the page", lambda: "Broken" in names(), deadline=30)

    def assert_sends_after_outage(self):
        self.gateway.repair()
        self.target.body += b"returned 1\n"
        wait_for("a new sample", lambda: self.gateway.store.everything("returned"), 90, every=0.5)


@pytest.mark.parametrize(("mode", "size"), [("server", "1800k"), ("agent", "900k")])
def test_outage_of_a_day_does_not_fill_the_disk(mode, size):
    """With a working endpoint, the data takes up to 1400 and 600 KiB. The WAL of a day takes 3 MB."""
    site = Site(mode, SmallDisk(size))
    site.pass_hours(24)
    if mode == "server":
        site.assert_pages()
    assert metric(site.port, "prometheus_tsdb_wal_writes_failed_total") == 0
    assert metric(site.port, "tocsin_tsdb_unsent_segments_dropped_total") > 0
    assert "Dropped samples that remote write has not sent" in site.process.output()
    site.assert_sends_after_outage()


@pytest.mark.parametrize("mode", ["server", "agent"])
def test_disk_that_is_full_of_backlog_recovers(mode):
    disk = SmallDisk("16m")
    site = Site(mode, disk)
    site.pass_hours(14)
    assert metric(site.port, "tocsin_tsdb_unsent_segments_dropped_total") == 0
    site.process.kill()
    disk.fill()

    site.process.restart()
    wait_for("the removal", lambda: "removed the oldest remote write" in site.process.output(), 60)
    site.pass_hours(3)
    assert metric(site.port, "tocsin_tsdb_stalled") == 0
    if mode == "server":
        site.assert_pages()
    site.assert_sends_after_outage()


def store_sample(store, name, at=None):
    write(store.port, [({"__name__": name}, [(int((at or time.time()) * 1000), 1)])])


def test_status_503_for_ten_minutes_and_a_restart_lose_nothing():
    """Only the long tier waits for ten minutes. Otherwise the clock is stepped, but the outage still
    outlasts the first minute after the restart."""
    clock = Clock()
    gateway = Gateway(lambda body: 503, clock)
    config = json.dumps({"remote_write": [gateway.entry]})
    sender = Store(TOCSIN, scratch(), config, prefix=with_clock(clock))
    began = time.time()
    for minute in range(10):
        if minute == 3:
            assert sender.stop() == 0
            sender.restart()
            wait_for("the restart", sender.ready)
        clock.skew(round(began + 60 * minute - time.time()))
        store_sample(sender, "m", at=began + 60 * minute)
        time.sleep(60 if LONG_RUN else 10)

    gateway.repair()
    stored = sender.everything()
    assert [len(values) for values, _ in stored.values()] == [10]
    wait_for("all samples", lambda: gateway.store.everything() == stored)


def test_restart_unblocks_endpoint_that_refuses_old_samples():
    """Prometheus sends nothing from before its start, and retries status 500 for later samples."""
    refused = [b"ancient", b"passing"]
    gateway = Gateway(lambda body: any(name in unsnappy(body) for name in refused) and 500, Clock())
    sender = Store(TOCSIN, scratch(), json.dumps({"remote_write": [gateway.entry]}))
    store_sample(sender, "ancient_in_flight")
    wait_for("an attempt", lambda: "status 500" in sender.output())
    store_sample(sender, "ancient_queued")
    assert sender.stop() == 0

    restarted_at = time.monotonic()
    sender.restart()
    wait_for("the restart", sender.ready)
    store_sample(sender, "current")
    wait_for("the new sample", lambda: gateway.store.everything("current"), deadline=120, every=0.5)
    assert time.monotonic() - restarted_at >= 60
    # A probe can bring the new sample before the second old request is given up.
    wait_for("both losses", lambda: metric(sender.port, FAILED) >= 2)
    assert metric(sender.port, FAILED) == 2
    assert sender.output().count("Dropped samples that the remote write endpoint refuses") == 1

    retried = lambda: metric(sender.port, "prometheus_remote_storage_samples_retried_total")
    before = retried()
    store_sample(sender, "passing")
    wait_for("retries", lambda: retried() > before + 1)
    gateway.repair()
    wait_for("the retried sample", lambda: gateway.store.everything("passing"))
