#!/usr/bin/env python3
"""Runs cppcheck on src/ and reports errors, warnings and portability problems.

usage: tools/analyze.py [PATH... | --changed]

With --changed, it analyzes only the sources that tools/changed-files lists.

Prints each finding and ends with "N passed, N failed", counting files. Unchanged files are not
analyzed again. A file that cppcheck cannot parse fails, because none of it was checked. It cannot
parse some compound literals, such as that in `a ? (type){ 0 } : b`.
"""

import os
import shutil
import subprocess
import sys

from tidy import ROOT, tracked

DEFINES = ["_GNU_SOURCE", "__GNUC__", 'TOCSIN_VERSION="0"']

# cppcheck reads no system headers, so macros that are loops or types are defined here. They are
# passed in a file, because version 2.17 splits the value of -D at a semicolon.
MACROS = """
#define json_object_foreach(o, k, v) while (each(o, &k, &v))
#define json_object_keylen_foreach(o, k, n, v) while (each(o, &k, &n, &v))
#define __VERSION__ "0"
#define STAILQ_HEAD(n, t) struct n { struct t *first; }
#define STAILQ_ENTRY(t) struct { struct t *next; }
#define LIST_FOREACH(v, h, f) for (v = (h)->first; v; v = v->f.next)
#define STAILQ_FOREACH(v, h, f) for (v = (h)->first; v; v = v->f.next)
#define LIST_HEAD(n, t) struct n { struct t *first; }
#define LIST_ENTRY(t) struct { struct t *next; }
#define TAILQ_HEAD(n, t) struct n { struct t *first; }
#define TAILQ_ENTRY(t) struct { struct t *next; }
"""

# Reviewed false positives, as (check, files, reason). An empty `files` applies everywhere.
EXCUSED = [
    ("normalCheckLevelMaxBranches", "", "a note that the analysis was not exhaustive"),
    ("readdirCalled", "", "no DIR is shared between threads, and glibc deprecates readdir_r()"),
    ("getpwuidCalled", "cmd/tocsinctl/silence/silence_add_cmd.c", "one thread"),
    (
        "shiftTooManyBitsSigned",
        "",
        "x >> 63 spreads the sign, as gcc and clang define it; << is UBSan's to judge",
    ),
    (
        "uninitvar",
        "tsdb/block/ulid.c server/runtime/auto_reload.c model/histogram_math.c model/gotime.c "
        "api/alertmanager/why.c base/clock.c base/yaml/resolve.c alert/record.c "
        "cluster/peer_status.c",
        "filled through a pointer or in a loop",
    ),
    (
        "uninitvar",
        "api/prometheus/response.c base/buf.c base/num_write.c base/wire/varint.c base/yaml/emit.c "
        "cmd/tocsinctl/metrics/push_cmd.c promql/result_json.c tsdb/block/index/writer.c",
        "a call in the next argument fills the array",
    ),
    ("ctuuninitvar", "io/sandbox/fd_passing.c", "recvmsg() fills it"),
    ("AssignmentIntegerToAddress", "base/json/plain_int.h", "cppcheck takes a vector for an array"),
    ("charLiteralWithCharPtrCompare", "base/json/plain_int.h", "the same"),
    ("incorrectStringBooleanError", "", "ASSERT(!text) states why a line is unreachable"),
    (
        "incorrectLogicOperator",
        "base/yaml/bind.c longterm/storeapi/metadata_apis.c template/arguments.c "
        "template/func_helm.c template/func_number.c",
        "cppcheck misreads the constant -0x1p63",
    ),
    (
        "arrayIndexOutOfBoundsCond",
        "alert/builtin.c report/outcome_record.c",
        "the condition selects the first entries of a longer array",
    ),
    ("nullPointerRedundantCheck", "server/prometheus/backtest_service.c", "err_set() is false"),
    ("ctuuninitvar", "base/crypto/hash.c template/html_context.c", "only its address is taken"),
    ("ctuuninitvar", "tsdb/head/recent.c", "set and read under the same condition"),
    (
        "legacyUninitvar",
        "io/net/tls_session.c thanos/query_message.c",
        "takes a member in an initializer for the variable of that name",
    ),
    ("nullPointer ctunullpointer", "gossip/transport_io.c", "a full pool has an oldest"),
    (
        "ctunullpointer",
        "base/regex/regex.cc",
        "a silence's matcher lacks an expression only if its operator needs none",
    ),
    ("ctunullpointer", "tsdb/wal/record.c", "one of the two histograms is given"),
    ("autoVariables", "cmd/tocsinctl/alert/watch_cmd.c", "put back before the return"),
    ("autoVariables", "cmd/tocsinctl/ctl.c promql/eval.c", "read only by what that function calls"),
    (
        "returnDanglingLifetime",
        "server/prometheus/scrape_manager.c",
        "the slice is a copy, its elements are not",
    ),
    ("memleak", "io/os/fs_posix.c", "the mapping is handed out in a struct"),
    ("resourceLeak", "io/kafka/kafka_producer.c", "the library stays loaded"),
    ("resourceLeak", "io/zookeeper/zookeeper_watch.c", "the library stays loaded"),
]


def is_excused(check, path):
    return any(
        check in checks.split() and (not files or path.removeprefix("src/") in files.split())
        for checks, files, _ in EXCUSED
    )


def main():
    if not shutil.which("cppcheck"):
        print("SKIP: optional program is missing: cppcheck")
        sys.exit(77)
    if sys.argv[1:] == ["--changed"]:
        command = ["tools/changed-files", "src"]
        paths = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    else:
        paths = tracked(*sys.argv[1:] or ["src"])
    sources = [path for path in paths if path.endswith((".c", ".cc"))]
    if not sources:
        print("0 passed, 0 failed")
        return
    os.makedirs(os.path.join(ROOT, "build", "cppcheck"), exist_ok=True)
    with open(os.path.join(ROOT, "build/cppcheck/macros.h"), "w", encoding="ascii") as header:
        header.write(MACROS)
    done = subprocess.run(
        [
            "cppcheck",
            "--quiet",
            "--enable=warning,portability",
            "--std=c11",
            "--library=posix",
            "--library=gnu",
            "-Isrc",
            "--include=build/cppcheck/macros.h",
            *(f"-D{d}" for d in DEFINES),
            "--cppcheck-build-dir=build/cppcheck",
            f"-j{os.environ.get('TOCSIN_JOBS') or os.cpu_count()}",
            "--template={file}:{line}:{id}: {message}",
            *sources,
        ],
        cwd=ROOT,
        stderr=subprocess.PIPE,
        text=True,
        check=True,
    )
    bad = set()
    for line in done.stderr.splitlines():
        path, _, check, *_ = line.split(":") + ["", ""]
        if not is_excused(check, path):
            bad.add(path)
            print(line)
    print(f"{len(set(sources) - bad)} passed, {len(bad)} failed")
    sys.exit(1 if bad else 0)


if __name__ == "__main__":
    main()
