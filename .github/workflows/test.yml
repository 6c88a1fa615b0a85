# Runs the default tier of tests on a fresh Debian 12.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: debian:12
      options: --init --cap-add=SYS_PTRACE # LeakSanitizer uses ptrace.
    steps:
    # Without Git, the checkout would have the files but no repository.
    - name: Install Git
      run: |
        apt-get update
        apt-get install --yes --no-install-recommends ca-certificates git
        git config --system --add safe.directory "$GITHUB_WORKSPACE"
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - run: ./dev test
    - uses: actions/upload-artifact@v6
      if: failure()
      with:
        name: test-reports
        path: |
          build/*.log
          build/*/reports
