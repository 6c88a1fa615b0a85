"""The fallback of a Telegram receiver. The error bodies follow the Bot API's documentation."""

import json

import pytest

from harness.base import Server, Sink, alert, post_alerts, wait_for
from harness.http_lib import HttpHandler, HttpServer


@pytest.mark.parametrize("status", [401, 403])
def test_denied_access_starts_the_fallback_and_is_retried(status):
    attempts, sink = [], Sink()

    class Telegram(HttpHandler):
        def do_POST(self):
            attempts.append(self.read_body())
            self.respond(status, json.dumps({"ok": False, "error_code": status}).encode())

    bot = {"api_url": HttpServer(Telegram).url, "bot_token": "1", "chat_id": 42}
    receivers = [
        {"name": "a", "telegram_configs": [bot], "fallback": {"receiver": "b", "after": "5m"}},
        {"name": "b", "webhook_configs": [{"url": sink.url}]},
    ]
    route = {"receiver": "a", "group_wait": "0s"}
    server = Server(json.dumps({"route": route, "receivers": receivers}))
    post_alerts(server.port, alert("A"))
    wait_for("the fallback and a retry", lambda: sink.calls and len(attempts) > 1)
