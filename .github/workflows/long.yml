# Runs the long tier every week. GitHub stops a job after six hours, so the tier runs in parts.
name: Long tests

on:
  schedule:
  - cron: "23 7 * * 6"
  workflow_dispatch:

permissions:
  actions: read # The fuzz jobs download the corpus of an earlier run.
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
      image: debian:13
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
    # The corpus is an artifact, because a cache expires after seven days without use.
    - name: Find the latest corpus
      id: corpus
      if: startsWith(matrix.part, 'fuzz')
      uses: actions/github-script@v8
      env:
        NAME: corpus-${{ matrix.part }}
      with:
        result-encoding: string
        script: |
          const { data } = await github.rest.actions.listArtifactsForRepo({ ...context.repo, name: process.env.NAME });
          const runs = data.artifacts.filter((artifact) => !artifact.expired).map((artifact) => artifact.workflow_run);
          const ownRuns = runs.filter((run) => run.head_repository_id === run.repository_id);
          return ownRuns.length > 0 ? Math.max(...ownRuns.map((run) => run.id)) : "";
    - uses: actions/download-artifact@v7
      if: steps.corpus.outputs.result != ''
      with:
        name: corpus-${{ matrix.part }}
        run-id: ${{ steps.corpus.outputs.result }}
        github-token: ${{ github.token }}
        path: build
    - name: Unpack the corpus
      if: steps.corpus.outputs.result != ''
      run: tar --extract --file build/corpus.tar.gz
    - run: ./dev test --long "$TESTS"
      env:
        TESTS: ${{ matrix.tests }}
    - name: Pack the corpus
      id: pack
      if: ${{ !cancelled() && startsWith(matrix.part, 'fuzz') }}
      run: tar --create --gzip --file build/corpus.tar.gz build/fuzz/corpus/*_fuzz
    - uses: actions/upload-artifact@v6
      if: ${{ !cancelled() && steps.pack.outcome == 'success' }}
      with:
        name: corpus-${{ matrix.part }}
        path: build/corpus.tar.gz
        overwrite: true
    - uses: actions/upload-artifact@v6
      if: failure()
      with:
        name: test-reports-${{ matrix.part }}
        path: |
          build/*.log
          build/*/reports
          build/fuzz/corpus/*_fuzz-*
