#!/usr/bin/env python3
"""Measures how many planted protocol faults the cluster simulator detects on its own.

Each fault changes one rule in the alert state, the restore, deduplication, escalation or the sender
order. The program compiles a changed copy of that file, links it into a copy of the simulator and
runs seeds until one fails. If none does, a unit test must detect the fault. The program does not
modify the source tree. It also fails if the simulator misses more than five faults, or if the text
that a fault replaces is no longer in the source.

tests/mutate.py is different: it draws its faults at random, and any test may detect them.
"""

import argparse
import json
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

SIMULATOR = "sim/sim_replica_sim"
MISSED_MAX = 5

# These cover the rules whose effect is too rare for the simulator, or within its tolerance.
UNIT_TESTS = {
    "alert/reports.c": "unit/unit_alert_reports_test",
    "alert/rule_groups.c": "unit/unit_alert_reports_test",
    "alert/store.c": "unit/unit_alert_reports_test",
    "notify/pipeline/turn.c": "unit/unit_notify_turn_test",
}

# Each entry has a description, a file below src/, the text to replace and its replacement.
FAULTS = [
    (
        "state: the report that arrives last wins",
        "alert/reports.c",
        "return !rival || is_greater(report, rival);",
        "return !rival || is_greater(report, rival) || is_greater(rival, report);",
    ),
    (
        "state: an alert fires although another source has resolved it",
        "alert/reports.c",
        "if (!resolution || alert_report_ends_only_itself(resolution))",
        "if (true)",
    ),
    (
        "state: a peer's resolution ends a replica's own report",
        "alert/reports.c",
        "return firing->stands &&",
        "return false &&",
    ),
    (
        "state: the resolution from a peer's rule does not end a replica's own report",
        "alert/reports.c",
        "firing->stands && !resolution->group",
        "firing->stands",
    ),
    (
        "state: no sender can refute an end",
        "alert/reports.c",
        "alert_source_is_one_firing(report->source) &&",
        "false &&",
    ),
    (
        "copies: an expired copy is resolved at once",
        "alert/reports.c",
        "max_i64(set->local.stale_until, held_until)",
        "held_until",
    ),
    (
        "copies: a copy stays stale for too long",
        "alert/reports.c",
        "return min_i64(lifetime_ms, ALERT_STALE_MS_MAX);",
        "return 3 * lifetime_ms;",
    ),
    (
        "copies: a stale alert is notified",
        "notify/pipeline/stages.c",
        "if (notify_is_absent(delivery, i)) return ALERT_STALE;",
        "if (notify_is_absent(delivery, i)) return ALERT_FIRING;",
    ),
    (
        "copies: a restored alert does not inhibit",
        "alert/store.c",
        "if (!predates_gap(store, source) || !alert_store_was_received(store, target)) return true;",
        "return !predates_gap(store, source);",
    ),
    (
        "copies: a stale alert inhibits new reports",
        "alert/store.c",
        "state == ALERT_STALE && !alert_store_was_received(store, target) &&",
        "state == ALERT_STALE &&",
    ),
    (
        "copies: an orphan is resolved",
        "alert/store.c",
        "if (slot->reports->local.is_orphan) return ALERT_END_FORGOTTEN;",
        "",
    ),
    (
        "copies: a resolution from before a restart is never sent",
        "notify/pipeline/stages.c",
        "ALERT_END_ORIGINAL || may_be_open(entry, alert)",
        "ALERT_END_ORIGINAL",
    ),
    (
        "copies: the resolution of an alert that was muted is not sent",
        "alert/store.c",
        "return predates_gap(store, slot) ?",
        "return true ?",
    ),
    (
        "copies: combined servers stop sharing during a rollout",
        "gossip/meta.c",
        "&& !(a->is_combined && b->is_combined)",
        "",
    ),
    (
        "state: a renewal is saved too late",
        "alert/store.c",
        "unsaved->saved_end - (end - now_ms) / 2",
        "unsaved->saved_end + 10000",
    ),
    (
        "state: the copy from a rule outlasts its alert",
        "alert/rule_groups.c",
        "groups->fresh = publication->fresh;",
        "",
    ),
    (
        "state: an acknowledgement covers later incidents",
        "silence/ack.c",
        "&& names_incident(list->v[i], incident)",
        "",
    ),
    (
        "restore: silences in the journal are skipped",
        "engine/restore.c",
        "case JOURNAL_SILENCE:",
        "case JOURNAL_SILENCE: return true;",
    ),
    (
        "restore: log entries in the journal are skipped",
        "engine/restore.c",
        "case JOURNAL_NFLOG:",
        "case JOURNAL_NFLOG: return true;",
    ),
    (
        "restore: alerts in the journal are skipped",
        "engine/restore.c",
        "case JOURNAL_SOURCES:",
        "case JOURNAL_SOURCES: return true;",
    ),
    (
        "deduplication: an undelivered resolution hides the next incident",
        "alert/reports.c",
        "reopen(set, now, route);",
        ";",
    ),
    (
        "deduplication: a partial resolution is not sent",
        "notify/pipeline/dedup.c",
        "input->send_resolved && !resolved_logged",
        "false",
    ),
    (
        "deduplication: acknowledged alerts are repeated",
        "notify/pipeline/stages.c",
        "if (!all_acknowledged(call, delivery))",
        "if (true)",
    ),
    (
        "deduplication: a repeated resolution does not enter its group",
        "dispatch/group.c",
        "origin != ALERT_FROM_SENDER && is_old_resolution(",
        "alert_slot_state(slot, dispatcher->wall) == ALERT_RESOLVED || is_old_resolution(",
    ),
    (
        "escalation: a muted alert starts the timer",
        "dispatch/derived.c",
        "if (alerts[i].muted || alert_slot_state",
        "if (alert_slot_state",
    ),
    (
        "escalation: a resolution does not stop the timer",
        "alert/reports.c",
        "if (route.steps.began_at < valid_from)",
        "if (false)",
    ),
    (
        "escalation: every flush restarts the timer",
        "alert/reports.c",
        "ALERT_STEPS_STARTED && !alert_period_is_open(current.steps)",
        "ALERT_STEPS_STARTED",
    ),
    (
        "escalation: steps start again without the primary receiver",
        "notify/pipeline/stages.c",
        "flush->select || !state.steps.closed_at",
        "flush->select || !state.postponed_step",
    ),
    (
        "escalation: a muted step is not postponed",
        "dispatch/derived.c",
        "postpone_step(dispatcher, group, flush);",
        ";",
    ),
    (
        "escalation: an acknowledgement does not stop the steps",
        "dispatch/derived.c",
        "!(group->route->step && is_acknowledged(dispatcher, slot))",
        "true",
    ),
    (
        "escalation: a success does not cancel the fallback",
        "dispatch/derived.c",
        "if (notify_flush_ok(flush))",
        "if (false)",
    ),
    (
        "sender order: an unresponsive peer is not skipped",
        "notify/pipeline/turn.c",
        "state != SENDER_PEER_READY ||",
        "state == SENDER_PEER_NOT_READY ||",
    ),
    (
        "sender order: a single lost status makes a peer unresponsive",
        "notify/pipeline/turn.c",
        "peer->missed >= STATUSES_PER_TIMEOUT",
        "peer->missed >= 2",
    ),
    (
        "sender order: attempts overlap",
        "notify/pipeline/turn.c",
        "if (turn->busy_peers || notify_concurrent_attempt(delivery))",
        "if (false)",
    ),
    (
        "sender order: retries do not take turns",
        "notify/pipeline/turn.c",
        "if (reports.any_ready && (turn->has_failed ||",
        "if (false && (turn->has_failed ||",
    ),
]


def plant(source, old, new):
    """Returns the text of the file with the fault. Differences in white space are ignored."""
    pattern = r"\s+".join(map(re.escape, old.split()))
    text, count = re.subn(pattern, lambda _: new, source.read_text("utf-8"))
    if count != 1:
        sys.exit(f"{source}: found {count} occurrences instead of one: {old}")
    return text


def compile_fault(build, path, old, new, directory):
    """Compiles the file with the fault into the directory, and returns the object's path."""
    commands = json.loads((build / "compile_commands.json").read_text("utf-8"))
    entry = next(c for c in commands if c["file"].endswith("/src/" + path))
    source = directory / "fault.c"
    source.write_text(plant(pathlib.Path(entry["file"]), old, new), "utf-8")

    words = shlex.split(entry["command"])
    compiler = words[: words.index("-o")]
    subprocess.run([*compiler, "-w", "-o", f"{source}.o", "-c", source], cwd=build, check=True)
    return pathlib.Path(f"{source}.o")


def link(build, target, fault):
    """Links a copy of a program with the object `fault`, and returns its path. The linker takes
    nothing from the original file, because the object defines its symbols first.
    """
    program = fault.with_name("program")
    command = subprocess.check_output(
        ["ninja", "-t", "commands", "-s", target], cwd=build, text=True
    )
    command = re.sub(r" -o \S+", f" {fault} -o {program}", command)
    subprocess.run(command, shell=True, cwd=build, check=True)
    return program


def unit_test_detects(build, target, fault):
    """Returns whether a unit test fails with the object `fault`. It must pass without."""
    subprocess.run(["ninja", target], cwd=build, check=True, capture_output=True)
    subprocess.run([build / target], check=True, capture_output=True)
    return subprocess.run([link(build, target, fault)], capture_output=True).returncode != 0


def first_failure(program, seeds):
    """Runs the simulator. Returns a description of its first failure, or None."""
    command = [program, "--seeds", str(seeds), "--jobs", "1", "--max-failures", "1"]
    result = subprocess.run(command, capture_output=True, text=True)
    if result.returncode == 0:
        return None
    found = re.search(r"^failed.*|fatal: .*", result.stdout + result.stderr, re.MULTILINE)
    return " ".join(found[0].split()) if found else f"exit status {result.returncode}"


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("build", type=pathlib.Path, help=f"a build directory that has {SIMULATOR}")
    parser.add_argument("--seeds", type=int, default=1000, help="the most seeds for each fault")
    parser.add_argument("--only", default="", help="a pattern that selects faults by description")
    opt = parser.parse_args()

    failure = first_failure(opt.build / SIMULATOR, opt.seeds)
    if failure:
        sys.exit(f"the simulator fails without a fault: {failure}")

    faults = [fault for fault in FAULTS if re.search(opt.only, fault[0])]
    missed = undetected = 0
    for description, path, old, new in faults:
        with tempfile.TemporaryDirectory() as directory:
            fault = compile_fault(opt.build, path, old, new, pathlib.Path(directory))
            failure = first_failure(link(opt.build, SIMULATOR, fault), opt.seeds)
            if not failure:
                missed += 1
                if path in UNIT_TESTS and unit_test_detects(opt.build, UNIT_TESTS[path], fault):
                    failure = UNIT_TESTS[path]
        undetected += failure is None
        print(f"{description}: {failure or 'NOT DETECTED'}", flush=True)

    print(f"Of {len(faults)} faults, the simulator missed {missed}, and all tests {undetected}.")
    return 0 if missed <= MISSED_MAX and undetected == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
