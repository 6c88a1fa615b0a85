"""Tests roles, the silence policy, the audit log and the cross-site check with real processes.

The first tests are generated from the route tables, which gen_docs prints. The other expected values
come from docs/reference/roles.md.
"""

import base64
import collections
import contextlib
import functools
import hashlib
import http.client
import json
import os
import pathlib
import re
import socket
import ssl
import subprocess
import time
import urllib.parse

import pytest

from harness.access_lib import (
    ALL_ENDPOINTS,
    DEADLINE,
    METRICS,
    QUIET,
    ROLES,
    SECRET,
    Service,
    basic,
    bearer,
    replace_file,
    routes,
    token,
    with_tokens,
)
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
    rfc3339,
    run,
    scratch,
    silence,
    wait_for,
)
from harness.local_servers import Authority
from harness.tsdb_lib import write_request

pytestmark = pytest.mark.slow

CROSS_SITE = {"Origin": "https://other.example", "Sec-Fetch-Site": "cross-site"}
SNAPSHOT = "/api/v1/admin/tsdb/snapshot"


def combined(web, flags=(), **more):
    return Service(
        web, QUIET + METRICS, [*ALL_ENDPOINTS, "--ruler.path=" + scratch(), *flags], **more
    )


def thanos(command, grpc_port=0, prometheus_port=1):
    bucket = json.dumps({"type": "FILESYSTEM", "config": {"directory": scratch()}})
    grpc = f"--grpc-address=127.0.0.1:{grpc_port}"
    own = {
        "query": [grpc],
        "rule": [grpc, "--data-dir=" + scratch(), "--query=127.0.0.1:1"],
        "store": [grpc, "--data-dir=" + scratch(), "--objstore.config=" + bucket],
        "compact": ["--wait", "--data-dir=" + scratch(), "--objstore.config=" + bucket],
        "sidecar": [grpc, f"--prometheus.url=http://127.0.0.1:{prometheus_port}"],
    }
    return Service(with_tokens(), flags=own[command], command=command)


def contains(record, **fields):
    return {key: record.get(key) for key in fields} == fields


# ---- Every route with every role ----

DEPLOYMENTS = {
    "alertmanager": lambda: Service(with_tokens(), prefix="/am", listeners=2),
    "prometheus": lambda: Service(
        with_tokens(), METRICS, [*ALL_ENDPOINTS, "--ruler.path=" + scratch()], listeners=2
    ),
    "combined": lambda: combined(with_tokens(), listeners=2),
    "combined_with_prefix": lambda: combined(with_tokens(), prefix="/api"),
    **{
        command: functools.partial(thanos, command)
        for command in ("query", "rule", "store", "compact", "sidecar")
    },
}


@pytest.fixture(scope="module")
def tokens_only():
    """A server with one token for each role. Only one of its tests may store anything."""
    return combined(with_tokens()).share()


def test_route_tables_give_every_write_a_role_that_read_lacks():
    """The generated test trusts the tables, so this one checks them against an independent list."""
    queries = r"/api/v1/(query\w*|\w+_query|labels|series|search/\w+|read)|/debug/\*path"
    assert len(routes()) > 120

    for route in routes():
        if route.pattern in ("/-/healthy", "/-/ready"):
            expected = "probe"
        elif route.pattern.endswith("/heartbeats/:name"):
            expected = "send"
        elif route.method in ("GET", "HEAD") or re.fullmatch(queries, route.pattern):
            expected = "read"
        elif re.search(r"/(alerts|write|push|otlp/v1/metrics)$", route.pattern):
            expected = "send"
        elif re.search(r"/(silences?|acks|overrides|pages|receivers/test)\b", route.pattern):
            expected = "silence"
        else:
            expected = "admin"
        assert route.role == expected, route


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_every_route_with_every_role_on_every_listener(deployment):
    """Requests each route without a token, with an unknown one, with one that has no role ("none"),
    and with the token of each role. The first two get 401, and a missing role gets 403. Each
    authenticated request to a silence or admin route must have one audit record."""
    service = DEPLOYMENTS[deployment]()
    has_router = deployment not in ("store", "compact", "sidecar")
    wrong, audited = [], collections.Counter()

    for port in service.ports:
        for route in routes():
            exists = has_router or route.pattern in ("/metrics", "/-/healthy", "/-/ready")
            for client in (None, "unknown", "none", *ROLES):
                if (route.pattern, route.role, client) == ("/-/quit", "admin", "admin"):
                    continue  # The end of the test sends this request.

                headers = bearer(client) if client else {}
                status, _, body = call(
                    port, route.method, service.prefix + route.path, b"", headers
                )
                if client in (None, "unknown"):
                    ok = status == 401
                elif not exists:
                    ok = status == (403 if client == "none" else 404)
                elif client in (route.role, "admin") or (route.role == "probe" and client in ROLES):
                    # A querier has nothing to reload, and its handler rejects every client.
                    is_disabled = deployment == "query" and body.startswith(b"Lifecycle API")
                    ok = status not in (401, 403) or is_disabled
                else:
                    ok = status == 403 and (route.method == "HEAD" or body.startswith(b"Forbidden"))
                if not ok:
                    wrong.append((port, route, client, status, body[:80]))
                if has_router and route.role in ("silence", "admin") and client in ("none", *ROLES):
                    audited[route.method, route.pattern, client, status] += 1
    assert not wrong

    def authenticated_records():
        return collections.Counter(
            (r["method"], r["route"], r["user"], r["status"])
            for r in service.records(0)
            if r["auth"] != "none"
        )

    wait_for(
        "the records", lambda: authenticated_records().total() >= audited.total(), deadline=DEADLINE
    )
    assert authenticated_records() == audited

    assert service.alive()
    if service.status("POST", "/-/quit", bearer("admin")) == 200:
        assert service.p.wait(DEADLINE) == 0
        assert contains(service.records(1)[-1], route="/-/quit", user="admin", outcome="success")
    else:
        assert service.stop(DEADLINE) == 0


def test_cross_site_browser_can_read_but_not_write_on_any_route(tokens_only):
    for route in routes():
        status, _, body = tokens_only.request(
            route.method, route.path, {**bearer("admin"), **CROSS_SITE}, b""
        )
        is_rejected = status == 403 and (route.method == "HEAD" or body.startswith(b"Cross-site"))
        assert is_rejected == (route.role not in ("read", "probe")), (route, status, body)


# ---- Attempts to bypass a role ----


def raw_status(port, request_line, headers):
    """Sends the request line unchanged. Returns the status, or 0 if there is no response."""
    lines = [request_line, "Host: h", "Connection: close", "Content-Length: 0"]
    lines += [f"{name}: {value}" for name, value in headers]
    with socket.create_connection(("127.0.0.1", port), timeout=DEADLINE) as connection:
        connection.sendall("\r\n".join([*lines, "", ""]).encode("latin-1"))
        with contextlib.suppress(ConnectionError):
            return int((connection.makefile("rb").readline().split() or [0, 0])[1])
    return 0


def spellings(prefix, path):
    """Returns request targets that some server or proxy would treat as prefix + path."""
    head, _, last = (prefix + path).rpartition("/")
    whole = prefix + path
    return [
        *(whole + suffix for suffix in ("", "/", "//", "/.", " ", "  ", "\t", "\r", "\0", "%00")),
        *(whole + suffix for suffix in ("%20", ";x", "#x", "?x=/-/ready", "/-/ready", "%2F")),
        "/" + whole,
        " " + whole,
        whole.upper(),
        "http://h" + whole,
        "HTTP://h/" + whole,
        f"{head}/%{ord(last[0]):02x}{last[1:]}",
        f"{head}/%25{ord(last[0]):02x}{last[1:]}",
        f"{head}%2F{last}",
        f"{head}\\{last}",
        *(
            f"{prefix}{allowed}{up * allowed.count('/')}{path}"
            for allowed in ("/api/v1/query", "/-/ready", "/assets/x", "/debug/x")
            for up in ("/..", "/%2e%2e", "%2F..")
        ),
    ]


@pytest.mark.parametrize("prefix", ["", "/p"])
def test_no_spelling_of_a_request_reaches_a_handler_without_its_role(prefix):
    service = combined(with_tokens(unauthenticated_probes=True), prefix=prefix)
    forged = [("X-HTTP-Method-Override", "GET"), ("X-Forwarded-User", "admin")]

    # These requests need no body, and a status of 200 or 204 shows that the handler has run.
    for path in (SNAPSHOT, "/api/v1/admin/tsdb/clean_tombstones", "/-/reload"):
        assert service.status("POST", path, bearer("admin")) in (200, 204)
        for target in spellings(prefix, path):
            for method in ("POST", "post", "PUT"):
                for credentials in (bearer("read"), {}):
                    line = f"{method} {target} HTTP/1.1"
                    status = raw_status(service.port, line, [*credentials.items(), *forged])
                    assert not 200 <= status < 300, line

    for path in ("/metrics", "/api/v1/status/flags", "/api/v2/status", "/tocsin-internal/metrics"):
        for target in spellings(prefix, path):
            for method in ("GET", "get", "HEAD"):
                for credentials in (bearer("send"), {}):
                    line = f"{method} {target} HTTP/1.1"
                    status = raw_status(service.port, line, credentials.items())
                    assert not 200 <= status < 300, line

    # API v2 ignores the case of the method and a trailing slash.
    for method, path in (("post", "/api/v2/silences"), ("POST", "/api/v2/silences/")):
        body = silence({"a": "b"})
        assert service.status(method, path, bearer("read"), body) == 403
        assert service.status(method, path, bearer("silence"), body) == 200
    assert len(service.get("/api/v2/silences")) == 2


def test_options_needs_a_role_and_changes_nothing(tokens_only):
    """OPTIONS gets 401 without a token and 403 without a role, but any role suffices. The server
    still runs afterwards, so the handler of /-/quit was not called."""
    for path, status in ((SNAPSHOT, 204), ("/-/quit", 200), ("/config/v1/rules/n", 200)):
        clients = ({}, bearer("none"), bearer("send"))
        assert [tokens_only.status("OPTIONS", path, h) for h in clients] == [401, 403, status]
    assert tokens_only.status("GET", "/-/ready", bearer("send")) == 200


def test_permitted_requests_take_effect(tokens_only):
    samples_body = write_request([({"__name__": "m"}, [(int(time.time() * 1000), 7.0)])])
    assert tokens_only.status("POST", "/api/v1/write", bearer("send"), samples_body) == 204
    assert tokens_only.status("POST", "/api/v2/alerts", bearer("send"), [alert("A")]) == 200

    form = {"Content-Type": "application/x-www-form-urlencoded", **bearer("read")}
    status, _, body = tokens_only.request("POST", "/api/v1/query", form, "query=m")
    assert status == 200
    assert json.loads(body)["data"]["result"][0]["value"][1] == "7"
    assert len(tokens_only.get("/api/v2/alerts")) == 1


@pytest.mark.parametrize(
    "web", [with_tokens(), {"basic_auth_users": {"ann": SECRET}}], ids=["roles", "password"]
)
def test_unauthenticated_probes_open_only_the_health_checks(web):
    for service in (
        combined(web),
        Service(web, command="query", flags=["--grpc-address=127.0.0.1:0"]),
    ):
        assert service.status("GET", "/-/healthy") == 401
        replace_file(service.web, {**web, "unauthenticated_probes": True})
        for route in routes():
            status = service.status(route.method, route.path)
            assert status == (200 if route.role == "probe" else 401), route
        for path in ("/api/v1/rules/-/ready", "/assets/-/healthy", "/-/other"):
            assert service.status("GET", path) == 401, path
        assert service.status("GET", "/-/ready", basic("ann", "wrong")) == 401


# ---- Identities ----


def session(service, headers):
    found = service.get("/api/v2/tocsin/session", headers)
    return found["user"], found["roles"]


def test_password_user_has_only_the_listed_roles():
    users = {"users": [{"name": "ann", "roles": ["read", "silence"]}]}
    service = Service(with_tokens(users, basic_auth_users={"ann": SECRET, "bob": SECRET}))

    # The second round is served from the password cache, in which both users have the same entry.
    for _ in range(2):
        assert session(service, basic("ann")) == ("ann", ["read", "silence"])
        assert service.status("GET", "/api/v2/status", basic("bob")) == 403
        assert service.status("GET", "/api/v2/status", basic("ann", "wrong")) == 401
    assert service.status("GET", "/api/v2/status", basic("admin", "token-of-admin")) == 401
    assert service.request("GET", "/")[1]["www-authenticate"] == "Basic"


def test_hash_of_a_token_is_not_a_token():
    service = Service(with_tokens())
    for value in ("Bearer " + token("admin")["sha256"], "Bearer", "Bearer token-of-admi", ""):
        status, headers, _ = service.request("GET", "/", {"Authorization": value})
        assert (status, headers["www-authenticate"]) == (401, "Bearer")
    assert session(service, {"Authorization": "bearer token-of-admin"}) == ("admin", list(ROLES))


def test_proxy_headers_count_only_from_a_trusted_address():
    """Only 127.0.0.2 is a trusted proxy. Each case is the source address, the request headers, and
    the expected (user, roles) or error status."""
    proxy = {
        "trusted_addresses": ["127.0.0.2"],
        "user_header": "X-User",
        "groups_header": "X-Groups",
        "default_roles": ["read"],
        "users": [{"name": "root", "roles": ["admin"]}],
        "groups": [{"name": "sre", "roles": ["silence"]}],
    }
    service = Service(
        with_tokens({"proxy": proxy}),
        flags=["--web.user-header=X-Other", "--web.trusted-proxies=127.0.0.0/8"],
    )
    assert "--web.user-header has no effect" in service.output()

    def identify(source, *headers):
        connection = http.client.HTTPConnection(
            "127.0.0.1", service.port, timeout=DEADLINE, source_address=(source, 0)
        )
        with contextlib.closing(connection):
            connection.putrequest("GET", "/api/v2/tocsin/session")
            for header in headers:
                connection.putheader(*header.split(": "))
            connection.endheaders()
            response = connection.getresponse()
            if response.status != 200:
                return response.status
            found = json.load(response)
            return found["user"], found["roles"]

    read = "Authorization: Bearer token-of-read"
    admin = "Authorization: Bearer token-of-admin"
    for source, headers, expected in (
        ("127.0.0.2", ["X-User: ann"], ("ann", ["read"])),
        ("127.0.0.2", ["X-User: ann", "X-Groups: dev, sre"], ("ann", ["read", "silence"])),
        ("127.0.0.2", ["X-User: root"], ("root", list(ROLES))),
        ("127.0.0.2", ["X-User: ann", admin], ("ann", ["read"])),
        ("127.0.0.2", ["X-User: ann", "X-Groups: sre", "X-Groups: dev"], ("ann", ["read"])),
        ("127.0.0.2", ["X-User: root", "X-User: ann", admin], 401),
        ("127.0.0.2", ["X-Groups: sre"], 401),
        ("127.0.0.2", [read], ("read", ["read"])),
        ("127.0.0.1", ["X-User: root", "X-Forwarded-For: 127.0.0.2"], 401),
        ("127.0.0.1", ["X-User: root", "X-Other: root", read], ("read", ["read"])),
    ):
        assert identify(source, *headers) == expected, (source, headers)


def test_verified_client_certificate_has_the_roles_of_its_name():
    ca, other_ca = Authority("ca"), Authority("other")
    certificate, key = ca.issue("server")
    names = [
        {"name": "ann@example.com", "roles": ["read", "silence"]},
        {"name": "spiffe://example.com/prometheus", "roles": ["send"]},
    ]
    tls = {
        "cert_file": certificate,
        "key_file": key,
        "client_ca_file": ca.crt,
        "client_auth_type": "VerifyClientCertIfGiven",
    }
    web = with_tokens({"client_certificates": names}, tls_server_config=tls)
    service = Service(web, wait=False)

    def request(client, path="/api/v2/tocsin/session", headers=None):
        context = ssl.create_default_context(cafile=ca.crt)
        if client:
            context.load_cert_chain(*client)
        connection = http.client.HTTPSConnection(
            "127.0.0.1", service.port, timeout=DEADLINE, context=context
        )
        with contextlib.closing(connection):
            connection.request("GET", path, headers=headers or {})
            response = connection.getresponse()
            is_session = response.status == 200 and path.endswith("session")
            return json.load(response)["user"] if is_session else response.status

    ann = ca.issue("ann", "DNS:laptop,email:ann@example.com")
    wait_for("the server", lambda: request(ann, "/-/ready") == 200, deadline=DEADLINE)
    assert request(ann) == "ann@example.com"

    # This name is listed, but its role, send, may not read the session.
    assert request(ca.issue("prometheus", "URI:spiffe://example.com/prometheus")) == 403

    # Neither the common name nor an alternative name of the wrong type identifies a user.
    assert request(ca.issue("ann@example.com", "DNS:unlisted")) == 401
    assert request(ca.issue("other-type", "URI:ann@example.com")) == 401
    assert request(None) == 401

    # A token takes precedence over the certificate, even if it is invalid.
    assert request(ann, headers=bearer("read")) == "read"
    assert request(ann, headers=bearer("unknown")) == 401

    forged = other_ca.issue("forged", "email:ann@example.com")
    with pytest.raises((OSError, http.client.HTTPException)):
        request(forged)

    # A change that stops verifying certificates makes the file invalid.
    replace_file(
        service.web, {**web, "tls_server_config": {**tls, "client_auth_type": "RequestClientCert"}}
    )
    assert request(ann) == 500


def test_changed_roles_apply_to_an_open_connection_and_cannot_be_disabled():
    """Each case is a new web configuration and the statuses with and without the token "read", on
    the same connection. A file that would disable roles makes every request fail with 500."""
    service = Service(with_tokens())
    connection = http.client.HTTPConnection("127.0.0.1", service.port, timeout=DEADLINE)

    def status(headers):
        connection.request("GET", "/api/v2/status", headers=headers)
        response = connection.getresponse()
        response.read()
        return response.status

    assert (status(bearer("read")), status({})) == (200, 401)
    for content, expected in (
        ({"access_control": {"tokens": [token("read", "send", "silence")]}}, (403, 401)),
        ({"access_control": {}}, (401, 401)),
        ("", (500, 500)),
        ("access_control:\n", (500, 500)),
        ({"basic_auth_users": {"ann": SECRET}}, (500, 500)),
        (with_tokens(), (200, 401)),
    ):
        replace_file(service.web, content)
        assert (status(bearer("read")), status({})) == expected, content
    assert "a restart is needed to disable roles" in service.output()


def test_file_without_the_new_keys_has_no_roles_and_no_audit_log():
    """With only basic_auth_users, a user has every role and may name any author. Nothing is audited
    until audit_log is set, so only the last request has a record."""
    service = Service({"basic_auth_users": {"ann": SECRET}})
    body = silence({"a": "b"}, author="bob", ends=time.time() + 1e8)
    assert service.status("POST", "/api/v2/silences", basic("ann"), body) == 200
    assert service.status("POST", "/-/reload", basic("ann")) == 200
    assert service.get("/api/v2/silences", basic("ann"))[0]["createdBy"] == "bob"
    assert session(service, basic("ann")) == ("ann", list(ROLES))

    replace_file(service.web, {"basic_auth_users": {"ann": SECRET}, "audit_log": True})
    assert service.status("POST", "/api/v2/silences", basic("ann"), body) == 200
    (record,) = service.records(1)
    assert contains(record, user="ann", auth="password", route="/api/v2/silences")


# ---- Silences and the audit log ----


def test_identity_is_the_author_and_every_action_is_audited():
    """The token's name, "silence", replaces the claimed author "mallory". `expected` has one audit
    record for each silence or admin request, in order, even at log level error. The first comment
    tries to inject a forged record."""
    service = combined(with_tokens(), ["--log.level=error"])
    me = bearer("silence")

    comment = 'a"\n{"user":"admin"}'
    body = silence({"alertname": "B"}, comment=comment, author="mallory")
    created = json.loads(service.request("POST", "/api/v2/silences", me, body)[2])["silenceID"]
    body = {**silence({"alertname": "C"}, author="mallory"), "id": created}
    replaced = json.loads(service.request("POST", "/api/v2/silences", me, body)[2])["silenceID"]
    assert service.status("DELETE", "/api/v2/silence/" + replaced, me) == 200

    assert service.status("POST", "/api/v2/alerts", bearer("send"), [alert("A")]) == 200
    firing = service.get("/api/v2/alerts")[0]["fingerprint"]
    body = {"fingerprints": [firing], "createdBy": "mallory"}
    ack = json.loads(service.request("POST", "/api/v2/tocsin/acks", me, body)[2])["id"]
    assert [s["createdBy"] for s in service.get("/api/v2/silences")] == ["silence"] * 3

    delete = "/api/v1/admin/tsdb/delete_series"
    form = {"Content-Type": "application/x-www-form-urlencoded", **bearer("admin")}
    assert service.status("POST", delete + "?match[]=a", form, "match[]=b&start=1") == 204
    assert service.status("POST", delete, bearer("admin")) == 400
    assert service.status("POST", delete + "?match[]=up", bearer("read")) == 403
    assert service.status("POST", "/-/reload", basic("ann", "hunter2")) == 401
    assert service.status("POST", "/api/v2/silences", {**me, **CROSS_SITE}, body) == 403
    assert service.status("POST", "/api/v2/silences", me, {}) == 422

    oversized = {**me, "Content-Length": str(1 << 30)}
    assert service.status("POST", "/api/v2/silences", oversized) == 413

    expected = [
        {"silence_id": created, "matchers": '{alertname="B"}', "comment": comment, "auth": "token"},
        {"silence_id": replaced, "previous_id": created, "user": "silence", "outcome": "success"},
        {"silence_id": replaced, "method": "DELETE", "route": "/api/v2/silence/:silenceID"},
        {"silence_id": ack, "fingerprints": firing, "user": "silence"},
        {"route": delete, "selectors": "b a", "start": "1", "user": "admin", "status": 204},
        {"route": delete, "outcome": "rejected"},
        {"route": delete, "outcome": "denied", "user": "read", "selectors": "up"},
        {"route": "/-/reload", "outcome": "denied", "user": "", "auth": "none", "status": 401},
        {"outcome": "denied", "user": "silence", "status": 403},
        {"outcome": "rejected", "status": 422},
        {"outcome": "rejected", "user": "silence", "status": 413},
    ]
    records = service.records(len(expected))
    for record, fields in zip(records, expected, strict=True):
        assert contains(record, **fields) and record["client"].startswith("127.0.0.1:"), record
    assert records[8]["reason"].startswith("Cross-site")
    assert "token-of" not in service.output()
    assert "hunter2" not in service.output()


def test_padding_does_not_hide_matchers_from_the_audit_log():
    """Overlong fields are cut in the first audit record and continued in further records. The
    denied reload only marks the end of those records."""
    service = Service(with_tokens())
    body = silence({"a": "\x01" * 3000 + "ü" * 2000, "z": "last"}, comment="\x01" * 5000)
    assert service.status("POST", "/api/v2/silences", bearer("silence"), body) == 200
    assert service.status("POST", "/-/reload", bearer("read")) == 403

    wait_for(
        "the last record", lambda: service.records(1)[-1].get("status") == 403, deadline=DEADLINE
    )
    first, *rest, _ = service.records(3)
    assert first["truncated"] == "matchers,comment"
    for field, end in (("matchers", "ü" * 2000 + '",z="last"}'), ("comment", "\x01" * 5000)):
        parts = [r["text"] for r in rest if (r["field"], r["record"]) == (field, first["record"])]
        assert (first[field] + "".join(parts)).endswith(end)


def test_silence_cannot_pose_as_an_unlimited_acknowledgement():
    """A silence with the annotations of an acknowledgement is rejected if it claims a future
    creation or an expiry in years. The times of each case are seconds from now."""
    service = Service(with_tokens())
    for created, expires, status in ((-10, 60, 200), (3600, 3700, 400), (0, 1e8, 400)):
        times = {"ack_created_at": created, "ack_expires_at": expires}
        annotations = {name: rfc3339(time.time() + offset) for name, offset in times.items()}
        body = {**silence({"a": "b"}), "annotations": {"ack_alerts": "0" * 16, **annotations}}
        assert service.status("POST", "/api/v2/silences", bearer("silence"), body) == status
    assert service.records(3)[0]["fingerprints"] == "0" * 16


def test_huge_comments_do_not_displace_audit_records():
    service = Service(with_tokens())
    for comment in "x" * 3_000_000, "last":
        body = silence({"a": "b"}, comment=comment)
        assert service.status("POST", "/api/v2/silences", bearer("silence"), body) == 200
    wait_for(
        "the last record",
        lambda: service.records(1)[-1].get("comment") == "last",
        deadline=DEADLINE,
    )
    assert len(service.output()) < 200_000


def test_settings_without_effect_cause_a_warning():
    text = "tls_server_config: {min_version: TLS13}\n"
    code, out, err = run([TOCSINCTL, "check", "web-config", replace_file(scratch() + "/w", text)])
    assert code == 0 and "plain HTTP" in out + err
    assert "plain HTTP" in Service(text).output()


def test_silence_policy_applies_to_new_and_changed_silences():
    policy = {"max_duration": "1d", "required_matchers": ["alertname"]}
    service = Service(with_tokens(silence_policy=policy))

    def post(body):
        return service.request("POST", "/api/v2/silences", bearer("admin"), body)[::2]

    status, response = post(silence({"alertname": "A"}, ends=time.time() + 86400))
    assert status == 200
    stored = service.get("/api/v2/silence/" + json.loads(response)["silenceID"])

    status, response = post({**stored, "endsAt": rfc3339(time.time() + 2 * 86400)})
    assert status == 400 and b"limits a silence to 1d" in response
    status, response = post({**stored, "matchers": silence({"job": "j"})["matchers"]})
    assert status == 400 and b"requires a matcher" in response
    assert service.get("/api/v2/silences") == [stored]
    assert contains(service.records(3)[2], outcome="rejected", matchers='{job="j"}')

    # An acknowledgement has no matchers of its own, and --alerts.ack-max-age limits its duration.
    assert service.status("POST", "/api/v2/alerts", bearer("send"), [alert("B")]) == 200
    body = {"fingerprints": [service.get("/api/v2/alerts")[0]["fingerprint"]]}
    assert service.status("POST", "/api/v2/tocsin/acks", bearer("silence"), body) == 200


def test_allowed_origin_and_external_url_may_write():
    web = with_tokens(allowed_origins=["https://karma.example"])
    service = combined(web, ["--web.external-url=http://alerts.example/"])
    for origin, status in (
        ("https://karma.example", 200),
        ("http://alerts.example", 200),
        (f"http://127.0.0.1:{service.port}", 200),
        ("http://karma.example", 403),
        ("https://karma.example.other.example", 403),
        ("null", 403),
    ):
        for path, body in (("/api/v2/silences", silence({"a": "b"})), (SNAPSHOT, None)):
            headers = {**bearer("admin"), "Origin": origin}
            assert service.status("POST", path, headers, body) == status, (origin, path)


def test_cross_site_writes_are_rejected_without_a_web_configuration():
    server = Server(QUIET)
    assert (
        call(server.port, "POST", "/api/v2/silences", silence({"a": "b"}), CROSS_SITE).status == 403
    )
    assert get_json(server.port, "/api/v2/silences") == []


# ---- tocsinctl ----


def test_tocsinctl_creates_a_token_that_the_server_accepts():
    code, out, _ = run([TOCSINCTL, "token", "create", "ci: deploy", "--role=read,silence"])
    assert code == 0
    secret, entry = re.search(r"^(tocsin_\S{43})$.*^(- .*)", out, re.M | re.S).groups()
    code, out, _ = run([TOCSINCTL, "token", "create", "sender", "--role=send", "-o", "json"])
    sender = json.loads(out)
    assert sender["token"] != secret
    sender_secret = sender.pop("token")
    assert sender["sha256"] == hashlib.sha256(sender_secret.encode()).hexdigest()
    assert run([TOCSINCTL, "token", "create", "x", "--role=root"]).returncode == 1

    others = "".join(f"  - {json.dumps(t)}\n" for t in (sender, token("read", "read")))
    service = Service(f"access_control:\n  tokens:\n{others}  {entry}")
    assert run([TOCSINCTL, "check", "web-config", service.web]).returncode == 0

    def ctl(credentials, *words):
        client = replace_file(scratch() + "/c.yml", {"authorization": {"credentials": credentials}})
        url = f"--url=http://127.0.0.1:{service.port}"
        return run([TOCSINCTL, url, "--http.config.file=" + client, *words])

    assert ctl(secret, "silence", "add", "a=b", "-c", "deploy")[0] == 0
    assert service.get("/api/v2/silences")[0]["createdBy"] == "ci: deploy"
    assert ctl(sender_secret, "alert", "add", "A")[0] == 0
    code, _, error = ctl(secret, "--verbose", "alert", "add", "A")
    assert code == 1 and "required role" in error, error


def test_tocsinctl_reports_mistakes_in_the_web_configuration():
    path = scratch() + "/web.yml"
    replace_file(path, "access_control:\n  users:\n  - {name: ann, roles: [write]}\n")
    code, _, error = run([TOCSINCTL, "check", "web-config", path])
    assert code == 1
    assert path in error
    assert 'line 3: access_control.users[0].roles: unknown role "write"' in error

    replace_file(path, "access_control:\n  users:\n  - {name: ann, roles: [read]}\n")
    code, _, error = run([TOCSINCTL, "check", "web-config", path])
    assert code == 0
    assert 'line 3: access_control.users: "ann" has no password' in error


# ---- Other ports ----


def test_replicas_with_roles_share_state_and_fill_each_others_gaps():
    """Two replicas require tokens but trust each other's addresses for gRPC. After a restart, the
    second must return the first's samples for its downtime, and receive its alerts."""
    port, grpc, gossip = free_port(), free_port(), free_port()
    web = replace_file(
        scratch() + "/web.yml", with_tokens({"grpc": {"trusted_addresses": ["127.0.0.0/8"]}})
    )
    key = replace_file(scratch() + "/keys", base64.b64encode(os.urandom(32)).decode() + "\n")
    first, second = "127.0.0.2", "127.0.0.3"

    def command(host, peer):
        directory = scratch()
        config = QUIET + (
            f"global: {{scrape_interval: 500ms, external_labels: {{replica: '{host}'}}}}\n"
            "scrape_configs: [{job_name: j, static_configs: [{targets: ['127.0.0.1:1']}]}]\n"
        )
        return [
            TOCSIN,
            "--config.file=" + replace_file(directory + "/tocsin.yml", config),
            f"--storage.path={directory}/data",
            f"--web.config.file={web}",
            f"--web.listen-address={host}:{port}",
            f"--grpc-address={host}:{grpc}",
            f"--cluster.listen-address={host}:{gossip}",
            f"--cluster.peer={peer}:{gossip}",
            f"--cluster.secret-key-file={key}",
            "--query.replica-label=replica",
        ]

    def get(host, path):
        return json.loads(call(port, "GET", path, headers=bearer("read"), host=host).body)

    def times(host):
        result = get(host, "/api/v1/query?query=" + urllib.parse.quote("up[5m]"))["data"]["result"]
        return [t for series in result for t, _ in series["values"]]

    Process(command(first, second))
    restarted = Process(command(second, first))
    wait_for("samples", lambda: times(first) and times(second), deadline=DEADLINE)
    restarted.kill()
    stopped_at = time.time()
    wait_for("time to pass", lambda: times(first)[-1] > stopped_at + 4, deadline=DEADLINE)
    started_at = time.time()
    Process(restarted.argv)

    wait_for(
        "samples of the downtime",
        lambda: [t for t in times(second) if stopped_at + 1 < t < started_at],
        deadline=DEADLINE,
    )
    assert (
        call(port, "POST", "/api/v2/alerts", [alert("Shared")], bearer("send"), host=first).status
        == 200
    )
    wait_for(
        "the alert",
        lambda: get(second, "/api/v2/alerts?filter=alertname=Shared"),
        deadline=DEADLINE,
    )


@pytest.mark.parametrize("config", [QUIET, METRICS], ids=["alertmanager", "ha_tracker"])
def test_gossip_beyond_loopback_without_a_key_is_a_warning(config):
    key = replace_file(scratch() + "/keys", base64.b64encode(os.urandom(32)).decode() + "\n")
    tracker = ["--web.enable-remote-write-receiver", "--distributor.ha-tracker.enable"]
    for host, flags, expected in (
        ("0.0.0.0", [], True),
        ("127.0.0.1", [], False),
        ("0.0.0.0", [f"--cluster.secret-key-file={key}"], False),
    ):
        port = free_port()
        flags += [f"--cluster.advertise-address=127.0.0.1:{port}", "--cluster.peer=127.0.0.1:1"]
        if config == METRICS:
            flags += [*tracker, "--storage.tsdb.path=" + scratch()]
        server = Server(config, cluster=f"{host}:{port}", extra=flags)
        warned = re.search("level=WARN.*The cluster has no secret", server.output())
        assert bool(warned) == expected, (host, flags)


# ---- gRPC ----

GRPC_DENIED, GRPC_UNAUTHENTICATED = 7, 16
GRPC_HEALTH = "/grpc.health.v1.Health/Check"
GRPC_REFLECTION = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
GRPC_INFO = "/thanos.info.Info/Info"


def grpc_methods():
    """Returns the methods in the protocol definitions, reflection, and a method that is unknown."""
    methods = [GRPC_REFLECTION, "/thanos.Future/Method"]
    for path in sorted(pathlib.Path(ROOT, "src/longterm/storeapi/proto").glob("*.proto")):
        text = path.read_text(encoding="utf-8")
        package = re.search(r"^package (\S+);", text, re.M)[1]
        for service, body in re.findall(r"^service (\w+) \{(.*?)^\}", text, re.M | re.S):
            methods += [f"/{package}.{service}/{name}" for name in re.findall(r"rpc (\w+)", body)]
    assert len(methods) >= 14
    assert GRPC_HEALTH in methods
    assert GRPC_INFO in methods
    return methods


def grpc_status(port, method, headers=None, options=(), scheme="http"):
    """Calls a method with an empty message. Returns the gRPC status, or None if there is none."""
    headers = {"Content-Type": "application/grpc", **(headers or {})}
    argv = ["curl", "-s", "--http2-prior-knowledge", "--noproxy", "*", "--data-binary", "@-"]
    argv += ["-D", "-", "-o", os.devnull, *[f"-H{k}: {v}" for k, v in headers.items()], *options]
    out = subprocess.run(
        [*argv, f"{scheme}://127.0.0.1:{port}{method}"],
        input=bytes(5),
        capture_output=True,
        timeout=DEADLINE,
        check=False,
    ).stdout
    status = re.search(rb"^grpc-status: (\d+)", out, re.M)
    return int(status[1]) if status else None


def wait_for_grpc(port):
    wait_for("gRPC", lambda: grpc_status(port, GRPC_HEALTH) is not None, deadline=DEADLINE)


@pytest.mark.extended
@pytest.mark.parametrize(
    "deployment", ["prometheus", "combined", "query", "rule", "store", "sidecar"]
)
def test_every_grpc_method_with_every_role(deployment):
    port = free_port()
    flags = [f"--grpc-address=127.0.0.1:{port}"]
    if deployment == "prometheus":
        Service(with_tokens(), METRICS, flags)
    elif deployment == "combined":
        combined(with_tokens(), flags)
    elif deployment == "sidecar":
        # A sidecar opens the port only after it has read the labels of its Prometheus.
        config = METRICS + "global: {external_labels: {replica: a}}\n"
        thanos(deployment, port, Server(config, extra=["--storage.tsdb.path=" + scratch()]).port)
    else:
        thanos(deployment, port)
    wait_for_grpc(port)

    for method in grpc_methods():
        for client in (None, "unknown", "none", *ROLES):
            status = grpc_status(port, method, bearer(client) if client else {})
            if client in (None, "unknown"):
                assert status == GRPC_UNAUTHENTICATED, (method, client)
            elif client in ("read", "admin") or (method == GRPC_HEALTH and client in ROLES):
                assert status not in (None, GRPC_DENIED, GRPC_UNAUTHENTICATED), (method, client)
            else:
                assert status == GRPC_DENIED, (method, client)


def test_grpc_port_follows_changes_of_the_web_configuration():
    """Each case is a new web configuration and the kinds of call that succeed. The port is open
    until roles are configured. From then on, an empty or invalid file closes it to everyone."""
    port = free_port()
    service = combined({"basic_auth_users": {"ann": SECRET}}, [f"--grpc-address=127.0.0.1:{port}"])
    wait_for_grpc(port)
    trusted = ["--interface", "127.0.0.2"]
    listed = {"grpc": {"trusted_addresses": ["127.0.0.2"]}}

    def permitted():
        calls = {
            "anyone": (GRPC_INFO, {}, []),
            "probe": (GRPC_HEALTH, {}, []),
            "address": (GRPC_INFO, {}, trusted),
            "token": (GRPC_INFO, bearer("read"), []),
            "wrong token": (GRPC_INFO, bearer("unknown"), trusted),
            "password": (GRPC_INFO, basic("ann"), []),
        }
        return {name for name, args in calls.items() if grpc_status(port, *args) == 0}

    everyone = {"anyone", "probe", "address", "token", "wrong token", "password"}
    assert permitted() == everyone
    for content, expected in (
        ("invalid", everyone),
        (with_tokens(), {"token"}),
        (with_tokens(listed, unauthenticated_probes=True), {"token", "address", "probe"}),
        ("", set()),
        ("invalid", set()),
        (with_tokens(listed), {"token", "address"}),
    ):
        replace_file(service.web, content)
        assert permitted() == expected, content


def test_grpc_client_certificate_must_be_listed_for_that_port():
    ca, port = Authority("ca"), free_port()
    certificate, key = ca.issue("server")
    flags = [
        f"--grpc-address=127.0.0.1:{port}",
        f"--grpc-server-tls-cert={certificate}",
        f"--grpc-server-tls-key={key}",
        f"--grpc-server-tls-client-ca={ca.crt}",
    ]
    Service(with_tokens({"grpc": {"client_certificates": ["querier"]}}), METRICS, flags)

    for names, expected in (("DNS:a,DNS:querier", 0), ("DNS:sender", GRPC_UNAUTHENTICATED)):
        certificate, key = ca.issue("querier", names)
        options = ["--http2", "--cacert", ca.crt, "--cert", certificate, "--key", key]
        assert grpc_status(port, GRPC_INFO, options=options, scheme="https") == expected, names


# ---- The access file ----


def with_access_file(content, web="", config=QUIET, flags=(), **more):
    """Returns a server and the path of its access file. The operator's web configuration is empty."""
    path = replace_file(scratch() + "/access.yml", content)
    return Service(web, config, ["--web.access-file=" + path, *flags], **more), path


def silence_status(service, headers, label="team"):
    return service.status("POST", "/api/v2/silences", headers, silence({label: "x"}))


def test_access_file_works_without_a_web_configuration():
    content = with_tokens(
        {"users": [{"name": "ann", "roles": ["silence"]}]},
        basic_auth_users={"ann": SECRET},
        silence_policy={"required_matchers": ["team"]},
        unauthenticated_probes=True,
    )
    path = replace_file(scratch() + "/access.yml", content)
    assert run([TOCSINCTL, "check", path]).returncode == 0
    server = Server(QUIET, extra=["--web.access-file=" + path])

    for headers, label, expected in (
        ({}, "team", 401),
        (bearer("read"), "team", 403),
        (basic("ann", "wrong"), "team", 401),
        (basic("ann"), "other", 400),
        (basic("ann"), "team", 200),
    ):
        body = silence({label: "x"})
        assert call(server.port, "POST", "/api/v2/silences", body, headers).status == expected


def test_access_file_combines_with_the_web_configuration():
    """ann's password is only in the web configuration. bob has a wrong hash there and the right one
    in the access file, which takes precedence."""
    users = [{"name": name, "roles": ["silence"]} for name in ("ann", "bob")]
    web = {"basic_auth_users": {"ann": SECRET, "bob": SECRET.replace("wdTr", "xxxx")}}
    content = with_tokens({"users": users}, basic_auth_users={"bob": SECRET})
    service, path = with_access_file(content, web)
    assert [silence_status(service, basic(name)) for name in ("ann", "bob")] == [200, 200]

    # An invalid web configuration fails requests, even after the access file changes.
    replace_file(service.web, "invalid")
    assert silence_status(service, basic("bob")) == 500
    replace_file(path, {**content, "audit_log": False})
    assert silence_status(service, basic("bob")) == 500
    replace_file(service.web, "")
    assert [silence_status(service, basic(name)) for name in ("ann", "bob")] == [401, 200]


def test_invalid_access_file_keeps_its_last_version_and_alerts():
    sink = Sink()
    config = {
        "route": {
            "receiver": "sink",
            "group_by": ["alertname"],
            "group_wait": "0s",
            "group_interval": "1s",
        },
        "receivers": [{"name": "sink", "webhook_configs": [{"url": sink.url}]}],
    }
    service, path = with_access_file(with_tokens(), config=json.dumps(config))

    def notified(status):
        labels = {"alertname": "TocsinConfigInvalid"}
        return [body for body in sink.bodies() if contains(body, status=status, groupLabels=labels)]

    # No request is needed to notice the fault. The alert does not quote the file.
    replace_file(path, {"access_control": {"tokens": [token("a", "misplaced-secret")]}})
    text = json.dumps(wait_for("the alert", lambda: notified("firing"), deadline=DEADLINE))
    assert path in text and "misplaced-secret" not in text
    metrics = service.request("GET", "/metrics", bearer("read"))[2]
    assert b'tocsin_config_load_successful{component="access"} 0' in metrics

    # With each invalid version, or without the file (None), the original tokens stay in effect.
    unverified = with_tokens({"client_certificates": [{"name": "a", "roles": ["admin"]}]})
    for content in ("", "{}", "access_control:", "acces_control: {}", "[", unverified, None):
        if content is None:
            os.remove(path)
        else:
            replace_file(path, content)
        clients = ({}, bearer("read"), bearer("silence"))
        assert [silence_status(service, c) for c in clients] == [401, 403, 200], content
        assert service.status("POST", "/api/v2/alerts", bearer("send"), [alert("A")]) == 200
        assert service.status("POST", "/-/reload", bearer("admin")) == 200
    assert not notified("resolved")

    replace_file(path, {"access_control": {"tokens": [token("read", "silence")]}})
    wait_for("the resolution", lambda: notified("resolved"), deadline=DEADLINE)
    assert [silence_status(service, bearer(name)) for name in ("read", "silence")] == [200, 401]


def test_truncated_access_file_does_not_remove_passwords():
    service, path = with_access_file({"basic_auth_users": {"ann": SECRET}})
    replace_file(path, "basic_auth_users:\n")
    assert [silence_status(service, client) for client in ({}, basic("ann"))] == [401, 200]


@pytest.mark.parametrize(
    "content, web, error",
    [
        (None, "", r"access\.yml"),
        ("# Nothing.\n", "", r"access\.yml.*empty"),
        ("audit_log: true\nacces_control: {}\n", "", r"access\.yml.*2.*acces_control"),
        ("basic_auth_users: {ann: secret}", "", r"access\.yml.*bcrypt"),
        (with_tokens(), with_tokens(), r"web\.yml.*access_control.*the access file"),
    ],
)
def test_invalid_access_file_prevents_the_start(content, web, error):
    path = scratch() + "/access.yml"
    if content:
        replace_file(path, content)

    # The case with a web configuration fails only because both files have access_control.
    assert (run([TOCSINCTL, "check", path]).returncode == 0) == bool(web)

    argv = [
        TOCSIN,
        "--config.file=" + replace_file(scratch() + "/tocsin.yml", QUIET),
        "--web.config.file=" + replace_file(scratch() + "/web.yml", web),
        "--web.access-file=" + path,
        "--web.listen-address=127.0.0.1:0",
        "--cluster.listen-address=",
        "--storage.path=" + scratch(),
    ]
    for flags in ([], ["--config.check"]):
        code, out, log = run(argv + flags)
        assert code == 1 and re.search(error, out + log), out + log


def test_local_reload_exemption_opens_no_other_route():
    service, path = with_access_file(with_tokens(), flags=ALL_ENDPOINTS, prefix="/am")
    assert service.status("POST", "/-/reload") == 401

    replace_file(path, with_tokens(unauthenticated_local_reload=True))
    statuses = {(r.method, r.path): service.status(r.method, r.path) for r in routes()}
    served = {route: status for route, status in statuses.items() if status != 401}
    assert served == {("POST", "/-/reload"): 200, ("PUT", "/-/reload"): 200}
    assert service.status("POST", "/-/reload", CROSS_SITE) == 403
    for headers in (bearer("unknown"), {"X-Forwarded-For": "::1"}, {"Forwarded": "for=unknown"}):
        assert service.status("POST", "/-/reload", headers) == 401


def test_grpc_port_follows_the_access_file():
    """Each case is a new access file and the only token that is then accepted. An invalid or empty
    file leaves the previous tokens in effect."""
    port = free_port()
    flags = [f"--grpc-address=127.0.0.1:{port}"]
    _, path = with_access_file(with_tokens(), config=QUIET + METRICS, flags=flags)
    wait_for_grpc(port)

    renewed = {"access_control": {"tokens": [token("new", "read")]}}
    for content, expected in (("invalid", "read"), (renewed, "new"), ("", "new")):
        replace_file(path, content)
        clients = ({}, bearer("read"), bearer("new"))
        assert [c for c in clients if grpc_status(port, GRPC_INFO, c) == 0] == [bearer(expected)]
