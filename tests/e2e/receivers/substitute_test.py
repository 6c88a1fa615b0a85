"""Tests that a group is notified although its configured message cannot be delivered. The
imitations enforce the limits in the API documentation of each service.
"""

import email
import email.policy
import json
import re
import time
from collections import defaultdict
from pathlib import Path
from xml.etree import ElementTree

import pytest

from harness.cluster_lib import Cluster
from harness.base import (
    TOCSIN,
    TOCSINCTL,
    Server,
    alert,
    call,
    free_port,
    get_json,
    post_alerts,
    run,
    samples,
    wait_for,
)
from harness.http_lib import HttpHandler, HttpServer
from harness.shadow_lib import report, start_member, start_shadow
from harness.smtp_lib import SmtpServer

AWKWARD = 'node_exporter <b> & *[x](y) `\\ "é🔥" \x01\r\nBcc: @all'
BROKEN = "{{ .Missing }}"

# These templates work for one alert. For several, they fail, are blank, or grow without a limit.
SLICED = "{{ slice .CommonLabels.instance 0 3 }} {{ .CommonLabels.alertname }}"
COMMON = "{{ .CommonAnnotations.summary }}"
LISTED = "{{ range .Alerts }}{{ .Annotations.summary }} {{ .Annotations.description }}\n{{ end }}"
SEVERITY = "{{ .CommonLabels.severity }}"
PRIORITY = "{{ range .Alerts }}{{ .Labels.priority }}{{ end }}"


# Each of these functions returns the text that people see, and raises an error for a request
# that its service refuses.


def read_slack(body):
    [attachment] = body["attachments"]
    assert body["channel"] == "#ops"
    assert all(action["text"] and action["url"] for action in attachment.get("actions", []))
    return attachment.get("title", "") + attachment["text"][:8000]


def read_msteams(body):
    assert body["text"].strip() or body["summary"].strip()
    return body["title"] + body["text"]


def read_msteamsv2(body):
    return " ".join(block["text"] for block in body["attachments"][0]["content"]["body"])


def read_discord(body):
    [embed] = body["embeds"]
    assert len(body["content"]) <= 2000
    assert len(embed["title"]) <= 256 and len(embed["description"]) <= 4096
    assert (embed["title"] + embed["description"]).strip()
    return embed["title"] + embed["description"]


def read_telegram(body):
    text = body["text"]
    if body["parse_mode"] == "HTML":
        text = "".join(ElementTree.fromstring(f"<p>{text.replace(chr(1), '')}</p>").itertext())
    else:
        markup = re.sub(r"\\[ -~]|\[[^\[\]]+\]\([^()]+\)", "", text)
        assert all(markup.count(marker) % 2 == 0 for marker in "_*`")
        assert body["parse_mode"] == "Markdown" or not re.search(r"[\[\]()>#+=|{}.!-]", markup)
    assert body["chat_id"] == "7" and 0 < len(text.strip()) <= 4096
    return text


def read_pagerduty(body):
    payload = body["payload"]
    assert body["routing_key"] == "key"
    assert 0 < len(payload["summary"].strip()) <= 1024 and payload["source"].strip()
    assert payload["severity"] in ("critical", "error", "warning", "info")
    assert all(link["href"].startswith("http") for link in body.get("links", []))
    return payload["summary"]


def read_opsgenie(body):
    assert len(body["source"]) <= 100
    if "alias" not in body:
        return ""
    assert body["responders"] == [{"name": "ops", "type": "team"}]
    assert 0 < len(body["message"].strip()) <= 130 and len(body.get("description", "")) <= 15000
    assert re.fullmatch("P[1-5]", body.get("priority", "P3"))
    assert len(body.get("tags", [])) <= 20
    assert sum(len(key + value) for key, value in body["details"].items()) <= 8000
    return body["message"]


TEAM = "{{ .CommonLabels.team }}"

# For each service: its imitation, the key of its URL, and its destination.
SERVICES = {
    "slack": (read_slack, "api_url", {"channel": "#" + TEAM}),
    "msteams": (read_msteams, "webhook_url", {}),
    "msteamsv2": (read_msteamsv2, "webhook_url", {}),
    "discord": (read_discord, "webhook_url", {}),
    "telegram": (read_telegram, "api_url", {"bot_token": "key", "chat_id": 7}),
    "pagerduty": (read_pagerduty, "url", {"routing_key": "key"}),
    "opsgenie": (
        read_opsgenie,
        "api_url",
        {"api_key": "key", "responders": [{"name": TEAM, "type": "team"}]},
    ),
    "webhook": (str, "url", {}),
}


class Services:
    """Imitates a service for each row of (kind, settings). The results are indexed by row.
    `refuse(text)` can return a status for a request.
    """

    def __init__(self, *rows, refuse=lambda text: None):
        self.requests, self.accepted = defaultdict(list), defaultdict(list)
        self.incidents = set()
        self.rows, self.refuse, self.smtp = rows, refuse, SmtpServer(size_max=300_000)
        receive = self.receive

        class Handler(HttpHandler):
            def do_POST(self):
                status = receive(self.path, self.read_body())
                reply = json.dumps({"ok": status == 200, "error_code": status}).encode()
                self.respond(status, b"ok" if "slack" in self.path else reply)

        self.url = HttpServer(Handler).url

    def receive(self, path, raw):
        row, body = int(path.split("/")[1]), json.loads(raw)
        kind = self.rows[row][0]
        self.requests[row].append(body)
        if status := self.refuse(raw.decode()):
            return status
        if kind.startswith("msteams") and len(raw) > 28 * 1024:
            return 202  # Teams discards the message later.
        if len(raw) > 512_000:
            return 413
        try:
            text = SERVICES[kind][0](body)
        except AssertionError, KeyError, ElementTree.ParseError:
            return 422 if kind == "opsgenie" else 400

        key = body.get("dedup_key") or body.get("alias")
        if "/close" in path or body.get("event_action") == "resolve":
            self.incidents.discard((row, key or path.split("/")[-2]))
        elif key:
            self.incidents.add((row, key))
        self.accepted[row].append((text, body))
        return 200

    def messages(self, row):
        """Returns the visible text and the whole of each message that was accepted."""
        if self.rows[row][0] != "email":
            return self.accepted[row]
        mails = [
            email.message_from_bytes(mail["message"], policy=email.policy.default)
            for mail in self.smtp.mails
            if f"TO:<ops{row}@example.org>" in mail["to"]
        ]
        return [(mail["Subject"], mail.get_body().get_content()) for mail in mails]

    def wait(self, row, name="Down"):
        """Returns the first message that names the alert."""
        return wait_for(
            f"{name} at {self.rows[row]}",
            lambda: [body for text, body in self.messages(row) if name in text],
            deadline=60,
            every=0.1,
        )[0]

    def config(self, interval="1h", **members):
        """Returns a configuration with the receiver "all", to which `members` are added."""
        receiver = defaultdict(list, name="all", **members)
        for row, (kind, settings) in enumerate(self.rows):
            if kind == "email":
                base = {
                    "to": f"ops{row}@example.org",
                    "from": "tocsin@example.org",
                    "smarthost": f"127.0.0.1:{self.smtp.port}",
                    "require_tls": False,
                }
            else:
                _, url_key, destination = SERVICES[kind]
                base = {url_key: f"{self.url}/{row}/{kind}/", **destination}
            receiver[f"{kind}_configs"].append(base | settings)
        timers = {"group_wait": "1s", "group_interval": interval}
        route = {"receiver": "all", "group_by": ["alertname"], **timers}
        return json.dumps({"route": route, "receivers": [receiver]})


def outage(count, name="Down", ends=None):
    """Returns alerts of which only the last is critical."""
    levels = [[("warning", "P3"), ("none", "none"), ("", "")][n % 3] for n in range(count - 1)]
    return [
        alert(
            name,
            {"instance": f"db_{n:04}", "team": "ops", "severity": severity, "priority": priority},
            {"summary": f"{name} at db_{n}", "description": AWKWARD},
            ends=ends,
        )
        for n, (severity, priority) in enumerate([*levels, ("critical", "P1")])
    ]


def statuses(server, member):
    """Returns a member of each integration that has it on the Status page."""
    integrations = get_json(server.port, "/api/v2/tocsin/integrations")["integrations"]
    return [integration[member] for integration in integrations if member in integration]


def ctl(server, *arguments):
    return run([TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", *arguments])


def send_test(server):
    return run(
        [TOCSINCTL, "receiver", "test", "all", "--send", f"--config.file={server.config_path}"]
    )


def total(server, metric):
    return sum(value for name, value in samples(server.port).items() if name.startswith(metric))


DEFAULT_ROWS = [(kind, {}) for kind in [*SERVICES, "email"] if kind != "webhook"]
FRAGILE_ROWS = [
    ("slack", {"title": SLICED}),
    ("slack", {"actions": [{"type": "button", "text": SLICED, "url": "http://a/"}]}),
    ("msteams", {"title": SLICED}),
    ("msteams", {"summary": COMMON, "text": COMMON}),
    ("msteamsv2", {"title": SLICED}),
    ("msteamsv2", {"text": LISTED}),
    ("discord", {"content": SLICED}),
    ("discord", {"title": COMMON, "message": COMMON}),
    ("telegram", {"message": SLICED}),
    ("telegram", {"message": COMMON}),
    ("telegram", {"message": LISTED, "parse_mode": "Markdown"}),
    ("telegram", {"message": LISTED, "parse_mode": "MarkdownV2"}),
    ("email", {"headers": {"Subject": SLICED, "X-Host": SLICED}}),
    ("email", {"html": "", "text": SLICED}),
    ("pagerduty", {"severity": SEVERITY}),
    ("pagerduty", {"description": COMMON, "source": COMMON, "links": [{"href": COMMON + "/"}]}),
    ("pagerduty", {"details": {"host": SLICED, "ratio": ".inf"}, "class": SLICED}),
    ("opsgenie", {"priority": PRIORITY}),
    (
        "opsgenie",
        {"message": COMMON, "tags": "{{ range .Alerts }}{{ .Labels.instance }},{{ end }}"},
    ),
    ("opsgenie", {"source": SLICED, "details": {"a": LISTED, "b": LISTED, "c": LISTED}}),
]


@pytest.mark.parametrize("count", [1, 2, 30, 1000])
def test_every_group_is_named_and_every_incident_is_closed(count):
    services = Services(*DEFAULT_ROWS, *FRAGILE_ROWS)
    server = Server(services.config(interval="1s"))
    post_alerts(server.port, *outage(count))
    for row, (_, settings) in enumerate(services.rows):
        body = services.wait(row)
        assert "out of range" not in str(body)
        assert "severity" not in settings or body["payload"]["severity"] == "critical"
        assert "priority" not in settings or body["priority"] == "P1"
        if count > 1 and SLICED in str(settings):
            assert "the configured message could not be rendered" in str(body), settings

    pagers = [kind for kind, _ in services.rows if kind in ("pagerduty", "opsgenie")]
    assert len(services.incidents) == len(pagers)
    post_alerts(server.port, *outage(count, ends=time.time()))
    wait_for("the resolutions", lambda: not services.incidents, deadline=60)


def test_substitute_keeps_the_optional_fields_that_work(tmp_path):
    """A template file breaks the default titles."""
    (tmp_path / "own.tmpl").write_text('{{ define "__subject" }}{{ .Missing }}{{ end }}')
    services = Services(
        ("pagerduty", {"class": "x" + BROKEN, "group": TEAM, "details": {"a": BROKEN, "b": TEAM}}),
        ("discord", {"content": "@here " + LISTED}),
    )
    config = json.loads(services.config()) | {"templates": [str(tmp_path / "own.tmpl")]}
    post_alerts(Server(json.dumps(config)).port, *outage(200))
    payload = services.wait(0)["payload"]
    assert "class" not in payload and "a" not in payload["custom_details"]
    assert payload["group"] == payload["custom_details"]["b"] == "ops"
    assert services.wait(1)["content"].startswith("@here")


def test_slack_substitute_keeps_the_mentions_that_alertmanager_would_send():
    services = Services(
        ("slack", {"text": "<!channel> call 555", "footer": SLICED}),
        ("slack", {"text": "<!subteam^S1> " + SLICED}),
    )
    post_alerts(Server(services.config()).port, *outage(30))
    for row, mention in enumerate(["<!channel> call 555", "<!subteam^S1>"]):
        text = services.wait(row)["attachments"][0]["text"]
        assert "Substitute" in text and mention in text


def test_substitute_shows_only_values_that_the_template_prints_whole():
    """Each message exceeds Telegram's limit. Only the alert of db69 is public."""
    host, text = "{{ .Labels.instance }} ", ".Annotations.description"
    lines = [
        host + '{{ %s | reReplaceAll "password=[^ ]+" "password=***" }}' % text,
        host + '{{ printf "%%.20s" %s }}' % text,
        host + '{{ .Missing }}{{ index (splitList " password" %s) 0 }}' % text,
        '{{ if eq .Labels.public "yes" }}%s{{ %s | toJson }}{{ end }}' % (host, text),
        "{{ .Labels.alertname }}",
    ]
    messages = ["{{ range .Alerts }}%s %s\n{{ end }}" % (line, "-" * 60) for line in lines]
    services = Services(*(("telegram", {"message": message}) for message in messages))
    alerts = [
        alert(
            "Down",
            {"instance": f"db{n}", "public": "yes" if n == 69 else "no"},
            {"description": f'The <login> as "é" failed\nwith password=hush{n}'},
        )
        for n in range(70)
    ]
    post_alerts(Server(services.config()).port, *alerts)

    texts = [services.wait(row, "Substitute")["text"] for row in range(len(lines))]
    texts = [re.sub("<a [^>]*>", "", text) for text in texts]
    for text in texts[:3]:
        assert "hush" not in text and len(set(re.findall(r"instance=db\d+", text))) == 70
    assert re.findall(r"db\d+|hush\d+", texts[3]) == ["db69", "hush69"]
    assert "and 69 more" in texts[3]
    assert texts[4].count("Down") == 1 and not re.search(r"db\d+\b|hush", texts[4])


def test_slack_web_api_refuses_a_size_with_status_200():
    accepted = []

    class WebApi(HttpHandler):
        def do_POST(self):
            body = self.read_body()
            reply = {"ok": True} if len(body) < 40_000 else {"ok": False, "error": "msg_too_long"}
            if reply["ok"]:
                accepted.append(body)
            self.respond(200, json.dumps(reply).encode(), Content_Type="application/json")

    services = Services(("slack", {"text": LISTED, "api_url": HttpServer(WebApi).url}))
    post_alerts(Server(services.config()).port, *outage(1000))
    assert b"Down" in wait_for("the substitute", lambda: accepted, deadline=60)[0]


def test_invalid_level_follows_the_most_severe_alert():
    # The severity and priority of each alert, and those of the group's messages.
    cases = {
        "Lowest": ([("none", "none")], ("info", "P5")),
        "Unknown": ([("sev1", "urgent"), ("info", "P5")], ("error", None)),
        "Minor": ([("low", "low")], ("info", "P4")),
        "Mixed": ([("page", "high"), ("medium", "medium")], ("critical", "P2")),
        "Tied": ([("Warning", "P4"), ("Warning", "P2")], ("warning", "P2")),
    }
    services = Services(("pagerduty", {"severity": SEVERITY}), ("opsgenie", {"priority": PRIORITY}))
    server = Server(services.config())
    for name, (levels, _) in cases.items():
        labels = [{"team": "ops", "severity": s, "priority": p} for s, p in levels]
        post_alerts(server.port, *(alert(name, each) for each in labels))
    for name, (_, expected) in cases.items():
        severity = services.wait(0, name)["payload"]["severity"]
        assert (severity, services.wait(1, name).get("priority")) == expected


def test_broken_destination_gets_no_substitute():
    services = Services(
        ("slack", {"channel": "#other" + BROKEN}),
        ("pagerduty", {"routing_key": "key" + BROKEN}),
        ("opsgenie", {"api_key": "key" + BROKEN}),
        ("opsgenie", {"responders": [{"name": BROKEN, "type": "team"}]}),
        ("email", {"to": "a@example.org" + BROKEN}),
        ("webhook", {"payload": {"text": BROKEN}}),
    )
    server = Server(services.config())
    post_alerts(server.port, *outage(1))
    wait_for("the failures", lambda: len(statuses(server, "error")) == len(services.rows))

    # Alertmanager sends what it could render to Slack.
    assert list(services.requests) == [0] and not services.smtp.sessions
    assert "Substitute" not in str(services.requests)


@pytest.mark.parametrize("status, requests", [(400, 2), (401, 1), (404, 1)])
def test_wrong_key_costs_at_most_one_more_request(status, requests):
    kinds = ["webhook", "slack", "msteams", "msteamsv2", "discord", "pagerduty", "opsgenie"]
    services = Services(*((kind, {}) for kind in kinds), refuse=lambda text: status)
    server = Server(services.config())
    post_alerts(server.port, *outage(1))
    wait_for("the failures", lambda: len(statuses(server, "error")) == len(kinds))
    assert [len(services.requests[row]) for row in range(7)] == [1] + [requests] * 6


def test_rejected_substitute_is_followed_by_alertmanagers_message():
    services = Services(("telegram", {}), refuse=lambda text: "Substitute" in text and 400)
    post_alerts(Server(services.config()).port, *outage(30))
    services.wait(0, "exceeds Telegram limits")
    assert len(services.requests[0]) == 2


def test_rejected_actionable_style_ends_in_a_substitute():
    services = Services(("pagerduty", {"severity": SEVERITY}))
    post_alerts(Server(services.config(message_style="actionable")).port, *outage(2))
    assert "the configured message was rejected" in str(services.wait(0))
    assert len(services.requests[0]) == 3


@pytest.mark.parametrize(
    "everywhere, own, expected",
    [
        (False, None, "exceeds Telegram limits"),
        (None, False, "exceeds Telegram limits"),
        (False, True, "the configured message was too large"),
    ],
)
def test_extension_key_turns_substitutes_off(tmp_path, everywhere, own, expected):
    extensions = {
        "global": {"substitute_message": everywhere},
        "receivers": [{"name": "all", "substitute_message": own}],
    }
    (tmp_path / "e.yml").write_text(json.dumps(extensions))
    services = Services(("telegram", {}))
    server = Server(services.config(), extra=[f"--config.extensions-file={tmp_path}/e.yml"])
    post_alerts(server.port, *outage(30))
    services.wait(0, expected)
    assert "substitute_message" not in get_json(server.port, "/api/v2/status")["config"]["original"]


def test_three_replicas_send_one_substitute_and_show_the_error():
    services = Services(("slack", {"title": SLICED}), ("pagerduty", {"severity": SEVERITY}))
    cluster = Cluster("tocsin", "tocsin", "tocsin", config=services.config())
    for node in cluster.nodes:
        post_alerts(node.port, *outage(2))
    services.wait(0), services.wait(1)

    # A later message that works must not hide the mistake.
    for node in cluster.nodes:
        post_alerts(node.port, *outage(1, "Single"))
    assert "Substitute" not in str([services.wait(0, "Single"), services.wait(1, "Single")])
    time.sleep(2 * cluster.peer_timeout)  # The last replica would have sent by now.
    assert [len(services.messages(row)) for row in (0, 1)] == [2, 2]

    assert sum(total(node, "tocsin_notification_substitutes_total") for node in cluster.nodes) == 2
    log = "".join(node.output() for node in cluster.nodes)
    for error in ("out of range", "status code 400"):
        assert re.search(f"Sent a substitute.*{error}", log)
        for node in cluster.nodes:
            assert error in str(statuses(node, "warning"))
            why = " ".join(ctl(node, "alert", "why", "Down", "severity=critical").stdout.split())
            assert "was notified" in why and error in why


def test_receiver_test_and_shadow_report_a_failed_template():
    services, address = Services(("discord", {"title": BROKEN})), f"127.0.0.1:{free_port()}"
    production = start_member(services.config(), address, binary=TOCSIN)
    code, out, _ = send_test(production)
    assert code == 1 and "Missing" in out and "a substitute takes its place" in out
    assert len(services.requests[0]) == 1

    shadow = start_shadow(services.config(), [address])
    post_alerts(shadow.port, *outage(1))
    wait_for("the error", lambda: "field Missing" in str(report(shadow)), deadline=60, every=0.2)


def test_rejected_recipients_raise_an_alert_and_do_not_stop_the_others():
    services = Services(
        ("email", {"to": "gone@example.org, ops0@example.org"}),
        ("email", {"to": "ops1@example.org, left@example.org"}),
    )
    services.smtp.unknown = ["gone@example.org", "left@example.org"]
    flags = ["--alerts.builtin=on", "--alerts.builtin-keep-firing-for=3s"]
    config = json.loads(services.config(interval="1s"))
    config["route"]["routes"] = [{"matchers": ["alertname=~Tocsin.*"], "repeat_interval": "1s"}]
    server = Server(json.dumps(config), extra=flags)
    post_alerts(server.port, *outage(1))

    def builtin():
        return get_json(server.port, "/api/v2/alerts?filter=alertname%3DTocsinRecipientRejected")

    wait_for("both addresses", lambda: all(a in str(builtin()) for a in services.smtp.unknown))
    services.wait(0, "TocsinRecipientRejected")
    assert "gone@example.org (550 5.1.1 no such user)" in str(statuses(server, "warning"))
    assert total(server, "alertmanager_notifications_failed_total") >= 2
    code, out, _ = send_test(server)
    assert code == 1 and "rejected recipients gone@example.org" in out

    # The repeated emails about the alert have the same recipients, and must not prolong it.
    wait_for("the end of the alert", lambda: not builtin(), deadline=40, every=0.5)
    for row in (0, 1):
        assert sum("Down" in subject for subject, _ in services.messages(row)) == 1


def refusing_services(refuses):
    """Returns services with one email to a team and to a pager, and a function that counts the
    mails of both. `refuses(hello)` decides whether the server denies relaying to the pager.
    """
    addresses = ["team@example.org", "pager@example.net"]
    services = Services(("email", {"to": "gone@example.org, " + ", ".join(addresses)}))
    services.smtp.unknown = ["gone@example.org"]
    services.smtp.refuses = lambda hello, address: address == addresses[1] and refuses(hello)

    def counts():
        return [sum(f"TO:<{a}>" in mail["to"] for mail in services.smtp.mails) for a in addresses]

    return services, counts


def test_brief_refusal_delays_the_mail_to_all_recipients():
    services, counts = refusing_services(lambda hello: len(services.smtp.sessions) < 3)
    server = Server(services.config())
    post_alerts(server.port, *outage(1))
    wait_for("the mail", lambda: services.smtp.mails, deadline=20)
    assert counts() == [1, 1]


def test_refused_recipient_is_retried_alone_after_a_reload():
    """The flush lasts ten seconds, so the team gets its mail after five."""
    services, counts = refusing_services(lambda hello: hello != "allowed")
    server = Server(services.config(interval="10s"))
    post_alerts(server.port, *outage(1))
    wait_for("the mail to the team", lambda: counts() == [1, 0], deadline=20, every=0.05)

    services.rows[0][1]["hello"] = "allowed"
    Path(server.config_path).write_text(services.config(interval="10s"))
    assert call(server.port, "POST", "/-/reload").status == 200
    wait_for("the mail to the pager", lambda: counts() == [1, 1])
    wait_for("the timeline", lambda: ", late to" in ctl(server, "alert", "why", "Down").stdout)
    assert "pager@example.net (554 5.7.1" in ctl(server, "alert", "why", "Down").stdout
    assert total(server, "alertmanager_notifications_failed_total") == 1


def test_skipped_recipient_gets_the_mail_after_a_restart():
    services, counts = refusing_services(lambda hello: False)
    services.smtp.unknown.append("pager@example.net")
    server = Server(services.config(interval="1s"))
    post_alerts(server.port, *outage(1))
    wait_for("the mail to the team", lambda: counts() == [1, 0])
    server.stop()
    stored = Path(server.storage, "nflog").read_bytes()
    assert b"tocsin.reached" in stored and b"example." not in stored

    services.smtp.unknown.remove("pager@example.net")
    server.restart()
    wait_for("the mail to the pager", lambda: counts() == [1, 1])

    # Removing the address that stays unknown ends the attempts without a failure.
    failures = total(server, "alertmanager_notification_requests_failed_total")
    services.rows[0][1]["to"] = "team@example.org, pager@example.net"
    Path(server.config_path).write_text(services.config(interval="1s"))
    assert call(server.port, "POST", "/-/reload").status == 200
    flushes = total(server, "alertmanager_nflog_queries_total")
    wait_for("flushes", lambda: total(server, "alertmanager_nflog_queries_total") > flushes + 2)
    assert total(server, "alertmanager_notification_requests_failed_total") == failures
    assert counts() == [1, 1] and "no recipient" not in server.output()


def test_rejected_recipient_is_critical_only_for_an_urgent_firing_alert():
    settings = {"to": "gone@example.org, ops0@example.org", "send_resolved": True}
    services = Services(("email", settings))
    services.smtp.unknown = ["gone@example.org"]
    server = Server(services.config(interval="1s"), extra=["--alerts.builtin=on"])

    def severities():
        found = get_json(server.port, "/api/v2/alerts?filter=alertname%3DTocsinRecipientRejected")
        return sorted(each["labels"]["severity"] for each in found)

    ended = alert("Minor", {"severity": "critical"}, ends=time.time() - 1)
    post_alerts(server.port, ended, alert("Minor", {"severity": "warning"}))
    assert wait_for("the warning", severities) == ["warning"]
    post_alerts(server.port, alert("Major", {"severity": "high"}))
    wait_for("the critical alert", lambda: severities() == ["critical", "warning"])
