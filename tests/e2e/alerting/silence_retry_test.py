"""Tests the parameters requestId, ifUpdatedAt and planned, as docs/reference/api.md states them."""

import json
import time

import pytest

from harness.base import Server, alert, call, get_json, post_alerts, post_silence, rfc3339, silence

CONFIG = "route: {receiver: r}\nreceivers: [{name: r}]\n"


@pytest.fixture
def port():
    return Server(CONFIG).port


def post(port, path, body, status=200):
    response = call(port, "POST", "/api/v2/" + path, body)
    assert response.status == status, response
    return json.loads(response.body)


def unexpired(port):
    return [s for s in get_json(port, "/api/v2/silences") if s["status"]["state"] != "expired"]


def test_repeated_request_creates_one_silence_with_the_same_id_on_every_server(port):
    first = post(port, "silences?requestId=a", silence({"job": "a"}, starts=time.time() - 60))
    again = silence({"job": "a"}, "corrected", starts=time.time() - 30)
    assert post(port, "silences?requestId=a", again) == first
    assert [s["comment"] for s in unexpired(port)] == ["corrected"]
    assert post(Server(CONFIG).port, "silences?requestId=a", again) == first
    assert post(port, "silences?requestId=b", again) != first

    call(port, "DELETE", "/api/v2/silence/" + first["silenceID"])
    assert "has since expired" in post(port, "silences?requestId=a", again, 409)


def test_repeated_request_creates_one_acknowledgement_for_the_same_alerts(port):
    post_alerts(port, alert("A"), alert("B"))
    a, b = (
        {"fingerprints": [found["fingerprint"]], "createdBy": "ann"}
        for found in get_json(port, "/api/v2/alerts")
    )
    ids = [post(port, "tocsin/acks?requestId=x", body)["id"] for body in (a, a, b)]
    assert ids[0] == ids[1] != ids[2]
    assert get_json(port, "/api/v2/tocsin/groups")["totals"]["acknowledged"] == 2


@pytest.mark.parametrize(
    "field, first, second",
    [
        ("comment", "ann's", "bob's"),
        ("createdBy", "first", "second"),
        ("annotations", {"ticket": "1"}, {"ticket": "2"}),
    ],
)
def test_update_of_a_changed_silence_is_refused_unless_it_is_a_repetition(
    port, field, first, second
):
    path = "/api/v2/silence/" + post_silence(port, silence({"job": "a"}))
    seen = get_json(port, path)
    time.sleep(0.002)  # updatedAt has milliseconds
    guarded = "silences?ifUpdatedAt=" + seen["updatedAt"]
    for _ in range(2):
        post(port, guarded, seen | {field: first})
    assert "has been changed" in post(port, guarded, seen | {field: second}, 409)
    assert get_json(port, path)[field] == first

    call(port, "DELETE", path)
    assert "already expired" in post(port, guarded, seen, 409)
    assert unexpired(port) == []


def test_update_of_a_replaced_silence_names_the_successor(port):
    """The value makes the record larger than most."""
    path = "/api/v2/silence/" + post_silence(port, silence({"job": "a" * 9000}))
    seen = get_json(port, path)
    successor = post_silence(port, seen | {"matchers": silence({"job": "b"})["matchers"]})
    guarded = "silences?ifUpdatedAt=" + seen["updatedAt"]
    assert post(port, guarded, seen, 409) == "the silence has been replaced by " + successor
    assert get_json(port, path + "?planned=true")["replacedBy"] == successor
    assert get_json(port, path).keys() == seen.keys()


def test_update_of_a_changed_acknowledgement_is_refused(port):
    post_alerts(port, alert("A"))
    fingerprints = [get_json(port, "/api/v2/alerts")[0]["fingerprint"]]
    id = post(port, "tocsin/acks", {"fingerprints": fingerprints, "createdBy": "ann"})["id"]
    guarded = "tocsin/acks?ifUpdatedAt=" + get_json(port, "/api/v2/silence/" + id)["updatedAt"]
    time.sleep(0.002)  # updatedAt has milliseconds
    post(port, guarded, {"id": id, "createdBy": "bob"})
    assert "has been changed" in post(port, guarded, {"id": id, "createdBy": "ann"}, 409)


def test_planned_times_of_an_expired_silence_appear_only_on_request(port):
    start = int(time.time()) + 86400
    body = silence({"job": "a"}, starts=start, ends=start + 60) | {"annotations": {"z": "kept"}}
    path = "/api/v2/silence/" + post_silence(port, body)
    call(port, "DELETE", path)
    plain = get_json(port, path)
    assert plain["annotations"] == {"z": "kept"} and "planned" not in plain
    assert (
        get_json(port, path + "?planned=true")["planned"]
        == f"{rfc3339(start)}/{rfc3339(start + 60)}"
    )


def test_routes_are_matched_only_with_the_labels_of_one_alert(port):
    for query, status in ("a%3Db", 200), ("a%3D~b", 400), ("a%3Db&filter=a%3Dc", 400):
        assert call(port, "GET", "/api/v2/tocsin/routes?filter=" + query).status == status
