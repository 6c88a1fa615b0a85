# Pushes the images and the chart of a release to this repository's registry when a maintainer
# publishes it. A draft does not cause this event.
name: Publish

on:
  release:
    types: [published]

permissions:
  attestations: read
  contents: read
  packages: write

jobs:
  push:
    runs-on: ubuntu-24.04 # It includes skopeo and Helm.
    timeout-minutes: 20
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    # tools/publish compares the other files with these checksums.
    - name: Download the release and verify the signature of its checksums
      run: |
        gh release download "$GITHUB_REF_NAME" --dir dist
        gh attestation verify dist/SHA256SUMS --repo "$GH_REPO" --source-ref "$GITHUB_REF" \
          --signer-workflow "$GH_REPO/.github/workflows/release.yml"
    - name: Log in to the registry
      run: |
        skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
        helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
    - run: tools/publish dist "ghcr.io/$GH_REPO"
