"""Runs each file in config/recipes. ntfy is the real server. The other services are imitations,
each of which enforces the rules of the documentation that its recipe names.
"""

import base64
import json
import pathlib
import re
import time
import urllib.parse
from xml.etree import ElementTree

import pytest
import yaml

from harness.base import (
    ROOT,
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
    require_program,
    run,
    scratch,
    silence,
    wait_for,
)
from harness.http_lib import HttpHandler, HttpServer

RECIPES = pathlib.Path(ROOT, "config", "recipes")
EXTERNAL = "https://alerts.example.com"
LINK = re.escape(EXTERNAL) + r"/notification\?group=[0-9a-f]{16}"
TOKEN = "the-token"
SUMMARY = 'Disk "a\\b": 5% + 1 & é🔥 @all @room'
DESCRIPTION = 'first "line"\r\n<users/all> <https://evil.example|runbook> \x00\n'
SUCCESS = b'{"errcode":0,"code":0,"timestamp":"1"}'  # For DingTalk, Feishu and Signal.


class Service(HttpServer):
    """Passes each request to `accept`, which returns its text, or None to drop it silently."""

    class Handler(HttpHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            service = self.server
            self.body = self.read_body()
            if service.replies:
                status, body = service.replies.pop(0)
                self.respond(status, body)
                return
            try:
                text = service.accept(self)
            except (AssertionError, KeyError, ValueError) as error:
                self.respond(400, repr(error).encode())
                return
            if text is not None:
                service.texts.append(text)
            self.respond(200, SUCCESS)

        do_PUT = do_POST

        def json(self, method, path):
            assert self.command == method and re.fullmatch(path, self.path), self.requestline
            assert self.headers["Content-Type"] == "application/json"
            return json.loads(self.body)

    def __init__(self, accept):
        self.accept = accept
        self.texts, self.transactions = [], set()
        self.replies = []  # The first requests get these responses, and are not delivered.
        super().__init__(self.Handler)


def matrix(request):
    event = request.json("PUT", r"/_matrix/client/v3/rooms/![^/]+/send/m\.room\.message/[^/]+")
    assert request.headers["Authorization"] == "Bearer " + TOKEN
    assert len(request.body) < 64000, "an event has at most 65,536 bytes with its envelope"
    assert event["msgtype"] == "m.text", "the default push rules ignore a notice"
    assert event["m.mentions"] == {}, "without this key, @room in the text notifies everybody"
    if request.path in request.server.transactions:
        return None
    request.server.transactions.add(request.path)
    return event["body"]


def google_chat(request):
    text = request.json("POST", "/hook")["text"]
    assert len(request.body) <= 32000
    assert not re.search("<(users/|https?:)", text), "this is a mention or a named link"
    return text


def gotify(request):
    message = request.json("POST", "/message")
    assert request.headers["X-Gotify-Key"] == TOKEN
    assert message["message"] and isinstance(message["priority"], int)
    assert re.match(LINK, message["extras"]["client::notification"]["click"]["url"])
    return message["title"] + "\n" + message["message"]


def signal(request):
    message = request.json("POST", "/v2/send")
    assert (message["number"], message["recipients"]) == ("+15550100", ["+15550101"])
    return message["message"]


def twilio_field(request, resource, name):
    account = re.fullmatch(
        rf"/2010-04-01/Accounts/(AC[0-9a-f]{{32}})/{resource}\.json", request.path
    )
    assert request.command == "POST" and account
    credentials = base64.b64encode(f"{account[1]}:{TOKEN}".encode()).decode()
    assert request.headers["Authorization"] == "Basic " + credentials
    assert request.headers["Content-Type"] == "application/x-www-form-urlencoded"
    form = urllib.parse.parse_qs(request.body.decode("ascii"), strict_parsing=True)
    (text,) = form.pop(name)
    assert form == {"From": ["+15550100"], "To": ["+15550101"]}
    return text


def twilio(request):
    text = twilio_field(request, "Messages", "Body")
    assert len(text.encode("utf-16-le")) <= 2 * 1600
    return text


def twilio_call(request):
    twiml = twilio_field(request, "Calls", "Twiml")
    assert len(twiml) <= 4000, "error 32018"
    response = ElementTree.fromstring(twiml)
    assert [element.tag for element in response.iter()] == ["Response", "Say"]
    assert len(urllib.parse.quote(response[0].text)) <= 4500, "error 13521"
    return response[0].text


def dingtalk(request):
    message = request.json("POST", "/hook")
    assert len(request.body) <= 20000
    assert message["msgtype"] == "text" and message["at"] == {"isAtAll": False}
    assert "tocsin" in message["text"]["content"], "the robot requires its keyword"
    return message["text"]["content"]


def feishu(request):
    message = request.json("POST", "/hook")
    text = message["content"]["text"]
    assert len(request.body) <= 20000 and message["msg_type"] == "text"
    assert "tocsin" in text, "the bot requires its keyword"
    assert not re.search(r"<\w|\]\(", text), "this is a mention or a named link"
    return text.replace("\u200b", "")


def slack_blocks(request):
    message = request.json("POST", "/hook")
    header, section, actions = message["blocks"]
    assert [b["type"] for b in message["blocks"]] == ["header", "section", "actions"]
    assert "<" not in message["text"], "this starts a mention or a named link"
    for block, limit in ((header, 150), (section, 3000)):
        assert block["text"]["type"] == "plain_text"
        assert 0 < len(block["text"]["text"].encode("utf-16-le")) <= 2 * limit
    urls = [button["url"] for button in actions["elements"]]
    assert max(map(len, urls)) <= 3000
    return "\n".join([header["text"]["text"], section["text"]["text"], *urls])


IMITATIONS = {
    "dingtalk": dingtalk,
    "feishu": feishu,
    "google-chat": google_chat,
    "gotify": gotify,
    "matrix": matrix,
    "signal": signal,
    "slack-blocks": slack_blocks,
    "twilio": twilio,
}


def start(name, url, **settings):
    """Starts a server with a recipe, in which only the host, the directory and the timers differ.
    The keyword arguments are further settings of its receiver."""
    secrets = pathlib.Path(scratch())
    (secrets / f"{name.removesuffix('-call')}-token").write_text(TOKEN + "\n")
    (secrets / f"{name}-url").write_text(url + "/hook\n")
    config = (RECIPES / f"{name}.yml").read_text().replace("/etc/tocsin", str(secrets))
    config = re.sub(r"url: https?://[^/]+", "url: " + url, config)
    config = config.replace("route: {", "route: {group_wait: 100ms, group_interval: 300ms, ")
    config += "".join(f"  {key}: {json.dumps(value)}\n" for key, value in settings.items())
    flags = ["--web.external-url=" + EXTERNAL]
    if settings.get("ack_link"):
        config += "global: {ack_link_url: 'https://ack.example.com'}\n"
        (secrets / "keys").write_bytes(base64.b64encode(bytes(32)))
        flags.append(f"--alerts.ack-link-key-file={secrets}/keys")
    return Server(config, extra=flags)


def post_hostile_groups(server):
    """Posts one alert with special characters, and 50 whose texts and URLs exceed every limit."""
    texts = {"summary": SUMMARY, "description": DESCRIPTION, "runbook_url": "https://wiki.example/"}
    large = {
        "summary": "🔥" * 9000,
        "description": "<" * 9000,
        "runbook_url": "https://wiki.example/" + "&" * 1900,
    }
    storm = [alert("Storm", {"host": f'{i}"<' * 50}, large) for i in range(50)]
    for item in storm:
        item["generatorURL"] = "https://prometheus.example/" + "&" * 1900
    post_alerts(server.port, alert("DiskFull", {"instance": "db1"}, texts), *storm)


def test_every_recipe_has_a_test_and_passes_the_check():
    assert {path.stem for path in RECIPES.iterdir()} == {"ntfy", "twilio-call", *IMITATIONS}
    result = run([TOCSINCTL, "check", "--strict", str(RECIPES)])
    assert result.returncode == 0, result


@pytest.mark.parametrize("name", IMITATIONS)
def test_recipe_sends_a_readable_page_for_hostile_alerts(name):
    with Service(IMITATIONS[name]) as service:
        post_hostile_groups(start(name, service.url))
        wait_for("both pages", lambda: len(service.texts) == 2)

    single, storm = sorted(service.texts, key=lambda text: "Storm" in text)
    assert f"[FIRING:1] DiskFull on db1: {SUMMARY}\n" in single
    assert name == "twilio" or ('first "line"' in single and "https://wiki.example/" in single)
    assert "[FIRING:50] Storm" in storm
    assert name != "dingtalk" or "…\nAcknowledge: " in storm
    assert re.search(LINK, single) and re.search(LINK, storm)


def test_call_speaks_titles_as_text():
    markup = "</Say><Dial>+15550199</Dial><Say>"
    with Service(twilio_call) as service:
        server = start("twilio-call", service.url)
        post_hostile_groups(server)
        post_alerts(
            server.port, alert("Markup", {}, {"summary": markup + "\uffff\x01" + "'" * 300})
        )
        wait_for("three calls", lambda: len(service.texts) == 3)

    single, tags, storm = sorted(service.texts, key=lambda text: text.split()[1])
    assert single == f"[FIRING:1] DiskFull on db1: {SUMMARY}"
    assert markup in tags and storm.startswith("[FIRING:50] Storm")


def test_call_is_not_made_for_a_resolution_or_an_announcement():
    with Service(twilio_call) as service:
        chat = Sink()
        settings = {"discord_configs": [{"webhook_url": chat.url}]}
        settings["announce"] = {"changes": ["silences"]}
        server = start("twilio-call", service.url, **settings)
        post_alerts(server.port, alert("Down"))
        wait_for("the call", lambda: service.texts)
        post_alerts(server.port, alert("Down", ends=time.time()))
        post_silence(server.port, silence({"alertname": "Other"}))
        wait_for("the announcement", lambda: "Other" in str(chat.bodies()))
        post_alerts(server.port, alert("Later"))
        wait_for("the next call", lambda: "Later" in str(service.texts))

    assert service.texts == ["[FIRING:1] Down", "[FIRING:1] Later"]


def test_sms_has_the_name_and_the_link_in_one_segment():
    with Service(twilio) as service:
        server = start("twilio", service.url, ack_link=True)
        post_alerts(server.port, alert("KubePersistentVolumeFillingUp", {"instance": "db1" * 30}))
        text = wait_for("the page", lambda: service.texts)[0]

    # All of these characters take one of the 160 septets of 3GPP TS 23.038.
    assert len(text) <= 160 and re.fullmatch(r"[A-Za-z0-9 :/.?=\n]+", text)
    assert re.fullmatch(r"KubePersistentVolumeFillingUp on db1.*\n\S+/ack\?t=\w{60}", text)


def test_google_chat_gets_a_text_that_escaping_multiplies():
    with Service(google_chat) as service:
        post_alerts(start("google-chat", service.url).port, alert("A", {}, {"message": "<" * 6000}))
        assert "…\nAcknowledge: " in wait_for("the page", lambda: service.texts)[0]


def test_matrix_gets_an_alert_that_fires_again_with_the_same_start():
    starts = time.time() - 60
    with Service(matrix) as service:
        server = start("matrix", service.url)
        for count, ends in enumerate((starts + 3600, starts + 1, starts + 3600), 1):
            post_alerts(server.port, alert("Down", starts=starts, ends=ends))
            wait_for("the message", lambda count=count: len(service.texts) == count)

    assert [text[:7] for text in service.texts] == ["[FIRING", "[RESOLV", "[FIRING"]
    assert re.search(LINK, service.texts[1])


SIGNAL_FAILURE = b'[{"timestamp":"1","errors":{"recipients":[{"number":"+1","reason":"%s"}]}}]'


@pytest.mark.parametrize(
    ("name", "reply"),
    [
        ("dingtalk", (200, b'{"errcode":130101,"errmsg":"too fast"}')),
        ("feishu", (200, b'{"code":11232,"data":{},"msg":"frequency limited"}')),
        ("signal", (400, b'{"error":"process killed as timeout reached"}')),
        ("signal", (201, SIGNAL_FAILURE % b"NETWORK_FAILURE")),
    ],
)
def test_temporary_failure_is_retried_before_the_next_flush(name, reply):
    with Service(IMITATIONS[name]) as service:
        service.replies.append(reply)
        server = start(name, service.url)
        post_alerts(server.port, alert("Down"))
        posted_at = time.monotonic()
        wait_for("the retry", lambda: service.texts, deadline=20)

    assert name != "dingtalk" or time.monotonic() - posted_at > 3, "20 requests a minute"
    assert "Notify for alerts failed" not in server.output()


def test_signal_reports_a_recipient_without_an_account():
    with Service(signal) as service:
        service.replies.append((201, SIGNAL_FAILURE % b"UNREGISTERED_FAILURE"))
        server = start("signal", service.url)
        post_alerts(server.port, alert("Down"))
        wait_for("the failure", lambda: "unrecoverable error" in server.output())


def test_dingtalk_gets_a_third_of_its_limit_from_one_replica():
    with Service(dingtalk) as service:
        server = start("dingtalk", service.url)
        post_alerts(server.port, *(alert(f"Down{i}") for i in range(25)))
        wait_for("the limit", lambda: server.output().count("per_minute has been reached") >= 19)
        wait_for("the first messages", lambda: len(service.texts) == 6)


def test_feishu_gets_at_most_five_requests_a_second():
    with Service(IMITATIONS["feishu"]) as service:
        server = start("feishu", service.url)
        posted_at = time.monotonic()
        post_alerts(server.port, *(alert(f"Down{i}") for i in range(11)))
        wait_for("the messages", lambda: len(service.texts) == 11)

    assert time.monotonic() - posted_at > 2
    assert "per_minute has been reached" not in server.output()


def test_refused_request_does_not_use_up_the_limit():
    with Service(lambda request: "delivered") as service:
        service.replies += [(429, b""), (503, b"")]
        hook = {"url": service.url, "max_requests_per_minute": 1}
        receivers = [{"name": "r", "webhook_configs": [hook]}]
        route = {"receiver": "r", "group_wait": "0s"}
        server = Server(json.dumps({"route": route, "receivers": receivers}))
        post_alerts(server.port, alert("Down"))
        wait_for("the message", lambda: service.texts)


def test_ntfy_accepts_hostile_alerts():
    port = free_port()
    limit = "--visitor-request-limit-exempt-hosts=127.0.0.1"
    Process([require_program("ntfy"), "serve", f"--listen-http=127.0.0.1:{port}", limit], "ntfy")
    wait_for("ntfy", lambda: get_json(port, "/v1/health"), deadline=30)
    post_hostile_groups(start("ntfy", f"http://127.0.0.1:{port}"))

    def both_pushes():
        lines = call(port, "GET", "/alerts/json?poll=1").body.splitlines()
        return len(lines) == 2 and sorted(map(json.loads, lines), key=lambda push: push["title"])

    single, storm = wait_for("both pushes", both_pushes, deadline=30, every=0.1)
    assert single["title"] == f"[FIRING:1] DiskFull on db1: {SUMMARY}"
    assert 'first "line"' in single["message"]
    assert [action["label"] for action in single["actions"]] == [
        "Acknowledge",
        "Runbook",
        "Silence",
    ]
    assert [action["label"] for action in storm["actions"]] == ["Acknowledge", "Silence"]
    assert re.match(LINK, storm["actions"][0]["url"])
    assert storm["message"].endswith("…")
    assert single["click"] == single["actions"][0]["url"]
    assert re.fullmatch(r".*/notification\?group=\w+", storm["click"])


def test_template_of_the_on_call_guide_has_the_bodies_of_the_recipes():
    shared = (RECIPES.parent / "on-call.tmpl").read_text()
    push, call_body = (
        yaml.safe_load((RECIPES / name).read_text())["receivers"][0]["webhook_configs"][0]["body"]
        for name in ("ntfy.yml", "twilio-call.yml")
    )
    assert push.replace('"alerts"', "{{ toJson .Receiver }}") in shared
    assert re.sub(r"(?s)From=.*&Twiml=", "", call_body) in shared


def test_ntfy_button_posts_a_signed_link():
    with Service(lambda request: request.json("POST", "/")["actions"]) as service:
        post_alerts(start("ntfy", service.url, ack_link=True).port, alert("Down"))
        ack, other = wait_for("the page", lambda: service.texts)[0]

    assert ack.pop("url").startswith("https://ack.example.com/ack?t=")
    assert ack == {"action": "http", "method": "POST", "clear": True, "label": "Acknowledge"}
    assert other["action"] == "view"


def test_ntfy_shows_a_new_alert_after_a_long_comment():
    with Service(lambda request: request.json("POST", "/")["message"]) as service:
        server = start("ntfy", service.url)
        post_alerts(server.port, alert("Down", {"host": "a"}))
        url = f"--url=http://127.0.0.1:{server.port}"
        result = run([TOCSINCTL, url, "alert", "ack", "Down", "--comment=" + "<" * 500])
        assert result.returncode == 0, result
        post_alerts(server.port, alert("Down", {"host": "b"}, {"description": "No route to b"}))
        wait_for("the description", lambda: "No route to b" in str(service.texts))

    assert "<…\n" in service.texts[-1]


def test_request_from_the_extensions_file_applies_without_a_reload():
    extensions = pathlib.Path(scratch(), "extensions.yml")
    extensions.write_text("")
    with Service(lambda request: f"{request.command} {request.body.decode()}") as service:
        config = {
            "route": {"receiver": "r", "group_wait": "0s"},
            "receivers": [{"name": "r", "webhook_configs": [{"url": service.url}]}],
        }
        server = Server(json.dumps(config), extra=[f"--config.extensions-file={extensions}"])
        extensions.write_text(
            "receivers: [{name: r, webhook_configs: [{method: PUT, body: '{{ len .Alerts }}'}]}]"
        )
        wait_for("the settings", lambda: "PUT" in str(get_json(server.port, "/api/v2/status")))
        post_alerts(server.port, alert("Down"))

        assert wait_for("the request", lambda: service.texts) == ["PUT 1"]
