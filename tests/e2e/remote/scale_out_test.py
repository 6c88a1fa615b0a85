"""Tests the topologies of docs/guides/scale-out.md with the real Cortex, Mimir, Thanos and SeaweedFS,
whose paths are options of pytest (see tests/README.md). All programs listen on loopback.

Every test runs check_failures(). Its expected values follow from the targets that the test controls.
The failover times of the backends are their defaults.
"""

import json
import os
import shutil
import signal
import time

import pytest

from harness.bucket_lib import HOUR
from harness.base import TOCSIN, TOCSINCTL, Process, call, free_port, run, scratch, wait_for
from harness.shards_lib import QUIET_S, SCRAPE_INTERVAL_S, Shards, read_json, wait_until_ready
from harness.thanos_lib import make_data

pytestmark = [pytest.mark.extended, pytest.mark.release]

# A querier needs up to 20 seconds to notice that an endpoint does not respond.
PAUSE_S = 30

# The HTTP port of the querier in the guide.
QUERIER_PORT = 10902


def start_component(program, name, *flags, port=None, grpc=True):
    """Starts a component of tocsin or Thanos, and sets its HTTP `port` and its `grpc` address."""
    port = port or free_port()
    address = f"127.0.0.1:{free_port()}"
    listen = [f"--http-address=127.0.0.1:{port}", *([f"--grpc-address={address}"] if grpc else [])]
    process = Process([program, name, *listen, *flags], name=name, cwd=scratch())
    process.port, process.grpc = port, address
    wait_until_ready(process, port)
    return process


def start_rulers(program, shards, *flags):
    """Starts two rulers that evaluate the global rules and send alerts to every replica. They use
    the querier at shards.port(QUERIER_PORT), which may start later.
    """
    return [
        start_component(
            program,
            "rule",
            f"--rule-file={shards.path('global-rules.yml')}",
            f"--data-dir={scratch()}",
            f"--query=127.0.0.1:{shards.port(QUERIER_PORT)}",
            f'--label=replica="ruler-{name}"',
            "--alert.label-drop=replica",
            *shards.alertmanager_flags(),
            *flags,
        )
        for name in "ab"
    ]


class Reader:
    """Checks the targets of the shards through the query API at `port` and `prefix`."""

    def __init__(self, shards, port, prefix=""):
        self.shards, self.port, self.prefix = shards, port, prefix

    def query(self, expression, endpoint="query", **parameters):
        path = f"{self.prefix}/api/v1/{endpoint}"
        return read_json(self.port, path, query=expression, **parameters)["data"]["result"]

    def sample_times(self):
        """Returns the times of the samples of `up` for each target. Fails unless every target has
        exactly one series, with the label of its shard.
        """
        found = self.query("up[10m]")
        assert sorted((s["metric"]["instance"], s["metric"]["shard"]) for s in found) == sorted(
            (t.address, str(t.shard)) for targets in self.shards.targets for t in targets
        )
        return [[t for t, _ in series["values"]] for series in found]

    def wait_for_new_samples(self, what):
        """Waits until every target has a sample from after this call, and prints the delay."""
        since = time.time()
        wait_for(
            f"new samples of every target {what}",
            lambda: all(times[-1] > since for times in self.sample_times()),
            deadline=90,
            every=0.5,
        )
        print(f"Every target has new samples {time.time() - since:.1f} s {what}.")
        assert [s["value"][1] for s in self.query("count(up)")] == [
            str(len(self.shards.addresses()))
        ]

    def check_samples_between(self, start, end):
        """Checks that every target has one sample for each scrape interval of a period."""
        expected = (end - start) / SCRAPE_INTERVAL_S
        for times in self.sample_times():
            assert abs(sum(start <= t < end for t in times) - expected) <= 2, (start, end, times)


def check_failures(shards, reader, backend, victim, while_paused=lambda: None):
    """Kills the replica `victim` and pauses `backend` twice: while the condition of the global rule
    begins, and while its alert fires. while_paused() runs near the end of each pause.
    """
    reader.wait_for_new_samples("after the start")
    victim.kill()
    reader.wait_for_new_samples("after the replica was killed")
    assert shards.sink.bodies() == []

    # Three of eight targets remain. No shard has that ratio by itself.
    failing = shards.targets[0][:3] + shards.targets[1][:2]

    def notified_targets():
        return {
            a["labels"]["instance"] for b in shards.notifications("TargetDown") for a in b["alerts"]
        }

    paused_at = time.time()
    backend.signal(signal.SIGSTOP)
    for target in failing:
        target.status = 500
    wait_for(
        "the shards to notify without the backend",
        lambda: notified_targets() == {target.address for target in failing},
        deadline=60,
    )
    # The backend stays paused for PAUSE_S in total.
    time.sleep(max(0, paused_at + PAUSE_S - time.time()))
    while_paused()
    backend.signal(signal.SIGCONT)
    reader.wait_for_new_samples("after the first pause")

    shards.wait_for_statuses("JobMostlyDown", "firing")
    (alert,) = shards.notifications("JobMostlyDown")[0]["alerts"]
    assert alert["labels"] == {"alertname": "JobMostlyDown", "job": "example"}
    assert alert["annotations"] == {"summary": "Only 37.5% of the targets of example are up."}

    # A ruler that takes the missing data for an empty result would resolve the alert here.
    backend.signal(signal.SIGSTOP)
    shards.expect_no_notification("JobMostlyDown", PAUSE_S)
    while_paused()
    backend.signal(signal.SIGCONT)
    resumed_at = time.time()
    reader.wait_for_new_samples("after the second pause")
    shards.expect_no_notification("JobMostlyDown", QUIET_S)
    reader.check_samples_between(paused_at, resumed_at)

    for target in failing:
        target.status = 200
    shards.wait_for_statuses("JobMostlyDown", "firing", "resolved")
    shards.expect_no_notification("JobMostlyDown", QUIET_S)


def check_backend_with_ha_tracker(shards, argv, name):
    """Starts Cortex or Mimir, which reads the rules of its tenant from NAME/rules, and the shards."""
    directory = scratch()
    os.makedirs(f"{directory}/{name}/rules/main")
    shutil.copy(shards.path("global-rules.yml"), f"{directory}/{name}/rules/main")
    backend = Process(argv, name=name, cwd=directory)
    port = shards.port(9009)
    wait_until_ready(backend, port, path="/ready")
    shards.start("with-remote-write.yml")

    # The loss of a standby replica would test nothing, so the elected one is killed.
    def elected():
        response = call(
            port, "GET", "/distributor/ha_tracker", headers={"Accept": "application/json"}
        )
        return {e["cluster"]: e["replica"] for e in json.loads(response[2])["elected"]}

    wait_for(
        "an election for each shard", lambda: set(elected()) == {"main-0", "main-1"}, deadline=60
    )
    (victim,) = [replica for replica in shards.replicas if replica.name == elected()["main-0"]]
    check_failures(shards, Reader(shards, port, "/prometheus"), backend, victim)


def test_shards_write_to_cortex_and_its_ruler_notifies_once(cortex):
    shards = Shards()
    argv = [cortex, f"-config.file={shards.path('cortex.yml')}"]
    check_backend_with_ha_tracker(shards, argv, "cortex")


def test_shards_write_to_mimir_and_its_ruler_notifies_once(mimir):
    shards = Shards()
    alertmanagers = ",".join(f"http://{host}:{shards.port(9090)}" for host in shards.HOSTS)
    rings = ["compactor", "distributor", "ingester", "querier", "query-scheduler", "ruler"]
    members = [*(f"{ring}.ring" for ring in rings), "query-frontend", "store-gateway.sharding-ring"]
    argv = [
        mimir,
        "-distributor.ha-tracker.enable",
        "-distributor.ha-tracker.enable-for-all-users",
        f"-ruler.alertmanager-url={alertmanagers}",
        "-ruler.evaluation-delay-duration=0s",
        "-ruler-storage.backend=local",
        "-ruler-storage.local.directory=mimir/rules",
        # The rest makes it a single process on loopback.
        "-usage-stats.enabled=false",
        "-server.http-listen-address=127.0.0.1",
        f"-server.http-listen-port={shards.port(9009)}",
        "-server.grpc-listen-address=127.0.0.1",
        f"-server.grpc-listen-port={free_port()}",
        "-memberlist.bind-addr=127.0.0.1",
        f"-memberlist.bind-port={free_port()}",
        "-memberlist.advertise-addr=127.0.0.1",
        "-ingester.ring.replication-factor=1",
        "-ingester.ring.min-ready-duration=0s",
        "-store-gateway.sharding-ring.replication-factor=1",
        *(f"-{member}.instance-addr=127.0.0.1" for member in members),
    ]
    check_backend_with_ha_tracker(shards, argv, "mimir")


def test_shards_write_to_thanos_receive_and_thanos_rulers_notify_once(thanos):
    shards = Shards()
    shards.edit("with-remote-write.yml", "/api/v1/push", "/api/v1/receive")
    backend = start_component(
        thanos,
        "receive",
        f"--remote-write.address=127.0.0.1:{shards.port(9009)}",
        f"--tsdb.path={scratch()}",
        '--label=receiver="a"',
    )
    shards.start("with-remote-write.yml")
    rulers = start_rulers(thanos, shards)
    endpoints = [{"address": backend.grpc, "strict": True}, *({"address": r.grpc} for r in rulers)]
    querier = start_component(
        thanos,
        "query",
        "--query.replica-label=__replica__",
        "--query.replica-label=receiver",
        "--query.replica-label=replica",
        f"--endpoint.sd-config={json.dumps({'endpoints': endpoints})}",
        port=shards.port(QUERIER_PORT),
    )

    reader = Reader(shards, querier.port)
    check_failures(shards, reader, backend, shards.replicas[0])
    assert {series["metric"]["tenant_id"] for series in reader.query("up")} == {"main"}


def start_seaweedfs(program, shards):
    """Starts an S3 server with the address, the keys and the bucket of the example's objstore.yml."""
    directory, port = scratch(), shards.port(8333)
    keys = {"accessKey": "example", "secretKey": "example-secret"}
    user = {"name": "example", "credentials": [keys], "actions": ["Admin"]}
    shards.write("s3.json", json.dumps({"identities": [user]}))
    services = ("master", "volume", "filer")
    process = Process(
        [
            program,
            "server",
            f"-dir={directory}",
            "-ip=127.0.0.1",
            "-ip.bind=127.0.0.1",
            "-master.telemetry=false",
            "-master.volumeSizeLimitMB=64",
            "-volume.max=32",
            "-s3",
            f"-s3.config={shards.path('s3.json')}",
            f"-s3.port={port}",
            "-s3.port.iceberg=0",
            *(f"-{service}.port={free_port()}" for service in services),
            *(f"-{service}.port.grpc={free_port()}" for service in (*services, "s3")),
            *(f"-{service}.localSocket={directory}/{service}.sock" for service in ("filer", "s3")),
        ],
        name="seaweedfs",
        cwd=directory,
    )
    create = ["curl", "-fsS", "-XPUT", "--aws-sigv4", "aws:amz:us-east-1:s3"]
    create += ["-u", ":".join(keys.values()), "-Hx-amz-content-sha256: UNSIGNED-PAYLOAD"]
    url = f"http://127.0.0.1:{port}/samples"
    wait_for("the bucket", lambda: run([*create, url]).returncode == 0, deadline=120, every=0.5)
    return process


def test_shards_with_s3_are_queried_through_thanos_query_frontend(thanos, seaweedfs):
    shards = Shards()
    backend = start_seaweedfs(seaweedfs, shards)
    bucket = f"--objstore.config-file={shards.path('objstore.yml')}"

    def blocks():
        code, listing, log = run([TOCSINCTL, "-o", "json", "bucket", "ls", bucket])
        assert code == 0, log
        return [block for block in json.loads(listing) if not block["marks"]]

    # Each replica starts with six blocks of the series m{n="0"} to m{n="2"}. The first four fill a
    # compaction range of eight hours.
    start = int(time.time() - 24 * HOUR) // (8 * HOUR) * (8 * HOUR)
    shards.start(
        "with-querier.yml",
        bucket,
        "--storage.tsdb.max-block-duration=2h",
        make_data=lambda: make_data(12, start=start),
    )
    wait_for("the uploads", lambda: len(blocks()) == 4 * 6, deadline=120, every=1)

    compact = [TOCSIN, "compact", bucket, f"--data-dir={scratch()}", "--consistency-delay=0s"]
    code, _, log = run([*compact, "--http-address=127.0.0.1:0"], timeout=120)
    assert code == 0 and len(blocks()) == 4 * 3, log

    store = start_component(TOCSIN, "store", bucket, f"--data-dir={scratch()}")
    rulers = start_rulers(TOCSIN, shards, bucket)
    querier = start_component(
        TOCSIN,
        "query",
        "--query.replica-label=replica",
        *(f"--endpoint={component.grpc}" for component in (store, *rulers)),
        *(f"--endpoint={host}:{shards.port(10901)}" for host in shards.HOSTS),
        port=shards.port(QUERIER_PORT),
    )
    frontend = start_component(
        thanos,
        "query-frontend",
        f"--query-frontend.downstream-url=http://127.0.0.1:{querier.port}",
        "--query-range.split-interval=2h",
        "--query-frontend.vertical-shards=2",
        "--query-range.response-cache-config={type: IN-MEMORY, config: {max_size: 16MB}}",
        grpc=False,
    )

    # Recent samples come from the replicas, so they stay available while the bucket is paused.
    reader = Reader(shards, frontend.port)
    check_failures(
        shards,
        reader,
        backend,
        shards.replicas[0],
        while_paused=lambda: reader.wait_for_new_samples("into a check during the pause"),
    )

    # Without the replicas, only the bucket has the old samples. The frontend splits this query by
    # time and by series, and takes the second response from its cache.
    for replica in shards.replicas:
        replica.kill()
    times = range(start, start + 12 * HOUR, 300)
    expected = {
        (str(shard), str(n)): [[t, str(t % 9973 + n)] for t in times]
        for shard in range(2)
        for n in range(3)
    }
    for _ in range(2):
        found = reader.query(
            "sum by (shard, n) (m)", "query_range", start=times[0], end=times[-1], step=300
        )
        assert len(found) == len(expected)
        assert {(s["metric"]["shard"], s["metric"]["n"]): s["values"] for s in found} == expected
    names = read_json(frontend.port, "/api/v1/label/n/values", start=times[0], end=times[-1])
    assert names["data"] == ["0", "1", "2"]
