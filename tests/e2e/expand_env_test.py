"""Tests --config.expand-env. The expected results follow from docs/guides/operate.md."""

import json

import pytest

from harness import TOCSIN, TOCSINCTL, Server, Sink, alert, get_json, post_alerts, run, wait_for

FLAG = "--config.expand-env"
CONFIG = """\
global:
  smtp_smarthost: ${SMTP}
  smtp_from: ${FROM}
route:
  receiver: ${RECEIVER:-chat}
  group_wait: ${WAIT}
  routes:
  - {receiver: others, matchers: ['team="${TEAM}"']}
receivers:
- name: chat
  slack_configs:
  - &slack
    api_url: ${URL}
    channel: ${CHANNEL}
    username: ${NULL}
    title: $${URL} $labels ${1} $$ ${EMPTY:-a:b}${UNSET:-}
- name: others
  slack_configs: [{<<: *slack, channel: other}]
  email_configs: [{to: a@example.com, require_tls: "${TLS}"}]
  telegram_configs: [{bot_token: t, chat_id: "${CHAT}", api_url: "${API}", parse_mode: "${MODE}"}]
"""
HIDDEN = {
    "SMTP": "127.0.0.77:1",
    "FROM": "hidden@example.com",
    "WAIT": "17ms",
    "TEAM": "hiddenteam",
    "CHANNEL": "hidden\"\n    text: 'injected' # ${FROM}",
    "CHAT": "-424242",
    "API": "http://127.0.0.77:1/hidden",
    "MODE": "MarkdownV2",
}
ENV = HIDDEN | {"URL": "http://127.0.0.1:1/", "NULL": "null", "EMPTY": "", "TLS": "false"}


def assert_hidden(text):
    assert not [value for value in [*HIDDEN.values(), "injected"] if value in text], text


def ctl(directory, *argv, **env):
    code, out, errors = run([TOCSINCTL, *argv], cwd=directory, env=ENV | env)
    return code, out + errors


def test_values_are_delivered_but_not_displayed(tmp_path):
    sink = Sink()
    job = "scrape_configs: [{job_name: '${UNSET}'}]\n"
    server = Server(
        CONFIG + job,
        extra=[FLAG, f"--storage.tsdb.path={tmp_path}/tsdb"],
        env=ENV | {"URL": sink.url},
    )
    post_alerts(server.port, alert("A"))
    body = wait_for("the message", sink.bodies)[0]
    assert (body["channel"], body["username"]) == (ENV["CHANNEL"], "null")
    assert body["attachments"][0]["title"] == "${URL} $labels ${1} $$ a:b"
    assert "${UNSET}" in get_json(server.port, "/api/v1/status/config")["data"]["yaml"]

    shown = get_json(server.port, "/api/v2/status")["config"]["original"]
    assert_hidden(shown)
    assert " from: ${FROM}" in shown and "chat_id has a placeholder for ${CHAT}" in shown

    url = f"--url=http://127.0.0.1:{server.port}"
    for text, expected in ((CONFIG, 0), (CONFIG.replace("${CHANNEL}", "${TEAM}"), 1)):
        (tmp_path / "new.yml").write_text(text)
        code, output = ctl(tmp_path, url, "config", "diff", FLAG, "new.yml")
        assert code == expected and "defaults of environment variables" in output, output
        assert_hidden(output)

    # The server must not expand a file from a client with its own variables.
    (tmp_path / "rules.yml").write_text("groups: [{name: g, rules: [{alert: A, expr: up}]}]")
    backtest = [url, "backtest", "rules.yml", "--since=1m", "--config.file=new.yml"]
    assert "only with " + FLAG in ctl(tmp_path, *backtest)[1]
    code, output = ctl(tmp_path, *backtest, FLAG)
    assert code == 0, output

    post_alerts(server.port, alert("B", {"team": ENV["TEAM"]}))

    def attempts():
        found = get_json(server.port, "/api/v2/tocsin/integrations")["integrations"]
        return len(found) == 4 and found

    assert_hidden(json.dumps(wait_for("the failed attempts", attempts)))


@pytest.mark.parametrize(
    "name, value, line",
    [
        ("URL", "", 13),
        ("URL", "xyzzy://a", 13),
        ("WAIT", "5xyzzy", 6),
        ("SMTP", "xyzzy", 2),
        ("TEAM", 'a"xyzzy', 8),
        ("RECEIVER", "xyzzy", 5),
        ("CHAT", "xyzzy", 20),
    ],
)
def test_error_has_the_line_and_the_name_but_no_value(tmp_path, name, value, line):
    (tmp_path / "a.yml").write_text(CONFIG)
    for argv in ([TOCSINCTL, "check", "a.yml"], [TOCSIN, "--config.file=a.yml", "--config.check"]):
        code, out, errors = run([*argv, FLAG], cwd=tmp_path, env=ENV | {name: value})
        output = out + errors
        assert code == 1 and f"a.yml:{line}:" in output and "${" + name + "}" in output, output
        assert "xyzzy" not in output


def test_commands_expand_only_with_the_flag(tmp_path):
    (tmp_path / "a.yml").write_text(CONFIG)
    for argv in (
        ["check", "--strict", "a.yml"],
        ["check-config", "a.yml"],
        ["config", "routes", "test", "--config.file=a.yml", "a=b"],
        ["receiver", "test", "chat", "--config.file=a.yml"],
    ):
        assert ctl(tmp_path, *argv, FLAG)[0] == 0
        code, output = ctl(tmp_path, *argv)
        assert code == 1 and "only with " + FLAG in output


def test_literal_variable_warns_and_blocks_a_rollback(tmp_path):
    (tmp_path / "a.yml").write_text(
        "route: {receiver: r}\nreceivers:\n- name: r\n  pagerduty_configs:\n"
        "  - routing_key: ${TEAM}\n"
        "    group: '{{ reReplaceAll `(?P<FROM>.*)` `${FROM}` .Status }}'\n"
    )
    code, output = ctl(tmp_path, "check", "a.yml")
    assert code == 0 and output.count("[unexpanded-variable]") == 1 and "a.yml:5:" in output
    for flags in ([], [FLAG]):
        code, output = ctl(tmp_path, "check", "--rollback", "a.yml", *flags)
        assert code == 1 and "Alertmanager does not expand ${TEAM}" in output


@pytest.mark.parametrize("count, code", [(10, 0), (200, 1)])
def test_expansion_is_limited_to_the_size_of_a_file(tmp_path, count, code):
    text = "route: {receiver: r}\nreceivers: [{name: r, labels: {a: '%s'}}]" % ("${BIG}" * count)
    (tmp_path / "a.yml").write_text(text)
    assert ctl(tmp_path, "check-config", "a.yml", FLAG, BIG="x" * 100_000)[0] == code
