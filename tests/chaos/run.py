#!/usr/bin/env python3
"""Runs the same random incidents, operations and faults on tocsin and on Alertmanager with
Prometheus, and judges both sides alike.

A seed in which tocsin is worse than upstream runs again with its operations two seconds later.
The exit status is 0 unless an incident fails both times, tocsin crashes or reports a wrong outcome,
or a run cannot be carried out. All other figures come from the first run. Each false page or
resolution that upstream did not send is printed with its incident, but does not fail the seed.

With --routine, both sides run tocsin, and one goes through routine changes. Any difference fails.
docs/developers/internals/testing.md describes the test.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import routine
import workload
from cluster import SetupError, require
from judge import FAILURES, Side, check_outcomes, describe, judge, judge_false_notices, kind_of
from schedule import KINDS, TIMERS, Operation, Schedule

PLAYER = Path(__file__).resolve().with_name("player.py")
UNSHARE = "unshare --map-root-user --net --mount --pid --fork --mount-proc --kill-child".split()
FIGURES = (
    "incidents",
    "paged",
    "paged alone",
    "judged",
    *FAILURES,
    "merged",
    "ignored acks",
    "false pages",
    "false pages alone",
    "false resolutions",
    "false resolutions alone",
    "duplicates",
    "outcomes checked",
    "wrong outcomes",
)

# Starting a cluster takes most of the CPU time, so the seeds start some seconds apart.
START_LOCK, START_SECONDS = threading.Lock(), 6

# `own` and `upstream` have the figures of each side, and `kinds` those of its false notices by kind.
Result = collections.namedtuple("Result", "schedule own upstream confirmed kinds")


def programs_by_side(opt):
    """Returns the program paths of the side under test, followed by those of the reference side."""
    upstream = dict(alertmanager=opt.alertmanager, prometheus=opt.prometheus)
    if opt.routine:
        sides = ("control" if opt.control else "changed", "untouched")
        return dict.fromkeys(sides, dict(upstream, tocsin=opt.tocsin))
    if opt.control:
        return dict(control=upstream, upstream=upstream)
    return dict(tocsin=dict(upstream, tocsin=opt.tocsin), upstream=upstream)


def play(opt, schedule):
    """Plays a schedule on both sides at once. Returns a Side for the name of each."""
    with START_LOCK:
        time.sleep(START_SECONDS)

    with contextlib.ExitStack() as stack:
        root = opt.keep or stack.enter_context(tempfile.TemporaryDirectory(prefix="tocsin-chaos-"))
        players, homes, results = {}, {}, {}
        for side, programs in programs_by_side(opt).items():
            homes[side] = Path(
                tempfile.mkdtemp(prefix=f"{schedule.arguments[0]}-{side}-", dir=root)
            )
            command = [
                *UNSHARE,
                sys.executable,
                PLAYER,
                json.dumps([side, programs, opt.routine, schedule.arguments]),
            ]
            players[side] = stack.enter_context(
                subprocess.Popen(
                    command,
                    cwd=homes[side],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    text=True,
                )
            )
            stack.callback(players[side].kill)

        for side, player in players.items():
            require(player.stdout.readline(), f"the {side} cluster to start")

        # Both clusters are ready. Send them the Unix time at which the schedule starts.
        zero = time.time() + 2
        if schedule.windows:
            zero += 60 - zero % 60  # Time intervals consist of whole minutes.
        for player in players.values():
            print(zero, file=player.stdin, flush=True)

        for side, player in players.items():
            output = player.stdout.read()
            require(output, f"the {side} cluster to finish the schedule")
            (homes[side] / "notifications.json").write_text(output)
            result = json.loads(output)
            results[side] = Side(
                result["messages"], result["outcomes"], result["escalates"], result["graphs"]
            )
            schedule.operations += (Operation(*change) for change in result["changes"])
            schedule.stalls += map(tuple, result["stalls"])
            schedule.crashes += result["crashes"]
        _, reference = results
        require(results[reference].groups, f"notifications from the {reference} cluster")
        return results


def play_with_retry(opt, schedule):
    with contextlib.suppress(SetupError):
        return play(opt, schedule)
    return play(opt, schedule)


def confirm(opt, seed, failures):
    """Returns the failures whose incident also fails when the operations happen a little later."""
    if not failures:
        return {}
    schedule = Schedule(seed, opt.timers, opt.seconds, opt.without, attempt=1)
    _, repeated = judge(schedule, *play_with_retry(opt, schedule).values())
    return {key: case for key, case in failures.items() if key in repeated}


def run_seed(opt, seed):
    """Prints the report of one seed. Returns its result, or None if it could not be run."""
    schedule = Schedule(seed, opt.timers, opt.seconds, opt.without, attempt=0)
    try:
        sides = play_with_retry(opt, schedule)
        own, failures = judge(schedule, *sides.values())
        upstream, _ = judge(schedule, *reversed(sides.values()))
        confirmed = confirm(opt, seed, failures)
        own["outcomes checked"], wrong = check_outcomes(schedule, next(iter(sides.values())))
        own["wrong outcomes"] = len(wrong)
    except SetupError as error:
        print(f"seed {seed}: error: {error}", flush=True)
        return None

    own_figures, own_false = judge_false_notices(schedule, *sides.values())
    upstream_figures, upstream_false = judge_false_notices(schedule, *reversed(sides.values()))
    own.update(own_figures)
    upstream.update(upstream_figures)

    lines = [f"seed {seed}: {schedule}"]
    for side, counts in zip(sides, (own, upstream)):
        lines.append(f"  {side:9}" + ", ".join(f"{counts[name]} {name}" for name in FIGURES))
    for (verdict, *_), case in confirmed.items():
        lines += describe(verdict, case, sides)
    for found in own_false:
        title = f"{kind_of(found)}, at {found.notice.time:.0f}"
        lines += describe(title, found.case, sides, found.notice.time)
    lines += [f"  wrong outcome: {text}" for text in wrong]
    lines += [f"  crash: {report}" for report in schedule.crashes]
    print("\n".join(lines), flush=True)
    kinds = [collections.Counter(map(kind_of, found)) for found in (own_false, upstream_false)]
    return Result(schedule, own, upstream, confirmed, kinds)


def run_routine_seed(opt, seed):
    """Prints the report of one seed of --routine, with the timeline of every difference. Returns
    whether it has passed.
    """
    schedule = routine.RoutineSchedule(seed, opt.timers, opt.seconds, opt.without, attempt=0)
    try:
        sides = play(opt, schedule)
    except SetupError as error:
        print(f"seed {seed}: error: {error}", flush=True)
        return False

    counts, cases, differences = routine.judge(schedule, *sides.values())
    restarts = sum("reload" not in op.kind for op in schedule.operations)
    lines = [f"seed {seed}: {schedule}, {restarts} restarts, {len(schedule.stalls)} stalls"]
    lines.append("  " + ", ".join(f"{counts[name]} {name}" for name in routine.FIGURES))
    if schedule.has_ranges:
        lines += [f"  {name}: {workload.describe_extremes(side)}" for name, side in sides.items()]
    for verdict, case in cases:
        lines += describe(verdict, case, sides)
    lines += [f"  {text}" for text in differences + schedule.crashes]
    print("\n".join(lines), flush=True)
    has_failed = schedule.crashes or any(counts[name] for name in routine.FAILURES)
    has_judged = counts["judged"] > 0 and (counts["broken pods judged"] > 0 or not schedule.pods)
    return has_judged and not has_failed


def print_table(title, side, results):
    """Prints a Markdown table with the totals of `side` and of upstream over these seeds."""
    if not results:
        return
    print(f"\n| {title} | {side} | Alertmanager and Prometheus |\n|---|--:|--:|")
    print(f"| Seeds | {len(results)} | {len(results)} |")
    for name in FIGURES:
        own = sum(result.own[name] for result in results)
        upstream = sum(result.upstream[name] for result in results)
        print(f"| {name.capitalize()} | {own:,} | {upstream:,} |")
    confirmed = sum(len(result.confirmed) for result in results)
    print(f"| Failed again when repeated | {confirmed} | Not repeated |")


def print_kinds(side, results):
    """Prints a Markdown table of the false notices that only one side sent, most frequent first."""
    own, upstream = (sum((r.kinds[n] for r in results), collections.Counter()) for n in (0, 1))
    print(f"\n| Sent by one side alone | {side} | Alertmanager and Prometheus |\n|---|--:|--:|")
    for kind in sorted(own | upstream, key=lambda kind: (-own[kind], -upstream[kind], kind)):
        print(f"| {kind.capitalize()} | {own[kind]:,} | {upstream[kind]:,} |")


def parse_seeds(text):
    """Expands a list such as "1-3,7" to [1, 2, 3, 7]."""
    seeds = []
    for part in text.split(","):
        first, _, last = part.partition("-")
        seeds += range(int(first), int(last or first) + 1)
    return seeds


def parse_options():
    parser = argparse.ArgumentParser(prog="./dev chaos", description=__doc__)
    programs = dict(
        tocsin=shutil.which("tocsin"),
        alertmanager=shutil.which("prometheus-alertmanager") or shutil.which("alertmanager"),
        prometheus=shutil.which("prometheus"),
    )
    for name, path in programs.items():
        parser.add_argument(
            f"--{name}", metavar="PATH", type=os.path.abspath, default=path, required=not path
        )
    parser.add_argument("--control", action="store_true", help="compare the reference with itself")
    parser.add_argument(
        "--routine", action="store_true", help="compare routine changes with an untouched cluster"
    )
    parser.add_argument("--seeds", metavar="A-B,...", type=parse_seeds)
    parser.add_argument("--jobs", type=int, default=4, help="the seeds to run at once")
    parser.add_argument("--timers", choices=TIMERS, help="the intervals and timeouts")
    parser.add_argument("--seconds", type=int, help="the length of a schedule")
    parser.add_argument(
        "--without",
        metavar="KIND,...",
        type=lambda text: text.split(","),
        default=[],
        help="leave out some of: " + ", ".join(KINDS),
    )
    parser.add_argument(
        "--keep",
        metavar="DIR",
        type=os.path.abspath,
        help="keep the logs and data in this directory",
    )

    opt = parser.parse_args()
    opt.seeds = opt.seeds or parse_seeds("1-4" if opt.routine else "1-12")
    opt.timers = opt.timers or ("default" if opt.routine else "short")
    if unknown := set(opt.without) - set(KINDS):
        parser.error(f"--without: unknown kind {min(unknown)}")
    usual = TIMERS[opt.timers].seconds
    opt.seconds = opt.seconds or usual
    if opt.seconds < usual // 3:
        parser.error(f"--seconds must be at least {usual // 3}")
    return opt


def run_faults(opt):
    """Runs the seeds with random faults, prints their totals and returns how many have passed."""
    with concurrent.futures.ThreadPoolExecutor(opt.jobs) as pool:
        results = list(filter(None, pool.map(lambda seed: run_seed(opt, seed), opt.seeds)))

    side, _ = programs_by_side(opt)
    print_table("All seeds", side, results)
    print_table("Those with one wrong clock", side, [r for r in results if r.schedule.clocks])
    print_kinds(side, results)

    # A seed passes if at least one incident was judged, no failure recurred in the second run, and
    # no replica crashed or reported a wrong outcome.
    return sum(
        1
        for r in results
        if r.own["judged"] and not (r.confirmed or r.own["wrong outcomes"] or r.schedule.crashes)
    )


def main():
    opt = parse_options()
    if opt.keep:
        os.makedirs(opt.keep, exist_ok=True)
    if opt.routine:
        with concurrent.futures.ThreadPoolExecutor(opt.jobs) as pool:
            passed = sum(pool.map(lambda seed: run_routine_seed(opt, seed), opt.seeds))
    else:
        passed = run_faults(opt)
    print(f"\n{passed} passed, {len(opt.seeds) - passed} failed")
    return 0 if passed == len(opt.seeds) else 1


if __name__ == "__main__":
    sys.exit(main())
