# Starts the benchmarks in bench/ for ./dev.
# shellcheck disable=SC2034,SC2154 # ./dev sources these files, which share their variables.

# run_benchmark NAME [OPTION...]
run_benchmark() {
    setup_build openssl:openssl procps:pgrep
    setup_python
    unpack_peers
    build release tocsin tocsinctl
    cd "$caller_directory" || exit
    if [ "${1:-}" = compare ]; then
        install iproute2:ip linux-perf:perf
        exec python3 "$root/bench/compare.py" --tocsin "$root/build/release/tocsin" "${@:2}"
    fi
    if [ "${1:-}" = production ] || [ "${1:-}" = scale ]; then
        exec python3 "$root/bench/$1.py" --tocsin "$root/build/release/tocsin" \
            --prometheus "$(command -v prometheus)" "${@:2}"
    fi
    if [ "${1:-}" = wide ]; then
        PYTHONPATH=$root/bench:$PYTHONPATH exec python3 -P -m wide --bin "$root/build/release" "${@:2}"
    fi
    exec python3 "$root/bench/run.py" --bin "$root/build/release" "$@"
}
