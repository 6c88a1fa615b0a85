"""Tests a flag that prometheus-operator 0.96 passes, although Alertmanager does not know it."""

from harness.base import Server, call, silence


def test_operator_limits_the_size_of_a_silence():
    config = "{route: {receiver: r}, receivers: [{name: r}]}"
    server = Server(config, extra=["--silences.max-per-silence-bytes=1000"])
    for comment, status in (("short", 200), ("x" * 1000, 400)):
        body = silence({"a": "b"}, comment)
        assert call(server.port, "POST", "/api/v2/silences", body).status == status
