name: Prepare
description: Installs what the scripts of .ci expect in the Rust image. They install the rest themselves.
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
    - uses: actions/setup-go@v6
      with: {go-version: "1.26", cache: false}
    - uses: actions/setup-node@v6
      with: {node-version: "20"}
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
