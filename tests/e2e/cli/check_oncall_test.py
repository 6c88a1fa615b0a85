"""Which steps a route runs, and the findings about steps and rotations. The expected values come from
docs/guides/escalation.md and docs/guides/on-call.md."""

import json

import pytest

from harness.base import TOCSINCTL, Server, Sink, alert, get_json, post_alerts, run, wait_for
from harness.oncall_lib import rotation


def steps(receiver, after="15m"):
    return {"escalation": [{"after": after, "receiver": receiver}]}


def child(team, **settings):
    return {"matchers": [f"team={team}"], **settings}


def config(route, url="http://127.0.0.1:1/", **settings):
    """The keyword arguments are the settings of the receivers with those names."""
    receivers = [
        {"name": name, "webhook_configs": [{"url": url + name}], **settings.get(name, {})}
        for name in ("pager", "db", "lead")
    ]
    return json.dumps({"route": {"receiver": "pager", **route}, "receivers": receivers}, indent=1)


@pytest.fixture
def check(tmp_path):
    def check_files(text, extensions=None, flags=(), **expected):
        """The keyword arguments map a value of the label `team` to the receivers of its steps."""
        alerts = [{"labels": {"team": k}, "expected_escalation": v} for k, v in expected.items()]
        files = {
            "main.yml": text,
            "extensions.yml": extensions and json.dumps({"receivers": [extensions]}),
            "tests.yml": alerts and json.dumps({"tests": [{"name": "steps", "alerts": alerts}]}),
        }
        names = [name for name, content in files.items() if content]
        for name in names:
            (tmp_path / name).write_text(files[name])
        command = [TOCSINCTL, "check", "--strict", "--ignore=unused-receiver", *flags, *names]
        code, out, err = run(command, cwd=tmp_path)
        assert "failing-test" not in out + err, out + err
        return out + err if code else ""

    return check_files


def test_steps_of_a_receiver_stay_with_it(check):
    routes = [child("a"), child("b", receiver="db", routes=[child("b")]), child("c", escalation=[])]
    text = config({"routes": routes}, pager=steps("lead"))
    assert not check(text, a=["lead"], b=[], c=[], other=["lead"])
    assert not check(text, {"name": "db", **steps("pager")}, a=["lead"], b=["pager"], c=[])
    assert "takes precedence" in check(text, {"name": "pager", **steps("db")}, a=["lead"])
    assert "escalation" in check(text, flags=["--rollback"])


def test_route_with_another_receiver_warns_about_inherited_steps(check):
    route = {**steps("lead"), "routes": [child("a"), child("b", receiver="db")]}
    output = check(config(route), a=["lead"], b=["lead"])
    assert output.count("inherits the steps") == 1 and 'receiver "db" escalate to "lead"' in output
    assert not check(config(route, db=steps("pager")), a=["lead"], b=["pager"])


def test_steps_that_cannot_run_are_reported(check):
    assert 'undefined receiver "nobody"' in check(config({}, pager=steps("nobody")))
    assert "replaces that of" in check(config(steps("db"), pager=steps("lead")), other=["db"])
    assert "has no effect" in check(config(steps("db"), db=steps("lead")))


def test_secondary_may_repeat_a_later_step_for_pages(check):
    secondary = {"rotation": rotation(["lead"]), **steps("lead")}
    both = {"escalation": steps("db")["escalation"] + steps("lead", "30m")["escalation"]}
    assert not check(config({}, pager=both, db=secondary))
    assert "has no effect" in check(config({}, pager=steps("db"), db=secondary))


def test_server_runs_the_steps_of_a_receiver_and_shows_its_file():
    sink = Sink()
    server = Server(config({"group_wait": "0s"}, sink.url, pager=steps("lead", "1s")))
    post_alerts(server.port, alert("A"))
    wait_for("the step", lambda: [call[1] for call in sink.calls] == ["/pager", "/lead"])
    shown = get_json(server.port, "/api/v2/status")["config"]["original"]
    assert shown.count("escalation:") == 1 and shown.index("escalation:") > shown.index(
        "name: pager"
    )


@pytest.mark.parametrize(
    "setting, finding",
    [({"every": "1m"}, "m means minutes"), ({"location": "Local"}, "different time zones")],
)
def test_doubtful_schedule_warns(check, setting, finding):
    assert not check(config({}, pager={"rotation": rotation(["db", "lead"])}))
    assert finding in check(config({}, pager={"rotation": rotation(["db", "lead"], **setting)}))


def test_unknown_key_in_the_defaults_file_is_rejected(tmp_path):
    path = tmp_path / ".config/tocsinctl/config.yml"
    path.parent.mkdir(parents=True)
    (tmp_path / "main.yml").write_text(config({}))
    command = lambda: run(
        [TOCSINCTL, "check", "main.yml"], env={"HOME": str(tmp_path)}, cwd=tmp_path
    )

    path.write_text(
        "author: ann\nother-urls: []\ncomment_required: false\nhttp.config.file: c.yml\n"
    )
    assert command().returncode == 0
    path.write_text("author: ann\nhttp_config_file: c.yml\n")
    result = command()
    assert result.returncode == 1
    assert 'line 2: unknown key "http_config_file"; did you mean http.config.file?' in result.stderr
