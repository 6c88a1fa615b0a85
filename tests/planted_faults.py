#!/usr/bin/env python3
"""Measures whether the simulators and the unit tests detect planted faults.

Each fault changes one rule in the alert state, the restore, deduplication, escalation or the sender
order. The program compiles a changed copy of that file, and links it into copies of the test
programs. It does not modify the source tree.

A fault can name the programs that must each detect it. Any other is for the cluster simulator, which
runs seeds until one fails. If none does, a unit test must detect the fault, and that may happen to
five faults at most.

--check builds nothing. It lists each fault whose text is not in its file exactly once.

tests/mutate.py is different: it draws its faults at random, and any test may detect them.
"""

import argparse
import collections
import functools
import json
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parent.parent
SIMULATOR = "sim/sim_replica_sim"
PATH_SIMULATOR = "sim/sim_path_sim"
MISSED_MAX = 5

# The simulators run with the arguments and this column of seeds from cmake/Tests.cmake.
SIZES = {SIMULATOR: "optimized", PATH_SIMULATOR: "gate"}
COLUMNS = ["quick", "gate", "sanitized", "optimized", "long"]

# These cover the rules whose effect is too rare for the simulator, or within its tolerance.
UNIT_TESTS = {
    "alert/reports.c": "unit/unit_alert reports_test",
    "alert/rule_groups.c": "unit/unit_alert reports_test",
    "alert/store.c": "unit/unit_alert reports_test",
    "dispatch/derived.c": "unit/unit_dispatch derived_test",
    "engine/restore.c": "unit/unit_engine alerts_test",
    "notify/pipeline/dedup.c": "unit/unit_dispatch derived_test",
    "notify/pipeline/turn.c": "unit/unit_notify turn_test",
}

# The path is below src/. `old` is the text to replace, in which white space is ignored. `judges` has
# simulators, and unit programs with the name of a test file.
Fault = collections.namedtuple("Fault", "description path old new judges", defaults=[()])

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
        "status.stale_until = set->local.stale_until;",
        "",
    ),
    (
        "copies: a copy stays stale for too long",
        "alert/reports.c",
        "return min_i64(lifetime_ms, ALERT_STALE_MS_MAX);",
        "return 3 * lifetime_ms;",
    ),
    (
        "copies: a stale alert is notified",
        "notify/pipeline/decision.c",
        "if (alert->state == ALERT_STALE ||",
        "if (alert->state == ALERT_STALE && !alert->is_muted) return ALERT_FIRING; if (alert->state == ALERT_STALE ||",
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
        "notify/pipeline/decision.c",
        "standing != STANDING_CLOSED || may_be_open",
        "alert->end == ALERT_END_ORIGINAL && standing != STANDING_CLOSED",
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
        "&& ack_names_incident(entry->starts_at, ack->created_at, incident)",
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
        "notify/pipeline/decision.c",
        "open_alerts_move(arena, &entry, resolved, STANDING_CURRENT, STANDING_PAGED)",
        "false",
    ),
    (
        "deduplication: a partial resolution is not sent",
        "notify/pipeline/decision.c",
        "return NOTIFY_REASON_SOME_RESOLVED;",
        ";",
    ),
    (
        "deduplication: acknowledged alerts are repeated",
        "notify/pipeline/decision.c",
        "&& !found.wants_repeats",
        "&& false",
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
        "notify/pipeline/dedup.c",
        "|| !state.steps.closed_at",
        "|| !state.postponed_step",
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
        "!(is_stopped_by_ack && is_acknowledged(dispatcher, slot, at))",
        "true",
    ),
    (
        "escalation: a success does not cancel the fallback",
        "dispatch/derived.c",
        "notify_flush_ok(flush) || group->is_off_duty",
        "group->is_off_duty",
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
    (
        "open alerts: an alert that a notification omits is forgotten",
        "notify/pipeline/open_alerts.c",
        "with_members(arena, paged, listed_firing(previous), /*is_member=*/true)",
        "paged",
        [PATH_SIMULATOR, "unit/unit_dispatch mute_action_test"],
    ),
    (
        "open alerts: an unconfirmed page is not recorded",
        "notify/pipeline/decision.c",
        "open_alerts_move(arena, &entry, firing, STANDING_CLOSED, STANDING_ATTEMPTED)",
        "false",
        [PATH_SIMULATOR, "unit/unit_dispatch muted_ends_test"],
    ),
    (
        "open alerts: a resolution that Alertmanager has sent is ignored",
        "notify/pipeline/open_alerts.c",
        "&& !open_alerts_was_resolved(entry, alert)",
        "",
        ["unit/unit_notify dedup_test"],
    ),
    (
        "rotation: the incoming member is not flushed at the hand-over",
        "dispatch/derived.c",
        "flush_at(dispatcher, group, duty.until);",
        ";",
        [PATH_SIMULATOR, "unit/unit_dispatch rotation_test"],
    ),
    (
        "holds: an alert is held although its rule would not return it",
        "rules/missing_data.c",
        "map64_get(&answer->keys, alert->key) != nullptr",
        "true",
        ["unit/unit_rules random_holds_test"],
    ),
    (
        "departed alerts: the log is not searched",
        "dispatch/dispatch.c",
        "dispatcher->departures.is_searching = true;",
        "",
        ["unit/unit_dispatch departed_test"],
    ),
    (
        "acknowledgements: the end of one pages nobody",
        "notify/pipeline/dedup.c",
        "flush->origin.step ? 0 : ack_index_ended_at(acks, slot, call->wall)",
        "0",
        ["unit/unit_dispatch derived_test"],
    ),
]


def plant(fault):
    """Returns the text of the file with the fault. Raises LookupError if the fault does not fit."""
    source = ROOT / "src" / fault.path
    original = source.read_text("utf-8") if source.exists() else ""
    pattern = r"\s+".join(map(re.escape, fault.old.split()))
    text, count = re.subn(pattern, lambda _: fault.new, original)
    if count != 1:
        raise LookupError(f"src/{fault.path} has this text {count} times: {fault.old}")
    return text


def count_outdated(faults):
    """Prints the faults that no longer fit the source, and returns their number."""
    count = 0
    for fault in faults:
        try:
            plant(fault)
        except LookupError as problem:
            print(
                f'Update the fault "{fault.description}" in tests/planted_faults.py.\n    {problem}'
            )
            count += 1
    return count


def compile_fault(build, fault, directory):
    """Compiles the file with the fault into the directory, and returns the object's path."""
    commands = json.loads((build / "compile_commands.json").read_text("utf-8"))
    entry = next(c for c in commands if c["file"].endswith("/src/" + fault.path))
    source = directory / "fault.c"
    source.write_text(plant(fault), "utf-8")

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


def runs_of(judge, seeds_max):
    """Returns the arguments of each run of a judge."""
    target, *arguments = judge.split()
    if target not in SIZES:
        return [arguments]

    name = target.removeprefix("sim/sim_")
    table = (ROOT / "cmake/Tests.cmake").read_text("utf-8")
    runs = []
    for row in re.findall(
        rf"^register_simulation\({name}(?:[.]\S+)?\s+([^)]*)\)", table, re.MULTILINE
    ):
        words = row.split()
        seeds = min(int(words[COLUMNS.index(SIZES[target])]), seeds_max)
        if seeds > 0:
            runs.append([*words[len(COLUMNS) :], "--seeds", str(seeds), "--max-failures", "1"])
    return runs


def first_failure(program, runs):
    """Returns a description of the first failure of a test program, or None."""
    for arguments in runs:
        result = subprocess.run([program, *arguments], cwd=ROOT, capture_output=True, text=True)
        if result.returncode != 0:
            pattern = r"^failed.*|^\[  FAILED  \].*|fatal: .*"
            found = re.search(pattern, result.stdout + result.stderr, re.MULTILINE)
            return " ".join(found[0].split()) if found else f"exit status {result.returncode}"
    return None


@functools.cache
def prepare(build, judge, seeds_max):
    """Builds a judge, which must pass without a fault."""
    target = judge.split()[0]
    subprocess.run(["ninja", target], cwd=build, check=True, stdout=subprocess.DEVNULL)
    if failure := first_failure(build / target, runs_of(judge, seeds_max)):
        sys.exit(f"{judge} fails without a fault: {failure}")


def detects(opt, judge, fault, compiled):
    """Prints and returns whether a judge fails with the object `compiled`."""
    prepare(opt.build, judge, opt.seeds)
    failure = first_failure(link(opt.build, judge.split()[0], compiled), runs_of(judge, opt.seeds))
    print(f"{fault.description}: {judge}: {failure or 'NOT DETECTED'}", flush=True)
    return failure is not None


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("build", nargs="?", type=pathlib.Path, help="a configured build directory")
    mode.add_argument("--check", action="store_true", help="only compare the faults with src/")
    parser.add_argument("--seeds", type=int, default=sys.maxsize, help="the most seeds of a run")
    parser.add_argument("--only", default="", help="a pattern that selects faults by description")
    opt = parser.parse_args()

    faults = [Fault(*entry) for entry in FAULTS if re.search(opt.only, entry[0])]
    outdated = count_outdated(faults)
    if outdated or opt.check:
        print(f"{len(faults) - outdated} passed, {outdated} failed")
        return 1 if outdated else 0

    opt.build = opt.build.resolve()
    missed = failed = 0
    for fault in faults:
        with tempfile.TemporaryDirectory() as directory:
            compiled = compile_fault(opt.build, fault, pathlib.Path(directory))
            if fault.judges:
                results = [detects(opt, judge, fault, compiled) for judge in fault.judges]
                failed += not all(results)
            elif not detects(opt, SIMULATOR, fault, compiled):
                missed += 1
                unit_test = UNIT_TESTS.get(fault.path)
                failed += not (unit_test and detects(opt, unit_test, fault, compiled))

    print(f"The cluster simulator missed {missed} of its faults, and may miss {MISSED_MAX}.")
    print(f"{len(faults) - failed} passed, {failed} failed")
    return 0 if missed <= MISSED_MAX and failed == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
