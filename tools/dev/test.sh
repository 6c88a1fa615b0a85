# Schedules the tiers of tests for ./dev, so that all cores stay busy.
# shellcheck disable=SC2034,SC2154 # ./dev sources these files, which share their variables.

resumable=build/dev/reports/all.regex # It exists while the reports are those of --all.
notes=()                              # The summary prints these lines before its totals.

# begin_tests [--resume] removes old reports, or only the results of the steps that must run again.
# It directs the temporary files of all tests to one directory that is removed on exit. Some tests
# switch to another user, so the directory is readable by all.
begin_tests() {
    local report part
    [ "${1:-}" = --resume ] || rm -f build/*/reports/*
    for report in build/*/reports/ctest-*.xml; do
        part=$(basename "$report" .xml)
        part=${report%/*}/${part#ctest-}
        [ -e "$part.passed" ] || rm -f "$report" "$part.failed"
    done

    TMPDIR=$(mktemp -d -t tocsin-tests-XXXXXX)
    export TMPDIR
    chmod 755 "$TMPDIR"
    # Each of a hundred pytest processes would otherwise compile the harness again.
    unset PYTHONDONTWRITEBYTECODE
    trap 'stop_background; rm -rf --one-file-system "$TMPDIR"' EXIT
}

# run_ctest PRESET REPORT_NAME [CTEST_OPTION...]
# A failure does not stop the script, because summarize reads it from the report.
run_ctest() {
    local preset=$1 name=$2 report=$root/build/$1/reports/ctest-$2 ctest=(ctest)
    shift 2
    # The gate and --all detect a unit test that depends on the network.
    [ "$name" != unit ] || [ -z "${tier:-}" ] || ctest=(tools/without-network ctest)
    echo "Running the $name tests in build/$preset."
    "${ctest[@]}" --test-dir "build/$preset" -j"$jobs" --output-on-failure --no-label-summary \
        --test-output-size-passed 10000000 --test-output-size-failed 10000000 --test-output-truncation head \
        --output-junit "$report.xml" "$@" 2>&1 |
        tee "$report.log" | show_progress "Testing $preset, $name" || [ -s "$report.xml" ]
}

# The tests of a build run in parts, which use the machine differently:
#
#   format   They need no compiler.
#   e2e      They mostly wait for timers, so four run on each core.
#   offline  They have no deadlines, so they can use whatever CPU time is left.
#   unit     Some of them have deadlines.
#   timed    They judge elapsed time, so nothing runs beside them.
#
# labels_of PART prints the suites of a part. The array `selection` has further options for CTest.
labels_of() {
    if [ "$1" = offline ]; then echo '^(conformance|sim|lint|fuzz)$'; else echo "^$1\$"; fi
}

# has_tests PRESET PART
has_tests() {
    [[ $(ctest --test-dir "build/$1" -N -L "$(labels_of "$2")" "${selection[@]}" 2>&1) != *"Total Tests: 0"* ]]
}

# build_part PRESET PART builds nothing if no test of the part is selected. Both lanes of the gate
# can ask for the same preset, but only one ninja may work in a directory.
build_part() {
    [ "$2" != format ] && has_tests "$@" || return 0
    {
        flock 9
        case $1:$2 in
        *:e2e | *:timed | dev:long) build "$1" e2e_programs ;;
        *) build "$1" ;;
        esac
    } 9>"build/$1.lock"
}

# run_part PRESET PART
run_part() {
    local jobs=$jobs
    has_tests "$@" || return 0
    [ "$2" != e2e ] || jobs=$((4 * jobs))
    run_ctest "$1" "$2" -L "$(labels_of "$2")" "${selection[@]}"
}

# run_beside FOREGROUND BACKGROUND [NICENESS] runs two commands at once, the second by default at the
# lowest priority. A pipeline waits for both, and Ctrl-C reaches both.
run_beside() {
    { $1 >&3 | { renice -n "${3:-19}" "$BASHPID" >/dev/null && $2; }; } 3>&1
}

run_default_tier() {
    selection=(-L '^quick$')
    build quick e2e_programs
    run_beside "run_part quick e2e" "build quick"
    run_part quick unit
    run_part quick offline
}

# A step of the gate and of --all is one part of one preset. The steps run in two lanes:
#
#   foreground  The parts with deadlines, cheapest first.
#   background  The builds and then the offline parts, at the lowest priority. They use the CPU time
#               that the foreground leaves while it waits for timers.
#
# The timed parts follow when both lanes have ended. A step leaves the file PART.passed or
# PART.failed among the reports of its preset.

failed_steps() { compgen -G 'build/*/reports/*.failed' | sed -E 's|build/(.*)/reports/(.*)[.]failed|\1/\2|'; }

# The gate stops at the first step that fails, and --all continues.
has_stopped() { [ "$tier" = --gate ] && [ -n "$(failed_steps)" ]; }

# run_step PRESET PART
run_step() {
    local reports=build/$1/reports result=failed totals
    if [ -e "$reports/$2.passed" ] || has_stopped || ! has_tests "$@"; then return; fi
    build_part "$@"
    run_part "$@"
    # The exit status would also blame a step whose tests were all skipped.
    totals=$(python3 tools/test_summary.py "$reports/ctest-$2.xml" | tail -n 1) || true
    [[ $totals != *" passed, 0 failed"* ]] || result=passed
    echo "$1/$2 at $(git describe --always --dirty 2>/dev/null || echo 'an unknown commit')" >"$reports/$2.$result"
}

run_foreground() {
    local preset
    run_step dev format
    if [ "$tier" = --gate ]; then
        # The gate's tests of the optimized build mostly wait, but have the tighter deadlines.
        run_step dev unit
        run_beside "run_step release e2e" "run_step dev e2e" 5
        return
    fi
    for preset in "${presets[@]}"; do
        run_step "$preset" unit
        run_step "$preset" e2e
    done
}

run_background() {
    local preset part
    for preset in "${presets[@]}"; do
        for part in unit e2e timed offline; do build_part "$preset" $part; done
    done
    # At once, because each ends with a few long programs that cannot fill the cores.
    run_beside "run_step dev offline" "run_step release offline"
}

stop_background() {
    [ -z "${background:-}" ] || { kill -- "-$background" && wait "$background"; } 2>/dev/null || true
    background=
}

configure_later_presets() {
    local preset
    for preset in "${presets[@]:1}"; do configure "$preset"; done
}

# run_steps PRESET... expects dev first.
run_steps() {
    local presets=("$@")
    run_beside "configure dev" configure_later_presets
    configured+="$* " # The subshells could not record that.

    # Job control gives the lane its own process group, so that one signal stops all of it.
    set -m
    { renice -n 19 "$BASHPID" >/dev/null && run_background; } </dev/null &
    background=$!
    set +m

    run_foreground
    if has_stopped; then
        stop_background
    else
        wait "$background"
        background=
    fi
    run_step dev timed
    run_step release timed
}

run_gate() {
    selection=(-L '^(quick|gate)$')
    run_steps dev release
    if has_stopped; then
        notes+=("The gate stopped at the failure of $(failed_steps | xargs), so other steps may not have run.")
    fi
}

# run_all REGEX skips the steps that have passed, which begin_tests forgets unless the run resumes.
# The gate's seeds and changed files are among those of the extended tier.
run_all() {
    local earlier
    selection=(-R "$1" -E '^sim_.*[.]gate$|[.]changed$')
    mkdir -p "$(dirname "$resumable")"
    echo "$1" >"$resumable"
    earlier=$(cat build/*/reports/*.passed 2>/dev/null) || true
    [ -z "$earlier" ] || notes+=("This run was resumed. These steps passed earlier and did not run again: ${earlier//$'\n'/, }.")

    run_steps dev release tsan
    if [ -n "$(failed_steps)" ]; then
        notes+=("To repeat only the steps that failed ($(failed_steps | xargs)): ./dev test --all --resume")
    fi
}

# run_long_tier REGEX
run_long_tier() {
    local preset
    selection=(-C Long -R "$1")
    for preset in dev release fuzz; do
        if [ "$preset" = fuzz ] && ! have clang-19; then
            echo "The fuzz targets are skipped, because an optional program is missing: clang-19"
            continue
        fi
        configure "$preset"
        build_part "$preset" long
        run_part "$preset" long
    done
}

summarize() {
    echo "Finished after $(elapsed). The JUnit reports and the logs are in build/*/reports."
    python3 tools/test_summary.py "$@" "${notes[@]/#/--note=}" build/*/reports
}

# test_kubernetes [PYTEST_OPTION...] uses an existing cluster only if an option names its kubeconfig.
# The temporary cluster runs the image of the release in TOCSIN_DIST, or else of the current build.
test_kubernetes() {
    local cluster=tests/kubernetes/cluster
    fetch_tools "$python"
    setup_python
    unpack_peers
    local pytest=(python3 -m pytest -v "$root/tests/kubernetes")

    if [[ " $*" == *" --kubeconfig"[=\ ]* ]]; then
        mkdir -p build
        fetch_program helm kubernetes-helm
        fetch_kubectl
        cd "$caller_directory" || exit
        PATH=$PATH:$root/build/helm/bin exec "${pytest[@]}" "$@"
    fi

    if [ "$(id -u)" != 0 ] || [ ! -d /sys/fs/cgroup/memory ]; then
        echo "The local cluster needs root and cgroup v1. To use another cluster, pass --kubeconfig=FILE --image=NAME:TAG." >&2
        exit 2
    fi
    setup_build "${cluster_packages[@]}" umoci:umoci
    build release tocsin
    local dist=${TOCSIN_DIST:-$root/build/kubernetes/dist}
    [ -n "${TOCSIN_DIST:-}" ] || tools/release --formats=image "$dist" build/release
    export KUBE_HOME=$root/build/kubernetes
    "$cluster" install
    "$cluster" down # A run that was killed leaves its cluster behind.
    trap 'tests/kubernetes/cluster down' EXIT
    "$cluster" up
    "$cluster" load "$dist/tocsin-0.1.0-linux-$(dpkg --print-architecture).oci.tar"
    "$cluster" run "${pytest[@]}" --kubeconfig="$KUBE_HOME/state/super-admin.conf" --image=tocsin:0.1.0 "$@"
}

# run_tests [TIER] [ARGUMENT...]
run_tests() {
    case ${1:-} in
    --kubernetes) test_kubernetes "${@:2}"; exit ;;
    --gate | --all | --long) tier=$1 && shift ;;
    -*) usage >&2 && exit 2 ;;
    *) tier=${1:+--all} ;;
    esac
    local resume=
    if [ "$tier ${1:-}" = "--all --resume" ]; then
        [ -e "$resumable" ] || { echo "There is nothing to resume: the last tests were not those of --all." >&2 && exit 2; }
        resume=$1
        set -- "$(<"$resumable")"
    fi
    [[ ${1:-} != -* ]] || { usage >&2 && exit 2; }
    setup_quick
    begin_tests "$resume"
    if [ "$tier" = --long ]; then
        setup_long
        run_long_tier "${1:-.}"
    elif [ "$tier" = --all ]; then
        setup_extended
        run_all "${1:-.}"
    elif [ "$tier" = --gate ]; then
        setup_gate
        run_gate
    else
        run_default_tier
    fi
    summarize ${tier:+--costs}
}

# search_with_fuzzers [SECONDS] [REGEX]
search_with_fuzzers() {
    setup_build "${fuzz_packages[@]}"
    case ${1:-} in [0-9]*) export TOCSIN_SECONDS=$1 && shift ;; esac
    begin_tests
    build fuzz
    run_ctest fuzz search -C Long -L '^long$' -R "${1:-.}"
    summarize
}

# measure_coverage [CTEST_OPTION...]
measure_coverage() {
    setup_quick
    setup_extended
    python3 -m pip install --quiet gcovr==8.9 # Debian's cannot read the files of this GCC.
    begin_tests
    build cover
    find build/cover -name '*.gcda' -delete
    TOCSIN_COVERAGE=1 run_ctest cover all -LE 'format|lint' "$@"
    python3 tools/test_summary.py build/cover/reports || true
    mkdir -p build/cover/html
    gcovr -j "$jobs" --html-details build/cover/html/index.html --xml build/cover/reports/coverage.xml build/cover
}
