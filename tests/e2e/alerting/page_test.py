"""Pages that a responder sends. The expected values come from docs/guides/on-call.md."""

import datetime
import json
import pathlib
import re
import time

from harness.access_lib import ACCESS, bearer, client, token
from harness.base import (
    TOCSINCTL,
    Server,
    Sink,
    alert,
    get_json,
    post_alerts,
    post_silence,
    run,
    scratch,
    silence,
    wait_for,
)
from harness.cluster_lib import Cluster

PAGES = "/tocsin/oncall/pages"


def config(sink, **more):
    """The first member is on duty. No route leads to the rotation or to the expert."""
    hooked = lambda name, **rest: {
        "name": name,
        "webhook_configs": [{"url": sink.url + name}],
        **rest,
    }
    start = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    rotation = {"start": f"{start:%Y-%m-%d %H:%M}", "every": "1w", "receivers": ["first", "second"]}
    return json.dumps(
        {
            "route": {"receiver": "team", "group_wait": "0s", "group_interval": "1s"},
            "receivers": [
                hooked("team"),
                {
                    "name": "oncall",
                    "labels": {"team": "db"},
                    "rotation": rotation,
                    "escalation": [{"after": "2s", "receiver": "lead"}],
                },
                hooked("first", escalation=[{"after": "1s", "receiver": "first-call"}]),
                hooked("broken", fallback={"receiver": "expert", "after": "1m"}),
                hooked("chat", announce={"changes": ["silences"]}),
                {"name": "nowhere"},
                *map(hooked, ["second", "first-call", "lead", "expert"]),
            ],
            **more,
        }
    )


def messages(sink, receiver, status="firing"):
    return [b for b in sink.bodies() if (b["receiver"], b["status"]) == (receiver, status)]


def page(receiver, **more):
    return {"receiver": receiver, "comment": "Please <b>help", "createdBy": "ann", **more}


def firing(server):
    return get_json(server.port, "/api/v2/alerts")


def test_page_bypasses_routes_and_muting_and_escalates():
    sink = Sink(lambda n, path, body: 400 if path == "/broken" else 200)
    critical = ['severity="critical"']
    rules = [
        {"source_matchers": ['alertname="Outage"'], "target_matchers": critical},
        {"source_matchers": critical, "target_matchers": ['alertname="Small"']},
    ]
    heartbeats = [{"name": "beat", "timeout": "1h", "matchers": critical}]
    server = Server(config(sink, inhibit_rules=rules, heartbeats=heartbeats))
    api = client(server, {})
    post_silence(server.port, silence({"severity": "critical"}))
    post_alerts(server.port, alert("Outage"))

    api("POST", PAGES, page("oncall", link="#/notification?group=1"))
    (message,) = wait_for("the page", lambda: messages(sink, "first"))
    (sent,) = message["alerts"]
    assert (sent["labels"]["alertname"], sent["labels"]["team"]) == (
        "Page from ann to oncall",
        "db",
    )
    assert sent["annotations"]["summary"] == "Please <b>help"
    assert sent["generatorURL"] == message["externalURL"] + "/#/notification?group=1"
    wait_for("both steps", lambda: messages(sink, "first-call") and messages(sink, "lead"))

    for _ in range(2):
        api("POST", PAGES, page("broken"))
    wait_for("a fallback for each page", lambda: len(messages(sink, "expert")) == 2)

    post_alerts(server.port, alert("Small"))
    wait_for("the alert that no page inhibits", lambda: "Small" in str(messages(sink, "team")))
    assert "Page" not in str(messages(sink, "team")) and not messages(sink, "second")
    assert {a["status"]["state"] for a in firing(server)} == {"active"}
    assert "lastReceivedAt" not in str(api("GET", "/tocsin/heartbeats"))
    assert len(api("GET", "/silences")) == 1
    why = json.dumps(api("GET", "/tocsin/why?filter=team%3Ddb"))
    assert "first is on duty for oncall" in why and "silenced" not in why
    for report in ("routes", "groups", "activity", "noise"):
        api("GET", f"/tocsin/{report}")

    (announcement,) = wait_for("the announcement", lambda: messages(sink, "chat"), deadline=30)
    assert len(announcement["alerts"]) == 1


def test_page_survives_its_replica_and_ends_with_the_acknowledgement():
    sink = Sink(lambda n, path, body: 200 if is_up else 503)
    is_up = False
    cluster = Cluster(*["tocsin"] * 3, sink=sink, peer_timeout=1, config=config(sink))
    first, second, third = cluster.nodes
    url = f"--url=http://127.0.0.1:{first.port}"
    code, _, err = run([TOCSINCTL, url, "oncall", "page", "expert", "-a", "ann", "-c", "Hi"])
    assert code == 0, err
    (sent,) = wait_for("the page on a peer", lambda: firing(third))
    first.kill()
    attempts = len(sink.bodies())
    is_up = True
    wait_for("the page", lambda: len(sink.bodies()) > attempts, deadline=30)

    api = client(second, {})
    ack = api("POST", "/tocsin/acks", {"fingerprints": [sent["fingerprint"]], "createdBy": "bob"})
    wait_for("the end on the peers", lambda: not firing(second) and not firing(third))
    api("DELETE", f"/silence/{ack['id']}")
    first.restart()
    cluster.wait_whole()
    wait_for("the end on the restarted replica", lambda: not firing(first))
    assert not firing(second) and not firing(third)
    (incident,) = api("GET", "/tocsin/history")["incidents"]
    assert incident["labels"]["alertname"] == "Page from ann to expert"


def test_page_needs_the_role_and_the_scope_and_has_a_limit():
    sink = Sink()
    directory = pathlib.Path(scratch())
    access = {**ACCESS, "audit_log": True}
    tokens = [*ACCESS["access_control"]["tokens"], token("read", "read"), token("send", "send")]
    (directory / "access.yml").write_text(
        json.dumps({**access, "access_control": {"tokens": tokens}})
    )
    server = Server(config(sink), extra=[f"--web.access-file={directory}/access.yml"])
    admin, db = client(server, bearer("admin")), client(server, bearer("db"))

    for role in ("read", "send"):
        client(server, bearer(role))("POST", PAGES, page("second"), 403)
    db("POST", PAGES, page("expert"), 403)
    assert [r["name"] for r in db("GET", "/tocsin/oncall/receivers")] == [
        "oncall",
        "first",
        "second",
    ]
    admin("POST", PAGES, page("missing"), 404)
    assert "no integration" in admin("POST", PAGES, page("nowhere"), 400)
    assert "comment" in admin("POST", PAGES, page("second", comment=" "), 400)
    for link in ("https://example.com/#/", "#/a b", "#/<a>", "#/" + "a" * 2000):
        assert "link" in admin("POST", PAGES, page("second", link=link), 400)

    sent = db("POST", PAGES + "?requestId=1", page("second"))
    assert db("POST", PAGES + "?requestId=1", page("second")) == sent
    (message,) = wait_for("the page", lambda: messages(sink, "second"))
    assert message["commonLabels"]["alertname"] == "Page from db to second"
    audited = [line for line in server.output().splitlines() if sent["id"] in line]
    assert any("receiver=second" in line and "Please" in line for line in audited)
    db("POST", "/tocsin/acks", {"fingerprints": [sent["fingerprint"]]})

    for _ in range(9):
        db("DELETE", f"/silence/{db('POST', PAGES, page('second'))['id']}")
    assert "10 pages in an hour" in db("POST", PAGES, page("second"), 429)
    wait_for("the end of all pages", lambda: not admin("GET", "/alerts"))
    admin("POST", PAGES, page("second"))


def test_client_cannot_imitate_or_end_a_page():
    sink = Sink()
    server = Server(config(sink))
    api = client(server, {})
    sent = api("POST", PAGES, page("expert"))
    (real,) = wait_for("the page", lambda: firing(server))

    ended = {"labels": real["labels"], "endsAt": "2020-01-01T00:00:00Z"}
    imitation = {"labels": {**real["labels"], "__page__": "0/second"}}
    api("POST", "/alerts", [ended, imitation])
    wait_for("the imitation on the route", lambda: "0/second" in str(messages(sink, "team")))
    assert not messages(sink, "second")
    assert [a["updatedAt"] for a in firing(server) if "__page__" in a["labels"]] == [
        real["updatedAt"]
    ]

    record = api("GET", f"/silence/{sent['id']}")
    copy = {**silence({}), "matchers": record["matchers"]}
    assert "oncall/pages" in api("POST", "/silences", copy, 400)


def test_command_names_the_incident_and_the_member_and_ends_one_page():
    sink = Sink()
    server = Server(config(sink, **{"global": {"message_style": "actionable"}}))
    ctl = lambda *args: run([TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", *args])
    send = lambda *args: ctl("oncall", "page", *args, "-v", "-a", "ann", "-c", "Help")
    names = lambda: sorted(a["labels"]["alertname"] for a in firing(server))
    post_alerts(server.port, alert("DiskFull", {"instance": "db1"}))

    code, _, err = send("second", "DiskFul")
    assert code != 0 and "nobody was paged" in err and names() == ["DiskFull"]

    to_rotation, to_second = (send(name, "DiskFull").stderr for name in ("oncall", "second"))
    assert "paging first, on duty for oncall" in to_rotation
    assert "Page from ann to second" in ctl("alert", "query").stdout
    (message,) = wait_for("the page", lambda: messages(sink, "second"))
    assert message["tocsin"]["title"].endswith("to second (critical): DiskFull on db1: Help")
    link = message["alerts"][0]["generatorURL"]
    assert link.endswith("#/notification?receiver=.%2A&filter=%7Balertname%3D%22DiskFull%22%7D")

    printed = lambda text, verb: re.search(rf"To {verb} the page: +tocsinctl (.*)", text)[1].split()
    assert ctl(*printed(to_rotation, "answer")).returncode == 0
    wait_for("one page", lambda: names() == ["DiskFull", "Page from ann to second"])
    assert ctl(*printed(to_second, "withdraw")).returncode == 0
    wait_for("no page", lambda: names() == ["DiskFull"])


def test_incident_lists_its_pages_and_their_answers():
    sink = Sink()
    server = Server(config(sink))
    api = client(server, {})
    started = time.time() - 60
    post_alerts(server.port, alert("A", starts=started), alert("B"))
    ids = {a["labels"]["alertname"]: a["fingerprint"] for a in firing(server)}
    pages = lambda name: {
        p["receiver"]: (p.get("member"), p["open"], p.get("answeredBy"))
        for p in api("GET", f"/tocsin/incident?alerts={ids[name]}")["pages"]
    }
    about = {"fingerprints": [ids["A"]]}
    answered, withdrawn, _ = (
        api("POST", PAGES, page(name, **about)) for name in ("oncall", "second", "expert")
    )
    assert "more than 50" in api("POST", PAGES, page("second", fingerprints=["0" * 16] * 51), 400)

    wait_for("the pages", lambda: len(firing(server)) == 5)
    answer = {"fingerprints": [answered["fingerprint"]], "createdBy": "cat"}
    api("DELETE", "/silence/" + api("POST", "/tocsin/acks", answer)["id"])
    api("DELETE", f"/silence/{withdrawn['id']}")
    still_open = {"expert": (None, True, None)}
    expected = {"oncall": ("first", False, "cat"), "second": (None, False, None), **still_open}
    wait_for("the states", lambda: pages("A") == expected)
    assert pages("B") == {}

    wait_for("the message", lambda: messages(sink, "team"))
    post_alerts(server.port, alert("A", starts=started, ends=time.time()))
    wait_for("the end", lambda: "resolved" in str(messages(sink, "team")))
    post_alerts(server.port, alert("A", starts=time.time()))
    wait_for("only the open page in the next incident", lambda: pages("A") == still_open)


def test_answer_is_announced_without_the_internal_label():
    sink = Sink()
    server = Server(config(sink).replace('["silences"]', '["acks"]'))
    api = client(server, {})
    sent = [api("POST", PAGES, page("expert"))["fingerprint"] for _ in range(3)]
    wait_for("the pages", lambda: len(messages(sink, "expert")) == 3)
    for fingerprints in (sent[:1], sent[1:]):
        api("POST", "/tocsin/acks", {"fingerprints": fingerprints, "createdBy": "cat"})

    (announcement,) = wait_for("the announcement", lambda: messages(sink, "chat"), deadline=30)
    both, one = sorted(a["annotations"]["summary"] for a in announcement["alerts"])
    assert one == "cat answered ann's page"
    assert both.startswith("cat acknowledged 2 alerts ann's page, ann's page until")


def test_step_of_a_member_is_offered_only_if_a_route_names_it():
    text = config(Sink())
    routed = text.replace('"receiver": "team"', '"receiver": "first-call"')
    for source, is_offered in ((text, False), (routed, True)):
        receivers = client(Server(source), {})("GET", "/tocsin/oncall/receivers")
        names = [receiver["name"] for receiver in receivers]
        assert "lead" in names and ("first-call" in names) == is_offered
