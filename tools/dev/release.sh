# Builds, packs and tests a release for ./dev.
# shellcheck disable=SC2034,SC2154 # ./dev sources these files, which share their variables.

# make_release [DIRECTORY]
make_release() {
    # A release bundles the libraries of the system that builds it.
    if ! grep -qsx 'VERSION_CODENAME=trixie' /etc/os-release; then
        install debootstrap:debootstrap
        mkdir -p build "${1:-build/dist}"
        tools/on-debian-13 sh -c 'rm -rf build/dist && ./dev release'
        cp build/debian-13/build/dist/* "${1:-build/dist}"
        exit
    fi
    setup_build "${quick_packages[@]}" "${release_packages[@]}" tzdata-legacy
    python3 tools/check_updates.py --installed "${libraries[@]}" busybox ca-certificates tzdata tzdata-legacy
    setup_python
    local preset presets=(dist-native)
    if [ "$(dpkg --print-architecture)" != arm64 ]; then
        install g++-aarch64-linux-gnu qemu-user
        tools/sysroot arm64 build/sysroot-arm64 "${libraries[@]}" busybox
        presets+=(dist-arm64)
    fi
    for preset in "${presets[@]}"; do
        build "$preset" tocsin tocsinctl launcher
    done
    tools/release "${1:-build/dist}" "${presets[@]/#/build/}"
    # The exact contents are known only now. The directory may also have files of older releases.
    (cd "${1:-build/dist}" && grep -o '[^ ]*\.cdx\.json$' SHA256SUMS | xargs python3 "$root/tools/check_updates.py")
    fetch_program helm kubernetes-helm
    fetch_release_testers
    TOCSIN_DIST=$(realpath "${1:-build/dist}") TOCSIN_BIN=$root/build/release \
        python3 -m pytest -s -rfEs tests/e2e/deploy/release_test.py | tee build/pytest.log
    if [ -n "${TOCSIN_REQUIRE_TOOLS:-}" ] && grep -q 'optional program is missing' build/pytest.log; then
        fail "A test was skipped because a tool is missing." build/pytest.log "./dev release"
    fi
}
