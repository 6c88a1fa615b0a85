"""The effect of a new file on rotations, as `config diff` prints it. The members are calculated from
the week of the rotation, which is the seventh."""

import json
import re

import pytest

from harness.base import Server
from harness.oncall_lib import MEMBERS, add_override, ctl, rotation, team_config


@pytest.fixture
def diff(tmp_path):
    def compare(server, oncall, *flags, code):
        (tmp_path / "new.yml").write_text(team_config(oncall=oncall))
        return ctl(server, "config", "diff", str(tmp_path / "new.yml"), *flags, code=code)

    return compare


def test_appended_member_moves_the_shift_unless_start_follows(diff):
    server = Server(team_config())
    assert diff(server, {}, "--only-duty", code=0) == ""

    four = [*MEMBERS, "dan"]
    output = diff(server, {"rotation": rotation(four)}, code=1)
    assert re.search(r"for oncall:\n  current  ann, then bob from .*\n  new +cem, then dan", output)
    assert "On duty for secondary" not in output
    diff(server, {"rotation": rotation(four)}, "--only-duty", code=1)

    start = re.search("set start: (.*)", output)[1]
    kept = diff(server, {"rotation": rotation(four, start=start)}, "--only-duty", code=0)
    current, new = re.findall(r"(?:current|new) +(.*)", kept)
    assert current == new and "start" not in kept

    add_override(server, "bob")
    output = diff(server, {"rotation": rotation(four)}, "--only-duty", code=1)
    assert "bob instead of ann" in output and "bob instead of cem" in output


def test_overrides_that_would_stop_applying_are_named(diff):
    server = Server(team_config())
    holiday = add_override(server, "cem", "--start=2040-08-06 09:00", "--end=2040-08-20 09:00")
    night = add_override(server, "bob", "--start=2040-09-06 18:00", "--end=2040-09-07 09:00")

    output = diff(server, {"rotation": rotation(["ann", "bob"])}, "--only-duty", code=1)
    assert f"{holiday} would stop applying: cem from Mon 2040-08-06 09:00 CEST" in output
    assert night not in output and "start:" not in output

    old, new = json.loads(diff(server, {"name": "primary"}, "-o", "json", code=1))["duty"]
    assert sorted(old["lostOverrides"]) == sorted([holiday, night]) and "new" not in old
    assert (new["rotation"], new["new"]["onDuty"]) == ("primary", "ann")
