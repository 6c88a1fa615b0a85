"""Tests the process lifecycle: startup, flags, listeners, signals, reload, shutdown and metrics."""

import gzip
import http.client
import json
import os
import re
import resource
import shutil
import signal
import socket
import struct
import subprocess
import sys
import threading
import time

import pytest

from harness.base import (
    TOCSIN,
    Process,
    Server,
    Sink,
    alert,
    call,
    child_processes,
    free_port,
    get_json,
    post_alerts,
    post_silence,
    run,
    samples,
    scratch,
    silence,
    wait_for,
)

pytestmark = pytest.mark.slow

CONFIG = """
route: {receiver: hook, group_by: [alertname], group_wait: 0s, group_interval: 10m, repeat_interval: 1h}
receivers:
- name: hook
  webhook_configs: [{url: "%s"}]
"""
QUIET = "route: {receiver: none}\nreceivers: [{name: none}]\n"
OTHER = "route: {receiver: other}\nreceivers: [{name: other}]\n"
BAD = "route: {receiver: nobody}\nreceivers: [{name: none}]\n"


def write(path, text):
    with open(path + ".new", "w", encoding="utf-8") as f:
        f.write(text)
    os.rename(path + ".new", path)


def connection_refused(port):
    try:
        socket.create_connection(("127.0.0.1", port), timeout=2).close()
    except ConnectionRefusedError:
        return True
    return False


def read_response(connection):
    out = b""
    while True:
        piece = connection.recv(65536)
        if not piece:
            return out
        out += piece


@pytest.fixture(scope="module")
def quiet():
    """A server for the tests that neither stop nor reload it."""
    return Server(QUIET).share()


# ---- shutdown ----


def test_sigterm_drains_requests_writes_snapshots_and_exits_0():
    """At SIGTERM, one connection is idle and another has sent part of an alert. That request must
    complete, and the alert and an earlier silence must exist after a restart."""
    server = Server(QUIET)
    kept = post_silence(server.port, silence({"alertname": "Kept"}))
    body = json.dumps([alert("Late")]).encode()
    running = socket.create_connection(("127.0.0.1", server.port), timeout=20)
    running.sendall(
        b"POST /api/v2/alerts HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
        b"Expect: 100-continue\r\nContent-Length: %d\r\n\r\n" % len(body)
    )
    assert b"100 Continue" in running.recv(4096)  # The server has begun the request.

    running.sendall(body[:5])
    idle = socket.create_connection(("127.0.0.1", server.port), timeout=20)
    idle.sendall(b"GET /-/healthy HTTP/1.1\r\nHost: x\r\n\r\n")
    assert b"200 OK" in idle.recv(4096)

    time.sleep(0.3)  # A client cannot see when the server marks the connection as idle.
    server.signal(signal.SIGTERM)
    wait_for("the listener closes", lambda: connection_refused(server.port), deadline=5)
    assert read_response(idle) == b"", "an idle connection must be closed"

    running.sendall(body[5:])
    response = read_response(running)
    assert response.startswith(b"HTTP/1.1 200 "), response[:200]
    assert b"Connection: close" in response, response[:200]
    assert server.p.wait(20) == 0, server.output()[-800:]
    for line in ("Shutting down gracefully", "Received shutdown signal, exiting gracefully..."):
        assert line in server.output(), f"no line {line!r}"

    files = {
        f: os.path.getsize(os.path.join(server.storage, f)) for f in os.listdir(server.storage)
    }
    assert files.get("silences", 0) > 0 and "nflog" in files, files
    assert sum(n for f, n in files.items() if f.startswith("journal")) < 4096, (
        f"the journal is not folded: {files}"
    )
    assert not [
        f for f in files if "." in f and not f.startswith("journal.") and f != "tocsin.lock"
    ], f"left-over temporary files: {files}"

    again = Server(QUIET, storage=server.directory)
    assert [s["id"] for s in get_json(again.port, "/api/v2/silences")] == [kept]
    assert [a["labels"]["alertname"] for a in get_json(again.port, "/api/v2/alerts")] == ["Late"]


def test_notification_in_flight_at_sigterm_completes_and_is_logged():
    """Slow must not be notified again after the restart. Marker shows that groups have flushed."""
    sink = Sink(delay=1.5)
    server = Server(CONFIG % sink.url)
    post_alerts(server.port, alert("Slow"))
    wait_for("the attempt begins", lambda: sink.calls)
    assert server.stop() == 0, server.output()[-800:]

    again = Server(CONFIG % sink.url, storage=server.directory)
    post_alerts(again.port, alert("Slow"), alert("Marker"))
    wait_for(
        "the marker",
        lambda: any(body["groupLabels"]["alertname"] == "Marker" for body in sink.bodies()),
    )

    names = [body["groupLabels"]["alertname"] for body in sink.bodies()]
    assert names.count("Slow") == 1, names


@pytest.mark.timed
def test_stalled_notification_delays_exit_by_at_most_5_s():
    sink = Sink(delay=60)
    server = Server(
        CONFIG % sink.url,
        extra=[
            "--config.auto-reload",
            "--config.auto-reload-interval=1s",
            f"--storage.tsdb.path={scratch()}",
        ],
    )
    post_alerts(server.port, alert("Hangs"))
    wait_for("the attempt begins", lambda: sink.calls)

    began = time.monotonic()
    server.signal(signal.SIGTERM)
    wait_for("the listener closes", lambda: connection_refused(server.port), deadline=5)

    write(server.config_path, QUIET)  # This is too late, because rule evaluation has stopped.
    assert server.p.wait(15) == 0 and "Loading configuration file" not in server.output(), (
        server.output()[-800:]
    )

    took = time.monotonic() - began
    assert 4 < took < 9, f"{took:.1f} s"


@pytest.mark.timed
def test_second_sigterm_exits_immediately():
    sink = Sink(delay=60)
    server = Server(CONFIG % sink.url)
    post_alerts(server.port, alert("Hangs"))
    wait_for("the attempt begins", lambda: sink.calls)

    server.signal(signal.SIGTERM)
    wait_for("the listener closes", lambda: connection_refused(server.port), deadline=5)
    began = time.monotonic()
    server.signal(signal.SIGTERM)
    assert server.p.wait(3) == -signal.SIGTERM
    assert time.monotonic() - began < 2


# ---- reload ----


def config_in_force(server):
    return get_json(server.port, "/api/v2/status")["config"]["original"]


def test_sighup_reloads_the_configuration():
    server = Server(QUIET)
    before = samples(server.port)["alertmanager_config_hash"]
    write(server.config_path, OTHER)
    server.signal(signal.SIGHUP)
    wait_for("the new configuration", lambda: "receiver: other" in config_in_force(server))
    wait_for("the log line", lambda: "Completed loading of configuration file" in server.output())
    assert samples(server.port)["alertmanager_config_hash"] != before


def test_failed_reload_keeps_old_config_and_reports_error():
    server = Server(QUIET)
    before = samples(server.port)
    assert before["alertmanager_config_last_reload_successful"] == 1

    write(server.config_path, BAD)
    status, headers, body = call(server.port, "POST", "/-/reload")
    assert status == 500, status

    why = 'undefined receiver "nobody" used in route\n'
    assert body.decode() == f"failed to reload config: {server.config_path}:1: route: {why}", body
    assert headers["content-type"] == "text/plain; charset=utf-8", headers

    after = samples(server.port)
    assert after["alertmanager_config_last_reload_successful"] == 0
    for name in (
        "alertmanager_config_hash",
        "alertmanager_config_last_reload_success_timestamp_seconds",
    ):
        assert after[name] == before[name], name
    assert "receiver: none" in config_in_force(server)

    lines = [
        line for line in server.output().splitlines() if "Loading configuration file failed" in line
    ]
    assert len(lines) == 1 and "level=ERROR" in lines[0] and "nobody" in lines[0], lines

    post_alerts(server.port, alert("StillTaken"))

    # Invalid YAML and a missing file fail too.
    write(server.config_path, "route: {receiver: none\n")
    server.signal(signal.SIGHUP)
    wait_for(
        "a second failure", lambda: server.output().count("Loading configuration file failed") == 2
    )

    os.unlink(server.config_path)
    status, _, body = call(server.port, "POST", "/-/reload")
    assert status == 500 and b"no such file or directory" in body, (status, body)

    # A valid file ends the failure.
    write(server.config_path, OTHER)
    status, _, body = call(server.port, "POST", "/-/reload")
    assert (status, body) == (200, b""), (status, body)

    good = samples(server.port)
    assert good["alertmanager_config_last_reload_successful"] == 1
    assert good["alertmanager_config_hash"] != before["alertmanager_config_hash"]
    assert call(server.port, "GET", "/-/reload").status == 405


def test_reload_with_unusable_certificates_keeps_old_config():
    server = Server(QUIET, extra=["--web.enable-lifecycle", f"--storage.tsdb.path={scratch()}"])
    hook = "route: {receiver: r}\nreceivers: [{name: r, webhook_configs: [{url: 'http://x/', http_config: {tls_config: %s}}]}]\n"
    client = "url: 'http://127.0.0.1:1/', tls_config: %s"
    shapes = [
        hook,
        QUIET + "remote_write: [{" + client + "}]\n",
        QUIET + "remote_read: [{" + client + "}]\n",
        QUIET + "alerting: {alertmanagers: [{tls_config: %s}]}\n",
    ]
    for shape in shapes:
        for tls in (
            "{ca: junk}",
            "{ca_file: absent.pem, insecure_skip_verify: true}",
            "{cert: junk, key: junk}",
            "{cert_file: absent.pem, key_file: absent.pem}",
        ):
            write(server.config_path, shape % tls)
            status, _, body = call(server.port, "POST", "/-/reload")
            assert status == 500, (shape % tls, status, body)
            code, _, err = run([TOCSIN, "--config.check", f"--config.file={server.config_path}"])
            assert code == 1 and "level=ERROR" in err, (shape % tls, code, err)
            assert "receiver: none" in config_in_force(server)
    write(server.config_path, hook % "{}")
    assert call(server.port, "POST", "/-/reload").status == 200


def test_reload_and_config_check_reject_what_would_fail_at_start():
    """If the new query log cannot be opened, the old one is unchanged. Errors name the remote write
    endpoint.
    """
    directory = scratch()
    data = [f"--storage.path={directory}/alerts", f"--storage.tsdb.path={directory}/metrics"]
    log = f"{directory}/q.log"
    server = Server(
        QUIET + f"global: {{query_log_file: {log}}}\n", extra=["--web.enable-lifecycle", data[1]]
    )
    lost = "tls_config: {ca_file: /nowhere/ca.pem}"
    write(directory + "/jobs.yml", "scrape_configs:\n- {job_name: a, scrape_interval: 5x}\n")
    for error, more in {
        f"{server.config_path}:3: global.scrape_interval: unknown unit": "global: {scrape_interval: 5x}",
        f"{directory}/jobs.yml:2: scrape_configs[0].scrape_interval: unknown unit": f"scrape_config_files: [{directory}/jobs.yml]",
        "can't create json log file: open /nowhere/q.log: no such file": "global: {query_log_file: /nowhere/q.log}",
        "scrape_failure_log_file: open /nowhere/s.log": "scrape_configs: [{job_name: a, scrape_failure_log_file: /nowhere/s.log}]",
        "alerting.alertmanagers[0]: open /nowhere/ca.pem": f"alerting: {{alertmanagers: [{{{lost}}}]}}",
        "remote_write[0]: open /nowhere/ca.pem": f"remote_write: [{{url: 'http://h/', {lost}}}]",
        "remote_read[0]: open /nowhere/ca.pem": f"remote_read: [{{url: 'http://h/', {lost}}}]",
        f"{server.config_path}: line 1: route: unknown key": f"rule_files: [{server.config_path}]",
    }.items():
        write(server.config_path, QUIET + more + "\n")
        status, _, body = call(server.port, "POST", "/-/reload")
        assert status == 500 and error in body.decode(), (error, status, body)
        code, _, err = run([TOCSIN, "--config.check", f"--config.file={server.config_path}", *data])
        assert code == 1 and "level=ERROR" in err, (more, code, err)
    get_json(server.port, "/api/v1/query?query=vector(7)")
    wait_for("the query log goes on", lambda: "vector(7)" in open(log, encoding="utf-8").read())


def test_retention_percentage_limits_tsdb_size():
    directory = scratch()
    disk = os.statvfs(directory)
    server = Server(
        "storage: {tsdb: {retention: {percentage: 12.5}}}\n",
        extra=[f"--storage.tsdb.path={directory}/data"],
    )
    info = get_json(server.port, "/api/v1/status/runtimeinfo")["data"]
    assert info["storageRetention"] == "12.5%" and "." not in info["lastConfigTime"], info

    found = samples(server.port)
    assert (
        abs(
            found["prometheus_tsdb_retention_limit_bytes"] / (disk.f_blocks * disk.f_frsize / 8) - 1
        )
        < 1e-6
    ), found
    assert found["prometheus_tsdb_retention_limit_seconds"] == 0
    assert found["prometheus_tsdb_retention_limit_percentage"] == 12.5


def test_default_15_day_retention_applies_only_if_none_is_set():
    for retention, flags, days in (
        ("null", [], 15),
        ("{time: 0s}", [], 0),
        ("null", ["--storage.tsdb.retention.size=-1B"], 0),
    ):
        server = Server(
            f"storage: {{tsdb: {{retention: {retention}}}}}\n",
            extra=[f"--storage.tsdb.path={scratch()}", *flags],
        )
        assert samples(server.port)["prometheus_tsdb_retention_limit_seconds"] == days * 86400, (
            retention,
            flags,
        )


def test_flags_endpoint_shows_effective_values():
    """The file's retention overrides the flag, and the longest block is a tenth of it."""
    server = Server(
        "storage: {tsdb: {retention: {time: 20h}}}\n",
        extra=[f"--storage.tsdb.path={scratch()}", "--storage.tsdb.retention.time=1y"],
    )
    shown = get_json(server.port, "/api/v1/status/flags")["data"]
    assert [
        shown[name]
        for name in (
            "storage.tsdb.retention.time",
            "storage.tsdb.max-block-duration",
            "web.route-prefix",
        )
    ] == ["20h", "2h", "/"], shown


def test_flags_have_their_documented_effect():
    """The HA tracker's flag for all users also enables the tracker, and the feature flag
    native-histograms logs a reference to the setting scrape_native_histograms."""
    server = Server(
        "scrape_configs: []\n",
        extra=[
            f"--storage.tsdb.path={scratch()}",
            "--enable-feature=native-histograms",
            "--distributor.ha-tracker.enable-for-all-users",
        ],
    )
    assert (
        get_json(server.port, "/api/v1/status/flags")["data"]["distributor.ha-tracker.enable"]
        == "true"
    )
    assert "scrape_native_histograms" in server.output(), server.output()


def test_feature_that_became_a_flag_names_that_flag():
    """The pairs are from the release notes of Prometheus 3.0."""
    flags = {
        "agent": "--agent",
        "remote-write-receiver": "--web.enable-remote-write-receiver",
        "otlp-write-receiver": "--web.enable-otlp-receiver",
        "auto-gomaxprocs": "--auto-gomaxprocs",
        "auto-gomemlimit": "--auto-gomemlimit",
    }
    server = Server(
        "scrape_configs: []\n",
        extra=[f"--storage.tsdb.path={scratch()}", "--enable-feature=" + ",".join(flags)],
    )
    assert all(flag in server.output() for flag in flags.values()), server.output()


def test_feature_flags_apply_and_unknown_ones_warn():
    server = Server(
        "scrape_configs: [{job_name: a}]\n" + QUIET,
        extra=[
            "--enable-feature=extra-scrape-metrics,one-of-next-year",
            f"--storage.tsdb.path={scratch()}",
        ],
    )
    assert (
        "extra_scrape_metrics: true"
        in get_json(server.port, "/api/v1/status/config")["data"]["yaml"]
    )
    assert "level=WARN" in server.output(), server.output()
    assert "option=one-of-next-year" in server.output(), server.output()


def test_auto_reload_loads_a_changed_file():
    """With either flag, four loads succeed: the start and the changes to the rules, the template
    and the configuration. A version with an undefined receiver is rejected."""
    directory = scratch()
    rules = os.path.join(directory, "rules.yml")
    template = os.path.join(directory, "t.tmpl")
    group = "groups: [{name: %s, rules: [{record: a, expr: '1'}]}]\n"
    write(rules, group % "old")
    write(template, '{{ define "x" }}old{{ end }}')
    config = f"rule_files: [{directory}/*.yml]\ntemplates: [{directory}/*.tmpl]\n{QUIET}"
    for flags in (["--config.auto-reload"], ["--enable-feature=auto-reload-config"]):
        server = Server(
            config,
            extra=[*flags, "--config.auto-reload-interval=1s", f"--storage.tsdb.path={scratch()}"],
        )
        loaded = lambda: server.output().count("Completed loading of configuration file")
        assert loaded() == 1
        assert get_json(server.port, "/api/v1/features")["data"]["prometheus"]["auto_reload_config"]
        write(rules, group % flags[0][2:8])
        wait_for(
            "the rules",
            lambda: flags[0][2:8] in call(server.port, "GET", "/api/v1/rules").body.decode(),
        )
        write(template, '{{ define "x" }}%s{{ end }}' % flags[0])
        wait_for("the template", lambda: loaded() == 3)
        write(server.config_path, config.replace("none", "nobody", 1))
        wait_for("a refusal", lambda: "Loading configuration file failed" in server.output())
        write(server.config_path, config.replace("none", "other"))
        wait_for("the configuration", lambda: "receiver: other" in config_in_force(server))
        assert loaded() == 4, server.output()


def test_retention_section_without_limit_keeps_everything():
    server = Server(
        "storage: {tsdb: {retention: {time: 0}}}\n",
        extra=["--web.enable-lifecycle", f"--storage.tsdb.path={scratch()}"],
    )
    days = lambda: samples(server.port)["prometheus_tsdb_retention_limit_seconds"] / 86400
    assert days() == 0

    for section, want in (("{}", 15), ("{retention: {}}", 0), ("{retention: {time: 3d}}", 3)):
        write(server.config_path, f"storage: {{tsdb: {section}}}\n")
        assert call(server.port, "POST", "/-/reload").status == 200
        assert days() == want, section


def test_reload_does_not_wait_for_tsdb_maintenance():
    """A FIFO in place of a block file stalls maintenance, as a long compaction would."""
    data = scratch()
    server = Server(
        "{}\n",
        extra=[
            "--web.enable-lifecycle",
            f"--storage.tsdb.path={data}",
            "--storage.tsdb.block-reload-interval=1s",
        ],
    )
    block = os.path.join(data, "01ARZ3NDEKTSV4RRFFQ69G5FAV")
    os.mkdir(data + "/new")
    os.mkfifo(data + "/new/meta.json")
    os.rename(data + "/new", block)
    held = wait_for(
        "the maintenance reads", lambda: os.open(block + "/meta.json", os.O_WRONLY | os.O_NONBLOCK)
    )
    write(
        server.config_path,
        "storage: {tsdb: {out_of_order_time_window: 1h, retention: {time: 1d}}}\n",
    )
    assert call(server.port, "POST", "/-/reload", timeout=10).status == 200
    assert samples(server.port)["prometheus_tsdb_retention_limit_seconds"] == 86400
    os.close(held)


def test_auto_reload_sees_changes_during_start_and_retries():
    """The web configuration is a FIFO, which stalls startup as a long WAL replay would."""
    directory = scratch()
    web, jobs = directory + "/web.yml", directory + "/jobs.yml"
    os.mkfifo(web)
    server = Server(
        "{}\n",
        wait=False,
        extra=[
            "--config.auto-reload",
            "--config.auto-reload-interval=1s",
            f"--web.config.file={web}",
            f"--storage.tsdb.path={directory}/data",
        ],
    )
    held = wait_for("the start is held", lambda: os.open(web, os.O_WRONLY | os.O_NONBLOCK))
    write(web, "{}\n")
    write(jobs, "scrape_configs: [{}]\n")
    write(server.config_path, f"scrape_config_files: [{jobs}]\n")
    os.write(held, b"{}\n")
    os.close(held)
    wait_for("a refusal", lambda: "Loading configuration file failed" in server.output())

    write(jobs, "scrape_configs: [{job_name: fixed}]\n")
    wait_for(
        "the job",
        lambda: get_json(server.port, "/api/v1/scrape_pools")["data"]["scrapePools"] == ["fixed"],
    )


def test_inserted_alertmanager_section_leaks_no_credentials():
    """A reload inserts an entry, whose discovery never responds, before the existing one. The
    existing target must not receive the token of the entry that took its position."""
    sink = Sink()
    silent = socket.create_server(("127.0.0.1", 0))
    rules = scratch() + "/rules.yml"
    write(rules, "groups: [{name: g, interval: 100ms, rules: [{alert: A, expr: vector(1)}]}]\n")
    config = f"rule_files: [{rules}]\nalerting: {{alertmanagers: [%s]}}\n"
    own = f"{{authorization: {{credentials: %s}}, static_configs: [{{targets: ['127.0.0.1:{sink.port}']}}]}}"
    other = f"{{authorization: {{credentials: other}}, http_sd_configs: [{{url: 'http://127.0.0.1:{silent.getsockname()[1]}/'}}]}}"
    server = Server(
        config % (own % "old"),
        extra=[
            "--web.enable-lifecycle",
            "--rules.alert.resend-delay=1ms",
            f"--storage.tsdb.path={scratch()}",
        ],
    )
    shown = lambda: [headers["Authorization"] for _, _, headers, _ in sink.calls]
    wait_for("an alert", shown)

    write(server.config_path, config % (other + ", " + own % "new"))
    assert call(server.port, "POST", "/-/reload").status == 200
    wait_for("alerts by the new configuration", lambda: shown().count("Bearer new") > 2)
    assert "Bearer other" not in shown(), shown()
    assert server.stop() == 0, server.output()[-800:]


def test_rapid_reloads_end_with_the_last_config_file():
    server = Server(QUIET)
    for i in range(30):
        write(server.config_path, OTHER if i % 2 else QUIET)
        server.signal(signal.SIGHUP)
    write(server.config_path, OTHER.replace("other", "final"))
    server.signal(signal.SIGHUP)
    wait_for("the last file", lambda: "receiver: final" in config_in_force(server))
    assert server.stop() == 0


# ---- clients and listeners ----


def test_client_disconnect_during_response_is_survived():
    server = Server(QUIET)
    post_alerts(
        server.port, *[alert(f"A{i}", annotations={"text": "x" * 2000}) for i in range(500)]
    )
    for i in range(40):
        connection = socket.create_connection(("127.0.0.1", server.port), timeout=10)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        connection.sendall(b"GET /api/v2/alerts HTTP/1.1\r\nHost: x\r\n\r\n")
        if i % 2:
            connection.recv(100)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        connection.close()
    assert len(get_json(server.port, "/api/v2/alerts")) == 500
    assert server.stop() == 0


def test_systemd_is_notified_of_ready_and_stopping():
    path = os.path.join(scratch(), "notify")
    manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    manager.bind(path)
    manager.settimeout(20)
    server = Server(QUIET, env={"NOTIFY_SOCKET": path})
    assert manager.recv(100) == b"READY=1"
    server.signal(signal.SIGTERM)
    assert manager.recv(100) == b"STOPPING=1"
    assert server.p.wait(20) == 0


def test_socket_activated_listeners_are_served():
    config = os.path.join(scratch(), "config.yml")
    write(config, QUIET)
    first = socket.create_server(("127.0.0.1", 0))
    second = socket.create_server(("127.0.0.1", 0))
    # Popen cannot put the child's PID into its environment, so a small launcher does that.
    launcher = (
        "import os, sys; a = int(sys.argv[1]); b = int(sys.argv[2]); os.dup2(a, 30); os.dup2(b, 31); os.dup2(30, 3);"
        " os.dup2(31, 4); os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS='2');"
        " os.execv(sys.argv[3], sys.argv[3:])"
    )
    fds = (first.fileno(), second.fileno())
    process = Process(
        [
            sys.executable,
            "-c",
            launcher,
            *fds,
            TOCSIN,
            f"--config.file={config}",
            f"--storage.path={scratch()}",
            "--cluster.listen-address=",
            "--web.systemd-socket",
        ],
        name="activated",
        pass_fds=fds,
    )
    ports = [s.getsockname()[1] for s in (first, second)]
    first.close()
    second.close()
    for port in ports:
        wait_for("an answer", lambda: call(port, "GET", "/-/ready", timeout=5).status == 200)
        assert f"address=127.0.0.1:{port}" in process.output(), process.output()
    assert process.stop() == 0


def test_socket_activation_without_listeners_is_an_error():
    config = os.path.join(scratch(), "config.yml")
    write(config, QUIET)
    code, _, err = run(
        [
            TOCSIN,
            f"--config.file={config}",
            f"--storage.path={scratch()}",
            "--cluster.listen-address=",
            "--web.systemd-socket",
        ]
    )
    assert code == 1 and "no socket activation file descriptors found" in err, (code, err)


def listening(addresses):
    """Starts a server on the given addresses. Returns the process and the ports that it logged."""
    config = os.path.join(scratch(), "config.yml")
    write(config, QUIET)
    process = Process(
        [
            TOCSIN,
            f"--config.file={config}",
            f"--storage.path={scratch()}",
            "--cluster.listen-address=",
            *[f"--web.listen-address={a}" for a in addresses],
        ]
    )

    def logged():
        if not process.alive():
            raise SystemExit("ended: " + process.output()[-1000:])
        lines = [l for l in process.output().splitlines() if 'msg="Listening on"' in l]
        return (
            [l.split("address=")[1].strip() for l in lines]
            if len(lines) == len(addresses)
            else None
        )

    return process, wait_for("the addresses in the log", logged)


def test_port_0_is_logged_as_the_real_address():
    process, (address,) = listening(["127.0.0.1:0"])
    host, _, port = address.rpartition(":")
    assert host == "127.0.0.1" and 0 < int(port) < 65536, address
    assert call(int(port), "GET", "/-/healthy").body == b"OK"
    assert 'msg="TLS is disabled."' in process.output()


def need_ipv6():
    try:
        with socket.socket(socket.AF_INET6) as connection:
            connection.bind(("::1", 0))
    except OSError as e:
        pytest.skip(f"no IPv6 loopback ({e})")


def port_of_new_server(listen_address):
    _, (address,) = listening([listen_address])
    return int(address.rpartition(":")[2])


def test_web_server_listens_on_ipv6_and_on_both_ip_versions():
    need_ipv6()
    _, (six, both) = listening(["[::1]:0", ":0"])
    host, _, port = six.rpartition(":")
    assert host == "[::1]", six
    assert call(int(port), "GET", "/-/healthy", host="::1").status == 200

    # Another process may hold that port on IPv4, so try several ports.
    others = (port_of_new_server("[::1]:0") for _ in range(3))
    assert connection_refused(int(port)) or any(connection_refused(p) for p in others), (
        "the listener of ::1 answers on IPv4"
    )

    host, _, port = both.rpartition(":")
    assert host == "[::]", both
    assert call(int(port), "GET", "/-/healthy", host="::1").status == 200
    assert call(int(port), "GET", "/-/healthy", host="127.0.0.1").status == 200

    for wildcard in ("0.0.0.0:0", "[::]:0"):  # As in Go, either wildcard covers both families.
        port = port_of_new_server(wildcard)
        for host in ("127.0.0.1", "::1"):
            assert call(port, "GET", "/-/healthy", host=host).status == 200, (wildcard, host)


def test_gossip_is_reachable_over_ipv4_and_ipv6():
    need_ipv6()
    for address in (":%d", "0.0.0.0:%d", "[::]:%d", "somename:%d"):
        port = free_port()
        Server(
            QUIET, cluster=address % port, extra=[f"--cluster.advertise-address=127.0.0.1:{port}"]
        )
        for host in ("127.0.0.1", "::1"):
            socket.create_connection((host, port), timeout=5).close()


def test_json_log_lines_are_json():
    server = Server(QUIET, extra=["--log.format=json", "--log.level=debug"])
    assert server.stop() == 0
    lines = [json.loads(l) for l in server.output().splitlines()]
    assert lines and all({"time", "level", "msg"} <= set(l) for l in lines), lines[:3]
    assert any(
        l["msg"] == "Listening on" and l["address"] == f"127.0.0.1:{server.port}" for l in lines
    ), lines


# ---- metrics ----

NAMES = """
alerts alerts_received_total alerts_invalid_total alerts_per_alert_limit alerts_subscriber_channel_writes_total build_info
cluster_enabled config_hash config_last_reload_successful config_last_reload_success_timestamp_seconds
dispatcher_aggregation_groups dispatcher_alert_processing_duration_seconds_sum dispatcher_alert_processing_duration_seconds_count
dispatcher_aggregation_group_limit_reached_total dispatcher_aggregation_group_creation_retries_total
dispatcher_aggregation_group_creation_given_up_total http_request_duration_seconds_bucket http_request_duration_seconds_sum
http_request_duration_seconds_count http_response_size_bytes_bucket http_response_size_bytes_sum http_response_size_bytes_count
http_requests_in_flight http_concurrency_limit_exceeded_total inhibition_rules integrations receivers
nflog_gc_duration_seconds_sum nflog_gc_duration_seconds_count nflog_snapshot_duration_seconds_sum
nflog_snapshot_duration_seconds_count nflog_snapshot_size_bytes nflog_maintenance_total nflog_maintenance_errors_total
nflog_queries_total nflog_query_errors_total nflog_gossip_messages_propagated_total nflog_query_duration_seconds_bucket
notifications_total notification_requests_total notification_requests_failed_total notifications_failed_total
notifications_suppressed_total notification_latency_seconds_bucket notification_latency_seconds_sum
notification_latency_seconds_count silences silences_gc_duration_seconds_sum silences_gc_duration_seconds_count
silences_snapshot_duration_seconds_sum silences_snapshot_duration_seconds_count silences_snapshot_size_bytes silences_state_size
silences_matcher_index_size silences_version_index_size silences_gc_errors_total silences_maintenance_total
silences_maintenance_errors_total silences_queries_total silences_query_errors_total silences_query_silences_scanned_total
silences_query_silences_skipped_total silences_gossip_messages_propagated_total silences_matcher_compile_errors_total
silences_query_duration_seconds_bucket
""".split()
PROCESS = (
    "cpu_seconds_total",
    "open_fds",
    "max_fds",
    "resident_memory_bytes",
    "virtual_memory_bytes",
    "start_time_seconds",
)


def test_upstream_metrics_exist_and_process_metrics_are_right():
    sink = Sink()
    server = Server(CONFIG % sink.url)
    post_alerts(server.port, alert("One"))
    wait_for("a notification", lambda: sink.calls)
    wait_for(
        "its count",
        lambda: (
            samples(server.port).get('alertmanager_notifications_total{integration="webhook"}') == 1
        ),
    )

    got = samples(server.port)
    families = {name.partition("{")[0] for name in got}
    missing = [n for n in NAMES if "alertmanager_" + n not in families]
    assert not missing, missing

    missing = [n for n in PROCESS if "process_" + n not in got]
    assert not missing, missing
    assert abs(got["process_start_time_seconds"] - time.time()) < 60, got[
        "process_start_time_seconds"
    ]

    processes = [server.pid, *child_processes(server.pid, "tocsin-sender")]
    fds = sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in processes)
    assert abs(got["process_open_fds"] - fds) <= 3, (got["process_open_fds"], fds)
    assert got['alertmanager_alerts{state="active"}'] == 1, [
        n for n in got if n.startswith("alertmanager_alerts{")
    ]
    assert got['alertmanager_alerts_received_total{status="firing",version="v2"}'] == 1
    assert got["alertmanager_cluster_enabled"] == 0

    # promtool validates the exposition format.
    text = call(server.port, "GET", "/metrics").body
    code, out, err = run(["promtool", "check", "metrics"], stdin=text)
    broken = [
        line
        for line in (out + err).splitlines()
        if "error while linting" in line or "text format parsing" in line
    ]
    assert code in (0, 3) and not broken, (code, out, err)


# ---- prefixes, limits, flags ----


def test_route_prefix_and_external_url_are_consistent():
    def location(port, path):
        status, headers, _ = call(port, "GET", path)
        return status, headers.get("location")

    config = os.path.join(scratch(), "config.yml")
    write(config, QUIET)

    def start(*flags):
        port = free_port()
        process = Process(
            [
                TOCSIN,
                f"--config.file={config}",
                f"--storage.path={scratch()}",
                "--cluster.listen-address=",
                f"--web.listen-address=127.0.0.1:{port}",
                *flags,
            ]
        )
        wait_for("the listener", lambda: process.alive() and not connection_refused(port))
        return port

    port = start("--web.route-prefix=/alerts/")
    wait_for("ready", lambda: call(port, "GET", "/alerts/-/ready").status == 200)
    assert location(port, "/") == (302, "/alerts"), location(port, "/")
    assert location(port, "/alerts") == (301, "/alerts/")
    assert call(port, "GET", "/-/ready").status == 404
    assert call(port, "GET", "/alerts/api/v2/alerts").status == 200

    # A Helm chart may pass an empty value.
    port = start("--web.external-url=http://am.example:9999/path/", "--web.route-prefix=")
    wait_for("ready", lambda: call(port, "GET", "/path/-/ready").status == 200)
    assert location(port, "/") == (302, "/path")

    # Without alerting, a bare path is valid, as in Prometheus.
    write(config, "scrape_configs: []\n")
    port = start("--web.external-url=/prometheus/", f"--storage.tsdb.path={scratch()}")
    wait_for("ready", lambda: call(port, "GET", "/prometheus/-/ready").status == 200)
    assert location(port, "/") == (302, "/prometheus")

    code, _, err = run(
        [
            TOCSIN,
            f"--config.file={config}",
            '--web.external-url="/prometheus"',
            f"--storage.tsdb.path={scratch()}",
            "--web.listen-address=127.0.0.1:0",
        ]
    )
    assert code == 1 and "must not begin or end with quotes" in err, (code, err)

    write(config, QUIET)
    port = start("--web.external-url=http://am.example/path", "--web.route-prefix=/")
    wait_for("ready", lambda: call(port, "GET", "/-/ready").status == 200)


def test_external_url_appears_in_notifications():
    sink = Sink()
    server = Server(
        CONFIG % sink.url,
        extra=["--web.external-url=http://am.example:9999/x/", "--web.route-prefix=/"],
    )
    post_alerts(server.port, alert("A"))
    wait_for("a call", lambda: sink.calls)
    assert sink.bodies()[0]["externalURL"] == "http://am.example:9999/x", sink.bodies()[0][
        "externalURL"
    ]

    other = Server(CONFIG % sink.url)
    post_alerts(other.port, alert("B"))
    wait_for("a call", lambda: len(sink.calls) == 2)
    assert sink.bodies()[1]["externalURL"] == f"http://{socket.gethostname()}:{other.port}", (
        sink.bodies()[1]["externalURL"]
    )


def test_get_requests_over_the_limit_are_rejected_as_upstream():
    server = Server(QUIET, extra=["--web.get-concurrency=1"])
    post_alerts(server.port, *[alert(f"A{i}") for i in range(300)])
    rejections, stop = [], threading.Event()

    def send_request():
        while not stop.is_set():
            status, _, body = call(server.port, "GET", "/api/v2/alerts")
            if status != 200:
                rejections.append((status, body))
                stop.set()

    threads = [threading.Thread(target=send_request, daemon=True) for _ in range(8)]
    for thread in threads:
        thread.start()
    wait_for("a refusal", lambda: rejections, deadline=30)

    stop.set()
    for thread in threads:
        thread.join(10)
    assert rejections[0] == (
        503,
        b"Limit of concurrent GET requests reached (1), try again later.\n\n",
    ), rejections[0]
    assert (
        samples(server.port)['alertmanager_http_concurrency_limit_exceeded_total{method="get"}']
        >= 1
    )
    assert call(server.port, "GET", "/-/healthy").status == 200


def test_half_closing_http_clients_all_get_responses(quiet):
    body = json.dumps([alert("A")])
    requests = [
        f"GET /api/v2/alerts HTTP/1.1\r\nHost: x\r\n{close}\r\n"
        for close in ("", "Connection: close\r\n")
    ]
    requests += [
        f"POST /api/v2/alerts HTTP/1.1\r\nHost: x\r\n{close}Content-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\n\r\n{body}"
        for close in ("", "Connection: close\r\n")
    ]
    responses = []

    def send_request(text):
        with socket.create_connection(("127.0.0.1", quiet.port), timeout=20) as connection:
            connection.sendall(text.encode())
            connection.shutdown(socket.SHUT_WR)
            got = b""
            while chunk := connection.recv(65536):
                got += chunk
        responses.append(got[:15])

    def send_many(text):
        for _ in range(25):
            send_request(text)

    threads = [
        threading.Thread(target=send_many, args=(requests[i % 4],), daemon=True) for i in range(16)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert len(responses) == 400 and set(responses) == {b"HTTP/1.1 200 OK"}, {
        a: responses.count(a) for a in set(responses)
    }


def test_url_paths_are_cleaned_as_upstream_does(quiet):
    assert call(quiet.port, "GET", "/api/v2/alerts/").status == 200
    for dirty, clean in (
        ("//metrics", "/metrics"),
        ("/api/v2/../v2/status?a=b", "/api/v2/status?a=b"),
        ("/./-//ready", "/-/ready"),
        ("/../..//", "/"),
    ):
        status, headers, _ = call(quiet.port, "GET", dirty)
        assert (status, headers.get("location")) == (307, clean), (dirty, status, headers)


def test_metrics_are_compressed_on_request(quiet):
    status, headers, body = call(quiet.port, "GET", "/metrics", headers={"Accept-Encoding": "gzip"})
    text = gzip.decompress(body)
    assert status == 200
    assert headers["content-encoding"] == "gzip"
    assert b"alertmanager_build_info{" in text
    assert len(body) * 3 < len(text), (len(body), len(text))
    assert "content-encoding" not in call(quiet.port, "GET", "/metrics").headers


def test_query_log_has_ipv6_client_without_brackets():
    need_ipv6()
    log, port = scratch() + "/queries", free_port()
    Server(
        QUIET + f"global: {{query_log_file: {log}}}\n",
        extra=[f"--storage.tsdb.path={scratch()}", f"--web.listen-address=[::1]:{port}"],
    )
    assert call(port, "GET", "/api/v1/query?query=1", host="::1").status == 200
    line = wait_for("the line", lambda: json.load(open(log, encoding="utf-8")))
    assert line["httpRequest"]["clientIP"] == "::1", line


def test_maximum_timeout_flag_does_not_overflow():
    assert Server(QUIET, extra=["--web.timeout=2562047h47m16.854775807s"]).stop() == 0


def test_every_unknown_feature_flag_is_detected():
    directory = scratch()
    write(f"{directory}/c.yml", QUIET)
    code, _, err = run(
        [
            os.path.abspath(TOCSIN),
            "--config.check",
            "--config.file=c.yml",
            "--enable-feature=clasic-mode,",
        ],
        cwd=directory,
    )
    assert code == 1 and "unknown option 'clasic-mode'" in err, (code, err)


@pytest.mark.timed
def test_request_timeout_returns_503():
    server = Server(QUIET, extra=["--web.timeout=300ms"])
    os.unlink(server.config_path)
    os.mkfifo(server.config_path)  # A reload now blocks until the FIFO is written.
    began = time.monotonic()
    status, _, body = call(server.port, "POST", "/-/reload")
    took = time.monotonic() - began
    assert (status, body) == (503, b"Exceeded configured timeout of 300ms.\n"), (status, body)
    assert 0.25 < took < 5, took
    assert call(server.port, "GET", "/-/healthy").status == 200

    with open(server.config_path, "w", encoding="utf-8") as fifo:
        fifo.write(OTHER)
    wait_for("the reload ends", lambda: "receiver: other" in config_in_force(server))


def test_invalid_flags_exit_1_with_kingpin_messages():
    config = os.path.join(scratch(), "config.yml")
    write(config, QUIET)
    for flags, text in (
        (["--nope"], "tocsin: error: unknown long flag '--nope', try --help\n"),
        (["x"], "tocsin: error: unexpected x, try --help\n"),
        (
            ["--config.file"],
            "tocsin: error: expected argument for flag '--config.file', try --help\n",
        ),
        (["--log.level=loud"], None),
        (
            ["--web.timeout=5x"],
            'tocsin: error: time: unknown unit "x" in duration "5x", try --help\n'
            "The value of --web.timeout must be a duration such as 30s, 5m or 2h.\n",
        ),
        (["--web.get-concurrency=many"], None),
        (
            ["--storage.path=a", "--storage.path=b"],
            "tocsin: error: flag 'storage.path' cannot be repeated, try --help\n",
        ),
    ):
        code, out, err = run([TOCSIN, *flags])
        assert (
            code == 1 and out == "" and (err == text if text else err.startswith("tocsin: error: "))
        ), (flags, code, out, err)

    # These flags parse, but their values are rejected later with a log message.
    base = [
        TOCSIN,
        f"--storage.path={scratch()}",
        "--web.listen-address=127.0.0.1:0",
        "--cluster.listen-address=",
    ]
    for flags, text in (
        (
            [f"--config.file={config}", "--data.retention=0s"],
            "data retention must be greater than 0",
        ),
        (
            [f"--config.file={config}", "--enable-feature=zz"],
            "unknown option 'zz' for --enable-feature",
        ),
        (
            [
                f"--config.file={config}",
                "--enable-feature=auto-recording-metadata,type-and-unit-labels",
            ],
            "auto-recording-metadata is not supported",
        ),
        (
            [f"--config.file={config}", "--enable-feature=classic-mode,utf8-strict-mode"],
            "cannot have both classic and UTF-8 modes enabled",
        ),
        (
            [f"--config.file={config}", "--web.external-url=ftp://x"],
            "invalid \\\"ftp\\\" scheme, only 'http' and 'https' are supported",
        ),
        (
            [
                f"--config.file={config}",
                "--config.check",
                "--storage.tsdb.path=x",
                "--auto-gomemlimit.ratio=2",
            ],
            "less than or equal to 1",
        ),
        (
            [f"--config.file={config}", "--config.check", "--storage.tsdb.wal-segment-size=-1MB"],
            "between 10MB and 256MB",
        ),
        (
            [
                f"--config.file={config}",
                "--config.check",
                "--web.remote-write-receiver.accepted-protobuf-messages=v2",
            ],
            "protobuf message v2",
        ),
        (["--config.file=/nowhere.yml"], "no such file or directory"),
    ):
        code, _, err = run([*base, *flags])
        assert code == 1 and text in err and "level=ERROR" in err, (flags, code, err)


def test_argument_files_are_parsed_as_in_kingpin():
    directory = scratch()
    write(directory + "/alertmanager.yml", QUIET)
    write(directory + "/outer", "# Windows wrote this\r\n \t\r\n--config.check\r\n@inner\r\n")
    write(directory + "/inner", "--storage.path\nhere")
    write(directory + "/ring", "@ring")
    code, out, err = run([os.path.abspath(TOCSIN), "@outer"], cwd=directory)
    assert code == 0 and "data: here\n" in out, out + err

    for words, text in (
        (["@ring"], "name itself"),
        (["@."], "failed to read"),
        (["--", "@outer"], "unexpected @outer"),
    ):
        code, _, err = run([os.path.abspath(TOCSIN), "--config.check", *words], cwd=directory)
        assert code == 1 and text in err, (words, err)


def test_config_check_reports_what_would_run():
    directory = scratch()
    good = os.path.join(directory, "good.yml")
    bad = os.path.join(directory, "bad.yml")
    write(good, QUIET)
    write(bad, BAD)
    code, out, err = run(
        [TOCSIN, "--config.check", f"--config.file={good}", f"--storage.path={directory}/data"]
    )
    assert code == 0, (code, out, err)
    assert "Alertmanager component: yes" in out, (code, out, err)
    assert "Prometheus component: no" in out, (code, out, err)
    assert not os.path.exists(f"{directory}/data"), "the check must not create the data directory"

    code, _, err = run(
        [TOCSIN, "--config.check", f"--config.file={bad}", f"--storage.path={directory}/data"]
    )
    assert code == 1 and 'undefined receiver "nobody" used in route' in err, (code, err)

    for flag in ("--web.config.file", "--cluster.tls-config", "--cluster.secret-key-file"):
        for path in (bad, "/nowhere"):
            code, _, err = run([TOCSIN, "--dry-run", f"--config.file={good}", f"{flag}={path}"])
            assert code == 1 and "level=ERROR" in err, (flag, path, err)


def test_config_check_reports_files_of_another_user():
    directory = scratch()
    program = os.path.join(scratch(), "tocsin")
    if os.getuid() != 0:
        return  # Only root can switch users.
    shutil.copy(TOCSIN, program)
    write(f"{directory}/c.yml", QUIET + "scrape_configs: []\n")
    for path in (directory, os.path.dirname(program)):
        os.chmod(path, 0o755)
    for name, is_directory in (("silences", False), ("wal", True), ("lock", False)):
        left = f"{directory}/{name}.data/{name}"
        os.makedirs(left if is_directory else os.path.dirname(left))
        if not is_directory:
            write(left, "")
        os.chmod(left, 0o700)
        os.chmod(os.path.dirname(left), 0o777)
        checked = subprocess.run(
            [
                program,
                "--config.check",
                f"--config.file={directory}/c.yml",
                f"--storage.path={os.path.dirname(left)}",
                f"--storage.tsdb.path={os.path.dirname(left)}",
            ],
            capture_output=True,
            text=True,
            user=65534,
            timeout=20,
        )
        assert checked.returncode == 1 and f"open {left}: permission denied" in checked.stderr, (
            name,
            checked,
        )


def test_data_files_of_another_user_allow_silences_and_keep_the_lock():
    """A server runs as root. Another user's server must respect its lock, and after its death must
    load root's silence and store a new one."""
    if os.getuid() != 0:
        return  # Only root can switch users.
    first = Server(QUIET, preexec=lambda: os.umask(0o022))
    program = shutil.copy(TOCSIN, scratch())
    silence = {
        "matchers": [{"name": "a", "value": "b", "isRegex": False}],
        "startsAt": "2020-01-01T00:00:00Z",
        "endsAt": "2120-01-01T00:00:00Z",
        "createdBy": "a",
        "comment": "c",
    }
    assert call(first.port, "POST", "/api/v2/silences", silence).status == 200

    for path in (first.directory, first.config_path, first.storage, os.path.dirname(program)):
        os.chmod(path, 0o777)
    nobody = {"storage": first.directory, "binary": program, "preexec": lambda: os.setuid(65534)}
    second = Server(QUIET, **nobody)
    wait_for("the log line", lambda: "is in use by" in second.output())
    second.kill()

    first.kill()
    third = Server(QUIET, **nobody)
    assert call(third.port, "POST", "/api/v2/silences", silence).status == 200
    assert len(get_json(third.port, "/api/v2/silences")) == 2


def test_closed_stdio_and_stray_signals_are_harmless():
    server = Server(QUIET, preexec=lambda: os.closerange(0, 3))
    assert [os.readlink(f"/proc/{server.pid}/fd/{fd}") for fd in range(3)] == ["/dev/null"] * 3
    for signo in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM, signal.SIGXFSZ, signal.SIGRTMAX):
        server.p.send_signal(signo)
    assert server.stop() == 0


def test_low_descriptor_limit_fails_start_with_error():
    server = Server(QUIET)
    needed = len(os.listdir(f"/proc/{server.pid}/fd"))
    for limit in (8, needed):
        server = Server(
            QUIET,
            wait=False,
            preexec=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit)),
        )
        assert server.p.wait(20) == 1 and "too many open files" in server.output(), (
            limit,
            server.output(),
        )


def test_secrets_of_all_sections_are_checked_on_load():
    """Each reference to the missing file `lost` causes a warning but no failure. The discovery file
    and the log file are missing too, but are not secrets."""
    directory = scratch()
    write(f"{directory}/token", "t")
    write(f"{directory}/jobs.yml", "scrape_configs: [{job_name: far, tls_config: {ca_file: lost}}]")
    server = Server(
        """
scrape_config_files: [jobs.yml]
scrape_configs:
- {job_name: fine, bearer_token_file: token, file_sd_configs: [{files: [later.json]}], scrape_failure_log_file: new.log}
- {job_name: sd, http_sd_configs: [{url: "http://127.0.0.1:1", basic_auth: {username: a, password_file: lost}}]}
alerting: {alertmanagers: [{authorization: {credentials_file: lost}}]}
remote_write: [{url: "http://127.0.0.1:1", http_headers: {a: {files: [lost]}}}]
""",
        storage=directory,
        extra=[f"--storage.tsdb.path={directory}/data"],
    )
    wait_for(
        "the line that scripts wait for",
        lambda: "Server is ready to receive web requests." in server.output(),
    )
    assert sorted(re.findall(r"Failed to read a secret file.* field=(\S+)", server.output())) == [
        "alerting.alertmanagers[0].authorization.credentials_file",
        "remote_write[0].http_headers.a.files",
        "scrape_configs[far].tls_config.ca_file",
        "scrape_configs[sd].http_sd_configs[0].basic_auth.password_file",
    ], server.output()

    code, _, err = run(
        [
            TOCSIN,
            "--config.check",
            f"--config.file={server.config_path}",
            f"--storage.tsdb.path={directory}/data",
        ]
    )
    assert code == 0 and f"password_file: open {directory}/lost" in err, err


def test_invalid_setup_fails_start_and_config_check_with_one_line():
    directory = scratch()
    os.symlink("nowhere/x", f"{directory}/link")
    write(f"{directory}/c.yml", QUIET + "scrape_configs: []\n")
    usual = {
        "config.file": "c.yml",
        "web.listen-address": "127.0.0.1:0",
        "cluster.listen-address": "",
    }
    for flags, text in (
        ({"storage.path": ""}, "is empty"),
        ({"storage.tsdb.path": "link"}, "cannot be written"),
        ({"ruler.path": "c.yml"}, "cannot be written"),
        ({"web.cors.origin": "("}, "web.cors.origin"),
        ({"grpc-address": ":99999"}, "invalid port"),
        ({"query.replica-label": "r"}, "--grpc-address"),
        (
            {"grpc-address": ":0", "grpc-server-tls-cert": "lost", "grpc-server-tls-key": "lost"},
            "open lost",
        ),
    ):
        for mode in (["--config.check"], []):
            code, _, err = run(
                [
                    os.path.abspath(TOCSIN),
                    *mode,
                    *(f"--{k}={v}" for k, v in {**usual, **flags}.items()),
                ],
                cwd=directory,
                timeout=20,
            )
            assert code == 1, (flags, mode, err)
            assert err.count("level=ERROR") == 1, (flags, mode, err)
            assert text in err, (flags, mode, err)
            assert "opening storage" not in err, (flags, mode, err)


def test_thanos_components_check_data_directory_and_log_as_thanos():
    directory = scratch()
    for role in ("compact", "store"):
        code, _, err = run(
            [
                TOCSIN,
                role,
                f"--data-dir={TOCSIN}",
                "--http-address=127.0.0.1:0",
                "--objstore.config={type: FILESYSTEM, config: {directory: %s}}" % directory,
            ]
        )
        assert code == 1, (role, code, err)
        assert re.search(r"^ts=\S+Z caller=\S+ level=error msg=.*cannot be written", err, re.M), (
            role,
            code,
            err,
        )


def test_build_info_metric_names_the_commit(quiet):
    commit = re.search(r"revision: (.*)\)", run([TOCSIN, "--version"]).stdout)[1]
    assert any(
        name.startswith("tocsin_build_info") and f'revision="{commit}"' in name
        for name in samples(quiet.port)
    )


def test_scraping_metrics_during_failed_start_is_safe(quiet):

    def send_request(server):
        while server.alive():
            try:
                call(server.port, "GET", "/metrics")
            except OSError, http.client.HTTPException:
                time.sleep(0.001)  # The pace of requests while the port is closed.

    # Each case makes one component fail. In combined mode, only alerting can fail the start.
    for alerting, storage, flags in 3 * [
        (QUIET, quiet.directory, []),
        ("", None, [f"--grpc-address=127.0.0.1:{quiet.port}"]),
    ]:
        server = Server(
            alerting + "scrape_configs: []\n",
            storage=storage,
            extra=[f"--storage.tsdb.path={scratch()}", *flags],
            wait=False,
        )
        client_threads = [threading.Thread(target=send_request, args=[server]) for _ in range(4)]
        for client_thread in client_threads:
            client_thread.start()
        for client_thread in client_threads:
            client_thread.join()
        assert server.p.wait() == 1 and all(
            "level=" in line for line in server.output().splitlines()
        ), server.output()[:3000]


def test_port_in_use_fails_start():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        server = Server(QUIET, port=port, wait=False)
        assert server.p.wait(20) == 1
        assert f"listen tcp 127.0.0.1:{port}: bind: address already in use" in server.output(), (
            server.output()
        )


def test_config_check_fails_only_if_start_or_notify_would():
    directory = scratch()

    def check(more, *flags):
        """Appends `more` to the receiver r. Returns the errors, or "" if the check passes."""
        write(f"{directory}/c.yml", "route: {receiver: r}\nreceivers:\n- name: r\n" + more)
        code, _, err = run(
            [
                TOCSIN,
                "--config.check",
                f"--config.file={directory}/c.yml",
                f"--storage.path={directory}/data",
                *flags,
            ]
        )
        return err if code else ""

    # Keys that only look like file settings, and the files of an unused receiver, pass.
    assert not check(
        "  labels: {owners_file: x}\n  pagerduty_configs: [{routing_key: k, details: {log_file: x, files: [x]}}]\n"
        "- {name: unused, webhook_configs: [{url_file: /nowhere}]}",
        "--cluster.advertise-address=:9094",
    )
    assert "webhook_configs[0].url_file" in check(f"  webhook_configs: [{{url_file: {directory}}}]")
    assert "http_headers.a.files" in check(
        "  webhook_configs: [{url: 'http://h', http_config: {http_headers: {a: {files: [x]}}}}]"
    )

    write(
        f"{directory}/tls.yml",
        "tls_server_config: {cert_file: lost.pem, key_file: lost.pem}\ntls_client_config: {}\n",
    )
    for flag in (
        "--web.external-url=host",
        "--web.listen-address=9093",
        "--cluster.listen-address=9094",
        "--cluster.peer=host",
        "--cluster.advertise-address=host:9094",
        f"--cluster.tls-config={directory}/tls.yml",
    ):
        assert "level=ERROR" in check("", flag), flag

    code, _, err = run(
        [TOCSIN, "--config.check", f"--config.file={directory}/c.yml", f"--storage.path={TOCSIN}"]
    )
    assert code == 1 and "not a directory" in err, err


def test_reload_counts_receivers_and_names_removed_component():
    """The metric counts only receivers that a route uses, here b."""
    server = Server(QUIET)
    write(server.config_path, "route: {receiver: b}\nreceivers: [{name: a}, {name: b}]\n")
    assert call(server.port, "POST", "/-/reload").status == 200
    assert samples(server.port)["alertmanager_receivers"] == 1
    write(server.config_path, "scrape_configs: []\n")
    assert b"would remove the Alertmanager component" in call(server.port, "POST", "/-/reload").body
