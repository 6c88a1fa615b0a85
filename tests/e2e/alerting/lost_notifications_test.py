"""Tests that two failures are visible which the sender would not notice."""

import pytest

from harness.base import TOCSINCTL, Server, alert, call, get_json, post_alerts, run, wait_for
from harness.http_lib import HttpHandler, HttpServer

CONFIG = "route: {receiver: r}\nreceivers: [{name: r, webhook_configs: [{url: '%s'}]}]\n"


@pytest.mark.parametrize("is_combined", [False, True])
def test_post_to_api_v1_is_logged_and_listed(tmp_path, is_combined):
    server = Server(
        CONFIG % "http://127.0.0.1:1/", extra=[f"--storage.tsdb.path={tmp_path}"] * is_combined
    )
    for number in [*range(10), 5]:
        headers = {"User-Agent": f"cron{number}"}
        assert call(server.port, "POST", "/api/v1/alerts", [alert("A")], headers).status == 410
    wait_for("the log", lambda: "path=/api/v1/alerts client=127.0.0.1:" in server.output())
    clients = [c["client"] for c in get_json(server.port, "/api/v2/tocsin/cluster")["v1Clients"]]
    assert clients == [f"127.0.0.1 cron{number}" for number in (5, 9, 8, 7, 6, 4, 3, 2)]
    assert call(server.port, "GET", "/api/v1/alerts").status == (200 if is_combined else 410)


@pytest.mark.parametrize(
    "status, location, method, warning",
    [
        (301, "/new", "POST", "has moved"),
        (302, "/hook/", "POST", "has moved"),
        (302, "//localhost:PORT/new", "GET", "without its body"),
        (302, "/result?id=1", "GET", "without its body"),
        (302, "/hook", "GET", "without its body"),
        (303, "/hook/", "GET", "without its body"),
    ],
)
def test_moved_receiver_gets_the_body_and_no_redirect_is_silent(status, location, method, warning):
    """The last three can follow a request that was processed, as at Google Apps Script. Another host
    must not get the body, which can contain a key."""
    requests = []

    class Handler(HttpHandler):
        def do_POST(self):
            requests.append((self.command, self.path, b"Down" in self.read_body()))
            target = location.replace("PORT", str(self.server.server_address[1]))
            self.respond(status if len(requests) == 1 else 200, Location=target)

        do_GET = do_POST

    with HttpServer(Handler) as receiver:
        server = Server(
            "route: {receiver: r, group_wait: 0s}\n"
            f"receivers: [{{name: r, webhook_configs: [{{url: '{receiver.url}/hook'}}]}}]"
        )
        post_alerts(server.port, alert("Down"))
        path = "/api/v2/tocsin/integrations"
        wait_for("the warning", lambda: warning in str(get_json(server.port, path)))
    moved_path = location.removeprefix("//localhost:PORT")
    assert requests == [("POST", "/hook", True), (method, moved_path, method == "POST")]
    wait_for("the log line", lambda: warning in server.output())


@pytest.mark.parametrize("status, page, code", [(307, b"<form>", 1), (302, b"ok", 0)])
def test_receiver_test_fails_at_a_login_page(tmp_path, status, page, code):
    class Handler(HttpHandler):
        def do_POST(self):
            self.read_body()
            headers = {"Location": "/next", "Content-Type": "text/html"}
            self.respond(200 if self.path == "/next" else status, page, **headers)

        do_GET = do_POST

    with HttpServer(Handler) as receiver:
        (tmp_path / "a.yml").write_text(CONFIG % receiver.url)
        result = run(
            [TOCSINCTL, "receiver", "test", "r", "--config.file=a.yml", "--send"], cwd=tmp_path
        )
    assert result.returncode == code and ("login page" in result.stdout) == bool(code)


def send_test(directory, receivers):
    (directory / "a.yml").write_text(
        f"route: {{receiver: r}}\nreceivers: [{{name: r, {receivers}}}]"
    )
    return run([TOCSINCTL, "receiver", "test", "r", "--config.file=a.yml", "--send"], cwd=directory)


@pytest.mark.parametrize(
    "receivers, page, code",
    [
        ("pagerduty_configs: [{routing_key: k, url: '%s'}]", b"<form>", 1),
        ("pagerduty_configs: [{routing_key: k, url: '%s'}]", b'{"message": "<b>"}', 0),
        ("webhook_configs: [{url: '%s'}]", b"<p>Thank you", 0),
    ],
)
def test_only_a_webhook_may_respond_with_a_page(tmp_path, receivers, page, code):
    class Handler(HttpHandler):
        def do_POST(self):
            self.read_body()
            self.respond(200, page, **{"Content-Type": "text/html"})

    with HttpServer(Handler) as receiver:
        result = send_test(tmp_path, receivers % receiver.url)
    assert result.returncode == code and ("login page" in result.stdout) == bool(code)


@pytest.mark.parametrize(
    "status, host, settings, arrivals",
    [
        (307, "localhost", "payload: {key: hush}", []),
        (308, "localhost", "body: hush", []),
        (307, "127.0.0.1", "body: hush", [True]),
        (302, "localhost", "body: hush", [False]),
        (307, "localhost", "max_alerts: 1", [False]),
    ],
)
def test_custom_body_stays_on_its_host(tmp_path, status, host, settings, arrivals):
    """Status 302 leads to a result, as at Google Apps Script, and drops the body."""
    has_key = []

    class Handler(HttpHandler):
        def do_POST(self):
            body = self.read_body()
            if self.path == "/next":
                has_key.append(b"hush" in body)
            location = f"//{host}:{self.server.server_address[1]}/next"
            self.respond(200 if self.path == "/next" else status, Location=location)

        do_GET = do_POST

    with HttpServer(Handler) as receiver:
        result = send_test(tmp_path, f"webhook_configs: [{{url: '{receiver.url}', {settings}}}]")
    assert has_key == arrivals
    assert ("has a custom body" in result.stdout) == (not arrivals)
