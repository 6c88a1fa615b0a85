# Runs the long tier every week. GitHub stops a job after six hours, so the tier runs in parts.
name: Long tests

on:
  schedule:
  - cron: "23 7 * * 6"
  workflow_dispatch:

permissions:
  contents: read

env:
  TOCSIN_REQUIRE_TOOLS: "1" # A missing tool fails the run instead of skipping its tests.

jobs:
  long:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # Each long test in cmake/Tests.cmake must match one of these patterns. A fuzz target takes
        # ten minutes of one core.
        include:
        - {part: simulations-a-r, tests: "^sim_[a-r]"}
        - {part: simulations-s-z, tests: "^sim_[^a-r]"}
        - {part: e2e-a-l, tests: "^e2e_[a-l]"}
        - {part: e2e-m-r, tests: "^e2e_[m-r]"}
        - {part: e2e-s-z, tests: "^e2e_[^a-r]"}
        - {part: fuzz-a-n, tests: "^[a-n].*[.]search$"}
        - {part: fuzz-o-z, tests: "^[^a-n].*[.]search$"}
    container:
      image: debian:12
      options: --init --privileged # Some tests create namespaces and mounts.
    steps:
    - name: Install Git, and systemd for the check of the unit
      run: |
        apt-get update
        apt-get install --yes --no-install-recommends ca-certificates git systemd
        git config --system --add safe.directory "$GITHUB_WORKSPACE"
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - name: Install micromamba, with which ./dev gets the tools that Debian lacks
      uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - run: ./dev test --long "$TESTS"
      env:
        TESTS: ${{ matrix.tests }}
    - uses: actions/upload-artifact@v6
      if: failure()
      with:
        name: test-reports-${{ matrix.part }}
        path: |
          build/*.log
          build/*/reports
          build/fuzz/corpus/*_fuzz-*
