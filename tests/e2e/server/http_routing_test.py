"""Tests that every endpoint of both components interprets each form of a request as Go's HTTP
server does. A table of request forms is combined with a table of endpoints.

If the upstream program is installed, it gets the same requests and must return the same class of
status. Versions newer than Debian's are looked up in the directory $TOCSIN_PEERS.
"""

import gzip
import http.client
import os
import shutil
import socket
import urllib.parse

import pytest

from harness.base import Process, Server, call, free_port, scratch, wait_for

PREFIX = "/ops"
FORM = {"query": "vector(1)", "start": "1", "end": "2", "step": "1", "match[]": "up"}
QUERY = urllib.parse.urlencode(FORM)
ALERTS = [
    ("GET", "/api/v2/alerts"),
    ("GET", "/api/v2/alerts/groups"),
    ("GET", "/api/v2/silences"),
    ("GET", "/api/v2/receivers"),
    ("GET", "/api/v2/status"),
    ("GET", "/-/healthy"),
    ("GET", "/-/ready"),
    ("GET", "/metrics"),
    ("POST", "/-/reload"),
]
METRICS = [
    ("GET", "/api/v1/query"),
    ("POST", "/api/v1/query"),
    ("GET", "/api/v1/query_range"),
    ("POST", "/api/v1/series"),
    ("GET", "/api/v1/labels"),
    ("GET", "/api/v1/label/job/values"),
    ("GET", "/api/v1/status/buildinfo"),
    ("GET", "/-/healthy"),
    ("GET", "/metrics"),
    ("GET", "/federate"),
    ("PUT", "/api/v1/admin/tsdb/delete_series"),
    ("POST", "/-/reload"),
]
PARTS = (
    "".join(
        f'--c\r\nContent-Disposition: form-data; name="{k}"\r\n\r\n{v}\r\n' for k, v in FORM.items()
    )
    + "--c--\r\n"
)

# name -> (function from path to request target, headers, body, expected result). The result is
# "same" for the response to the plain request, or "lead" for a redirect to it.
PHRASINGS = {
    "two slashes": (lambda p: "/" + p + "?" + QUERY, {}, None, "lead"),
    "a dot": (lambda p: "/." + p + "?" + QUERY, {}, None, "lead"),
    "up and down": (lambda p: "/x/.." + p + "?" + QUERY, {}, None, "lead"),
    "a whole URL": (lambda p: "http://proxy.example" + p + "?" + QUERY, {}, None, "same"),
    "an escaped letter": (lambda p: p[:-1] + f"%{ord(p[-1]):02X}?" + QUERY, {}, None, "same"),
    "any Accept": (lambda p: p + "?" + QUERY, {"Accept": "text/html, */*;q=0.1"}, None, "same"),
    "gzip": (lambda p: p + "?" + QUERY, {"Accept-Encoding": "gzip"}, None, "same"),
    "a long head": (
        lambda p: p + "?" + QUERY,
        {"Cookie": "session=" + "c" * 200_000},
        None,
        "same",
    ),
}
FORMS = {
    "urlencoded": ({"Content-Type": "application/x-www-form-urlencoded"}, QUERY),
    "another letter case": (
        {"Content-Type": "Application/X-WWW-Form-Urlencoded; charset=UTF-8"},
        QUERY,
    ),
    "multipart": ({"Content-Type": "multipart/form-data; boundary=c"}, PARTS),
}


def plain(status, headers, body):
    """Reduces a response to its status and whether its decompressed body has any content."""
    if headers.get("Content-Encoding") == "gzip":
        body = gzip.decompress(body)
    return status, len(body) > 0


def send_request(port, method, target, headers, body=None):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)
    connection.request(method, target, body=body, headers=headers)
    response = connection.getresponse()
    return response.status, response.headers, response.read()


def request_ready(port):
    try:
        return send_request(port, "GET", PREFIX + "/-/ready", {})[0] == 200
    except OSError:
        return False


def check_phrasings(server, endpoints, peer):
    """Requests each endpoint in every form of PHRASINGS. The result must be that of the plain
    request or a redirect to it, and have the same status class as the upstream `peer`."""
    for method, path in endpoints:
        want = plain(*send_request(server.port, method, PREFIX + path + "?" + QUERY, {}))
        assert want[0] < 300, (method, path, want)
        for name, (target, headers, body, due) in PHRASINGS.items():
            requested = target(PREFIX + path)
            status, got, data = send_request(server.port, method, requested, headers, body)
            case = (method, path, name, status, got.get("Location"))
            if due == "lead":
                assert status in (307, 308) and got["Location"] == PREFIX + path + "?" + QUERY, case
            else:
                assert plain(status, got, data) == want, case
            if peer and name != "an escaped letter":  # Upstream's /api/v2 does not decode escapes.
                theirs = send_request(peer.port, method, requested, headers, body)[0]
                assert theirs // 100 == status // 100, (*case, theirs)


def peer_of(name, debian, argv):
    """Starts the upstream program, or returns None if it is missing. argv[0] sets its address."""
    newest = os.path.join(os.environ.get("TOCSIN_PEERS", ""), name)
    binary = newest if os.access(newest, os.X_OK) else shutil.which(debian)
    if not binary:
        return None
    peer = Process([binary, *argv], name=name)
    peer.port = int(argv[0].rsplit(":", 1)[1])
    wait_for(name + " is ready", lambda: request_ready(peer.port))
    return peer


def server_of(config, extra):
    server = Server(config, extra=[*extra, "--web.max-header-size=1MiB"], wait=False)
    wait_for("tocsin is ready", lambda: request_ready(server.port))
    return server


def write_config(text):
    path = os.path.join(scratch(), "config.yml")
    with open(path, "w", encoding="utf-8") as f:
        f.write(text)
    return path


URL = f"--web.external-url=http://127.0.0.1{PREFIX}"


def test_alertmanager_accepts_every_http_request_form():
    config = "route: {receiver: r}\nreceivers: [{name: r}]\n"
    server = server_of(config, [URL])
    peer = peer_of(
        "alertmanager",
        "prometheus-alertmanager",
        [
            f"--web.listen-address=127.0.0.1:{free_port()}",
            URL,
            "--config.file=" + write_config(config),
            "--storage.path=" + scratch(),
            "--cluster.listen-address=",
        ],
    )
    check_phrasings(server, ALERTS, peer)
    post = {"Content-Type": "application/json"}
    for method, headers, body, status in (
        ("post", post, "[]", 200),
        ("POST", {**post, "Accept": "text/plain"}, "[]", 200),
        ("POST", post, "[]\0", 200),
        ("POST", {}, None, 422),
        ("POST", {"Content-Type": "text/plain"}, "[]", 415),
    ):
        got = send_request(server.port, method, PREFIX + "/api/v2/alerts", headers, body)
        assert got[0] == status, (method, headers, body, got)


def test_prometheus_accepts_every_http_request_form():
    flags = [URL, "--web.enable-lifecycle", "--web.enable-admin-api"]
    server = server_of("global: {}\n", [*flags, "--storage.tsdb.path=" + scratch()])
    peer = peer_of(
        "prometheus",
        "prometheus",
        [
            f"--web.listen-address=127.0.0.1:{free_port()}",
            *flags,
            "--config.file=" + write_config("global: {}\n"),
            "--storage.tsdb.path=" + scratch(),
        ],
    )
    check_phrasings(server, METRICS, peer)
    for name, (headers, body) in FORMS.items():
        for method, path in METRICS:
            if method != "GET" and "/api/" in path:
                got = send_request(server.port, method, PREFIX + path, headers, body)
                assert got[0] < 300, (method, path, name, got)


def test_loopback_port_is_private_by_default():
    flags = ["--storage.tsdb.path=" + scratch(), "--web.external-url=http://alerts.test"]
    server = Server("global: {}\nroute: {receiver: r}\nreceivers: [{name: r}]\n", extra=flags)

    def from_browser(method, path, host, body=None):
        headers = {"Host": host, "User-Agent": "Mozilla/5.0", "Content-Type": "application/json"}
        return call(server.port, method, path, body, headers=headers).status

    for path in ("/api/v1/labels", "/api/v2/alerts", "/metrics", "/"):
        got = call(server.port, "GET", path, headers={"Origin": "http://other.test"})
        assert "access-control-allow-origin" not in got.headers, path
        assert from_browser("GET", path, "other.test") == 403, path
        assert from_browser("GET", path, "alerts.test") == 200, path
    assert from_browser("POST", "/api/v2/silences", "other.test", "{}") == 403
    assert from_browser("POST", "/api/v2/alerts", "other.test", "[]") == 200
    assert from_browser("GET", "/-/ready", "other.test") == 200


def test_prometheus_cors_matches_upstream_once_origins_are_allowed():
    server = Server(
        "global: {}\n", extra=["--storage.tsdb.path=" + scratch(), "--web.cors.origin=.*"]
    )
    for method, path, allowed in (
        ("GET", "labels", True),
        ("OPTIONS", "read", True),
        ("GET", "notifications", True),
        ("POST", "read", False),
        ("POST", "write", False),
        ("PUT", "labels", False),
        ("GET", "nothing", False),
    ):
        got = call(
            server.port, method, "/api/v1/" + path, headers={"Origin": "http://other.example"}
        ).headers
        assert ("access-control-allow-origin" in got) == allowed, (method, path, got)


@pytest.fixture(scope="module")
def bare():
    """A server for the tests that store nothing."""
    return Server("route: {receiver: r}\nreceivers: [{name: r}]\n").share()


def test_unusual_request_headers_are_parsed_as_in_go(bare):
    for target, more, status, location in (
        ("http:/-/healthy", "", 200, None),
        ("http://h:x/-/healthy", "", 400, None),
        ("//%zz", "", 400, None),
        ("/-/healthy%00", "", 404, None),
        ("//\\other.example/%41", "", 307, "/%5Cother.example/%41"),
        ("/api/v2/status", "Accept: text/html\r\nAccept: */*\r\n", 200, None),
    ):
        with socket.create_connection(("127.0.0.1", bare.port), timeout=20) as connection:
            connection.sendall(f"GET {target} HTTP/1.1\r\nHost: h\r\n{more}\r\n".encode())
            got = http.client.HTTPResponse(connection)
            got.begin()
            assert (got.status, got.headers["Location"]) == (status, location), (
                target,
                got.status,
                got.headers["Location"],
            )


def test_redirect_that_is_too_long_gets_a_response(bare):
    """The double slash causes a redirect. In its Location, each quote takes three bytes."""
    assert send_request(bare.port, "GET", "/a//" + "a" * 50_000, {})[0] == 307
    for path in ("a" * 120_000, '"' * 60_000):
        assert send_request(bare.port, "GET", "/a//" + path, {})[0] == 414


def test_long_http_headers_get_a_response_on_a_reused_connection(bare):
    """Each long request follows a POST on the same connection, and is repeated on a new one."""
    bystanders = [http.client.HTTPConnection("127.0.0.1", bare.port, timeout=20) for _ in range(4)]
    for target, headers in (
        ("?" + "q" * 50_000, {}),
        ("", {"X-Long": "h" * 50_000}),
        ("", {"Cookie": "c=" + "c" * 20_000}),
        ("", {"Cookie": "; ".join(["c=" + "c" * 30] * 400)}),
    ):
        kept = http.client.HTTPConnection("127.0.0.1", bare.port, timeout=20)
        for connection in bystanders + [kept]:
            connection.request(
                "POST",
                "/api/v2/alerts",
                "[" + " " * 20_000 + "]",
                {"Content-Type": "application/json"},
            )
            assert connection.getresponse().read() == b""
        kept.request("GET", "/-/healthy" + target, headers=headers)
        assert kept.getresponse().status == 200
        assert send_request(bare.port, "GET", "/-/healthy" + target, headers)[0] == 200
