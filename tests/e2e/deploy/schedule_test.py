"""Tests how ./dev schedules the steps of the gate and of --all. It runs a copy of the script with the
real CTest, on a project whose tests only record that they ran. The expected order comes from the
comments of tools/dev/test.sh.
"""

import json
import os
import shutil
from pathlib import Path

import pytest

from harness.base import ROOT, run, wait_for

# The background lane would get almost no CPU time beside other tests.
pytestmark = pytest.mark.timed

PROJECT = """
cmake_minimum_required(VERSION 4.4)
project(schedule NONE)
enable_testing()
add_custom_target(e2e_programs)
file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/reports)
cmake_path(GET PROJECT_BINARY_DIR FILENAME preset)
set(dev format unit e2e lint timed)
set(release e2e sim)
foreach(suite IN LISTS ${preset})
  add_test(NAME ${preset}-${suite} COMMAND sh step ${preset}-${suite} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  set_tests_properties(${preset}-${suite} PROPERTIES LABELS "${suite};gate" TIMEOUT 60)
endforeach()
"""

# A test records its priority, and then runs the file of its name, if there is one.
STEP = 'echo "$1 $(nice)" >>ran\n[ ! -e "$1" ] || . "./$1"\n'
FOREGROUND = ["dev-format", "dev-unit", "release-e2e", "dev-timed"]
BACKGROUND = ["dev-lint", "release-sim"]


def waits_for(name):
    return f"until grep -q {name} ran; do sleep 0.1; done\n"


@pytest.fixture
def tree(tmp_path):
    shutil.copytree(Path(ROOT, "tools/dev"), tmp_path / "tools/dev")
    for name in "dev", "tools/test_summary.py", "tools/without-network":
        shutil.copy(Path(ROOT, name), tmp_path / name)
    setups = "setup_quick() { :; }\nsetup_gate() { :; }\nsetup_extended() { :; }\n"
    (tmp_path / "tools/dev/install.sh").write_text(setups)

    presets = [
        {"name": name, "generator": "Ninja", "binaryDir": f"build/{name}"}
        for name in ("dev", "release", "tsan")
    ]
    (tmp_path / "CMakePresets.json").write_text(
        json.dumps({"version": 6, "configurePresets": presets})
    )
    (tmp_path / "CMakeLists.txt").write_text(PROJECT)
    (tmp_path / "step").write_text(STEP)
    return tmp_path


def dev_test(tree, *arguments):
    """Returns the exit code, the output, and the priority of each test in the order of starts."""
    (tree / "ran").write_text("")
    code, out, err = run([tree / "dev", "test", *arguments], timeout=300)
    started = dict(line.split() for line in (tree / "ran").read_text().splitlines())
    return code, out + err, started


def test_offline_steps_run_beside_the_others_at_the_lowest_priority(tree):
    (tree / "dev-unit").write_text("".join(map(waits_for, BACKGROUND)))
    (tree / "release-sim").write_text(waits_for("release-e2e") + "! grep -q dev-timed ran\n")
    (tree / "dev-e2e").write_text(waits_for("release-e2e") + "! grep -q dev-timed ran\n")
    (tree / "release-e2e").write_text(waits_for("dev-e2e"))

    code, out, started = dev_test(tree, "--gate")
    assert code == 0 and out.endswith("\n7 passed, 0 failed\n"), out
    assert list(started).index("dev-e2e") > list(started).index("dev-unit")
    assert started.pop("dev-e2e") == "5"
    assert [name for name in started if name not in BACKGROUND] == FOREGROUND
    assert {started[name] for name in BACKGROUND} == {"19"}
    assert {started[name] for name in FOREGROUND} == {str(os.nice(0))}


def test_failure_stops_both_lanes_of_the_gate(tree):
    (tree / "release-sim").write_text("echo $$ >pid; echo asleep 0 >>ran; exec sleep 600\n")
    (tree / "dev-unit").write_text(waits_for("asleep") + "false\n")

    code, out, started = dev_test(tree, "--gate")
    assert code == 1 and out.endswith(" passed, 1 failed\n"), out
    assert "stopped at the failure of dev/unit" in out and "dev-e2e" not in started
    command_line = Path("/proc", (tree / "pid").read_text().strip(), "cmdline")
    wait_for(
        "the end of the lane", lambda: not command_line.exists() or not command_line.read_text()
    )

    code, out, started = dev_test(tree, "--all", "--resume")
    assert (code, started) == (2, {}) and "nothing to resume" in out


def test_all_continues_after_a_failure_and_resumes_at_the_failed_steps(tree):
    for name in "dev-unit", "release-sim":
        (tree / name).write_text("false\n")
    code, out, _ = dev_test(tree, "--all")
    assert code == 1 and out.endswith("--all --resume\n5 passed, 2 failed\n"), out
    assert "was resumed" not in out

    for name in "dev-unit", "release-sim":
        (tree / name).unlink()
    code, out, started = dev_test(tree, "--all", "--resume")
    assert code == 0 and sorted(started) == ["dev-unit", "release-sim"], out
    *_, note, totals = out.splitlines()
    assert "was resumed" in note and "dev/e2e" in note and "dev/unit" not in note
    assert totals == "7 passed, 0 failed"
