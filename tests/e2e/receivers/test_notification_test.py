"""Tests POST /api/v2/tocsin/receivers/test and `tocsinctl receiver test`. The receiver quotes each
request in its response, so that a secret that is not redacted shows up in the report.
"""

import base64
import html
import json
import os
import urllib.parse

import pytest

from harness.base import TOCSINCTL, Server, Sink, call, get_json, run, samples, scratch
from harness.http_lib import HttpHandler, HttpServer

PATH = "/api/v2/tocsin/receivers/test"
MAY_SEND = ["--web.enable-admin-api"]
CONFIG = """
route:
  receiver: hook
  group_by: [team]
  routes:
  - {receiver: all, matchers: [to=all]}
  - {receiver: denied, matchers: [to=denied]}
  - {receiver: typo, matchers: [to=typo]}
  - {receiver: mail, matchers: [to=mail]}
receivers:
- {name: hook, webhook_configs: [{url: "URL/hook/SECRET-path"}]}
- {name: denied, webhook_configs: [{url: "URL/denied/SECRET-path"}]}
- {name: typo, slack_configs: [{api_url: "URL/slack", title: '{{ template "absent" . }}'}]}
- {name: unused, webhook_configs: [{url: "URL/unused"}]}
- name: mail
  email_configs:
  - {to: a@example.org, from: b@example.org, smarthost: "127.0.0.1:1", auth_username: b, auth_password: SECRET-smtp}
- name: all
  webhook_configs:
  - url: URL/hook?key=SECRET-query
    http_config:
      basic_auth: {username: me, password_file: DIRECTORY/password}
      http_headers: {X-Key: {secrets: [SECRET-header]}}
  pagerduty_configs:
  - {url: URL/pd, routing_key: 'SECRET-{{ "templated" }}'}
  - {url: URL/pd, routing_key_file: DIRECTORY/key}
  opsgenie_configs: [{api_url: URL/, api_key: SECRET-opsgenie}]
  wechat_configs: [{api_url: URL/, api_secret: SECRET-wechat, corp_id: c, agent_id: "1"}]
  telegram_configs: [{api_url: URL, bot_token: SECRET-telegram, chat_id: 1}]
  victorops_configs: [{api_url: URL/, api_key: SECRET-victorops, routing_key: r}]
  rocketchat_configs: [{api_url: URL/, token: SECRET-rocket, token_id: SECRET-id}]
  pushover_configs: [{user_key: SECRET-user, token: SECRET-token, http_config: {proxy_url: "http://127.0.0.1:1"}}]
"""


def start(flags=MAY_SEND):
    """Returns a server and the list of (path, body) that its receivers have received."""
    received = []

    class Handler(HttpHandler):
        def do_POST(self):
            body = self.read_body().decode()
            received.append((self.path, body))
            reply = {"path": self.path, "headers": dict(self.headers), "body": body}
            reply.update(ok=True, success=True, errcode=0)
            if "gettoken" in self.path:
                reply = {"access_token": "SECRET-fetched"}
            text = b"ok" if self.path == "/slack" else json.dumps(reply).encode()
            self.respond(403 if "denied" in self.path else 200, text)

        do_GET = do_POST

    listener = HttpServer(Handler)
    directory = scratch()
    for name in ("password", "key"):
        with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
            f.write(f"SECRET-<{name}>\n")
    config = CONFIG.replace("URL", listener.url)
    return Server(config.replace("DIRECTORY", directory), storage=directory, extra=flags), received


@pytest.fixture(scope="module")
def started():
    server, received = start()
    return server.share(), received


@pytest.fixture
def common(started):
    """The shared server, with an empty list. A test notification is sent before the response."""
    started[1].clear()
    return started


def report(server, receiver, **members):
    status, _, body = call(server.port, "POST", PATH, {"receiver": receiver, **members})
    assert status == 200, body
    return json.loads(body)["integrations"]


def test_preview_sends_nothing_and_send_delivers_the_reported_body(common):
    server, received = common
    [preview] = report(server, "hook", labels={"team": "db"})
    message = json.loads(preview["requests"][0]["body"])
    assert (preview["result"], received) == ("rendered", [])
    assert message["commonLabels"] == {"alertname": "TestNotification", "team": "db"}
    assert (message["status"], message["groupKey"]) == ("firing", 'test/{}:{team="db"}')

    [sent] = report(server, "hook", send=True, resolved=True)
    [request] = sent["requests"]
    assert (sent["result"], request["status"]) == ("sent", 200)
    assert received == [("/hook/SECRET-path", request["body"])]
    assert json.loads(request["body"])["status"] == "resolved"

    assert get_json(server.port, "/api/v2/alerts") == []
    metrics = samples(server.port)
    assert metrics["tocsin_receiver_tests_total"] == 1
    assert metrics['alertmanager_notifications_total{integration="webhook"}'] == 0


def test_sending_without_roles_needs_a_flag():
    server, received = start(flags=[])
    status, _, text = call(server.port, "POST", PATH, {"receiver": "hook", "send": True})
    assert (status, received) == (403, [])
    assert b"TOCSIN_WEB_ENABLE_ADMIN_API=true" in text

    url = f"--url=http://127.0.0.1:{server.port}"
    code, _, err = run([TOCSINCTL, url, "receiver", "test", "hook", "--send"])
    assert code == 1 and "TOCSIN_WEB_ENABLE_ADMIN_API" in err and "access_control" not in err, err
    assert report(server, "hook")[0]["result"] == "rendered"


def test_preview_does_not_reveal_which_guess_is_a_secret(common):
    """A label lists one wrong guess and several real secrets of the receiver "all". It must appear
    unchanged, because redacting the real ones would confirm them."""
    server, _ = common
    guesses = "wrong SECRET-templated SECRET-opsgenie SECRET-header SECRET-rocket SECRET-token"
    for preview in report(server, "all", labels={"guesses": guesses}):
        assert guesses in str(preview), preview


def test_preview_of_each_integration_uses_placeholders():
    """`settings` has each integration's other required fields and the name of its secret field. The
    secret is given once inline and once as a file, and no preview may contain it."""
    path = os.path.join(scratch(), "secret")
    with open(path, "w", encoding="utf-8") as f:
        f.write("http://host/SECRET")
    settings = {
        "discord": ({}, "webhook_url"),
        "incidentio": ({"alert_source_token": "SECRET"}, "url"),
        "mattermost": ({}, "webhook_url"),
        "msteams": ({}, "webhook_url"),
        "msteamsv2": ({}, "webhook_url"),
        "opsgenie": ({}, "api_key"),
        "pagerduty": ({}, "service_key"),
        "pushover": ({"token_file": path}, "user_key"),
        "rocketchat": ({"token_id_file": path}, "token"),
        "slack": ({}, "api_url"),
        "telegram": ({"chat_id_file": path}, "bot_token"),
        "victorops": ({"routing_key": "r"}, "api_key"),
        "webhook": ({}, "url"),
        "wechat": ({"corp_id": "c"}, "api_secret"),
    }
    receiver = {
        f"{kind}_configs": [{**rest, key: "http://host/SECRET"}, {**rest, f"{key}_file": path}]
        for kind, (rest, key) in settings.items()
    }
    receiver.update(name="r", sns_configs=[{"topic_arn": "t", "sigv4": {"region": "r"}}])
    server = Server(json.dumps({"route": {"receiver": "r"}, "receivers": [receiver]}))
    for preview in report(server, "r"):
        assert preview["result"] == "rendered" and "SECRET" not in str(preview), preview


def test_reports_contain_no_secret(common):
    """Every secret of the configuration starts with SECRET, and the fake services echo each
    request. The secrets must reach them but appear in no report. Only Pushover fails, because its
    proxy is unreachable."""
    server, received = common
    previews = report(server, "all")
    sent = report(server, "all", send=True)
    assert {i["result"] for i in previews} == {"rendered"}
    assert [i["name"] for i in sent if i["result"] != "sent"] == ["pushover[0]"]
    assert "SECRET-templated" in str(received)
    assert "SECRET-fetched" in str(received)

    text = json.dumps([previews, sent, report(server, "denied", send=True), report(server, "mail")])
    assert "SECRET" not in text, text[text.find("SECRET") - 300 :][:600]
    assert base64.b64encode(b"me:SECRET-<password>").decode()[:16] not in text
    assert all("TestNotification" in str(i["fields"]) for i in previews[1:])


@pytest.mark.parametrize("status", [200, 403])
def test_partial_and_escaped_quotes_of_secrets_are_redacted(status):
    """Every secret contains QQ. The proxy echoes parts of them, also escaped for JSON, HTML and
    URLs. The alert name occurs in the secret URL too, but must stay visible in the body."""

    class Handler(HttpHandler):
        def do_POST(self):
            self.read_body()
            token = self.headers["Authorization"]
            proxy = self.headers["Proxy-Authorization"]
            quotes = [
                self.path.split("/")[-1].split("?")[0],
                self.path.split("=")[-1],
                token.replace("/", "\\/"),
                token.replace("&", "\\u0026").replace("/", "\\u002f"),
                html.escape(token),
                urllib.parse.quote(token + self.path, safe=""),
                proxy,
                proxy[:-2],
            ]
            # The response limit cuts the last quote short.
            text = (
                " and ".join(["rejected by hooks.example.org", *quotes]).ljust(65536 - 20) + token
            )
            self.wfile.write(f"HTTP/1.0 {status} Status\r\n\r\n{text}".encode())

    proxy = HttpServer(Handler)
    server = Server(
        f"""
route: {{receiver: r}}
receivers:
- name: r
  webhook_configs:
  - url: http://hooks.example.org/TestNotification/QQpath1234?key=QQquery123
    http_config:
      authorization: {{credentials: "QQa/QQb&QQc/QQd+QQe="}}
      proxy_url: http://user:QQproxy@127.0.0.1:{proxy.port}
""",
        extra=MAY_SEND,
    )
    [sent] = report(server, "r", send=True)
    [request] = sent["requests"]
    text = " ".join(json.dumps(sent).split())
    assert "QQ" not in text and base64.b64encode(b"user:QQproxy").decode()[:8] not in text, text
    assert request["response"].startswith("rejected by hooks.example.org and <secret> and ")
    assert json.loads(request["body"])["commonLabels"]["alertname"] == "TestNotification"


def test_failures_are_reported_without_a_retry(common):
    """ "denied" responds with 403 and echoes the request, "typo" uses the undefined template
    "absent", and "mail" has an SMTP server that refuses connections."""
    server, received = common
    [denied] = report(server, "denied", send=True)
    assert (denied["result"], denied["requests"][0]["status"], len(received)) == ("failed", 403, 1)
    assert "headers" in denied["requests"][0]["response"]
    assert "absent" in report(server, "typo")[0]["templateError"]

    [mail] = report(server, "mail", send=True)
    assert "refused" in mail["error"]
    assert "To: a@example.org" in mail["requests"][0]["body"]


def test_invalid_requests_name_the_member(common):
    server, received = common
    for body, status, text in (
        ({}, 400, "receiver"),
        ({"receiver": "hook", "url": "http://elsewhere"}, 400, "url"),
        ({"receiver": "hook", "labels": {"a": 1}}, 400, "labels"),
        ({"receiver": "hook", "labels": {"a": "x" * 70000}}, 400, "exceeds"),
        ({"receiver": "absent"}, 404, "not in the loaded configuration"),
        ({"receiver": "unused"}, 404, "no route uses it"),
    ):
        response = call(server.port, "POST", PATH, {**body, "send": True})
        assert response[0] == status and text in response[2].decode(), response
    assert received == []


def test_command_prints_the_report_and_exits_with_the_result(common):
    server, received = common
    ctl = [TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", "receiver", "test"]
    code, out, err = run([*ctl, "hook", "DiskFull", "team=db", "--annotation=note=x"])
    assert code == 0 and "webhook[0]: rendered" in out and '"alertname":"DiskFull"' in out, err
    assert received == []

    code, out, _ = run([*ctl, "denied", "--send"])
    assert code == 1
    assert "Response status: 403" in out
    assert "SECRET" not in out
    code, out, _ = run([*ctl, "hook", "--send", "-o", "json"])
    assert code == 0
    assert json.loads(out)["integrations"][0]["result"] == "sent"


def test_command_tests_a_file_without_a_server():
    """With --config.file, tocsinctl sends by itself and must get the same results as the server. It
    can also test the receiver "unused", to which no route leads."""
    server, received = start()
    expected = [(i["name"], i["result"]) for i in report(server, "all", send=True)]
    server.stop()
    received.clear()
    command = [TOCSINCTL, "receiver", "test", f"--config.file={server.config_path}"]

    assert (run([*command, "hook"]).returncode, received) == (0, [])
    assert (
        run([*command, "unused", "--send", "--web.external-url=https://a.example"]).returncode == 0
    )
    [(path, body)] = received
    assert (path, json.loads(body)["externalURL"]) == ("/unused", "https://a.example")

    out = run([*command, "all", "--send", "-o", "json"]).stdout
    assert [(i["name"], i["result"]) for i in json.loads(out)["integrations"]] == expected
    assert "SECRET" not in out
    for name, message in (("denied", "403"), ("mail", "refused"), ("hok", 'Did you mean "hook"')):
        code, out, errors = run([*command, name, "--send"])
        assert code == 1 and message in out + errors


def test_template_error_fails_the_test_and_shows_the_substitute(common):
    """The preview hides the secret URL of the substitute too. Status reports the same verdict."""
    server, received = common
    [preview] = report(server, "typo")
    assert "/slack" not in json.dumps(preview) and received == []
    [sent] = report(server, "typo", send=True)

    for result in (preview, sent):
        assert (result["result"], result["substitute"]) == ("failed", True)
        assert "absent" in result["templateError"]
        assert "TestNotification" in result["fields"]["title"]
    assert [body for _, body in received] == [request["body"] for request in sent["requests"]]
    rows = get_json(server.port, "/api/v2/tocsin/integrations")["integrations"]
    assert [row["ok"] for row in rows if row["name"] == "typo/slack[0]"] == [False]


def test_rejected_message_fails_the_test_although_its_substitute_arrives():
    sink = Sink(respond=lambda n, path, body: 400 if b"refused" in body else 200)
    server = Server(
        f"""
route: {{receiver: chat, routes: [{{receiver: strict}}]}}
receivers:
- {{name: chat, discord_configs: [{{webhook_url: "{sink.url}", title: refused}}]}}
- name: strict
  substitute_message: false
  slack_configs: [{{api_url: "{sink.url}", title: '{{{{ template "absent" . }}}}'}}]
""",
        extra=MAY_SEND,
    )
    [chat] = report(server, "chat", send=True)
    assert [request["status"] for request in chat["requests"]] == [400, 200]
    assert (chat["result"], chat["substitute"]) == ("failed", True) and "400" in chat["error"]

    [strict] = report(server, "strict", send=True)
    assert strict["result"] == "failed" and "substitute" not in strict
