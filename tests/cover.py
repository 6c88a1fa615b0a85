#!/usr/bin/env python3
"""Which lines of src/ the tests run, by gcov: a table by folder, and the files with most lines left. Fails under 85 %,
and where tests/covered.txt names a test that does not reach its source.

Each program counts into a folder of its own, and what it reached is kept until it is built again: runs of some tests add
up, and mutate.py can ask who reaches a line. The figure is a lower bound for `./dev test`: simulations run few seeds, and a
process that is killed or in its sandbox writes no counters. Whether tests pass is for `./dev test` to say.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import glob
import json
import os
import resource
import signal
import struct
import subprocess
import sys
import tempfile
import threading

import run
from fuzz import corpus

sys.path.append(os.path.join(run.ROOT, "tools"))
import tidy  # noqa: E402

BUILD = os.path.join(run.ROOT, "build", "cover")
PERCENT_MIN, FILES_NAMED = 85, 20
# The first seeds of run.SIMULATIONS. Jobs of a simulation end without writing counters, hence one.
SIMULATIONS = {
    "sim_cluster_sim": ["--seeds", "20", "--jobs", "1"], "sim_compactor_sim": ["--seeds", "8", "--jobs", "1"],
    "sim_dispatch_peers": ["--seeds", "100"], "sim_dispatch_sim": ["--seeds", "60"], "sim_keeper_sim": ["--seeds", "30"],
    "sim_mesh_alerts": ["--seeds", "10"], "sim_mesh_sim": ["--nodes", "5", "--seeds", "20"], "sim_tsdb_model": ["--seeds", "3"],
    "sim_rules_sim": ["--seeds", "20", "--jobs", "1"],
}


def programs():
    """The tests in C, by the name of their target: the program within a build folder, and its arguments."""
    found = {}
    for path in sorted(glob.glob("**/*.c", root_dir=os.path.join(run.ROOT, "tests"), recursive=True)):
        kind, folder = path.split("/")[:2]
        stem = os.path.basename(path)[:-2]
        if kind == "unit" and stem.endswith("_test"):
            found[f"unit_{folder}_{stem}"] = [f"unit/unit_{folder}_{stem}"]
        elif kind in ("conformance", "sim"):
            found[f"{kind}_{stem}"] = [f"{kind}/{kind}_{stem}", *SIMULATIONS.get(f"{kind}_{stem}", [])]
        elif kind == "fuzz" and stem.endswith("_fuzz"):
            found[stem] = [f"fuzz/{stem}", *corpus.folders(stem)]
    return found


def execute(argv, env, cpu_seconds=3600):
    """Whether it ended well, and the CPU seconds that it took. Who spins is ended by CPU time, which load does not stretch."""
    process = subprocess.Popen(argv, cwd=run.ROOT, env=env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, process_group=0)
    resource.prlimit(process.pid, resource.RLIMIT_CPU, (cpu_seconds, cpu_seconds))
    watch = threading.Timer(min(20 * cpu_seconds, 1200), os.killpg, (process.pid, signal.SIGKILL))
    watch.start()
    try:
        _, status, usage = os.wait4(process.pid, 0)
    finally:
        watch.cancel()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    return status == 0, usage.ru_utime + usage.ru_stime


def lines_of(objects):
    """{file of src/: {line: count}} for files that gcov reads."""
    files = collections.defaultdict(collections.Counter)
    out = subprocess.run(["gcov", "--json-format", "--stdout", *objects], cwd=BUILD, capture_output=True).stdout
    for text in out.splitlines():
        for file in json.loads(text)["files"]:
            path = os.path.relpath(os.path.join(BUILD, file["file"]), run.ROOT)
            if path.startswith("src/"):
                for line in file["lines"]:
                    files[path][line["line_number"]] += line["count"]
    return files


def has_counts(path):
    """Most of what a program links it never enters, and gcov is slow to say so. Counters that are all 0 have a negative length."""
    with open(path, "rb") as f:
        data, at = f.read(), 16
    while at + 8 <= len(data):
        tag, length = struct.unpack_from("Ii", data, at)
        if tag == 0x01A10000 and length > 0:
            return True
        at += 8 + max(length, 0)
    return False


def kept(name):
    """What a test reached, unless that is older than what it ran."""
    path = os.path.join(BUILD, "reached", name + ".json")
    patterns = ("tocsin", "tocsinctl") if name.startswith("e2e_") else ("*/" + name,)
    ran = [found for pattern in patterns for found in glob.glob(os.path.join(BUILD, pattern))]
    if not ran or not os.path.exists(path) or os.path.getmtime(path) < max(map(os.path.getmtime, ran)):
        return None
    with open(path, encoding="utf-8") as f:
        return json.load(f)


def measure(name, argv):
    with tempfile.TemporaryDirectory() as counters:
        os.chmod(counters, 0o777)
        ok, seconds = execute(argv, dict(run.environment(), GCOV_PREFIX=counters))
        objects = [p for p in glob.glob(counters + "/**/src/**/*.gcda", recursive=True) if has_counts(p)]
        for path in objects:
            os.symlink(path[len(counters):-2] + "no", path[:-2] + "no")
        lines = {path: sorted(+counts) for path, counts in lines_of(objects).items()}
    with open(os.path.join(BUILD, "reached", name + ".json"), "w", encoding="utf-8") as f:
        json.dump({"ok": ok, "seconds": seconds, "lines": lines}, f)
    print(f"{'ok' if ok else 'FAIL':4} {name}  {seconds:.1f}s", flush=True)


def survey(names, e2e):
    """Runs those of the named tests of which nothing is kept. Returns all that is kept, by test."""
    tests = {name: [os.path.join(BUILD, argv[0]), *argv[1:]] for name, argv in programs().items()}
    run.build("cover", "all", *tests)
    if e2e:
        tests.update((name, [sys.executable, path, "--bin", BUILD]) for name, path, head in run.e2e_tests() if "# long" not in head)
    os.makedirs(os.path.join(BUILD, "reached"), exist_ok=True)
    due = [name for name in tests if run.wanted(name, names) and not kept(name)]
    with concurrent.futures.ThreadPoolExecutor(run.JOBS) as pool:
        list(pool.map(measure, due, [tests[name] for name in due]))
    return {name: result for name in tests if (result := kept(name))}


def countable():
    """The lines that gcov counts, by file."""
    return lines_of(glob.glob(BUILD + "/CMakeFiles/*/src/**/*.gcno", recursive=True))


def name_of(test):
    """tests/unit/x/y/z_test.c is unit_x_z_test, tests/sim/z.c is sim_z."""
    parts = os.path.splitext(test)[0].split("/")[1:]
    return "_".join([*parts[:-1][:2], parts[-1]])


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("-v", action="store_true", help="print each line that no test runs")
    parser.add_argument("names", nargs="*")
    opt = parser.parse_args()
    run.private_tmp()
    results, lines = survey(opt.names, e2e=True), countable()
    left = {path: set(counts).difference(*(r["lines"].get(path, ()) for r in results.values())) for path, counts in lines.items()}
    if opt.v:
        print("".join(f"{path}:{number}\n" for path in sorted(left) for number in sorted(left[path])))

    def row(prefix):
        count, missed = (sum(len(of[path]) for path in lines if path.startswith(prefix)) for of in (lines, left))
        print(f"{prefix:44} {count:7} {missed:7} {100 - 100 * missed / count:6.1f}")
        return 100 - 100 * missed / count

    print(f"{'':44} {'lines':>7} {'not run':>7} {'% run':>6}")
    for path in sorted(left, key=lambda path: -len(left[path]))[:FILES_NAMED]:
        row(path)
    print()
    for folder in sorted({path.split("/")[1] for path in lines}):
        row(f"src/{folder}/")
    percent = row("src/")
    print(f"from {len(results)} programs; failed here: {' '.join(n for n, r in results.items() if not r['ok']) or 'none'}")
    untrue = [f"{test} runs no line of {path}" for path, test in tidy.covered().items()
              if lines.get(path) and name_of(test) in results and not results[name_of(test)]["lines"].get(path)]
    if untrue:
        sys.exit("tests/covered.txt: " + "; ".join(untrue))
    sys.exit(0 if percent >= PERCENT_MIN else f"under {PERCENT_MIN} %")


if __name__ == "__main__":
    main()
