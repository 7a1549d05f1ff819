# docs/development/releasing.md says which parts have never run.
name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      scripts:
        description: The scripts of .ci to run, each with its arguments, as a JSON list
        type: string
        required: true
permissions:
  contents: read

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        script: ${{ fromJSON(inputs.scripts || '["run"]') }}
    runs-on: ${{ matrix.runner }}
    container:
      image: rust:1.100-bookworm
      # The tests mount small disks, and make network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        # The upgrade test builds the previous release from the history.
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/prepare
      - run: .ci/${{ matrix.script }}
        env: {REQUIRE_ADVISORIES: "1"}

  # The scripts of .ci pull no image and do not use Docker, so only this job does.
  containers:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: docker build --file Containerfile --tag kagami .
      - run: sudo apt-get update && sudo apt-get install -y kcat
      - run: scripts/package/trial.sh
        timeout-minutes: 20
