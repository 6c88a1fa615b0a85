"""Links that acknowledge without a login, on one server with roles. The expected results are those
of docs/guides/on-call.md. deploy/ack_proxy_test.py has the cluster and the proxy.
"""

import json
import pathlib
import re
import time

import pytest

from harness.access_lib import QUIET, Service, bearer, replace_file, routes, with_tokens
from harness.ack_link_lib import altered, new_key, shifted
from harness.base import TOCSIN, TOCSINCTL, Server, Sink, alert, call, run, scratch, wait_for
from harness.http_lib import HttpHandler, HttpServer

PUBLIC = "https://ack.example.com"


def configuration(url, **hook):
    member = {"ack_link": True, "webhook_configs": [{"url": url + "first", **hook}]}
    rotation = {"start": "2027-01-04 09:00", "every": "1w", "location": "UTC"}
    return {
        "global": {"ack_link_url": PUBLIC + "/", "message_style": "actionable"},
        "route": {
            "receiver": "oncall",
            "group_by": ["team"],
            "group_wait": "0s",
            "group_interval": "200ms",
            "labels": {"link": "{{ .AckURL }}"},
        },
        "receivers": [
            {
                "name": "oncall",
                "rotation": rotation | {"receivers": ["first"]},
                "webhook_configs": [{"url": url + "oncall"}],
            },
            {"name": "first", **member},
        ],
    }


class Linked(Service):
    """A server whose receiver `first` gets links. It is the only member of a rotation."""

    def __init__(self, config=None, web=None, flags=(), **options):
        self.sink, self.key = Sink(), new_key()
        self.key_file = replace_file(scratch() + "/keys", self.key)
        flags = [f"--alerts.ack-link-key-file={self.key_file}", *flags]
        text = json.dumps(config or configuration(self.sink.url))
        super().__init__(web or with_tokens(), text, flags, **options)
        self.directory = pathlib.Path(self.web).parent

    def post(self, *alerts):
        assert self.status("POST", "/api/v2/alerts", bearer("send"), list(alerts)) == 200

    def pages(self, receiver="first"):
        return [body for body in self.sink.bodies() if body["receiver"] == receiver]

    def notify(self, *alerts):
        """Posts alerts, and returns the path and query of the link in the next message."""
        count = len(self.pages())
        self.post(*alerts)
        page = wait_for("the message", lambda: self.pages()[count:])[0]
        target = page["tocsin"].get("ackURL", "").removeprefix(PUBLIC)

        # The link covers an alert once the server has the response to the message.
        if target and not count:
            wait_for("the log entry", lambda: self.status("GET", target) == 200)
        return target

    def open(self, method, target):
        status, _, body = self.request(method, target)
        return status, body.decode().partition("</style>")[2]

    def acks(self):
        silences = self.get("/api/v2/silences")
        return [s for s in silences if s["status"]["state"] == "active"]

    def reload(self):
        assert self.status("POST", "/-/reload", bearer("admin")) == 200


@pytest.mark.quick
def test_link_shows_on_get_and_acknowledges_once_on_post():
    server = Linked(prefix="/am")
    target = server.notify(alert("<b>Down", {"host": "db1"}), alert("<b>Down", {"host": "db2"}))
    assert re.fullmatch(r"/ack\?t=[0-9a-f]{60}", target)
    assert (
        "/notification?"
        in wait_for("the other", lambda: server.pages("oncall"))[0]["tocsin"]["ackURL"]
    )

    status, headers, body = server.request("GET", target + "&utm_source=chat")
    page = body.decode()
    assert status == 200 and "<h1>&lt;b&gt;Down</h1>" in page and "2 alerts are firing" in page
    assert not re.search("db1|first|<script|src=|" + target[-60:], page)
    assert "set-cookie" not in headers and headers["cache-control"] == "no-store"
    assert server.status("HEAD", target) == 200 and not server.acks()

    # The proxy's origin is not that of the server, and a stored password must not matter.
    browser = {"Origin": "null", "Sec-Fetch-Site": "cross-site", **bearer("unknown")}
    status, _, body = server.request("POST", target, browser, b"a=b")
    assert status == 200 and re.search(r"by first\. .* \d\d:\d\d UTC, in 4h\.", body.decode())
    (ack,) = server.acks()
    assert ack["createdBy"] == "first"
    (record,) = server.records(1)
    assert (record["user"], record["auth"], record["outcome"]) == ("first", "link", "success")
    assert record["silence_id"] == ack["id"] and len(record["fingerprints"]) > 32

    assert "<h1>Acknowledged" in server.open("POST", target)[1] and server.acks() == [ack]
    assert server.status("DELETE", "/api/v2/silence/" + ack["id"], bearer("silence")) == 200
    status, page = server.open("POST", target)
    assert status == 409 and "has ended" in page and not server.acks()

    for route in routes():
        assert server.status(route.method, route.path + target.removeprefix("/ack")) == 401, route


def test_link_covers_only_the_incidents_of_its_message():
    server = Linked()
    started = time.time() - 60
    old = server.notify(alert("A", starts=started))
    assert server.notify(alert("A", starts=started, ends=time.time())) == ""
    wait_for("the end", lambda: server.open("GET", old)[0] == 410)

    # The sender even repeats the start time.
    new = server.notify(alert("A", starts=started, ends=time.time() + 600))
    wait_for("the new incident", lambda: server.open("GET", new)[0] == 200)
    status, page = server.open("POST", old)
    assert status == 410 and "This incident is over" in page and not server.acks()

    # B joins the group later, and C is older but in another group.
    server.notify(alert("C", {"team": "other"}, starts=started))
    both = server.notify(alert("B"))
    wait_for("both alerts", lambda: "A and others" in server.open("GET", both)[1])
    assert "1 alert is firing" in server.open("GET", new)[1]
    assert server.open("POST", new)[0] == 200
    groups = server.get("/api/v2/tocsin/groups")
    assert groups["totals"]["acknowledged"] == 1 and groups["totals"]["active"] == 2


def test_link_names_a_colleague_who_was_first():
    server = Linked()
    target = server.notify(alert("A"))
    request = {"fingerprints": [server.pages()[0]["alerts"][0]["fingerprint"]], "duration": "1h"}
    assert server.status("POST", "/api/v2/tocsin/acks", bearer("silence"), request) == 200
    before = server.acks()

    assert "silence" not in server.open("GET", target)[1]
    status, page = server.open("POST", target)
    assert status == 200 and re.search("(?s)Already acknowledged.*by silence.*in 1h", page)
    assert server.acks() == before


def test_link_of_a_page_says_that_the_page_has_ended():
    sink = Sink()
    body = "{{ .AckURL }}{{ range .Actionable.Links }} {{ .Label }}{{ end }}"
    server = Linked(configuration(sink.url, content_type="text/plain", body=body))
    page = {"receiver": "first", "comment": "Help", "link": "#/alerts"}
    assert server.status("POST", "/api/v2/tocsin/oncall/pages", bearer("silence"), page) == 200
    link, *labels = wait_for("the page", lambda: sink.calls)[0][3].decode().split()
    assert labels == ["Acknowledge", "Incident"]

    target = link.removeprefix(PUBLIC)
    wait_for("the log entry", lambda: server.status("GET", target) == 200)
    status, text = server.open("POST", target)
    assert status == 200 and "The page has ended" in text and "4h" not in text
    wait_for("the end", lambda: "This page has ended" in server.open("POST", target)[1])


def test_setting_on_a_rotation_needs_one_on_each_member():
    directory = scratch()
    main = f"""global: {{ack_link_url: '{PUBLIC}'}}
route: {{receiver: oncall}}
receivers:
- {{name: first, ack_link: true}}
- {{name: second}}
- name: oncall
  rotation: {{start: 2027-01-04 09:00, every: 1w, location: UTC, receivers: [first, second]}}
"""

    def check(*texts):
        files = [replace_file(f"{directory}/{i}.yml", text) for i, text in enumerate(texts)]
        result = run([TOCSINCTL, "check", *files])
        return result.returncode, result.stdout + result.stderr

    own = "  ack_link: true\n"
    code, output = check(main + own)
    assert code != 0 and re.search(r'(?s)0\.yml.*\b8\b.*ack_link does not apply.*"second"', output)
    code, output = check(main, "receivers: [{name: oncall, ack_link: true}]")
    assert code != 0 and re.search(r'(?s)1\.yml.*ack_link does not apply.*"second"', output)
    assert check(main.replace("name: second", "name: second, ack_link: false") + own)[0] == 0


def test_wrong_links_get_one_answer_and_leave_the_rate_to_others():
    server = Linked()
    target = server.notify(alert("A"))
    assert shifted(target, server.key, 0) == target
    expired = shifted(target, server.key, -86400)
    wrong = [altered(target), expired, shifted(target, new_key(), 0), target[:-2], target + "00"]
    wrong += [target[:7] + target[7:].upper(), "/ack", "/ack?t=%00"]

    for headers in (None, bearer("admin")):
        answers = {server.request(m, t, headers)[::2] for m in ("GET", "POST") for t in wrong}
        assert [status for status, _ in answers] == [403]

    # The clock of this link's signer is wrong.
    status, page = server.open("POST", shifted(target, server.key, 600))
    assert status == 503 and "Nothing was acknowledged" in page and not server.acks()

    replace_file(server.web, with_tokens(rate_limit={"interval": "1h", "burst": 2}))
    wait_for("the limit", lambda: server.status("POST", altered(target)) == 429)
    assert server.open("POST", target)[0] == 200
    server.post(alert("B"))


def test_link_survives_a_restart_and_a_rotation_of_the_gossip_key():
    sink, old, new = Sink(), new_key(), new_key()
    keys = replace_file(scratch() + "/keys", old)
    flags = [f"--cluster.secret-key-file={keys}"]
    server = Server(json.dumps(configuration(sink.url)), extra=flags)
    assert call(server.port, "POST", "/api/v2/alerts", [alert("A")]).status == 200
    wait_for("both messages", lambda: len(sink.bodies()) == 2)
    target = re.search(r"/ack\?t=\w+", str(sink.bodies()))[0]
    assert shifted(target, old, 0) == target

    def status_with(text, link):
        replace_file(keys, text)
        assert call(server.port, "POST", "/-/reload").status == 200
        return call(server.port, "GET", link).status

    wait_for("the log entry", lambda: call(server.port, "GET", target).status == 200)
    assert server.stop() == 0
    server.restart()
    wait_for("the restart", lambda: call(server.port, "GET", target).status == 200)
    assert status_with(f"{new}\n{old}\n", target) == 200
    assert status_with("damaged", target) == 200 and "keeping the current keys" in server.output()
    assert status_with(new, target) == 403
    assert status_with(new, shifted(target, new, 0)) == 200

    config = configuration(sink.url)
    config["receivers"][1]["ack_link"] = False
    replace_file(server.config_path, config)
    assert status_with(new, shifted(target, new, 0)) == 503


def test_token_reaches_only_its_receiver():
    """The service rejects each message with a link, and quotes it. A substitute then follows."""
    bodies = []

    class Handler(HttpHandler):
        def do_POST(self):
            body = self.read_body()
            if self.path == "/first":
                bodies.append(body.decode())
            self.respond(400 if b"/ack?" in body else 200, body)

    with HttpServer(Handler) as service:
        hook = {"content_type": "text/plain", "body": "{{ .AckURL }}"}
        config = configuration(service.url + "/", **hook)
        config["receivers"][1]["webhook_configs"].append(
            {"url": service.url + "/first", "body": "{{ .AckURL }} {{ tz .AckURL now }}"}
        )
        server = Linked(config, flags=["--log.level=debug", "--web.enable-admin-api"])
        server.post(alert("A"))
        wait_for("the substitute", lambda: "Sent a substitute" in server.output())
        wait_for("the template error", lambda: "Failed to render" in server.output())
        target = bodies[0].removeprefix(PUBLIC)
        assert "/notification?" in bodies[-1] and "/ack?" not in bodies[-1]
        assert server.open("POST", target)[0] == 200
        assert server.status("PUT", target) == 403

        url = f"--url=http://127.0.0.1:{server.port}"
        client = replace_file(
            scratch() + "/client.yml", {"authorization": {"credentials": "token-of-admin"}}
        )
        backup = scratch() + "/backup.tar"
        texts = []
        for command in (
            ["receiver", "test", "first"],
            ["receiver", "test", "first", "--send"],
            ["alert", "why", "A"],
            ["alert", "history", "-o", "json"],
            ["backup", backup],
        ):
            result = run([TOCSINCTL, url, f"--http.config.file={client}", *command])
            assert result.returncode == 0 or command[0] == "receiver", result
            texts.append(result.stdout + result.stderr)
        assert "/notification?" in texts[0] and "/notification?" in bodies[-1]

    for route in routes():
        if (route.method, route.role) == ("GET", "read"):
            path = route.path + "?filter=alertname=A"
            texts.append(server.request("GET", path, bearer("read")).body.decode("latin-1"))
    assert server.stop() == 0
    files = [pathlib.Path(backup), *(server.directory / "data").rglob("*")]
    texts += [path.read_bytes().decode("latin-1") for path in files if path.is_file()]
    assert not re.search(r"/ack\?t=[0-9a-f]|" + target[-12:], "\n".join([server.output(), *texts]))


def test_path_needs_credentials_without_the_setting():
    server = Service(with_tokens())
    assert server.status("GET", "/ack?t=" + "0" * 60) == 401
    assert server.status("POST", "/ack", bearer("admin")) == 404


def test_extensions_file_turns_links_on_without_a_reload():
    sink, extensions = Sink(), replace_file(scratch() + "/extensions.yml", "")
    hook = {"name": "first", "webhook_configs": [{"url": sink.url}]}
    config = {"route": {"receiver": "first", "group_wait": "0s"}, "receivers": [hook]}
    server = Linked(config, flags=[f"--config.extensions-file={extensions}"])
    server.sink = sink
    settings = {"name": "first", "ack_link": True, "message_style": "actionable"}
    replace_file(extensions, {"global": {"ack_link_url": PUBLIC}, "receivers": [settings]})
    wait_for("the settings", lambda: server.status("GET", "/ack") == 403)
    assert server.open("POST", server.notify(alert("A")))[0] == 200


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (QUIET + f"global: {{ack_link_url: '{PUBLIC}'}}", "global.ack_link_url needs a key"),
        (QUIET.replace("name: none", "name: none, ack_link: true"), "needs ack_link_url in global"),
        (QUIET + f"global: {{ack_link_url: '{PUBLIC}/?a=b'}}", "without credentials, a query"),
        (QUIET + "global: {ack_link_url: 'https://a:b@example.com'}", "without credentials"),
    ],
)
def test_incomplete_setting_is_an_error(text, error):
    directory = scratch()
    command = [TOCSIN, "--config.file=" + replace_file(directory + "/tocsin.yml", text)]
    command += [f"--storage.path={directory}/data", "--cluster.listen-address="]
    for flag in ("--config.check", "--web.listen-address=127.0.0.1:0"):
        result = run([*command, flag])
        assert result.returncode != 0 and error in result.stdout + result.stderr, result
