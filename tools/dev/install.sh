# Installs what the commands of ./dev need: Debian packages, the toolchain and optional programs.
# shellcheck disable=SC2034,SC2154 # ./dev sources these files, which share their variables.

# An entry is a Debian package, or PACKAGE:PROGRAM if any PROGRAM in PATH will do.

libraries=(
    libmicrohttpd-dev libjansson-dev libyaml-dev libsodium-dev libcurl4-openssl-dev libuv1-dev libgnutls28-dev
    libssl-dev libidn2-dev libre2-dev libsnappy-dev libzstd-dev zlib1g-dev
    libxxhash-dev libunistring-dev libcrypt-dev libcmocka-dev libexpat1-dev libnghttp2-dev librdkafka-dev
    libzookeeper-mt-dev libseccomp-dev libprotobuf-c-dev
)
build_packages=(
    libc6-dev dpkg-dev ninja-build:ninja pkg-config:pkg-config ccache:ccache git:git
    protobuf-compiler:protoc protobuf-c-compiler:protoc-gen-c
    esbuild:esbuild zopfli:zopfli ca-certificates tzdata "${libraries[@]}"
)
[ "$(uname -m)" != x86_64 ] || build_packages+=(libisal-dev)
quick_packages=(openssl:openssl)
fuzz_packages=(clang-19 libclang-rt-19-dev llvm-19)
format_packages=(clang-format-19)
lint_packages=(clang-tidy-19 shellcheck:shellcheck)
release_packages=(patchelf:patchelf fakeroot:fakeroot rpm:rpmbuild umoci:umoci skopeo:skopeo busybox)
gate_packages=(
    iproute2:ip nftables:nft procps:pgrep curl:curl file:file zsh:zsh fish:fish busybox:busybox jq:jq groff-base:groff
    cppcheck:cppcheck apache2-utils:htpasswd chromium:chromium chromium-driver:chromedriver "${format_packages[@]}" "${lint_packages[@]}"
    libidn12 libnsl2 netbase # for the test with Exim
)
extended_packages=(
    libclang-rt-19-dev zookeeper patchelf:patchelf fakeroot:fakeroot
    debootstrap:debootstrap e2fsprogs:mkfs.ext4
)
long_packages=(
    podman:podman podman-compose:podman-compose crun:crun netavark iptables:iptables aardvark-dns
    systemd-container:systemd-nspawn valgrind:valgrind
)
cluster_packages=(
    containerd:containerd runc:runc containernetworking-plugins iproute2:ip iptables:iptables catatonit:catatonit busybox:busybox jq:jq
)

# is_at_least VERSION MINIMUM
is_at_least() { printf '%s\n' "$2" "$1" | sort --version-sort --check=quiet; }

# Debian's versions of these programs are too old. An entry is PROGRAM:MINIMUM.
python=python3:3.15 node=node:26
toolchain=("${CC:-gcc}:16" "${CXX:-g++}:16" cmake:4.4 "$python")

# too_old PROGRAM:MINIMUM prints a line and succeeds if the program is missing or older.
too_old() {
    local program=${1%:*} minimum=${1##*:} found=
    if [[ $($program --version 2>/dev/null) =~ [0-9]+(\.[0-9]+)+ ]]; then found=${BASH_REMATCH[0]}; fi
    ! is_at_least "${found:-0}" "$minimum" && echo "  $program $minimum or later (found ${found:-none})"
}

# Prints one line for each requirement that the system lacks and that this script cannot install.
# CMake reports missing libraries in its first seconds.
unmet_requirements() {
    local libc entry needed=()
    libc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || true
    if [ "$(uname -s)" != Linux ] || [ -z "$libc" ]; then
        echo "  Linux with glibc"
        return
    fi

    have micromamba || needed+=("${toolchain[@]}")
    # Debian 12 has glibc 2.36. The packages of a derivative that is as recent are sufficient too.
    have apt-get && is_at_least "${libc#glibc }" 2.36 || needed+=(ninja:1.10 pkg-config:0.29 protoc:3)
    for entry in "${needed[@]}"; do too_old "$entry" || true; done
}

# require_supported_system COMMAND exits with advice before anything is installed or built.
require_supported_system() {
    local unmet
    unmet=$(unmet_requirements)
    [ -n "$unmet" ] || return 0

    echo "./dev $1 cannot build tocsin on this system. It needs:
$unmet

On Debian 12 or 13, install micromamba, with which this script gets everything that it needs.
On another Linux system, install what CONTRIBUTING.md lists under \"Building\"." >&2
    [ "$1" != run ] || echo "
With Docker or Podman, you can instead run:
  docker compose -f \"$root/deploy/compose/compose.yaml\" up" >&2
    exit 2
}

# Installs the missing packages among the arguments, with sudo unless the user is root. If that is
# not possible, it continues: CMake then names what is really missing.
install() {
    have dpkg-query && have apt-get || return 0
    local entry installed missing=() as_root=()
    installed=$(dpkg-query -W -f '${Package} ${db:Status-Status}\n')

    # libcurl's development packages conflict with each other but have the same headers. Keep the one
    # that is installed, because CMake then needs only the shared library that uses OpenSSL.
    if grep -qE '^libcurl4-(gnutls|nss)-dev installed$' <<<"$installed" &&
        grep -qE '^libcurl4(t64)? installed$' <<<"$installed"; then
        installed+=$'\nlibcurl4-openssl-dev installed'
    fi

    for entry; do
        if [[ $entry == *:* ]] && have "${entry#*:}"; then continue; fi
        grep -qxF "${entry%:*} installed" <<<"$installed" || missing+=("${entry%:*}")
    done
    [ ${#missing[@]} -gt 0 ] || return 0

    echo "Installing these packages and their dependencies with apt-get: ${missing[*]}"
    if [ "$(id -u)" != 0 ]; then
        as_root=(sudo)
        if ! have sudo || ! { sudo -n true 2>/dev/null || { [ -t 0 ] && sudo -v; }; }; then
            echo "sudo is not available, so nothing was installed. If a later step fails, run as root:" >&2
            echo "    apt-get install --no-install-recommends ${missing[*]}" >&2
            return 0
        fi
    fi
    mkdir -p build
    local apt=("${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -y -qq --no-install-recommends)
    if ! { "${apt[@]}" install "${missing[@]}" || { "${apt[@]}" update && "${apt[@]}" install "${missing[@]}"; }; } \
        >build/packages.log 2>&1; then
        tail -n 30 build/packages.log >&2
        fail "The installation failed." build/packages.log "apt-get install --no-install-recommends ${missing[*]}"
    fi
}

# unpack_tool NAME PACKAGE... creates build/toolchain/NAME from conda-forge.
unpack_tool() {
    local create=(micromamba create -y -p "$root/build/toolchain/$1" -c conda-forge "${@:2}")
    echo "Unpacking ${*:2} from conda-forge into build/toolchain."
    mkdir -p build/toolchain/bin
    "${create[@]}" >build/toolchain.log 2>&1 && return
    tail -n 15 build/toolchain.log >&2 # The build of an image does not keep the log.
    fail "The download failed." build/toolchain.log "${create[*]}"
}

# conda-forge's GCC would use its own C library, and not find the libraries of the system. Its specs
# file would put the path of the toolchain into every program.
unpack_gcc() {
    local name arch platform
    arch=$(uname -m)
    platform=linux-${arch/x86_64/64}
    unpack_tool gcc "gcc_impl_$platform=$1" "gxx_impl_$platform=$1"
    rm -f build/toolchain/gcc/lib/gcc/*/*/specs
    local prefix=$root/build/toolchain/gcc/bin/$arch-conda-linux-gnu
    for name in gcc g++ cc c++; do
        printf '#!/bin/sh\nexec "%s" --sysroot=/ "$@"\n' "$prefix-$name" >"build/toolchain/bin/$name"
        chmod +x "build/toolchain/bin/$name"
    done
    ln -sf "$prefix-gcov" build/toolchain/bin/gcov
}

# fetch_tools PROGRAM:MINIMUM... puts those that are missing or too old into build/toolchain/bin.
fetch_tools() {
    local entry version links=(ln -sf -t build/toolchain/bin)
    have micromamba || return 0
    for entry; do
        too_old "$entry" >/dev/null || continue
        version=${entry##*:}
        case ${entry%:*} in
        gcc | g++) unpack_gcc "$version" ;;
        cmake) unpack_tool cmake "cmake=$version" && "${links[@]}" ../cmake/bin/{cmake,ctest} ;;
        python3) unpack_tool python "python=$version" pip && "${links[@]}" ../python/bin/python3 ;;
        node) unpack_tool node "nodejs=$version" && "${links[@]}" ../node/bin/{node,npm} ;;
        esac
        hash -r
    done
}

# setup_build [PACKAGE...] installs what a build needs, and these packages.
setup_build() {
    require_supported_system "$command"
    install "${build_packages[@]}" "$@"
    fetch_tools "${toolchain[@]}"
}

# Debian's Python packages belong to its own, older Python.
setup_python() {
    local venv=build/venv
    ! cmp -s tests/requirements.txt $venv/requirements.txt || [ ! -x $venv/bin/python3 ] || return 0
    echo "Installing the packages of tests/requirements.txt from PyPI into $venv."
    rm -rf $venv
    hash -r
    mkdir -p build
    { python3 -m venv $venv && $venv/bin/python3 -m pip install -r tests/requirements.txt; } >build/venv.log 2>&1 ||
        fail "The installation failed." build/venv.log "python3 -m venv $venv && $venv/bin/pip install -r tests/requirements.txt"
    cp tests/requirements.txt $venv/
    hash -r
}

# Makes the programs that tests compare with available in build/peers/bin.
unpack_peers() {
    [ ! -e build/peers/root/usr/sbin/nginx ] && have dpkg-deb && have apt-get || return 0
    echo "Unpacking Debian's Alertmanager, Prometheus, node exporter, Exim and nginx into build/peers. They are not installed."
    mkdir -p build
    tools/unpack-peers build/peers >build/peers.log 2>&1 ||
        echo "The download failed (see build/peers.log). Tests will use the programs in PATH." >&2
}

# fetch_optional NAME PACKAGE unpacks a package of conda-forge into build/NAME. Without micromamba or
# after a failure, the tests that need it are skipped.
fetch_optional() {
    [ ! -d "build/$1/conda-meta" ] && have micromamba || return 0
    echo "Unpacking $2 from conda-forge into build/$1."
    mkdir -p build
    timeout 600 micromamba create -y -p "$root/build/$1" -c conda-forge "$2" >"build/$1.log" 2>&1 || rm -rf "build/$1"
    hash -r
}

# fetch_program PROGRAM [PACKAGE] does that for a program that Debian lacks, unless it is in PATH.
fetch_program() { have "$1" || fetch_optional "$1" "${2:-$1}"; }

# The overlays need kustomize 5, which Debian's kubectl does not include.
fetch_kubectl() {
    [[ $(kubectl version --client 2>&1) == *"Kustomize Version: v"[5-9]* ]] || fetch_optional kubectl kubernetes-client
}

# Debian has no OpenTelemetry SDK for Python. The test that uses it is skipped if PyPI is not available.
fetch_opentelemetry() {
    [ ! -d build/opentelemetry ] || return 0
    echo "Unpacking the OpenTelemetry SDK from PyPI into build/opentelemetry."
    mkdir -p build
    timeout 300 python3 -m pip install --target build/opentelemetry \
        opentelemetry-{sdk,exporter-otlp-proto-http}==1.46.2 >build/opentelemetry.log 2>&1 || true
}

# Debian's registry would start a service if it were installed. The test of tools/publish is skipped without it.
fetch_registry() {
    ! have docker-registry && [ ! -d build/registry/usr ] && have apt-get || return 0
    echo "Unpacking Debian's container registry into build/registry."
    mkdir -p build/registry
    (cd build/registry && apt-get download docker-registry && dpkg-deb --extract ./*.deb .) >build/registry.log 2>&1 || true
}

# Debian's HAProxy would start a service too. The test of the proxy for links is skipped without it.
fetch_haproxy() {
    ! have haproxy && [ ! -e build/haproxy/bin/haproxy ] && have apt-get || return 0
    echo "Unpacking Debian's HAProxy into build/haproxy."
    mkdir -p build/haproxy/bin
    local package libraries_path
    libraries_path=$root/build/haproxy/usr/lib/$(uname -m)-linux-gnu
    (
        cd build/haproxy &&
            apt-get install --simulate --no-install-recommends haproxy | awk '/^Inst/ {print $2}' | xargs apt-get download &&
            for package in ./*.deb; do dpkg-deb --extract "$package" .; done &&
            printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "$libraries_path" "$PWD/usr/sbin/haproxy" >bin/haproxy &&
            chmod +x bin/haproxy
    ) >build/haproxy.log 2>&1 || true
}

# Debian has no Alerta, and its PostgreSQL would start a service. The test with Alerta is skipped without them.
fetch_alerta() {
    fetch_optional postgresql postgresql=17
    [ ! -d build/alerta ] && [ -d build/postgresql ] || return 0
    echo "Unpacking Alerta from PyPI into build/alerta."
    timeout 600 python3 -m pip install --no-compile --target build/alerta alerta-server==9.4.0 psycopg2-binary \
        >build/alerta.log 2>&1 || true
}

# A release is scanned, pushed to a registry, and run on the C libraries of RHEL 8 and 9.
fetch_release_testers() {
    fetch_optional glibc-2.28 sysroot_linux-64=2.28
    fetch_optional glibc-2.34 sysroot_linux-64=2.34
    fetch_program syft
    fetch_registry
}

setup_quick() {
    setup_build "${quick_packages[@]}"
    setup_python
    unpack_peers
}

setup_gate() {
    install "${gate_packages[@]}"
    fetch_tools "$node"
    fetch_program helm kubernetes-helm
    fetch_program actionlint
    fetch_kubectl
    fetch_program ntfy
    fetch_opentelemetry
    python3 tools/fetch_ui_packages.py --development || true
    tools/lint --download || true
}

setup_extended() {
    setup_gate
    install "${extended_packages[@]}"
    fetch_program oauth2-proxy
    fetch_haproxy
}

setup_long() {
    setup_extended
    install "${long_packages[@]}" "${fuzz_packages[@]}" "${release_packages[@]}"
    fetch_release_testers
    fetch_alerta
}
