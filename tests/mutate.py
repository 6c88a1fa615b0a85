#!/usr/bin/env python3
"""Measures how many injected faults the C tests detect (mutation testing).

The program inserts one fault at a time into a copy of the source tree, builds it with sanitizers,
and prints each fault that no test detects. It fails if fewer than 90 % are detected.

Lines are drawn uniformly from the functions that perform no I/O, whether or not a test covers
them. Assertions are not mutated, and a fault that does not compile is not counted. For each fault,
the C tests that execute its line in the coverage build run until one fails or hangs, starting with
the most closely related test. End-to-end tests are not run.
"""

import argparse
import bisect
import collections
import concurrent.futures
import contextlib
import functools
import glob
import json
import os
import pathlib
import random
import re
import resource
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import threading

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.append(os.path.join(ROOT, "tools"))
import tidy  # noqa: E402

JOBS = int(os.environ.get("TOCSIN_JOBS") or os.cpu_count())
COVERAGE_BUILD = os.path.join(ROOT, "build", "cover")
COPY = os.path.join(ROOT, "build", "mutate")
BUILD = os.path.join(COPY, "build", "dev")
PERCENT_MIN = 90
PROGRAMS_MAX = 12  # Hundreds of tests execute a line of base/.
SWAPS = {
    "==": "!=",
    "!=": "==",
    "<": "<=",
    "<=": "<",
    ">": ">=",
    ">=": ">",
    "&&": "||",
    "||": "&&",
    "true": "false",
    "false": "true",
    "+": "-",
    "-": "+",
    "*": "/",
    "/": "*",
    "%": "/",
    "+=": "-=",
    "-=": "+=",
    "<<": ">>",
    ">>": "<<",
}
# Maps each kind of fault to a pattern and its replacement. Comments and strings are not searched.
FAULTS = {
    "comparison": (r"(?<= )(?:[=!]=|[<>]=?)(?= |$)", SWAPS.get),
    "condition": (
        r"&&|\|\||!(?!=)|(?<=\bif )\(.*\)(?=(?: \{)?\s*$)",
        lambda old: "" if old == "!" else SWAPS.get(old, f"(!{old})"),
    ),
    "arithmetic": (r"(?<= )(?:[-+*/%]|[-+]=|<<|>>)(?= |$)", SWAPS.get),
    "constant": (
        r"(?<![\w.])(?:true|false|0|[1-9]\d*)(?![\w.])",
        lambda old: SWAPS.get(old) or str(int(old) + 1),
    ),
    "statement": (
        r"^ +(?:break|continue|return|[*\w.>\[\]-]+(?:\(.*\)|\+\+|--| [-+|&]?= .*));",
        lambda old: old[: -len(old.lstrip())] + "{}",
    ),
}


def programs():
    """Returns the command of each C test by the name of its target, as CTest lists them for the coverage build."""
    listing = subprocess.run(
        ["ctest", "--preset", "cover", "--show-only=json-v1"],
        cwd=ROOT,
        capture_output=True,
        check=True,
    ).stdout
    found = {}
    for test in json.loads(listing)["tests"]:
        labels = next(p["value"] for p in test["properties"] if p["name"] == "LABELS")
        if "fuzz" in labels or ("quick" in labels and not {"e2e", "lint"} & set(labels)):
            found.setdefault(test["name"].split(".")[0], test["command"])
    return found


def execute(argv, env, cpu_seconds=3600):
    """Returns whether the command succeeded, and its CPU seconds.

    An endless loop is stopped by a CPU time limit, which does not depend on machine load.
    """
    process = subprocess.Popen(
        argv,
        cwd=ROOT,
        env=env,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        process_group=0,
    )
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
    """Runs gcov on the files and returns {source in src/: {line: execution count}}."""
    files = collections.defaultdict(collections.Counter)
    out = subprocess.run(
        ["gcov", "--json-format", "--stdout", *objects], cwd=COVERAGE_BUILD, capture_output=True
    ).stdout
    for text in out.splitlines():
        for file in json.loads(text)["files"]:
            path = os.path.relpath(os.path.join(COVERAGE_BUILD, file["file"]), ROOT)
            if path.startswith("src/"):
                for line in file["lines"]:
                    files[path][line["line_number"]] += line["count"]
    return files


def has_counts(path):
    """Returns whether a gcov data file has a non-zero counter.

    A test executes little of the code that it links, and skipping those files is faster than running
    gcov on them. A record whose counters are all zero has a negative length.
    """
    with open(path, "rb") as f:
        data, at = f.read(), 16
    while at + 8 <= len(data):
        tag, length = struct.unpack_from("Ii", data, at)
        if tag == 0x01A10000 and length > 0:
            return True
        at += 8 + max(length, 0)
    return False


def measure(argv):
    """Runs a test of the coverage build. Returns its CPU seconds and the lines that it executed, by file."""
    with tempfile.TemporaryDirectory() as counters:
        _, seconds = execute(argv, dict(os.environ, GCOV_PREFIX=counters))
        objects = [
            p for p in glob.glob(counters + "/**/src/**/*.gcda", recursive=True) if has_counts(p)
        ]
        for path in objects:
            os.symlink(path[len(counters) : -2] + "no", path[:-2] + "no")
        return {
            "seconds": seconds,
            "lines": {path: sorted(+counts) for path, counts in lines_of(objects).items()},
        }


def candidates():
    """Finds the mutable lines, as (file, line number, code without comments and strings)."""
    found = []
    for path in tidy.tracked("src/*.c"):
        if tidy.may_perform_io(path):
            continue
        with open(os.path.join(ROOT, path), encoding="utf-8") as f:
            code = re.sub(
                r"\b(?:ASSERT\w*|_Static_assert)\([^;]*;",
                lambda m: re.sub(".", " ", m[0]),
                tidy.strip(f.read()),
            )
        inside = False
        for number, line in enumerate(code.split("\n"), 1):
            inside = line == "{" or (inside and line != "}")
            if inside and any(re.search(pattern, line) for pattern, _ in FAULTS.values()):
                found.append((path, number, line))
    return found


def fault(rng, code, line):
    """Applies a random applicable kind of fault at a random position in the line."""
    kind = rng.choice([kind for kind, (pattern, _) in FAULTS.items() if re.search(pattern, code)])
    pattern, change = FAULTS[kind]
    start, end = rng.choice(list(re.finditer(pattern, code))).span()
    return kind, line[:start] + change(line[start:end]) + line[end:]


def nearest(path, number, results):
    """Returns the tests that execute a line, in the order in which to run them.

    The file's own test comes first, then those of its directory, the conformance runners, the
    simulations and all others. Within each class, faster tests come first.
    """
    module, stem = tidy.module_of(path).replace("/", "_"), os.path.basename(path)[:-2]
    order = (f"unit_{module}_{stem}_test", f"unit_{module}_", "conformance_", "sim_", "")
    ranked = sorted(
        (
            next(i for i, start in enumerate(order) if name.startswith(start)),
            result["seconds"],
            name,
        )
        for name, result in results.items()
        if number in result["lines"].get(path, ())
    )
    return [name for _, _, name in ranked[:PROGRAMS_MAX]]


def copy_tree():
    shutil.rmtree(COPY, ignore_errors=True)
    for path in tidy.tracked():
        os.makedirs(os.path.dirname(os.path.join(COPY, path)), exist_ok=True)
        shutil.copy(os.path.join(ROOT, path), os.path.join(COPY, path))
    subprocess.run(
        [
            "cmake",
            "--preset",
            "dev",
            "-DTOCSIN_UI=OFF",
            "-DCMAKE_SUPPRESS_REGENERATION=ON",
            "-DCMAKE_RANLIB=/bin/true",
        ],
        cwd=COPY,
        check=True,
        stdout=subprocess.DEVNULL,
    )


def builds(target):
    return (
        subprocess.run(["ninja", "-C", BUILD, f"-j{JOBS}", target], capture_output=True).returncode
        == 0
    )


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("count", nargs="?", type=int, default=200)
    parser.add_argument("seed", nargs="?", type=int, default=random.randrange(100000))
    opt = parser.parse_args()
    tests, lines = programs(), candidates()
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        results = dict(zip(tests, pool.map(measure, tests.values())))
    counted = lines_of(glob.glob(COVERAGE_BUILD + "/CMakeFiles/*/src/**/*.gcno", recursive=True))
    copy_tree()
    env = dict(os.environ, ASAN_OPTIONS="hard_rss_limit_mb=4096:symbolize=0")
    print(f"seed {opt.seed}, of {len(lines)} lines", flush=True)

    def passes(name):
        if not builds(name):
            sys.exit(f"{name} does not build")
        command = [word.replace(COVERAGE_BUILD, BUILD) for word in tests[name]]
        return execute(command, env, int(5 + 15 * results[name]["seconds"]))[0]

    passes_without_fault = functools.cache(passes)
    rng, tried, caught = random.Random(opt.seed), collections.Counter(), collections.Counter()
    rng.shuffle(lines)
    for path, number, code in lines:
        if tried.total() == opt.count:
            break
        source = pathlib.Path(COPY, path)
        text = source.read_text("utf-8").split("\n")
        target = f"CMakeFiles/tocsin_{tidy.module_of(path).replace('/', '_')}.dir/{path}.o"

        def put(line):
            pathlib.Path(BUILD, target).unlink(
                missing_ok=True
            )  # Modification times are too coarse to trigger a rebuild.
            source.write_text("\n".join([*text[: number - 1], line, *text[number:]]), "utf-8")

        old = text[number - 1]
        kind, new = fault(rng, code, old)
        put(new)
        if not builds(target):
            put(old)
            continue
        known = sorted(counted[path])  # gcov may report only the first line of a statement.
        names = nearest(path, known[max(bisect.bisect(known, number) - 1, 0)], results)
        catcher = next((name for name in names if not passes(name)), None)
        put(old)
        if catcher and not passes_without_fault(catcher):
            sys.exit(f"{catcher} fails without a fault")
        tried[kind] += 1
        caught[kind] += bool(catcher)
        if catcher:
            print(f"caught   {path}:{number}: {kind}, by {catcher}", flush=True)
        else:
            print(
                f"SURVIVED {path}:{number}: {kind}, reached by {' '.join(names) or 'none'}\n  - {old.strip()}\n  + {new.strip()}",
                flush=True,
            )
    print(", ".join(f"{kind} {caught[kind]} of {tried[kind]}" for kind in FAULTS))
    print(f"{caught.total()} of {tried.total()} caught")
    sys.exit(0 if 100 * caught.total() >= PERCENT_MIN * tried.total() else f"under {PERCENT_MIN} %")


if __name__ == "__main__":
    main()
