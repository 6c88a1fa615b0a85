"""Tests that waiting samples survive redirects, edits of the configuration and a damaged position
file. The expected samples are those written. Which status is retried follows Remote Write 1.0.
"""

import glob
import json
import time

import pytest
from harness.base import TOCSIN, Server, call, scratch, wait_for
from harness.http_lib import HttpHandler, HttpServer
from harness.protobuf_lib import unsnappy
from harness.tsdb_lib import Store, metric, write

FAILED = "prometheus_remote_storage_samples_failed_total"
RETRIED = "prometheus_remote_storage_samples_retried_total"


class Endpoint(HttpServer):
    """Stores requests by tenant. A tenant in `faults` gets that status, and a link to a login page."""

    class Handler(HttpHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            self.respond(self.server.login_status)

        def do_POST(self):
            tenant, body = self.headers["X-Scope-OrgID"], self.read_body()
            status = self.server.faults.get(tenant, 204)
            self.server.requests.append((tenant, status, unsnappy(body) if tenant else body))
            self.send_response(status)
            self.send_header("Location", "/login")
            self.send_header("Content-Length", "0")
            self.end_headers()

    def __init__(self, faults, login_status=200):
        self.faults, self.login_status, self.requests = faults, login_status, []
        super().__init__(self.Handler)

    def entry(self, tenant, **settings):
        queue = {"batch_send_deadline": "20ms", "max_backoff": "100ms"}
        headers = {"X-Scope-OrgID": tenant}
        return {"url": self.url, "headers": headers, "queue_config": queue} | settings

    def count(self, tenant, name, status=204):
        return sum(r[:2] == (tenant, status) and name.encode() in r[2] for r in self.requests[:])

    def wait(self, tenant, name, status=204):
        wait_for(f"{name} for {tenant}", lambda: self.count(tenant, name, status))


def start(entries, **config):
    flags = ["--web.enable-lifecycle", "--storage.remote.flush-deadline=100ms"]
    return Store(TOCSIN, scratch(), json.dumps({"remote_write": entries} | config), extra=flags)


def store(sender, name):
    write(sender.port, [({"__name__": name}, [(int(time.time() * 1000), 1)])])


def edit(sender, entries, how="reload"):
    with open(sender.config, "w", encoding="utf-8") as f:
        json.dump({"remote_write": entries}, f)
    if how == "reload":
        assert call(sender.port, "POST", "/-/reload").status == 200
    else:
        assert sender.stop() == 0
        sender.restart()
        wait_for("the restart", sender.ready)


@pytest.mark.parametrize(
    ("status", "login_status", "follows"), [(302, 200, True), (301, 405, True), (307, 200, False)]
)
def test_redirect_that_does_not_deliver_the_samples_is_retried(status, login_status, follows):
    endpoint = Endpoint({"a": status}, login_status)
    sender = start([endpoint.entry("a", follow_redirects=follows)])
    store(sender, "waiting")
    wait_for("a retry", lambda: metric(sender.port, RETRIED))
    wait_for("the warning", lambda: "Failed to send remote write request" in sender.output())
    endpoint.faults.clear()
    endpoint.wait("a", "waiting")
    assert metric(sender.port, FAILED) == 0


def test_login_page_without_a_redirect_is_retried():
    class Proxy(Endpoint):
        class Handler(Endpoint.Handler):
            def do_POST(self):
                if not self.server.faults:
                    return super().do_POST()
                self.read_body()
                self.respond(200, b"<form>", **{"Content-Type": "text/html"})

    endpoint = Proxy({"a": 200})
    sender = start([endpoint.entry("a")])
    store(sender, "waiting")
    wait_for("the warning", lambda: "answered with an HTML page" in sender.output())
    endpoint.faults.clear()
    endpoint.wait("a", "waiting")
    assert metric(sender.port, FAILED) == 0


def test_rejected_samples_are_counted_and_not_retried():
    endpoint = Endpoint({})
    sender = start([endpoint.entry("a")])
    for count, status in enumerate([400, 409, 413], 1):
        endpoint.faults["a"] = status
        store(sender, f"m{status}")
        wait_for("the loss", lambda count=count: metric(sender.port, FAILED) == count)
        wait_for("the error", lambda status=status: f"status {status}" in sender.output())
    assert metric(sender.port, RETRIED) == 0


def test_redirect_that_drops_alerts_is_logged():
    endpoint = Endpoint({None: 302})
    rules = scratch() + "/rules.yml"
    with open(rules, "w", encoding="utf-8") as f:
        f.write("groups: [{name: g, interval: 100ms, rules: [{alert: A, expr: vector(1)}]}]")
    targets = [{"static_configs": [{"targets": [f"127.0.0.1:{endpoint.port}"]}]}]
    sender = start([], rule_files=[rules], alerting={"alertmanagers": targets})
    wait_for("the error", lambda: "request was redirected" in sender.output(), deadline=30)


def test_redirect_that_drops_events_is_logged():
    output = {"url": Endpoint({None: 302}).url, "max_retries": 1}
    config = {"route": {"receiver": "r"}, "receivers": [{"name": "r"}]}
    config["event_recorder"] = {"webhook_outputs": [output]}
    server = Server(json.dumps(config), extra=["--enable-feature=event-recorder"])
    wait_for("the error", lambda: "status=200 redirected=true" in server.output())


@pytest.mark.parametrize("how", ["reload", "restart"])
@pytest.mark.parametrize("change", ["tuned", "names_swapped", "unclear"])
def test_backlog_stays_with_its_tenant(change, how):
    """Only an edit that hides which entry is which may repeat samples."""
    endpoint = Endpoint({"b": 503})
    a, b = endpoint.entry("a"), endpoint.entry("b")
    x, y, timeout = {"name": "x"}, {"name": "y"}, {"remote_timeout": "9s"}
    before, after = {
        "tuned": ([a, b], [b | timeout, a | timeout]),
        "names_swapped": ([a | x, b | y], [a | y, b | x]),
        "unclear": ([a, b], [b | {"send_exemplars": True}, a | {"send_exemplars": True}]),
    }[change]
    sender = start(before)
    for name in "waiting", "second":
        store(sender, name)
        endpoint.wait("a", name)
    edit(sender, after, how)

    endpoint.faults.clear()
    store(sender, "last")
    endpoint.wait("a", "last")
    endpoint.wait("b", "last")
    assert endpoint.count("b", "waiting") == 1
    assert endpoint.count("a", "waiting") == (2 if change == "unclear" else 1)


def test_entry_that_is_removed_and_restored_keeps_its_backlog():
    endpoint = Endpoint({"a": 503})
    sender = start([endpoint.entry("a")])
    store(sender, "waiting")
    endpoint.wait("a", "waiting", 503)
    edit(sender, [])
    store(sender, "meanwhile")
    edit(sender, [endpoint.entry("other")])
    edit(sender, [endpoint.entry("other"), endpoint.entry("a")])

    endpoint.faults.clear()
    store(sender, "last")
    endpoint.wait("a", "waiting")
    endpoint.wait("a", "meanwhile")
    endpoint.wait("other", "last")
    assert endpoint.count("other", "waiting") == 0


def test_damaged_position_file_skips_no_sample():
    endpoint = Endpoint({"a": 503})
    sender = start([endpoint.entry("a")])
    store(sender, "waiting")
    endpoint.wait("a", "waiting", 503)
    assert sender.stop() == 0
    (path,) = glob.glob(sender.data + "/remote_write/*")
    with open(path, "wb"):
        pass

    endpoint.faults.clear()
    sender.restart()
    endpoint.wait("a", "waiting")
