# Builds the release files. For a version tag, it signs them and attaches them to a draft release,
# which a maintainer reviews and publishes. Only then does publish.yml push to the registry.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  TOCSIN_REQUIRE_TOOLS: "1" # A missing tool fails the run instead of skipping its tests.

jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      all: true

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:13
      options: --init --privileged # The tests of the release create namespaces and mounts.
    steps:
    # The release takes its revision and timestamps from the repository.
    - name: Install Git and pending updates
      run: |
        apt-get update
        apt-get upgrade --yes
        apt-get install --yes --no-install-recommends ca-certificates git
        git config --system --add safe.directory "$GITHUB_WORKSPACE"
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - name: Install micromamba, with which ./dev gets the tools that Debian lacks
      uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - name: Check that the tag matches the version in CMakeLists.txt
      if: github.ref_type == 'tag'
      run: grep -F "project(tocsin VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt
    - run: ./dev release
    - uses: actions/upload-artifact@v6
      with:
        name: dist
        path: build/dist
        if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      attestations: write
      contents: write
      id-token: write # Sigstore issues the signing certificate for this identity.
    steps:
    - uses: actions/download-artifact@v7
      with:
        name: dist
    - run: sha256sum --check SHA256SUMS
    - name: Sign the files
      uses: actions/attest-build-provenance@v3
      with:
        subject-path: "*"
    - name: Create a draft release
      env:
        GH_TOKEN: ${{ github.token }}
        GH_REPO: ${{ github.repository }}
      run: |
        gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*
