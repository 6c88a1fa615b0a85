#!/usr/bin/env python3
"""Measures how many planted protocol faults the cluster simulator detects on its own.

Each fault changes one rule in the merge, the restore, anti-entropy or the send leases. The program
compiles a changed copy of that file, links it into a copy of the simulator and runs seeds until one
fails. It does not modify the source tree or the build. It fails if fewer than 90 % of the faults
are detected, or if the text that a fault replaces is no longer in the source.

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

TARGET = "sim_replica_sim"
PERCENT_MIN = 90

# Each entry has a description, a file below src/, the text to replace and its replacement.
FAULTS = [
    (
        "merge: the record that arrives last wins",
        "alert/sources.c",
        "bool wins = alert_version_compare(version, &r->version) > 0;",
        "bool wins = alert_version_compare(version, &r->version) != 0;",
    ),
    (
        "merge: an identified source resolves the records of other sources",
        "alert/sources.c",
        "return first->version.source == 0 &&",
        "return",
    ),
    (
        "merge: an alert inhibits although a source has resolved it since",
        "alert/sources.c",
        "|| (resolution && !updated_after(r, resolution))",
        "",
    ),
    (
        "merge: the expiry of a rule's record resolves the alert",
        "alert/store.c",
        "s->held_until = sum.held_until;",
        "",
    ),
    (
        "merge: silences and log entries from peers are not journaled",
        "cluster/merge.c",
        "engine_journal_append(m->k, m->type, record);",
        "",
    ),
    (
        "restore: silences in the journal are skipped",
        "cluster/restore.c",
        "case JOURNAL_SILENCE:",
        "case JOURNAL_SILENCE: return true;",
    ),
    (
        "restore: log entries in the journal are skipped",
        "cluster/restore.c",
        "case JOURNAL_NFLOG:",
        "case JOURNAL_NFLOG: return true;",
    ),
    (
        "restore: alerts in the journal are skipped",
        "cluster/restore.c",
        "case JOURNAL_SOURCES:",
        "case JOURNAL_SOURCES: return true;",
    ),
    (
        "restore: the replica gets a new ID",
        "cluster/restore.c",
        "alert_store_set_replica_id(alerts, rec->replica_id);",
        "",
    ),
    (
        "restore: a restored alert inhibits new alerts",
        "alert/sources.c",
        "wire_time_to_ms(started) <= r->cutoff",
        "wire_time_to_ms(started) != 0",
    ),
    (
        "anti-entropy: there are no periodic rounds",
        "cluster/alert_sync.c",
        "s->peers_count ? mono_add(s->now, ALERT_SYNC_INTERVAL_MS) : MONO_NEVER",
        "MONO_NEVER",
    ),
    (
        "anti-entropy: a known alert with another hash is not fetched",
        "cluster/alert_sync.c",
        "return theirs.hash != ours.hash ||",
        "return",
    ),
    (
        "anti-entropy: an unknown alert is not fetched",
        "cluster/alert_sync.c",
        "if (ours.hash == 0) return",
        "if (ours.hash == 0) return false &&",
    ),
    (
        "anti-entropy: only the first half of the buckets is compared",
        "cluster/alert_sync.c",
        "if (get_le64(body.p + b * sizeof(uint64_t)) != ours[b])",
        "if (b < 128 && get_le64(body.p + b * sizeof(uint64_t)) != ours[b])",
    ),
    (
        "anti-entropy: a replica that resumes notifies before it has synchronized",
        "cluster/replica.c",
        "const bool hold = r->startup.phase == REPLICA_SYNCING;",
        "const bool hold = false;",
    ),
    (
        "leases: a failed attempt does not release the lease",
        "dispatch/notify/lease_protocol.c",
        "size_t others = c->nt->members.n - 1; notify_lease_release(c, r);",
        "size_t others = c->nt->members.n - 1;",
    ),
    (
        "leases: an unanswered request never times out",
        "dispatch/notify/lease_protocol.c",
        "mono_add(r->lease.request.started_at, wait_ms)",
        "mono_add(r->lease.request.started_at, 3600000)",
    ),
    (
        "leases: the coordinator sends although it has granted the lease",
        "dispatch/notify/lease_protocol.c",
        "notify_later(scheduled, lease_granted_until(nt->leases, r->key_hash))",
        "scheduled",
    ),
    (
        "leases: denials are not sent",
        "dispatch/notify/lease_protocol.c",
        "struct notify_effect *e = notify_out_add(out, NOTIFY_LEASE);",
        "if (kind == LEASE_DENY) return; struct notify_effect *e = notify_out_add(out, NOTIFY_LEASE);",
    ),
    (
        "leases: a replica sends without requesting the lease",
        "dispatch/notify/lease_protocol.c",
        "return !free && !lease_is_granted(&r->lease, c->now);",
        "return false;",
    ),
]


def plant(source, old, new):
    """Returns the text of the file with the fault. Differences in white space are ignored."""
    pattern = r"\s+".join(map(re.escape, old.split()))
    text, count = re.subn(pattern, lambda _: new, source.read_text("utf-8"))
    if count != 1:
        sys.exit(f"{source}: found {count} occurrences instead of one: {old}")
    return text


def build_simulator(build, path, old, new, directory):
    """Links a simulator with the fault into the directory, and returns its path."""
    commands = json.loads((build / "compile_commands.json").read_text("utf-8"))
    entry = next(c for c in commands if c["file"].endswith("/src/" + path))
    source, program = directory / "fault.c", directory / TARGET
    source.write_text(plant(pathlib.Path(entry["file"]), old, new), "utf-8")

    words = shlex.split(entry["command"])
    compiler = words[: words.index("-o")]
    subprocess.run([*compiler, "-w", "-o", f"{source}.o", "-c", source], cwd=build, check=True)

    # The linker takes nothing from the original file, because the copy defines its symbols first.
    query = ["ninja", "-t", "commands", "-s", f"sim/{TARGET}"]
    link = subprocess.check_output(query, cwd=build, text=True)
    link = re.sub(r" -o \S+", f" {source}.o -o {program}", link)
    subprocess.run(link, shell=True, cwd=build, check=True)
    return program


def first_failure(program, seeds):
    """Runs the simulator. Returns a description of its first failure, or None."""
    command = [program, "--seeds", str(seeds), "--jobs", "1", "--max-failures", "1"]
    result = subprocess.run(command, capture_output=True, text=True)
    if result.returncode == 0:
        return None
    found = re.search(r"seed=\S+ \[.*?\]|fatal: .*", result.stdout + result.stderr)
    return found[0] if found else f"exit status {result.returncode}"


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("build", type=pathlib.Path, help=f"a build directory that has {TARGET}")
    parser.add_argument("--seeds", type=int, default=1000, help="the most seeds for each fault")
    parser.add_argument("--only", default="", help="a pattern that selects faults by description")
    opt = parser.parse_args()

    failure = first_failure(opt.build / "sim" / TARGET, opt.seeds)
    if failure:
        sys.exit(f"the simulator fails without a fault: {failure}")

    faults = [fault for fault in FAULTS if re.search(opt.only, fault[0])]
    detected = 0
    for description, path, old, new in faults:
        with tempfile.TemporaryDirectory() as directory:
            program = build_simulator(opt.build, path, old, new, pathlib.Path(directory))
            failure = first_failure(program, opt.seeds)
        detected += failure is not None
        print(f"{description}: {failure or 'NOT DETECTED'}", flush=True)

    print(f"{detected} of {len(faults)} faults detected")
    return 0 if 100 * detected >= PERCENT_MIN * len(faults) else 1


if __name__ == "__main__":
    sys.exit(main())
