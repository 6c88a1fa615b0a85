"""Tests the access that each port allows, as the security documentation describes it. This file
has the tests that need real processes.
"""

import base64
import json
import os
import re
import resource
import select
import socket
import time
import urllib.parse

import pytest

from harness.cluster_lib import certificates
from harness.base import (
    ROOT,
    TOCSIN,
    TOCSINCTL,
    Process,
    Server,
    Sink,
    alert,
    call,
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
from harness.http_lib import HttpHandler, HttpServer
from harness.local_servers import Authority, text_of, write
from harness.protobuf_lib import field, varint
from harness.security_lib import (
    ADMIN,
    QUIET,
    SECRET,
    Member,
    key_file,
    msgpack_map,
    packet_payload,
    with_password,
)
from harness.tsdb_lib import write_request

pytestmark = [pytest.mark.release, pytest.mark.slow]

OTHER = "$2b$04$Lno8oHMj.1TE1OvO1SbNp.RfZqZmnLQgRVKvXlIwUfPTHhIa3oAdS"  # another password

# One of these fits the limit on the regular expressions of a request, but four do not.
LARGE_REGEX = "".join(letter + "{0,1000}" for letter in "abcdefgh")


def post_to_both(a, b):
    """Posts an alert and a silence to each node, and waits until both have both silences."""
    wait_for("both are members", lambda: a.members() == b.members() == 2)
    a.post_alert_and_silence("FromA")
    b.post_alert_and_silence("FromB")
    for member in (a, b):
        wait_for(
            "the silences to replicate",
            lambda member=member: {"FromA", "FromB"} <= member.silence_comments(),
        )


def test_web_password_disables_alert_gossip_without_key():
    a = Member(web=with_password())
    b = Member(a)
    assert "The cluster has no secret" in a.output()
    assert "level=WARN" in a.output()
    assert "alerts are not shared" in a.output()
    post_to_both(a, b)
    time.sleep(0.5)  # An alert travels as fast as the silence, which has arrived.
    assert a.alert_names() == {"FromA"} and b.alert_names() == {"FromB"}


def test_alert_gossip_can_be_disabled_without_a_password():
    a = Member(extra=["--cluster.require-secret"])
    post_to_both(a, b := Member(a))
    time.sleep(0.5)  # No alert may cross in this time.
    assert a.alert_names() == {"FromA"} and b.alert_names() == {"FromB"}


def test_peers_with_shared_key_gossip_alerts_despite_passwords():
    web = with_password()
    key = "--cluster.secret-key-file=" + key_file()
    a = Member(web=web, extra=[key])
    b = Member(a, web=web, extra=[key])
    post_to_both(a, b)
    for member in (a, b):
        wait_for(
            "the alerts to replicate",
            lambda member=member: member.alert_names() == {"FromA", "FromB"},
        )
    assert "no secret" not in a.output()


def test_peer_without_key_cannot_join():
    a = Member(extra=["--cluster.secret-key-file=" + key_file()])
    b = Member(a, extra=["--cluster.secret-key-file=" + key_file()])
    a.post_alert_and_silence("FromA")
    time.sleep(2)  # The peer must not join in this time.
    assert a.members() == b.members() == 1 and not b.silence_comments()


def test_connection_flood_does_not_block_notifications():
    """Opens 900 idle connections, twice, to a server with 1,024 file descriptors. Health checks
    must succeed during and after each flood, and a new alert must be notified during it."""
    sink = Sink()
    config = (
        "route: {receiver: r, group_by: [alertname], group_wait: 0s}\n"
        f"receivers: [{{name: r, webhook_configs: [{{url: '{sink.url}'}}]}}]\n"
    )
    server = Server(
        config, preexec=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
    )
    for flood in (1, 2):
        held = []
        for _ in range(900):
            connection = socket.socket()
            connection.setblocking(False)
            connection.connect_ex(("127.0.0.1", server.port))
            held.append(connection)
        wait_for(
            "a health check during the flood",
            lambda: call(server.port, "GET", "/-/healthy", timeout=3).status == 200,
            deadline=5,
        )
        page = [alert(f"Flood{flood}")]
        wait_for(
            "the post", lambda: call(server.port, "POST", "/api/v2/alerts", page).status == 200
        )
        wait_for("the notification", lambda: len(sink.calls) == flood)

        for connection in held:
            connection.close()
        wait_for(
            "a health check after the flood",
            lambda: call(server.port, "GET", "/-/healthy", timeout=3).status == 200,
            deadline=5,
        )
    wait_for(
        "the evictions to be counted",
        lambda: (
            b"\ntocsin_http_server_connections_evicted_total "
            in call(server.port, "GET", "/metrics").body
        ),
        deadline=5,
    )
    assert server.stop() == 0


def test_changed_password_applies_regardless_of_mtime():
    web = with_password(OTHER)
    server = Server(QUIET, extra=[f"--web.config.file={web}"], wait=False)
    wait_for(
        "the password to be rejected",
        lambda: call(server.port, "GET", "/-/healthy", headers=ADMIN).status == 401,
    )

    before = os.stat(web)
    with open(web, encoding="utf-8") as f:
        text = f.read()
    with open(web, "w", encoding="utf-8") as f:
        f.write(text.replace(OTHER, SECRET))
    os.utime(web, ns=(before.st_atime_ns, before.st_mtime_ns))
    wait_for(
        "the new password to be accepted",
        lambda: call(server.port, "GET", "/-/healthy", headers=ADMIN).status == 200,
        deadline=5,
    )


def test_group_with_huge_label_notifies_once_and_restarts():
    sink = Sink()
    config = (
        "route: {receiver: r, group_by: [alertname], group_wait: 0s, group_interval: 100ms}\n"
        f"receivers: [{{name: r, webhook_configs: [{{url: '{sink.url}'}}]}}]\n"
    )
    server = Server(config)
    post_alerts(server.port, alert("\x7f" * 1100000))  # Each takes four bytes in the group key.
    wait_for("the notification", sink.bodies, deadline=60)

    post_alerts(server.port, alert("Small"))
    wait_for("the next notification", lambda: len(sink.bodies()) == 2, deadline=60)
    assert server.stop() == 0 and len(sink.bodies()) == 2
    Server(config, storage=server.directory)


def test_regexes_of_a_request_share_one_limit():
    """On each endpoint, one LARGE_REGEX fits the size limit of a request, but four do not."""
    server = Server(QUIET, extra=["--storage.tsdb.path=" + scratch()])
    one = 'a=~"' + LARGE_REGEX + '"'
    for path, name, values in [
        ("/api/v2/alerts", "filter", lambda n: [one] * n),
        ("/api/v1/query", "query", lambda n: [" + ".join([f"m{{{one}}}"] * n)]),
        ("/api/v1/series", "match[]", lambda n: [f"m{{{one}}}"] * n),
        ("/federate", "match[]", lambda n: [f"m{{{one}}}"] * n),
    ]:
        for n, status in (1, 200), (4, 400):
            assert (
                call(
                    server.port,
                    "GET",
                    path + "?" + urllib.parse.urlencode({name: values(n)}, doseq=True),
                ).status
                == status
            ), (path, n)


def test_remote_password_is_not_in_warnings():
    sink = Sink(respond=lambda *_: 400)
    server = Server(
        QUIET
        + f"remote_read: [{{url: '{sink.url.replace('//', '//u:hidden@')}', read_recent: true}}]\n",
        extra=["--storage.tsdb.path=" + scratch()],
    )
    warnings = get_json(server.port, "/api/v1/query?query=up")["warnings"]
    assert "u:xxxxx@" in warnings[0] and "hidden" not in warnings[0], warnings


def test_passwords_in_urls_are_not_shown():
    sink = Sink(respond=lambda *_: 200)
    url = sink.url.replace("//", "//u:hidden@")
    server = Server(
        QUIET
        + f"global: {{pagerduty_url: '{url}'}}\nscrape_configs: [{{job_name: j, http_sd_configs: [{{url: '{url}'}}], "
        f"kuma_sd_configs: [{{server: '{url}'}}]}}]\n",
        extra=["--storage.tsdb.path=" + scratch()],
    )
    for path in "/api/v2/status", "/api/v1/status/config":
        shown = call(server.port, "GET", path).body
        assert b"//u:xxxxx@127.0.0.1:" in shown and b"hidden" not in shown, shown
    wait_for("the discovery error", lambda: "discovery=kuma" in server.output())
    assert "hidden" not in server.output()


def test_errors_show_the_host_but_no_password_or_secret_path():
    class Quoting(HttpHandler):
        def do_POST(self):
            self.read_body()
            self.respond(400, f"u:pass is no password of {self.headers['Host']}".encode())

    auth = {"username": "u", "password": "pass"}
    client = {"proxy_url": HttpServer(Quoting).url, "basic_auth": auth}
    webhooks = [
        {"url": "http://bridge.pager.example/hidden", "http_config": client},
        {"url": "http://bridge.pager.invalid/hidden"},
    ]
    receivers = [{"name": name, "webhook_configs": [hook]} for name, hook in zip("ab", webhooks)]
    routes = [{"receiver": name, "continue": True} for name in "ab"]
    route = {"receiver": "a", "group_wait": "0s", "routes": routes}
    server = Server(json.dumps({"route": route, "receivers": receivers}))
    post_alerts(server.port, alert("A"))

    def history():
        return json.dumps(get_json(server.port, "/api/v2/tocsin/events"))

    wait_for("the body", lambda: "u:xxxx is no password of bridge.pager.example" in server.output())
    wait_for("the host", lambda: "lookup bridge.pager.invalid" in history(), deadline=60, every=0.2)
    assert "hidden" not in history() + server.output()


def test_error_response_quoting_secret_url_is_redacted():
    class Quoting(HttpHandler):
        def do_POST(self):
            self.read_body()
            self.wfile.write(
                f"HTTP/1.0 {'404 Not Found' if '?' in self.path else '200 OK'}\r\n\r\nCannot POST {self.path}.".encode()
            )

    endpoint = HttpServer(Quoting)
    server = Server(
        "route: {receiver: r, group_wait: 0s}\n"
        f"receivers: [{{name: r, webhook_configs: [{{url: '{endpoint.url}/hidden?key=hidden'}}],\n"
        f"  slack_configs: [{{api_url: '{endpoint.url}/hidden%20too'}}]}}]"
    )
    post_alerts(server.port, alert("A"))
    wait_for(
        "the refusal",
        lambda: all(
            f"Cannot POST {x}." in server.output() for x in ("xxxxxxx?xxxxxxxxxx", "x" * 13)
        ),
    )
    assert "hidden" not in server.output()
    assert b"hidden" not in call(server.port, "GET", "/api/v2/tocsin/events").body


def test_error_response_quoting_credentials_is_redacted():
    """The receiver echoes credentials in its error response. Each case is (integration, settings,
    http_config) with a secret that contains "hidden". Neither the log nor the API may show it. The
    OAuth case is named "None" because its token request has no X-Case header to echo."""
    sent = []

    class Quoting(HttpHandler):
        def do_POST(self):
            body = self.read_body().decode()
            auth = self.headers.get("Authorization", "")
            sent.extend(auth.split()[1:])
            plain = base64.b64decode(auth[6:]).decode() if auth.startswith("Basic ") else ""
            text = f"{self.headers['X-Case']} refused: {auth} {plain} {self.headers['X-Key']} {self.headers['X-Auth-Token']} {self.headers['X-User-Id']} {body[:80]}"
            self.wfile.write(
                f"HTTP/1.0 400 Bad Request\r\n\r\n{json.dumps({'message': text, 'status': 'no', 'errors': []})}".encode()
            )

    endpoint = HttpServer(Quoting)
    url = f"{endpoint.url}/"
    file = os.path.join(scratch(), "key")
    with open(file, "w") as f:
        f.write("hidden-in-a-file\n")
    cases = {
        "in_url": ("webhook", {"url": url.replace("//", "//u:hidden-1@")}, {}),
        "basic": (
            "webhook",
            {"url": url},
            {"basic_auth": {"username": "u", "password": "hidden-2"}},
        ),
        "bearer": (
            "webhook",
            {"url": url},
            {"authorization": {"credentials": "hidden 3 and more"}},
        ),
        "header": ("webhook", {"url": url}, {"http_headers": {"X-Key": {"secrets": ["hidden-4"]}}}),
        "file": ("webhook", {"url": url}, {"http_headers": {"X-Key": {"files": [file]}}}),
        "genie": ("opsgenie", {"api_url": url, "api_key": "hidden-5"}, {}),
        "duty": ("pagerduty", {"url": url, "routing_key": "hidden-6"}, {}),
        "rocket": ("rocketchat", {"api_url": url, "token": "hidden-7", "token_id": "hidden-9"}, {}),
        "None": (
            "webhook",
            {"url": url},
            {"oauth2": {"client_id": "u", "client_secret": "hidden/8", "token_url": url}},
        ),
    }
    receivers = []
    for name, (kind, config, how) in cases.items():
        # These are not in the token request.
        how.setdefault("http_headers", {})["X-Case"] = {"values": [name]}
        receivers.append({"name": name, kind + "_configs": [{**config, "http_config": how}]})
    routes = [{"receiver": name, "continue": True} for name in cases]
    server = Server(
        json.dumps(
            {
                "route": {"receiver": "basic", "group_wait": "0s", "routes": routes},
                "receivers": receivers,
            }
        )
    )
    post_alerts(server.port, alert("A"))
    wait_for("the refusals", lambda: all(f"{name} refused" in server.output() for name in cases))

    shown = server.output() + "".join(
        call(server.port, "GET", "/api/v2/tocsin/" + p).body.decode()
        for p in ("events", "history", "why?filter=alertname=A")
    )
    assert not [
        secret for secret in ["hidden"] + [s for s in sent if len(s) > 6] if secret in shown
    ], shown
    assert "GenieKey xxxxxxxx " in shown


def test_error_response_quoting_escaped_secrets_is_redacted():
    class Quoting(HttpHandler):
        def do_POST(self):
            self.read_body()
            token = self.headers.get("Authorization", "")
            text = f"refused {self.path} {token}".replace("/", "\\/")
            self.wfile.write(f"HTTP/1.0 {400 if token else 200} X\r\n\r\n{text}".encode())

    endpoint = HttpServer(Quoting)
    url = f"{endpoint.url}/hooks/hidden1234"
    webhook = {"url": url, "http_config": {"authorization": {"credentials": "ab/hidden5678"}}}
    receiver = {"name": "r", "webhook_configs": [webhook], "slack_configs": [{"api_url": url}]}
    server = Server(
        json.dumps({"route": {"receiver": "r", "group_wait": "0s"}, "receivers": [receiver]})
    )
    post_alerts(server.port, alert("A"))
    wait_for("both errors", lambda: server.output().count("refused") >= 2)
    assert "hidden" not in server.output()
    assert b"hidden" not in call(server.port, "GET", "/api/v2/tocsin/events").body


def test_user_name_may_contain_any_bytes():
    server = Server(QUIET, extra=["--web.user-header=X-User", "--web.trusted-proxies=127.0.0.1"])
    assert (
        call(
            server.port, "POST", "/api/v2/silences", silence({"a": "b"}), {"X-User": b"Ren\xe9"}
        ).status
        == 200
    )
    assert get_json(server.port, "/api/v2/silences")[0]["createdBy"] == "Ren\ufffd"


def test_rules_are_not_gossiped_without_a_secret():
    """A UDP socket joins the cluster of a password-protected node with a forged alive message. It
    receives the silence "Later", but must not receive the rule group that was stored before."""
    a = Member(
        web=with_password(),
        extra=["--storage.tsdb.path=" + scratch(), "--ruler.path=" + scratch()],
        config=QUIET + "scrape_configs: []\n",
    )
    with socket.socket(type=socket.SOCK_DGRAM) as untrusted:
        untrusted.bind(("127.0.0.1", 0))
        untrusted.settimeout(15)
        alive = msgpack_map(
            Incarnation=1,
            Node=b"s",
            Addr=b"\x7f\0\0\1",
            Port=untrusted.getsockname()[1],
            Meta=b"tc\1",
            Vsn=bytes([1, 5, 2, 0, 0, 0]),
        )
        untrusted.sendto(b"\4" + alive, ("127.0.0.1", a.gossip))
        wait_for("the untrusted node to join", lambda: a.members() == 2)
        assert (
            a.send_request(
                "POST", "/config/v1/rules/n", "{name: Hidden, rules: [{record: r, expr: up}]}"
            ).status
            == 202
        )
        a.post_alert_and_silence("Later")
        received = b""
        while received.count(b"Later") < 2:
            received += packet_payload(untrusted.recv(65536))
    assert b"Hidden" not in received


def gossip_silences(to, values, is_regex=False):
    """Sends one packet of silences. `values` maps each ID to the value that label "a" must match.
    The field numbers are those of Alertmanager's MeshSilence message.
    """
    now = int(time.time())
    starts_at = field(3, field(1, now - 5))
    ends_at = field(4, field(1, now + 600))
    updated_at = field(5, field(1, now - 5))
    expires_at = field(2, field(1, now + 900))

    records = b""
    for silence_id, value in values.items():
        matcher = field(2, field(1, int(is_regex)) + field(2, "a") + field(3, value))
        comment = field(9, silence_id)
        content = field(1, silence_id) + matcher + starts_at + ends_at + updated_at + comment
        record = field(1, content) + expires_at
        records += varint(len(record)) + record

    user_message = b"\x08" + field(1, "sil") + field(2, records)
    with socket.socket(type=socket.SOCK_DGRAM) as peer:
        peer.sendto(user_message, ("127.0.0.1", to.gossip))


def test_costly_gossiped_silences_do_not_block_other_work():
    """One packet carries 200 silences with expensive regexes. The API must respond while only some
    of them have been merged."""
    a = Member()
    gossip_silences(
        a,
        {str(i): f"{i}a{{0,1000}}b{{0,1000}}c{{0,1000}}d{{0,1000}}" for i in range(200)},
        is_regex=True,
    )
    assert len(wait_for("the first silences", lambda: a.silence_comments())) < 200
    a.kill()


def test_too_costly_peer_silence_is_reported_and_mutes_nothing():
    """The API rejects this regex, but a peer's silence with it is stored. After a restart, it still
    shows its error, does not mute the matching alert, and can be expired."""
    a = Member()
    pattern = "([ -z]*){1000}" * 60 + "!"
    post_alerts(a.port, alert("A", {"a": "matching!"}))
    matchers = [{"name": "a", "value": pattern, "isRegex": True}]
    status, _, text = a.send_request(
        "POST", "/api/v2/silences", {**silence({}), "matchers": matchers}
    )
    assert status == 400 and b"too costly" in text

    gossip_silences(a, {"costly": pattern}, is_regex=True)
    wait_for("the silence", lambda: a.silence_comments())
    assert a.stop() == 0 and "Silence is too costly" in a.output()

    b = Server(QUIET, storage=a.directory)
    assert "too costly" in get_json(b.port, "/api/v2/silence/costly")["status"]["error"]
    assert get_json(b.port, "/api/v2/alerts")[0]["status"]["silencedBy"] == []
    assert samples(b.port)["tocsin_silences_too_costly"] == 1
    url = f"--alertmanager.url=http://127.0.0.1:{b.port}"
    assert "too costly" in run([TOCSINCTL, "silence", "query", url]).stderr
    assert call(b.port, "DELETE", "/api/v2/silence/costly").status == 200
    assert samples(b.port)["tocsin_silences_too_costly"] == 0


def test_peer_silence_with_any_id_can_be_expired():
    gossip_silences(a := Member(), {"no/uuid": "b"})
    wait_for("the silence", lambda: a.silence_comments())
    assert a.send_request("DELETE", "/api/v2/silence/no%2Fuuid").status == 200
    assert (
        json.loads(a.send_request("GET", "/api/v2/silence/no%2Fuuid").body)["status"]["state"]
        == "expired"
    )
    assert (
        a.send_request("DELETE", "/api/v2/silence/other").status
        == a.send_request("GET", "/api/v2/silence/other").status
        == 422
    )


def test_unusual_rule_alerts_do_not_block_gossip_of_others():
    """Relabeling removes the only label of the alert Bare, and the annotation of Cut ends within a
    UTF-8 character. Bare is dropped, and Cut and Whole must reach the peer."""
    b = Member()
    a = Member(
        b,
        extra=["--storage.tsdb.path=" + scratch(), "--ruler.path=" + scratch()],
        config=QUIET
        + "alerting: {alert_relabel_configs: [{source_labels: [alertname], regex: Bare, target_label: alertname, replacement: ''}]}\n",
    )
    wait_for("both are members", lambda: a.members() == b.members() == 2)

    rules = [
        {"alert": name, "expr": "vector(1)", "annotations": {"a": text}}
        for name, text in (("Bare", ""), ("Cut", '{{ slice "n\u00e9" 0 2 }}'), ("Whole", ""))
    ]
    assert (
        a.send_request(
            "POST", "/config/v1/rules/n", {"name": "g", "interval": "1s", "rules": rules}
        ).status
        == 202
    )
    wait_for("the peer to have the alerts", lambda: b.alert_names() == {"Cut", "Whole"})
    assert a.alert_names() == {"Cut", "Whole"}


def test_cross_site_request_cannot_set_rules():
    server = Server(QUIET, extra=["--storage.tsdb.path=" + scratch(), "--ruler.path=" + scratch()])
    for path, headers, status in [
        ("/config/v1/rules/n", {"Sec-Fetch-Site": "cross-site"}, 403),
        ("/api/v1/rules/n", {"Origin": "http://other"}, 403),
        ("/config/v1/rules/n", {"Origin": "null"}, 403),
        ("/config/v1/rules/%ff", {}, 400),
        ("/config/v1/rules/n", {"Origin": f"http://127.0.0.1:{server.port}"}, 202),
        ("/config/v1/rules/n", {"Origin": "https://proxy", "Sec-Fetch-Site": "same-origin"}, 202),
    ]:
        got = call(
            server.port,
            "POST",
            path,
            "{name: g, rules: [{record: r, expr: up}]}",
            {"Content-Type": "text/plain", **headers},
        ).status
        assert got == status, (path, headers, got)


def test_selectors_of_a_querier_request_share_one_limit():
    """One LARGE_REGEX fits the size limit of a request, but four do not."""
    port = free_port()
    querier = Process(
        [
            TOCSIN,
            "query",
            f"--http-address=127.0.0.1:{port}",
            f"--grpc-address=127.0.0.1:{free_port()}",
        ]
    )
    wait_for("ready", lambda: call(port, "GET", "/-/ready").status == 200)

    one = '{a=~"' + LARGE_REGEX + '"}'
    for path, name in ("/api/v1/labels", "storeMatch[]"), ("/api/v1/rules", "match[]"):
        for n in 1, 4:
            response = call(
                port, "GET", path + "?" + urllib.parse.urlencode({name: [one] * n}, doseq=True)
            ).body
            assert (b"too large in total" in response) == (n == 4), (path, n, response)
    querier.stop()


def test_client_cert_config_on_plain_port_denies_access():
    """The web configuration of a running plain HTTP server changes from a password to client
    certificates. The port cannot check those, so it must fail requests instead of serving all."""
    web, ca = with_password(), Authority("one")
    a, (crt, key) = Member(web=web), ca.issue("server")
    with open(web + ".new", "w", encoding="utf-8") as f:
        f.write(
            f"tls_server_config: {{cert_file: {crt}, key_file: {key}, client_ca_file: {ca.crt}, client_auth_type: RequireAndVerifyClientCert}}"
        )
    os.rename(web + ".new", web)
    assert call(a.port, "GET", "/api/v2/alerts").status == 500


def test_password_cache_reveals_nothing_to_guessing_client():
    """The admin's password is cached, and 127.0.0.2 floods the server with guesses. A correct guess
    from there must be refused or wait like the wrong ones, because a fast response would reveal it.
    Other addresses are still served."""
    server = Member(web=with_password())

    def send(credentials, source):
        connection = socket.create_connection(("127.0.0.1", server.port), 30, (source, 0))
        connection.sendall(
            b"GET /-/ready HTTP/1.0\r\nAuthorization: Basic "
            + base64.b64encode(credentials)
            + b"\r\n\r\n"
        )
        return connection

    guesses = [send(b"unknown:%d" % i, "127.0.0.2") for i in range(60)]
    # This address has used all its password check slots.
    assert b" 503 " in select.select(guesses[-20:], [], [], 30)[0][0].recv(100)
    assert b" 200 " in send(b"admin:secret", "127.0.0.1").recv(100)
    response = send(b"admin:secret", "127.0.0.2").recv(100)
    assert b" 503 " in response or len(select.select(guesses, [], [], 0)[0]) == len(guesses), (
        "the correct guess was answered before the earlier wrong ones"
    )
    server.kill()


def test_grpc_port_leaves_descriptors_for_other_listeners():
    """With 512 file descriptors and 600 connections to the gRPC port, the newest connection gets a
    reply to its HTTP/2 preface, and the web port still responds."""
    port = free_port()
    server = Server(
        QUIET + "global: {external_labels: {a: b}}\n",
        extra=["--storage.tsdb.path=" + scratch(), f"--grpc-address=127.0.0.1:{port}"],
        preexec=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (512, 512)),
    )
    held = [socket.create_connection(("127.0.0.1", port), 15) for _ in range(600)]
    held[-1].sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
    assert held[-1].recv(1)
    assert call(server.port, "GET", "/-/healthy").status == 200


# Expensive work that an HTTP client can request

COSTLY = "[ab]*a" + "[ab]{999}" * 10


def test_costly_regex_is_not_run_on_a_huge_label():
    """Running COSTLY on a 1 MB value would take minutes. It is skipped, so neither =~ nor !~
    matches that value, in silences and in filters. A simple regex still runs on the huge value, and
    a large regex on short values."""
    server = Server(QUIET)
    huge = os.urandom(1000000).translate(b"ab" * 128).decode()
    post_alerts(server.port, alert("Huge", {"x": huge}), alert("Small", {"x": "ab"}))

    def mute(pattern, equal):
        return post_silence(
            server.port,
            {
                **silence({}),
                "matchers": [
                    {"name": "alertname", "value": ".+", "isRegex": True},
                    {"name": "x", "value": pattern, "isRegex": True, "isEqual": equal},
                ],
            },
        )

    def listed(**filters):
        found = get_json(server.port, "/api/v2/alerts?" + urllib.parse.urlencode(filters))
        return {a["labels"]["alertname"]: set(a["status"]["silencedBy"]) for a in found}

    hosts = "|".join(f"host-{i}.example.org" for i in range(2800))
    mute(COSTLY, equal=True)
    others = mute(COSTLY, equal=False)
    everyday = mute(".*a.*b.*", equal=True)
    long_list = mute(hosts, equal=True)
    post_alerts(
        server.port, alert("Later", {"x": huge}), alert("Host", {"x": "host-2799.example.org"})
    )
    assert listed() == {
        "Huge": {everyday},
        "Later": {everyday},
        "Small": {others, everyday},
        "Host": {others, long_list},
    }
    for matcher, names in (
        (f'x=~"{COSTLY}"', set()),
        (f'x!~"{COSTLY}"', {"Small", "Host"}),
        ('x=~".*a.*b.*"', {"Huge", "Later", "Small"}),
    ):
        assert set(listed(filter=matcher)) == names, matcher[:20]


def test_costly_filter_yields_to_other_requests():
    """A filter that would need minutes for 2,000 alerts must not block a status request, and must
    be canceled with 503 when its client closes the connection."""
    server = Server(QUIET)
    post_alerts(
        server.port,
        *[
            alert(str(i), {"x": os.urandom(4000).translate(b"ab" * 128).decode()})
            for i in range(2000)
        ],
    )
    path = "/api/v2/alerts?" + urllib.parse.urlencode({"filter": f'x=~"{COSTLY}"'})
    for packing in "identity", "gzip":
        with socket.create_connection(("127.0.0.1", server.port), 30) as connection:
            connection.sendall(
                f"GET {path} HTTP/1.1\r\nHost: h\r\nAccept-Encoding: {packing}\r\n\r\n".encode()
            )
            assert call(server.port, "GET", "/api/v2/status", timeout=30).status == 200
            connection.shutdown(socket.SHUT_WR)
            assert b" 503 " in connection.recv(100), "the abandoned request was not canceled"
    cheap = "c" + COSTLY  # This is equally large, but finishes immediately.
    post_alerts(server.port, alert("One"))
    found = get_json(
        server.port, "/api/v2/alerts/groups?" + urllib.parse.urlencode({"filter": f'x=~"{cheap}|"'})
    )
    assert [a["labels"]["alertname"] for group in found for a in group["alerts"]] == ["One"]
    assert server.stop() == 0


def start_with_tsdb(*extra, config=QUIET):
    return Server(
        config, extra=["--storage.tsdb.path=" + scratch(), "--ruler.path=" + scratch(), *extra]
    )


def push(server, labels, headers=None):
    body = write_request([({"__name__": "m", **labels}, [(int(time.time() * 1000), 1.0)])])
    return call(
        server.port,
        "POST",
        "/api/v1/write",
        body,
        {"Content-Encoding": "snappy", **(headers or {})},
    ).status


def query(server, text):
    status, _, body = call(
        server.port,
        "POST",
        "/api/v1/query",
        urllib.parse.urlencode({"query": text}),
        {"Content-Type": "application/x-www-form-urlencoded"},
    )
    return status, body.decode()


def test_selector_matchers_are_limited():
    server = start_with_tsdb("--web.enable-remote-write-receiver")
    assert push(server, {"a": "b"}) == 204

    for pattern in 'a!="%d"', 'a!~"%d.*"':
        matchers = [pattern % i for i in range(4096)]  # The metric name is one more matcher.

        status, body = query(server, "m{" + ",".join(matchers[:-1]) + "}")
        assert status == 200 and '"a":"b"' in body, (pattern, body)

        status, body = query(server, "m{" + ",".join(matchers) + "}")
        assert status == 400 and "more than 4096 matchers" in body, (pattern, body)


def test_hundreds_of_costly_requests_leave_the_workers_free():
    server = Server(QUIET)
    path = "/api/v2/alerts?" + urllib.parse.urlencode(
        {"filter": ['a=~"(?i)[\u0100-\U00010fff]\\\\pL{20}%d"' % i for i in range(200)]}, doseq=True
    )
    assert call(server.port, "GET", path, timeout=60).status == 400

    held = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(300)]
    for connection in held:
        connection.sendall(f"GET {path} HTTP/1.1\r\nHost: h\r\n\r\n".encode())
    assert call(server.port, "GET", "/-/healthy", timeout=10).status == 200

    # A client at another address does not wait behind those requests.
    with socket.create_connection(
        ("127.0.0.1", server.port), timeout=30, source_address=("127.0.0.2", 0)
    ) as other:
        other.sendall(b"GET /api/v2/status HTTP/1.1\r\nHost: h\r\n\r\n")
        assert other.recv(12) == b"HTTP/1.1 200"
    server.kill()


def test_a_deep_query_is_formatted_in_one_pass():
    """The first two queries nest a 300 kB selector 990 levels deep, and must be formatted within
    the timeout. The indentation of the third makes its output exceed the size limit."""
    server = start_with_tsdb()
    wide = "label_join(m" + ',"a"' * 1000 + ")"
    for text, status in (
        ("abs(" * 990 + 'm{a="' + "\x01" * 300000 + '"}' + ")" * 990, 200),
        ('m{a="' + "\x01" * 300000 + '"}' + "+1" * 990, 200),
        ("abs(" * 900 + "+".join([wide] * 10) + ")" * 900, 400),
    ):
        got = call(
            server.port,
            "POST",
            "/api/v1/format_query",
            urllib.parse.urlencode({"query": text}).encode(),
            {"Content-Type": "application/x-www-form-urlencoded"},
            timeout=10,
        )
        assert got.status == status and (
            status == 200 or b"the formatted query exceeds" in got.body
        ), (
            got.status,
            got.body[:200],
        )


def test_label_replace_is_bounded_like_a_selector():
    """The regexes of all label_replace calls share one size limit: one LARGE_REGEX or 500 small
    ones fit, but four large ones do not."""
    server = start_with_tsdb()
    for n, status in (1, 200), (4, 400):
        assert (
            query(
                server,
                "label_replace(" * n + "vector(1)" + f', "a", "b", "c", "{LARGE_REGEX}")' * n,
            )[0]
            == status
        ), n
    assert (
        query(
            server,
            "label_replace(" * 500 + "vector(1)" + ', "a", "$2", "c", "(.*):([0-9]+)")' * 500,
        )[0]
        == 200
    )

    # A 100 kB value is accepted for a simple regex, but not for a costly one.
    long = 'label_replace(vector(1), "x", "' + "ab" * 50000 + '", "", "")'
    assert query(server, f'label_replace({long}, "x", "$1", "x", "(a.).*")')[0] == 200
    assert (
        "too long for the regular expression"
        in query(server, f'label_replace({long}, "y", "", "x", "{COSTLY}")')[1]
    )


def test_regexes_of_a_posted_rule_group_share_one_limit():
    """A rule file may have four large regexes, but a posted group has the limit of one request.
    Each case is (number of rules, expression, status). The regexes of expressions with a syntax
    error count too."""

    def group(n, expr):
        return {
            "name": "g",
            "interval": "1h",
            "rules": [{"record": f"r{i}", "expr": expr} for i in range(n)],
        }

    costly = 'm{a=~"' + LARGE_REGEX + '"}'
    server = start_with_tsdb(
        config=QUIET
        + f"rule_files: [{write(scratch() + '/rules.yml', json.dumps({'groups': [group(4, costly)]}))}]\n"
    )
    for n, expr, status in (
        (1000, costly, 400),
        (1000, costly + " +", 400),
        (1, costly, 202),
        (300, 'm{code=~"5..",a=~"[a-z]+-.*"}', 202),
    ):
        got, _, body = call(server.port, "POST", "/config/v1/rules/n", group(n, expr))
        assert got == status and (b"too large in total" in body) == (status == 400), (
            n,
            got,
            body[:300],
        )


def test_endless_templates_block_neither_changes_nor_shutdown():
    """A label template runs ten million queries; the query log shows when it has started. Replacing
    its group, reloading and stopping the server must not wait for it."""
    log = scratch() + "/queries"
    server = start_with_tsdb(
        "--web.enable-lifecycle", config=QUIET + f"global: {{query_log_file: {log}}}\n"
    )

    def post(name, text=""):
        rules = [{"alert": name, "expr": "vector(1)", "labels": {"a": text}}]
        assert (
            call(
                server.port,
                "POST",
                "/config/v1/rules/n",
                {"name": "g", "interval": "1s", "rules": rules},
            ).status
            == 202
        )

    def post_endless(mark):
        post(
            "Endless",
            '{{ range 10000000 }}{{ $_ := query "count_over_time(vector(%d)[7d:1s])" }}{{ end }}'
            % mark,
        )
        wait_for("the template to run", lambda: f"vector({mark})" in text_of(log))

    post_endless(7)
    post("Next")
    names = wait_for(
        "the alert of the changed group",
        lambda: [a["labels"]["alertname"] for a in get_json(server.port, "/api/v2/alerts")],
    )
    assert names == ["Next"]
    assert call(server.port, "POST", "/-/reload").status == 200

    post_endless(8)
    assert server.stop() == 0


# Statements in the documentation outside its attack tables


def test_open_port_serves_everything_not_gated_by_a_flag():
    server = Server(QUIET, extra=["--storage.tsdb.path=" + scratch()])
    post_alerts(server.port, alert("A"))
    post_silence(server.port, silence({"a": "b"}))
    assert get_json(server.port, "/api/v2/alerts")
    assert get_json(server.port, "/api/v2/silences")
    assert "receiver: none" in get_json(server.port, "/api/v2/status")["config"]["original"]
    assert query(server, "1")[0] == call(Server(QUIET).port, "POST", "/-/reload").status == 200
    for path, status in (
        ("/-/reload", 403),
        ("/-/quit", 403),
        ("/api/v1/admin/tsdb/clean_tombstones", 500),
        ("/api/v1/write", 404),
        ("/config/v1/rules/n", 404),
    ):
        assert call(server.port, "POST", path).status == status, path


def test_password_without_roles_grants_full_access_except_cross_site():
    server = Member(
        web=with_password(),
        extra=[
            "--storage.tsdb.path=" + scratch(),
            "--web.enable-lifecycle",
            "--web.enable-admin-api",
            "--web.enable-remote-write-receiver",
        ],
    )
    browser = {**ADMIN, "Sec-Fetch-Site": "cross-site", "Origin": "http://other"}
    assert [push(server, {}, h) for h in ({}, browser, ADMIN)] == [401, 403, 204]
    for path, status in (
        ("/-/reload", 200),
        ("/api/v1/admin/tsdb/clean_tombstones", 204),
        ("/-/quit", 200),
    ):
        assert [
            call(server.port, "POST", path, headers=h).status for h in ({}, browser, ADMIN)
        ] == [
            401,
            403,
            status,
        ], path


def test_role_port_is_secured_by_own_flag():
    port = free_port()
    Process(
        [
            TOCSIN,
            "query",
            f"--http-address=127.0.0.1:{port}",
            f"--grpc-address=127.0.0.1:{free_port()}",
            "--http.config=" + with_password(),
        ]
    )
    wait_for("ready", lambda: call(port, "GET", "/-/ready", headers=ADMIN).status == 200)
    assert call(port, "GET", "/api/v1/labels").status == 401


def test_grpc_port_requires_no_password():
    port, grpc = free_port(), free_port()
    server = Member(
        web=with_password(),
        config=QUIET + "global: {external_labels: {a: b}}\n",
        extra=[
            "--storage.tsdb.path=" + scratch(),
            f"--grpc-address=127.0.0.1:{grpc}",
            "--web.enable-remote-write-receiver",
        ],
    )
    assert push(server, {"shown": "all"}, ADMIN) == 204

    Process(
        [
            TOCSIN,
            "query",
            f"--http-address=127.0.0.1:{port}",
            f"--grpc-address=127.0.0.1:{free_port()}",
            f"--endpoint=127.0.0.1:{grpc}",
        ]
    )
    wait_for(
        "an unauthenticated querier to return the series",
        lambda: b'"shown":"all"' in call(port, "GET", "/api/v1/query?query=m").body,
    )


def test_gossip_is_secured_by_client_certs_not_by_tls_alone():
    """a and b use mutual TLS, so they share alerts despite their web passwords. The third node has
    no client certificate and requires none: it cannot join, and warns that it has no secret."""
    web, mutual = with_password(), certificates(scratch())
    a = Member(web=web, extra=["--cluster.tls-config=" + mutual])
    b = Member(a, web=web, extra=["--cluster.tls-config=" + mutual])
    server_side, _ = text_of(mutual).splitlines()
    bare = write(
        mutual + ".bare",
        server_side.replace("RequireAndVerifyClientCert", "VerifyClientCertIfGiven")
        + "\ntls_client_config: {ca_file: ca.crt}\n",
    )
    untrusted = Member(a, web=web, extra=["--cluster.tls-config=" + bare])
    wait_for("the join to fail", lambda: "failed to join" in untrusted.output().lower())

    gossip_silences(a, {"by a packet": "b"})  # No packet is accepted, so none can be replayed.
    post_to_both(a, b)
    wait_for(
        "the alerts to replicate", lambda: a.alert_names() == b.alert_names() == {"FromA", "FromB"}
    )
    assert a.silence_comments() == {"FromA", "FromB"}
    assert untrusted.members() == 1
    assert "no secret" not in a.output()
    assert "no secret" in untrusted.output()


def test_keys_are_rotated_by_reloads():
    old, new = text_of(key_file()), text_of(key_file())
    files = [write(scratch() + "/keys", old) for _ in range(2)]
    a = Member(extra=["--cluster.secret-key-file=" + files[0]])
    b = Member(a, extra=["--cluster.secret-key-file=" + files[1]])
    wait_for("both are members", lambda: a.members() == b.members() == 2)

    # Add the new key, move it to the front, and remove the old one. Gossip works at each step.
    for i, keys in enumerate((old + new, new + old, new)):
        for member, path in zip((a, b), files):
            write(path, keys)
            assert member.send_request("POST", "/-/reload").status == 200
            member.post_alert_and_silence(name := f"Round{i}At{member.port}")
            wait_for(name, lambda: name in a.alert_names() & b.alert_names())

    # An invalid key file leaves the current keys in use.
    write(files[0], "no key\n")
    assert a.send_request("POST", "/-/reload").status == 200
    assert "keeping the current keys" in a.output()

    Member(a, extra=["--cluster.secret-key-file=" + write(scratch() + "/keys", new)])
    wait_for("a node with only the new key to join", lambda: a.members() == 3)


def test_ha_elections_are_not_gossiped_without_a_secret():
    """In a cluster without a secret, a node with a web password or --cluster.require-secret neither
    accepts nor sends HA tracker elections. The two configurations cover the Alertmanager
    component's cluster and the HA tracker's own."""

    def node(config, *others, **how):
        data = scratch()
        member = Member(
            *others,
            config=config,
            web=how.get("web"),
            extra=[
                "--storage.tsdb.path=" + data,
                "--web.enable-remote-write-receiver",
                "--distributor.ha-tracker.enable",
                *how.get("extra", ()),
            ],
        )
        member.elections = lambda: open(data + "/ha_tracker", "rb").read()
        return member

    for config in QUIET, "scrape_configs: []\n":
        a = node(config)
        b = node(config, a)
        guarded = node(config, a, web=with_password())
        wary = node(config, a, extra=["--cluster.require-secret"])
        wait_for("all are members", lambda: samples(a.port)["alertmanager_cluster_members"] == 4)
        assert push(a, {"cluster": "Forged", "replica": "x"}) == 204
        wait_for("the unprotected node to have the election", lambda: b"Forged" in b.elections())
        for member in guarded, wary:
            assert push(member, {"cluster": "Own", "replica": "x"}, member.headers) == 204
            wait_for("its own election", lambda: b"Own" in member.elections())
            assert b"Forged" not in member.elections()
            assert "The cluster has no secret" in member.output()
        assert b"Own" not in wait_for("the saved elections", a.elections)


def test_web_config_change_applies_to_gossip_immediately():
    """Once a password is added to a node without a cluster secret, it stops accepting gossiped
    alerts. Silences still replicate."""
    web = write(scratch() + "/web.yml", "")
    a = Member(web=web)
    b = Member(a)
    post_to_both(a, b)
    wait_for("the alert to replicate", lambda: "FromB" in a.alert_names())
    assert call(a.port, "GET", "/api/v2/alerts").status == 200, (
        "an empty web configuration must allow every client"
    )

    os.rename(with_password(), web)
    wait_for(
        "the password to be required", lambda: call(a.port, "GET", "/api/v2/alerts").status == 401
    )

    b.post_alert_and_silence("Later")
    wait_for("the later silence to replicate", lambda: "Later" in a.silence_comments())
    assert "Later" not in a.alert_names()


def test_secrets_are_hidden_and_other_values_are_shown():
    """Secret fields contain "hidden", which must not appear in the API, the log or a configuration
    diff. The values "shown1" and so on are in fields that are not redacted, and must all appear."""
    sink = Sink(respond=lambda *_: 400)
    config = (
        QUIET.replace(
            "{name: none}",
            "{name: none, webhook_configs: [{url: 'http://h/hidden', http_config: {bearer_token: hidden}}]}",
        )
        + f"remote_write: [{{url: 'http://shown1@127.0.0.1:1/shown2?shown3', headers: {{X-A: shown4}}}}]\n"
        f"event_recorder: {{webhook_outputs: [{{url: '{sink.url}hidden'}}]}}\n"
        "scrape_configs: [{job_name: j, consul_sd_configs: [{server: 'u:shown6@127.0.0.1:1'}]}]\n"
    )
    server = start_with_tsdb(
        "--enable-feature=event-recorder",
        "--log.level=debug",
        "--web.external-url=http://u:shown7@h",
        "--web.enable-lifecycle",
        config=config,
    )
    post_alerts(server.port, alert("A"))
    wait_for("an event", lambda: sink.calls)

    changed = write(scratch() + "/new.yml", config.replace("hidden", "hidden2").replace("1h", "2h"))
    _, out, err = run(
        [TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{server.port}", "config", "diff", changed]
    )
    assert "wait 2h" in out, out + err

    seen = (
        out
        + err
        + server.output()
        + "".join(
            call(server.port, "GET", path).body.decode()
            for path in (
                "/api/v2/status",
                "/api/v2/alerts",
                "/api/v1/status/config",
                "/api/v1/status/flags",
                "/metrics",
            )
        )
    )
    assert "hidden" not in seen and set(re.findall(r"shown(\d)", seen)) == set("123467"), set(
        re.findall(r"shown\d|.{40}hidden", seen)
    )

    # A reload error quotes the invalid key.
    write(server.config_path, QUIET + "pasword_quoted: x\n")
    assert b"pasword_quoted" in call(server.port, "POST", "/-/reload").body


def test_data_directory_follows_umask_and_symlinks():
    """The server writes through a symbolic link in place of a data file, but leaves the targets of
    links with temporary names unchanged. Its files are not encrypted and respect the umask."""
    directory, outside = scratch(), scratch()
    kept = write(outside + "/kept", "x")
    through = write(outside + "/through", "")
    os.makedirs(directory + "/data")
    os.makedirs(directory + "/tsdb")
    os.symlink(through, directory + "/data/history")
    os.symlink(kept, directory + "/data/silences.tmp")
    os.symlink(outside, leftover := directory + "/tsdb/01ARZ3NDEKTSV4RRFFQ69G5FAV.tmp-for-deletion")
    server = Server(
        QUIET,
        storage=directory,
        extra=[f"--storage.tsdb.path={directory}/tsdb"],
        preexec=lambda: os.umask(0o027),
    )
    post_alerts(server.port, alert("InTheClear"))
    post_silence(server.port, silence({"a": "InTheClear"}))
    assert server.stop() == 0
    assert not os.path.lexists(leftover) and text_of(kept) == "x"

    for path in through, directory + "/data/alerts", directory + "/data/silences":
        with open(path, "rb") as f:
            assert b"InTheClear" in f.read(), path
    assert os.stat(directory + "/data/alerts").st_mode & 0o777 == 0o640


def test_unit_and_image_enable_the_sandbox():
    assert "\nEnvironment=TOCSIN_SANDBOX=true\n" in text_of(ROOT + "/deploy/systemd/tocsin.service")
    assert "\nENV TOCSIN_SANDBOX=true\n" in text_of(ROOT + "/deploy/Dockerfile")
