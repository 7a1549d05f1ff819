# docs/development/releasing.md says which parts have never run.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read

jobs:
  # GitHub ends a job after six hours, so each part of .ci/release is a job of its own.
  plan:
    runs-on: ubuntu-24.04
    outputs:
      scripts: ${{ steps.list.outputs.scripts }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - id: list
        run: |
          scripts=$(.ci/jobs)
          echo "scripts=$scripts" >>"$GITHUB_OUTPUT"

  check:
    needs: plan
    uses: ./.github/workflows/ci.yml
    with:
      scripts: ${{ needs.plan.outputs.scripts }}

  build:
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    # With the runner's own glibc, the programs would not start on Debian 12 or RHEL 9.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v2
      - run: apt-get update
      - run: apt-get install -y --no-install-recommends dpkg-dev libclang-dev libkrb5-dev pkg-config python3
      - run: scripts/release.sh
        env:
          KAGAMI_TAG: ${{ github.ref_name }}
          KAGAMI_MAINTAINER: ${{ vars.KAGAMI_MAINTAINER }}
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.architecture }}
          path: target/package
          if-no-files-found: error

  draft:
    needs: [check, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v6
      - name: Join the files of both architectures
        run: |
          for architecture in amd64 arm64; do
            (cd "$architecture" && sha256sum --check SHA256SUMS)
            cp "$architecture"/kagami* .
          done
          sha256sum kagami* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." kagami* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
